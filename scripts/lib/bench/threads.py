"""Do more threads help? Nodes with one worker and with more, under a load that leaves them the cores.

Requests are encoded beforehand and sent in long rows, and replies are compared as a whole, so the load takes a small part
of one core. If workers wait for each other, processor time per request rises, or they use fewer cores than there are.
"""

import collections
import contextlib
import itertools
import random
import time

from bench import load
from bench.path import FIXED
from bench.report import Report, medians, ratio
from local import Problem
from resp import Connection

ROW = 1000  # requests under way on a connection
CONNECTIONS_EACH = 4  # of a worker: it has something to do while the load waits for another one
VALUE = b"v" * 64
ENTRY_BYTES = 100  # of a key with such a value
OK = b"+OK\r\n"

# `fills` makes the key that `asks` is about; so large a `part` of the keys fits, or all.
Case = collections.namedtuple("Case", "fills asks reply part", defaults=[None])
CASES = {
    "GET": Case(["SET", VALUE], ["GET"], b"$%d\r\n%b\r\n" % (len(VALUE), VALUE)),
    "SET": Case(["SET", VALUE], ["SET", VALUE], OK),
    "HSET": Case(["HSET", "field", VALUE], ["HSET", "field", VALUE], b":0\r\n"),
    "SET that evicts": Case(["SET", VALUE], ["SET", VALUE], OK, 0.25),
}


def add_arguments(parser):
    parser.add_argument("--workers", type=int, nargs="+", default=[1, 2], help="threads that serve; ratios are to the first")
    parser.add_argument("--rounds", type=int, default=11)
    parser.add_argument("--seconds", type=float, default=0.4, help="of each run")
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("--lopsided", action="store_true", help="all busy connections begin at one worker")
    parser.add_argument("--fixed", action="store_true", help="each stays there (adaptive-threads no)")


def run(bench, options):
    report = Report(options.json, bench.versions())
    report.note(f"{options.rounds} rounds of {options.seconds} s, {options.keys:,} keys of 16 B, values of {len(VALUE)} B")
    nodes = {workers: bench.korum(threads=workers, extra=FIXED if options.fixed else []) for workers in options.workers}
    numbers = random.Random(0).sample(range(options.keys), options.keys)
    table = []
    for name, case in CASES.items():
        for node in nodes.values():
            prepare(node, case, numbers)
        rows, runs = itertools.cycle(rows_of(case.asks, numbers)), collections.defaultdict(list)
        for _, (workers, node) in itertools.product(range(options.rounds), nodes.items()):
            step = workers if options.lopsided else 1  # connections are handed out in turn
            runs[workers].append(measure(node, workers * CONNECTIONS_EACH, rows, case.reply, ROW, options.seconds, step))
        middle = {workers: medians(told) for workers, told in runs.items()}
        base = middle[options.workers[0]]
        table += [[name, workers, speed, ratio(speed, base[0]), cpu, ratio(cpu, base[1]), *cores]
                  for workers, (speed, cpu, *cores) in middle.items()]
    report.table("by workers; processor time is per request",
                 ["", "workers", "per second", "ratio", "cpu µs", "ratio", "cores of the node", "of the load"], table)


def rows_of(words, numbers):
    """The command for each key, in whole rows: the last one goes on with the first keys."""
    request = load.template(*words)
    again = itertools.cycle(numbers)
    return [b"".join(request % number for number in itertools.islice(again, ROW)) for _ in range(0, len(numbers), ROW)]


def prepare(node, case, numbers):
    node.call("FLUSHALL", "SYNC")
    limit = int(node.info()["used_memory"]) + int(case.part * len(numbers) * ENTRY_BYTES) if case.part else 0
    node.call("CONFIG", "SET", "maxmemory", limit, "maxmemory-policy", "allkeys-lru")
    with Connection(node.ports[0], timeout=30) as connection:
        for row in rows_of(case.fills, numbers):
            connection.send(row)
            for _ in range(ROW):
                connection.reader.readline()


def measure(node, count, rows, reply, length, seconds, step=1):
    """Sends rows of `length` requests on `count` connections, every `step`th of those that it opens. Returns requests per
    second, processor µs of the node for each, and the cores that node and load have used."""
    replies = reply * length
    with contextlib.ExitStack() as stack:
        connections = [stack.enter_context(Connection(node.ports[0], timeout=30)) for _ in range(count * step)][::step]
        began, used, own = time.monotonic(), node.cpu_seconds(), time.process_time()
        waiting, requests = collections.deque(), 0
        while connections or waiting:
            if connections:
                waiting.append(connections.pop())
                waiting[-1].send(next(rows))
                continue
            connection = waiting.popleft()
            if (got := connection.reader.read(len(replies))) != replies:
                raise Problem(f"unexpected replies: {got[:200]!r}")
            requests += length
            if time.monotonic() < began + seconds:
                connections.append(connection)
        took, used, own = time.monotonic() - began, node.cpu_seconds() - used, time.process_time() - own
    return requests / took, used / requests * 1e6, used / took, own / took
