"""scripts/bench: figures from counts, words for people, and a short run of each subcommand."""

import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import unittest

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__)))))
sys.path.insert(0, os.path.join(ROOT, "scripts", "lib"))

import build  # noqa: E402
from bench import load, members, memory, profile, rebalance, report, servers, stalls  # noqa: E402
from local import Problem  # noqa: E402

LIMIT_SECONDS = 100


class Figures(unittest.TestCase):
    """What is computed."""

    def test_quantiles_of_counts(self):
        counts = [(30, 1), (10, 98), (20, 1)]
        self.assertEqual([report.quantile(counts, share) for share in (0.5, 0.98, 0.99, 1.0)], [10, 10, 20, 30])
        self.assertIsNone(report.quantile([], 0.5))

    def test_windows_become_one(self):
        windows = [{"at_ms": 0, "max_us": 1500, "us": [[1000, 99]]}, {"at_ms": 50, "max_us": 7000, "us": [[7100, 1]]}]
        told = report.merged(windows)
        self.assertEqual((told["requests"], told["p50"], told["p999"], told["max"]), (100, 1.0, 7.1, 7.0))
        self.assertIsNone(report.merged([])["p99"])
        self.assertEqual(rebalance.between(windows, 0.05, None), windows[1:])
        self.assertEqual(rebalance.between(windows, 0, 0.04), windows[:1])

    def test_stalls_of_the_machine_take_the_windows_that_they_touch(self):
        stat = "cpu  9 9 9 9 9 9 9 12 0 0\ncpu0 1 1 1 1 1 1 1 5 0 0\ncpu1 2 2 2 2 2 2 2 7 0 0\nintr 1\n"
        self.assertEqual(stalls.stolen_ticks(stat), [5, 7])
        windows = [{"at_ms": at} for at in range(0, 300, 50)]
        self.assertEqual([one["at_ms"] for one in stalls.calm(windows, 50, [(0.07, 0.12), (0.26, 9)])], [0, 150, 200])

    def test_medians_and_ratios(self):
        self.assertEqual(report.median([3, 1, None, 2]), 2)
        self.assertIsNone(report.median([None]))
        self.assertEqual(report.ratio(1.0, 4.0), 0.25)
        self.assertIsNone(report.ratio(1.0, 0))

    def test_tables_line_up(self):
        lines = report.lines_of(["", "redis", "ratio"], [["GET P=1", 1234.5, 0.5], ["a", None, 12]])
        self.assertEqual(lines, ["         redis  ratio", "GET P=1  1,234   0.50", "a            -     12"])

    def test_bytes_above_key_and_value(self):
        self.assertEqual(memory.overhead(resident=1_100_000, empty=100_000, count=10_000, size=64), 20.0)
        self.assertEqual(memory.over((300, 110), (100, 10)), 2.0)
        self.assertEqual(servers.anonymous_bytes("VmRSS:\t 9 kB\nRssAnon:\t   12 kB\n"), 12 << 10)
        self.assertEqual(servers.fields_of(b"# Memory\r\nused_memory:5\r\n"), {"used_memory": "5"})

    def test_shares_of_a_profile(self):
        said = ("  50.00%  10  [kernel.kallsyms]  [k] tcp_ack\n  30.00%  6  korum-node  [.] a::<impl b::C>::run::{{closure}}\n"
                "  20.00%  4  libc.so.6  [.] __send    -   -\n")
        self.assertEqual(profile.shares(said), [50.0, 20.0, 30.0, "run 30"])

    def test_options_of_a_load(self):
        words = load.words_of({"nodes": [1, 2], "in_turn": True, "px": None, "tag": False, "rate": 5})
        self.assertEqual(words, ["--nodes", "1,2", "--in-turn", "--rate", "5"])

    def test_a_missing_program_is_named_with_what_to_install(self):
        with self.assertRaisesRegex(Problem, "no-such-server is not on the PATH; on Debian: apt-get install"):
            servers.theirs("no-such-server")


