"""korum import: a real Redis' data in a real cluster, compared value by value with where it came from."""

import contextlib
import json
import os
import random
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
import unittest

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__)))))
sys.path.insert(0, os.path.join(ROOT, "scripts", "lib"))

import build  # noqa: E402
import process  # noqa: E402
from local import Cluster  # noqa: E402
from patience import eventually  # noqa: E402
from resp import Connection, Disconnected, ReplyError  # noqa: E402

LIMIT_SECONDS = 120
LIBRARY = "#!lua name=shelf\nredis.register_function('answer', function() return 42 end)"
LARGE = 9 << 20  # bytes: more than what goes to the cluster whole


@contextlib.contextmanager
def redis(*options):
    """The port and the directory of a Redis of our own."""
    directory = tempfile.mkdtemp(prefix="korum-source-")
    port = process.free_ports(1)[0]
    own = process.spawn([shutil.which("redis-server"), "--port", str(port), "--save", "", "--bind", "127.0.0.1", "--dir",
                         directory, "--repl-diskless-sync-delay", "0", *map(str, options)], os.path.join(directory, "log"))
    try:
        for _ in range(500):
            try:
                with Connection(port) as connection:
                    connection.call("PING")
                break
            except (Disconnected, ReplyError):
                time.sleep(0.02)
        yield port, directory
    finally:
        process.end(*own)
        shutil.rmtree(directory, ignore_errors=True)


def small(chance):
    """Commands that make keys of every type, in every form that a small one has."""
    texts = [b"", b"0", b"-7", b"300", b"70000", b"-3000000000", b"9223372036854775807", b"01", b"x" * 3000, b"\r\n\x00\xff",
             bytes(chance.randrange(256) for _ in range(90))]
    commands = [("SET", b"string:%d" % number, text) for number, text in enumerate(texts)]
    commands += [("RPUSH", b"list:%d" % count, *texts[:count]) for count in range(1, len(texts) + 1)]
    commands += [("SADD", "set:integers", 1, 2, 70000, -5), ("SADD", "set:texts", *texts)]
    commands += [("ZADD", "zset", 1, "a", -2.5, "b", "inf", "c", "-inf", "d", 1e300, "e", 0.1, "f", 3, b"\x00")]
    commands += [("HSET", "hash", *(word for number, text in enumerate(texts) for word in (b"f%d" % number, text)))]
    commands += [("PFADD", "hll", *texts), ("SETBIT", "bits", 9000, 1), ("GEOADD", "geo", 13.36, 38.11, "Palermo")]
    commands += [("XADD", "stream", f"{number}-1", "name", f"n{number}", "more" if number % 3 else "other", number)
                 for number in range(1, 300)]
    commands += [("XDEL", "stream", "7-1", "299-1"), ("XGROUP", "CREATE", "stream", "readers", "0"),
                 ("XREADGROUP", "GROUP", "readers", "ada", "COUNT", 9, "STREAMS", "stream", ">"),
                 ("XREADGROUP", "GROUP", "readers", "bob", "COUNT", 2, "STREAMS", "stream", ">"),
                 ("XACK", "stream", "readers", "3-1"), ("XGROUP", "CREATECONSUMER", "stream", "readers", "idle"),
                 ("XGROUP", "CREATE", "stream", "late", "$")]
    return commands


