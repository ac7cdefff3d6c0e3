"""What a key costs: resident bytes above key and value; fragmentation; what goes back to the system.

Each server is filled with keys of 16 bytes, with small and larger values, with and without a deadline.
Resident memory is what the process has of its own (RssAnon), less what it had when it was empty.
"""

import collections
import itertools
import time

from bench import load
from bench.report import Report, median, ratio
from bench.servers import wait_for

KEY_BYTES = 16
ROUNDS_SIZES = ("20..60", "100..200", "30..400", "10..30", "64..64")
DAY_MS = 86_400_000


def add_arguments(parser):
    parser.add_argument("--counts", type=int, nargs="+", default=[1_000_000, 5_000_000], help="keys, ascending")
    parser.add_argument("--sizes", type=int, nargs="+", default=[8, 64], help="bytes of values")
    parser.add_argument("--part", choices=("all", "bytes", "fragmentation"), default="all")
    parser.add_argument("--rounds", type=int, default=1, help="fresh servers for the bytes of each kind of key; medians are shown")
    parser.add_argument("--refills", type=int, default=10, help="how often half of the keys are deleted and written again")
    parser.add_argument("--refill-keys", type=int, default=1_000_000, help="keys of the part about fragmentation")
    parser.add_argument("--settle", type=float, default=1.0, help="seconds from filling to measuring")
    parser.add_argument("--give-back", type=float, default=5.0, help="seconds from deleting all to measuring what stays")


def run(bench, options):
    report = Report(options.json, bench.versions("theirs"))
    if options.part != "fragmentation":
        per_key(bench, options, report)
    if options.part != "bytes":
        fragmentation(bench, options, report)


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


def account(server):
    """Resident bytes, and what the server has asked its allocator for. Korum's used_memory has the allocator's loss in it."""
    return server.resident_bytes(), int(server.info()["used_memory_dataset" if server.cluster else "used_memory"])


def over(now, empty):
    """How many times as much is resident as accounted for, above the empty server."""
    return (now[0] - empty[0]) / max(1, now[1] - empty[1])
