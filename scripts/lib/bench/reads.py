"""Deep pipelines of GETs at a full cache, next to theirs: what their replies take, and whether keys go for that.
With `--test set` they are SETs, and it is their requests.

Servers are filled anew for each run. Theirs pass maxmemory by what their allocator loses, so resident memory is also
shown for the moment before. With `--nodes 3` Korum keeps two copies and one node is asked; theirs stays one server.
The last column is of another client, which asks for one key at a time meanwhile.
"""

import time

from bench import load
from bench.report import Report, medians
from bench.servers import fields_of, forget_peak

KEY_BYTES = 40  # with what a server needs for it
FILLING_BYTES = 16_000  # under way on each connection that fills a server
LIGHT_RATE = 200  # requests per second of the other client


def add_arguments(parser):
    parser.add_argument("--limit", type=int, default=96, help="maxmemory of a node, MiB")
    parser.add_argument("--sizes", type=int, nargs="+", default=[1000, 4000, 8000], help="bytes of values")
    parser.add_argument("--test", choices=("get", "set"), default="get")
    parser.add_argument("--connections", type=int, default=50)
    parser.add_argument("--depth", type=int, default=100, help="requests under way on each")
    parser.add_argument("--nodes", type=int, default=1, help="of Korum")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=1.0, help="of each run")
    parser.add_argument("--settle", type=float, default=3.0, help="seconds before it, in which a node learns what its allocator loses")


def run(bench, options):
    report = Report(options.json, bench.versions("theirs"))
    flags = ["--maxmemory", f"{options.limit}mb", "--maxmemory-policy", "allkeys-lru"]
    starts = [lambda: bench.redis(extra=flags), lambda: bench.korum(options.nodes, extra=flags, replication=2)]
    rows = []
    for size in options.sizes:
        runs = {}
        for start in starts * options.rounds:
            server = start()
            runs.setdefault(server.name, []).append(measure(bench, server, size, options))
            bench.end_last()
        rows += [[f"{size} B, {name}", *medians(told)] for name, told in runs.items()]
    report.table(f"{options.connections} connections with {options.depth} {options.test.upper()}s each, "
                 f"under a limit of {options.limit} MiB; medians of {options.rounds}",
                 ["", "resident % before", "at most", "keys kept %", "cpu µs for a hit or write", "p50 of a single GET, ms"], rows)


def measure(bench, server, size, options):
    """The figures of a row."""
    limit, (pid, _) = options.limit << 20, server.processes[0]
    keys = int(limit * max(1, len(server.ports) / 2) / (size + KEY_BYTES))
    load.run(nodes=server.ports, keys=keys, in_turn=True, size=size, connections=4, pipeline=max(4, FILLING_BYTES // (size + KEY_BYTES)))
    time.sleep(options.settle)
    forget_peak(pid)
    before, held, began = peak_bytes(pid), server.call("DBSIZE"), server.cpu_seconds()
    light = bench.load(nodes=server.ports[:1], test="get", keys=keys, rate=LIGHT_RATE, connections=2, until_closed=True)
    told = load.run(nodes=server.ports[:1], test=options.test, keys=keys, size=size, connections=options.connections,
                    pipeline=options.depth, seconds=options.seconds)
    cpu = server.cpu_seconds() - began
    beside = light.outcome()["p50_us"] / 1000
    done = hits(server) if options.test == "get" else told["requests"]
    return 100 * before / limit, 100 * peak_bytes(pid) / limit, 100 * server.call("DBSIZE") / held, 1e6 * cpu / done, beside


def hits(server):
    nodes = server.cluster.nodes if server.cluster else [server]
    return sum(int(fields_of(node.call("INFO", "stats"))["keyspace_hits"]) for node in nodes)


def peak_bytes(pid):
    with open(f"/proc/{pid}/status") as file:
        return next(int(line.split()[1]) << 10 for line in file if line.startswith("VmHWM:"))
