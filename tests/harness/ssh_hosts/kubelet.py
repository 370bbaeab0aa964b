"""Stands in for the kubelet and for systemd: runs the commands of the static pods, and Engram's units, and restarts them when they end."""
import contextlib
import json
import os
import re
import subprocess
import time
from pathlib import Path

RESTART_SECONDS = 1
UNIT_FAILURES_MAX = 5  # as the StartLimitBurst of the unit of 0.1.0
START_UNIT = "program=$(systemctl cat engram | sed -n s/^ExecStart=//p | tail -n 1); set -a; . /etc/engram/engram.env; exec ${program:-engram}"
UNIT = ("setpriv", "--reuid=engram", "--regid=engram", "--clear-groups", "sh", "-c", START_UNIT)
IMAGES = "/var/lib/containerd/.roots"
UNITS = {"engram": UNIT, "engram-keeper": ("engram-keeper", "run")}


def keeper_pod(text):
    """As `init` writes it, or a job rewrites it. It starts only if `ctr` has its image."""
    image = re.search(r'image: "?([^"\s]+)', text)[1]
    words = re.findall(r'- "?([^"\s]+)', re.search(r"command:\n((?: +- .*\n)+)", text)[1])
    return {tuple(words)} if Path("/var/lib/containerd", image.replace("/", "_")).exists() else set()


def json_pod(text):
    """With an image, it runs that image's program."""
    container = json.loads(text)["spec"]["containers"][0]
    program, *arguments = container["command"]
    if "image" in container:
        program = f"{IMAGES}/{container['image'].replace('/', '_')}/usr/local/bin/{program}"
    return (program, *arguments)


def open_log(command):
    """An image's program gets a new file at each start, where and as the kubelet has it."""
    if not command[0].startswith(IMAGES):
        return open(f"/var/log/{command[0]}.log", "ab")
    folder = Path(f"/var/log/pods/kube-system_etcd-host_{abs(hash(command))}/main")
    folder.mkdir(parents=True, exist_ok=True)
    with open(folder / f"{len(os.listdir(folder))}.log", "wb") as log:
        return subprocess.Popen(["sed", "-u", "s/^/- stderr F /"], stdin=subprocess.PIPE, stdout=log).stdin


def pods():
    commands = set()
    for manifest in Path("/etc/kubernetes/manifests").glob("[!.]*"):
        with contextlib.suppress(FileNotFoundError):
            text = manifest.read_text()  # JSON, or YAML in kubeadm's layout
            if "\nkind: Pod" in text and "engram-keeper" in text:
                commands |= keeper_pod(text)
                continue
            commands.add(json_pod(text) if text.startswith("{") else tuple(re.findall(r"^    - (.*)", text, re.M)))
    return commands


def main():
    # A member that replaces itself would race with `recover`. A flag or engram.env turns autopilot on.
    os.environ["ETCD_ENGRAM_AUTOPILOT"] = "false"
    Path("/run/kubelet.active").touch()
    for unit in UNITS:
        if Path(f"/etc/{unit}.enabled").exists():
            Path(f"/run/{unit}.active").touch()
    print("ready", flush=True)
    running, started, wanted, failures = {}, {}, set(), 0
    os.set_blocking(0, False)
    while True:
        with contextlib.suppress(BlockingIOError):
            if not os.read(0, 1):
                return  # the test has ended
        if (kubelet := Path("/run/kubelet.active").exists()) and not Path("/run/kubelet.slow").exists():
            wanted = set() if Path("/etc/kubelet.back-off").exists() else pods()
        commands = wanted | {command for unit, command in UNITS.items() if Path(f"/run/{unit}.active").exists()}
        with contextlib.suppress(FileNotFoundError):
            Path("/run/engram.restart").unlink()
            failures = 0
            if UNIT in running:
                running[UNIT].terminate()
                running.pop(UNIT).wait()
        for command, process in list(running.items()):
            if command not in commands and not Path("/run/deaf").exists():
                process.terminate()
                with contextlib.suppress(subprocess.TimeoutExpired):
                    process.wait(30)
                process.kill()
            if process.poll() is not None:
                del running[command]
                failures += command == UNIT and command in commands
        Path("/run/pid.new").write_text(f"{running[UNIT].pid if UNIT in running else 0}\n")
        Path("/run/pid.new").replace("/run/engram.MainPID")
        if failures == UNIT_FAILURES_MAX:
            Path("/run/engram.active").unlink(missing_ok=True)
            failures = 0
            continue
        for command in commands - running.keys() - (set() if kubelet else wanted):
            if time.monotonic() - started.get(command, -RESTART_SECONDS) >= RESTART_SECONDS:
                started[command] = time.monotonic()
                if command == UNIT:
                    Path("/run/engram.InvocationID").write_text(f"{time.monotonic_ns()}\n")
                with open_log(command) as log, contextlib.suppress(FileNotFoundError):
                    running[command] = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        time.sleep(0.1)


main()
