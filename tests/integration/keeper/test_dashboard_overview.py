"""What the dashboard says of members, jobs and names, against what was done to the cluster."""
import json
import urllib.parse
import urllib.request

from browser import TOKEN, add_dashboard
from engram_testing import b64, wait_for


def dashboard(keeper):
    """Starts the daemon with a dashboard, and returns a function that gets a resource."""
    address = add_dashboard(keeper)
    keeper.start()

    def get(resource, **parameters):
        url = f"{address}api/v1/clusters/prod/{resource}?{urllib.parse.urlencode(parameters)}"
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(
                urllib.request.Request(url, headers={"Authorization": f"Bearer {TOKEN}"}), timeout=60) as response:
            return json.load(response)["result"]
    return get


def put(node, key):
    return int(node.put(key, "v")["header"]["revision"])


def delete(node, key):
    return int(node.ok("/v3/kv/deleterange", {"key": b64(key)})["header"]["revision"])


def test_a_keeper_with_one_endpoint_shows_all_members(cluster, new_keeper):
    first, second, third = cluster.start_new(3).nodes
    keeper = new_keeper([first])
    get = dashboard(keeper)
    keeper.archived(put(first, "/a"))

    def shown(field):
        return {member["name"]: member[field] for member in get("members")["members"]}

    wait_for("three healthy members", lambda: shown("health") == {"m1": "healthy", "m2": "healthy", "m3": "healthy"})
    wait_for("the leader", lambda: [name for name, role in shown("role").items() if role == "leader"] == [cluster.leader().name])
    wait_for("the sizes", lambda: shown("db_bytes") == {node.name: int(node.status()["dbSize"]) for node in cluster.nodes})

    wait_for("the servers", lambda: [one.get("server") for one in get("members")["members"]] == ["Engram"] * 3)

    third.kill()
    wait_for("one member less", lambda: shown("health") == {"m1": "healthy", "m2": "healthy", "m3": "unreachable"})
    second.kill()
    without_quorum = get("members")
    assert not without_quorum["confirmed"]
    assert [(one["name"], one["role"], one["health"]) for one in without_quorum["members"]] == [
        ("m1", "voter", "unhealthy"), ("m2", "voter", "unreachable"), ("m3", "voter", "unreachable")]


def test_an_etcd_member_is_shown_as_etcd(new_rig):
    get = dashboard(new_rig("etcd").keeper)
    wait_for("the server", lambda: [one.get("server") for one in get("members")["members"]] == ["etcd"])


def test_jobs_show_a_failed_drill_and_a_lost_member(member, keeper):
    get = dashboard(keeper)
    keeper.archived(put(member, "/a"))

    def results():
        return {job["name"]: job["result"] for job in get("jobs")["jobs"]}

    wait_for("the first snapshot", lambda: results().items() >= {"snapshot": "ok", "archive": "ok", "bundle": "off", "drill": "off"}.items())
    assert keeper.run("drill", "run", "--server", "/bin/false").code != 0
    wait_for("the failed drill", lambda: results()["drill"] == "failed")
    member.kill()
    wait_for("the daemon's problem", lambda: results().get("daemon") == "failed")


def test_search_finds_what_exists_and_what_was_deleted_also_across_a_gap(member, keeper):
    for name in ("web", "gone-in-the-gap", "gone"):
        put(member, f"/registry/deployments/shop/{name}")
    for number in range(9):
        puts = [{"request_put": {"key": b64(f"/registry/pods/shop/web-{number}{i:02}"), "value": b64("v")}} for i in range(100)]
        member.ok("/v3/kv/txn", {"success": puts})
    get = dashboard(keeper)
    keeper.archived(put(member, "/registry/configmaps/shop/brief"))
    delete(member, "/registry/configmaps/shop/brief")
    keeper.archived(delete(member, "/registry/deployments/shop/gone"))

    def found(text):
        return {match["name"]: match["exists"] for match in get("search", text=text)["matches"]}

    wait_for("the deletion", lambda: found("GONE deployment") == {"deployment/gone -n shop": False, "deployment/gone-in-the-gap -n shop": True})
    assert found("brief") == {"configmap/brief -n shop": False}
    assert found("no-such-name") == {}
    many = get("search", text="web")
    assert many["more"] and len(many["matches"]) == 200 and many["matches"][0]["key"] == "/registry/deployments/shop/web"

    keeper.stop()
    delete(member, "/registry/deployments/shop/gone-in-the-gap")
    put(member, "/registry/deployments/shop/made-in-the-gap")
    put(member, "/a")
    member.ok("/v3/kv/compaction", {"revision": put(member, "/a"), "physical": True})
    keeper.start()
    wait_for("the snapshot after the gap", lambda: found("the-gap") == {
        "deployment/gone-in-the-gap -n shop": False, "deployment/made-in-the-gap -n shop": True})
