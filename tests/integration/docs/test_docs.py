"""The documentation matches the product: examples run, and the links, paths, flags and messages that it names exist.

tests/integration/docs/test_examples.py runs the examples of README.md and operations.md, and checks metrics and configuration keys.
test_doc_commands.py runs the commands outside `sh` and `bash` blocks.
"""
import contextlib
import functools
import json
import lzma
import os
import re
import shlex
import signal
import subprocess
from pathlib import Path

import pytest
from engram_testing import BIN, ROOT, b64, commands_in_help, free_port, running

PAGES = sorted(str(path.relative_to(ROOT)) for pattern in ("*.md", "docs/**/*.md", "src/**/README.md", "bench/README.md", "tests/*.md", "tests/**/README.md")
               for path in ROOT.glob(pattern) if "node_modules" not in path.parts)
REFERENCE_PAGES = ["client-api.md", "on-disk.md", "raft-and-peers.md", "programs.md"]
FENCE = re.compile(r"^ *```([^\n]*)\n(.*?)^ *```$", re.M | re.S)


def read(page):
    return (ROOT / page).read_text()


def blocks(page, info):
    """The fenced blocks whose info string is `info`."""
    return [body for found, body in FENCE.findall(read(page)) if found == info]


def prose(page):
    return FENCE.sub("", read(page))


def code_spans(text):
    return re.findall(r"(?<!`)`([^`\n]+)`(?!`)", text)


def sources(*suffixes):
    return [path for path in (ROOT / "src").rglob("*") if path.suffix in suffixes]


def anchors(path):
    """The anchors that GitHub makes of a page's headings."""
    headings = re.findall(r"^#+ (.*)$", FENCE.sub("", path.read_text()), re.M)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


def run_shell(script, cwd, **variables):
    """Runs an example, stops whatever it left running and returns its output."""
    env = {**os.environ, "PATH": BIN + os.pathsep + os.environ["PATH"], **{name: str(value) for name, value in variables.items()}}
    shell = subprocess.Popen(["bash", "-euo", "pipefail", "-c", script], cwd=cwd, env=env, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                             stderr=subprocess.STDOUT, text=True, start_new_session=True)
    try:
        output, _ = shell.communicate(timeout=300)
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(shell.pid, signal.SIGKILL)
    assert shell.returncode == 0, f"{script}\nexit status {shell.returncode}:\n{output[-2000:]}"
    return output


def run_examples(scripts, folder, program=None):
    assert scripts
    with running(folder / "data", program=program) as server:
        server.put("key", "value")
        for script in scripts:
            run_shell(script, folder, ENDPOINT=server.endpoint, BACKUPS=folder, SCRATCH=folder,
                      NEW_CLIENT=f"http://127.0.0.1:{free_port()}", NEW_PEER=f"http://127.0.0.1:{free_port()}")


@pytest.mark.parametrize("page", ["docs/engramctl.md", "docs/engramutl.md"])
def test_tool_examples_run(page, tmp_path):
    run_examples(blocks(page, "sh"), tmp_path)


def test_the_keepers_tutorial_prints_what_it_says(member, tmp_path):
    """One shell runs all blocks. Where the page says "After a moment", the block is repeated until it prints the text."""
    parts = FENCE.split(read("docs/keeper/README.md").replace("127.0.0.1:2379", member.endpoint))
    script, promises = ["trap 'kill $(jobs -p)' ERR"], []
    for before, info, block in zip(parts[:-1:3], parts[1::3], parts[2::3], strict=True):
        if info != "sh":
            continue
        promise = re.search(r"(?:says|prints) `([^`]+)`", before)
        if not promise:
            script.append(block)
            continue
        promises.append(promise[1])
        run, has_it = f"{{ {block} }} >output", f"grep -wF {shlex.quote(promise[1])} output"
        script.append(f"until {run} && {has_it}; do ((SECONDS < 120)); sleep 0.2; done" if "After a moment" in before else f"{run}; cat output; {has_it}")
    assert len(promises) == 5
    run_shell("\n".join([*script, "kill %1; wait $!"]), tmp_path, ENGRAM_KEEPER_LISTEN=f"127.0.0.1:{free_port()}")
    with running(tmp_path / "restored") as restored:
        assert restored.get("/shop/price")["kvs"][0]["value"] == b64("42")


@pytest.fixture
def etcd_bin():
    fetch = subprocess.run([ROOT / "tests/interop/fetch", "--path", "etcd"], capture_output=True, text=True)
    if fetch.returncode == 77:
        pytest.skip("no etcd")
    assert fetch.returncode == 0, fetch.stderr
    return fetch.stdout.strip()


def test_migration_example_runs_against_etcd(etcd_bin, tmp_path):
    run_examples(blocks("docs/operations.md", "sh etcd"), tmp_path, program=f"{etcd_bin}/etcd")
    assert (tmp_path / "before-the-move.db").exists()


