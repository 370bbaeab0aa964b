"""The tarball, on this machine, on a bare Debian and on a system without glibc."""
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from engram_testing import running
from journey import back_up_restore_and_drill, engramctl
from machine import VERSION, run


def unpack(dist, folder):
    (archive,) = dist("tarball").glob("*.tar.gz")
    folder.mkdir(parents=True)
    run("tar", "-xzf", archive, "-C", folder)
    (top,) = folder.iterdir()
    assert archive.name == f"{top.name}.tar.gz" and top.name.startswith(f"engram-{VERSION}-linux-")
    return top


def test_it_runs_through_links_with_its_own_libraries_only(dist, tmp_path):
    run("sha256sum", "--check", "--strict", "SHA256SUMS", cwd=dist("tarball"))
    top = unpack(dist, tmp_path / "a folder")
    (tmp_path / "first").symlink_to(top / "bin/engram")
    (tmp_path / "etcd").symlink_to("first")

    assert run("./etcd", "--version", cwd=tmp_path, env={"PATH": "/nowhere"}).startswith("etcd Version: ")
    assert run(top / "lib/engram/compat/etcdctl", "version").startswith("etcdctl version: ")
    assert run("engram-keeper", "--version", env={"PATH": str(top / "bin")}).startswith(f"engram-keeper {VERSION} ")
    with running(tmp_path / "data", program=str(tmp_path / "etcd")) as server:
        server.put("key", "value")
        assert run(top / "bin/engramctl", "--endpoints", server.endpoint, "--dial-timeout=60s", "get", "key") == "key\nvalue\n"
        process = Path(f"/proc/{server.process.pid}")
        assert (process / "comm").read_text() == "engram\n"
        libraries = set(re.findall(r" (/.*\.so[.\d]*)$", (process / "maps").read_text(), re.M))
    assert len(libraries) > 10 and {Path(library).parent for library in libraries} == {top / "lib/engram"}

    licences = top / "share/engram/licenses"
    for package in ("libc6", "libssl3", "libgrpc29", "libcurl4"):
        assert (licences / f"{package}.copyright").is_file() and f"\n{package} " in (licences / "README").read_text()

    top.rename(tmp_path / "a:b")
    refused = subprocess.run([tmp_path / "a:b/bin/engram", "--version"], capture_output=True, text=True)
    assert refused.returncode == 127 and "move it to a path without ':'" in refused.stderr


@pytest.fixture
def foreign(new_machine, busybox, dist):
    """A system that has a static BusyBox and no library at all, with links to the unpacked programs on its PATH."""
    machine = new_machine()
    for folder in ("/bin", "/tmp", "/var/lib"):
        machine.path(folder).mkdir(parents=True)
    for name in ("sh", "readlink"):
        shutil.copy(busybox, machine.path(f"/bin/{name}"))
    top = unpack(dist, machine.path("/my programs"))
    for program in top.glob("bin/*"):
        machine.path(f"/bin/{program.name}").symlink_to(f"/{program.relative_to(machine.root)}")
    machine.write("/etc/hosts", "127.0.0.1 localhost member.test store.test\n")
    return machine


@pytest.mark.slow
def test_without_any_system_library_it_serves_backs_up_restores_and_drills(foreign):
    endpoint = back_up_restore_and_drill(foreign)
    assert "key\n" in engramctl(foreign, endpoint.replace("127.0.0.1", "member.test"), "get", "key")

    # A drill finds the server beside the keeper, without help from PATH.
    foreign.path("/bin/engram").unlink()
    foreign.run("engram-keeper", "drill", "run")
