"""What a bench prints: tables for people, with machine, versions and date; the same as JSON for programs.

For: every subcommand of scripts/bench. Not here: measuring.
"""

import datetime
import json
import os
import platform
import shlex
import statistics
import sys


def median(values):
    """The median, or None of nothing."""
    values = [value for value in values if value is not None]
    return statistics.median(values) if values else None


def medians(rounds):
    """Of rows of the same figures, one of each round, a row of their medians."""
    return [median(column) for column in zip(*rounds)]


def ratio(value, base):
    """How many times the base, or None."""
    return value / base if value is not None and base else None


def text_of(value, places=2):
    """A cell: numbers rounded and grouped, None as a dash."""
    if value is None:
        return "-"
    if isinstance(value, float):
        return f"{value:,.{places}f}" if abs(value) < 1000 else f"{value:,.0f}"
    return f"{value:,}" if isinstance(value, int) else str(value)


def lines_of(columns, rows):
    """A table as lines: the first column to the left, the others to the right."""
    cells = [list(columns)] + [[text_of(cell) for cell in row] for row in rows]
    widths = [max(map(len, column)) for column in zip(*cells)]
    return ["  ".join([line[0].ljust(widths[0])] + [cell.rjust(width) for cell, width in zip(line[1:], widths[1:])]).rstrip()
            for line in cells]


def quantile(counts, share):
    """The value that a share of all stays at or below; `counts` are pairs of value and count. None of nothing."""
    counts = sorted(counts)
    wanted = max(1, share * sum(count for _, count in counts))
    seen = 0
    for value, count in counts:
        seen += count
        if seen >= wanted:
            return value
    return None


def merged(windows):
    """Quantiles and maximum, in ms, of several windows of korum-load."""
    counts = [pair for window in windows for pair in window["us"]]
    if not counts:
        return {"requests": 0, "p50": None, "p99": None, "p999": None, "max": None}
    told = {name: quantile(counts, share) / 1000 for name, share in (("p50", 0.5), ("p99", 0.99), ("p999", 0.999))}
    return {**told, "requests": sum(count for _, count in counts), "max": max(window["max_us"] for window in windows) / 1000}


class Report:
    """Prints tables as they come and keeps them for `--json`."""

    def __init__(self, path, versions):
        self.path = path
        self.told = {
            "command": shlex.join(["scripts/bench", *sys.argv[1:]]),
            "date": datetime.datetime.now().astimezone().isoformat(timespec="minutes"),
            "machine": f"{os.cpu_count()} cores, {processor()}, {memory_gib():.0f} GiB, Linux {platform.release()}",
            "versions": versions, "tables": [],
        }
        print(f"{self.told['command']}\n{self.told['date']}, {self.told['machine']}, load {os.getloadavg()[0]:.1f}")
        print(", ".join(f"{name}: {version}" for name, version in versions.items()), flush=True)

    def note(self, text):
        """A sentence."""
        print(text, flush=True)
        self.told.setdefault("notes", []).append(text)

    def table(self, title, columns, rows):
        """A table; rows are lists of values."""
        print(f"\n{title}")
        print("\n".join(lines_of(columns, rows)), flush=True)
        self.told["tables"].append({"title": title, "columns": columns, "rows": rows})
        self.save()  # what was measured stays, whatever comes

    def save(self):
        """Writes the JSON file, if one is wanted."""
        if self.path:
            with open(self.path + ".new", "w") as file:
                json.dump(self.told, file, indent=1)
            os.replace(self.path + ".new", self.path)


def processor():
    """The name of the processor."""
    try:
        with open("/proc/cpuinfo") as file:
            return next(line.split(":", 1)[1].strip() for line in file if line.startswith("model name"))
    except (OSError, StopIteration):
        return platform.machine()


def memory_gib():
    """Memory of the machine."""
    return os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / (1 << 30)
