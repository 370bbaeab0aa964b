"""Hosts for `engram-keeper recover` without Kubernetes: real members and keepers, and stand-ins for ssh, the kubelet and systemd.

Each host has its own root file system and processes. All share this machine's loopback device, as 127.77.0.NUMBER."""
import contextlib
import json
import os
import shlex
import shutil
import signal
import subprocess
from pathlib import Path

import rig
from engram_testing import BIN, Skipped, free_port, wait_for

from harness.lab.hosts import start_init
from harness.programs import server_program

HERE = Path(__file__).resolve().parent
PKI, MANIFESTS, KEEPER = "/etc/kubernetes/pki/etcd", "/etc/kubernetes/manifests", "/etc/engram-keeper"
NEW_KEY = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "90")


def pod(*command):
    return json.dumps({"apiVersion": "v1", "kind": "Pod", "spec": {"containers": [{"name": "main", "command": command}]}})


def new_authority(folder):
    folder.mkdir(parents=True, exist_ok=True)
    subprocess.run(["openssl", "req", "-x509", *NEW_KEY, "-keyout", "ca.key", "-out", "ca.crt", "-subj", "/CN=etcd-ca",
                    "-addext", "keyUsage=keyCertSign,cRLSign"], cwd=folder, check=True, capture_output=True)


def issue(authority, folder, address):
    """Copies the CA into `folder`, and makes server.crt and server.key there."""
    shutil.copytree(authority, folder, dirs_exist_ok=True)
    subprocess.run(["openssl", "req", "-x509", *NEW_KEY, "-keyout", "server.key", "-out", "server.crt", "-subj", "/CN=member", "-CA", "ca.crt",
                    "-CAkey", "ca.key", "-addext", f"subjectAltName=IP:{address},IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE"],
                   cwd=folder, check=True, capture_output=True)


