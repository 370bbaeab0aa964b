"""A DNS server that resolves member.test to 127.0.0.1. It takes port 53, so start it in a network namespace of its own.

On 127.0.0.2 it never responds.
"""
import socket
import struct
import subprocess

NAME = b"\x06member\x04test\x00"
ADDRESS_TYPE = b"\x00\x01\x00\x01"


def response_to(query: bytes) -> bytes:
    question = query[12:query.index(0, 12) + 5]
    record = b"\xc0\x0c" + ADDRESS_TYPE + struct.pack(">IH4B", 60, 4, 127, 0, 0, 1) if question == NAME + ADDRESS_TYPE else b""
    return query[:2] + struct.pack(">5H", 0x8580 if question.startswith(NAME) else 0x8583, 1, bool(record), 0, 0) + question + record


if __name__ == "__main__":
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    with socket.socket(type=socket.SOCK_DGRAM) as server, socket.socket(type=socket.SOCK_DGRAM) as silent:
        server.bind(("127.0.0.1", 53))
        silent.bind(("127.0.0.2", 53))
        print("listening", flush=True)
        while True:
            request, client = server.recvfrom(512)
            server.sendto(response_to(request), client)
