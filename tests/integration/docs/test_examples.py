"""The operator's documents are true: their `sh` blocks run, their flags and metrics exist, and their links lead somewhere."""
import os
import re
import signal
import subprocess

from engram_testing import BIN, ENGRAM, ROOT, commands_in_help, free_port, running, scratch, wait_for

PAGES = ["README.md", "docs/operations.md", "docs/monitoring.md"]
KEEPER_PAGES = ["docs/keeper/README.md", "docs/keeper/commands.md", "docs/keeper/configuration.md", "docs/keeper/formats.md", "docs/keeper/disasters.md",
                "docs/keeper/kit.md", "docs/keeper/rights.md", "docs/keeper/json.md",
                *sorted(str(page.relative_to(ROOT)) for page in ROOT.glob("docs/internals/keeper*.md"))]


def blocks(page):
    """(line, text) of each fenced block marked sh."""
    found, start, lines = [], None, []
    for number, line in enumerate((ROOT / page).read_text().splitlines(), 1):
        if start is None and line.strip() == "```sh":
            start, lines = number, []
        elif start is not None and line.strip() == "```":
            found.append((start, "\n".join(lines)))
            start = None
        elif start is not None:
            lines.append(line)
    return found


def run_block(where, text, env, seconds=120):
    """Runs a block in a shell of its own; whatever it leaves running is ended."""
    shell = subprocess.Popen(["bash", "-c", "set -euo pipefail\n" + text], env=env, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                             stderr=subprocess.STDOUT, text=True, start_new_session=True)
    try:
        out, _ = shell.communicate(timeout=seconds)
    except subprocess.TimeoutExpired:
        raise AssertionError(f"{where}: still running after {seconds} s")
    finally:
        try:
            os.killpg(shell.pid, signal.SIGKILL)
        except ProcessLookupError:
            pass
    assert shell.returncode == 0, f"{where}: exit status {shell.returncode}: {out[-400:]}"


def test_the_commands_of_the_pages_run():
    count = 0
    for page in PAGES:
        with scratch() as folder, running(folder / "data") as server:
            (folder / "backups").mkdir()
            (folder / "keeper").mkdir()
            for i in range(20):
                server.put(f"key{i}", "value")
            found = blocks(page)
            count += len(found)
            for line, text in found:
                env = {**os.environ, "PATH": BIN + os.pathsep + os.environ["PATH"], "ENDPOINT": server.endpoint,
                       "DATA": server.data_dir, "SCRATCH": str(folder / "scratch"), "BACKUPS": str(folder / "backups"), "KEEPER": str(folder / "keeper"),
                       "NEW_CLIENT": f"http://127.0.0.1:{free_port()}", "NEW_PEER": f"http://127.0.0.1:{free_port()}"}
                run_block(f"{page}:{line}", text, env)
    assert count >= 11, f"only {count} blocks were found"


def known_flags():
    out = ""
    for command in [["engram"], ["engram", "gateway", "start"], ["engramctl", "options"], ["engramctl", "get"], ["engramctl", "snapshot", "save"], ["engramctl", "watch"],
                    ["engramctl", "endpoint", "hashkv"], ["engramctl", "defrag"], ["engramctl", "cluster", "status"], ["engramctl", "member", "add"], ["engramutl", "snapshot", "restore"], ["engramutl", "migrate"],
                    ["engramutl", "defrag"], ["engramutl", "check"], ["engramutl", "hashkv"]]:
        out += subprocess.run([f"{BIN}/{command[0]}", *command[1:], "--help"], capture_output=True, text=True, timeout=30).stdout
        out += subprocess.run([f"{BIN}/{command[0]}", *command[1:2]], capture_output=True, text=True, timeout=30).stdout if command[-1] == "options" else ""
    return set(re.findall(r"--([a-z][a-z0-9-]+)", out))


def keeper_flags(*command):
    """Of this command and of all below it."""
    text = subprocess.run([f"{BIN}/engram-keeper", *command, *([] if command == ("options",) else ["--help"])], capture_output=True, text=True,
                          timeout=30).stdout
    return set(re.findall(r"--([a-z][a-z0-9-]+)", text)).union(*(keeper_flags(*command, below) for below in commands_in_help(text) if below != "help"))


