"""A fourth node joins three that hold data, while clients go on: how fast is it, and what do they notice?

A paced load of GET and SET asks the first three nodes before, while and after. Latencies are those of the time in which
partitions move, against those of the time before. `full` sets no limit for streams, `default` is what a node does by itself.
The last table leaves out the times in which the host of a virtual machine had stopped a core.
"""

import os
import select
import time

from bench import load
from bench.cluster import own
from bench.report import Report, median, merged, ratio
from bench.stalls import Stalls, calm
from local import Problem
from resp import Connection

WINDOW_MS = 50
SPEEDS = {"full": ["--rebalance-bytes-per-second", "0"], "default": []}
TIMES = ("before", "during", "after")
BEFORE_SECONDS = 5.0
MOVE_SECONDS = 600
QUIET_SECONDS = 1.0  # without a new map, before the nodes are asked whether all is settled


def add_arguments(parser):
    parser.add_argument("--rounds", type=int, default=5, help="joins at each speed; medians are shown")
    parser.add_argument("--keys", type=int, default=2_000_000)
    parser.add_argument("--size", type=int, default=100, help="bytes of a value")
    parser.add_argument("--workers", type=int, default=1, help="threads of each Korum node that serve")
    parser.add_argument("--rate", type=int, default=5_000, help="requests per second of the foreground; 0: as many as it can")
    parser.add_argument("--before", type=float, default=BEFORE_SECONDS, help="seconds of foreground before the node joins")
    parser.add_argument("--speeds", nargs="+", choices=SPEEDS, default=list(SPEEDS))
    parser.add_argument("--bystander", action="store_true",
                        help="the foreground asks another cluster, which nobody joins: what sharing the machine does to it")
    parser.add_argument("--concurrent", type=int, help="partitions that a node brings to another at a time, at full speed")


def run(bench, options):
    report = Report(options.json, bench.versions())
    rows, latencies, calm_latencies = [], [], []
    for speed in options.speeds:
        extra = list(SPEEDS[speed])
        if speed == "full" and options.concurrent:
            extra += ["--rebalance-concurrent-partitions", str(options.concurrent)]
        joins = [join(bench, options, extra) for _ in range(options.rounds)]
        figures = [[one["keys"], one["seconds"], one["keys"] / one["seconds"], one["bytes"] / one["seconds"] / (1 << 20),
                    one["cpu"] / one["seconds"], one["cpu"] / max(1, one["keys"]) * 1e6, one["requests"]] for one in joins]
        rows.append([speed, *map(median, zip(*figures)), sum(one["errors"] for one in joins)])
        latencies += [row_of(speed, name, [one["all"] for one in joins]) for name in ("p50", "p99", "p999", "max")]
        calm_latencies.append(row_of(speed, "p99", [one["calm"] for one in joins]))
        kept = [median(100 * one["calm"][when]["requests"] / max(1, one["all"][when]["requests"]) for one in joins) for when in TIMES]
        calm_latencies.append([f"{speed} % of requests", *kept[:2], None, kept[2]])
    report.table(f"a fourth node joins three that hold {options.keys:,} keys of {options.size} B in two copies; "
                 f"{options.workers} worker threads each",
                 ["throttle", "keys moved", "seconds", "keys/s", "MiB/s", "cores used", "cpu µs/key", "foreground", "errors"], rows)
    pace = f"{options.rate:,} requests per second" if options.rate else "as fast as it is answered"
    columns = ["", "before", "while moving", "ratio", "after"]
    report.table(f"latency of the foreground, ms ({pace}, three GETs to one SET)", columns, latencies)
    report.table("the same while no core was stopped", columns, calm_latencies)


def row_of(speed, name, joins):
    """The medians of one quantile."""
    before, during, after = (median(one[when][name] for one in joins) for when in TIMES)
    return [f"{speed} {name}", before, during, ratio(during, before), after]


def join(bench, options, extra):
    """One join: what moved, in which time, and what the foreground felt."""
    servers = [filled(bench, options, extra) for _ in range(2 if options.bystander else 1)]
    server, cluster = servers[0], servers[0].cluster
    foreground = bench.load(nodes=servers[-1].ports, test="mixed", keys=options.keys, size=options.size,
                            rate=options.rate or None, window=WINDOW_MS, connections=30, until_closed=True)
    with Stalls() as stalls:
        time.sleep(options.before)
        streamed = totals(cluster)
        node = cluster.new_node()
        threads = ["--threads", str(options.workers)]
        cluster.launch(node, cluster.nodes[:1], [*extra, *threads])
        cluster.wait_answering(node, 20)
        server.processes.append((node.pid, node.started))
        began, ended, cpu = moving(server)
        keys, size = (now - then for now, then in zip(totals(cluster), streamed))
        time.sleep(min(2.0, options.before))
        told = foreground.outcome()
    for _ in servers:
        bench.end_last()
    # The next cluster's journals would wait for the disk behind what this one saved.
    os.sync()
    spans = ((0, began - options.before / 5), (began, ended), (ended + WINDOW_MS / 1000, None))

    def latencies(windows):
        return {when: merged(between(windows, *span)) for when, span in zip(TIMES, spans)}

    return {
        "keys": keys, "bytes": size, "seconds": ended - began, "cpu": cpu, "requests": told["requests"], "errors": told["errors"],
        "all": latencies(told["windows"]), "calm": latencies(calm(told["windows"], WINDOW_MS, stalls.spans)),
    }


def filled(bench, options, extra):
    """Three nodes with all keys."""
    server = bench.korum(3, threads=options.workers, extra=extra, replication=2)
    load.fill(server, options.keys, size=options.size, **own(server))
    return server


def totals(cluster):
    """Keys and bytes that all nodes have streamed so far."""
    told = [node.status() for node in cluster.running()]
    return sum(one["streamed_keys"] for one in told), sum(one["streamed_bytes"] for one in told)


def moving(server):
    """From now to the last change of the map (seconds since the epoch), and the processor time in between.

    It listens for new maps: asking the nodes again and again would hold up more than one request in a hundred."""
    with Connection(server.ports[0]) as listener:
        listener.call("SUBSCRIBE", "__korum__:epoch")
        began, before = time.time(), server.cpu_seconds()
        ended, used = time.time(), before
        while time.time() < began + MOVE_SECONDS:
            if select.select([listener.socket], [], [], QUIET_SECONDS)[0] and listener.socket.recv(1 << 16):
                ended, used = time.time(), server.cpu_seconds()
            elif server.cluster.unready() is None:
                return began, ended, used - before
    raise Problem(f"the fourth node has not its share after {MOVE_SECONDS} s: {server.cluster.unready()}")


def between(windows, begin, end):
    """Windows of a stretch of time, in seconds since the epoch."""
    return [one for one in windows if one["at_ms"] >= begin * 1000 and (end is None or one["at_ms"] <= end * 1000)]
