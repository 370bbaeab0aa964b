"""`recover` neither drops nor uses revisions without a digest unasked."""
import os
import pty
import subprocess

import pytest
from engram_testing import wait_for
from harness.ssh_hosts import KEEPER, Plane
from rig import UNPROVEN
from test_recover import hold
from test_storage import Proxy


@pytest.mark.slow
@pytest.mark.parametrize("answer", ["yes", ""])
def test_at_a_terminal_it_shows_both_points_and_asks(tmp_path, cleanup, answer):
    plane = cleanup.enter_context(Plane(tmp_path / "plane")).create(names=("m1",))
    (host,) = plane.members
    for i in range(500):
        assert host.ctl("put", f"/large/{i}", "v" * 4000)
    plane.back_up()
    newest = plane.put("/last")

    link = Proxy(int(host.client_url.rsplit(":", 1)[1]), rate=64 << 10, host=host.address)  # too slow to read the keys
    cleanup.callback(link.close)
    host.write("/root/slow.yaml", host.path(f"{KEEPER}/keeper.yaml").read_text().replace(host.client_url, f"https://{host.address}:{link.port}"))
    host.sh("engram-keeper --config /root/slow.yaml run </dev/null >/var/log/slow.log 2>&1 & echo $! >/root/pid")
    wait_for("a segment", lambda: list((plane.folder / "store").rglob("*.seg.manifest")), seconds=120)
    host.sh("kill -9 $(cat /root/pid)")
    hold(host)
    host.sh(f"rm -r {host.data_dir}/member")

    refused = plane.run("--yes")
    assert refused.returncode == UNPROVEN and "--unproven" in refused.stderr, refused
    keyboard, terminal = pty.openpty()
    cleanup.callback(os.close, keyboard)
    cleanup.callback(os.close, terminal)
    os.write(keyboard, f"{answer}\nyes\n".encode())
    done = subprocess.run(plane.command(), stdin=terminal, env={**os.environ, "TMPDIR": str(plane.folder)}, capture_output=True, text=True, timeout=400)
    assert done.returncode == 0 and f"No digest proves revisions {newest}" in done.stderr, done
    assert ("kvs" in host.ctl("get", "/last")) == (answer == "yes")
