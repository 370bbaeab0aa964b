"""What `cmake --install` installs."""
import re
import shutil
import subprocess

import pytest
from machine import run


def test_etcds_names_are_beside_bin_and_not_in_it(prefix):
    assert sorted(path.name for path in (prefix / "bin").iterdir()) == ["engram", "engram-keeper", "engramctl", "engramutl"]
    assert run(prefix / "lib/engram/compat/etcd", "--version").startswith("etcd Version: 3.7.")
    for tool in ("etcdctl", "etcdutl"):
        assert run(prefix / "lib/engram/compat" / tool, "version").startswith(f"{tool} version: 3.7.")


@pytest.mark.parametrize("name", ["engram", "engram-keeper"])
def test_a_unit_names_installed_files_and_systemd_accepts_it(prefix, name):
    unit = prefix / f"lib/systemd/system/{name}.service"
    assert f"ExecStart={prefix}/bin/{name}" in unit.read_text()
    manual = re.search(r"^Documentation=.*file:(\S+)", unit.read_text(), re.M)[1]
    assert (prefix / manual).is_file()

    if not shutil.which("systemd-analyze"):
        pytest.skip("no systemd-analyze")
    verified = subprocess.run(["systemd-analyze", "verify", "--man=no", "--recursive-errors=no", unit], capture_output=True, text=True)
    assert (verified.returncode, verified.stdout + verified.stderr) == (0, "")


@pytest.mark.parametrize("words", ["engram", "engramctl lease keep-alive", "engramctl get", "engramctl options", "engramutl snapshot restore",
                                   "engram-keeper drill run", "engram-keeper restore", "engram-keeper options"])
def test_the_man_page_has_the_commands_and_flags_of_the_help(prefix, words):
    program, *command = words.split()
    help_text = run(prefix / "bin" / program, *command, *([] if command == ["options"] else ["--help"]))
    flags = set(re.findall(r"^ +(?:-\w, )?(--[\w-]+)", help_text, re.M)) - {"--help"}
    assert flags

    page = (prefix / f"share/man/man1/{program}.1").read_text().replace(r"\-", "-").replace(r"\&", "")
    if command not in ([], ["options"]):
        page = page.split(f".SS {' '.join(command)}\n")[1].split("\n.S")[0]
    assert flags <= set(re.findall(r"^\\fB(?:-\w, )?(--[\w-]+)", page, re.M))


@pytest.mark.parametrize("program", ["engram", "engramctl", "engramutl", "engram-keeper"])
def test_groff_accepts_the_man_page(prefix, program):
    if not shutil.which("groff"):
        pytest.skip("no groff")
    rendered = subprocess.run(["groff", "-man", "-Tutf8", "-ww", "-z", prefix / f"share/man/man1/{program}.1"], capture_output=True, text=True)
    assert (rendered.returncode, rendered.stderr) == (0, "")


@pytest.mark.parametrize(("typed", "expected"), [
    ("engram --data-d", ["--data-dir"]),
    ("engramctl lease ke", ["keep-alive"]),
    ("engramctl --endpoints host:2379 get --keys-o", ["--keys-only"]),
    ("engramctl get --endp", ["--endpoints"]),
    ("engramctl endpoint health --clu", ["--cluster"]),
    ("engramctl put --keys-o", []),
    ("engramutl snapshot r", ["restore"]),
    ("engram-keeper dri", ["drill"]),
    ("engram-keeper drill run prod --serv", ["--server"]),
])
def test_bash_completes(prefix, typed, expected):
    script = """
        source "$0"; COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1))
        function=$(complete -p "$1" | sed 's/.*-F \\([^ ]*\\).*/\\1/'); $function; echo "${COMPREPLY[@]}"
    """
    words = typed.split()
    assert run("bash", "-c", script, prefix / "share/bash-completion/completions" / words[0], *words).split() == expected
