"""Running korum-load.

For: arguments in, figures out. Not here: what they are measured for.
"""

import json
import os
import subprocess

import build
from local import Problem
from resp import encode

LIMIT_SECONDS = 1800


def words_of(options):
    """Options by name as words of korum-load: `slots_of=[1, 2]` becomes `--slots-of 1,2`; True is a switch, None nothing."""
    words = []
    for name, value in options.items():
        if value is None or value is False:
            continue
        words.append("--" + name.replace("_", "-"))
        if value is not True:
            words.append(",".join(map(str, value)) if isinstance(value, (list, tuple)) else str(value))
    return words


class Load:
    """A load that runs, to be waited for or ended."""

    release = True
    binary = None  # found at the first use
    tls = None

    def __init__(self, **options):
        options.update(Load.tls.of_load(options["nodes"]) if Load.tls else {})
        Load.binary = Load.binary or build.load_binary(Load.release)
        self.child = subprocess.Popen([Load.binary, *words_of(options)], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                      stderr=subprocess.STDOUT, text=True)

    def outcome(self):
        """Closes its input and waits; returns what it told. Errors of servers are counted there, a broken connection is a
        Problem."""
        try:
            said, _ = self.child.communicate(timeout=LIMIT_SECONDS)
        except BaseException:
            self.end()
            raise
        if self.child.returncode != 0:
            raise Problem(said.strip())
        return json.loads(said)

    def end(self):
        """Ends it now."""
        if self.child.poll() is None:
            self.child.kill()
        self.child.wait()


def run(**options):
    """One load from beginning to end; a reply that is an error is a Problem."""
    told = Load(**options).outcome()
    if told["errors"]:
        raise Problem(f"{told['errors']} of {told['requests']} requests were answered with errors, the first one: "
                      f"{told['first_error']}")
    return told


def fill(server, count, first=0, **options):
    """Keys `first` to `first + count`, each once and as fast as it goes; more `options` as of korum-load."""
    options = {"nodes": server.ports, "from": first or None, "keys": count, "in_turn": True, "pipeline": 50, "connections": 10,
               "test": "set", **options}
    return run(**options)


def template(command, *arguments):
    """A request for a key as korum-load names them, to be completed with `%` and the key's number."""
    return encode([command, "k" * 16, *arguments]).replace(b"k" * 16, b"key:%012d")


def floor_command(port, behind=()):
    """The command line of a server that stores nothing, and passes its requests on to those at the ports `behind` it."""
    Load.binary = Load.binary or build.load_binary(Load.release)
    return [os.path.abspath(Load.binary), "floor", *map(str, [port, *behind])]
