"""`engram gateway`, and etcd's own gRPC proxy in front of Engram."""
import contextlib
import os
import signal
import socket
import subprocess
import threading

import pytest
from engram_testing import BIN, ENGRAM, free_port, wait_for
from server_testing import http_get, server_program


@contextlib.contextmanager
def proxy(folder, ready, *command):
    """Yields the port and the process."""
    port, log = free_port(), folder / "proxy.log"
    with log.open("w") as output, subprocess.Popen([*command, f"--listen-addr=127.0.0.1:{port}"], stderr=output, cwd=folder) as process:
        try:
            wait_for(ready, lambda: ready in log.read_text() or process.poll() is not None)
            assert process.poll() is None, log.read_text()
            yield port, process
        finally:
            process.kill()


def gateway(folder, *endpoints):
    return proxy(folder, "ready to proxy client requests", ENGRAM, "gateway", "start", "--endpoints=" + ",".join(endpoints))


def ctl(port, *args):
    command = [f"{BIN}/engramctl", f"--endpoints=127.0.0.1:{port}", "--command-timeout=60s", *args]
    return subprocess.run(command, capture_output=True, text=True, timeout=120, check=True).stdout


def test_the_gateway_spreads_connections_and_survives_outages(tmp_path, new_member):
    a = new_member()
    b = new_member()
    with gateway(tmp_path, f"127.0.0.1:{free_port()}", a.endpoint, f"http://{b.endpoint}") as (port, process):
        a.put("name", "a")
        b.put("name", "b")

        def reached(times):
            return {ctl(port, "get", "name", "--print-value-only") for _ in range(times)}

        assert reached(4) == {"a\n", "b\n"}
        a.kill()
        assert reached(2) == {"b\n"}
        b.kill()
        with socket.create_connection(("127.0.0.1", port), timeout=60) as client:
            assert client.recv(1) == b""
        # Every endpoint is within its retry delay now.
        a.start()
        assert reached(1) == {"a\n"}
        process.terminate()
        assert process.wait(timeout=60) == -signal.SIGTERM


def test_the_gateway_relays_every_byte_across_a_half_close(tmp_path):
    data = os.urandom(8 << 20)

    def echo_at_the_end():
        with listener.accept()[0] as connection, connection.makefile("rb") as reader:
            connection.sendall(reader.read())

    with socket.create_server(("127.0.0.1", 0)) as listener, gateway(tmp_path, f"127.0.0.1:{listener.getsockname()[1]}") as (port, _):
        threading.Thread(target=echo_at_the_end, daemon=True).start()
        with socket.create_connection(("127.0.0.1", port), timeout=60) as client, client.makefile("rb") as reader:
            client.sendall(data)
            client.shutdown(socket.SHUT_WR)
            assert reader.read() == data


@pytest.mark.parametrize(("words", "message"), [
    ("start --endpoints=foo", 'error parsing endpoint "foo"'), ("start --endpoints=127.0.0.1:70000", "error parsing endpoint"),
    ("start --endpoints=", "no endpoints found"), ("start --endpoints=localhost:PORT", "should not resolve to the gateway listen addr"),
    ("stop", "unknown command"), ("start --nosuch", "unknown flag")])
def test_the_gateway_refuses_bad_arguments(words, message):
    port = str(free_port())
    done = subprocess.run([ENGRAM, "gateway", f"--listen-addr=127.0.0.1:{port}", *words.replace("PORT", port).split()],
                          capture_output=True, text=True, timeout=60)
    assert done.returncode == 1 and message in done.stderr and done.stderr.count("\n") == 1


def test_the_grpc_proxy_of_etcd_works_in_front_of_engram(tmp_path, new_member):
    etcd = server_program("etcd")
    server = new_member()
    with proxy(tmp_path, "started gRPC proxy", etcd, "grpc-proxy", "start", f"--endpoints={server.endpoint}", "--namespace=ns/") as (port, _):
        lease = ctl(port, "lease", "grant", "600").split()[1]
        ctl(port, "put", "k", "v", f"--lease={lease}")
        assert server.get("ns/k")["kvs"][0]["lease"] == str(int(lease, 16))
        assert ctl(port, "get", "k") == ctl(port, "get", "k", "--consistency=s") == "k\nv\n"
        assert "keepalived" in ctl(port, "lease", "keep-alive", "--once", lease)
        with subprocess.Popen([f"{BIN}/engramctl", f"--endpoints=127.0.0.1:{port}", "watch", "k", "--rev=1"], stdout=subprocess.PIPE, text=True) as watch:
            try:
                assert [watch.stdout.readline() for _ in range(3)] == ["PUT\n", "k\n", "v\n"]
                ctl(port, "lease", "revoke", lease)
                assert watch.stdout.readline() == "DELETE\n"
            finally:
                watch.kill()
        assert ctl(port, "lock", "l", "echo", "held") == "held\n"
        assert "Snapshot saved" in ctl(port, "snapshot", "save", str(tmp_path / "s.db"))
        assert '"health":"true"' in http_get(port, "/health")[1]
