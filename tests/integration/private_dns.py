"""Runs a test function in network and mount namespaces of its own, where loopback is the only network and the resolver is a table."""
import fcntl
import importlib
import os
import socket
import struct
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable
from pathlib import Path

import pytest

TYPE_A, TYPE_SRV = 1, 33


def encode_name(name: str) -> bytes:
    return b"".join(bytes([len(label)]) + label.encode() for label in name.split(".")) + b"\0"


class Resolver:
    """`hosts` gives a name its IPv4 addresses (with spaces between), `services` its (target, port) records. Other names do not exist.

    Queries for the names in `silent`, or under them, get no response, and all others get theirs after `delay` seconds. `queries` has the name of each query.
    """

    def __init__(self, address: str = "127.0.0.1") -> None:
        self.hosts: dict[str, str] = {}
        self.services: dict[str, list[tuple[str, int]]] = {}
        self.is_down = self.fails = False
        self.silent: set[str] = set()
        self.delay = 0.0
        self.queries: list[str] = []
        self.listen(address)

    def listen(self, address: str) -> None:
        server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        server.bind((address, 53))
        threading.Thread(target=self.serve, args=(server,), daemon=True).start()

    def add_second_server(self) -> None:
        """With the same table, for the processes that start from now on."""
        self.listen("127.0.0.53")
        Path("/etc/resolv.conf").write_text("nameserver 127.0.0.1\nnameserver 127.0.0.53\n")

    def serve(self, server: socket.socket) -> None:
        while True:
            query, sender = server.recvfrom(4096)
            response = self.respond(query)
            if response and self.delay:
                threading.Timer(self.delay, server.sendto, (response, sender)).start()
            elif response:
                server.sendto(response, sender)

    def respond(self, query: bytes) -> bytes | None:
        labels, at = [], 12
        while query[at]:
            labels.append(query[at + 1:at + 1 + query[at]].decode())
            at += 1 + query[at]
        name, (kind,) = ".".join(labels), struct.unpack_from(">H", query, at + 1)
        self.queries.append(name)
        if self.is_down or any(name == silent or name.endswith(f".{silent}") for silent in self.silent):
            return None
        if self.fails:
            return query[:2] + struct.pack(">5H", 0x8582, 1, 0, 0, 0) + query[12:at + 5]
        records = []
        if kind == TYPE_A and name in self.hosts:
            records = [socket.inet_aton(address) for address in self.hosts[name].split()]
        elif kind == TYPE_SRV:
            records = [struct.pack(">HHH", 0, 0, port) + encode_name(target) for target, port in self.services.get(name, [])]
        flags = 0x8580 if name in self.hosts or name in self.services else 0x8583
        answers = b"".join(b"\xc0\x0c" + struct.pack(">HHIH", kind, 1, 0, len(record)) + record for record in records)
        return query[:2] + struct.pack(">5H", flags, 1, len(records), 0, 0) + query[12:at + 5] + answers


def run(scenario: Callable[..., None], *args: str) -> None:
    """Calls scenario(resolver, *args) in a child process. The test is skipped where user namespaces are not allowed."""
    unshare = ["unshare", "--map-root-user", "--mount", "--net"]
    if subprocess.run([*unshare, "mount", "--bind", "/dev/null", "/etc/resolv.conf"], capture_output=True).returncode:
        pytest.skip("no user namespaces")
    done = subprocess.run([*unshare, sys.executable, __file__, scenario.__module__, scenario.__name__, *args], capture_output=True, text=True,
                          env={**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)})
    assert done.returncode == 0, done.stdout + done.stderr
    print(done.stdout, end="")


def main(module: str, scenario: str, *args: str) -> None:
    set_flags, up = 0x8914, 0x1  # SIOCSIFFLAGS, IFF_UP
    with socket.socket() as control:
        fcntl.ioctl(control, set_flags, struct.pack("16sH22x", b"lo", up))
    with tempfile.TemporaryDirectory() as folder:
        settings = Path(folder, "resolv.conf")
        settings.write_text("nameserver 127.0.0.1\n")
        subprocess.run(["mount", "--bind", settings, "/etc/resolv.conf"], check=True)
        getattr(importlib.import_module(module), scenario)(Resolver(), *args)


if __name__ == "__main__":
    main(*sys.argv[1:])
