"""redis-py and redis-cli against a node that speaks TLS and asks for certificates."""

import os
import shutil
import subprocess
import tempfile
import unittest

import support  # noqa: F401  (finds the modules below)

import build
import certificates
import process
from local import Cluster
from resp import Connection, ReplyError

try:
    import redis
except ImportError:
    redis = None


@unittest.skipUnless(redis, "redis-py is not installed (scripts/test installs it)")
@unittest.skipUnless(shutil.which("openssl"), "openssl is not installed")
class Tls(unittest.TestCase):
    """One node of its own."""

    @classmethod
    def setUpClass(cls):
        cls.directory = tempfile.mkdtemp(prefix="korum-test-")
        cls.addClassCleanup(shutil.rmtree, cls.directory, ignore_errors=True)
        certificates.make(cls.directory)
        cls.port, cls.cluster_port = process.free_ports(2)
        flags = ["--tls-port", str(cls.port), "--tls-cluster-port", str(cls.cluster_port)]
        flags += certificates.flags(cls.directory)
        cluster = Cluster(os.path.join(cls.directory, "cluster"))
        cluster.binary = build.node_binary(release=os.environ.get("KORUM_TEST_PROFILE") == "release")
        cls.addClassCleanup(cluster.stop)
        cluster.start(1, flags)
        cluster.wait_ready(60, expected=1)

    @classmethod
    def file(cls, name):
        return os.path.join(cls.directory, name)

    def words(self):
        """What redis-py is told of certificates."""
        return {
            "host": "127.0.0.1", "ssl": True, "ssl_ca_certs": self.file("ca.crt"),
            "ssl_certfile": self.file("client.crt"), "ssl_keyfile": self.file("client.key"),
        }

    def test_commands_transactions_and_messages(self):
        client = redis.Redis(port=self.port, **self.words())
        self.addCleanup(client.close)
        large = os.urandom(1 << 20) * 20
        self.assertTrue(client.set("large", large))
        self.assertEqual(client.get("large"), large)
        with client.pipeline(transaction=True) as pipeline:
            pipeline.set("a", 1).incr("a").get("a")
            self.assertEqual(pipeline.execute(), [True, 2, b"2"])
        with client.pubsub(ignore_subscribe_messages=True) as listener:
            listener.subscribe("news")
            listener.get_message(timeout=5)  # the confirmation
            self.assertEqual(client.publish("news", "hello"), 1)
            self.assertEqual(listener.get_message(timeout=5)["data"], b"hello")
        self.assertIsNone(client.blpop("nothing", timeout=0.1))

    def test_a_pipeline_of_more_than_sockets_hold_is_answered(self):
        client = redis.Redis(port=self.port, socket_timeout=30, **self.words())
        self.addCleanup(client.close)
        texts, pipeline = [os.urandom(50_000) for _ in range(1000)], client.pipeline(transaction=False)
        for text in texts:
            pipeline.echo(text)
        self.assertTrue(pipeline.execute() == texts)

    def test_a_cluster_client_is_told_the_port_with_tls(self):
        client = redis.RedisCluster(port=self.cluster_port, **self.words())
        self.addCleanup(client.close)
        self.assertEqual([node.port for node in client.get_nodes()], [self.cluster_port])
        self.assertTrue(client.set("b", 1))

    def test_who_shows_no_certificate_or_speaks_no_tls_is_refused(self):
        words = {name: word for name, word in self.words().items() if name not in ("ssl_certfile", "ssl_keyfile")}
        with self.assertRaises(redis.ConnectionError):
            redis.Redis(port=self.port, **words).ping()
        with self.assertRaisesRegex(ReplyError, "this port speaks TLS"), Connection(self.port) as plain:
            plain.call("PING")

    @unittest.skipUnless(shutil.which("redis-cli"), "redis-cli is not installed")
    def test_redis_cli(self):
        command = ["redis-cli", "-p", str(self.port), "--tls", "--cacert", self.file("ca.crt")]
        command += ["--cert", self.file("client.crt"), "--key", self.file("client.key"), "ECHO", "hello"]
        done = subprocess.run(command, capture_output=True, timeout=10)
        if b"Unrecognized option" in done.stderr + done.stdout:
            self.skipTest("this redis-cli was built without TLS")
        self.assertEqual(done.stdout, b"hello\n")


if __name__ == "__main__":
    unittest.main()
