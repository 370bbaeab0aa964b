"""What works with etcd on a host works with Engram: limits, signals, standard streams, old flags, certificates that end, and odd input files."""
import contextlib
import fcntl
import http.client
import json
import os
import re
import resource
import signal
import socket
import subprocess
import threading
import time
from pathlib import Path

import pytest
from engram_testing import BIN, ENGRAM, free_port, read_each, wait_for
from harness.certificates import LOOPBACK, Key, Pki, der, extension, oid, openssl, sequence
from server_testing import http_get, metric


def launched_by(node, *prefix):
    """Starts the node through a command such as prlimit."""
    command = node.command
    node.command = lambda: [*prefix, *command()]
    return node


def logged(node, message):
    return [line for line in map(json.loads, node.output().split("\n")[:-1]) if line["msg"].startswith(message)]


def connect(cleanup, port, count):
    """Connections that have each sent a request."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    connections = [cleanup.enter_context(socket.create_connection(("127.0.0.1", port), timeout=90)) for _ in range(count)]
    for connection in connections:
        connection.sendall(b"GET /version HTTP/1.1\r\nHost: x\r\n\r\n")
    return connections


def test_the_soft_limit_of_open_files_is_raised(cluster, cleanup):
    node = launched_by(cluster.add_node("m1"), "prlimit", "--nofile=1024:4096")
    cluster.start_new()
    assert all(connection.recv(12) == b"HTTP/1.1 200" for connection in connect(cleanup, node.client_port, 1200))


def test_clients_cannot_take_the_descriptors_of_storage_peers_and_probes(cluster):
    ports = [free_port() for _ in range(3)]
    node, other = cluster.add_node("m1"), cluster.add_node("m2")
    node.args = [f"--listen-client-urls={node.url},http://127.0.0.1:{ports[0]},http://127.0.0.1:{ports[1]}", f"--listen-metrics-urls=http://127.0.0.1:{ports[2]}",
                 "--engram-max-connections=100000", "--snapshot-count=5"]
    launched_by(node, "prlimit", "--nofile=256:256")
    cluster.start_new()

    with contextlib.ExitStack() as flood:
        for port in (node.client_port, *ports[:2]):
            connect(flood, port, 300)
        wait_for("the limit to be reached", lambda: node.says('"flag":"engram-max-connections"'))
        other.restart()
        snapshots = len(logged(node, "saved snapshot to disk"))
        wait_for("a snapshot", lambda: other.try_put("k", "v") and len(logged(node, "saved snapshot to disk")) > snapshots)
        assert metric(ports[2], "process_open_fds") < 256 - 32
    assert node.get("k")["count"] == "1"


def thread_names(node):
    return list(read_each(f"/proc/{node.process.pid}/task", lambda task: (task / "comm").read_text().strip()).values())


@pytest.mark.parametrize(("prefix", "cpus", "threads"), [
    (["taskset", "--cpu-list", str(min(os.sched_getaffinity(0)))], 1, 2),
    (["prlimit", "--nofile=4096:4096", "env", "GOMAXPROCS=384"], 32, 32),
    (["prlimit", "--nofile=1024:1024", "env", "GOMAXPROCS=384"], 32, 8),
])
def test_threads_follow_the_usable_cpus_up_to_a_cap(prefix, cpus, threads, cluster):
    node = launched_by(cluster.add_node("m1"), *prefix)
    cluster.start_new()
    assert logged(node, "sized for this host")[0]["cpus"] == cpus
    wait_for("the threads", lambda: sum(re.fullmatch(r"io\d+", name) is not None for name in thread_names(node)) == threads)


def test_signals_without_a_meaning_are_ignored(member):
    for number in (signal.SIGUSR1, signal.SIGUSR2, signal.SIGALRM, signal.SIGXFSZ, signal.SIGPIPE, signal.SIGRTMIN + 1):
        member.process.send_signal(number)
    member.put("k", "v")
    assert member.stop() == -signal.SIGTERM


def start_with(cluster, node, **streams):
    node.cluster = cluster.names()
    Path(node.log_path).touch()
    node.log_start, node.process = 0, subprocess.Popen(node.command(), **streams)
    wait_for("the member to serve", node.try_status)
    return node


def test_closed_standard_streams_do_not_become_data_files(cluster):
    node = start_with(cluster, launched_by(cluster.add_node("m1"), "sh", "-c", 'exec "$@" <&- >&- 2>&-', "sh"))
    assert [os.readlink(f"/proc/{node.process.pid}/fd/{fd}") for fd in range(3)] == ["/dev/null"] * 3


@pytest.mark.parametrize("read_at_exit", [False, True])
def test_a_member_whose_standard_error_nobody_reads(read_at_exit, cluster):
    node = start_with(cluster, cluster.add_node("m1"), stderr=subprocess.PIPE)

    def loses_lines():
        # The member logs the cluster id of a stranger, however long it is.
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.peer_port, timeout=60)) as peer:
            peer.request("POST", "/raft", headers={"X-Etcd-Cluster-ID": "f" * 50_000})
            assert peer.getresponse().status == 412
        return metric(node.client_port, "engram_log_lost_lines_total") > 0

    with node.process.stderr as log:
        wait_for("lost lines", loses_lines)
        node.put("k", "v")
        assert http_get(node.client_port, "/livez")[0] == 200
        node.process.terminate()
        if read_at_exit:
            lines = [json.loads(line) for line in log]
            assert lines[-1]["msg"] == "closed etcd server"
            assert any(line["msg"].startswith("log lines were lost") and line["lines"] > 0 for line in lines)
        assert node.process.wait(timeout=60) == -signal.SIGTERM


def test_the_reason_to_exit_reaches_standard_error_if_the_log_file_is_full(cluster):
    node = cluster.add_node("m1", args=["--log-outputs=/dev/full"])
    node.cluster = cluster.names()
    Path(node.data_dir, "proxy").mkdir(parents=True)
    result = subprocess.run(node.command(), capture_output=True, text=True, timeout=120)
    line = json.loads(result.stderr)
    assert (result.returncode, line["level"]) == (1, "fatal") and "proxy" in line["error"]


@pytest.mark.slow
def test_the_reason_to_exit_reaches_standard_error_if_nobody_reads_the_log(cluster):
    node = cluster.add_node("m1", args=["--log-outputs=stdout"])
    node.cluster = cluster.names()
    Path(node.data_dir, "proxy").mkdir(parents=True)
    reader, writer = os.pipe()
    os.write(writer, b"\n" * fcntl.fcntl(writer, fcntl.F_GETPIPE_SZ))
    with subprocess.Popen(node.command(), stdout=writer, stderr=subprocess.PIPE) as process, open(reader, "rb"):
        os.close(writer)
        assert json.loads(process.communicate(timeout=120)[1])["level"] == "fatal"


def test_the_reason_for_a_refused_start_is_the_last_line(cluster):
    node = cluster.add_node("m1")
    node.cluster = cluster.names()
    Path(node.data_dir, "proxy").mkdir(parents=True)
    wait_for("the refusal", node.start(wait=False).died)
    assert json.loads(node.output().splitlines()[-1])["level"] == "fatal"


def test_experimental_flags_and_variables_take_effect_with_a_warning(cluster):
    node = cluster.add_node("m1", args=["--experimental-initial-corrupt-check=true"], env={**os.environ, "ETCD_EXPERIMENTAL_SNAPSHOT_CATCHUP_ENTRIES": "77"})
    cluster.start_new()
    settings = logged(node, "starting an etcd server")[0]
    assert "InitialCorruptCheck=true" in settings["feature-gates"] and settings["snapshot-catchup-entries"] == 77
    assert [line["use"] for line in logged(node, "flag is deprecated")] == ["--feature-gates=InitialCorruptCheck", "--snapshot-catchup-entries"]


def days_left(node, flag):
    return round((metric(node.client_port, f'engram_certificate_expiry_timestamp_seconds{{flag="{flag}"}}') - time.time()) / 86400)


def test_a_certificate_that_ends_tomorrow_is_reported_until_it_is_replaced(cluster, tmp_path):
    pki = Pki(tmp_path)
    ca = pki.authority("ca", days=(-1, 100))
    flags = pki.flags([pki.issue("peer", ca, LOOPBACK, days=(-1, 1))], [pki.authority("ca", days=(-9, -1)), ca], "peer-")
    node = cluster.start_new(1, scheme="https", args=flags).nodes[0]
    assert [(line["flag"], line["common-name"]) for line in logged(node, "a certificate ")] == [("peer-cert-file", "peer")]
    assert (days_left(node, "peer-cert-file"), days_left(node, "peer-trusted-ca-file")) == (1, 100)

    pki.file(pki.issue("peer", ca, LOOPBACK, days=(-1, 90))).replace(flags[0].split("=")[1])
    wait_for("the new date", lambda: days_left(node, "peer-cert-file") == 90)


def test_certificates_that_only_etcd_refuses_are_reported(cluster, tmp_path):
    pki = Pki(tmp_path)
    ca = pki.authority("ca")
    compressed = openssl("ec", "-in", ca.key.path, "-pubout", "-outform", "DER", "-conv_form", "compressed")
    loose = [pki.authority(sequence(der(0x31, sequence(oid("2.5.4.3"), der(0x13, b"under_score"))))),
             pki.authority("point", key=Key("EC", ca.key.path, compressed)),
             pki.authority("policy", None, extension("2.5.29.32", sequence(sequence(oid("1.2.3")) * 2)))]
    node = cluster.start_new(1, scheme="https", args=pki.flags([pki.issue("peer", ca, LOOPBACK)], [ca, *loose], "peer-")).nodes[0]
    assert [line["common-name"] for line in logged(node, "etcd and Go clients refuse")] == ["under_score", "point", "policy"]


def test_a_tcp_probe_of_a_tls_port_is_not_logged(cluster):
    node = cluster.start_new(1, scheme="https", args=["--peer-auto-tls"]).nodes[0]
    for sent in (b"", b"not TLS"):
        with socket.create_connection(("127.0.0.1", node.peer_port), timeout=60) as connection:
            connection.sendall(sent)
            connection.shutdown(socket.SHUT_WR)
            connection.recv(1)
    (line,) = wait_for("a warning", lambda: logged(node, "rejected connection"))
    assert "first record" in line["error"]


def test_autopilot_warns_of_a_wildcard_client_url_at_the_start(cluster):
    node = cluster.add_node("m1")
    node.args = ["--engram-autopilot", f"--advertise-client-urls=http://0.0.0.0:{node.client_port}"]
    cluster.start_new()
    assert node.says("cannot replace themselves")


def test_a_self_signed_certificate_is_renewed_and_a_foreign_one_is_not(cluster, tmp_path):
    pki = Pki(tmp_path)
    node = cluster.start_new(1, scheme="https", args=["--peer-auto-tls"]).nodes[0]
    folder = Path(node.data_dir, "fixtures/peer")
    (folder / "key.pem").write_bytes(pki.key(label="leaf").path.read_bytes())

    def install(name, days):
        pki.file(pki.issue(name, None, LOOPBACK, days=(-400, days))).replace(folder / "cert.pem")

    install("the operator's", 5)
    wait_for("a warning", lambda: logged(node, "a certificate expires soon"))
    own = sequence(der(0x31, sequence(oid("2.5.4.10"), der(0x0C, b"etcd"))))
    install(own, 5)
    wait_for("a renewal while it runs", lambda: days_left(node, "peer-cert-file") == 365)

    node.stop()
    install(own, -5)
    obstacle = folder / "cert.pem.tmp"  # so that nothing can be written, as on a full disk
    obstacle.mkdir()
    assert node.start().says("failed to renew the self-signed certificate")
    node.stop()
    obstacle.rmdir()
    assert node.start().says("renewed the self-signed certificate")
    openssl("x509", "-in", folder / "cert.pem", "-checkend", 300 * 86400)


def test_members_reconnect_while_their_ca_file_is_unusable(new_cluster, tmp_path):
    pki = Pki(tmp_path)
    ca = pki.authority("ca")
    flags = pki.flags([pki.issue("peer", ca, LOOPBACK)], [ca], "peer-")
    nodes = new_cluster(proxied=True).start_new(2, scheme="https", args=flags).nodes
    Path(flags[2].split("=")[1]).write_text("")
    for node in nodes:
        node.proxy.close()
        node.proxy.open()
    wait_for("the warnings", lambda: all(node.says("failed to reload the CA file") for node in nodes))
    wait_for("a write", lambda: nodes[0].try_put("k", "v"))


@pytest.mark.parametrize("kind", ["8 GiB", "/dev/zero"])
def test_a_huge_input_file_is_refused_with_the_limit(kind, tmp_path):
    huge = kind if kind.startswith("/") else tmp_path / "huge"
    with (tmp_path / "huge").open("wb") as file:
        file.truncate(8 << 30)
    pki = Pki(tmp_path)
    own = pki.authority("ca")
    client, peer = (f"127.0.0.1:{free_port()}" for _ in range(2))
    server = [ENGRAM, f"--data-dir={tmp_path}/data", f"--listen-peer-urls=http://{peer}", f"--listen-client-urls=https://{client}",
              f"--advertise-client-urls=https://{client}", *pki.flags([own], [own])]
    ctl = [f"{BIN}/engramctl", f"--endpoints=https://{client}", f"--cacert={pki.file(own)}", f"--cert={pki.file(own)}", f"--key={own.key.path}"]
    commands = [*([*server, f"--{flag}={huge}"] for flag in ("config-file", "cert-file", "key-file", "trusted-ca-file")),
                *([*ctl, f"--{flag}={huge}", "get", "k"] for flag in ("cacert", "cert", "key")), [*ctl, "put", "k"]]
    for command in commands:
        with open(huge, "rb") as stdin:
            result = subprocess.run(["prlimit", "--as=1500000000", *command], stdin=stdin, capture_output=True, text=True, timeout=120)
        assert result.returncode > 0 and re.search(r"larger than the limit of \d+ MiB", result.stderr), (command[-3:], result)


def test_a_configuration_file_may_be_a_pipe(tmp_path):
    os.mkfifo(pipe := tmp_path / "config")
    writer = threading.Thread(target=pipe.write_text, args=["initial-cluster-state: piped\n"], daemon=True)
    writer.start()
    assert "piped" in subprocess.run([ENGRAM, f"--config-file={pipe}"], capture_output=True, text=True, timeout=120).stderr


@pytest.mark.slow
def test_a_pipe_without_a_writer_is_refused(tmp_path):
    os.mkfifo(pipe := tmp_path / "config")
    assert "nothing wrote to this pipe" in subprocess.run([ENGRAM, f"--config-file={pipe}"], capture_output=True, text=True, timeout=120).stderr
