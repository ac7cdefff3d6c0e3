"""Certificates for servers on this machine, made by openssl; they hold for two days.

For: tests and benches. Not here: who speaks TLS with whom.
"""

import os
import subprocess


def make(directory):
    """ca.crt, and a certificate with its key for `node` and for `client`."""

    def openssl(*words):
        subprocess.run(["openssl", *words], cwd=directory, check=True, capture_output=True)

    new = ["req", "-newkey", "rsa:2048", "-nodes"]
    openssl(*new, "-x509", "-days", "2", "-subj", "/CN=tests", "-keyout", "ca.key", "-out", "ca.crt")
    for name, usage in (("node", "serverAuth, clientAuth"), ("client", "clientAuth")):
        with open(os.path.join(directory, "extensions"), "w") as file:
            file.write(f"subjectAltName = IP:127.0.0.1\nextendedKeyUsage = {usage}\n")
        openssl(*new, "-subj", f"/CN={name}", "-keyout", f"{name}.key", "-out", f"{name}.csr")
        openssl("x509", "-req", "-in", f"{name}.csr", "-CA", "ca.crt", "-CAkey", "ca.key", "-CAcreateserial",
                "-days", "2", "-extfile", "extensions", "-out", f"{name}.crt")


def flags(directory):
    """What names those of `node` to Korum, Redis and Valkey."""
    files = {"--tls-cert-file": "node.crt", "--tls-key-file": "node.key", "--tls-ca-cert-file": "ca.crt"}
    return [word for flag, name in files.items() for word in (flag, os.path.join(directory, name))]
