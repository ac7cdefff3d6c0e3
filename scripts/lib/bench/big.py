"""Who waits while one client does something big? A GET of another client, asked again and again beside it.

Both servers have one thread that serves. What is told is the median, over the rounds, of the longest wait.
With `--nodes 3` Korum keeps two copies, and the other client asks for keys of all nodes; theirs stays one server.
"""

import contextlib
import functools
import itertools
import multiprocessing
import resource
import socket
import time

from bench import load
from bench.report import Report, median
from local import Problem
from resp import Connection, ReplyError, encode

VALUE = b"v" * (64 << 20)
AT_ONCE = 1000
GATHERING_SECONDS = 5  # in which a crowd has connected and waits
PARTS = ["data", "messages", "channels", "crowds"]
SMALL_KEYS = 16  # that the other client asks for, in turn
FREEING_SECONDS = 0.5  # in which a server has cleared up: memory is back with the system, connections are closed


def add_arguments(parser):
    parser.add_argument("--count", type=int, default=1_000_000, help="keys, and items of a collection")
    parser.add_argument("--crowd", type=int, default=5000, help="clients that listen or wait")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--nodes", type=int, default=1, help="of Korum")
    parser.add_argument("--part", choices=["all", *PARTS], default="all")
    parser.add_argument("--alone", action="store_true", help="without the other server")


