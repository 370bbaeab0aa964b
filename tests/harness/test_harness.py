"""The fixtures and their faults do what they say."""
import pytest
from engram_testing import b64, wait_for


def test_an_isolated_leader_is_replaced_and_catches_up(new_cluster):
    cluster = new_cluster(proxied=True).start_new(3)
    old = cluster.leader()
    cluster.isolate(old)
    wait_for("a write on the other side", lambda: cluster.leader().try_put("k", "v"))
    assert "kvs" not in old.get("k", serializable=True)
    cluster.heal()
    cluster.check_equal()


def test_a_second_keeper_reads_a_shared_store(member, store, new_keeper):
    writer, reader = new_keeper([member], segment=0), new_keeper([member], segment=0)
    writer.configure(stores=[store])
    reader.configure(stores=[store], sign=writer.sign, identity=writer.identity, recipients=writer.recipients)
    member.put("/a", "shared")
    writer.ok("backup")
    assert "shared" in reader.ok("get", "/a").out


@pytest.mark.slow
def test_the_api_server_stores_in_the_member(api_server, member):
    api_server.kubectl("create", "namespace", "probe")
    assert member.get("/registry/namespaces/probe")["kvs"][0]["key"] == b64("/registry/namespaces/probe")
