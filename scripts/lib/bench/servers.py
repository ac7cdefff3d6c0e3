"""Servers under measurement: starting them, what they cost, ending them.

For: one process or several behind a name, with processor time and memory from /proc.
Not here: requests (load.py), tables (report.py).
"""

import os
import shutil
import socket
import subprocess
import tempfile
import time

import build
import process
from bench import load
from bench.tls import Tls
from local import Cluster, Problem
from resp import Connection, Disconnected, ReplyError

THEIRS = ("redis-server", "valkey-server")
START_SECONDS = 20
CLUSTER_SECONDS = 60
BUS_ABOVE = 10_000  # where a node of theirs has its cluster bus, above its port


class Server:
    """Processes that serve together: their names, ports and what they used."""

    def __init__(self, name, ports, processes, cluster_ports=None):
        self.name, self.ports, self.processes = name, ports, processes
        self.cluster_ports = cluster_ports or ports
        self.cluster = None  # of Korum

    def cpu_seconds(self):
        """User and system time of all processes so far."""
        for pid, _ in self.processes:
            self._stat(pid)
        return sum(time.clock_gettime(processor_clock(pid)) for pid, _ in self.processes)

    def _stat(self, pid):
        fields = process.stat(pid)
        if not fields:
            raise Problem(f"a process of {self.name} has ended")
        return fields

    def resident_bytes(self):
        """Resident memory that is the processes' own: not the pages of their programs."""
        total = 0
        for pid, _ in self.processes:
            self._stat(pid)
            with open(f"/proc/{pid}/status") as file:
                total += anonymous_bytes(file.read())
        return total

    def call(self, *args, timeout=120.0):
        """One command at the first port."""
        with Connection(self.ports[0], timeout=timeout) as connection:
            return connection.call(*args)

    def info(self):
        """INFO of the first port as a dict of str."""
        return fields_of(self.call("INFO"))


def processor_clock(pid):
    """What clock_getcpuclockid(3) gives on Linux. It counts nanoseconds, and /proc hundredths of a second."""
    return ~pid << 3 | 2


def anonymous_bytes(status):
    """RssAnon of a /proc/PID/status."""
    return next(int(line.split()[1]) << 10 for line in status.splitlines() if line.startswith("RssAnon:"))


def forget_peak(pid):
    """The most that a process had resident is what it has now (proc_pid_clear_refs(5))."""
    with open(f"/proc/{pid}/clear_refs", "w") as file:
        file.write("5")


def fields_of(info):
    """Lines `name:value` as a dict."""
    text = info.decode() if isinstance(info, bytes) else info
    return dict(line.split(":", 1) for line in text.splitlines() if ":" in line)


def theirs(wanted=None):
    """The path of the server to compare with."""
    names = [wanted] if wanted else THEIRS
    found = next(filter(None, map(shutil.which, names)), None)
    if not found:
        raise Problem(f"{' or '.join(names)} is not on the PATH; on Debian: apt-get install redis-server")
    return found


def version_of(program):
    """What a program says of its version, shortly."""
    said = subprocess.run([program, "--version"], capture_output=True, text=True, timeout=10, check=False).stdout.split("\n")[0]
    return " ".join(word for word in said.split() if not word.startswith(("malloc=", "bits=", "build=", "sha=")))


