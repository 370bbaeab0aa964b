"""The Debian packages, in a bare Debian 12 and 13."""
import hashlib
import json
import os
import re
import shutil
from pathlib import Path

import pytest
from engram_testing import ROOT
from journey import back_up_restore_and_drill, engramctl, resolve_names_by_dns
from machine import BUILD, VERSION, blocks_of, run

pytestmark = pytest.mark.slow
PACKAGES = ["engram", "engram-keeper"]
KEPT = ["/var/lib/engram", "/var/lib/engram-keeper", "/etc/engram-keeper", "/var/backups/etcd"]


def tree(machine, *folders):
    """Owner, mode, time and content of everything in the folders."""
    paths = [path for folder in folders for path in [machine.path(folder), *machine.path(folder).rglob("*")]]
    return {path: (path.stat().st_uid, path.stat().st_mode, path.stat().st_mtime_ns, path.is_file() and hashlib.sha256(path.read_bytes()).digest())
            for path in paths}


def traces(machine):
    """What is named after Engram, outside the packages' own archives."""
    return sorted(f"/{path.relative_to(machine.root)}" for path in machine.root.rglob("*engram*") if path.suffix != ".deb")


def follow(machine, block):
    """Runs a block of the manual, with start_unit in place of systemctl."""
    for line in block.splitlines():
        if line.startswith("engram-keeper init"):  # which knows the member by its peer URL
            settings = machine.path("/etc/engram/engram.env")
            settings.write_text(machine.localise(settings.read_text()))
        if unit := re.fullmatch(r"systemctl (?:enable --now|start) (\S+)", line):
            machine.start_unit(unit[1])
        elif unit := re.fullmatch(r"systemctl stop (\S+)", line):
            machine.units[unit[1]].stop()
        else:
            machine.shell(line)
        config = machine.path("/etc/engram-keeper/keeper.yaml")
        if line.startswith("engram-keeper init"):
            config.write_text(re.sub(r"(?m)^listen:.*\n", "", config.read_text()) + machine.localise("listen: 127.0.0.1:9380\n"))


@pytest.fixture
def installed(any_debian, dist):
    debian = any_debian
    for file in [*dist("deb").glob("*.deb"), dist("deb") / "SHA256SUMS"]:
        shutil.copy(file, debian.root)
    debian.shell(blocks_of("docs/install.md", "Install Engram")[0])
    debian.shell(blocks_of("docs/install.md", "Debian packages")[0])
    return debian


def test_they_serve_back_up_restore_and_drill(installed):
    assert installed.run("dpkg", "--verify", *PACKAGES) == ""
    assert installed.run("dpkg-query", "--show", *PACKAGES) == "".join(f"{package}\t{VERSION}\n" for package in PACKAGES)
    for program in [*PACKAGES, "engramctl", "engramutl"]:
        for file in (f"man/man1/{program}.1.gz", f"bash-completion/completions/{program}", f"zsh/vendor-completions/_{program}"):
            assert installed.path(f"/usr/share/{file}").is_file()
    back_up_restore_and_drill(installed)

    daemon = installed.start_unit("engram-keeper")
    daemon.wait_until("the cluster is backed up", installed.backs_up)
    for package, process in zip(PACKAGES, [installed.processes[0], daemon], strict=True):
        assert installed.run("dpkg-query", "--show", "--showformat=${Depends}", package) == "passwd"
        assert set(re.findall(r"(/[^/]+)/[^/]*\.so[.\d]*$", Path(f"/proc/{process.popen.pid}/maps").read_text(), re.M)) == {f"/{package}"}

    # Modules that were built for the system's glibc.
    installed.shell("apt-get install -y --no-install-recommends libnss-myhostname")
    installed.write("/etc/nsswitch.conf", "passwd: compat\ngroup: compat\nhosts: files myhostname dns\n")
    installed.run("engram-keeper", "restore", "--to", "latest", "--data-dir", "/var/lib/owned", "--owner", "engram")
    assert installed.run("stat", "-c", "%U", "/var/lib/owned") == "engram\n"
    resolve_names_by_dns(installed)


