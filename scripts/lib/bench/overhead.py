"""What a server takes beside requests, next to theirs: while nobody asks, and for clients that do not keep their connections.

PHP without persistent connections makes one for each page; ioredis says INFO whenever it connects.
"""

import time

from bench.report import Report, medians, ratio
from resp import Connection

VISITS = {"connect, GET": [("GET", "key")], "connect, INFO, GET": [("INFO",), ("GET", "key")],
          "connect, DBSIZE": [("DBSIZE",)]}


def add_arguments(parser):
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--seconds", type=float, default=2, help="of each idle round")
    parser.add_argument("--visits", type=int, default=1000, help="connections of a round, one after the other")
    parser.add_argument("--workers", type=int, default=1)
    parser.add_argument("--nodes", type=int, default=1, help="of Korum, with two copies; theirs is a single server")


def run(bench, options):
    report = Report(options.json, bench.versions("theirs"))
    report.note(f"{options.nodes} nodes of Korum with {options.workers} workers each; medians of {options.rounds} rounds")
    servers = [bench.redis(), bench.korum(nodes=options.nodes, threads=options.workers)]
    rounds = range(options.rounds)
    costs = {f"{name}, µs": [[visit(server, commands, options.visits) for server in servers] for _ in rounds]
             for name, commands in VISITS.items()}
    costs["an idle second, ms"] = [idle(servers, options.seconds) for _ in rounds]
    rows = [[name, theirs, ours, ratio(ours, theirs)] for name, (theirs, ours) in zip(costs, map(medians, costs.values()))]
    report.table("server processor time (less is better)", ["", *(one.name for one in servers), "ratio"], rows)


def visit(server, commands, times):
    """µs for a connection that asks these, one after the other, and closes."""
    before = server.cpu_seconds()
    for _ in range(times):
        with Connection(server.ports[0]) as connection:
            for command in commands:
                connection.call(*command)
    return (server.cpu_seconds() - before) / times * 1e6


def idle(servers, seconds):
    """ms that each takes in a second."""
    before = [server.cpu_seconds() for server in servers]
    time.sleep(seconds)
    return [(server.cpu_seconds() - spent) / seconds * 1000 for server, spent in zip(servers, before)]