class Host:
    def __init__(self, plane, number, name):
        self.plane, self.number, self.name = plane, number, name
        self.address = self.destination = f"127.77.0.{number}"
        self.disk = plane.folder / "disks" / str(number)
        self.data_dir = "/var/lib/engram" if plane.units else "/var/lib/etcd"
        self.client_url, self.peer_url = (f"https://{self.address}:{free_port()}" for _ in range(2))
        self.process = None

    def start(self):
        self.process, self.pid = start_init(["unshare", "--mount", "--pid", "--uts", "--fork", "--kill-child", HERE / "boot", self.plane.folder,
                                             str(self.number), f"host{self.number}"], depth=1)
        (self.plane.folder / "up" / self.destination).write_text(f"{self.pid}\n")
        return self

    def stop(self):
        """A power cut."""
        if self.process:
            (self.plane.folder / "up" / self.destination).unlink(missing_ok=True)
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, signal.SIGKILL)
            self.process.communicate()
        self.process = None

    def wipe(self, path="/"):
        """Loses a folder, or the whole disk, in a power cut."""
        self.stop()
        shutil.rmtree(self.path(path))
        return self

    def path(self, path):
        return self.disk / path.lstrip("/")

    def write(self, path, text):
        self.path(path).parent.mkdir(parents=True, exist_ok=True)
        self.path(path).with_name(".new").write_text(text)
        self.path(path).with_name(".new").replace(self.path(path))

    def run(self, script):
        return subprocess.run([HERE / "ssh", self.plane.folder, self.destination, script], stdin=subprocess.DEVNULL, capture_output=True, text=True,
                              timeout=400)

    def sh(self, script):
        done = self.run(script)
        assert done.returncode == 0, done
        return done.stdout

    def ctl(self, *words, parse=json.loads):
        """What engramctl prints as JSON; None if it fails."""
        pki = self.plane.folder / "disks/client"
        done = subprocess.run([f"{BIN}/engramctl", f"--endpoints={self.client_url}", f"--cacert={pki}/ca.crt", f"--cert={pki}/server.crt",
                               f"--key={pki}/server.key", "--command-timeout=20s", "-w", "json", *words], capture_output=True, text=True)
        return parse(done.stdout) if done.returncode == 0 else None

    def raise_alarm(self, alarm):
        """In the name of this host's member."""
        pki = self.plane.folder / "disks/client"
        member = wait_for("its status", lambda: self.ctl("endpoint", "status"))[0]["Status"]["header"]["member_id"]
        command = ["curl", "-fsS", "--noproxy", "*", "--cacert", pki / "ca.crt", "--cert", pki / "server.crt", "--key", pki / "server.key",
                   "-d", json.dumps({"action": "ACTIVATE", "memberID": str(member), "alarm": alarm}), f"{self.client_url}/v3/maintenance/alarm"]
        wait_for("the alarm", lambda: subprocess.run(command, capture_output=True).returncode == 0)

    def member_process(self):
        """Its id inside the host; empty if there is none."""
        return self.run("grep -lx -e etcd -e engram /proc/[0-9]*/comm").stdout

    def old_data(self):
        return sorted(self.path(self.data_dir).glob("before-*/member*/snap/db"))

    def set_up_member(self, peers, more_flags):
        self.plane.issue(self.path(PKI), self.address)
        tls = {f"{side}{flag}": f"{PKI}/{file}" for side in ("", "peer-")
               for flag, file in (("cert-file", "server.crt"), ("key-file", "server.key"), ("trusted-ca-file", "ca.crt"))}
        flags = {"name": self.name, "data-dir": self.data_dir, "listen-client-urls": self.client_url, "advertise-client-urls": self.client_url,
                 "listen-peer-urls": self.peer_url, "initial-advertise-peer-urls": self.peer_url, "client-cert-auth": "true",
                 "initial-cluster": ",".join(f"{host.name}={host.peer_url}" for host in (*peers, self)), "strict-reconfig-check": "false",
                 "initial-cluster-state": "existing" if peers else "new", **tls, **more_flags}
        if not self.plane.units:
            return self.write(f"{MANIFESTS}/etcd.yaml", pod("etcd", *(f"--{flag}={value}" for flag, value in flags.items())))
        self.write("/etc/engram/engram.env", "".join(f'ETCD_{flag.upper().replace("-", "_")}="{value}"\n' for flag, value in flags.items()))
        self.sh(f"install -d -o engram -g engram {self.data_dir}; chown -R engram {PKI}; systemctl enable engram; systemctl start engram")

    def set_up_keeper(self):
        keys, tls = self.plane.keys, {"ca_file": f"{PKI}/ca.crt", "cert_file": f"{PKI}/server.crt", "key_file": f"{PKI}/server.key"}
        self.path(KEEPER).mkdir(parents=True)
        shutil.copy(keys.sign, self.path(f"{KEEPER}/signing.key"))
        shutil.copy(keys.identity, self.path(f"{KEEPER}/identity"))
        paths = ["/etc/kubernetes", f"{KEEPER}/keeper.yaml", *(["/etc/engram/engram.env"] if self.plane.units else [])]
        self.write(f"{KEEPER}/keeper.yaml", json.dumps({
            "state_dir": "/var/lib/engram-keeper", "listen": f"{self.address}:{free_port()}", "signing_key_file": f"{KEEPER}/signing.key",
            "stores": [{"name": "store", "type": "file", "path": "/mnt/backups"}],
            "encryption": {"recipients": keys.recipients, "identity_file": f"{KEEPER}/identity"},
            "clusters": [{"name": "prod", "endpoints": [host.client_url for host in self.plane.members], "policy": "critical", "tls": tls,
                          "bundle": {"paths": paths}, "drill": {"every": "never"}, "verify": {"every": "never"}}]}))


