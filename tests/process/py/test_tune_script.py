"""scripts/tune: its training, which a node has to answer without an error. Its two builds would take longer than all tests."""

import os
import runpy
import sys
import unittest

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__)))))
sys.path.insert(0, os.path.join(ROOT, "scripts", "lib"))

import training  # noqa: E402
from local import Problem  # noqa: E402


class Tune(unittest.TestCase):
    """All but the builds."""

    def test_every_lesson_is_answered(self):
        training.run(amount=0.01, debug=True)

    def test_a_command_that_is_refused_ends_the_training(self):
        with training.bench_for(training.one_node, debug=True) as bench, training.Connection(bench.korum().ports[0]) as client:
            with self.assertRaisesRegex(Problem, "INCR: ERR value is not an integer"):
                training.ask([client], [["SET", "k:#", "text"], ["INCR", "k:#"]], 2)

    def test_a_missing_tool_is_named_with_what_to_install(self):
        find_profdata = runpy.run_path(os.path.join(ROOT, "scripts", "tune"))["find_profdata"]
        with self.assertRaisesRegex(Problem, "of LLVM 999 is missing: `rustup component add llvm-tools`"):
            find_profdata("any-host", "999")


if __name__ == "__main__":
    unittest.main()