def test_keeper_user_example_runs_against_etcd(etcd_bin, tmp_path, new_member):
    (script,) = blocks("docs/keeper/rights.md", "sh etcd")
    (tmp_path / "password").write_text("secret\n")
    server = new_member(program=f"{etcd_bin}/etcd")
    run_shell(script, tmp_path, PATH=f"{etcd_bin}:{os.environ['PATH']}", ETCDCTL_ENDPOINTS=server.endpoint, PASSWORD_FILE=tmp_path / "password")
    assert server.ok("/v3/auth/user/get", {"name": "keeper"})["roles"] == ["root"]


def test_store_format_examples_open_the_golden_store(tmp_path):
    archive = lzma.decompress((ROOT / "tests/data/keeper/format1.tar.xz").read_bytes())
    subprocess.run(["tar", "-xf", "-", "--no-same-owner", "-C", tmp_path], input=archive, check=True)
    (tmp_path / "proto").symlink_to(ROOT / "proto")
    (tmp_path / "etcdutl").symlink_to(f"{BIN}/engramutl")
    store = tmp_path / "store0"
    chunk = max(store.glob("*/*/*/log/*.jsonl"), key=lambda path: path.stat().st_size)
    records = [json.loads(line) for path in store.glob("*/*/*/log/*.jsonl") for line in path.read_text().splitlines()[:-1]]
    roll_ups = [record["fact"].get("roll_up", record["fact"]) for record in records if record["kind"] in ("stored", "rewrapped_roll_up")]
    # The older ones were made for another identity.
    roll_up = max((one for one in roll_ups if one.get("level") == 1 and len(one["parts"]) > 1 and (store / one["name"]).exists()), key=lambda one: one["name"])
    part = roll_up["parts"][1]

    def newest(pattern):
        return max(store.glob(f"*/*/*/{pattern}"))

    snapshot, segment, rolled_up, bundle, chain = (
        run_shell(script, tmp_path, PATH=f"{tmp_path}:{os.environ['PATH']}", IDENTITY=tmp_path / "identity", SNAPSHOT=newest("fulls/*"),
                  SEGMENT=newest("archive/live/*"), BUNDLE=newest("bundles/*"), CHUNK=chunk,
                  ROLL_UP=store / roll_up["name"], OFFSET=part["offset"], STORED_BYTES=part["bytes"])
        for script in blocks("docs/keeper/formats.md", "sh"))
    assert "TOTAL KEYS" in snapshot and (tmp_path / "restored/member/snap/db").exists()
    assert "last_revision" in segment and "last_revision" in rolled_up
    assert "-rw" in bundle
    previous = [json.loads(line)["previous"] for line in chunk.read_text().splitlines()[1:-1]]
    assert previous and re.findall(r"[0-9a-f]{64}", chain)[:-1] == previous


@pytest.mark.parametrize("command", [line for block in blocks("CONTRIBUTING.md", "sh") for line in block.splitlines()])
def test_contributor_commands_run_something(command):
    assert "ENGRAM_DOCS_EXAMPLE" not in os.environ, "an example selects the test that runs it"
    for program in re.findall(r"build/release/bin/\w+", command):
        if not os.access(ROOT / program, os.X_OK):
            pytest.skip(f"{program} is not built")
    # A filter that matches no test also exits with 0.
    assert re.search(r"PASSED  \] [1-9]|\b[1-9]\d* passed|\b1 seeds", run_shell(command, ROOT, ENGRAM_DOCS_EXAMPLE=1))


def test_every_page_with_examples_is_named_by_a_test():
    tests = "".join(path.read_text(errors="replace") for folder in ("tests/integration", "tests/interop") for path in (ROOT / folder).rglob("*")
                    if path.is_file() and path.suffix in ("", ".py"))
    assert [page for page in PAGES if blocks(page, "sh") and Path(page).name not in tests] == []


def test_every_section_with_bash_blocks_is_named_by_a_packaging_or_lab_test():
    tests = "".join(path.read_text() for folder in ("packaging", "lab") for path in (ROOT / "tests" / folder).glob("*.py"))
    sections = [(page, section.lstrip("# ").split("\n")[0]) for page in PAGES for section in read(page).split("\n## ") if "```bash\n" in section]
    assert sections
    assert [(page, heading) for page, heading in sections if f'blocks_of("{page}", "{heading}")' not in tests
            and f'blocks("{page}", "bash")' not in tests] == []


def test_links_lead_to_files_and_headings():
    broken = []
    for page in PAGES:
        for target in re.findall(r"\]\(([^)\s]+)\)", re.sub(r"`[^`\n]*`", "", prose(page))):
            if "://" in target:
                continue
            name, _, anchor = target.partition("#")
            path = (ROOT / page).parent / name if name else ROOT / page
            if not path.exists() or (anchor and anchor not in anchors(path)):
                broken.append(f"{page}: {target}")
    assert broken == []


def test_named_repository_paths_exist():
    missing = []
    for page in PAGES:
        for text in code_spans(prose(page)) + [body for _, body in FENCE.findall(read(page))]:
            for path in re.findall(r"(?<![\w/.-])(?:src|tests|scripts|bench|deploy|docs|proto|packaging)/[\w./*-]*", text):
                if not any(ROOT.glob(path.rstrip("./"))):
                    missing.append(f"{page}: {path}")
    assert missing == []


