"""Does a full cache keep the newest keys, where those are the ones that are wanted, as in a feed?

Each request is for any of the newest keys, whose values take a share of the limit: the window. A key that is missing is written.
Both servers have allkeys-lru.
"""

import random

from bench import load
from bench.hits import NOTHING, ROW, exchange
from bench.report import Report, medians
from resp import Connection

UNCOUNTED, COUNTED = 2, 1  # so many times the keys that fit pass through the window


def add_arguments(parser):
    parser.add_argument("--limit", type=int, default=256, help="maxmemory, MiB")
    parser.add_argument("--size", type=int, default=2000, help="bytes of a value")
    parser.add_argument("--windows", type=float, nargs="+", default=[30, 50, 70], help="per cent of the limit")
    parser.add_argument("--requests", type=int, default=5, help="for each key, on average")
    parser.add_argument("--rounds", type=int, default=1, help="medians are shown")


def run(bench, options):
    report = Report(options.json, bench.versions("theirs"))
    limited = ["--maxmemory", f"{options.limit}mb", "--maxmemory-policy", "allkeys-lru"]
    rows = []
    for window in options.windows:
        rounds = []
        for _ in range(options.rounds):
            servers = [bench.redis(extra=limited), bench.korum(threads=1, extra=limited)]
            rounds.append([play(server, options, window) for server in servers])
            bench.end_all()
        rows.append([f"{window:g} %", *medians(rounds)])
    report.table("hits, per cent", ["window", servers[0].name, "korum"], rows)


def play(server, options, window):
    """Per cent of the requests that hit."""
    ask, chance = load.template("SET", "v" * options.size, "NX", "GET"), random.Random(1)
    fitting = (options.limit << 20) // options.size
    wanted, turnover = int(fitting * window / 100), fitting * options.requests
    asked = missed = 0
    with Connection(server.ports[0], timeout=30) as connection:
        for at in range(0, (UNCOUNTED + COUNTED) * turnover, ROW):
            oldest = at // options.requests
            replies = exchange(connection, (ask % (oldest + chance.randrange(wanted)) for _ in range(ROW)))
            if at >= UNCOUNTED * turnover:
                asked, missed = asked + ROW, missed + replies.count(NOTHING)
    return 100 - 100 * missed / asked