def test_they_replace_the_packages_that_used_the_systems_libraries(debian, dist, tmp_path):
    """ENGRAM_OLD_DEBS names a folder with released packages. Without it, e091f35's packaging packs today's programs."""
    if "ENGRAM_OLD_DEBS" in os.environ:
        shutil.copytree(os.environ["ENGRAM_OLD_DEBS"], debian.path("/old"))
    else:
        run("git", "-C", ROOT, "archive", "--output", tmp_path / "old.tar", "e091f35", "packaging")
        run("tar", "-xf", "old.tar", cwd=tmp_path)
        # Today's programs need the compiler's libraries, which no Debian package has. The machine has them until the upgrade.
        script = tmp_path / "packaging/deb.py"
        script.write_text(script.read_text().replace('"--warnings=0"', '"--warnings=0", "--ignore-missing-info"'))
        for library in ("libgcc_s.so.1", "libstdc++.so.6"):
            shutil.copy(run("g++", f"-print-file-name={library}").strip(), debian.path("/usr/local/lib"))
        debian.run("ldconfig")
        run("python3", "-B", tmp_path / "packaging/dist.py", BUILD, debian.path("/old"), "deb")
    debian.shell("apt-get update; apt-get install -y /old/*.deb")
    install, *set_up = blocks_of("docs/install.md", "Debian packages")
    follow(debian, "".join(set_up))
    debian.units["engram-keeper"].wait_until("the cluster is backed up", lambda: debian.backs_up() or debian.is_protected())
    debian.shut_down()
    debian.shell("rm -f /usr/local/lib/lib*.so*; ldconfig")
    debian.shell("echo ETCD_SNAPSHOT_COUNT=5000 >>/etc/engram/engram.env")
    before = tree(debian, *KEPT, "/etc/engram/engram.env")

    for file in dist("deb").glob("*.deb"):
        shutil.copy(file, debian.root)
    debian.shell(install)
    assert "Removing libfmt9" in debian.shell("apt-get autoremove -y")
    assert tree(debian, *KEPT, "/etc/engram/engram.env") == before
    debian.start_unit("engram")
    assert engramctl(debian, debian.localise("127.0.0.1:2379"), "get", "greeting") == "greeting\nhello\n"
    debian.run("engram-keeper", "drill", "run")


def only_risk_is_the_disk(machine):
    (status,) = json.loads(machine.run("engram-keeper", "status", "-o", "json"))
    return [risk.split(",")[0] for risk in status["risks"]] == ["every store is on the member's disk"]


def test_the_readme_leads_to_backups_and_the_recovery_page_restores_it(debian, dist):
    shutil.copytree(dist("deb"), debian.path("/build/dist"))
    debian.shell("apt-get update")  # as scripts/package has done on the reader's machine
    (install,) = blocks_of("README.md", "Engram")
    follow(debian, install)
    debian.units["engram-keeper"].wait_until("the cluster is backed up", debian.backs_up)

    endpoint = debian.localise("127.0.0.1:2379")
    engramctl(debian, endpoint, "put", "key", "backed up")
    debian.run("engram-keeper", "backup")
    debian.path("/var/lib/engram/member/snap/db").unlink()
    (restore,) = blocks_of("docs/keeper/disasters.md", "A cluster of one member")
    follow(debian, restore)
    assert engramctl(debian, endpoint, "get", "key") == "key\nbacked up\n"
    # The daemon reports the outage until its watch is back.
    debian.units["engram-keeper"].wait_until("only the store's disk is a risk", lambda: only_risk_is_the_disk(debian), 60)


def test_purging_unused_packages_leaves_nothing(installed):
    installed.run("apt-get", "purge", "-y", *PACKAGES)
    assert traces(installed) == []


def test_the_units_run_as_documented_and_upgrade_removal_and_purge_keep_data_and_keys(installed, dist, tmp_path):
    for block in blocks_of("docs/install.md", "Debian packages")[1:]:
        follow(installed, block)
    server, daemon = installed.processes
    daemon.wait_until("the cluster is backed up", installed.backs_up)
    # The daemon takes this one, in folders that root's commands created.
    installed.run("engram-keeper", "backup")
    assert only_risk_is_the_disk(installed)
    assert daemon.stop() == 0
    server.stop()

    settings = installed.path("/etc/engram/engram.env")
    settings.write_text(settings.read_text() + "ETCD_SNAPSHOT_COUNT=5000\n")
    before = tree(installed, *KEPT)
    assert len(before) > 20

    for package in PACKAGES:
        run("dpkg-deb", "--raw-extract", *dist("deb").glob(f"{package}_*.deb"), tmp_path / package)
        control = tmp_path / package / "DEBIAN/control"
        control.write_text(control.read_text().replace(f"Version: {VERSION}", f"Version: {VERSION}+next"))
        run("dpkg-deb", "-Znone", "--build", tmp_path / package, installed.path(f"/next-{package}.deb"))
    installed.shell("apt-get install -y ./next-*.deb")
    assert installed.run("dpkg-query", "--show", *PACKAGES).count("+next") == 2
    assert tree(installed, *KEPT) == before and "ETCD_SNAPSHOT_COUNT=5000" in settings.read_text()

    installed.run("apt-get", "remove", "-y", *PACKAGES)
    assert tree(installed, *KEPT) == before and settings.exists()
    assert "kept /var/lib/engram," in installed.run("apt-get", "purge", "-y", *PACKAGES)
    assert tree(installed, *KEPT) == before
    assert [path for path in traces(installed) if not path.startswith(tuple(f"{folder}/" for folder in KEPT))] == sorted(KEPT[:3])

    installed.shell("apt-get install -y ./engram_*.deb ./engram-keeper_*.deb")
    assert tree(installed, *KEPT) == before
    installed.start_unit("engram")
    assert engramctl(installed, installed.localise("127.0.0.1:2379"), "get", "greeting") == "greeting\nhello\n"
    installed.run("engram-keeper", "drill", "run")
