"""One kit through further clusters, new keys, a new bucket, the loss of all hosts of a cluster, and a theft."""
import hashlib
import json
import shutil
import time

from harness.lab.bucket import CREDENTIALS
from harness.lab.unit_host import unit_host
from kit_site import opens
from protection import KEEPER

CLUSTERS = ["ops", "prod", "search"]
PRODUCTION_RPO_SECONDS = 30


def keys_of(site):
    return {host.sh(f"cat {KEEPER}/{name}") for host in (*site.lab.nodes, *site.others.values()) for name in ("identity", "signing.key")}


def snapshots_in(folder):
    return {path.relative_to(folder): hashlib.sha256(path.read_bytes()).digest() for path in folder.glob("*/*/*/fulls/*.age")}


def check_fleet(site):
    """The kit shows all three, and has what each of them writes now."""
    site.check()
    assert sorted(name for name, status in site.status().items() if status["protected"]) == CLUSTERS
    for name, host in site.others.items():
        revision = json.loads(host.sh(f"engramctl put /now {name} -w json"))["header"]["revision"]
        assert site.lab.eventually(site.laptop, f"engram-keeper get {name} /now --at {revision} {site.keys}", seconds=180).strip() == name
        assert site.laptop.sh(f"engram-keeper get {name} /first-day --at 2 {site.keys}").strip() == name


def two_more_clusters(site):
    for name in ("search", "ops"):
        host = site.others[name] = unit_host(site.lab.network, site.laptop)
        host.sh(f"engramctl put /first-day {name}")
        assert f"{name} is protected by 1 keeper" in site.job(f"protect --host {host.name} {site.bucket.flags} --name {name} {site.keys}")
        host.sh("engramctl del /first-day")
    assert site.laptop.sh("ls recovery-kit*").split() == ["recovery-kit"]
    check_fleet(site)


def a_rotation(site):
    keys, snapshots = keys_of(site), snapshots_in(site.bucket.folder())
    site.job(f"keys rotate {site.keys}")
    assert not keys & keys_of(site) and site.laptop.sh("ls recovery-kit*").split() == ["recovery-kit"]
    assert snapshots and snapshots.items() < snapshots_in(site.bucket.folder()).items(), "none is rewritten, and the drills' are new"
    check_fleet(site)


def a_new_bucket(site):
    """The operator does not store the kit that names it, and then deletes the old bucket."""
    site.bucket.folder("new").parent.mkdir()
    site.job(f"store move s3://new/lab --to-option endpoint={site.bucket.relay.url} {site.keys}")
    site.laptop.sh("rm recovery-kit-*")
    assert snapshots_in(site.bucket.folder()).items() < snapshots_in(site.bucket.folder("new")).items()
    check_fleet(site)
    shutil.rmtree(site.bucket.folder().parent)
    site.keys += " --store s3://new/lab"
    check_fleet(site)


def all_hosts_are_lost(site):
    lab, old, traffic = site.lab, site.lab.nodes, site.traffic
    new = [lab.new_host() for _ in old]
    for node in old:
        node.stop()
    lost_at, acknowledged = time.monotonic(), traffic.acknowledged[:]
    for node in old:
        node.wipe()
    lab.set_nodes([])
    lab.network.balance(new)
    hosts = " ".join(f"--host {gone.name}={host.address}" for gone, host in zip(old, new, strict=True))
    site.job(f"recover prod {site.keys} {hosts}")
    lab.set_nodes(new)

    lost = traffic.lost_now(acknowledged)
    age = max((lost_at - traffic.times[write] for write in lost), default=0)
    print(f"{len(lost)} of {len(acknowledged)} acknowledged writes are lost, of the last {age:.1f} s", flush=True)
    assert age < PRODUCTION_RPO_SECONDS
    traffic.acknowledged[:] = [write for write in traffic.acknowledged
                               if traffic.times[write] < lost_at - PRODUCTION_RPO_SECONDS or traffic.times[write] > lost_at + 1]
    assert site.laptop.sh("ls recovery-kit*").split() == ["recovery-kit"]
    check_fleet(site)
    check_first_day(site)


def check_first_day(site):
    assert site.reads_the_first_day(site.laptop, site.keys)
    assert all(site.reads_the_first_day(node) for node in site.lab.nodes)
    site.laptop.sh(f"engram-keeper verify --all --deep {site.keys}")


def thief_of(site, node):
    """A host with that node's disk and the kit. It has a keeper from each: the node's own, and one that the kit endorses, in /root/own."""
    thief = site.lab.network.add_host()
    thief.environment = CREDENTIALS
    for folder in ("/etc/kubernetes", KEEPER, "/var/lib/engram-keeper"):
        shutil.copytree(node.path(folder), thief.path(folder), ignore=shutil.ignore_patterns("*.sock"))
    tls = "--cacert $PKI/ca.crt --cert $PKI/healthcheck-client.crt --key $PKI/healthcheck-client.key"
    thief.sh(f"""ssh {site.laptop.name} tar -cP /opt/engram /root/recovery-kit | tar -xP
                 ln -s /opt/engram/bin/* /usr/local/bin
                 PKI=/etc/kubernetes/pki/etcd
                 engram-keeper init --name prod --endpoints https://{site.lab.nodes[0].address}:2379 {tls} --dir /root/own \\
                   --kit recovery-kit --store s3://new/lab --store-option endpoint={site.bucket.relay.url}""")
    return thief


def check_theft(site, thief, earlier):
    store, laptop = site.bucket.folder("new"), site.laptop
    loot = [thief.path(path) for path in (f"{KEEPER}/identity", "/root/own/identity", "/root/recovery-kit")]
    later = [json.loads(host.sh("engram-keeper backup -o json"))["name"] for host in (*site.lab.nodes, *site.others.values())]
    assert all(opens(key, store, earlier) for key in loot)
    assert not [(key, name) for key in loot for name in later if opens(key, store, name)]
    assert all(opens(laptop.path("/root/recovery-kit"), store, name) for name in (earlier, *later))

    forged = [json.loads(thief.sh(f"engram-keeper backup --config {folder}/keeper.yaml -o json"))["name"] for folder in (KEEPER, "/root/own")]
    assert all((store / name).exists() for name in forged)
    for host, flags in ((laptop, site.keys), *((node, "") for node in site.lab.nodes)):
        listed = host.run(f"engram-keeper list prod {flags} -o json")
        names = {one["name"] for one in json.loads(listed.stdout)}
        assert earlier in names and not names & set(forged) and "revoked key" in listed.stderr, listed
    check_fleet(site)
    check_first_day(site)
    laptop.sh(f"engram-keeper restore prod {site.keys} --to {site.first_day} --data-dir first-day")


def a_node_and_the_kit_are_stolen(site):
    *kept, stolen = site.lab.nodes
    keys = keys_of(site)
    stolen.stop()
    site.lab.set_nodes(kept)
    thief = thief_of(site, stolen)
    earlier = json.loads(kept[0].sh("engram-keeper backup -o json"))["name"]
    site.job(f"keys rotate --stolen --gone {stolen.name} {site.keys}")
    assert not keys & keys_of(site)
    site.laptop.sh("mv recovery-kit-2 recovery-kit")
    site.keys = "--kit recovery-kit"
    check_theft(site, thief, earlier)
