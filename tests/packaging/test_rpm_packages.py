"""The RPM packages, under `rpm` in a bare Debian."""
import platform
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest
from journey import back_up_restore_and_drill, engramctl
from machine import Machine, blocks_of, run
from test_debian_packages import KEPT, PACKAGES, follow, traces, tree

pytestmark = pytest.mark.slow
# Debian's RPM database is empty. This is all that the packages may ask of a distribution.
BASE_SYSTEM = """Name: base-system
Version: 1
Release: 1
Summary: none
License: none
Provides: /bin/sh, /usr/sbin/groupadd, /usr/sbin/useradd
%description
%files
"""


def test_they_install_serve_and_restore_and_replacing_and_erasing_keep_data(any_debian: Machine, dist: Callable[[str], Path], tmp_path: Path) -> None:
    machine = any_debian
    (tmp_path / "spec").write_text(BASE_SYSTEM)
    run("rpmbuild", "-bb", "--define", f"_topdir {tmp_path}", "--dbpath", tmp_path / "db", tmp_path / "spec")
    for file in [*dist("rpm").glob(f"*.{platform.machine()}.rpm"), *tmp_path.glob("RPMS/*/*.rpm")]:
        shutil.copy(file, machine.root)
    machine.env["HOME"] = "/root"
    machine.shell("apt-get update; apt-get install -y --no-install-recommends rpm; rpm --install base-system-*.rpm")
    machine.shell(*blocks_of("docs/install.md", "RPM packages"))
    assert machine.run("rpm", "--verify", *PACKAGES) == ""
    assert "/usr/share/licenses/engram/libc6.copyright\n" in machine.run("rpm", "--query", "--licensefiles", "engram")

    follow(machine, blocks_of("docs/install.md", "Debian packages")[1])
    machine.units["engram"].stop()
    back_up_restore_and_drill(machine)
    daemon = machine.start_unit("engram-keeper")
    daemon.wait_until("the cluster is backed up", machine.backs_up)
    machine.shut_down()

    settings = machine.path("/etc/engram/engram.env")
    edited = settings.read_text() + "ETCD_SNAPSHOT_COUNT=5000\n"
    settings.write_text(edited)
    before = tree(machine, *KEPT)
    # This runs the scripts of both the new and the old package, as an upgrade does.
    assert "kept" not in machine.shell("rpm --reinstall engram-*.rpm")
    assert tree(machine, *KEPT) == before and settings.read_text() == edited

    assert "kept /var/lib/engram," in machine.run("rpm", "--erase", *PACKAGES)
    assert tree(machine, *KEPT) == before and machine.path("/etc/engram/engram.env.rpmsave").read_text() == edited
    assert [path for path in traces(machine) if path.startswith("/usr")] == []

    machine.shell(*blocks_of("docs/install.md", "RPM packages"))
    machine.start_unit("engram")
    assert engramctl(machine, machine.localise("127.0.0.1:2379"), "get", "greeting") == "greeting\nhello\n"
