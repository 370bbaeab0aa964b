"""A folder used as the root of another machine, and stand-ins for systemd and the kubelet that start the shipped files in it.

Every command gets a mount namespace of its own, so nothing stays mounted. The network is the host's: addresses are moved to free loopback ports."""
import contextlib
import json
import os
import re
import shlex
import signal
import socket
import subprocess
import urllib.request

import yaml
from engram_testing import ROOT, free_port, wait_for
from rig import spawn

BUILD = ROOT / "build/release"
VERSION = re.search(r"^project\(engram VERSION (\S+)", (ROOT / "CMakeLists.txt").read_text(), re.M)[1]
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
DEVICES = ["null", "zero", "random", "urandom"]
PATIENCE_SECONDS = 300


def run(*command, **options):
    """Runs a command on this machine and returns its standard output."""
    done = subprocess.run([str(word) for word in command], stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=1800, **options)
    assert done.returncode == 0, f"exit status {done.returncode} from {command[-6:]}:\n{done.stdout[-3000:]}\n{done.stderr[-3000:]}"
    return done.stdout


def fetch(url):
    """The body of a successful GET, or None."""
    with contextlib.suppress(OSError), urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=30) as response:
        return response.read().decode() or "empty"
    return None


def blocks_of(page, heading):
    """The `bash` blocks of one section of a manual page. They change the machine that they run on, so they are for a Machine only."""
    section = (ROOT / page).read_text().split(f"# {heading}\n")[1].split("\n## ")[0]
    return re.findall(r"^```bash\n(.*?)^```", section, re.M | re.S)


class Process:
    def __init__(self, command, log):
        self.log = log
        with log.open("wb") as out:
            self.popen = spawn(command, stdin=subprocess.DEVNULL, stdout=out, stderr=out)

    def wait_until(self, what, condition, seconds=PATIENCE_SECONDS):
        def alive_and_done():
            assert self.popen.poll() is None, f"exit status {self.popen.returncode} before {what}"
            return condition()
        try:
            return wait_for(what, alive_and_done, seconds)
        except AssertionError as failure:
            failure.add_note(self.log.read_text()[-6000:])  # the machine is deleted with the test
            raise

    def stop(self, how=signal.SIGTERM):
        self.popen.send_signal(how)
        return self.popen.wait(PATIENCE_SECONDS)