class Bench:
    """Everything that one run started; all of it is ended at the end of the `with`, however that comes."""

    def __init__(self, options):
        # With these its nodes might join a real cluster, and flush it.
        for setting in ("KORUM_JOIN", "KORUM_CONFIG"):
            os.environ.pop(setting, None)
        self.options = options
        self.directory = tempfile.mkdtemp(prefix="korum-bench-")
        self.ends = []
        self.loads = []
        load.Load.release = not options.debug
        self.tls = load.Load.tls = Tls(self._path("tls")) if options.tls else None

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.end_all()
        shutil.rmtree(self.directory, ignore_errors=True)

    def end_all(self):
        """Ends the loads and servers that were started so far."""
        for one in self.loads:
            one.end()
        for end in reversed(self.ends):
            end()
        self.ends, self.loads = [], []

    def end_last(self):
        """Ends the server that was started last, so that its memory is free."""
        self.ends.pop()()

    def load(self, **options):
        """A load that goes on beside others."""
        self.loads.append(load.Load(**options))
        return self.loads[-1]

    def versions(self, *more):
        """Versions of what is measured."""
        found = {"korum": version_of(self.korum_binary())}
        if "theirs" in more:
            program = theirs(self.options.against)
            found[name_of(program)] = version_of(program)
        return found

    def korum_binary(self):
        """The node's program."""
        self.binary = getattr(self, "binary", None) or build.node_binary(not self.options.debug)
        return self.binary

    def _path(self, name):
        return tempfile.mkdtemp(prefix=name + "-", dir=self.directory)

    def _spawn(self, name, arguments, directory):
        pid, started = process.spawn(arguments, os.path.join(directory, "log"), directory)
        self.ends.append(lambda: process.end(pid, started))
        return pid, started

    def redis(self, cluster=False, extra=()):
        """One of theirs without persistence."""
        program = theirs(self.options.against)
        name, directory = name_of(program), self._path("theirs")
        port = free_port_of_cluster() if cluster else process.free_ports(1)[0]
        arguments = [program, "--port", str(port), "--bind", "127.0.0.1", "--save", "", "--dir", directory, *extra]
        if cluster:
            arguments += ["--cluster-enabled", "yes", "--cluster-node-timeout", "5000", "--repl-diskless-sync-delay", "0"]
        if self.tls:
            arguments += self.tls.of_theirs(port, port + BUS_ABOVE if cluster else None)
        one = Server(name, [port], [self._spawn(name, arguments, directory)])
        wait_for_pong(one, directory)
        return one

    def korum(self, nodes=1, threads=None, extra=(), replication=None):
        """A cluster of Korum, ready."""
        cluster = Cluster(self._path("korum"))
        cluster.binary, cluster.replication = self.korum_binary(), replication
        if self.tls:
            cluster.flags_of = self.tls.of_node
        self.ends.append(cluster.stop)
        extra = [*extra, *(["--threads", str(threads)] if threads else [])]
        cluster.start(nodes, extra)
        cluster.wait_ready(CLUSTER_SECONDS)
        one = Server("korum", [node.port for node in cluster.nodes], [(node.pid, node.started) for node in cluster.nodes],
                     [node.cluster_port for node in cluster.nodes])
        one.cluster = cluster
        return one

    def floor(self, count=1, behind=()):
        """Servers that store nothing. With as many ports `behind` them, each asks all of those but one, as a node its peers."""
        ports, directory = process.free_ports(count), self._path("floor")
        commands = [load.floor_command(port, [*behind[:at], *behind[at + 1:]]) for at, port in enumerate(ports)]
        one = Server("floor", ports, [self._spawn("floor", command, directory) for command in commands])
        wait_for_port(one, directory)
        return one

    def redis_cluster(self, primaries=3, replicas=1):
        """Three of theirs with a replica each."""
        tool = shutil.which("redis-cli") or shutil.which("valkey-cli")
        if not tool:
            raise Problem("redis-cli is needed to create a cluster of theirs; on Debian: apt-get install redis-tools")
        singles = [self.redis(cluster=True) for _ in range(primaries * (1 + replicas))]
        addresses = [f"127.0.0.1:{one.ports[0]}" for one in singles]
        made = subprocess.run([tool, "--cluster", "create", *addresses, "--cluster-replicas", str(replicas), "--cluster-yes"],
                              capture_output=True, text=True, timeout=CLUSTER_SECONDS, check=False)
        if made.returncode != 0:
            raise Problem(f"{tool} --cluster create: {made.stdout}{made.stderr}")
        wait_for(lambda: all(is_whole(one) for one in singles), "their cluster is not whole")
        wait_for(lambda: sum(one.info().get("role") == "slave" for one in singles) == primaries * replicas,
                 "their replicas do not follow")
        leading = [one for one in singles if one.info()["role"] == "master"]
        wait_for(lambda: all(int(one.info()["connected_slaves"]) == replicas for one in leading), "their replicas do not follow")
        return Server(f"{singles[0].name} {primaries}+{primaries * replicas}", [one.ports[0] for one in leading],
                      [each for one in singles for each in one.processes])


def name_of(program):
    """redis or valkey."""
    return os.path.basename(program).removesuffix("-server")


def free_port_of_cluster():
    """A port whose cluster bus, 10000 above, is free too, and below what the kernel gives to outgoing connections."""
    while True:
        port = process.free_ports(1)[0]
        if port + BUS_ABOVE < process.PORTS.stop and is_free(port + BUS_ABOVE):
            return port


def is_free(port):
    """Does nobody listen there?"""
    with socket.socket() as probe:
        try:
            probe.bind(("127.0.0.1", port))
            return True
        except OSError:
            return False


def is_whole(server):
    """Does a node of their cluster serve all slots?"""
    info = fields_of(server.call("CLUSTER", "INFO"))
    return info.get("cluster_state") == "ok" and int(info.get("cluster_slots_ok", 0)) == 16384


def wait_for(condition, why, seconds=CLUSTER_SECONDS):
    """Waits for a state, with a deadline."""
    end = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > end:
            raise Problem(f"{why} after {seconds} s")
        time.sleep(0.05)


def wait_for_pong(server, directory):
    """Waits until a server answers."""

    def answers():
        try:
            return server.call("PING", timeout=1.0) == "PONG"
        except (Disconnected, ReplyError):
            return False

    try:
        wait_for(answers, f"{server.name} does not answer", START_SECONDS)
    except Problem as problem:
        raise Problem(f"{problem}; it said:\n{tail(directory)}") from None


def wait_for_port(server, directory):
    """Waits until a server accepts, at all its ports."""

    def accepts():
        try:
            for port in server.ports:
                Connection(port, timeout=1.0).close()
            return True
        except Disconnected:
            return False

    try:
        wait_for(accepts, f"{server.name} does not accept", START_SECONDS)
    except Problem as problem:
        raise Problem(f"{problem}; it said:\n{tail(directory)}") from None


def tail(directory):
    """The end of a log."""
    with open(os.path.join(directory, "log"), errors="replace") as file:
        return "".join(file.readlines()[-10:])