@unittest.skipUnless(shutil.which("redis-server") and shutil.which("redis-cli"), "redis-server is not installed")
class Runs(unittest.TestCase):
    """Every subcommand, as small as it gets."""

    @classmethod
    def setUpClass(cls):
        cls.environment = {**os.environ, "KORUM_BIN": build.node_binary(release=False),
                           "KORUM_LOAD": build.load_binary(release=False)}

    def setUp(self):
        self.directory = tempfile.mkdtemp(prefix="korum-test-")
        self.addCleanup(shutil.rmtree, self.directory, ignore_errors=True)
        self.environment = {**self.environment, "TMPDIR": self.directory}

    def script(self, *words, code=0):
        """Runs scripts/bench; returns what it said and what it wrote."""
        path = os.path.join(self.directory, "told.json")
        command = [os.path.join(ROOT, "scripts", "bench"), *map(str, words), "--json", path]
        child = subprocess.Popen(command, env=self.environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                                 stderr=subprocess.STDOUT, text=True)
        late = threading.Timer(LIMIT_SECONDS, child.terminate)  # it ends what it started
        late.start()
        try:
            said, _ = child.communicate(timeout=2 * LIMIT_SECONDS)
        finally:
            late.cancel()
            child.kill()
        self.assertEqual(child.returncode, code, said)
        self.assertNotIn("Traceback", said)
        self.assertEqual([name for name in os.listdir(self.directory) if name.startswith("korum-bench-")], [])
        if code:
            return said, None
        with open(path) as file:
            return said, json.load(file)

    def test_path(self):
        said, told = self.script("--rounds", 1, "--seconds", 0.1, "--keys", 1000, "--tracking", "--listeners", 2)
        self.assertEqual([table["title"].split(",")[0] for table in told["tables"]],
                         ["server processor time", "requests per second (more is better)", "latency"])
        self.assertEqual(len(told["tables"][0]["rows"]), 6)
        self.assertIn("Redis server v=", said)
        self.assertIn("cores", told["machine"])

    @unittest.skipUnless(shutil.which("openssl"), "openssl is not installed")
    def test_path_with_tls(self):
        _, told = self.script("--tls", "--rounds", 1, "--seconds", 0.1, "--keys", 100, "--size", 20000, "--depths", 16, "--connections", 2)
        self.assertTrue(all(row[1] > 0 and row[2] > 0 for row in told["tables"][1]["rows"]), told)

    def test_threads(self):
        _, told = self.script("threads", "--rounds", 1, "--seconds", 0.1, "--keys", 2500)
        rows = told["tables"][0]["rows"]
        self.assertEqual([row[1] for row in rows], [1, 2] * 4)
        self.assertTrue(all(row[2] > 0 for row in rows), rows)

    def test_queues(self):
        _, told = self.script("queues", "--rounds", 1, "--jobs", 20, "--waiting", 1, 5)
        self.assertEqual([row[1] for row in told["tables"][0]["rows"]], [1, 5] * 4)

    def test_big(self):
        _, told = self.script("big", "--part", "crowds", "--crowd", 100, "--count", 100, "--rounds", 1, "--alone")
        self.assertEqual([row[1] > 0 for row in told["tables"][0]["rows"]], [True] * 9)

    def test_full(self):
        _, told = self.script("full", "--limit", 6, "--sizes", 4000, "--rounds", 1, "--seconds", 0.1)
        [row] = told["tables"][0]["rows"]
        for keys in row[4:6]:
            self.assertTrue(500 < keys < 2000, row)

    def test_expiry(self):
        _, told = self.script("expiry", "--keys", 2000, "--span", 100, "--rounds", 1, "--seconds", 0.1)
        self.assertEqual([0 <= row[3] < 1000 for row in told["tables"][0]["rows"]], [True, True], told)

    def test_members(self):
        _, told = self.script("members", "--rounds", 1, "--members", 600, "--sizes", 300, "--settle", 0)
        self.assertEqual([name for name, _, ours, _ in told["tables"][0]["rows"] if ours > 0], list(members.CASES), told)

    def test_overhead(self):
        _, told = self.script("overhead", "--rounds", 1, "--seconds", 0.2, "--visits", 20)
        measured = [name for name, _, ours, _ in told["tables"][0]["rows"] if ours > 0]
        self.assertEqual(measured, ["connect, GET, µs", "connect, INFO, GET, µs", "connect, DBSIZE, µs", "an idle second, ms"], told)

    def test_memory(self):
        words = ["--counts", 1000, 2000, "--sizes", 8, "--refill-keys", 2000, "--refills", 1, "--rounds", 2, "--settle", 0.1, "--give-back", 0.1]
        words += ["--thinned-sizes", "8000..9000", "--thinned-mib", 1]
        _, told = self.script("memory", *words, "--collections", "100 UUIDs", "--collection-mib", 1)
        self.assertEqual([len(table["rows"]) for table in told["tables"]], [4, 1, 2, 2])

    def test_limit(self):
        _, told = self.script("limit", "--times", 0.01, "--sizes", 1000, "2000..9000", "--cases", "alone", "copies", "join")
        self.assertEqual([row[-1] for row in told["tables"][0]["rows"]], [0] * 6)

    def test_reads(self):
        _, told = self.script("reads", "--limit", 64, "--sizes", 8000, "--connections", 2, "--rounds", 1, "--seconds", 0.1, "--settle", 0)
        self.assertEqual([row[1] <= row[2] and row[3] > 50 for row in told["tables"][0]["rows"]], [True, True], told)

    def test_writes(self):
        _, told = self.script("writes", "--limit", 64, "--sizes", 1, "--connections", 2, "--times", 0.01, "--manners", "multi", "union")
        self.assertEqual([row[2:] for row in told["tables"][0]["rows"]], [[0, 0]] * 2)

    def test_hits(self):
        with tempfile.NamedTemporaryFile("w") as trace:
            print(*[*range(1000)] * 4, sep="\n", file=trace, flush=True)
            _, told = self.script("hits", trace.name, "--shares", 500, "--tenants", 2, "--rounds", 2)
        # Everything fits, so each key is missed once, by all.
        self.assertEqual(told["tables"][0]["rows"][0][1:], [10_000, 2000, 2000, 25, 25, 0, 0, 0])

    def test_late(self):
        _, told = self.script("late", "--limit", 6, "--size", 600, "--lags", 15, 150)
        late, never = (row[1:3] for row in told["tables"][0]["rows"])
        self.assertTrue(late[1] > 60 and max(never) < 20, told)

    def test_slide(self):
        _, told = self.script("slide", "--limit", 6, "--size", 600, "--windows", 30, 900, "--requests", 2)
        fitting, beyond = (row[1:] for row in told["tables"][0]["rows"])
        self.assertTrue(min(fitting) > 40 and max(beyond) < 20, told)

    def test_fill(self):
        _, told = self.script("fill", "--keys", 2000, "--rate", 10_000, "--tag")
        self.assertEqual([[row[0] for row in table["rows"]] for table in told["tables"]], [["floor", "redis", "korum"]] * 2)

    def test_cluster(self):
        _, told = self.script("cluster", "--floor", "--rounds", 1, "--seconds", 0.2, "--keys", 2000, "--rate", 2000)
        self.assertEqual([len(table["rows"]) for table in told["tables"]], [8, 4, 2])

    def test_rebalance(self):
        _, told = self.script("rebalance", "--rounds", 1, "--keys", 2000, "--before", 0.5, "--rate", 500, "--speeds", "full")
        row = dict(zip(told["tables"][0]["columns"], told["tables"][0]["rows"][0]))
        self.assertGreater(row["keys moved"], 500)
        self.assertEqual(row["errors"], 0)

    def test_what_is_wrong_is_said(self):
        said, _ = self.script("path", "--against", "no-such-server", code=1)
        self.assertIn("apt-get install", said)

    def test_interrupted_it_ends_what_it_started(self):
        command = [os.path.join(ROOT, "scripts", "bench"), "path", "--rounds", "100"]
        # Who runs the tests in the background has ^C ignored, and its children would inherit that.
        child = subprocess.Popen(command, env=self.environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                                 preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL))
        self.addCleanup(child.kill)
        self.addCleanup(child.stdout.close)
        late = threading.Timer(LIMIT_SECONDS, child.terminate)
        self.addCleanup(late.cancel)
        late.start()
        next((line for line in child.stdout if "worker threads" in line), None)  # comes when both servers run
        self.assertEqual(len(self.servers()), 2)
        child.send_signal(signal.SIGINT)
        said, _ = child.communicate(timeout=LIMIT_SECONDS)
        self.assertEqual(child.returncode, 1, said)
        self.assertEqual(self.servers(), [])

    def servers(self):
        """Processes that write to a log in the directory of the test."""
        return [entry for entry in os.listdir("/proc") if entry.isdigit() and output_of(entry).startswith(self.directory)]


def output_of(pid):
    """What a process writes to, or nothing."""
    try:
        return os.readlink(f"/proc/{pid}/fd/1")
    except OSError:
        return ""


if __name__ == "__main__":
    unittest.main()
