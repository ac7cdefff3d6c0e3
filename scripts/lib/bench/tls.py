"""TLS in a bench: each port of a server gets a twin that speaks it, and nodes speak it with each other.

For: the flags of servers, and the ports that a load asks. The bench's own questions go to the plain ports.
Not here: starting anything (servers.py, load.py).
"""

import os
import shutil

import certificates
import process
from local import Problem


class Tls:
    """The certificates and the twins of one run."""

    def __init__(self, directory):
        if not shutil.which("openssl"):
            raise Problem("openssl is needed to make certificates; on Debian: apt-get install openssl")
        certificates.make(directory)
        self.authority = os.path.join(directory, "ca.crt")
        self.flags = [*certificates.flags(directory), "--tls-auth-clients", "no"]
        self.twins = {}

    def _twin(self, port, *taken):
        self.twins[port] = process.free_ports(1, {port, *taken, *self.twins, *self.twins.values()})[0]
        return str(self.twins[port])

    def of_theirs(self, port, bus):
        """Flags of a server of theirs, which has its cluster bus at `bus` if it has one."""
        between = ["--tls-cluster", "yes", "--tls-replication", "yes", "--cluster-port", str(bus)] if bus else []
        return [*self.flags, "--tls-port", self._twin(port, bus), *between]

    def of_node(self, node):
        """Flags of a node of Korum."""
        port, cluster_port = (self._twin(one, node.cluster_port, node.peer_port) for one in (node.port, node.cluster_port))
        return [*self.flags, "--tls-port", port, "--tls-cluster-port", cluster_port, "--tls-cluster"]

    def of_load(self, nodes):
        """Options of a load that would ask these plain ports; none for a floor, which has no twin."""
        return {"nodes": [self.twins[port] for port in nodes], "tls": self.authority} if nodes[0] in self.twins else {}