def large(chance):
    """Commands that make collections too large to go whole; their items cannot be compressed."""
    def items(size):
        return [b"%d:%b" % (number, chance.randbytes(size)) for number in range(LARGE // size)]

    def cut(command, words, together=500):
        return [(*command, *words[start:start + together]) for start in range(0, len(words), together)]

    commands = cut(("RPUSH", "large:list"), items(3000)) + cut(("SADD", "large:set"), items(900))
    commands += cut(("HSET", "large:hash"), [word for item in items(900) for word in (item[:12], item)])
    commands += cut(("ZADD", "large:zset"), [word for number, item in enumerate(items(900)) for word in (number / 7, item)])
    commands += [("XADD", "large:stream", f"{number + 1}-0", "f", item) for number, item in enumerate(items(2000))]
    return commands + [("XGROUP", "CREATE", "large:stream", "g", "0"), ("PEXPIREAT", "large:set", int(time.time() * 1000) + 10**7),
                       ("XREADGROUP", "GROUP", "g", "c", "COUNT", 50, "STREAMS", "large:stream", ">"),
                       ("XDEL", "large:stream", "400-0")]


def fill(port, commands, database=0):
    """Run commands, all of which have to succeed."""
    with Connection(port, timeout=30) as connection:
        connection.call("SELECT", database)
        for start in range(0, len(commands), 100):
            for reply in connection.pipeline(commands[start:start + 100]):
                if isinstance(reply, ReplyError):
                    raise reply


def value(connection, key):
    """(type, deadline, all that can be read of a value)."""
    kind = connection.call("TYPE", key)
    deadline = connection.call("PEXPIRETIME", key)
    if kind == "string":
        content = connection.call("GET", key)
    elif kind == "list":
        content = connection.call("LRANGE", key, 0, -1)
    elif kind == "set":
        content = sorted(connection.call("SMEMBERS", key))
    elif kind == "zset":
        pairs = connection.call("ZRANGE", key, 0, -1, "WITHSCORES")
        content = list(zip(pairs[::2], map(float, pairs[1::2])))  # Redis 7.0 spells some with more digits
    elif kind == "hash":
        pairs = connection.call("HGETALL", key)
        content = sorted(zip(pairs[::2], pairs[1::2]))
    else:
        about = connection.call("XINFO", "STREAM", key)
        about = {name: told for name, told in zip(about[::2], about[1::2]) if not name.startswith(b"radix")}
        groups = []
        for group in connection.call("XINFO", "GROUPS", key):
            name = group[1]
            pending = connection.call("XPENDING", key, name, "-", "+", 1000)
            consumers = connection.call("XINFO", "CONSUMERS", key, name)
            # Times of delivery are told as how long ago that was.
            groups.append((group, [(who, entry, count) for entry, who, _, count in pending],
                           [consumer[:4] for consumer in consumers]))
        content = (connection.call("XRANGE", key, "-", "+"), about, groups)
    return kind, deadline, content


def difference(one, other):
    """The first place where two values differ, shortly."""
    if isinstance(one, (list, tuple)) and isinstance(other, (list, tuple)) and len(one) == len(other):
        return next((difference(*both) for both in zip(one, other) if both[0] != both[1]), None)
    return f"{str(one)[:300]} is not {str(other)[:300]}"


@unittest.skipUnless(shutil.which("redis-server"), "redis-server is not installed")
class Import(unittest.TestCase):
    """Three nodes, which every test finds empty."""

    @classmethod
    def setUpClass(cls):
        cls.program = build.command_line(release=False)
        directory = tempfile.mkdtemp(prefix="korum-test-")
        cls.addClassCleanup(shutil.rmtree, directory, ignore_errors=True)
        cls.cluster = Cluster(directory)
        cls.cluster.binary = build.node_binary(release=False)
        cls.addClassCleanup(cls.cluster.stop)
        cls.cluster.start(3)
        cls.cluster.wait_ready(60, expected=3)
        cls.port = cls.cluster.nodes[0].port

    def setUp(self):
        with Connection(self.port, timeout=30) as connection:
            connection.call("FLUSHALL")
            connection.call("FUNCTION", "FLUSH")

    def command(self, *words):
        """What is typed."""
        return [self.program, "--node", f"127.0.0.1:{self.port}", "--json", "import", *words]

    def run_import(self, *words, code=0):
        """The answer of one import."""
        done = subprocess.run(self.command(*words), capture_output=True, text=True, timeout=LIMIT_SECONDS, check=False)
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        return json.loads(done.stdout)

    def assert_same(self, source, databases=(0,)):
        """Every key of the source is here, as it is there, and no other."""
        with Connection(source, timeout=30) as theirs, Connection(self.port, timeout=30) as ours:
            for database in databases:
                theirs.call("SELECT", database)
                ours.call("SELECT", database)
                keys = sorted(theirs.call("KEYS", "*"))
                self.assertEqual(sorted(ours.call("KEYS", "*")), keys)
                for key in keys:
                    there, here = value(theirs, key), value(ours, key)
                    self.assertTrue(there == here, f"{key} in {database}: {difference(there, here)}")

    def test_everything_in_a_file(self):
        chance = random.Random(1)
        with redis() as (source, directory):
            # Small collections packed; the same not packed; and those that go in pieces.
            fill(source, [*small(chance), ("PEXPIREAT", "hash", int(time.time() * 1000) + 10**8), ("SET", "gone", 1, "PX", 1),
                          ("FUNCTION", "LOAD", LIBRARY)])
            tables = [("CONFIG", "SET", f"{kind}-max-listpack-entries", 0) for kind in ("hash", "zset")]
            fill(source, [*tables, ("CONFIG", "SET", "set-max-intset-entries", 0), ("CONFIG", "SET", "list-max-listpack-size", 2),
                          *small(chance)], database=3)
            fill(source, large(chance))
            with Connection(source, timeout=60) as connection:
                connection.call("SAVE")
            file = os.path.join(directory, "dump.rdb")

            told = self.run_import(file, "--dry-run")
            self.assertIsNone(told["cluster"])
            self.assertEqual((told["found"]["libraries"], set(told["found"]["databases"])), (1, {"0", "3"}))
            self.assertIn(told["found"]["largest"][0]["key"], ("large:list", "large:set", "large:hash", "large:zset", "large:stream"))
            self.assertEqual(self.cluster.nodes[0].call("DBSIZE"), 0)

            done = self.run_import(file)
            self.assertEqual(done["cluster"]["refused"], 0, done)
            self.assertEqual(done["cluster"]["written"], done["found"]["keys"] - done["found"]["expired"])
            self.assert_same(source, (0, 3))
            self.assertEqual(self.cluster.nodes[1].call("FCALL", "answer", 0), 42)

            # What is there may stay, and an import may be repeated.
            with Connection(self.port) as ours:
                ours.call("SET", "string:1", "newer")
                # But not what may be half of a value, which an import that broke off has left.
                ours.call("PEXPIRE", "large:list", 500_000)
                kept = self.run_import(file, "--keep", code=1)["cluster"]
                self.assertEqual((kept["written"], ours.call("GET", "string:1")), (0, b"newer"))
                self.assertEqual([reason["key"] for reason in kept["reasons"]], ["large:list"])
                again = self.run_import(file, "--match", "string:*", "--match", "no", "--db", "0")["cluster"]
                self.assertEqual((again["written"], ours.call("GET", "string:1")), (11, b"0"))
                self.run_import(file, "--match", "zset", "--db", "3", "--into-db", "5")
                ours.call("SELECT", 5)
                self.assertEqual(ours.call("KEYS", "*"), [b"zset"])

            # A file that is cut off says where, and brings what is before that.
            with open(file, "rb") as whole, open(file + ".cut", "wb") as cut:
                cut.write(whole.read()[:-20])  # the keys stand in any order: the first may be a large one
            told = self.run_import(file + ".cut", code=1)
            self.assertIn("the source ends in the middle, at byte", told["stopped"]["why"])
            self.assertGreater(told["cluster"]["written"], 0)

    def tight(self):
        """A single node with a memory limit, to which imports go from now on."""
        directory = tempfile.mkdtemp(prefix="korum-test-")
        self.addCleanup(shutil.rmtree, directory, ignore_errors=True)
        tight = Cluster(directory)
        tight.binary = self.cluster.binary
        self.addCleanup(tight.stop)
        tight.start(1, ["--maxmemory", "128mb", "--maxmemory-policy", "allkeys-lru"])
        tight.wait_ready(60, expected=1)
        self.port = tight.nodes[0].port
        return tight

    def test_a_node_that_comes_back_empty_ends_it(self):
        tight = self.tight()
        node = tight.nodes[0]
        with redis() as (source, _):
            fill(source, [("SET", "key", 1)])

            def crash():
                eventually(30, lambda: self.assertEqual(node.call("EXISTS", "key"), 1))
                os.kill(node.pid, signal.SIGKILL)
                process.end(node.pid, node.started)
                tight.launch(node, [])

            crashing = threading.Thread(target=crash)
            crashing.start()
            self.addCleanup(crashing.join)
            self.assertTrue(self.run_import(f"redis://127.0.0.1:{source}", "--follow", code=1)["lost"])

    def test_a_large_key_that_is_evicted_half_way_is_refused_and_leaves_nothing(self):
        tight = self.tight()
        with redis() as (source, saved), Connection(source, timeout=60) as theirs:
            value_of_field = random.Random(4).randbytes(50_000)  # not to be compressed: what is short in the file goes whole
            for number in range(3000):
                theirs.call("HSET", "large", number, value_of_field)
            theirs.call("SAVE")
            told = self.run_import(os.path.join(saved, "dump.rdb"), code=1)["cluster"]
        self.assertEqual((told["written"], told["refused"]), (0, 1), told)
        self.assertEqual(tight.nodes[0].call("EXISTS", "large"), 0)

    def test_a_large_key_that_has_lost_items_half_way_is_refused(self):
        chance = random.Random(5)
        with redis() as (source, saved), Connection(source, timeout=60) as theirs, Connection(self.port) as ours:
            fill(source, [("SADD", "large", chance.randbytes(10_000)) for _ in range(3 * LARGE // 10_000)])
            theirs.call("SAVE")
            pipe = os.path.join(saved, "pipe")
            os.mkfifo(pipe)

            def feed():
                with open(os.path.join(saved, "dump.rdb"), "rb") as file, open(pipe, "wb") as out:
                    out.write(file.read(2 * LARGE))
                    eventually(30, lambda: self.assertIsNotNone(ours.call("SPOP", "large")))
                    out.write(file.read())

            threading.Thread(target=feed, daemon=True).start()
            told = self.run_import(pipe, code=1)["cluster"]
            self.assertEqual((told["written"], told["refused"], ours.call("EXISTS", "large")), (0, 1, 0), told)

    @unittest.skipUnless(shutil.which("openssl"), "openssl is not installed")
    def test_a_server_that_speaks_tls(self):
        directory = tempfile.mkdtemp(prefix="korum-tls-")
        self.addCleanup(shutil.rmtree, directory, ignore_errors=True)
        key, certificate = (os.path.join(directory, name) for name in ("key.pem", "cert.pem"))
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes",
                        "-keyout", key, "-out", certificate, "-days", "2", "-subj", "/CN=source",
                        "-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=critical,CA:FALSE"],
                       check=True, capture_output=True, timeout=30)
        secure = process.free_ports(1)[0]
        with redis("--tls-port", secure, "--tls-cert-file", certificate, "--tls-key-file", key, "--tls-auth-clients", "no",
                   "--requirepass", "secret") as (source, _):
            with Connection(source) as connection:
                connection.call("AUTH", "secret")
                connection.call("SET", "greeting", "hello")
            address = f"rediss://:secret@127.0.0.1:{secure}"
            # This machine does not trust it.
            self.assertIn("no TLS", self.run_import(address, code=3)["error"])
            self.assertEqual(self.run_import(address, "--source-cacert", certificate)["cluster"]["written"], 1)
            self.assertEqual(self.cluster.nodes[0].call("GET", "greeting"), b"hello")

    def test_a_server_that_is_written_to_meanwhile(self):
        chance = random.Random(2)
        with redis() as (source, _):
            fill(source, small(chance))
            fill(source, [("SET", f"key:{number}", number) for number in range(5000)], database=2)
            follower = subprocess.Popen(self.command(f"redis://127.0.0.1:{source}", "--follow"), stdout=subprocess.PIPE,
                                        stderr=subprocess.PIPE, text=True)
            self.addCleanup(follower.communicate)
            self.addCleanup(follower.kill)
            stop = threading.Event()

            def write():
                with Connection(source) as connection:
                    number = 0
                    while not stop.is_set():
                        number += 1
                        connection.pipeline([
                            ("SELECT", 2), ("INCR", "counter"), ("DEL", f"key:{number}"), ("SET", f"new:{number}", number, "EX", 1000),
                            ("MULTI",), ("RPUSH", "log", number), ("SELECT", 0), ("SUNIONSTORE", "both", "set:texts", "set:integers"),
                            ("HINCRBY", "hash", "f1", 1), ("EXEC",), ("EVAL", "redis.call('APPEND', KEYS[1], 'x')", 1, "script")])
                        time.sleep(0.002)

            writer = threading.Thread(target=write)
            writer.start()
            try:
                eventually(60, lambda: self.assertGreater(self.cluster.nodes[1].call("STRLEN", "script"), 20))
            finally:
                stop.set()
                writer.join()
            eventually(30, lambda: self.assert_same(source, (0, 2)))
            follower.send_signal(signal.SIGINT)
            said, errors = follower.communicate(timeout=30)
            self.assertEqual((follower.returncode, json.loads(said)["complete"]), (0, True), errors)

    def test_what_the_server_has_changed_at_ctrl_c_is_copied(self):
        """From a server that is a replica, whose stream says only at the beginning which database it is about."""
        with redis() as (first, _), redis("--replicaof", "127.0.0.1", first) as (source, _), \
                Connection(first) as written, Connection(source) as theirs, Connection(self.port) as ours:
            for connection in (written, theirs, ours):
                connection.call("SELECT", 2)
            eventually(30, lambda: self.assertIn(b"state=online", written.call("INFO", "replication")))
            written.call("SET", "before", 1)
            eventually(30, lambda: self.assertEqual(theirs.call("GET", "before"), b"1"))
            follower = subprocess.Popen(self.command("--follow"), stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True,
                                        env={**os.environ, "KORUM_IMPORT_FROM": f"redis://127.0.0.1:{source}"})
            self.addCleanup(follower.communicate)
            self.addCleanup(follower.kill)
            eventually(30, lambda: self.assertIn(b"state=online", theirs.call("INFO", "replication")))
            written.call("SET", "during", 2)
            eventually(30, lambda: self.assertEqual(ours.call("GET", "during"), b"2"))

            # It hears of the last change and of Ctrl-C in one moment.
            follower.send_signal(signal.SIGSTOP)
            written.pipeline([("SET", f"late:{number}", b"x" * 1000) for number in range(3000)])
            eventually(30, lambda: self.assertEqual(theirs.call("EXISTS", "late:2999"), 1))
            follower.send_signal(signal.SIGINT)
            follower.send_signal(signal.SIGCONT)
            said, errors = follower.communicate(timeout=60)
            self.assertEqual((follower.returncode, json.loads(said)["complete"]), (0, True), errors)
            self.assertEqual(ours.call("DBSIZE"), 3002)

    def test_a_large_key_that_is_asked_for_goes_in_pieces(self):
        node, chance = self.tight().nodes[0], random.Random(6)
        with redis("--rename-command", "PSYNC", "") as (source, _):
            fill(source, [*(("RPUSH", "large", chance.randbytes(1000)) for _ in range(2000)), ("EXPIRE", "large", 9000)])
            self.run_import(f"redis://127.0.0.1:{source}")
            self.assert_same(source)
        self.assertNotIn(b"cmdstat_restore", node.call("INFO", "commandstats"))

    def test_a_server_that_only_answers_questions(self):
        with redis() as (source, _):
            fill(source, [*small(random.Random(3)), ("ACL", "SETUSER", "reader", "on", ">se:cret", "~*", "+@all", "-psync")])
            fill(source, [("SET", "a", 1), ("SET", "b", 2, "PX", 10**8)], database=9)
            done = self.run_import(f"redis://reader:se%3Acret@127.0.0.1:{source}", "--match", "s*")
            self.assertEqual(done["found"]["types"]["string"]["keys"], 11)
            with Connection(source) as theirs, Connection(self.port) as ours:
                for key in theirs.call("KEYS", "s*"):
                    self.assertEqual(value(theirs, key)[2], value(ours, key)[2], key)
                self.assertEqual(len(ours.call("KEYS", "*")), len(theirs.call("KEYS", "s*")))
            refused = subprocess.run(self.command(f"redis://reader:se%3Acret@127.0.0.1:{source}", "--follow"), timeout=30,
                                     capture_output=True, text=True, check=False)
            self.assertEqual(refused.returncode, 2, refused.stderr)


if __name__ == "__main__":
    unittest.main()
