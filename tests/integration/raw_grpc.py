"""gRPC calls with messages as they are given, over HTTP/2 without a library."""
import socket
import struct

DATA, HEADERS, RST_STREAM, SETTINGS, WINDOW_UPDATE = 0, 1, 3, 4, 8
END_STREAM, END_HEADERS = 1, 4


def varint(number):
    number &= 2**64 - 1
    out = b""
    while number >= 0x80:
        out += bytes([number & 0x7F | 0x80])
        number >>= 7
    return out + bytes([number])


def field(number, value):
    if isinstance(value, bytes):
        return varint(number << 3 | 2) + varint(len(value)) + value
    return varint(number << 3) + varint(value)


def fields(message):
    """(number, value) of each varint and length-delimited field of a protobuf message."""
    at = 0

    def next_varint():
        nonlocal at
        value = shift = 0
        while True:
            byte = message[at]
            at += 1
            value |= (byte & 0x7F) << shift
            shift += 7
            if byte < 0x80:
                return value

    while at < len(message):
        tag, value = next_varint(), next_varint()
        if tag & 7 == 2:
            value, at = message[at:at + value], at + value
        yield tag >> 3, value


def frame(kind, flags, stream, payload=b""):
    return struct.pack(">I", len(payload))[1:] + struct.pack(">BBI", kind, flags, stream) + payload


def head_and_message(method, message):
    headers = {":method": "POST", ":scheme": "http", ":path": f"/etcdserverpb.{method}", ":authority": "test", "content-type": "application/grpc"}
    block = b"".join(b"\0" + bytes([len(name)]) + name.encode() + bytes([len(value)]) + value.encode() for name, value in headers.items())
    return block, struct.pack(">BI", 0, len(message)) + message


def exchange(server, frames, streams):
    """Sends `frames` on a new connection, and returns the data of each of `streams` once they have all ended."""
    window = struct.pack(">I", 1 << 30)
    received, unfinished = dict.fromkeys(streams, b""), set(streams)
    with socket.create_connection(("127.0.0.1", server.client_port), timeout=180) as connection, connection.makefile("rb") as incoming:
        connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS, 0, 0, b"\0\4" + window) + frame(WINDOW_UPDATE, 0, 0, window) + frames)
        while unfinished:
            head = incoming.read(9)
            assert len(head) == 9, f"{server.name} closed the connection"
            payload = incoming.read(int.from_bytes(head[:3], "big"))
            kind, ends_stream, stream = head[3], head[4] & END_STREAM, int.from_bytes(head[5:], "big")
            if kind == DATA:
                received[stream] = received.get(stream, b"") + payload
            if kind == RST_STREAM or (kind == HEADERS and ends_stream):
                unfinished.discard(stream)
    return [received[stream] for stream in streams]


def successes(server, method, message, count=1):
    """Sends a unary call `count` times at once. How many got a response message."""
    head, body = head_and_message(method, message)
    streams = range(1, 2 * count, 2)
    calls = (frame(HEADERS, END_HEADERS, stream, head) + frame(DATA, END_STREAM, stream, body) for stream in streams)
    return sum(map(bool, exchange(server, b"".join(calls), streams)))


def stream_responses(server, method, messages):
    """Sends `messages` on one stream at once, at most 64 KiB in all, and returns the response messages."""
    framed = [head_and_message(method, message) for message in messages]
    requests = b"".join(frame(DATA, 0, 1, body) for _, body in framed)
    data, = exchange(server, frame(HEADERS, END_HEADERS, 1, framed[0][0]) + requests + frame(DATA, END_STREAM, 1), [1])
    responses = []
    while data:
        end = 5 + int.from_bytes(data[1:5], "big")
        responses.append(data[5:end])
        data = data[end:]
    return responses
