"""What operators and hosts do to a cluster. Each event works on etcd members too, and ends with as many members running as the cluster lists."""
import json

import rig
from engram_testing import wait_for
from harness.db_file import PAGE, flip, pages_in_use
from harness.disks import cut_power
from harness.programs import CACHE, server_program
from member_hosts import MemberHosts


def any_member(site):
    return site.draw.choice(site.cluster.nodes)


def start(site, *nodes):
    for node in nodes:
        node.start(wait=False)
    for node in nodes:
        site.await_serving(node)


def tell_keeper(site, **changes):
    site.keeper.stop()
    site.keeper.configure(endpoints=site.urls(), **changes)
    site.keeper.start(wait=False)


def join(site):
    """As kubeadm does."""
    node = site.cluster.join(learner=True, **site.new_member())
    wait_for("the promotion", lambda: site.cluster.try_call(site.cluster.leader(), "/v3/cluster/member/promote", {"ID": node.id}), seconds=120)
    site.await_serving(node)


def leave(site, node):
    site.cluster.nodes.remove(node)

    def is_gone():
        via = site.cluster.nodes[0]
        via.call("/v3/cluster/member/remove", {"ID": node.id})
        listed = site.cluster.try_call(via, "/v3/cluster/member/list", {})
        return listed and all(member["ID"] != node.id for member in listed["members"])
    wait_for("the removal", is_gone)
    node.wipe() if node.db.exists() else node.kill()


def harm(site, action):
    """Engram heals itself, but no member does so twice: autopilot then wants a person. That person replaces it, as with etcd."""
    if len(site.cluster.nodes) < 3:
        return restore(site)
    node = any_member(site)
    node.stop()
    action(node)
    if not node.is_etcd and node.name not in site.harmed:
        site.harmed.add(node.name)
        return start(site, node)
    leave(site, node)
    join(site)
    tell_keeper(site)


def restart(site):
    node = any_member(site)
    node.stop()
    start(site, node)


def power_cut(site):
    nodes = site.cluster.nodes
    cut_power([site.keeper.disk, *(node.disk for node in nodes)], [site.keeper.daemon, *(node.process for node in nodes)])
    site.keeper.start(wait=False)
    start(site, *nodes)


def wipe(site):
    harm(site, lambda node: node.wipe())


def damage(site):
    harm(site, lambda node: flip(node.db, site.draw.choice(pages_in_use(node.db.read_bytes())) * PAGE + 24))


def partition(site):
    site.cluster.isolate(site.cluster.leader())
    if len(site.cluster.nodes) > 2:
        site.cluster.leader()
        site.await_writes()
    site.cluster.heal()


def add(site):
    if len(site.cluster.nodes) > site.conditions.members:
        leave(site, any_member(site))
    join(site)
    tell_keeper(site)


def remove(site):
    if len(site.cluster.nodes) <= site.conditions.members:
        join(site)
    leave(site, any_member(site))
    tell_keeper(site)


def store_last_write(site):
    site.traffic.stop()
    newest = site.await_serving(any_member(site))[0]
    wait_for("the last write in the bucket", lambda: site.keeper.living()["windows"][-1]["last_revision"] >= newest)
    return newest


def restore(site):
    """All members are lost, after the last write has reached the bucket."""
    store_last_write(site)
    while site.cluster.nodes:
        site.cluster.nodes.pop().wipe()
    nodes = [site.cluster.add_node(**site.new_member()) for _ in range(site.conditions.members)]
    for node in nodes:
        node.cluster = site.cluster.names()
        site.offsite.on_new_machine("restore", f"--data-dir={node.data_dir}", f"--name={node.name}", f"--initial-cluster={node.cluster}",
                                    f"--initial-advertise-peer-urls={node.peer_url}", f"--initial-cluster-token={nodes[0].name}")
    start(site, *nodes)
    site.oldest_revision = site.await_serving(nodes[0])[0]
    tell_keeper(site)
    site.traffic.start()


def compact(site):
    revision = any_member(site).client().revision()
    status, body = any_member(site).call("/v3/kv/compaction", {"revision": revision, "physical": True})
    assert status == 200 or "compacted" in body, body
    site.oldest_revision = revision


def defragment(site):
    for node in site.cluster.nodes:
        node.ok("/v3/maintenance/defragment")


def rotate(site):
    """The keeper gets a new signing key."""
    keeper = site.keeper
    path = keeper.folder / f"sign{next(site.numbers)}"
    made = keeper.plain("keys", "generate", "--signing", str(path))
    assert made.code == rig.OK, str(made)
    site.offsite.signers.append(made.out.split("public  ")[1].strip())
    tell_keeper(site, sign=path, more=f"trusted_signers: {json.dumps(site.offsite.signers)}")


def upgrade(site):
    """Each member in turn runs the last release, or etcd where that is not built, and then its own program again."""
    release = CACHE / "release-7bbe8a13/bin/engram"
    own = [(node, node.program) for node in site.cluster.nodes]
    for node, program in [(node, str(release) if release.exists() and not node.is_etcd else server_program("etcd")) for node, _ in own] + own:
        node.stop()
        node.program = program
        start(site, node)


def back_up(site):
    site.keeper.ok("backup")


def recover(site):
    """`recover` leaves the healthy cluster alone. Then one member, or a majority, loses its data and stays down."""
    nodes = site.cluster.nodes
    with MemberHosts(site) as hosts:
        hosts.boot()
        processes = [node.process for node in nodes]
        hosts.run_recover(rig.OK if site.writable else rig.UNSAFE)
        assert [node.process for node in nodes] == processes, "`recover` has restarted a healthy member"
        if not site.writable:  # it has asked for a larger quota first
            return

        lost = site.draw.sample(nodes, site.draw.choice([1, len(nodes) // 2 + 1]))
        store_last_write(site)
        for node in lost:
            hosts.take_down(node)
            node.wipe()
        hosts.run_recover(rig.OK)
    revisions = [site.await_serving(node)[0] for node in nodes]
    if 2 * len(lost) >= len(nodes):
        site.oldest_revision = revisions[0]
    site.traffic.start()


EVENTS = {event.__name__: event for event in (
    restart, power_cut, wipe, damage, partition, add, remove, restore, compact, defragment, rotate, upgrade, back_up, recover)}
