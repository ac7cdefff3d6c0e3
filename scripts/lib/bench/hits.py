"""How often does a full cache miss? Traces are played to one node and to theirs, under allkeys-lru.

Each line of a trace begins with a number: a key that is read and, if it is missing, written (SET NX GET).
Theirs gets the limit under which it holds a share of all keys. Korum gets one under which it holds as many (`keys`), one
that leaves as much for data (`room`), and the same (`limit`), of which a node needs more for itself.
Their clock of LRU ticks in seconds, so a fast replay is unfair to them: changes are against an exact LRU where that is better.
"""

import functools
import itertools
import statistics

from bench import load
from bench.report import Report, medians
from local import Problem
from resp import Connection, encode

ROW = 100  # requests under way: their buffers count as used memory
WAYS = ("keys", "room", "limit")
TRIES = 4  # to find the limit under which a node holds so many keys
NOTHING = b"$-1\r\n"


def add_arguments(parser):
    parser.add_argument("traces", nargs="+", metavar="FILE")
    parser.add_argument("--shares", nargs="+", type=float, default=[1, 5, 10, 25], help="per cent of the keys that fit")
    parser.add_argument("--size", type=int, default=100, help="bytes of a value")
    parser.add_argument("--requests", type=int, help="of each trace only the first so many")
    parser.add_argument("--rounds", type=int, default=1, help="plays of each trace and share; medians are shown")
    parser.add_argument("--tenants", type=int, default=1, help="so many play each trace at once, each with keys of its own")


def run(bench, options):
    traces = {path.rsplit("/", 1)[-1]: shared(read(path, options.requests), options.tenants) for path in options.traces}
    report = Report(options.json, bench.versions("theirs"))
    theirs, korum = Cache(bench.redis(), options.size), Node(bench.korum(threads=1), options.size)
    rows = [[f"{name} {share:g} %", *medians(compare(theirs, korum, trace, share) for _ in range(options.rounds))]
            for name, trace in traces.items() for share in options.shares]
    means = [statistics.fmean(column) for column in list(zip(*rows))[-len(WAYS):]]
    head = ["", "keys", "korum held", "they held", "LRU misses %", f"{theirs.server.name} misses %", *(f"same {way} %" for way in WAYS)]
    report.table("misses, and by how much Korum's differ (less is better)", head,
                 [*rows, ["mean", None, None, None, None, None, *means]])


def read(path, most):
    try:
        with open(path) as file:
            trace = [int(line.split(",")[0]) for line in itertools.islice(file, most)]
    except (OSError, ValueError) as error:
        raise Problem(f"{path} is no trace (plain text, a number at the start of each line): {error}") from error
    if not trace:
        raise Problem(f"{path} has no requests")
    return trace


def shared(trace, tenants):
    """The same pattern in a larger cache."""
    return [key * tenants + tenant for key in trace for tenant in range(tenants)]


def compare(theirs, korum, trace, share):
    """The figures of one row."""
    keys = max(1, int(len(set(trace)) * share / 100))
    room = theirs.room_for(keys)
    limit = theirs.limit_for(room)
    exact, (sampled, held) = lru_misses(trace, keys), theirs.play(trace, limit)
    ours = [korum.play_holding(trace, keys), korum.play(trace, korum.limit_for(room)), korum.play(trace, limit)]
    changes = [100 * (misses / min(exact, sampled) - 1) for misses, _ in ours]
    return [keys, ours[0][1], held, 100 * exact / len(trace), 100 * sampled / len(trace), *changes]


def lru_misses(trace, keys):
    cache = functools.lru_cache(keys)(int)
    for key in trace:
        cache(key)
    return cache.cache_info().misses


def exchange(connection, requests):
    """The bytes of the replies to these encoded requests."""
    connection.send(b"".join(requests) + encode(["PING"]))
    replies = bytearray()
    while not replies.endswith(b"+PONG\r\n"):
        more = connection.socket.recv(1 << 16)
        if not more:
            raise Problem("a server has closed the connection")
        replies += more
    return replies


class Cache:
    """A server to which traces are played."""

    COUNTED = "used_memory"

    def __init__(self, server, size):
        self.server = server
        self.request = load.template("SET", "v" * size, "NX", "GET")

    def when_empty(self, figure):
        self.server.call("FLUSHALL", "SYNC")
        self.server.call("CONFIG", "SET", "maxmemory", 0)
        return int(self.server.info()[figure])

    def room_for(self, keys):
        """Bytes that so many keys take."""
        self.play(range(keys), 0)  # a server allocates for the first use of a command
        self.server.info()
        before = self.when_empty(self.COUNTED)
        self.play(range(keys), 0)
        return max(1, int(self.server.info()[self.COUNTED]) - before)

    def limit_for(self, room):
        """The maxmemory that leaves so many bytes for data."""
        return self.when_empty("used_memory") + room

    def play(self, trace, limit):
        """Misses, refused writes among them, and the keys that are held in the end."""
        self.server.call("FLUSHALL", "SYNC")
        self.server.call("CONFIG", "SET", "maxmemory", limit, "maxmemory-policy", "allkeys-lru")
        misses = 0
        with Connection(self.server.ports[0], timeout=30) as connection:
            for at in range(0, len(trace), ROW):
                replies = exchange(connection, (self.request % key for key in trace[at:at + ROW]))
                misses += replies.count(NOTHING) + replies.count(b"-OOM")
            return misses, connection.call("DBSIZE")


class Node(Cache):
    """Of Korum: what it needs itself is measured, and under a small limit counts only in part."""

    COUNTED = "used_memory_dataset"

    def limit_for(self, room):
        limit = super().limit_for(room)
        while True:
            self.server.call("CONFIG", "SET", "maxmemory", limit)
            needed = int(self.server.info()["used_memory"]) + room
            if needed >= limit:
                return limit
            limit = needed

    def play_holding(self, trace, keys):
        """As `play`, under a limit that leaves so many keys, within 2 %: a full node also remembers evicted ones."""
        room = self.room_for(keys)
        for _ in range(TRIES):
            misses, held = self.play(trace, self.limit_for(room))
            if abs(held - keys) <= keys / 50:
                break
            room = room * keys // max(held, keys // 2, 1)
        return misses, held
