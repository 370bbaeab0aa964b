"""A member whose db may be wrong gives it to nobody, and makes no healthy member exit."""
import pytest
from engram_testing import b64, wait_for
from harness.db_file import without_checksums
from test_data_directory import restore, save

pytestmark = pytest.mark.usefixtures("without_autopilot")
AT_START = "--feature-gates=InitialCorruptCheck=true"
SHORT_LOG = ["--snapshot-count=10", "--snapshot-catchup-entries=5"]
slow = pytest.mark.slow


def after_an_outage(cluster, changed_key, args=()):
    """Leaves all members down: the one with a changed byte, one that needs a snapshot, and a healthy one."""
    cluster.start_new(3, args=[AT_START, *SHORT_LOG, *args])
    corrupt = cluster.leader()
    behind, healthy = cluster.followers()
    corrupt.put("old", "precious-old")
    cluster.check_equal()
    behind.stop()
    corrupt.put("new", "precious-new")
    for i in range(60):
        corrupt.put("filler", str(i))
    cluster.check_equal([corrupt, healthy])
    healthy.kill()
    corrupt.try_put("uncommitted", "makes its log the longest")
    corrupt.stop()
    value = f"precious-{changed_key}".encode()
    assert value in corrupt.db.read_bytes()
    corrupt.db.write_bytes(without_checksums(corrupt.db.read_bytes().replace(value, value[:-1] + b"X")))
    return {"corrupt": corrupt, "behind": behind, "healthy": healthy}


def start_in_turn(nodes):
    for node in nodes:
        node.start(wait=False)
        wait_for(f"{node.name} to run", lambda node=node: node.says("restarting local member"))


def assert_right_values(nodes):
    for node in nodes:
        node.await_ready()
        for key in ("old", "new"):
            assert node.get(key)["kvs"][0]["value"] == b64(f"precious-{key}")


def assert_refused(corrupt):
    wait_for("the corrupt member to exit", corrupt.died)
    assert corrupt.says("found data inconsistency with")
    assert not corrupt.says("sending database snapshot")
    assert not corrupt.says("serving client traffic")


@pytest.mark.parametrize(("order", "changed_key"), [
    ("healthy corrupt behind", "new"),
    pytest.param("healthy corrupt behind", "old", marks=slow),
    pytest.param("corrupt healthy behind", "new", marks=slow),
    pytest.param("behind corrupt healthy", "old", marks=slow),
])
def test_a_changed_byte_does_not_spread_after_an_outage(cluster, order, changed_key):
    nodes = after_an_outage(cluster, changed_key)
    start_in_turn(nodes[role] for role in order.split())
    assert_refused(nodes["corrupt"])
    assert_right_values([nodes["healthy"], nodes["behind"]])


@slow
@pytest.mark.parametrize("changed_key", ["old", "new"])
def test_a_changed_byte_does_not_spread_while_the_healthy_member_is_down(cluster, changed_key):
    nodes = after_an_outage(cluster, changed_key)
    start_in_turn([nodes["corrupt"], nodes["behind"]])
    assert_refused(nodes["corrupt"])
    start_in_turn([nodes["healthy"]])
    assert_right_values([nodes["healthy"], nodes["behind"]])


@slow
def test_the_corrupt_member_repairs_itself_once_the_others_serve(cluster):
    nodes = after_an_outage(cluster, "new", ["--engram-auto-repair"])
    start_in_turn(nodes.values())
    assert_right_values(nodes.values())
    assert nodes["corrupt"].says("replaced the db")
    wait_for("the copy to be confirmed", lambda: nodes["behind"].says("a majority has confirmed") or nodes["behind"].says("checking passed"))


@slow
def test_a_periodic_check_does_not_outvote_a_member_with_a_copy(cluster):
    nodes = after_an_outage(cluster, "new")
    for node in nodes.values():
        node.args = [*SHORT_LOG, "--corrupt-check-time=200ms"]
    start_in_turn([nodes["corrupt"], nodes["behind"]])
    nodes["behind"].await_ready()
    start_in_turn([nodes["healthy"]])

    def alarms():
        return nodes["corrupt"].call("/v3/maintenance/alarm", {"action": "GET"})[1].get("alarms")

    nodes["corrupt"].await_ready()
    assert wait_for("an alarm", alarms) == [{"alarm": "CORRUPT"}]


def test_a_restored_member_that_nobody_can_confirm_serves(cluster, tmp_path):
    first, second, behind = cluster.start_new(3, args=SHORT_LOG).nodes
    first.put("restored", "v")
    cluster.check_equal()
    snapshot = save(first, tmp_path / "snapshot.db")
    for node in cluster.nodes:
        node.wipe()
        restore(node, snapshot)
    first.start(wait=False)
    second.start()
    for i in range(40):
        wait_for("a write", lambda i=i: first.try_put("k", str(i)))
    cluster.kill_all()

    # Its WAL begins with entry 1, and has no put of the restored key.
    first.args = [*SHORT_LOG, AT_START]
    first.start(wait=False)
    behind.start(wait=False)
    assert first.await_ready().get("restored")["count"] == "1"
