"""The Debian packages, in a bare Debian 12."""
import shutil

import pytest
from journey import back_up_restore_and_drill
from machine import VERSION, blocks_of

pytestmark = pytest.mark.slow
PACKAGES = ["engram", "engram-keeper"]
KEPT = ["/var/lib/engram", "/var/lib/engram-keeper", "/etc/engram-keeper", "/var/backups/etcd"]


def traces(machine):
    """What is named after Engram, outside the packages' own archives."""
    return sorted(f"/{path.relative_to(machine.root)}" for path in machine.root.rglob("*engram*") if path.suffix != ".deb")


@pytest.fixture
def installed(debian, dist):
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


def test_purging_unused_packages_leaves_nothing(installed):
    installed.run("apt-get", "purge", "-y", *PACKAGES)
    assert traces(installed) == []
