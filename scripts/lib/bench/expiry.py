"""What it costs a large cache that its keys expire one after the other, next to theirs. Nobody asks for them.

Deadlines are drawn evenly from a span, as in a cache that has run for long. Theirs look at samples, and leave expired keys
while those are few: so they take less time, and more memory.
"""

import bisect
import random
import time

from bench.report import Report, medians
from resp import Connection

ROW = 10_000  # requests under way


def add_arguments(parser):
    parser.add_argument("--keys", type=int, default=3_000_000)
    parser.add_argument("--span", type=float, default=600, help="seconds within which all expire")
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--seconds", type=float, default=5, help="of each round")


def run(bench, options):
    report = Report(options.json, bench.versions("theirs"))
    report.note(f"{options.keys:,} keys of 16 B with 64 B that expire within {options.span} s; medians of {options.rounds} rounds")
    chance, now = random.Random(1), time.time()
    deadlines = [int(1000 * (now + chance.uniform(0, options.span))) for _ in range(options.keys)]
    servers = [bench.redis(), bench.korum(threads=1)]
    fill(servers, deadlines)
    deadlines.sort()
    runs = [watch(servers, deadlines, options.seconds) for _ in range(options.rounds)]
    report.table("while nothing is asked", ["", "cpu ms per second", "removed per second", "expired and still there"],
                 [[server.name, *medians(told)] for server, told in zip(servers, zip(*runs))])


def fill(servers, deadlines):
    """A key for each deadline, Unix ms."""
    for first in range(0, len(deadlines), ROW):
        row = [b"SET key:%012d %b PXAT %d\r\n" % (number, b"v" * 64, at) for number, at in enumerate(deadlines[first:first + ROW], first)]
        for server in servers:
            with Connection(server.ports[0], timeout=60) as connection:
                connection.send(b"CLIENT REPLY OFF\r\n" + b"".join(row))
                connection.call("CLIENT", "REPLY", "ON")


def watch(servers, deadlines, seconds):
    """The figures of each server in one round; deadlines are in order."""
    before = [(server.call("DBSIZE"), server.cpu_seconds()) for server in servers]
    time.sleep(seconds)
    after = [(server.cpu_seconds(), server.call("DBSIZE")) for server in servers]
    living = len(deadlines) - bisect.bisect_left(deadlines, 1000 * time.time())
    return [(1000 * (cpu - spent) / seconds, (had - keys) / seconds, keys - living) for (had, spent), (cpu, keys) in zip(before, after)]
