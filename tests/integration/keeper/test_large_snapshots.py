"""A snapshot of several frames and ranges, and what a terminal shows meanwhile."""
import base64
import contextlib
import hashlib
import os
import pty
import signal
import subprocess
import threading
from types import SimpleNamespace

import pytest
from engram_testing import BIN, wait_for
from harness.peer_proxy import PeerProxy
from harness.readable import readable
from rig import DAMAGED, KEEPER, compare, program, rng, spawn, tool

ERASE = b"\r\033[K"


@pytest.fixture
def r(new_rig):
    return new_rig("engram", segment=0)


def fill(r):
    draw = rng("values")
    for i in range(10):
        r.client.put(f"/large/{i}", base64.b64encode(draw.randbytes(600_000)).decode())
    return r.client.state()[1]


def test_several_frames_open_with_stock_tools_and_with_every_reader(r):
    state = fill(r)
    name = r.keeper.json("backup")["name"]
    stored = r.keeper.objects(kind="fulls")[-1]
    assert stored.stat().st_size > 4 << 20
    packed = r.folder / "snapshot.zst"
    subprocess.run([tool("age"), "-d", "-i", r.keeper.recovery, "-o", packed, stored], check=True)
    plain = subprocess.check_output([tool("zstd"), "-dc", packed])
    assert hashlib.sha256(plain).hexdigest() == r.keeper.json("describe", name)["plain_sha256"]
    assert int(subprocess.check_output([tool("zstd"), "-l", packed], text=True).splitlines()[1].split()[0]) == len(plain) // 2**20 + 1
    r.keeper.ok("verify", "--all", "--deep")

    compare(state, r.on(r.keeper.restore("latest", "restored")[0]).client().state()[1], "restored")
    r.keeper.ok("restore", "--snapshot-file", str(r.folder / "file.db"))
    subprocess.run([program("etcd", "etcdutl"), "snapshot", "restore", r.folder / "file.db", "--data-dir", r.folder / "by-etcdutl"],
                   check=True, capture_output=True)
    compare(state, r.on(r.folder / "by-etcdutl").client().state()[1], "by etcdutl")
    r.keeper.ok("import", str(packed))


def test_damage_in_a_late_frame_leaves_nothing_behind(r):
    r.keeper.configure(encryption=False)  # or age would notice it first
    fill(r)
    r.keeper.ok("backup")
    stored = r.keeper.objects(kind="fulls")[-1]
    damaged = bytearray(stored.read_bytes())
    damaged[len(damaged) * 3 // 4] ^= 1
    stored.chmod(0o600)
    stored.write_bytes(damaged)
    before = set(r.folder.iterdir())
    r.keeper.fails(DAMAGED, "restore", "--data-dir", str(r.folder / "restored"))
    r.keeper.fails(DAMAGED, "restore", "--snapshot-file", str(r.folder / "file.db"))
    r.keeper.fails(DAMAGED, "get", "/large/0")
    assert set(r.folder.iterdir()) == before
    assert not [path for path in r.keeper.state_dir.rglob("*") if path.stat().st_size >= 1 << 20]


def test_a_new_sha_256_does_not_get_a_damaged_page_imported(r):
    r.client.put("/key", "the original value")
    path = r.folder / "saved.db"
    subprocess.run([f"{BIN}/engramctl", f"--endpoints={r.member.url}", "snapshot", "save", path], check=True, capture_output=True)
    r.keeper.ok("import", str(path))
    db = path.read_bytes()[:-32].replace(b"the original value", b"the 0riginal value")
    path.write_bytes(db + hashlib.sha256(db).digest())
    r.keeper.fails(DAMAGED, "import", str(path))


def test_a_backup_that_is_terminated_leaves_no_plain_snapshot(r):
    fill(r)
    r.keeper.configure(cluster_more="snapshot_bandwidth: 1MiB/s")
    backup = r.keeper.begin("backup")
    wait_for("the download", lambda: list(r.keeper.state_dir.rglob("snapshot.db.part")))
    backup.terminate()
    backup.communicate(timeout=60)
    assert backup.returncode != 0 and not list(r.keeper.state_dir.rglob("snapshot.db*"))


def test_a_restore_is_published_only_once_it_has_told_what_is_lost(r):
    r.client.put("/key", "value")
    r.keeper.ok("backup")
    held, released, target = threading.Event(), threading.Event(), r.folder / "restored"

    def hold_the_comparison(piece):
        if b"HashKV" in piece:
            held.set()
            released.wait(60)
        return piece

    with contextlib.closing(PeerProxy(SimpleNamespace(peer_port=r.member.client_port, hex_id=""), set())) as proxy:
        proxy.change = hold_the_comparison
        r.keeper.configure(endpoints=[f"http://127.0.0.1:{proxy.port}"])
        restore = r.keeper.begin("restore", "--data-dir", str(target))
        wait_for("the member to be built", lambda: (r.folder / "restored.restoring/data/member").exists() or target.exists())
        assert held.wait(60)
        published_meanwhile = target.exists()
        released.set()
        printed = restore.communicate(timeout=60)[0]
    assert restore.returncode == 0 and (target / "member").exists(), printed
    # On an overloaded machine the comparison may have timed out by then.
    assert "cannot be compared" in printed or not published_meanwhile, printed


@pytest.mark.parametrize("which", ["engramctl", "engram-keeper"])
def test_a_terminal_shows_a_long_step_and_then_only_the_result(r, which):
    r.client.put("/key", "value")
    command, result = {"engramctl": ([f"{BIN}/engramctl", f"--endpoints={r.member.url}", "--command-timeout=5m", "get", "/key"], b"/key\r\nvalue"),
                       "engram-keeper": ([KEEPER, "--config", r.keeper.config, "backup"], b"snapshot ")}[which]
    terminal, inside = pty.openpty()
    r.member.process.send_signal(signal.SIGSTOP)
    process = spawn(command, stdout=inside, stderr=inside, env={**os.environ, "TERM": "xterm"})
    os.close(inside)
    try:
        assert readable([terminal], 60)
        shown = os.read(terminal, 4096)
    finally:
        r.member.process.send_signal(signal.SIGCONT)
    assert shown.startswith(ERASE) and shown.endswith(b" s\r"), shown
    with contextlib.suppress(OSError):  # the command has closed the terminal
        while more := os.read(terminal, 4096):
            shown += more
    os.close(terminal)
    assert process.wait(60) == 0 and ERASE + result in shown, shown
