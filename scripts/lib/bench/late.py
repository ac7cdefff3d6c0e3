"""Does a full cache keep what is first read long after it was written, as the result of a job or a one-time password is?

Each such key is written, and read once when so many more of its kind have been written that their values take a share of
the limit: the lag. Between them come requests of an ordinary cache, which write about as much again: keys of a skewed choice,
written if they are missing. Both servers have allkeys-lru.
"""

import collections
import random

from bench import load
from bench.hits import NOTHING, ROW, exchange
from bench.report import Report, medians
from resp import Connection

SKEW = 0.9  # Zipf's exponent
CHOICE = 10  # the ordinary cache has so many times the keys that fit
BESIDE = 2  # ordinary requests for each late read
UNCOUNTED, COUNTED = 2, 1  # so many times the keys that fit are written


def add_arguments(parser):
    parser.add_argument("--limit", type=int, default=128, help="maxmemory, MiB")
    parser.add_argument("--size", type=int, default=2000, help="bytes of a value")
    parser.add_argument("--lags", type=float, nargs="+", default=[5, 15, 25], help="per cent of the limit")
    parser.add_argument("--rounds", type=int, default=1, help="medians are shown")


def run(bench, options):
    report = Report(options.json, bench.versions("theirs"))
    limited = ["--maxmemory", f"{options.limit}mb", "--maxmemory-policy", "allkeys-lru"]
    rows = []
    for lag in options.lags:
        rounds = []
        for _ in range(options.rounds):
            servers = [bench.redis(extra=limited), bench.korum(threads=1, extra=limited)]
            theirs, ours = (play(server, options, lag) for server in servers)
            rounds.append([theirs[0], ours[0], theirs[1], ours[1]])
            bench.end_all()
        rows.append([f"{lag:g} %", *medians(rounds)])
    name = servers[0].name
    report.table("hits, per cent", ["lag", f"late reads: {name}", "korum", f"ordinary ones: {name}", "korum"], rows)


def play(server, options, lag):
    """Per cent of the late reads that hit, and of the ordinary ones."""
    value, chance = "v" * options.size, random.Random(1)
    write, read, ask = load.template("SET", value), load.template("GET"), load.template("SET", value, "NX", "GET")
    fitting = (options.limit << 20) // options.size
    first, behind = CHOICE * fitting, int(fitting * lag / 100)
    counts = collections.Counter()
    with Connection(server.ports[0], timeout=30) as connection:
        for at in range(first, first + (UNCOUNTED + COUNTED) * fitting, ROW):
            exchange(connection, (write % (key + behind) for key in range(at, at + ROW)))
            late = exchange(connection, (read % key for key in range(at, at + ROW)))
            ordinary = exchange(connection, (ask % skewed(chance, first) for _ in range(BESIDE * ROW)))
            if at >= first + UNCOUNTED * fitting:
                counts.update(asked=ROW, late=late.count(NOTHING), ordinary=ordinary.count(NOTHING))
    asked = counts["asked"]
    return 100 - 100 * counts["late"] / asked, 100 - 100 * counts["ordinary"] / (BESIDE * asked)


def skewed(chance, keys):
    """A number below `keys`, the low ones far more often."""
    return int((chance.random() * (keys ** (1 - SKEW) - 1) + 1) ** (1 / (1 - SKEW))) - 1
