"""Does a server pause while it grows? Filling to many keys at an even pace, beside a server that stores nothing.

A request is due at its time whether the one before was answered or not, and counts from then: a pause is seen by all
that were due in it. Requests are due in ticks of 0.2 ms. The floor server shows what the machine does by itself.
The second table leaves out the times in which the host of a virtual machine had stopped a core.
"""

import itertools

from bench import load
from bench.report import Report, median, merged
from bench.stalls import Stalls, calm

SERVERS = ("floor", "theirs", "korum")
WINDOW_MS = 20


def add_arguments(parser):
    parser.add_argument("--rounds", type=int, default=1, help="fills of each server; medians are shown")
    parser.add_argument("--keys", type=int, default=10_000_000)
    parser.add_argument("--rate", type=int, default=120_000, help="SETs per second")
    parser.add_argument("--size", type=int, default=8, help="bytes of a value")
    parser.add_argument("--workers", type=int, default=1, help="threads of the Korum node that serve")
    parser.add_argument("--tag", action="store_true", help="all keys in one hash tag: one partition of Korum's")
    parser.add_argument("--connections", type=int, default=10)
    parser.add_argument("--servers", nargs="+", choices=SERVERS, default=SERVERS)


def run(bench, options):
    report = Report(options.json, bench.versions(*options.servers))
    starters = {"floor": bench.floor, "theirs": bench.redis, "korum": lambda: bench.korum(threads=options.workers)}
    fills = {}
    for _, name in itertools.product(range(options.rounds), options.servers):
        server = starters[name]()
        fills.setdefault(server.name, []).append(fill(server, options))
        bench.end_last()

    def medians(part):
        return [[name, *map(median, zip(*(one[part] for one in told)))] for name, told in fills.items()]

    where = "one hash tag" if options.tag else "all slots"
    report.table(f"filling to {options.keys:,} keys in {where}, {options.rate:,} SETs per second, values of {options.size} B; ms",
                 ["", "done per s", "p50", "p99", "p99.9", "p99.99", "max", "over 20 ms", "cpu µs"], medians("all"))
    rows = [[*row, max(one["calm"][-1] or 0 for one in fills[row[0]])] for row in medians("calm")]
    report.table("the same while no core was stopped", ["", "% of requests", "p99", "p99.9", "max", "max of all rounds"], rows)


def fill(server, options):
    """One fill: figures of all of it, and of the time without stalls."""
    before = server.cpu_seconds()
    with Stalls() as stalls:
        told = load.run(nodes=server.ports, keys=options.keys, in_turn=True, rate=options.rate, size=options.size,
                        tag=options.tag, connections=options.connections, pipeline=8, window=WINDOW_MS)
    requests = max(1, told["requests"])
    latencies = [told[f"{name}_us"] / 1000 for name in ("p50", "p99", "p999", "p9999", "max")]
    rest = merged(calm(told["windows"], WINDOW_MS, stalls.spans))
    return {"all": [told["per_second"], *latencies, told["over"], (server.cpu_seconds() - before) / requests * 1e6],
            "calm": [100 * rest["requests"] / requests, rest["p99"], rest["p999"], rest["max"]]}