class Plane(contextlib.AbstractContextManager):
    """`members` are the hosts of a cluster that was grown from one, as kubeadm does it. This process has only the store and what is kept offline.

    `bare` hosts have no keeper until a job brings them the files of release.py."""

    def __init__(self, folder, server="engram", units=False, bare=False):
        if os.geteuid() != 0 or subprocess.run(["unshare", "--mount", "--pid", "--uts", "--fork", "true"], capture_output=True).returncode:
            raise Skipped("these hosts need root and namespaces")
        self.folder, self.units, self.hosts, self.members = folder, units, [], []
        for name in ("bin", "store", "up"):
            (folder / name).mkdir(parents=True)
        if bare:
            (folder / "bare").touch()
        programs = {"etcd": server_program(server), **{name: f"{BIN}/{name}" for name in ("engram", "engramctl", "engram-keeper")}}
        for name, program in programs.items():
            (folder / "bin" / name).symlink_to(Path(program).resolve())
        new_authority(folder / "ca")
        self.issue(folder / "disks/client", "127.0.0.1")
        self.keys = rig.Keeper(folder / "keys", [])
        self.signers = [self.keys.signer]

    def __exit__(self, failure, *_):
        for host in self.hosts:
            host.stop()
            for log in host.path("/var/log").glob("*.log") if failure else ():
                print(f"--- {log}", *log.read_text(errors="replace").splitlines()[-15:], sep="\n")

    def issue(self, folder, address):
        issue(self.folder / "ca", folder, address)

    def new_host(self, name=""):
        self.hosts.append(Host(self, len(self.hosts) + 1, name))
        return self.hosts[-1].start()

    def create(self, names=("m1", "m2", "m3"), keeper_pods=False, keepers=True, **flags):
        for name in names:
            host = self.new_host(name)
            if self.members:
                wait_for("a new member", lambda host=host: self.members[0].ctl("member", "add", host.name, f"--peer-urls={host.peer_url}"))
            host.set_up_member(self.members, {flag.replace("_", "-"): value for flag, value in flags.items()})
            self.members.append(host)
            wait_for(f"{name} to serve", lambda host=host: host.ctl("get", "/"), seconds=120)
        for host in self.members if keepers else ():
            host.set_up_keeper()
            if keeper_pods:
                host.write(f"{MANIFESTS}/engram-keeper.yaml", pod("engram-keeper", f"--config={KEEPER}/keeper.yaml", "run"))
            host.sh("engram-keeper bundle take")
        return self

    def put(self, key):
        return wait_for(f"a put of {key}", lambda: self.members[0].ctl("put", key, "x"))["header"]["revision"]

    def reports(self):
        """Those of recoveries and checks that the store has."""
        return [path for path in self.folder.glob("store/prod=recoveries/*.json") if not path.name.endswith("-begun.json")]

    def back_up(self):
        self.members[0].sh("engram-keeper backup")

    def ssh_flag(self):
        return f"--ssh={shlex.join([str(HERE / 'ssh'), str(self.folder)])}"

    def command(self, *words):
        signers = [f"--trusted-signer={signer}" for signer in self.signers]
        return [f"{BIN}/engram-keeper", "recover", f"--store={self.folder}/store", f"--identity={self.keys.recovery}", *signers,
                self.ssh_flag(), *map(str, words)]

    def start_recover(self, *words):
        return subprocess.Popen(self.command(*words), env={**os.environ, "TMPDIR": str(self.folder)}, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                                stderr=subprocess.PIPE, text=True)

    def run(self, *words):
        with self.start_recover(*words) as process:
            out, err = process.communicate()
        print(words, out, err, sep="\n")
        return subprocess.CompletedProcess(words, process.returncode, out, err)

    def recover(self, *words):
        """The report of a recovery that succeeds."""
        done = self.run("--yes", "-o", "json", *words)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    def refusal(self, status, *words):
        """The one line with which a recovery fails."""
        done = self.run("--yes", *words)
        (line,) = (line for line in done.stderr.splitlines() if not line.startswith(("note: ", "warning: ")))
        assert done.returncode == status, done
        return line

    @contextlib.contextmanager
    def hook(self, script):
        """A shell script that runs before each ssh command, with the destination in $1 and the command in $2."""
        (self.folder / "hook").write_text(script)
        try:
            yield
        finally:
            (self.folder / "hook").unlink()
