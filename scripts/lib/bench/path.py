"""One node against theirs: throughput, latency and processor time of GET and SET.

Both servers run on loopback and are asked in turns (theirs, korum, theirs, korum ...), so that both see the same machine.
Shown are medians of the rounds. What is to be trusted beside other load is processor time per request, and ratios.
"""

import itertools

from bench import load, profile
from bench.listeners import Listeners
from bench.report import Report, median, ratio
from bench.servers import fields_of
from resp import Connection

DEPTHS = (1, 16, 100)
TESTS = ("GET", "SET")
FIXED = ["--adaptive-threads", "no"]


def add_arguments(parser):
    parser.add_argument("--rounds", type=int, default=21)
    parser.add_argument("--seconds", type=float, default=0.25, help="of each run")
    parser.add_argument("--workers", type=int, default=1, help="threads of the Korum node that serve")
    parser.add_argument("--fixed", action="store_true", help="each connection stays with its worker (adaptive-threads no)")
    parser.add_argument("--io-threads", type=int, default=1, help="threads of theirs that read and write")
    parser.add_argument("--keys", type=int, default=100_000)
    parser.add_argument("--size", type=int, default=64, help="bytes of a value")
    parser.add_argument("--connections", type=int, default=50)
    parser.add_argument("--depths", type=int, nargs="+", default=DEPTHS, metavar="P", help="requests under way on a connection")
    parser.add_argument("--profile", action="store_true", help="also where processor time goes; needs perf")
    parser.add_argument("--floor", action="store_true", help="also a server that stores nothing: what sockets cost")
    parser.add_argument("--tracking", action="store_true", help="beside a client with CLIENT TRACKING, which has read nothing")
    parser.add_argument("--listeners", type=int, default=0, help="beside so many clients that hear of every write (BCAST)")


def measure(server, test, depth, options, **more):
    """One run: what korum-load told, and processor microseconds per request of the server."""
    before = server.cpu_seconds()
    told = load.run(**{
        "nodes": server.ports, "test": test.lower(), "pipeline": depth, "seconds": options.seconds, "keys": options.keys,
        "size": options.size, "connections": options.connections, **more,
    })
    told["cpu_us"] = (server.cpu_seconds() - before) / max(1, told["requests"]) * 1e6
    return told


def profiled(server, test, depth, options, **more):
    """One more run, under perf: its row."""
    return profile.row(f"{test} P={depth} {server.name}", server,
                       lambda: measure(server, test, depth, options, seconds=profile.SECONDS, **more))


def run(bench, options):
    report = Report(options.json, bench.versions("theirs"))
    threaded = ["--io-threads", str(options.io_threads), "--io-threads-do-reads", "yes"]
    korum = bench.korum(threads=options.workers, extra=FIXED if options.fixed else [])
    servers = [bench.redis(extra=threaded if options.io_threads > 1 else []), korum]
    for server in servers if options.tracking else []:
        cache = Connection(server.ports[0])
        bench.ends.append(cache.close)
        cache.call("CLIENT", "TRACKING", "ON")
    servers += [bench.floor()] if options.floor else []
    names = [server.name for server in servers]
    for server in servers:
        load.fill(server, options.keys, size=options.size)
    audiences = [Listeners(server, options.listeners) for server in servers[:2] if options.listeners]
    bench.ends += [audience.end for audience in audiences]
    report.note(f"{options.workers} worker threads of Korum; {options.rounds} rounds of {options.seconds} s, "
                f"{options.keys:,} keys of 16 B, values of {options.size} B, {options.connections} connections")
    speed, cpu, latency, duty = [], [], [], []
    for depth, test in itertools.product(options.depths, TESTS):
        runs, on_duty = {name: [] for name in names}, []
        for _, server in itertools.product(range(options.rounds), servers):
            runs[server.name].append(measure(server, test, depth, options))
            if server is korum and options.workers > 1:
                on_duty.append(int(fields_of(korum.call("INFO", "korum"))["workers_on_duty"]))

        def of(field, scale=1.0):
            all_of = [median(told[field] for told in runs[name]) * scale for name in names]
            return [*all_of[:2], ratio(all_of[1], all_of[0]), *all_of[2:]]

        what = f"{test} P={depth}"
        duty += [[what, min(on_duty), median(on_duty), max(on_duty)]] if on_duty else []
        speed.append([what, *of("per_second")])
        cpu.append([what, *of("cpu_us")])
        latency.append([what, *of("p50_us", 0.001), *of("p99_us", 0.001), *of("p999_us", 0.001)])
    for audience in audiences:
        audience.check()
    both = [*names[:2], "ratio", *names[2:]]
    report.table("server processor time, µs per request (less is better)", ["", *both], cpu)
    report.table("requests per second (more is better)", ["", *both], speed)
    report.table("latency, ms", ["", *(f"{share} {name}" for share in ("p50", "p99", "p99.9") for name in both)], latency)
    if duty:
        report.table("workers on duty at the end of a run", ["", "least", "median", "most"], duty)
    if options.profile:
        cases = itertools.product(options.depths, TESTS, servers[:2])
        report.table("profiles", profile.COLUMNS, [profiled(server, test, depth, options) for depth, test, server in cases])
