"""What a key costs: resident bytes above key and value; fragmentation; what goes back to the system, also among keys that stay.

Each server is filled with keys of 16 bytes, with small and larger values, with and without a deadline; and with
collections of the kinds that applications keep by the thousand.
Resident memory is what the process has of its own (RssAnon), less what it had when it was empty.
"""

import collections
import itertools
import random
import time
import uuid

from bench import load
from bench.report import Report, median, medians, ratio
from bench.servers import wait_for
from local import Problem
from resp import Connection, ReplyError, encode

KEY_BYTES = 16
ROUNDS_SIZES = ("20..60", "100..200", "30..400", "10..30", "64..64")
THINNED_SIZES = ("3000..7000", "8000", "7500..16000", "16000..32000", "32000..64000")
THINNED_PARTS = (2, 5)
DAY_MS = 86_400_000
NOW_MS = 1_800_000_000_000

# The command that makes each, its number of items, and the arguments of one of them, by chance and by its number.
COLLECTIONS = {
    "list of 100 ids of 19 digits": ("RPUSH", 100, lambda chance, at: [10**18 + chance.randrange(10**18)]),
    "list of 800 ids of 9 digits": ("RPUSH", 800, lambda chance, at: [chance.randrange(10**8, 10**9)]),
    "list of 20 texts of 300 B": ("RPUSH", 20, lambda chance, at: ["v" * 300]),
    "hash of 8 fields of 20 B": ("HSET", 8, lambda chance, at: [f"field{at}", "v" * 20]),
    "hash of 20 ids with times": ("HSET", 20, lambda chance, at: [chance.randrange(10**9), NOW_MS + at]),
    "hash of 500 ids with counts": ("HSET", 500, lambda chance, at: [100_000 + at, chance.randrange(1000)]),
    "set of 500 ids": ("SADD", 500, lambda chance, at: [1000 * at]),
    "set of 100 UUIDs": ("SADD", 100, lambda chance, at: [some_uuid(chance)]),
    "sorted set of 100 ids with points": ("ZADD", 100, lambda chance, at: [chance.randrange(1000), 10**6 + at]),
    "sorted set of 100 times": ("ZADD", 100, lambda chance, at: [NOW_MS + at, 1000 * NOW_MS + at]),
    "large hash of ids with counts": ("HSET", 5000, lambda chance, at: [10**8 + at, chance.randrange(1000)]),
    "large hash of fields of 50 B": ("HSET", 5000, lambda chance, at: [f"field{at}", "v" * 50]),
    "large set of ids": ("SADD", 5000, lambda chance, at: [10**8 + at]),
    "large set of UUIDs": ("SADD", 5000, lambda chance, at: [some_uuid(chance)]),
    "large sorted set of ids with times": ("ZADD", 5000, lambda chance, at: [NOW_MS + at, 10**8 + at]),
    "large sorted set of UUIDs with points": ("ZADD", 5000, lambda chance, at: [chance.randrange(10**6), some_uuid(chance)]),
}


def add_arguments(parser):
    parser.add_argument("--counts", type=int, nargs="+", default=[1_000_000, 5_000_000], help="keys, ascending")
    parser.add_argument("--sizes", type=int, nargs="+", default=[8, 64], help="bytes of values")
    parser.add_argument("--part", choices=("all", "bytes", "collections", "fragmentation", "thinning"), default="all")
    parser.add_argument("--rounds", type=int, default=1, help="fresh servers for the bytes of each kind of key; medians are shown")
    parser.add_argument("--collections", default="", metavar="TEXT", help="only the kinds with this in their names")
    parser.add_argument("--collection-mib", type=float, default=200, help="of requests that fill a server with one kind")
    parser.add_argument("--refills", type=int, default=10, help="how often half of the keys are deleted and written again")
    parser.add_argument("--refill-keys", type=int, default=1_000_000, help="keys of the part about fragmentation")
    parser.add_argument("--thinned-sizes", nargs="+", default=THINNED_SIZES, help="bytes of values in the part about thinning")
    parser.add_argument("--thinned-mib", type=float, default=500, help="of values there")
    parser.add_argument("--settle", type=float, default=1.0, help="seconds from filling to measuring")
    parser.add_argument("--give-back", type=float, default=5.0, help="seconds from deleting to measuring what stays")


def run(bench, options):
    report = Report(options.json, bench.versions("theirs"))
    for name, part in (("bytes", per_key), ("collections", per_item), ("fragmentation", fragmentation),
                       ("thinning", thinning)):
        if options.part in ("all", name):
            part(bench, options, report)


def starters(bench):
    return (bench.redis, lambda: bench.korum(threads=2))


def overhead(resident, empty, count, size):
    """Bytes of each key above itself and its value."""
    return (resident - empty) / count - KEY_BYTES - size