def run(bench, options):
    report = Report(options.json, bench.versions() if options.alone else bench.versions("theirs"))
    servers = [*([] if options.alone else [bench.redis()]), bench.korum(options.nodes, threads=1, replication=2)]
    waits = {}
    resource.setrlimit(resource.RLIMIT_NOFILE, [resource.getrlimit(resource.RLIMIT_NOFILE)[1]] * 2)
    for _ in range(options.rounds):
        for server in servers:
            load.run(nodes=server.ports, keys=options.count, in_turn=True, size=20, connections=4, pipeline=50)
            port = server.ports[0]
            with Connection(port, timeout=120.0) as client:
                parts = [steps(client, options.count), broadcasts(client, port, options.crowd),
                         channels(client, port, options.count // 5), crowds(client, port, options.crowd)]
                for name, work in itertools.chain(*(cases for part, cases in zip(PARTS, parts) if options.part in ("all", part))):
                    waits.setdefault(name, {}).setdefault(server.name, []).append(longest_wait(port, work))
    rows = [[name, *(median(found[server.name]) for server in servers)] for name, found in waits.items()]
    report.table(f"the longest wait of another client's GET, ms; {options.count:,} keys, and as many items of a collection",
                 ["meanwhile", *(server.name for server in servers)], rows)


def steps(client, count):
    """What is done, in order: names and functions."""
    def fill(command, key, words):
        for first in range(0, count, AT_ONCE):
            client.call(command, key, *(word for number in range(first, min(first + AT_ONCE, count)) for word in words(number)))

    def transaction(*commands):
        for words in (["MULTI"], *commands, ["EXEC"]):
            client.call(*words)

    def remove(*words):
        client.call(*words)
        time.sleep(FREEING_SECONDS)

    wider = [f"wider:{number}" for number in range(1000)]
    yield "nothing", lambda: time.sleep(1)
    yield "SET of 64 MB", lambda: client.call("SET", "big", VALUE)
    yield "GET of it", lambda: client.call("GET", "big")
    yield "DUMP of it", lambda: client.call("DUMP", "big")
    yield "GET of it by a script", lambda: client.call("EVAL", "return redis.call('GET', KEYS[1])", 1, "big")
    yield "SET of it by a script", lambda: client.call("EVAL", "return redis.call('SET', KEYS[1], ARGV[1])", 1, "big", VALUE)
    yield "a transaction of ten SETs of 3 MB", lambda: transaction(*(["SET", f"{{big}}{number}", VALUE[:3_000_000]] for number in range(10)))
    yield "DEL of the 64 MB", lambda: remove("DEL", "big")
    yield "SETBIT that makes as much", lambda: client.call("SETBIT", "bits", 8 * len(VALUE), 1)
    yield "HSET of such a value", lambda: client.call("HSET", "big", "field", VALUE)
    yield "HGET of it", lambda: client.call("HGET", "big", "field")
    yield "RPUSH of such a value", lambda: client.call("RPUSH", "list", VALUE, "last")
    yield "LPOP of it", lambda: client.call("LPOP", "list")
    yield "LPUSH and BLPOP of it", lambda: [client.call(*words) for words in (["LPUSH", "list", VALUE], ["BLPOP", "list", 1])]
    yield "SADD of such a value", lambda: client.call("SADD", "set", VALUE)
    yield "SPOP of it", lambda: client.call("SPOP", "set")
    yield "XADD of such a value", lambda: client.call("XADD", "stream", "*", "field", VALUE)
    yield "XRANGE of it", lambda: client.call("XRANGE", "stream", "-", "+")
    yield "HSET, 1000 fields at a time", lambda: fill("HSET", "hash", lambda number: (f"field:{number}", number))
    yield "HGETALL of them", lambda: client.call("HGETALL", "hash")
    yield "HSCAN of them in one step", lambda: client.call("HSCAN", "hash", 0, "COUNT", count)
    yield "COPY of them", lambda: client.call("COPY", "hash", "{hash}copy")
    yield "RENAME of them", lambda: client.call("RENAME", "hash", "{hash}renamed")
    yield "DEL of both", lambda: remove("DEL", "{hash}copy", "{hash}renamed")
    pairs = [word for number in range(count // 2) for word in (f"field:{number}", number)]
    yield "HSET of half as many fields at once", lambda: client.call("HSET", "hash", *pairs)
    yield "the same HSET in a transaction", lambda: transaction(["HSET", "hash", *pairs])
    yield "those as arguments of a script", lambda: client.call("EVAL", "return #ARGV", 1, "hash", *pairs)
    yield "RPUSH, 1000 items of 100 B at a time", lambda: fill("RPUSH", "list", lambda _: [VALUE[:100]])
    yield "DEL of that list", lambda: remove("DEL", "list")
    yield "XADD of such items, pipelines of 1000", lambda: [client.pipeline([["XADD", "log", "*", "field", VALUE[:100]]] * AT_ONCE)
                                                            for _ in range(0, count, AT_ONCE)]
    client.call("XGROUP", "CREATE", "log", "all", 0)
    yield "XREADGROUP of them, 1000 at a time", lambda: [client.call("XREADGROUP", "GROUP", "all", "one", "COUNT", AT_ONCE, "STREAMS", "log", ">")
                                                         for _ in range(0, count, AT_ONCE)]
    yield "COPY of that stream, all pending", lambda: client.call("COPY", "log", "{log}copy")
    for first in range(0, count // 5, AT_ONCE):
        client.pipeline([["XGROUP", "CREATECONSUMER", "log", "all", first + number] for number in range(AT_ONCE)])
    yield "XINFO CONSUMERS of a fifth as many", lambda: client.call("XINFO", "CONSUMERS", "log", "all")
    yield "DEL of both streams", lambda: remove("DEL", "log", "{log}copy")
    yield "ZADD, 1000 members at a time", lambda: fill("ZADD", "sorted", lambda number: (number * 7919 % count, f"member:{number}"))
    yield "ZRANGE of them", lambda: client.call("ZRANGE", "sorted", 0, -1)
    yield "the same in a transaction", lambda: transaction(["ZRANGE", "sorted", 0, -1])
    yield "ZPOPMIN of 100, a pipeline of 1000", lambda: client.pipeline([["ZPOPMIN", "sorted", 100]] * AT_ONCE)
    yield "ZUNIONSTORE of them", lambda: client.call("ZUNIONSTORE", "{sorted}all", 1, "sorted")
    yield "ZREMRANGEBYRANK of half", lambda: client.call("ZREMRANGEBYRANK", "sorted", 0, count // 2)
    yield "MGET of 10,000 keys", lambda: client.call("MGET", *(f"key:{number}" for number in range(10_000)))
    yield "SET of as many with 10 KB", lambda: [client.call("SET", f"wide:{number}", VALUE[:10_000]) for number in range(10_000)]
    yield "MGET of those", lambda: client.call("MGET", *(f"wide:{number}" for number in range(10_000)))
    yield "SET of 1000 with 60 KB", lambda: [client.call("SET", key, VALUE[:60_000]) for key in wider]
    yield "MGET of those behind 9000 short ones", lambda: client.call("MGET", *(f"key:{number}" for number in range(9000)), *wider)
    yield "MGET of those alone", lambda: client.call("MGET", *wider)
    feeds = [f"feed:{number}" for number in range(10_000)]
    client.pipeline([["XADD", feed, "*", "field", "value"] for feed in feeds])
    yield "XREAD of 10,000 streams", lambda: client.call("XREAD", "STREAMS", *feeds, *[0] * len(feeds))
    yield "SCAN with COUNT of all keys", lambda: client.call("SCAN", 0, "COUNT", count)
    yield "KEYS *", lambda: client.call("KEYS", "*")
    yield "FLUSHALL", lambda: remove("FLUSHALL")


def broadcasts(client, port, many):
    """The same for messages to many listeners."""
    def tell(listeners, words, times):
        for reply in client.pipeline([words] * times):
            if isinstance(reply, ReplyError):
                raise reply
        for listener, _ in itertools.product(listeners, range(times)):
            listener.read()

    short, news = VALUE[:100], [["SUBSCRIBE", "news"]]
    cases = [("PUBLISH of 100 B", many, news, ["PUBLISH", "news", short], 1),
             ("200 PUBLISH in a pipeline", many, news, ["PUBLISH", "news", "hello"], 200),
             ("PUBLISH of 1 MB", many // 10, news, ["PUBLISH", "news", VALUE[:1_000_000]], 1),
             ("a script's message", many, news, ["EVAL", "return redis.call('PUBLISH', 'news', ARGV[1])", 1, "hot", short], 1),
             ("an invalidation", many, [["HELLO", 3], ["CLIENT", "TRACKING", "ON"], ["GET", "hot"]], ["SET", "hot", short], 1)]
    for name, count, greetings, words, times in cases:
        with contextlib.ExitStack() as stack:
            listeners = [stack.enter_context(Connection(port, timeout=120.0)) for _ in range(count)]
            for listener, greeting in itertools.product(listeners, greetings):
                listener.call(*greeting)
            yield f"{name} to {count} listeners", functools.partial(tell, listeners, words, times)
        time.sleep(FREEING_SECONDS)


def channels(client, port, count):
    """The same for one listener with so many channels."""
    def change(*words):
        listener.call(*words)
        for _ in range(count - 1):
            listener.read()

    def close():
        listener.socket.shutdown(socket.SHUT_RDWR)  # the process that asks has a copy of it
        while client.call("PUBSUB", "NUMSUB", names[-1])[1]:
            time.sleep(0.01)
        time.sleep(FREEING_SECONDS)

    names = [f"user:{number:07}" for number in range(count)]
    with Connection(port, timeout=120.0) as listener:
        yield f"SUBSCRIBE of {count:,} channels", lambda: change("SUBSCRIBE", *names)
        yield "PUBSUB CHANNELS of them", lambda: client.call("PUBSUB", "CHANNELS")
        yield "UNSUBSCRIBE of all", lambda: change("UNSUBSCRIBE")
        change("SUBSCRIBE", *names)
        yield "their listener closes", close


def crowds(client, port, many):
    """The same for many clients whose waiting ends together, or who leave together."""
    @contextlib.contextmanager
    def connected(*words):
        with contextlib.ExitStack() as stack:
            crowd = [stack.enter_context(Connection(port, timeout=120.0)) for _ in range(many)]
            for member in crowd:
                member.call(*words)
            yield crowd
        time.sleep(FREEING_SECONDS)

    @contextlib.contextmanager
    def waiting(request):
        with connected("AUTH", "crowd", "any") as crowd:
            for member in crowd:
                member.send(encode(request()))
            late = time.monotonic() + GATHERING_SECONDS
            while f"blocked_clients:{many}".encode() not in client.call("INFO", "clients"):
                if time.monotonic() > late:
                    raise Problem(f"{many} clients did not come to wait together; try a smaller --crowd")
                time.sleep(0.01)
            time.sleep(FREEING_SECONDS)
            yield crowd

    def serve(crowd, *words):
        client.call(*words)
        for member in reversed(crowd):  # the last one first: reading would take a processor meanwhile
            member.read()

    def leave(crowd):
        for member in crowd:
            member.socket.shutdown(socket.SHUT_RDWR)
        time.sleep(FREEING_SECONDS)

    def kill():
        client.call("CLIENT", "KILL", "USER", "crowd")
        time.sleep(FREEING_SECONDS)

    def jobs():
        return ["BLPOP", "jobs", 0]

    client.call("ACL", "SETUSER", "crowd", "on", "nopass", "+@all", "~*")
    with waiting(lambda: ["XREAD", "BLOCK", 0, "STREAMS", "feed", "$"]) as crowd:
        yield f"XADD for {many} in XREAD", lambda: serve(crowd, "XADD", "feed", "*", "field", VALUE[:100])
    with waiting(jobs) as crowd:
        yield f"RPUSH for {many} in BLPOP", lambda: serve(crowd, "RPUSH", "jobs", *range(many))
    with waiting(lambda: ["BRPOP", "urgent", "jobs", "later", 0]) as crowd:
        yield "the same in BRPOP of three slots", lambda: serve(crowd, "RPUSH", "jobs", *range(many))
    end = time.monotonic() + GATHERING_SECONDS
    with waiting(lambda: ["BLPOP", "jobs", f"{max(end - time.monotonic(), 0.001):.3f}"]) as crowd:
        yield "their time is over", lambda: serve(crowd, "PING")
    with waiting(jobs) as crowd:
        yield "they close", lambda: leave(crowd)
    with waiting(jobs):
        yield "CLIENT KILL of them", kill
    with connected("PING") as crowd:
        yield "as many idle ones close", lambda: leave(crowd)
    with connected("SUBSCRIBE", "news") as crowd:
        yield "as many listeners close", lambda: leave(crowd)
    with connected("AUTH", "crowd", "any"):
        yield "CLIENT KILL of idle ones", kill


def longest_wait(port, work):
    """How long the longest GET of another process takes while `work` runs, ms."""
    here, there = multiprocessing.Pipe()
    other = multiprocessing.Process(target=ask, args=(port, there), daemon=True)
    other.start()
    here.recv()
    work()
    here.send("enough")
    longest = here.recv()
    other.join()
    return longest


def ask(port, pipe):
    """Asks until told to stop, and tells the longest wait, ms."""
    longest = 0.0
    with Connection(port, timeout=120.0) as client:
        client.call("GET", "small")
        pipe.send("ready")
        numbers = itertools.cycle(range(SMALL_KEYS))
        while not pipe.poll():
            began = time.perf_counter()
            client.call("GET", f"small:{next(numbers)}")
            longest = max(longest, time.perf_counter() - began)
            time.sleep(0.0005)
    pipe.send(longest * 1000)
