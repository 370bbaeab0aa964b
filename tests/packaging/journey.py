"""What every kind of package must be able to do: serve, back up, restore and run a drill."""
import json
import subprocess
import sys

from engram_testing import ROOT, free_ports
from machine import Machine, Process, fetch


def serve(machine, data_dir):
    """Starts a member and returns its client URL. The example configurations then lead to this member."""
    client, peer = (f"http://127.0.0.1:{port}" for port in free_ports(2))
    server = machine.start("engram", "--data-dir", data_dir, "--listen-client-urls", client, "--advertise-client-urls", client,
                           "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", f"default={peer}")
    server.wait_until("the member is ready", lambda: fetch(f"{client}/readyz"))
    machine.ports["127.0.0.1:2379"] = int(client.rpartition(":")[2])
    return client


def engramctl(machine, endpoint, *words):
    return machine.run("engramctl", "--endpoints", endpoint, "--dial-timeout=60s", "--command-timeout=60s", *words)


def configure_keeper(machine, example, run=None):
    """Installs an example of deploy/keeper as the configuration, with keys made as its comments say."""
    run = run or machine.run
    machine.path("/etc/engram-keeper").mkdir(parents=True, exist_ok=True)
    run("engram-keeper", "keys", "generate", "--identity", "/etc/engram-keeper/identity", "--signing", "/etc/engram-keeper/sign")
    run("engram-keeper", "keys", "generate", "--identity", "/etc/engram-keeper/recovery")
    text = (ROOT / "deploy/keeper" / example).read_text()
    for placeholder, identity in {"REPLACE-BY-THE-DAILY-KEY": "identity", "REPLACE-BY-THE-RECOVERY-KEY": "recovery"}.items():
        text = text.replace(placeholder, machine.path(f"/etc/engram-keeper/{identity}").read_text().split("# public key: ")[1].split()[0])
    machine.write("/etc/engram-keeper/keeper.yaml", machine.localise(text + "listen: 127.0.0.1:9380\n"))


def back_up_restore_and_drill(machine):
    """With the four programs on the machine's PATH."""
    endpoint = serve(machine, "/var/lib/original")
    value = "written before the backup"
    engramctl(machine, endpoint, "put", "key", value)

    engramctl(machine, endpoint, "snapshot", "save", "/var/lib/snapshot.db")
    machine.run("engramutl", "snapshot", "restore", "/var/lib/snapshot.db", "--data-dir", "/var/lib/from-snapshot")

    machine.path("/var/backups/etcd").mkdir(parents=True)
    configure_keeper(machine, "dev.yaml")
    machine.run("engram-keeper", "backup")
    assert json.loads(machine.run("engram-keeper", "drill", "run", "-o", "json"))["passed"] is True
    machine.run("engram-keeper", "restore", "--to", "latest", "--data-dir", "/var/lib/from-keeper")

    for data_dir in ("/var/lib/from-snapshot", "/var/lib/from-keeper"):
        assert engramctl(machine, serve(machine, data_dir), "get", "key", "--print-value-only") == value + "\n"
    return endpoint


def resolve_names_by_dns(machine: Machine) -> None:
    """Moves the machine to a network of its own, whose name server fails in the end."""
    names = Process(["unshare", "--net", sys.executable, ROOT / "tests/packaging/name_server.py"], machine.root.with_suffix(".dns"))
    machine.processes.append(names)
    names.wait_until("it listens", lambda: "listening" in names.log.read_text())
    machine.network = ["nsenter", "--net", f"--target={names.popen.pid}"]
    machine.write("/etc/resolv.conf", "nameserver 127.0.0.1\nsearch test\n")
    machine.write("/etc/hosts", "")

    # It starts only if both peer URLs resolve to the same address.
    server = machine.start("engram", "--data-dir=/var/lib/named", "--initial-advertise-peer-urls=http://127.0.0.1:2380",
                           "--initial-cluster=default=http://member:2380")
    server.wait_until("the member is ready", lambda: "ready to serve client requests" in server.log.read_text())
    for endpoint in ("member:2379", "localhost:2379"):
        assert engramctl(machine, endpoint, "put", "key", "value") == "OK\n"

    machine.write("/etc/resolv.conf", "nameserver 127.0.0.2\nnameserver 127.0.0.1\n")
    assert engramctl(machine, "member.test:2379", "put", "key", "value") == "OK\n"
    machine.run("engramctl", "--endpoints=member.test:2379,member.test.:2379", "--command-timeout=4s", "endpoint", "status")
    # The first calls give up, and the last has the answer of their lookup.
    impatient = machine.command(["engramctl", f"--endpoints={','.join(['member.test:2379'] * 4)}", "--command-timeout=1s", "endpoint", "status"])
    assert "member.test:2379, " in subprocess.run(impatient, capture_output=True, text=True, timeout=300).stdout

    machine.write("/etc/resolv.conf", "nameserver 127.0.0.2\noptions timeout:30 attempts:5\n")
    machine.write("/etc/hosts", "127.0.1.1 listed\n127.0.0.1 listed\n")
    silent = ",".join(f"gone{number}.test:2379" for number in range(8))
    for endpoints in ("listed:2379", f"{silent},listed:2379", f"{silent},127.0.0.1:2379"):
        assert engramctl(machine, endpoints, "put", "key", "value") == "OK\n"
