"""A peer that replaces its streams stays active, so a removal that would lose the quorum is refused."""
import socket

from engram_testing import wait_for


def test_a_reconnected_follower_is_not_removed_while_another_member_is_down(cluster):
    cluster.start_new(3)
    leader = cluster.leader()
    follower, other = cluster.followers()
    wait_for("both followers to be active", lambda: leader.active_peers() == 2)
    ours, theirs = leader.status()["header"], follower.status()["header"]

    # This stream takes the place of the follower's, and ends when the follower has opened its next one.
    with socket.create_connection(("127.0.0.1", leader.peer_port), timeout=60) as stream:
        stream.sendall(f"GET /raft/stream/message/{int(theirs['member_id']):x} HTTP/1.1\r\nHost: x\r\nX-Server-Version: 3.7.3\r\n"
                       f"X-Min-Cluster-Version: 3.0.0\r\nX-Etcd-Cluster-ID: {int(ours['cluster_id']):x}\r\n"
                       f"X-Raft-To: {int(ours['member_id']):x}\r\n\r\n".encode())
        assert stream.makefile("rb").read().startswith(b"HTTP/1.1 200")
    leader.put("k", "v")
    assert leader.active_peers() == 2

    other.kill()
    wait_for("the leader to miss a member", lambda: leader.active_peers() == 1)
    status, body = leader.call("/v3/cluster/member/remove", {"ID": theirs["member_id"]})
    assert status != 200 and "unhealthy cluster" in body["message"]
    leader.put("k", "the quorum holds")
