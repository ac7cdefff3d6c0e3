"""Does resident memory keep to maxmemory? Full nodes are written to as fast as they answer, with one size after another.

Shown is the most that any node had resident, as the kernel noted it, over its limit; what clients hold is part of that.
A least share near 0 says that the partitions of some primary and replica have lost their keys for the others.
`alone` is one node. The others are three with two copies: in `three` all are written to; in `copies` the third only
gets copies, and only it has a limit; in `join` a fourth comes meanwhile, and in `drain` the third leaves.
"""

import collections
import json
import statistics

from bench.report import Report
from bench.servers import fields_of, forget_peak
from resp import Disconnected

CASES = ("alone", "three", "copies", "join", "drain")
SIZES = ("100", "50000..200000", "100", "3000..7000", "20", "1000000")
SLOTS = 16384
KEY_BYTES = 40  # with what a node needs for it
ROW_BYTES = 16 << 10  # under way on a connection, unless a value is longer


def add_arguments(parser):
    parser.add_argument("--limit", type=int, default=256, help="maxmemory of a node, MiB")
    parser.add_argument("--sizes", nargs="+", default=SIZES, help="bytes of values, N or N..M, in this order")
    parser.add_argument("--times", type=float, default=1.5, help="so many times what fits is written of each size")
    parser.add_argument("--rounds", type=int, default=1, help="medians are shown, the worst of resident memory, and all errors")
    parser.add_argument("--connections", type=int, default=6)
    parser.add_argument("--workers", type=int, default=1, help="threads of each Korum node that serve")
    parser.add_argument("--consistency", choices=("strong", "async"), default="strong")
    parser.add_argument("--cases", nargs="+", choices=CASES, default=CASES)


def run(bench, options):
    report = Report(options.json, bench.versions())
    rounds = [[row for case in options.cases for row in measure(bench, options, report, case)] for _ in range(options.rounds)]
    report.table(f"under a limit of {options.limit} MiB, allkeys-lru, {options.connections} connections",
                 ["", "resident % at most", "in the middle", "used % so far", "data % in the end", "least share %", "MiB/s",
                  "longest ms", "errors"], [summary(rows) for rows in zip(*rounds)])


def summary(rows):
    """One row for those of all rounds."""
    names, *figures, errors = zip(*rows)
    return [names[0], max(figures[0]), *(None if None in column else statistics.median(column) for column in figures), sum(errors)]


def measure(bench, options, report, case):
    """A row for each size. What happens to the cluster does so when the second begins."""
    limit = options.limit << 20
    flags = ["--maxmemory-policy", "allkeys-lru", "--maxmemory", str(limit), "--consistency", options.consistency,
             "--threads", str(options.workers), "--topology-replicas", "yes"]
    server = bench.korum(1 if case == "alone" else 3, extra=flags, replication=2)
    cluster, limited = server.cluster, list(server.cluster.nodes)
    written = 2 if case in ("copies", "drain") else len(limited)
    fitting = limit * (1 if case == "alone" else 2)
    while case == "copies" and len(limited) > 1:
        limited.pop(0).call("CONFIG", "SET", "maxmemory", "0")
    first, drained = 0, None
    for number, size in enumerate(options.sizes):
        if (case, number) == ("join", 1):
            limited.append(cluster.new_node())
            cluster.launch(limited[-1], cluster.nodes[:1], flags)
            cluster.wait_answering(limited[-1], 20)
        if (case, number) == ("drain", 1):
            drained = limited.pop()
            server.call("KORUM", "DRAIN", drained.call("CLUSTER", "MYID").decode())
        for node in limited:
            forget_peak(node.pid)
        ends = [int(end) for end in size.split("..")]
        each = KEY_BYTES + sum(ends) // len(ends)
        keys = int(options.times * fitting / each)
        where = {"slots_of": server.cluster_ports[:written], "keys_of": "own"} if case in ("three", "copies") else {}
        told = bench.load(nodes=server.ports[:written], keys=keys, in_turn=True, size=size, connections=options.connections,
                          pipeline=max(1, ROW_BYTES // each), **{"from": first or None}, **where).outcome()
        first += keys
        if told["errors"]:
            report.note(f"{case}, {size} B: the first error was {told['first_error']}")
        memory = [fields_of(node.call("INFO", "memory")) for node in limited]
        peak, used, data = (100 * max(int(one[name]) for one in memory) / limit
                            for name in ("used_memory_rss_peak", "used_memory_peak", "used_memory_dataset"))
        share = None if case == "copies" else 100 * least_share(server, drained)  # nobody writes to the third
        yield [f"{case}, {size} B", peak, used, data, share, told["per_second"] * each / (1 << 20),
               told["max_us"] / 1000, told["errors"]]
    bench.end_last()


def least_share(server, drained):
    """Partitions are taken together by their holders: how large the smallest kind is, beside the average of the kinds."""
    sizes, kinds = {}, collections.defaultdict(list)
    for node in server.cluster.running():
        try:
            sizes.update((id, size) for id, _, size, _ in json.loads(node.call("KORUM", "LOAD", "PARTITIONS"))["partitions"])
        except Disconnected:
            if node is not drained:  # which closes its ports a moment before it ends
                raise
    slots_each = SLOTS // server.cluster.nodes[0].status()["partitions"]
    for first, last, *holders in server.cluster.nodes[0].call_cluster_port("CLUSTER", "SLOTS"):
        kinds[tuple(port for _, port, *_ in holders)] += [sizes.get(slot // slots_each, 0) for slot in range(first, last + 1)]
    # Some are of a kind only while they move.
    means = [statistics.fmean(kind) for kind in kinds.values() if len(kind) > SLOTS // 20]
    return min(means) / statistics.fmean(means)
