"""Scripts written for the last release keep working: its flags, JSON fields, exit statuses and metrics are all still there.

tests/data/keeper/interface.json is what this file observes of the released programs. After a release, record it again:

  KEEPER_RECORD_INTERFACE=1 ENGRAM_BIN_DIR=RELEASED-PROGRAMS pytest tests/integration/keeper/test_released_interface.py
"""
import http.client
import json
import os
import re
import signal
import subprocess

from engram_testing import commands_in_help
from rig import ENGRAM, KEEPER, ROOT, wait_for
from test_golden_store import golden  # noqa: F401

RECORDED = ROOT / "tests/data/keeper/interface.json"
# Their keys are data.
MAPS = {"prefixes", "held_in", "unreachable"}


def compare_with_release(section, observed, empty_lists=()):
    """`observed` maps a name to a set of facts. It may have more than the release."""
    recorded = json.loads(RECORDED.read_text())
    if os.environ.get("KEEPER_RECORD_INTERFACE"):
        recorded[section] = {name: sorted(facts) for name, facts in sorted(observed.items())}
        RECORDED.write_text(json.dumps(recorded, indent=1) + "\n")
    assert recorded[section]
    lost = {name: sorted(fact for fact in set(facts) - observed.get(name, set()) if (name, fact.split("[]")[0]) not in empty_lists)
            for name, facts in recorded[section].items()}
    assert {name: facts for name, facts in lost.items() if facts} == {}


def flags_below(*command):
    """{command: {"-x --name type = default", ...}}"""
    text = subprocess.run([KEEPER, *command, *([] if command == ("options",) else ["--help"])], capture_output=True, text=True, check=True).stdout
    flags = set()
    for short, name, kind, description in re.findall(r"^ +(?:(-\w), )?(--[\w-]+)(?: (\w+))?  +(.*)$", text, re.M):
        default = re.search(r'\(default ("[^"]*"|\w+)\)$', description)
        flags.add(" ".join(filter(None, [short, name, kind, default and f"= {default[1]}"])))
    found = {" ".join(command): flags}
    if not command or "[command]\n\nAvailable" in text:
        for below in commands_in_help(text):
            if below != "help":
                found |= flags_below(*command, below)
    return found


def fields_of(value, path=""):
    """{"path: type", ...} of everything in a JSON value."""
    kind = {bool: "boolean", int: "number", float: "number", str: "string", list: "array", dict: "object", type(None): "null"}[type(value)]
    fields = {f"{path or '.'}: {kind}"}
    if isinstance(value, list):
        for element in value:
            fields |= fields_of(element, f"{path}[]")
    if isinstance(value, dict):
        for key, member in value.items():
            fields |= fields_of(member, f"{path}.{'*' if path.rsplit('.', 1)[-1] in MAPS else key}")
    return fields


def test_flags():
    compare_with_release("flags", flags_below())


