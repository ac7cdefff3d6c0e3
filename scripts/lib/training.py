"""What a node is given to do while it counts the ways through its code.

For: a little of everything that should be quick, and most of what caches do most. The compiler takes code that did not run
here to be rare, and puts it out of the way. Nothing is measured.
Not here: building (scripts/tune).
"""

import contextlib
import itertools
import random
import shlex
import shutil
from types import SimpleNamespace

from bench import big, cluster, commands, load, queues, rebalance
from bench.servers import Bench
from local import Problem
from resp import Connection, ReplyError, encode

KEYS = 100_000
LONG_KEYS = 500  # with values of some KB
NAMES = 1000  # that `#` stands for in a command
CONNECTIONS = 4  # that send commands
# Beside those of `scripts/bench commands`, and written as they are; the commands of a line are sent together.
MORE_COMMANDS = f"""
SETEX e:# 600 {commands.VALUE} ; GETEX e:# EX 900 ; TTL e:# ; PERSIST e:# ; PEXPIRE e:# 50 ; TYPE e:# ; GETDEL e:#
SETNX v:# 5 ; DECRBY v:# 2 ; GETSET v:# 7 ; STRLEN v:# ; SETRANGE v:# 9 abc ; GETRANGE v:# 0 5 ; UNLINK v:#
SETBIT b:# # 1 ; GETBIT b:# # ; BITCOUNT b:# ; BITPOS b:# 1 ; BITFIELD b:# INCRBY u8 0 1 ; BITOP OR {{b:#}}all b:# b:#
HMGET o:# name age ; HSETNX o:# new 1 ; HEXISTS o:# new ; HDEL o:# new ; HLEN o:# ; HKEYS o:# ; HVALS o:# ; HRANDFIELD o:#
HSET t:# code # ; HEXPIRE t:# 60 FIELDS 1 code ; HTTL t:# FIELDS 1 code ; HINCRBYFLOAT t:# sum 0.5 ; HDEL h field:#
RPUSH r:# 3 1 # ; LTRIM r:# -20 -1 ; LLEN r:# ; LINDEX r:# 1 ; LSET r:# 0 2 ; LPOS r:# 1 ; LREM r:# 1 3 ; SORT r:# LIMIT 0 5
SADD u:# a b # ; SMEMBERS u:# ; SCARD u:# ; SMISMEMBER u:# a c ; SRANDMEMBER u:# ; SSCAN u:# 0 ; SREM u:# a
SADD {{s}}one m:# ; SADD {{s}}two m:#0 ; SINTERCARD 2 {{s}}one {{s}}two ; SDIFF {{n}}low {{n}}high ; SUNION {{n}}low {{n}}high
ZADD y:# # a 2 b 3.5 c ; ZSCORE y:# a ; ZCARD y:# ; ZCOUNT y:# 0 3 ; ZRANGE y:# 0 -1 ; ZREM y:# b ; ZREMRANGEBYSCORE y:# 3 4
ZADD board # m:# ; ZREVRANK board m:# ; ZSCORE board m:# ; ZSCAN board 0 ; ZREM board m:#0 ; ZINTER 2 y:# y:#
GEOADD places 13.# 52.# p:# ; GEOPOS places p:# ; GEOSEARCH places FROMLONLAT 13.5 52.5 BYRADIUS 5 km ASC COUNT 5
XADD work MAXLEN ~ 500 * job # ; XREADGROUP GROUP all w COUNT 1 STREAMS work > ; XAUTOCLAIM work all v 0 0 COUNT 1 ; XACK work all #-0
XREAD COUNT 2 STREAMS work 0 ; XLEN work ; XPENDING work all
PFADD c:# # a b ; PFCOUNT c:# ; DUMP o:# ; COPY o:# {{o:#}}copy REPLACE
MULTI ; INCR n:# ; EXPIRE n:# 60 ; EXEC
WATCH n:# ; GET n:# ; MULTI ; SET n:# 1 ; EXEC
MULTI ; SET s:# {commands.VALUE} ; HSET o:# seen # ; GET s:#0 ; PUBLISH channel changed ; EXEC
EVALSHA {{script}} 1 n:#
"""


def run(amount, debug=False):
    """All lessons, each with nodes of its own. `amount` is 1 for a training in full; `debug` as of scripts/bench."""
    for lesson in (one_node, three_nodes, full_nodes, big_things, *([with_tls] if shutil.which("openssl") else [])):
        print(lesson.__name__.replace("_", " "), flush=True)
        with bench_for(lesson, debug) as bench:
            lesson(bench, amount)


def bench_for(lesson, debug):
    return Bench(SimpleNamespace(tls=lesson is with_tls, debug=debug))


