"""Every command in the manual's sentences, tables and `text` blocks is run as written, or is listed in commands_not_run.txt."""
import os
import re
import shlex
import signal
import subprocess

import private_dns
import pytest
from engram_testing import ROOT, commands_in_help, scratch, wait_for
from manual_host import manual_host
from rig import spawn
from test_docs import FENCE, PAGES, REFERENCE_PAGES, code_spans, help_of, read, unknown_words

# The reference pages describe etcd's own programs.
MANUAL = [page for page in PAGES if (page.startswith("docs/") or "/" not in page) and os.path.basename(page) not in REFERENCE_PAGES]
ON_A_HOST = r"(engram|engramctl|engramutl|engram-keeper|curl|openssl) "
IN_THE_CHECKOUT = r"scripts/[\w-]+( |$)|cmake "
OTHERS = (r"bench/[\w/]+( |$)|(tests|build)/\S+ |(etcd|etcdctl|etcdutl|kubectl|kubeadm|helm|crictl|ctr|docker|podman|skopeo|systemctl|journalctl|apt-get|dpkg|"
          r"aws|rclone|age|zstd|tar|perf|git|go|ctest|pytest|python3|sudo|mkdir|cp|mv|rm|chown|chmod) ")
NEED_ARGUMENTS = (r"engram-keeper (init|restore|undelete|apply|import|get|history|diff|describe|keep|annotate|bundle extract|keys generate|chart secret)|"
                  r"engramutl .*|"
                  r"engramctl (put|get|del|watch|lock|compact|move-leader|snapshot .*|member (add|remove|update|promote)|(user|role) (add|delete|grant-.*))")
NOT_RUN = [line for line in read("tests/integration/commands_not_run.txt").splitlines() if line and not line.startswith("#")]

# Commands that run until they are stopped, and what they print once they work.
SERVERS = {r"engram-keeper run": '"level":"info"',
           r"engram-keeper ui|scripts/demo --dashboard": "The dashboard is at", r"engram-keeper sandbox": "serves revision",
           r"engram gateway": "ready to proxy",
           r"engram .*--discovery-srv": "ready to serve client requests", r"engram .*--discovery-token": "waiting for peers from discovery service"}


def only_names_a_command(span):
    """Such as `kubeadm reset` in a sentence. test_docs.py checks that Engram's exist; those that need no arguments are run all the same."""
    return re.fullmatch(r"[a-z][a-z0-9-]*( [a-z][a-z0-9-]*)+", span) and (re.match(OTHERS, span) or re.fullmatch(NEED_ARGUMENTS, span))


def commands_in(text):
    """In order, without repeats. In a block with prompts, the other lines are output."""
    found = []
    for before, info, body in zip(*[iter([*FENCE.split(text), "", ""])] * 3, strict=True):
        found += [span for span in code_spans(before) if not only_names_a_command(span)]
        if info in ("text", ""):
            lines = re.sub(r" \\\n +", " ", body).splitlines()
            found += [re.sub(r" +# .*", "", line) for line in [line[2:] for line in lines if line.startswith("$ ")] or lines]
    return list(dict.fromkeys(line for line in found if re.match(f"{ON_A_HOST}|{IN_THE_CHECKOUT}|{OTHERS}", line)))


def matches(pattern, command):
    return re.fullmatch(".*".join(map(re.escape, pattern.split("*"))), command)


def is_listed(command):
    return any(matches(pattern, command) for pattern in NOT_RUN)


def to_run(page, kind=""):
    return [command for command in commands_in(read(page)) if re.match(kind, command) and not is_listed(command)]