def test_json_fields_exit_statuses_and_metrics(golden):  # noqa: F811
    keeper, folder = golden.keeper, golden.folder
    observed = {}

    def run(name, *words):
        ran = keeper.plain(*words, "-o", "json") if words[0] == "init" else keeper.run(*words, "-o", "json")
        observed[name] = {f"exit status {ran.code}"}
        if ran.out:
            documents = map(json.loads, ran.out.splitlines()) if words[0] == "export" else [ran.json]
            observed[name].update(*map(fields_of, documents))
        return ran

    # The cluster is down.
    point = golden.stored_points()[-1]
    revision, timeline, key = str(point["revision"]), ("--timeline", point["timeline"]), min(point["keys"])
    run("list", "list", "--all")
    run("describe", "describe", golden.expected["pinned"])
    run("windows", "windows")
    run("status of a dead cluster", "status", "--check")
    run("verify", "verify", "--all", "--deep")
    run("keys list", "keys", "list")
    run("get", "get", key, "--at", revision, *timeline)
    run("get of a missing key", "get", "/no-such-key", "--at", revision, *timeline)
    run("history", "history", key, *timeline)
    run("diff", "diff", str(point["revision"] - 1), revision, *timeline)
    run("export", "export", "--at", revision, *timeline)
    run("restore", "restore", "--to", revision, *timeline, "--data-dir", str(folder / "restored"))
    run("restore into a used directory", "restore", "--to", revision, *timeline, "--data-dir", str(folder / "restored"))
    run("restore of a future revision", "restore", "--to", "99999999", "--data-dir", str(folder / "future"))
    run("restore without the identity", "restore", "--to", revision, *timeline, "--data-dir", str(folder / "locked"), "--identity", str(keeper.recovery))
    run("plan", "plan", "--to", revision, *timeline, "--members", "m1=http://127.0.0.1:1", "--out", str(folder / "plan.json"))
    run("apply", "apply", "--plan", str(folder / "plan.json"), "--name", "m1", "--data-dir", str(folder / "applied"))
    run("bundle extract", "bundle", "extract", "--into", str(folder / "files"))
    with keeper.begin("sandbox", "--at", revision, *timeline, "--server", ENGRAM, "-o", "json") as sandbox:
        lines = []
        for line in sandbox.stdout:
            lines.append(line)
            if line == "}\n":
                break
        sandbox.send_signal(signal.SIGINT)
    observed["sandbox"] = fields_of(json.loads("".join(lines[lines.index("{\n"):]))) | {f"exit status {sandbox.returncode}"}

    # The cluster is up.
    client = golden.member.start().client()
    (folder / "etc").mkdir()
    (folder / "etc/file").write_text("text\n")
    keeper.configure(cluster_more=f"bundle: {{paths: [{folder}/etc]}}\n"
                                  "retention: {window: none, hourly: 1, daily: 0, weekly: 0, monthly: 0, keep_proven: 1}")
    run("init", "init", "--endpoints", golden.member.url, "--store", str(folder / "new-store"), "--dir", str(folder / "new"))
    run("check", "check")
    run("bundle check", "bundle", "check")
    keeper.start()
    keeper.archived(client.put("/new", "1"))
    newest = run("backup", "backup").json["name"]
    run("bundle take", "bundle", "take")
    run("drill run", "drill", "run", "--server", ENGRAM)
    run("drill history", "drill", "history")
    run("plan for a live cluster", "plan")
    keeper.stop()

    keeper.start()
    wait_for("the drill's metrics", lambda: keeper.metric("drill_success") is not None)
    wait_for("the first retention", lambda: keeper.metric("retention_last_timestamp_seconds"))
    connection = http.client.HTTPConnection("127.0.0.1", keeper.port)
    connection.request("GET", "/metrics")
    page = connection.getresponse().read().decode()
    connection.close()
    observed["metrics"] = {re.sub(r'="[^"]*"', "", series) for series in re.findall(r"^(engram_keeper_\S+) ", page, re.M)}
    run("status", "status")
    keeper.stop()

    run("accept", "accept")
    run("prune", "prune", "--clock-is-right")
    run("import", "import", str(ROOT / "tests/data/bolt/etcd-3.7-snapshot.db"))
    (folder / "store1" / newest).unlink()
    observed["status"] |= fields_of(keeper.run("status", "-o", "json").json)  # with a risk
    run("verify of a missing copy", "verify")
    run("copy", "copy")
    keeper.configure(recipients=[*keeper.recipients, keeper.plain("keys", "generate", "--identity", str(folder / "third")).out.split()[-1]])
    # A keyring rewrites no roll-up, so that list is empty, and its items have no fields to compare.
    assert run("keys rewrap", "keys", "rewrap").json["roll_ups"] == []
    run("keys rewrap --yes", "keys", "rewrap", "--yes")
    run("audit", "audit")
    compare_with_release("results", observed, empty_lists={("keys rewrap", ".roll_ups")})
