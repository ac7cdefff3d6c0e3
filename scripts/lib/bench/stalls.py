"""When did the host of this virtual machine stop one of its cores?

For: telling waits that are the machine's from those of a server, by what Linux counts as stolen time (`steal` in proc_stat(5)).
Not here: latencies (report.py).

What a server did wrong in the same moment is left out with it: so the share of requests that is kept is always shown.
"""

import os
import threading
import time

LOOK_SECONDS = 0.02
TICKS_MIN = 2  # of /proc/stat: one may be the sum of many short stops
CATCHING_UP = 2  # what became due in a stall is answered within so many times its length


def stolen_ticks(stat):
    """Of each core, by the text of /proc/stat."""
    return [int(line.split()[8]) for line in stat.splitlines() if line.startswith("cpu") and line[3].isdigit()]


def calm(windows, window_ms, spans):
    """The windows of korum-load that touch none of these stretches of time, which are in seconds since the epoch."""
    return [one for one in windows
            if all(one["at_ms"] + window_ms < begin * 1000 or one["at_ms"] > end * 1000 for begin, end in spans)]


class Stalls:
    """Watches for as long as the `with` lasts; `spans` are the stalls, each with the time it takes to catch up."""

    def __init__(self):
        self.spans = []
        self._is_over = threading.Event()
        self._watcher = threading.Thread(target=self._watch, daemon=True)

    def __enter__(self):
        self._watcher.start()
        return self

    def __exit__(self, *_):
        self._is_over.set()
        self._watcher.join()

    def _watch(self):
        then, before = self._look()
        while not self._is_over.wait(LOOK_SECONDS):
            now, after = self._look()
            ticks = max(new - old for new, old in zip(after, before))
            if ticks >= TICKS_MIN:
                # A stall is counted when it is over.
                seconds = ticks / os.sysconf("SC_CLK_TCK")
                self.spans.append((then - seconds, now + CATCHING_UP * seconds))
            then, before = now, after

    @staticmethod
    def _look():
        with open("/proc/stat") as file:
            return time.time(), stolen_ticks(file.read())
