"""Helpers of the pytest tests of the server: streams, and etcd as the reference."""
import contextlib
import http.client
import json
import re

from harness.programs import server_program

__all__ = ["Stream", "http_get", "server_program"]


def http_get(port, path):
    """(status, body), or None while nothing listens on the port."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=120)) as connection:
        try:
            connection.request("GET", path)
        except ConnectionRefusedError:
            return None
        response = connection.getresponse()
        return response.status, response.read().decode()


class Stream(contextlib.AbstractContextManager):
    """A streaming call through the JSON gateway. The request stays open after its first message, unless `half_close`."""

    def __init__(self, server, path, request, headers=None, half_close=False):
        self.connection = http.client.HTTPConnection("127.0.0.1", server.client_port, timeout=90)
        self.connection.putrequest("POST", path)
        for name, value in {"Transfer-Encoding": "chunked", **(headers or {})}.items():
            self.connection.putheader(name, value)
        body = json.dumps(request).encode()
        self.connection.endheaders(b"%x\r\n%s\r\n%s" % (len(body), body, b"0\r\n\r\n" if half_close else b""))
        self.response = self.connection.getresponse()

    def next(self):
        """The next message, or None at the end of the stream."""
        line = self.response.readline()
        return json.loads(line) if line else None

    def __exit__(self, *_):
        self.response.close()
        self.connection.close()


def metric(port, series):
    return float(re.search(rf"^{re.escape(series)} (\S+)$", http_get(port, "/metrics")[1], re.M)[1])
