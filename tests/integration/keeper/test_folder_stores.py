"""Stores on bind mounts, btrfs and shares. Each test mounts in a namespace of its own, as root."""
import json
import os
import re
import subprocess

import pytest
import rig
from test_nodes import Node

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="mounting needs root")


@pytest.fixture
def shell(new_rig):
    """Runs a script in which `init` and `keeper` are commands of one node. Its mounts and processes end with it."""
    r = new_rig("engram", segment=0)
    node = Node(r, "node")

    def run(script):
        start = f"""init() {{ {rig.KEEPER} init --host-root {node.root} --dir {node.dir} "$@"; }}
                    keeper() {{ {rig.KEEPER} --config {node.dir}/keeper.yaml "$@"; }}
                    mkdir real mounted\n"""
        done = subprocess.run(["unshare", "--mount", "--pid", "--fork", "--mount-proc", "bash", "-ec", start + script], cwd=node.root,
                              env={**node.env, "PATH": os.environ["PATH"]}, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=300)
        assert done.returncode == 0, done.stdout
        return done.stdout.replace(str(node.root), "")
    return run


def needs_fuse():
    rig.tool("bindfs")
    if not os.path.exists("/dev/fuse"):
        pytest.skip("no FUSE")


def test_a_bind_mount_is_a_mount_point_but_not_one_onto_itself(shell):
    output = shell("""mount --bind real mounted; init --store $PWD/mounted/etcd; keeper backup; cat etc/engram-keeper/keeper.yaml
                      umount mounted; mkdir mounted/etcd; keeper check && exit 1
                      mount --bind mounted mounted; keeper check && exit 1; rmdir mounted/etcd""")
    assert 'mount_point: "/mounted"' in output and output.count("nothing is mounted at /mounted") == 2


def needs_btrfs():
    rig.tool("mkfs.btrfs")
    with open("/proc/filesystems") as known:
        if "btrfs" not in known.read():
            pytest.skip("the kernel has no btrfs")


def test_a_btrfs_subvolume_is_no_mount_point(shell):
    needs_btrfs()
    output = shell("""truncate -s 256M image; mkfs.btrfs -q image; mount -o loop image mounted; btrfs subvolume create mounted/etcd
                      init --store $PWD/mounted/etcd; keeper backup; cat etc/engram-keeper/keeper.yaml""")
    assert 'mount_point: "/mounted"' in output


def test_another_subvolume_of_the_members_btrfs_is_no_protection(shell):
    needs_btrfs()
    pod = json.dumps({"kind": "Pod", "spec": {"containers": [{"command": ["etcd", "--data-dir=/mounted/member"]}]}})
    output = shell(f"""for disk in mounted real; do
                         mkdir $disk.below; mount -t tmpfs none $disk.below; image=$disk.below/image
                         truncate -s 256M $image; mkfs.btrfs -q $image; mount -o loop $image $disk
                       done
                       btrfs subvolume create mounted/member; btrfs subvolume create mounted/etcd
                       for data in mounted/member real; do mkdir -p $data/member/snap $data/member/wal; touch $data/member/snap/db; done
                       echo '{pod}' > etc/kubernetes/manifests/etcd.yaml
                       init --store $PWD/mounted/etcd; keeper backup; echo SAME; keeper status
                       sed -i 's,/mounted/member,/real,' etc/kubernetes/manifests/etcd.yaml; echo OTHER; keeper status""")
    assert [re.findall("(is|may be) on the member's disk", part) for part in re.split("SAME|OTHER", output)[1:]] == [["is"], []]


def test_a_pod_that_mounts_only_the_store_takes_no_empty_mount_point_for_it(shell):
    output = shell("""mkdir home; mount -t tmpfs none home; mkdir -p home/disk/etcd; mount -t tmpfs none home/disk
                      init --store $PWD/home/disk/etcd; keeper backup
                      export -f keeper
                      # The folder above the store is then on the container's own file system.
                      in_pod() { unshare --mount bash -ec 'mount --bind home/disk/etcd real; mount -t tmpfs none home; mkdir -p home/disk/etcd
                                                           mount --bind real home/disk/etcd; keeper backup --timeout 2s'; }
                      in_pod; umount home/disk; in_pod && exit 1; test -z "$(ls -A home/disk/etcd)"
                      mount -t tmpfs none home/disk; mkdir home/disk/etcd; in_pod  # a new disk""")
    assert "the disk of /home/disk/etcd is not mounted" in output


def test_a_disk_of_fstab_that_was_never_mounted_takes_no_backups(shell):
    output = shell("""mkdir mounted/etcd; init --store $PWD/mounted/etcd; rm -rf mounted/etcd/{*,.incoming}
                      echo "LABEL=backups $PWD/mounted/ ext4 nofail 0 2" > fstab; mount --bind fstab /etc/fstab
                      keeper backup --timeout 2s && exit 1; rmdir mounted/etcd
                      mount -t tmpfs none mounted; mkdir mounted/etcd; keeper backup""")
    assert "mount /mounted, or take it out of /etc/fstab" in output


def test_a_keeper_that_writes_to_a_mount_that_the_host_has_dropped_says_so(shell):
    output = shell(f"""mount --bind . $PWD; mount --make-shared $PWD; cd $PWD; mount -t tmpfs none mounted
                      init --store $PWD/mounted/etcd --listen 127.0.0.1:{rig.free_port()}
                      export -f keeper
                      # As a unit with ReadWritePaths, or a pod, has it.
                      unshare --mount --propagation slave bash -c 'mount --bind mounted/etcd mounted/etcd; keeper run' &
                      for i in $(seq 600); do keeper status -o json | grep -q '"state"' && break; sleep 0.2; done
                      echo BEFORE; keeper status
                      umount mounted; mount -t tmpfs none mounted; mkdir mounted/etcd; echo AFTER
                      for i in $(seq 600); do keeper status 2>&1 | grep 'old mount' && break; sleep 0.2; done""")
    assert ["the host has unmounted store" in part for part in re.split("BEFORE|AFTER", output)[1:]] == [False, True]


def test_on_a_share_the_unit_runs_as_the_user_that_made_the_folders(shell):
    needs_fuse()
    # Without allow_other, FUSE refuses every other user, whatever its capabilities.
    output = shell("""bindfs --no-allow-other real mounted; init --store $PWD/mounted/etcd --systemd; keeper backup
                      setpriv --reuid=4711 --inh-caps=+dac_override --ambient-caps=+dac_override touch mounted/etcd/x && exit 1
                      cat etc/systemd/system/engram-keeper.service.d/*""")
    assert "\nUser=root\n" in output


@pytest.mark.slow
def test_a_daemon_stops_although_its_share_hangs(shell):
    needs_fuse()
    shell(f"""bindfs -f real mounted & share=$!
              until mountpoint -q mounted; do sleep 0.1; done
              mkdir other; init --store $PWD/mounted/etcd --store $PWD/other/etcd --listen 127.0.0.1:{rig.free_port()}
              {rig.KEEPER} --config etc/engram-keeper/keeper.yaml run & daemon=$!
              until test -d other/etcd/*/*/*/fulls; do sleep 0.2; done; keeper backup
              kill -STOP $share
              keeper restore --snapshot-file restored.db
              kill $daemon; wait $daemon; kill -CONT $share""")


def test_check_refuses_a_folder_that_cannot_publish_a_file(shell):
    needs_fuse()
    output = shell("bindfs --delete-deny --rename-deny real mounted; init --store $PWD/mounted/etcd && exit 1; true")
    assert "needs hard links or RENAME_NOREPLACE" in output