def per_key(bench, options, report):
    """Fills in steps and measures after each."""
    rows = collections.defaultdict(lambda: collections.defaultdict(list))
    for _, size, px, start in itertools.product(range(options.rounds), options.sizes, (None, DAY_MS), starters(bench)):
        server = start()
        empty, filled = server.resident_bytes(), 0
        for count in sorted(options.counts):
            load.fill(server, count - filled, filled, size=size, px=px)
            filled = count
            time.sleep(options.settle)
            rows[size, px is not None, count][server.name].append(overhead(server.resident_bytes(), empty, count, size))
        bench.end_last()
    names, table = list(next(iter(rows.values()))), []
    for (size, px, count), row in sorted(rows.items()):
        theirs, ours = row.values()
        table.append([f"{size} B{', deadline' if px else ''}, {count:,} keys", median(theirs), median(ours),
                      ratio(median(ours), median(theirs)), max(ours)])
    report.table("resident bytes per key above key and value", ["values", *names, "ratio", "korum at most"], table)


def some_uuid(chance):
    return str(uuid.UUID(int=chance.getrandbits(128)))


def per_item(bench, options, report):
    """Fills fresh servers with one kind of collection after the other."""
    table = []
    for kind, (command, items, item) in COLLECTIONS.items():
        if options.collections not in kind:
            continue
        chance = random.Random(0)
        request = encode([command, "key:########", *(word for at in range(items) for word in item(chance, at))])
        count = max(1, int(options.collection_mib * (1 << 20)) // len(request))
        found = collections.defaultdict(list)
        for _, start in itertools.product(range(options.rounds), starters(bench)):
            server = start()
            empty = server.resident_bytes()
            fill_with(server, request, count)
            time.sleep(options.settle)
            found[server.name].append((server.resident_bytes() - empty) / count / items)
            bench.end_last()
        theirs, ours = map(median, found.values())
        table.append([kind, theirs, ours, ratio(ours, theirs)])
    report.table("resident bytes per item of a collection, with its share of the key", ["", *found, "ratio"], table)


def fill_with(server, request, count):
    """Sends a request for so many keys, whose numbers take the place of its first eight `#`."""
    front, back = request.split(b"#" * 8, 1)
    send_all(server, (b"%b%08d%b" % (front, number, back) for number in range(count)))


def send_all(server, requests):
    """A hundred at a time; an error is a problem."""
    requests = iter(requests)
    with Connection(server.ports[0], timeout=30) as connection:
        while some := list(itertools.islice(requests, 100)):
            connection.send(b"".join(some))
            for reply in (connection.read() for _ in some):
                if isinstance(reply, ReplyError):
                    raise Problem(f"{server.name}: {reply}")


def fragmentation(bench, options, report):
    """Half of the keys are deleted and written again with other sizes, round after round; then all are deleted."""
    rows = []
    count = options.refill_keys
    for start in starters(bench):
        server = start()
        empty = account(server)
        load.fill(server, count, size=ROUNDS_SIZES[0])
        first = account(server)
        for number in range(options.refills):
            half = {"first": number % 2, "step": 2}
            load.fill(server, count - number % 2, test="del", **half)
            load.fill(server, count - number % 2, size=ROUNDS_SIZES[(number + 1) % len(ROUNDS_SIZES)], **half)
        time.sleep(options.settle)
        last = account(server)
        load.fill(server, count, test="del")
        wait_for(lambda: server.call("DBSIZE") == 0, f"{server.name} is not empty", 30)
        time.sleep(options.give_back)
        stays = account(server)[0] - empty[0]
        grown = last[0] - empty[0]
        rows.append([server.name, over(first, empty), over(last, empty), grown / (1 << 20), stays / (1 << 20),
                     ratio(100.0 * stays, grown)])
        bench.end_last()
    report.table(
        f"resident over allocated, after {options.refills} rounds of deleting and refilling half of {count:,} keys "
        f"with other sizes; what stays {options.give_back:.0f} s after all were deleted",
        ["", "at first", "after", "after MiB", "stays MiB", "stays %"], rows,
    )


def thinning(bench, options, report):
    """Keys are deleted by chance, as when they expire, and nothing takes their place."""
    rows = collections.defaultdict(list)
    for sizes, _, start in itertools.product(options.thinned_sizes, range(options.rounds), starters(bench)):
        server, ends = start(), [int(size) for size in sizes.split("..")]
        empty, count = account(server), int(options.thinned_mib * (1 << 20) * len(ends) / sum(ends))
        load.fill(server, count, size=sizes, connections=4, pipeline=4)
        keys, request, figures = random.sample(range(count), count), load.template("DEL"), []
        for part in THINNED_PARTS:
            gone, keys = keys[count // part:], keys[:count // part]
            send_all(server, [request % key for key in gone])
            time.sleep(options.give_back)
            figures.append(over(account(server), empty))
        rows[f"{sizes} B, {server.name}"].append(figures)
        bench.end_last()
    report.table(
        f"resident over allocated, {options.give_back:.0f} s after keys of {options.thinned_mib:.0f} MiB were deleted by chance; "
        f"medians of {options.rounds}",
        ["", *(f"1 of {part} is left" for part in THINNED_PARTS)], [[name, *medians(told)] for name, told in rows.items()],
    )


def account(server):
    """Resident bytes, and what the server has asked its allocator for. Korum's used_memory has the allocator's loss in it."""
    return server.resident_bytes(), int(server.info()["used_memory_dataset" if server.cluster else "used_memory"])


def over(now, empty):
    """How many times as much is resident as accounted for, above the empty server."""
    return (now[0] - empty[0]) / max(1, now[1] - empty[1])
