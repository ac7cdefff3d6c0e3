"""Where servers spend their processor time.

For: running perf beside a load, and its outcome as rows. Not here: the load.
"""

import os
import re
import shutil
import subprocess
import tempfile

from local import Problem

SECONDS = 2
FUNCTIONS = 3
COLUMNS = ["", "kernel %", "C library %", "rest %", "largest of the rest"]


def row(name, server, work):
    """Looks at a server for SECONDS while `work` is done."""
    if not shutil.which("perf"):
        raise Problem("perf is not on the PATH; on Debian: apt-get install linux-perf")
    with tempfile.TemporaryDirectory(prefix="korum-bench-") as directory:
        path, pids = os.path.join(directory, "perf.data"), ",".join(str(pid) for pid, _ in server.processes)
        with subprocess.Popen(["perf", "record", "-q", "-N", "-o", path, "-p", pids, "sleep", str(SECONDS)]) as perf:
            work()
        if perf.returncode != 0:
            raise Problem("perf may not look at the servers: run this as root, or lower kernel.perf_event_paranoid")
        told = subprocess.run(["perf", "report", "-q", "-n", "-i", path, "--sort", "dso,symbol"], capture_output=True,
                              text=True, check=False)
    return [name, *shares(told.stdout)]


def shares(report):
    """The columns, of what `perf report` says."""
    kernel, library, rest = [], [], []
    for samples, place, mode, function in re.findall(r"% +(\d+) +(\S+) +\[(.)\] (.*?)(?:  .*)?$", report, re.MULTILINE):
        name = function.replace("::{{closure}}", "").split("::")[-1].strip()
        (kernel if mode == "k" else library if place.startswith("libc.") else rest).append((int(samples), name))
    sums = [sum(samples for samples, _ in part) for part in (kernel, library, rest)]
    each = 100 / max(1, sum(sums))
    largest = ", ".join(f"{name} {samples * each:.0f}" for samples, name in sorted(rest, reverse=True)[:FUNCTIONS])
    return [*(samples * each for samples in sums), largest]