def test_sections_cited_by_the_source_exist():
    sections = {name: re.findall(r"^#+ (\d+(?:\.\d+)*)", read(f"docs/internals/{name}"), re.M) for name in REFERENCE_PAGES}
    citation = re.compile(rf"({'|'.join(map(re.escape, REFERENCE_PAGES))}),? (\d[\d.]*(?:(?:, | to | and )\d[\d.]*)*)")
    cited = [(path.name, name, number) for path in sources(".h", ".cc") for name, numbers in citation.findall(path.read_text().replace("\n// ", " "))
             for number in re.findall(r"\d+(?:\.\d+)*", numbers)]
    assert cited
    assert [(source, name, number) for source, name, number in cited if number not in sections[name]] == []


@functools.cache
def help_of(*command):
    run = subprocess.run([f"{BIN}/{command[0]}", *command[1:]], capture_output=True, text=True, stdin=subprocess.DEVNULL, timeout=60)
    return run.stdout + run.stderr


def unknown_words(program, words):
    """The subcommands and flags of a documented command line that the program's help does not list."""
    if words[:1] == ["help"]:
        return unknown_words(program, words[1:])
    # The server's only subcommand is not in the list of its flags.
    command, unknown = ["gateway"] if (program, words[:1]) == ("engram", ["gateway"]) else [], []
    takes_value = False
    for word in words:
        if word.lstrip("[").startswith("-"):
            takes_value = "=" not in word
        elif takes_value:
            takes_value = False
        elif re.fullmatch(r"[a-z][a-z-]*", word) and (listing := commands_in_help(help_of(program, *command, "--help"))):
            # A command may be abbreviated.
            listed = sorted(name for name in listing if name.startswith(word))
            if not listed:
                return [word]
            command.append(listed[0])
    known = "".join(help_of(program, *command[:depth], "--help") for depth in range(len(command) + 1))
    if program != "engram":
        known += help_of(program, "options")
    for word in words:
        if (flag := re.match(r"\[?(--[a-z][a-z0-9-]*)", word)) and flag[1] != "--help" and not re.search(rf"{flag[1]}(?![\w-])", known):
            unknown.append(flag[1])
    return unknown


def test_command_lines_use_existing_commands_and_flags():
    """Also covers the advice in alerts and in the comments of deployment files."""
    wrong, count = [], 0
    for page in [*PAGES, *(path for path in (ROOT / "deploy").rglob("*") if path.is_file())]:
        for text in code_spans(prose(page)) + [body.replace("\\\n", " ") for info, body in FENCE.findall(read(page)) if info.endswith(("sh", "etcd", "text"))]:
            for program, rest in re.findall(r"(?:^|\$ |\$\(|until |&& |exec )(engram(?:ctl|utl|-keeper)?) ([^\n|;#&>)]*)", text, re.M):
                words = shlex.split(re.sub(r"[\"'\\]", "", rest))
                count += 1
                wrong += [f"{page}: {program} {rest.strip()}: {word}" for word in unknown_words(program, words)]
    assert count > 50
    assert wrong == []


def test_an_unknown_command_or_flag_is_noticed():
    assert unknown_words("engramctl", ["--endpoints", "host", "member", "add", "m2", "--peer-urls=x"]) == []
    assert unknown_words("engramctl", ["member", "evict"]) == ["evict"]
    assert unknown_words("engramutl", ["check", "--bump-revision", "1"]) == ["--bump-revision"]
    assert unknown_words("engram-keeper", ["rollback"]) == ["rollback"]


def test_the_monitoring_page_has_every_critical_alert_and_no_page_invents_one():
    rules = read("deploy/alerts/engram.rules.yaml") + read("deploy/keeper/alerts.yaml")
    severities = dict(re.findall(r"alert: (\w+).*?severity: (\w+)", rules, re.S))
    assert {name for name, severity in severities.items() if severity == "critical"} - set(code_spans(read("docs/monitoring.md"))) == set()
    manual = "".join(read(page) for page in PAGES if re.fullmatch(r"docs/(keeper/)?[^/]+", page))
    assert set(re.findall(r"`((?:Engram|Keeper)[A-Z]\w+)`", manual)) - set(severities) == set()


def test_no_example_trusts_any_signer():
    assert [page for page in PAGES if any("--trust-any-signer" in body for _, body in FENCE.findall(read(page)))] == []


def test_troubleshooting_messages_are_in_the_source():
    code = "".join(re.sub(r'"\s+"', "", path.read_text()) for path in sources(".h", ".cc") if "_test" not in path.name)
    rows = re.findall(r"^\| (`.*?) \|", read("docs/troubleshooting.md"), re.M)
    messages = [message for row in rows for message in code_spans(row)]
    assert len(messages) > 30
    assert [message for message in messages if not all(part.strip() in code for part in message.split("…"))] == []
