"""Log rotation removes its own old files and no others."""
import pytest
from engram_testing import wait_for
from harness.programs import server_program

OTHERS = ["etcd-backup.log", "etcd-.log", "etcd-2020-01-02.log", "etcd-2020-13-02T03-04-05.006.log", "etcd-2020-01-02T03-04-05.006.log.keep",
          "etcd-events-2020-01-02T03-04-05.006.log"]
OWN = ["etcd-2020-01-01T00-00-00.000.log.gz", "etcd-2020-01-02T00-00-00.000.log"]


@pytest.mark.parametrize("kind", ["engram", "etcd"])
@pytest.mark.parametrize("limit", ['"maxbackups": 1', '"maxage": 1'])
def test_rotation_touches_only_its_own_files(cluster, tmp_path, kind, limit):
    logs = tmp_path / "logs"
    logs.mkdir()
    for name in OTHERS + OWN:
        (logs / name).write_text("old")
    (logs / "etcd.log").write_text("x" * (1 << 20))
    flags = [f"--log-outputs=stderr,{logs}/etcd.log", "--enable-log-rotation", f'--log-rotation-config-json={{"maxsize": 1, {limit}}}']
    cluster.start_new(1, programs=[server_program(kind)], args=flags)
    wait_for("the old files to go", lambda: not any((logs / name).exists() for name in OWN))
    cluster.nodes[0].stop()
    assert [name for name in OTHERS if not (logs / name).exists()] == []
    assert len(list(logs.iterdir())) == len(OTHERS) + 2
