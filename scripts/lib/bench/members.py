"""Commands on sets, sorted sets and hashes that are too large to be packed: processor time for a member, next to theirs.

All members together are shared among collections of one size, which are filled anew for each round. Commands go to
collections by chance, in pipelines. The scores of a `board` came by chance, those of a `queue` in order.
"""

import random
import time

from bench.report import Report, medians, ratio
from local import Problem
from resp import Connection, ReplyError, encode

FILLED_AT_ONCE = 1000
PIPELINE_WORDS = 4000
USED_PART = 3  # of the members are named, read or removed in a round


class Collection:
    """The names of one, and the keys beside it."""

    def __init__(self, number, size, chance):
        self.key, self.other, self.result = (f"{{{number}}}{name}" for name in ("key", "other", "result"))
        self.names = [f"member:{member:09}" for member in chance.sample(range(size), size)]
        self.shuffled = chance.sample(self.names, size)
        self.size = size

    def fill(self, kind):
        """The commands that make it; `sets` and `boards` are two with half of their members in common."""
        others = (name + "+" * (at % 2) for at, name in enumerate(self.shuffled))
        if kind == "sets":
            return self.fill("set") + in_parts("SADD", self.other, [(name,) for name in others])
        if kind == "boards":
            return self.fill("board") + in_parts("ZADD", self.other, list(enumerate(others)))
        word, item = {"set": ("SADD", lambda at, name: (name,)), "hash": ("HSET", lambda at, name: (name, name)),
                      "board": ("ZADD", lambda at, name: (int(name[7:]), name)), "queue": ("ZADD", lambda at, name: (at, name))}[kind]
        return in_parts(word, self.key, [item(at, name) for at, name in enumerate(self.names)])


def in_parts(word, key, items):
    return [(word, key, *(part for item in items[at:at + FILLED_AT_ONCE] for part in item))
            for at in range(0, len(items), FILLED_AT_ONCE)]


def named(word):
    return lambda one, at, count: (word, one.key, *one.shuffled[at:at + count])


def added(one, at, count):
    return ("ZADD", one.key, *(part for name in one.shuffled[at:at + count] for part in (int(name[7:]) + 0.5, name + "+")))


def cut(one, at, count):
    return "ZREMRANGEBYSCORE", one.key, 0, at + count - 1


# What is filled, the members of one command (None: all), and the command for so many from a position on.
CASES = {
    "SISMEMBER": ("set", 1, named("SISMEMBER")),
    "SMISMEMBER of 100": ("set", 100, named("SMISMEMBER")),
    "SREM": ("set", 1, named("SREM")),
    "SREM of 100": ("set", 100, named("SREM")),
    "SINTER": ("sets", None, lambda one, *_: ("SINTER", one.key, one.other)),
    "SUNIONSTORE": ("sets", None, lambda one, *_: ("SUNIONSTORE", one.result, one.key, one.other)),
    "HMGET of 100": ("hash", 100, named("HMGET")),
    "HDEL of 100": ("hash", 100, named("HDEL")),
    "ZADD of 100": ("board", 100, added),
    "ZRANK": ("board", 1, named("ZRANK")),
    "ZRANGE of 100": ("board", 100, lambda one, at, count: ("ZRANGE", one.key, at, at + count - 1)),
    "ZRANGESTORE": ("board", None, lambda one, *_: ("ZRANGESTORE", one.result, one.key, 0, -1)),
    "ZUNIONSTORE": ("boards", None, lambda one, *_: ("ZUNIONSTORE", one.result, 2, one.key, one.other)),
    "ZREM": ("board", 1, named("ZREM")),
    "ZPOPMIN, board": ("board", 1, lambda one, *_: ("ZPOPMIN", one.key)),
    "ZPOPMIN, queue": ("queue", 1, lambda one, *_: ("ZPOPMIN", one.key)),
    "ZREMRANGEBYSCORE of 100, board": ("board", 100, cut),
    "ZREMRANGEBYSCORE of 100, queue": ("queue", 100, cut),
    "ZREMRANGEBYRANK of half": ("board", None, lambda one, *_: ("ZREMRANGEBYRANK", one.key, 0, one.size // 2)),
}


def add_arguments(parser):
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--members", type=int, default=300_000, help="of all collections together")
    parser.add_argument("--sizes", type=int, nargs="+", default=[1000, 300_000], help="members of one collection")
    parser.add_argument("--only", nargs="+", default=[""], metavar="TEXT", help="the cases whose names have one of these")
    parser.add_argument("--settle", type=float, default=0.1, help="seconds between filling and asking")


def run(bench, options):
    cases = {name: case for name, case in CASES.items() if any(text in name for text in options.only)}
    if not cases or min(options.sizes) < 1:
        raise Problem(f"sizes begin at 1, and the cases are: {'; '.join(CASES)}")
    report = Report(options.json, bench.versions("theirs"))
    servers = [bench.redis(), bench.korum(threads=1)]
    for size in options.sizes:
        chance = random.Random(size)
        collections = [Collection(number, size, chance) for number in range(max(1, options.members // size))]
        rows = []
        for name, (kind, count, command) in cases.items():
            filling = filled(collections, kind)
            commands, members = asked(collections, count, command, chance)
            costs = [[cost(server, filling, commands, options.settle) / members for server in servers] for _ in range(options.rounds)]
            theirs, ours = medians(costs)
            rows.append([name, theirs, ours, ratio(ours, theirs)])
        report.table(f"{len(collections):,} collections of {size:,}: server processor time for a member, µs; medians of {options.rounds}",
                     ["", *(one.name for one in servers), "ratio"], rows)


def filled(collections, kind):
    """The pipelines that leave nothing but these."""
    return pipelines([("FLUSHALL", "SYNC"), *(command for one in collections for command in one.fill(kind))])


def asked(collections, count, command, chance):
    """The pipelines of a round, and the members that they are about: all of a collection, where there is one for each."""
    size = collections[0].size
    count = min(count or size, size)
    commands = [command(one, at, count) for at in range(0, max(1, size // USED_PART), count)
                for one in chance.sample(collections, len(collections))]
    return pipelines(commands), len(commands) * count


def cost(server, filling, commands, settle):
    """µs that the commands take."""
    with Connection(server.ports[0], timeout=60) as connection:
        send(connection, filling)
        time.sleep(settle)
        before = server.cpu_seconds()
        send(connection, commands)
        return (server.cpu_seconds() - before) * 1e6


def pipelines(commands):
    """Their bytes, and how many commands each has."""
    depth = max(1, PIPELINE_WORDS // len(commands[-1]))
    parts = (commands[at:at + depth] for at in range(0, len(commands), depth))
    return [(b"".join(map(encode, part)), len(part)) for part in parts]


def send(connection, encoded):
    for data, count in encoded:
        connection.send(data)
        for reply in [connection.read() for _ in range(count)]:
            if isinstance(reply, ReplyError):
                raise reply
