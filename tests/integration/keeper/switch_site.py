"""Hosts with real members and keepers for `engram-keeper switch`, a writer, and the command as an operator runs it."""
import contextlib
import gzip
import http.client
import itertools
import json
import os
import re
import ssl
import subprocess
import threading
from base64 import b64encode
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import rig
from engram_testing import BIN, wait_for
from harness.lab.images import ARCHITECTURE, oci_archive, tar_of
from harness.newer_build import make_newer, newer_version, version
from harness.ssh_hosts import MANIFESTS, PKI, Plane

MANIFEST = f"{MANIFESTS}/etcd.yaml"
ETCD_IMAGE = "registry.example/etcd:3.6.5-0"
ETCD, ENGRAM = "etcd 3.6.5", "Engram {}"


def launcher(program):
    return f'#!/bin/sh\nexec {program} "$@"\n'


class Site(contextlib.AbstractContextManager):
    """Three members: static pods on etcd 3.6, or Engram under its unit. The hosts have `shared` at the same path."""

    def __init__(self, folder, units=False, names=("m1", "m2", "m3")):
        self.folder, self.shared = folder / "operator", folder / "shared"
        self.folder.mkdir()
        self.shared.mkdir()
        self.plane = plane = Plane(folder / "hosts", units=units)
        (plane.folder / "shared").symlink_to(self.shared)
        (plane.folder / "bin/etcd").unlink()
        (plane.folder / "bin/etcd").symlink_to(rig.program("etcd-kubeadm", "etcd"))
        self.hosts = plane.members
        self.names = names

    def __enter__(self):
        with contextlib.ExitStack() as stack:
            plane = stack.enter_context(self.plane)
            plane.create(self.names)
            self.publish(ETCD_IMAGE, launcher("/opt/bin/etcd"))
            for host in self.hosts:
                (self.install_unit if plane.units else self.name_image)(host)
                host.sh("systemctl enable engram-keeper; systemctl start engram-keeper")
            plane.back_up()
            self.stack = stack.pop_all()
        return self

    def __exit__(self, *failure):
        return self.stack.__exit__(*failure)

    def name_image(self, host):
        """Gives its manifest what kubeadm's has."""
        pod, before = json.loads(host.path(MANIFEST).read_text()), host.member_process()
        pod["metadata"] = {"name": "etcd", "namespace": "kube-system"}
        pod["spec"]["containers"][0] |= {"image": ETCD_IMAGE, "volumeMounts": [{"name": "certificates", "mountPath": PKI}]}
        pod["spec"]["volumes"] = [{"name": "certificates", "hostPath": {"path": PKI}}]
        host.sh(f"ctr images pull {ETCD_IMAGE}")
        host.write(MANIFEST, json.dumps(pod))
        wait_for("a new process", lambda: host.member_process() not in ("", before) and host.ctl("get", "/"))

    @staticmethod
    def install_unit(host):
        """As from the tarball."""
        host.write("/etc/systemd/system/engram.service", "[Service]\nExecStart=/usr/local/bin/engram\n")
        host.sh("mkdir -p /opt/engram/bin; ln -s /opt/bin/engram* /opt/engram/bin; ln -s /opt/engram/bin/* /usr/local/bin")

    def image(self, name, script):
        (self.shared / "program").write_text(script)
        return oci_archive([name], {"/usr/local/bin/etcd": self.shared / "program"}, {})

    def publish(self, name, script):
        """In the hosts' registry."""
        (self.plane.folder / "store/.registry").mkdir(exist_ok=True)
        (self.plane.folder / "store/.registry" / name.replace("/", "_")).write_bytes(self.image(name, script))
        return name

    def download(self, newer=False, server=None, architecture=ARCHITECTURE):
        """Puts a release's files into the operator's folder. `server` is a script in place of its server."""
        release, programs = (newer_version(), self.shared) if newer else (version(), Path("/opt/bin"))
        for name in ("engram", "engram-keeper") if newer else ():
            if not (programs / name).exists():
                make_newer(f"{BIN}/{name}", programs / name)
        scripts = {name: launcher(programs / name) for name in ("engram", "engram-keeper")}
        scripts["engram"] = server or scripts["engram"]
        stem = f"engram-{release}-linux-{architecture}"
        for old in self.folder.glob("engram-*-linux-*"):
            old.unlink()
        (self.folder / f"{stem}.tar.gz").write_bytes(gzip.compress(tar_of({f"{stem}/bin/{name}": text.encode() for name, text in scripts.items()}), mtime=0))
        (self.folder / f"{stem}-oci.tar").write_bytes(self.image(f"localhost/engram/etcd:3.7.3-engram.{release}", scripts["engram"]))
        return ENGRAM.format(release)

    def start(self, *words, yes=True, stdin=subprocess.DEVNULL):
        command = ["switch" if word == "recover" else word for word in self.plane.command("--timeout=2m", *words)]
        return subprocess.Popen([*command, *["--yes"] * yes], cwd=self.folder, env={**os.environ, "TMPDIR": str(self.folder)}, stdin=stdin,
                                stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)

    def run(self, *words, **options):
        with self.start(*words, **options) as process:
            out, err = process.communicate()
        print("$ switch", *words, "\n" + out + err)
        return subprocess.CompletedProcess(words, process.returncode, out, err)

    def switch(self, *words):
        done = self.run(*words)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def failure(self, status, *words, **options):
        done = self.run(*words, **options)
        (line,) = (line for line in done.stderr.splitlines() if not line.startswith(("note: ", "warning: ")))
        assert done.returncode == status, done
        return line

    def refusal(self, status, *words, **options):
        """The one line with which it fails, having touched no member."""
        def state():
            return [(host.member_process(), self.definition(host)) for host in self.hosts if host.process]

        before = state()
        line = self.failure(status, *words, **options)
        assert state() == before
        return line

    def kill_at(self, pattern, *words, after="*"):
        """Kills it before the first command for a host that has this text, once one has had `after`."""
        pid, armed = self.folder / "pid", self.folder / "armed"
        armed.unlink(missing_ok=True)
        hook = f"""[ ! -e {armed} ] || case $2 in *{pattern}*) kill -KILL "$(cat {pid})"; exit 255 ;; esac
                   case $2 in *{after}*) : >{armed} ;; esac"""
        with self.plane.hook(hook), self.start(*words) as process:
            pid.write_text(str(process.pid))
            out, err = process.communicate()
        print("$ switch", *words, f"# killed at {pattern}\n{out}{err}")
        assert process.returncode == -9

    def definition(self, host):
        return host.run(f"cat {MANIFEST} /etc/systemd/system/engram.service.d/*.conf; readlink -f /usr/local/bin/engram").stdout

    def connect(self, host, seconds):
        pki = self.plane.folder / "disks/client"
        tls = ssl.create_default_context(cafile=pki / "ca.crt")
        tls.load_cert_chain(pki / "server.crt", pki / "server.key")
        return http.client.HTTPSConnection(host.client_url.removeprefix("https://"), timeout=seconds, context=tls)

    def servers(self):
        """What each member runs, by its own word."""
        def server(host):
            with contextlib.suppress(OSError, http.client.HTTPException), contextlib.closing(self.connect(host, 20)) as connection:
                connection.request("GET", "/metrics")
                page = connection.getresponse().read().decode()
                engram = re.search(r'^engram_version{version="(.*)"', page, re.M)
                return ENGRAM.format(engram[1]) if engram else "etcd " + re.search(r'^etcd_server_version{server_version="(.*)"', page, re.M)[1]

        return [server(host) for host in self.hosts]

    def status(self, host):
        return host.ctl("endpoint", "status")[0]["Status"]

    @contextlib.contextmanager
    def writing(self):
        """Writes through each member in turn. At the end each member has all that was acknowledged, and some member has taken a write in every turn."""
        def put(connection, key):
            """Returns the error, if any."""
            try:
                connection.request("POST", "/v3/kv/put", json.dumps({"key": key}))
                if "header" not in (answer := json.load(connection.getresponse())):
                    return answer
                acknowledged.add(key)
            except (OSError, http.client.HTTPException, ValueError) as error:
                connection.close()
                return error

        def write():
            connections = {host: self.connect(host, 30) for host in self.hosts}
            for turn in itertools.count():
                errors = []
                for host, connection in connections.items():
                    # After a broken pipe, Python's ssl reports it again for the thread's other connections.
                    with ThreadPoolExecutor(1) as own_thread:
                        errors.append(own_thread.submit(put, connection, b64encode(f"/writer/{turn}/{host.name}".encode()).decode()).result())
                if all(errors):
                    outages.append((turn, errors))
                if stopping.wait(0.2):
                    return

        acknowledged, outages, stopping = set(), [], threading.Event()
        thread = threading.Thread(target=write, daemon=True)
        thread.start()
        try:
            yield
        finally:
            stopping.set()
            thread.join()
        assert acknowledged and not outages, f"no member took a write in these turns: {outages}"
        for host in self.hosts:
            assert acknowledged <= {pair["key"] for pair in host.ctl("get", "--prefix", "--keys-only", "/writer/")["kvs"]}