class Machine:
    def __init__(self, root):
        self.root = root
        self.root.mkdir(mode=0o755)
        self.processes = []
        self.units = {}  # the newest process of each
        self.ports = {}
        self.network = []  # the command that enters its network namespace, if it has one
        self.env = {"PATH": PATH, "DEBIAN_FRONTEND": "noninteractive"}

    def shut_down(self):
        for process in self.processes:
            process.stop(signal.SIGKILL)

    def path(self, inside):
        return self.root / str(inside).lstrip("/")

    def write(self, inside, text):
        self.path(inside).parent.mkdir(parents=True, exist_ok=True)
        self.path(inside).write_text(text)

    def port(self, address, shared=None):
        """The free port that stands for an address. Loopback addresses are this machine's own; the others are the same on all that have `shared`."""
        ports = self.ports if shared is None or address.startswith("127.") else shared
        if address not in ports:
            ports[address] = free_port()
        return ports[address]

    def localise(self, text, shared=None):
        return re.sub(r"\b\d+\.\d+\.\d+\.\d+:(?:2379|238[01]|9380)\b", lambda found: f"127.0.0.1:{self.port(found[0], shared)}", text)

    def command(self, words, env=None, root=None, binds=(), read_only=False, capabilities=None):
        """The command line that runs `words` in this root, or in the image `root`. `binds` are (source, path inside, read-only)."""
        target = self.root.with_name(self.root.name + "-mounted")
        target.mkdir(exist_ok=True)
        root = root or self.root
        binds = [*((f"/dev/{name}", f"/dev/{name}", False) for name in DEVICES), *binds]
        for source, inside, _ in binds:
            point = root / inside.lstrip("/")
            if not point.exists():
                (point if os.path.isdir(source) else point.parent).mkdir(parents=True, exist_ok=True)
                point.touch()
        (root / "proc").mkdir(exist_ok=True)

        steps = [["mount", "--bind", *(["--read-only"] if read_only else []), root, target], ["mount", "-t", "proc", "proc", target / "proc"]]
        steps += [["mount", "--bind", *(["--read-only"] if fixed else []), source, f"{target}{inside}"] for source, inside, fixed in binds]
        drop = [] if capabilities is None else ["setpriv", "--no-new-privs", "--bounding-set=" + ",".join(["-all", "+sys_chroot", *capabilities])]
        variables = [f"{name}={value}" for name, value in (self.env if env is None else env).items()]
        steps.append(["exec", *drop, "env", "-i", *variables, "/usr/sbin/chroot", target, *words])
        return [*self.network, "unshare", "--mount", "sh", "-ec", "\n".join(shlex.join(map(str, step)) for step in steps)]

    def run(self, *words, **how):
        return run(*self.command(words, **how))

    def shell(self, script):
        return self.run("/bin/sh", "-ec", self.localise(script))

    def start(self, *words, **how):
        self.processes.append(Process(self.command(words, **how), self.root.with_name(f"{self.root.name}-{len(self.processes)}.log")))
        return self.processes[-1]

    def keeper_metric(self, name):
        """The value that the keeper on this machine reports, as text, or None."""
        found = re.search(rf"^{name}\{{.*\}} (.*)$", fetch(self.localise("http://127.0.0.1:9380/metrics")) or "", re.M)
        return found and found[1]

    def is_protected(self):
        return self.keeper_metric("engram_keeper_protected") == "1"

    def backs_up(self):
        """Also true with the store on the member's disk, which is not protected."""
        return self.keeper_metric("engram_keeper_backing_up") == "1"

    def start_unit(self, name):
        """Starts a unit with its user, capabilities, settings and read-only file system. Of its sandbox, the seccomp filters are not applied."""
        file = next(path for folder in ("/etc", "/usr/lib") if (path := self.path(f"{folder}/systemd/system/{name}.service")).exists())
        unit = dict(re.findall(r"^(\w+)=(.*)$", file.read_text(), re.M))
        assert unit["ProtectSystem"] == "strict"
        env = {"PATH": PATH} | dict(setting.split("=", 1) for setting in " ".join(re.findall(r"^Environment=(.*)", file.read_text(), re.M)).split())
        if "EnvironmentFile" in unit:
            env |= dict(re.findall(r"^(\w+)=(.*)$", self.localise(self.path(unit["EnvironmentFile"]).read_text()), re.M))

        states = [f"/var/lib/{folder}" for folder in unit["StateDirectory"].split()]
        for state in states:
            self.shell(f"mkdir -p {state}; [ $(stat -c %U {state}) = {unit['User']} ] || chown -R {unit['User']}:{unit['Group']} {state}")
        writable = [path.lstrip("-") for path in unit["ReadWritePaths"].split() if path[0] != "-" or self.path(path[1:]).exists()]
        capabilities = ",".join(["-all", *(f"+{name[4:].lower()}" for name in unit.get("AmbientCapabilities", "").split())])
        user = ["setpriv", "--no-new-privs", f"--reuid={unit['User']}", f"--regid={unit['Group']}", "--clear-groups", f"--inh-caps={capabilities}",
                f"--ambient-caps={capabilities}", f"--bounding-set={capabilities}"]

        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as notify:
            notify.bind("")  # an abstract name that the kernel chooses
            if unit["Type"] == "notify":
                env["NOTIFY_SOCKET"] = "@" + notify.getsockname()[1:].decode()
            process = self.start(*user, *shlex.split(unit["ExecStart"]), env=env, read_only=True,
                                 binds=[(self.path(path), path, False) for path in dict.fromkeys([*writable, *states, "/tmp"])])

            def notified():
                with contextlib.suppress(BlockingIOError):
                    return b"READY=1" in notify.recv(1024)
            if unit["Type"] == "notify":
                process.wait_until(f"{name} notified systemd", notified)
        self.units[name] = process
        return process


class Pod:
    """The one container of a static pod, started on `node` from an unpacked image. `shared` maps the cluster's addresses to ports."""

    def __init__(self, node, manifest, image, shared=None):
        spec = yaml.safe_load(node.localise(manifest, shared))["spec"]
        assert spec["hostNetwork"]
        (self.container,) = spec["containers"]
        self.node = node

        sources = {}
        for volume in spec["volumes"]:
            host = volume.get("hostPath", {"path": f"/var/lib/kubelet/{volume['name']}", "type": "DirectoryOrCreate"})
            sources[volume["name"]] = node.path(host["path"])
            if host["type"] == "DirectoryOrCreate":
                sources[volume["name"]].mkdir(parents=True, exist_ok=True)
            assert sources[volume["name"]].is_dir(), f"the kubelet would wait for {host['path']}"

        security = self.container.get("securityContext", {})
        self.how = {
            "root": image / "rootfs",
            "env": dict(entry.split("=", 1) for entry in json.loads((image / "config.json").read_text())["process"]["env"])
            | {variable["name"]: variable["value"] for variable in self.container.get("env", [])},
            "binds": [(sources[mount["name"]], mount["mountPath"], mount.get("readOnly", False)) for mount in self.container["volumeMounts"]],
            "read_only": True,  # whatever the pod says, because tests share the image
            "capabilities": [f"+{name.lower()}" for name in security["capabilities"]["add"]] if "capabilities" in security else None,
        }
        self.process = node.start(*self.container["command"], **self.how)

    def wait_for_probes(self):
        named = {port["name"]: port["containerPort"] for port in self.container.get("ports", [])}
        probes = [probe["httpGet"] for name, probe in self.container.items() if name.endswith("Probe")]
        assert probes
        for probe in probes:
            url = self.node.localise(f"http://{probe['host']}:{named.get(probe['port'], probe['port'])}{probe['path']}")
            self.process.wait_until(url, lambda url=url: fetch(url))
        return self

    def exec(self, *words):
        return self.node.run(*words, **self.how)