def test_the_keepers_pages_name_what_exists():
    known = keeper_flags()
    assert len(known) > 30, sorted(known)
    # Of etcdctl, etcdutl, etcd, protoc and engramctl.
    foreign = {"decode", "new-user-password", "cluster", "endpoints", "bump-revision", "mark-compacted", "help"}
    text = {page: (ROOT / page).read_text() for page in KEEPER_PAGES}
    for page in KEEPER_PAGES:
        unknown = set(re.findall(r"(?<![\w-])--([a-z][a-z0-9-]+)", text[page])) - known - foreign
        assert not unknown, f"{page}: no command has {sorted(unknown)}"
    for flag in known - {"config", "output", "help"}:
        assert f"--{flag}" in text["docs/keeper/commands.md"], f"commands.md does not explain --{flag}"
    help_text = subprocess.run([f"{BIN}/engram-keeper"], capture_output=True, text=True).stdout
    for command in commands_in_help(help_text):
        if command not in ("help", "options", "version"):
            assert f"`{command}" in text["docs/keeper/commands.md"] or f"**`{command}" in text["docs/keeper/commands.md"], f"commands.md has no {command}"
    keys = set(re.findall(r"(?:Text|Path|Time|Size|Rate|Number|Flag|Share|Get|RequiredText|Texts|SecretOf)\(\s*\"([a-z0-9_]+)\"",
                          "".join(p.read_text() for p in (ROOT / "src/keeper/settings/config").glob("*.cc") if "_test" not in p.name and p.name != "describe.cc")))
    assert len(keys) > 40, sorted(keys)
    for key in keys:
        assert re.search(rf"\b{key}(_|\b)", text["docs/keeper/configuration.md"]), f"configuration.md does not explain {key}"


# Of other programs, in command lines that the pages show.
FOREIGN = {"all", "system", "home", "shell", "now", "help", "version"}


def test_flags_in_pages_and_examples_exist():
    known = known_flags() | keeper_flags()
    assert len(known) > 100, sorted(known)
    for page in [*PAGES, "docs/troubleshooting.md", "docs/differences.md", "docs/status.md", "docs/sizing.md", "docs/upgrade.md", "deploy/static-pod/engram.yaml"]:
        text = (ROOT / page).read_text()
        unknown = set(re.findall(r"(?<![\w-])--([a-z][a-z0-9-]+)", text)) - known - FOREIGN
        assert not unknown, f"{page}: no program has {sorted(unknown)}"
    server_flags = set(re.findall(r"--([a-z0-9-]+)", subprocess.run([ENGRAM, "--help"], capture_output=True, text=True).stdout))
    for name in re.findall(r"^(?:# )?ETCD_([A-Z_]+)=", (ROOT / "deploy/systemd/engram.env").read_text(), re.M):
        assert name.lower().replace("_", "-") in server_flags, f"engram.env: ETCD_{name} is no flag"


def test_the_systemd_settings_start_a_server():
    with scratch() as folder:
        env = {k: v for k, v in os.environ.items() if not k.startswith("ETCD_")}
        ports = {port: str(free_port()) for port in ("2379", "2380", "2381")}
        for line in (ROOT / "deploy/systemd/engram.env").read_text().splitlines():
            if line and not line.startswith("#"):
                name, value = line.split("=", 1)
                env[name] = re.sub(r"238[01]|2379", lambda m: ports[m[0]], value).replace("/var/lib/engram", f"{folder}/d")
        with open(folder / "log", "wb") as log:
            server = subprocess.Popen([ENGRAM], env=env, stdout=log, stderr=log)
        try:
            wait_for("the server", lambda: "ready to serve client requests" in (folder / "log").read_text() or server.poll() is not None)
            assert server.poll() is None, (folder / "log").read_text()[-500:]
        finally:
            server.kill()
            server.wait()


def test_metrics_of_rules_and_pages_exist():
    with scratch() as folder, running(folder / "d", args=["--engram-autopilot"]) as server:
        server.put("k", "v")
        server.http("GET", "/readyz")
        server.ok("/v3/maintenance/alarm", {"action": "ACTIVATE", "memberID": 1, "alarm": "NOSPACE"})
        names = set(re.findall(r"^([a-z_]+)", server.http("GET", "/metrics")[2].decode(), re.M))
    for page in ["deploy/alerts/engram.rules.yaml", "docs/operations.md", "docs/monitoring.md", "docs/autopilot.md"]:
        text = re.sub(r"^#.*", "", (ROOT / page).read_text(), flags=re.M)
        for name in set(re.findall(r"\b(?:etcd|engram|grpc|process)_[a-z_]+\b", text)) - {"grpc_service", "grpc_method", "grpc_code"}:
            # A lone member has no metrics of peers; test_cluster_metrics.py checks those.
            assert name in names or name + "_bucket" in names or name.startswith("etcd_network_peer_"), f"{page}: the server has no metric {name}"


def test_links_lead_to_files():
    pages = [ROOT / "README.md", *ROOT.glob("docs/**/*.md"), *ROOT.glob("src/**/README.md")]
    for page in pages:
        for target in re.findall(r"\]\(([^)#\s]+)", page.read_text()):
            if "://" not in target:
                assert (page.parent / target).exists(), f"{page.relative_to(ROOT)}: there is no {target}"


def test_user_reports_are_accounted_for():
    run = subprocess.run([ROOT / "scripts/user-reports"], capture_output=True, text=True, timeout=60)
    assert run.returncode == 0, (run.stdout + run.stderr)[-400:]