def one_node(bench, amount):
    """All kinds of requests."""
    server = bench.korum(threads=2, extra=["--cross-slot-transactions", "yes"])
    strings(server, amount)
    all_commands(server, amount)
    waiting(server, amount)
    for _ in range(scaled(2000, amount)):
        with Connection(server.ports[0]) as visitor:
            visitor.pipeline([["HELLO", 3], ["CLIENT", "SETINFO", "LIB-NAME", "visitor"], ["INFO"], ["GET", "s:1"]])


def three_nodes(bench, amount):
    """The same with copies and forwards, and a fourth node that joins."""
    server = bench.korum(3, threads=1, replication=2, extra=["--cross-slot-transactions", "yes"])
    strings(server, amount / 2, **cluster.own(server))
    strings(server, amount / 2)
    all_commands(server, amount / 2)
    waiting(server, amount / 2)
    load.fill(server, scaled(500_000, amount), size=100, **cluster.own(server))
    nodes, joiner = server.cluster, server.cluster.new_node()
    nodes.launch(joiner, nodes.nodes[:1], ["--threads", "1"])
    nodes.wait_answering(joiner, 20)
    rebalance.moving(server)


def full_nodes(bench, amount):
    """Writes that push keys out, with and without copies."""
    limit = ["--maxmemory", "96mb", "--maxmemory-policy", "allkeys-lru"]
    for server in (bench.korum(threads=2, extra=limit), bench.korum(3, threads=1, replication=2, extra=limit)):
        for (size, requests), test in itertools.product([("50..500", 600_000), ("500..20000", 20_000)], ["set", "mixed"]):
            load.run(nodes=server.ports, test=test, keys=10_000_000, size=size, pipeline=8, requests=scaled(requests, amount))


def big_things(bench, amount):
    """Long values, large collections, many listeners."""
    server = bench.korum(2, threads=1, replication=2)
    port = server.ports[0]
    with Connection(port, timeout=120.0) as client:
        for _, work in itertools.chain(big.steps(client, scaled(100_000, amount)), big.broadcasts(client, port, 200)):
            work()


def with_tls(bench, amount):
    """To be given a bench that speaks it."""
    strings(bench.korum(2, threads=1, replication=2), amount / 4)


def strings(server, amount, **where):
    """GET and SET. Few at a time take another way than many, and a paced load another than a full one."""
    def send(requests, **options):
        load.run(**{"nodes": server.ports, **where}, requests=scaled(requests, amount), **options)

    for test in ("set", "get", "mixed"):
        for depth, requests in ((1, 100_000), (16, 600_000), (100, 600_000)):
            send(requests, test=test, keys=KEYS, pipeline=depth)
        send(20_000, test=test, keys=KEYS, pipeline=16, rate=40_000)
    send(200_000, test="set", keys=KEYS, pipeline=16, px=2000, size="8..1000")
    send(100_000, test="del", keys=KEYS, pipeline=16)
    for (size, requests), test in itertools.product([("1000..30000", 15_000), ("30000..300000", 4000)], ["set", "get"]):
        send(requests, test=test, keys=LONG_KEYS, size=size, pipeline=2)


def all_commands(server, amount):
    """Each line alone, and 16 times in a pipeline."""
    server.call("XGROUP", "CREATE", "work", "all", "$", "MKSTREAM")
    script = server.call("SCRIPT", "LOAD", "return redis.call('INCRBY', KEYS[1], 2)").decode()
    lines = (commands.COMMANDS.strip() + MORE_COMMANDS.replace("{script}", script)).splitlines()
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(Connection(server.ports[0], timeout=30.0)) for _ in range(CONNECTIONS)]
        for line, (depth, times) in itertools.product(lines, [(1, 100), (16, 25)]):
            together = [shlex.split(command) for command in line.split(" ; ")]
            for _ in range(scaled(times, amount)):
                ask(clients, together, depth)


def ask(clients, together, depth):
    """Each client sends some commands so many times, and then all read."""
    for client in clients:
        names = [str(random.randrange(NAMES)) for _ in range(depth)]
        client.send(b"".join(encode([word.replace("#", name) for word in words]) for name in names for words in together))
    for client, words in itertools.product(clients, together * depth):
        if isinstance(reply := client.read(), ReplyError):
            raise Problem(f"{words[0]}: {reply}")


def waiting(server, amount):
    """Jobs for workers that wait."""
    server.call("XGROUP", "CREATE", "log", "all", "$", "MKSTREAM")
    for wait, push in queues.QUEUES:
        queues.cost(server, wait, push, 20, scaled(2000, amount))


def scaled(count, amount):
    return max(1, int(count * amount))
