"""A cache that is full, next to theirs: how many keys it keeps, and what a SET costs that pushes others out.

Each key is written once. Lengths of values are drawn evenly from half of a size to one and a half, since any single one
suits one allocator by chance. Theirs pass maxmemory by what their allocator loses, so keys are also counted by resident memory.
"""

import itertools
import random

from bench import profile
from bench.report import Report, medians, ratio
from bench.threads import OK, measure
from resp import encode

ROW = 100  # requests under way on a connection
DRAWN_ROWS = 50
CONNECTIONS = 4
TURNS = 2  # so often all keys are replaced before anything is measured


def add_arguments(parser):
    parser.add_argument("--limit", type=int, default=256, help="maxmemory, MiB")
    parser.add_argument("--sizes", type=int, nargs="+", default=[64, 300, 1000, 4000, 16000], help="mean bytes of values")
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--seconds", type=float, default=0.5, help="of each run")
    parser.add_argument("--workers", type=int, default=1, help="threads of the Korum node that serve")
    parser.add_argument("--profile", action="store_true", help="also where processor time goes; needs perf")


def run(bench, options):
    report = Report(options.json, bench.versions("theirs"))
    report.note(f"{options.limit} MiB, allkeys-lru, keys of 16 B, {ROW} at a time; medians of {options.rounds} rounds")
    limited = ["--maxmemory", f"{options.limit}mb", "--maxmemory-policy", "allkeys-lru"]
    table, profiles = [], []
    for size in options.sizes:
        servers, rows = [bench.redis(extra=limited), bench.korum(threads=options.workers, extra=limited)], rows_of(size)
        for server in servers:
            while int(server.info()["evicted_keys"]) <= TURNS * server.call("DBSIZE"):
                write(server, rows, options.seconds)
        runs = [[write(server, rows, options.seconds) for server in servers] for _ in range(options.rounds)]
        figures = zip(*(medians(told) for told in zip(*runs)))
        table.append([size, *(cell for theirs, ours in figures for cell in (theirs, ours, ratio(ours, theirs)))])
        if options.profile:
            profiles.append(profile.row(size, servers[1], lambda: write(servers[1], rows, profile.SECONDS)))
        bench.end_all()
    columns = [(f"{what}: {servers[0].name}", "korum", "ratio") for what in ("cpu µs", "keys", "keys per resident MiB")]
    report.table("by the mean length of values", ["bytes", *itertools.chain(*columns)], table)
    if profiles:
        report.table("profiles of Korum", profile.COLUMNS, profiles)


def rows_of(size):
    """Rows of SETs of ever new keys."""
    chance = random.Random(size)
    drawn = [b"".join(encode(["SET", f"key:#{at:02}", "v" * chance.randint(size // 2, size * 3 // 2)]) for at in range(ROW))
             .split(b"$7\r\nkey:#") for _ in range(DRAWN_ROWS)]
    return ((b"$16\r\nkey:%010d" % number).join(parts) for number, parts in enumerate(itertools.cycle(drawn)))


def write(server, rows, seconds):
    """Processor µs for each request; the keys that are there afterwards, and how many of them a resident MiB has."""
    cpu = measure(server, CONNECTIONS, rows, OK, ROW, seconds)[1]
    keys = server.call("DBSIZE")
    return cpu, keys, keys / server.resident_bytes() * (1 << 20)
