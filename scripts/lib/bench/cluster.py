"""Three nodes with two copies against three of theirs with a replica each; forwarded requests against direct ones.

All clusters run at the same time and are asked in turns, each key at its primary (Korum on its cluster ports).
Processor time is that of all processes of a cluster: copies are paid for too.
A forwarded request comes from a plain client that asks a node for keys of the others.
Floors store nothing: behind one hop they stand for a forwarded GET or a direct SET with its copies, behind two for a forwarded SET.
"""

import itertools

from bench import load, profile
from bench.path import TESTS, measure, profiled
from bench.report import Report, median, ratio

PARTS = ("clusters", "forwards")


def add_arguments(parser):
    parser.add_argument("--rounds", type=int, default=21)
    parser.add_argument("--seconds", type=float, default=0.35, help="of each run")
    parser.add_argument("--workers", type=int, default=1, help="threads of each Korum node that serve")
    parser.add_argument("--keys", type=int, default=100_000)
    parser.add_argument("--size", type=int, default=64, help="bytes of a value")
    parser.add_argument("--connections", type=int, default=48)
    parser.add_argument("--depth", type=int, default=16, help="requests under way on a connection")
    parser.add_argument("--rate", type=int, default=20_000, help="requests per second where latency is compared")
    parser.add_argument("--profile", action="store_true", help="also where processor time goes; needs perf")
    parser.add_argument("--floor", action="store_true", help="also servers that store nothing: what sockets and hops cost")
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=PARTS)


def run(bench, options):
    clusters = "clusters" in options.parts
    report = Report(options.json, bench.versions(*(["theirs"] if clusters else [])))
    report.note(f"three nodes, {options.workers} worker threads each, {options.rounds} rounds of {options.seconds} s, "
                f"{options.keys:,} keys of 16 B, values of {options.size} B, {options.connections} connections, P={options.depth}")
    server = korum(bench, options)
    if clusters:
        against_theirs(bench, options, report, server)
    if "forwards" in options.parts:
        forwards(bench, options, report, server)
    if options.profile:
        for title, where in (("direct", own(server)), ("forwarded, paced", {**others(server), "rate": options.rate})):
            rows = [profiled(server, test, options.depth, options, **where) for test in TESTS]
            report.table(f"profiles: {title}", profile.COLUMNS, rows)


def korum(bench, options, consistency="strong"):
    """Three nodes, two copies."""
    one = bench.korum(3, threads=options.workers, replication=2, extra=["--consistency", consistency])
    one.name = f"korum {consistency}"
    return one


def own(server):
    """Each node is asked for its own keys."""
    return {"nodes": server.cluster_ports, "slots_of": server.cluster_ports, "keys_of": "own"}


def others(server):
    """Each node is asked, at its client port, for keys of the others."""
    return {"nodes": server.ports, "slots_of": server.cluster_ports, "keys_of": "others"}


def against_theirs(bench, options, report, strong):
    servers = [bench.redis_cluster(), strong, korum(bench, options, "async")]
    for server in servers:
        load.fill(server, options.keys, size=options.size, **own(server))
    servers += [bench.floor(3)] if options.floor else []
    rows = []
    for test in TESTS:
        runs = {server.name: [] for server in servers}
        for _, server in itertools.product(range(options.rounds), servers):
            where = {} if server.name == "floor" else own(server)  # it has no slots
            runs[server.name].append(measure(server, test, options.depth, options, **where))
        base = None
        for name, told in runs.items():
            cpu, speed = (median(one[field] for one in told) for field in ("cpu_us", "per_second"))
            base = base or (cpu, speed)
            latency = [median(one[field] for one in told) / 1000 for field in ("p50_us", "p99_us", "p999_us")]
            rows.append([f"{test} {name}", cpu, ratio(cpu, base[0]), speed, ratio(speed, base[1]), *latency])
    report.table("clusters: processor time of all processes, µs per request",
                 ["", "cpu µs", "ratio", "per second", "ratio", "p50 ms", "p99 ms", "p99.9 ms"], rows)


def forwards(bench, options, report, server):
    load.fill(server, options.keys, size=options.size, **own(server))
    ways = {"direct": own(server), "forwarded": others(server)}
    floors = [bench.floor(3)] if options.floor else []
    for _hop in range(2 if floors else 0):  # that of a forward, and that to a replica
        floors.append(bench.floor(3, behind=floors[-1].ports))
    rows, least = [], []
    for test in TESTS:
        full, paced, bare = ({way: [] for way in ways} for _ in range(3))
        floor_of = dict(zip(ways, floors[1:] if test == "SET" else floors))
        for _, (way, where) in itertools.product(range(options.rounds), ways.items()):
            full[way].append(measure(server, test, options.depth, options, **where))
            paced[way].append(measure(server, test, options.depth, options, rate=options.rate, **where))
            if floors:
                bare[way].append(measure(floor_of[way], test, options.depth, options, rate=options.rate))
        if floors:
            direct, forwarded = (median(one["p50_us"] for one in bare[way]) / 1000 for way in ways)
            least.append([test, direct, forwarded, ratio(forwarded, direct)])
        base = None
        for way in ways:
            cpu, speed = (median(one[field] for one in full[way]) for field in ("cpu_us", "per_second"))
            latency = [median(one[field] for one in paced[way]) / 1000 for field in ("p50_us", "p99_us")]
            base = base or [cpu, *latency]
            rows.append([f"{test} {way}", cpu, ratio(cpu, base[0]), speed,
                         latency[0], ratio(latency[0], base[1]), latency[1], ratio(latency[1], base[2])])
    report.table(f"forwards: processor time at full load; latency at {options.rate:,} requests per second in rows of {options.depth}",
                 ["", "cpu µs", "ratio", "per second", "p50 ms", "ratio", "p99 ms", "ratio"], rows)
    if floors:
        report.table("the same hops through floors: p50, ms", ["", "direct", "forwarded", "ratio"], least)
