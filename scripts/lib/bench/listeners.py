"""Clients that hear of every key that changes (CLIENT TRACKING BCAST), and drop what they hear."""

import selectors
import threading

from local import Problem
from resp import Connection

LOOK_SECONDS = 0.1


class Listeners:
    """So many of them at a server, read by a thread until `end`."""

    def __init__(self, server, count):
        self.name, self.connections = server.name, [Connection(server.ports[0]) for _ in range(count)]
        self.open = selectors.DefaultSelector()
        for connection in self.connections:
            connection.call("HELLO", 3)
            connection.call("CLIENT", "TRACKING", "ON", "BCAST")
            self.open.register(connection.socket, selectors.EVENT_READ)
        self.ending = threading.Event()
        self.thread = threading.Thread(target=self._read, daemon=True)
        self.thread.start()

    def _read(self):
        room = bytearray(1 << 18)
        while not self.ending.is_set():
            for one, _ in self.open.select(LOOK_SECONDS):
                try:
                    count = one.fileobj.recv_into(room)
                except OSError:
                    count = 0
                if not count:
                    self.open.unregister(one.fileobj)

    def check(self):
        """Raises Problem if the server has closed one: it had less to do from then on."""
        if closed := len(self.connections) - len(self.open.get_map()):
            raise Problem(f"{self.name} has closed {closed} listeners, which read too slowly here; give fewer")

    def end(self):
        self.ending.set()
        self.thread.join()
        self.open.close()
        for connection in self.connections:
            connection.close()