def run(command, cwd, env, seconds):
    ready = next((text for pattern, text in SERVERS.items() if re.match(pattern, command)), None)
    with scratch() as folder, open(folder / "output", "w") as output:
        process = spawn(["bash", "-c", f"exec {command}"], cwd=cwd, env=env, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        try:
            wait_for(command, lambda: process.poll() is not None or (ready and ready in (folder / "output").read_text()), seconds)
            assert process.poll() == (None if ready else 0), f"{command}: exit status {process.poll()}\n{(folder / 'output').read_text()[-2000:]}"
        finally:
            process.send_signal(signal.SIGTERM)
            process.wait(60)


def test_commands_are_found_in_prose_tables_and_blocks():
    text = ("Run `engramctl alarm list`, not `engramctl` or `--flag`. `engramctl put` and `kubeadm reset` are names.\n"
            "| `kubectl get pods -A` |\n```sh\nengram --help\n```\n"
            "```text\n$ engram-keeper status\nengram-keeper undelete is output\n```\n```text\nscripts/build a \\\n  b  # why\n```\n")
    assert commands_in(text) == ["engramctl alarm list", "kubectl get pods -A", "engram-keeper status", "scripts/build a b"]


def test_every_command_is_run_or_listed_with_a_reason():
    assert [f"{page}: {command}" for page in MANUAL for command in to_run(page, OTHERS)] == []
    assert {info for page in MANUAL for info, _ in FENCE.findall(read(page))} <= {"sh", "sh etcd", "bash", "text", "", "yaml", "json", "cpp"}


def test_every_listed_command_is_in_the_manual():
    commands = [command for page in MANUAL for command in commands_in(read(page))]
    assert [pattern for pattern in NOT_RUN if not any(matches(pattern, command) for command in commands)] == []


def page_scenario(resolver, page):
    with manual_host(resolver) as host:
        for command in to_run(page, ON_A_HOST):
            with host.ready_for(command) as (filled_in, cwd):
                run(filled_in, cwd, host.env, 120)


@pytest.mark.slow
@pytest.mark.parametrize("page", [page for page in MANUAL if to_run(page, ON_A_HOST)])
def test_a_pages_commands_succeed_on_a_host(page):
    private_dns.run(page_scenario, page)


def help_examples(*words):
    """Of this command of the keeper, or of all below it."""
    text = help_of("engram-keeper", *words, "--help")
    before, _, usage = text.partition("Usage:")
    if below := commands_in_help(text):
        return [example for name in below for example in help_examples(*words, name)]
    examples = re.findall(r"^  (engram-keeper .*)", before, re.M)
    assert examples, f"{words} has no example"
    assert ("--store " in usage) == ("--kit " in usage), words
    return examples


def test_each_command_of_the_keeper_has_an_example_with_its_own_flags():
    examples = help_examples()
    assert len(examples) > 40 and "Available Commands" not in help_of("engram-keeper", "--help")
    assert [example for example in examples if "help" not in example and unknown_words("engram-keeper", shlex.split(example)[1:])] == []


def test_the_keepers_first_screen_explains_twelve_commands_and_names_the_others():
    text = help_of("engram-keeper", "--help")
    explained = commands_in_help(text.partition("More commands:")[0])
    assert len(explained) <= 12 and {"protect", "status", "recover"} <= set(explained)
    assert len(text.splitlines()) <= 40 and {"init", "plan", "prune"} <= set(commands_in_help(text)) - set(explained)


def help_scenario(resolver):
    """`apply` and a static pod need nodes: test_runbook.py and test_nodes.py have those. test_chart.py has `chart`."""
    with manual_host(resolver) as host:
        for command in sorted(help_examples(), key=lambda example: " init " in example):
            if not is_listed(command) and not re.search(r" (apply|chart|--static-pod)( |$)", command):
                with host.ready_for(command) as (filled_in, cwd):
                    run(filled_in, cwd, host.env, 120)


@pytest.mark.slow
def test_the_examples_of_the_help_succeed_on_a_host():
    private_dns.run(help_scenario)


@pytest.mark.slow
@pytest.mark.parametrize("command", sorted({command for page in MANUAL for command in to_run(page, IN_THE_CHECKOUT)}))
def test_checkout_command(command, tmp_path):
    run(command.replace("[FILE...]", "scripts/build"), ROOT, {**os.environ, "DESTDIR": str(tmp_path)}, 3600)
