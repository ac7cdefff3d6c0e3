"""Does resident memory keep to maxmemory whichever command writes? `limit` asks that of SET alone.

A fresh cluster is filled with keys that have a deadline. Then several clients write large values in one manner, through all nodes.
Shown is the most that any node had resident, as the kernel noted it, in per cent of its limit. Behind it stand the writes
that were refused (OOM), and those that failed otherwise: their client was closed, or got another error.
"""

import collections
import itertools
from concurrent.futures import ThreadPoolExecutor

from bench.limit import ROW_BYTES
from bench.report import Report
from bench.servers import fields_of, forget_peak
from resp import Connection, Disconnected, ReplyError

SET_SCRIPT = "return redis.call('SET', KEYS[1], ARGV[1])"
MAKING_SCRIPT = "return redis.call('SET', KEYS[1], string.rep('v', ARGV[1]))"
APPENDING_SCRIPT = ("local s, part = '', string.rep('v', ARGV[1] / 16) for i = 1, 16 do s = s .. part end "
                    "return redis.call('SET', KEYS[1], s)")
PUSHING_SCRIPT = "for i = 1, ARGV[1] / 1000 do redis.call('RPUSH', KEYS[1], string.rep('v', 1000)) end return 1"


def parts(value, count):
    """So many strings that differ, and are as long together as the value."""
    return [b"%d" % number + value[:len(value) // count] for number in range(count)]


def pairs(key, value, count):
    return [word for number, part in enumerate(parts(value, count)) for word in (f"{{{key}}}{number}", part)]


MANNERS = {
    "set": lambda key, value: [("SET", key, value)],
    "tag": lambda key, value: [("SET", "{t}" + key, value)],
    "hset": lambda key, value: [("HSET", key, "field", value)],
    "rpush": lambda key, value: [("RPUSH", key, value)],
    "sadd": lambda key, value: [("SADD", key, value)],
    "zadd": lambda key, value: [("ZADD", key, 1, value)],
    "xadd": lambda key, value: [("XADD", key, "*", "field", value)],
    "append": lambda key, value: [("APPEND", key, part) for part in parts(value, 4)],
    "mset": lambda key, value: [("MSET", *pairs(key, value, 4))],
    "many": lambda key, value: [("HSET", key, *pairs(key, value, 2000))],
    "multi": lambda key, value: [("MULTI",), ("SET", key, value), ("EXEC",)],
    "script": lambda key, value: [("EVAL", SET_SCRIPT, 1, key, value)],
    "members": lambda key, value: [("SADD", key, *parts(value, len(value) // 100))],
    "keyed": lambda key, value: [("RPUSH", key.ljust(200, "k"), *[1] * (len(value) // 200))],
    "queue": lambda key, value: [("MULTI",), *(("RPUSH", key, part) for part in parts(value, 2000)), ("EXEC",)],
    "slices": lambda key, value: [("MSET", *(word for at, part in enumerate(parts(value, 2000)) for word in (f"{key}:{at}", part)))],
    "offset": lambda key, value: [("SETRANGE", key, len(value), "v")],
    "copy": lambda key, value: [("SET", f"{{{key}}}", value), ("COPY", f"{{{key}}}", f"{{{key}}}2")],
    "bitop": lambda key, value: [("SET", f"{{{key}}}", value), ("BITOP", "NOT", f"{{{key}}}2", f"{{{key}}}")],
    "union": lambda key, value: [*(("SADD", f"{{{key}}}", part) for part in parts(value, 2000)), ("SUNIONSTORE", f"{{{key}}}2", f"{{{key}}}")],
    "common": lambda key, value: [*(("SADD", f"{{{key}}}", part) for part in parts(value, 2000)), ("SINTERSTORE", f"{{{key}}}2", f"{{{key}}}")],
    "sort": lambda key, value: [("SET", f"{{{key}}}1", value[:len(value) // 2000]), ("RPUSH", f"{{{key}}}", *[1] * 2000),
                                ("SORT", f"{{{key}}}", "GET", f"{{{key}}}*", "STORE", f"{{{key}}}2")],
    "lua": lambda key, value: [("EVAL", MAKING_SCRIPT, 1, key, len(value))],
    "dots": lambda key, value: [("EVAL", APPENDING_SCRIPT, 1, key, len(value))],
    "pushes": lambda key, value: [("EVAL", PUSHING_SCRIPT, 1, key, len(value))],
}


def add_arguments(parser):
    parser.add_argument("--limit", type=int, default=256, help="maxmemory of a node, MiB")
    parser.add_argument("--sizes", nargs="+", type=int, default=(2, 8, 24), help="of what one write brings, MB")
    parser.add_argument("--manners", nargs="+", choices=MANNERS, default=list(MANNERS))
    parser.add_argument("--filler", type=int, default=100_000, help="bytes of the values that fill the cluster before")
    parser.add_argument("--policy", default="allkeys-lru")
    parser.add_argument("--nodes", type=int, default=1, help="several keep two copies")
    parser.add_argument("--connections", type=int, default=8)
    parser.add_argument("--times", type=float, default=1.0, help="so many times the limit is written of each size")


def run(bench, options):
    report = Report(options.json, bench.versions())
    rows = [[manner, *itertools.chain(*measure(bench, options, report, manner))] for manner in options.manners]
    report.table(f"{options.nodes} x {options.limit} MiB, {options.policy}, {options.connections} connections",
                 ["", *(name for size in options.sizes for name in (f"{size} MB: resident %", "OOM", "failed"))], rows)


def measure(bench, options, report, manner):
    """The three figures of each size."""
    limit = options.limit << 20
    server = bench.korum(options.nodes, extra=["--maxmemory-policy", options.policy, "--maxmemory", str(limit)], replication=2)
    bench.load(nodes=server.ports, keys=limit * max(2, options.nodes) // 2 // options.filler, in_turn=True, size=options.filler,
               tag=manner == "tag", px=3_600_000, connections=6, pipeline=max(1, ROW_BYTES // options.filler)).outcome()
    nodes = server.cluster.nodes
    for size in options.sizes:
        for node in nodes:
            forget_peak(node.pid)
        value, each = b"v" * (size * 1_000_000), max(1, round(options.times * limit / size / 1e6 / options.connections))

        def client(number):
            port = server.ports[number % len(nodes)]
            return [write(port, MANNERS[manner](f"{size}:{number}:{at}", value)) for at in range(each)]

        with ThreadPoolExecutor(options.connections) as pool:
            errors = collections.Counter(filter(None, itertools.chain(*pool.map(client, range(options.connections)))))
        failed = [error for error in errors if "OOM " not in error]
        if failed:
            report.note(f"{manner}, {size} MB: {failed[0]}")
        peak = max(int(fields_of(node.call("INFO", "memory"))["used_memory_rss_peak"]) for node in nodes)
        failures = sum(errors[error] for error in failed)
        yield 100 * peak / limit, errors.total() - failures, failures
    bench.end_last()


def write(port, commands):
    """The first error of these commands, if there is one."""
    try:
        with Connection(port, timeout=120) as connection:
            replies = connection.pipeline(commands)
    except Disconnected as error:
        return str(error)
    flat = [one for reply in replies for one in (reply if isinstance(reply, list) else [reply])]
    return next((str(reply) for reply in flat if isinstance(reply, ReplyError)), None)
