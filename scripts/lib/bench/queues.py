"""What a job costs a server at which many workers wait: processor time from its push to its worker's next wait.

One job is under way at a time, so all other workers are idle: the usual state of a queue, and the dearest for each job.
"""

import selectors
import time
from contextlib import ExitStack

from bench.report import Report, median, ratio
from local import Problem
from resp import Connection, encode

# How a worker waits, and how a job comes.
QUEUES = [
    ("BRPOP jobs 0", "LPUSH jobs job"),
    ("BRPOP urgent jobs spare 0", "LPUSH jobs job"),
    ("BZPOPMIN marks 0", "ZADD marks 1 job"),
    ("XREADGROUP GROUP all worker COUNT 1 BLOCK 0 NOACK STREAMS log >", "XADD log MAXLEN 100 * job 1"),
]
PATIENCE = 10  # seconds


def add_arguments(parser):
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--jobs", type=int, default=1000, help="in each run")
    parser.add_argument("--waiting", type=int, nargs="+", default=[1, 20, 500], help="workers")
    parser.add_argument("--nodes", type=int, default=1, help="of Korum, among which the workers are spread; theirs is one")


def run(bench, options):
    report = Report(options.json, bench.versions("theirs"))
    servers = [bench.redis(), bench.korum(options.nodes, threads=1)]
    for server in servers:
        server.call("XGROUP", "CREATE", "log", "all", "$", "MKSTREAM")
    rows = []
    for wait, push in QUEUES:
        for waiting in options.waiting:
            costs = [[cost(server, wait, push, waiting, options.jobs) for server in servers] for _ in range(options.rounds)]
            theirs, ours = (median(costs) for costs in zip(*costs))
            rows.append([" ".join(wait.split()[:4]), waiting, theirs, ours, ratio(ours, theirs)])
    report.table("server processor time, µs per job (less is better)", ["", "workers", *(one.name for one in servers), "ratio"], rows)


def cost(server, wait, push, waiting, jobs):
    """Processor time for each job, µs."""
    request = encode(wait.split())
    await_blocked(server, 0)
    with ExitStack() as stack, selectors.DefaultSelector() as workers, Connection(server.ports[0]) as producer:
        for number in range(waiting):
            worker = stack.enter_context(Connection(server.ports[number % len(server.ports)])).socket
            worker.sendall(request)
            workers.register(worker, selectors.EVENT_READ)
        await_blocked(server, waiting)
        before = server.cpu_seconds()
        for _ in range(jobs):
            producer.call(*push.split())
            served = [key.fileobj for key, _ in workers.select(PATIENCE)]
            if len(served) != 1 or b"\r\njob\r\n" not in served[0].recv(1 << 16):
                raise Problem(f"{wait}: a job has not come to exactly one worker")
            served[0].sendall(request)
        return (server.cpu_seconds() - before) / jobs * 1e6


def await_blocked(server, count):
    """Returns when so many clients wait."""
    deadline = time.monotonic() + PATIENCE
    while sum(map(blocked, server.ports)) != count:
        if time.monotonic() > deadline:
            raise Problem(f"{server.name} has not {count} clients that wait after {PATIENCE} s")
        time.sleep(0.01)


def blocked(port):
    with Connection(port) as connection:
        return int(connection.call("INFO", "clients").split(b"blocked_clients:")[1].split()[0])
