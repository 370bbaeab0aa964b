"""What happens to a control plane in a year, each handled as the manual says, and what must hold afterwards."""
import functools
import json
import shlex
import subprocess
import time
from pathlib import Path

import disasters
import manual
from engram_testing import wait_for
from harness.lab import images
from harness.lab.cluster import KUBEADM_ETCD, NEWEST_ETCD, PATIENCE_SECONDS, new_encryption_key
from harness.lab.keepers import MANIFEST
from harness.programs import KUBERNETES_VERSION, release_program

FIRST_VERSION = "1.34.0"
PROTECTED_RPO_SECONDS = 11  # of the policy `critical`
UNDERSTATED_SECONDS = 2  # see "When `status` is wrong or late" in docs/status.md
CONTROL_PLANE = ("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler")


class Life(disasters.Site):
    def __init__(self, lab, keepers, traffic, random, autopilot=False):
        super().__init__(lab, keepers, traffic, autopilot)
        self.random, self.image = random, lab.engram_image if autopilot else KUBEADM_ETCD

    def any_node(self):
        return self.random.choice(self.lab.nodes)

    def nodes_in_any_order(self):
        return self.random.sample(self.lab.nodes, len(self.lab.nodes))

    def check(self):
        self.traffic.check()
        self.check_status()
        self.keepers.await_protected()
        self.check_restore()
        self.await_bundles()
        for node in self.lab.nodes:
            assert "Cache consistency check failed" not in node.sh("cat /var/log/pods/*_kube-apiserver-*/*/*.log")

    def await_cache_check(self):
        """An API server first compares its cache with the store five minutes after its start, and most events restart it."""
        passed = "apiserver_storage_consistency_checks_total{.*resource=.configmaps.*status=.success"
        self.lab.eventually(self.lab.nodes[0], f"kubectl get --raw /metrics | grep '^{passed}' || {{ sleep 10; false; }}", seconds=900)

    def check_status(self):
        """What each keeper claims can be restored, can be. Returns whether each says "protected"."""
        claims, verdicts = [], []
        for node in self.lab.nodes:
            asked = time.monotonic()
            status = self.keepers.status(node)
            verdicts.append(status["protected"])
            if "rpo_seconds" in status:
                claims.append(asked - status["rpo_seconds"] - UNDERSTATED_SECONDS)
            if status["protected"]:
                claims.append(asked - PROTECTED_RPO_SECONDS - UNDERSTATED_SECONDS)
        if claims:
            assert not self.traffic.keys(until=max(claims)) - self.keepers.restorable_keys("/registry/")
        return verdicts

    def check_restore(self):
        """etcd, on what a host with only the store and the safe restores, has every write that is old enough."""
        wanted = self.traffic.keys(until=time.monotonic() - PROTECTED_RPO_SECONDS - UNDERSTATED_SECONDS)
        laptop = self.keepers.laptop
        laptop.sh("rm -rf restored")
        done = self.keepers.from_the_safe("restore --data-dir restored")
        assert done.returncode == 0, done.stderr
        read = """ip link set lo up
                  /opt/lab/etcd --data-dir restored --force-new-cluster &>etcd.log &
                  until engramctl endpoint health &>/dev/null; do kill -0 $!; sleep 0.5; done
                  engramctl get --prefix --keys-only /registry/"""
        assert not wanted - set(laptop.sh(f"unshare --net --pid --fork bash -ec {shlex.quote(read)} || {{ tail etcd.log; false; }}").split())

    def await_bundles(self):
        """Each node's newest bundle comes to have its present files, but for the cluster record."""
        for node in self.lab.nodes:
            self.lab.eventually(node, """rm -rf bundled && engram-keeper bundle extract --into /root/bundled &&
                [ ! -e bundled/etc/kubernetes/pki/etcd/cluster-record ] && for folder in /etc/kubernetes/{manifests,pki,encryption}; do
                  diff -rq -x '.*' -x 'cluster-record*' $folder bundled$folder >&2 || { sleep 3; exit 1; }
                done""", seconds=PATIENCE_SECONDS // 2)


def move_to_engram(life):
    manual.move_to_engram(life.lab, life.nodes_in_any_order())
    life.image, life.autopilot = life.lab.keeper_image, True


def move_back_and_forth(life, image=NEWEST_ETCD):
    manual.move_back(life.lab, life.nodes_in_any_order(), image)
    life.check()
    move_to_engram(life)


@functools.cache
def image_of_the_last_release():
    """(Its name, its archive)."""
    return images.engram_image(Path(release_program("7bbe8a13", "engram")).parent)


def upgrade_from_the_last_release(life):
    move_back_and_forth(life, image_of_the_last_release()[0])


def renew_certificates(life):
    """kubeadm says to restart the control plane's pods. It does not know of the keeper, which is left alone."""
    for node in life.lab.nodes:
        before = node.sh("cat /etc/kubernetes/pki/etcd/*.crt")
        node.sh("kubeadm certs renew all")
        assert node.sh("cat /etc/kubernetes/pki/etcd/*.crt") != before
        manifests = " ".join(f"{name}.yaml" for name in CONTROL_PLANE)
        node.sh(f"mkdir -p /root/away; cd /etc/kubernetes/manifests; mv {manifests} /root/away")
        life.lab.eventually(node, "! grep -qsx -e etcd -e engram -e kube-apiserver /proc/[0-9]*/comm")
        node.sh("mv /root/away/* /etc/kubernetes/manifests")
        life.lab.await_healthy()


def rotate_the_encryption_key(life):
    lab = life.lab

    def reloads(node):
        metrics = lab.eventually(node, f"kubectl --server=https://{node.address}:6443 get --raw /metrics")
        return [line for line in metrics.splitlines() if "encryption_config_controller_automatic_reloads_total" in line and "success" in line]

    def use(*keys):
        lab.encryption_keys, before = list(keys), [reloads(node) for node in lab.nodes]
        for node in lab.nodes:
            lab.write_encryption(node)
        for node, had in zip(lab.nodes, before, strict=True):
            wait_for("a reload of the keys", lambda node=node, had=had: reloads(node) not in ([], had) or time.sleep(5), seconds=PATIENCE_SECONDS)

    (old,) = lab.encryption_keys
    new = new_encryption_key(old["name"] + "1")
    use(old, new)
    use(new, old)
    # A Secret that the traffic has changed or deleted meanwhile no longer needs the old key.
    lab.eventually(lab.nodes[0], """kubectl get secrets -A -o json >secrets.json && { kubectl replace --validate=false -f secrets.json 2>errors ||
        { [ -s errors ] && ! grep -Ev '^Error from server .(Conflict|NotFound)' errors >&2; }; }""")
    use(new)


def upgrade_kubernetes(life):
    lab = life.lab
    lab.version = KUBERNETES_VERSION
    for node in lab.nodes:
        action = f"apply v{lab.version} --yes" if node is lab.nodes[0] else "node"
        node.sh(f"""ln -sfn {lab.version}/bin /opt/kubernetes/bin
                    kubeadm upgrade {action} --ignore-preflight-errors=all --skip-phases=addon
                    systemctl restart kubelet""")
        lab.await_healthy()
        assert json.loads(lab.eventually(node, f"kubectl --server=https://{node.address}:6443 get --raw /version"))["gitVersion"] == f"v{lab.version}"
        assert f"image: {life.image}" in node.sh("cat /etc/kubernetes/manifests/etcd.yaml")


def reboot(life):
    nodes = life.random.choice(([life.any_node()], life.lab.nodes))
    for node in nodes:
        node.stop()
    for node in nodes:
        node.start()
    life.lab.await_healthy()


def replace_a_node(life):
    gone = life.any_node()
    life.keepers.add(life.lab.replace(gone))
    life.lab.await_healthy()
    life.keepers.retire(gone)


def a_removed_member_starts_empty(life):
    """Without autopilot, the first one then founds a cluster with the old id, which no keeper may take for the real one. A new node takes its place."""
    def snapshots():
        return {o["name"]: o["last_revision"] for o in json.loads(others[0].sh("engram-keeper list -o json")) if o["kind"] == "full"}

    lab = life.lab
    first, *others = lab.nodes
    before = snapshots()
    lab.network.balance(others)
    lab.remove_member(first)
    life.wipe(data_of=[first])
    if life.autopilot:
        lab.eventually(first, "grep -qs 'a member that was removed stays out' /var/log/pods/*_etcd-*/*/*.log")
    else:
        disasters.await_empty_cluster(first)
    life.traffic.check()
    for node in lab.nodes:
        for _ in lab.nodes:  # a keeper takes its snapshots from the members in turn
            node.run("engram-keeper backup")
    empty = [name for name, revision in snapshots().items() if name not in before and revision < min(before.values())]
    assert not empty, f"a keeper takes the empty cluster for the real one: {empty}"
    for node in lab.nodes:
        status = life.keepers.status(node)
        assert not status["suspect"], f"{node.name} takes the empty cluster for the real one: {status}"
    life.check_status()
    life.keepers.await_protected(others)
    life.check_restore()
    lab.remove_node(first)
    life.keepers.add(lab.join())
    lab.await_healthy()
    life.keepers.retire(first)


def break_the_store(life, options):
    """Every keeper says so, and all are protected again once it works."""
    def remounted():
        try:
            life.lab.network.remount_backup(options())
        except subprocess.CalledProcessError:  # a keeper was writing
            return False
        return True

    wait_for("the store to fail", remounted)
    wait_for("every keeper to report the store", lambda: not any(life.check_status()), seconds=120)
    life.lab.network.remount_backup("rw,size=2g")


def the_store_is_down(life):
    break_the_store(life, lambda: "ro")


def the_store_is_full(life):
    break_the_store(life, lambda: f"size={life.keepers.laptop.sh('df --output=used /mnt/backups').split()[-1]}k")


def the_store_is_mounted_late(life):
    """As when its server is the last to boot. The keepers must use neither the empty mount point nor a share that was unmounted."""
    for node in life.lab.nodes:
        node.sh("mkdir -p /run/share; mount --bind /mnt/backups /run/share; mount --make-private /run/share; umount -l /mnt/backups")
    for node in life.nodes_in_any_order()[1:]:
        node.sh(f"mv {MANIFEST} /root")
        life.lab.eventually(node, "! grep -qsx engram-keeper /proc/[0-9]*/comm")
        node.sh(f"mv /root/engram-keeper.yaml {MANIFEST}")
    for node in life.lab.nodes:
        life.lab.eventually(node, "grep -q 'nothing is mounted' /var/log/pods/*_engram-keeper-*/*/*.log && curl -fsS http://127.0.0.1:9380/metrics")
    life.traffic.check()
    for node in life.lab.nodes:
        done = node.run("engram-keeper status --check")
        assert done.returncode != 0 and "mount the store" in done.stdout + done.stderr, done
        assert not node.sh("ls -A /mnt/backups")
        node.sh("mount --bind /run/share /mnt/backups; umount /run/share")


def delete_a_namespace(life):
    lab, node = life.lab, life.any_node()
    node.sh("""kubectl create namespace shop
               kubectl -n shop create secret generic password --from-literal=word=open
               kubectl -n shop create configmap prices --from-literal=tea=3""")
    listing = "kubectl -n shop get secret/password configmap/prices -o jsonpath={.items[*].data}"
    before = node.sh(listing)
    node.sh("kubectl delete namespace shop")
    lab.eventually(node, "engram-keeper undelete namespace/shop --kubeconfig /etc/kubernetes/admin.conf", seconds=PROTECTED_RPO_SECONDS * 3)
    node.sh("engram-keeper undelete namespace/shop --kubeconfig /etc/kubernetes/admin.conf --yes")
    assert node.sh(listing) == before


EVENTS = (move_to_engram, move_back_and_forth, upgrade_from_the_last_release, renew_certificates, rotate_the_encryption_key, upgrade_kubernetes, reboot,
          replace_a_node, disasters.first_member_is_wiped, disasters.one_node_is_wiped, the_store_is_down, the_store_is_full,
          the_store_is_mounted_late, delete_a_namespace, disasters.two_are_wiped, a_removed_member_starts_empty)


def draw(random):
    """Every event once. The move to Engram is among the first five, and before the other changes of the server."""
    later = [event for event in EVENTS if event is not move_to_engram]
    random.shuffle(later)
    position = min(random.randrange(5), later.index(move_back_and_forth), later.index(upgrade_from_the_last_release))
    return [*later[:position], move_to_engram, *later[position:]]
