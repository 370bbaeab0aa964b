"""Starting servers and talking to them, for the integration tests. Standard library only; loopback only; ports are free ones."""
import base64
import contextlib
import errno
import http.client
import json
import os
import random
import re
import shutil
import signal
import socket
import subprocess
import tarfile
import tempfile
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent.parent
# Where the programs under test are: build/asan/bin, say. Absolute, because tests change the working directory.
BIN = str(Path(os.environ.get("ENGRAM_BIN_DIR", ROOT / "build/bin")).absolute())
ENGRAM = f"{BIN}/engram"


port_claims = []
# The keeper's golden stores record members at these ports and it calls them there, so no test may listen on one.
RECORDED_PORTS = {27400, 27771, 28115, 31363, 31725, 31871}


def claim_port(port):
    """Reserves a port among all test processes until this one ends, by holding an abstract socket named after it. False if it is taken."""
    claim = socket.socket(socket.AF_UNIX)
    try:
        claim.bind(f"\0engram-test-port-{port}")
        with socket.socket() as probe:
            probe.bind(("127.0.0.1", port))
    except OSError as error:
        claim.close()
        if error.errno != errno.EADDRINUSE:
            raise
        return False
    port_claims.append(claim)
    return True


def free_ports(count):
    """Ports that no other test will use, above those of etcd's suites and below the kernel's ephemeral ones: a server may listen on them much later."""
    ports = []
    for port in random.SystemRandom().sample(range(22000, 32000), 200 + count):
        if port not in RECORDED_PORTS and claim_port(port):
            ports.append(port)
        if len(ports) == count:
            return ports
    raise RuntimeError("no free ports")


def free_port():
    return free_ports(1)[0]


def wait_for(what, condition, seconds=60):
    """Calls `condition` until it gives something true; fails with `what` after `seconds`."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        value = condition()
        if value:
            return value
        time.sleep(0.02)
    raise AssertionError(f"waited {seconds} s for: {what}")


def commands_in_help(text):
    """The commands that a help text lists with their summaries, and then those that it only names."""
    listing = text.partition("[command]\n")[2].partition("\nFlags:\n")[0]
    named = re.findall(r"^  [A-Z][^:\n]*: +(.*)", listing, re.M)
    return re.findall(r"^  ([a-z][a-z-]*) ", listing, re.M) + [name for line in named for name in line.split(", ")]


def pause(process):
    """SIGSTOP. Returns once every thread has stopped: until then the process may still respond."""
    process.send_signal(signal.SIGSTOP)
    os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)


def read_each(folder, read):
    """{name: read(path)} for a folder whose entries come and go, like those of /proc. An entry that goes meanwhile is left out."""
    found = {}
    for path in Path(folder).iterdir():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            found[path.name] = read(path)
    return found


def open_files(pid):
    return list(read_each(f"/proc/{pid}/fd", os.readlink).values())


def b64(data):
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


class Server:
    """One server process on a data directory. The same ports and ids after restart()."""

    http_timeout = 120

    def __init__(self, data_dir, program=None, args=(), env=None):
        self.program = program or ENGRAM
        self.data_dir = str(data_dir)
        self.client_port = free_port()
        self.peer_port = free_port()
        self.args = list(args)
        self.env = env
        self.log_path = self.data_dir.rstrip("/") + ".log"
        self.process = None

    @property
    def endpoint(self):
        return f"127.0.0.1:{self.client_port}"

    def command(self):
        client, peer = f"http://{self.endpoint}", f"http://127.0.0.1:{self.peer_port}"
        return [self.program, "--name=m1", f"--data-dir={self.data_dir}", f"--listen-client-urls={client}",
                f"--advertise-client-urls={client}", f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}",
                f"--initial-cluster=m1={peer}", *self.args]

    def start(self, wait=True):
        self.log = open(self.log_path, "ab")
        self.log_start = self.log.tell()
        self.process = subprocess.Popen(self.command(), stdout=self.log, stderr=self.log, env=self.env)
        if wait:
            wait_for("ready to serve client requests", lambda: self.says("ready to serve client requests") or self.died())
            if self.died():
                raise AssertionError(f"the server ended with {self.process.returncode}: {self.output()[-2000:]}")
        return self

    def died(self):
        return self.process.poll() is not None

    def output(self):
        with open(self.log_path, "rb") as f:
            f.seek(self.log_start)
            return f.read().decode(errors="replace")

    def says(self, text):
        return text in self.output()

    def kill(self, sig=signal.SIGKILL):
        if self.process and self.process.poll() is None:
            self.process.send_signal(sig)
            self.process.wait(timeout=120)
        return self.process.returncode

    def stop(self):
        return self.kill(signal.SIGTERM)

    def restart(self, sig=signal.SIGTERM):
        self.kill(sig)
        return self.start()

    def http(self, method, path, body=None, headers=None):
        connection = http.client.HTTPConnection("127.0.0.1", self.client_port, timeout=self.http_timeout)
        try:
            connection.request(method, path, body, headers or {})
            response = connection.getresponse()
            return response.status, dict(response.getheaders()), response.read()
        finally:
            connection.close()

    def call(self, path, request=None):
        """A gateway call; (status, decoded body)."""
        status, _, body = self.http("POST", path, json.dumps(request or {}))
        return status, json.loads(body)

    def ok(self, path, request=None):
        status, body = self.call(path, request)
        if status != 200:
            raise AssertionError(f"{path} {request}: {status} {body}")
        return body

    def put(self, key, value, **more):
        return self.ok("/v3/kv/put", {"key": b64(key), "value": b64(value), **more})

    def get(self, key, end="", **more):
        request = {"key": b64(key), **more}
        if end:
            request["range_end"] = b64(end)
        return self.ok("/v3/kv/range", request)

    def reached(self, flag):
        """Whether both the metric and the log say that this limit was reached."""
        metrics = self.http("GET", "/metrics")[2].decode()
        times = metrics.split(f'engram_limit_reached_total{{flag="{flag}"}}')[1].split()[0]
        return float(times) > 0 and self.says(f'"flag":"{flag}"')

    def everything(self, **more):
        return self.get("\0", "\0", **more)


@contextlib.contextmanager
def scratch():
    path = tempfile.mkdtemp(prefix="engram-test-")
    try:
        yield Path(path)
    finally:
        shutil.rmtree(path, ignore_errors=True)


@contextlib.contextmanager
def running(data_dir, **options):
    server = Server(data_dir, **options).start()
    try:
        yield server
    finally:
        server.kill()


def unpack(archive, into):
    """Unpacks a .tar.zst of a data directory (or of one file, which is given then)."""
    into.mkdir(parents=True, exist_ok=True)
    tar = subprocess.run(["zstd", "-dcq", str(archive)], capture_output=True, check=True).stdout
    subprocess.run(["tar", "-xSf", "-", "-C", str(into)], input=tar, check=True)
    return into if (into / "member").exists() else next(into.iterdir())


class Skipped(Exception):
    """Raised by a test that lacks a program it needs."""
