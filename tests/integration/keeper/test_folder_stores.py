"""Stores on bind mounts, btrfs and shares. Each test mounts in a namespace of its own, as root."""
import os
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


def test_a_btrfs_subvolume_is_no_mount_point(shell):
    rig.tool("mkfs.btrfs")
    with open("/proc/filesystems") as known:
        if "btrfs" not in known.read():
            pytest.skip("the kernel has no btrfs")
    output = shell("""truncate -s 256M image; mkfs.btrfs -q image; mount -o loop image mounted; btrfs subvolume create mounted/etcd
                      init --store $PWD/mounted/etcd; keeper backup; cat etc/engram-keeper/keeper.yaml""")
    assert 'mount_point: "/mounted"' in output


def test_on_a_share_the_unit_runs_as_the_user_that_made_the_folders(shell):
    needs_fuse()
    # Without allow_other, FUSE refuses every other user, whatever its capabilities.
    output = shell("""bindfs --no-allow-other real mounted; init --store $PWD/mounted/etcd --systemd; keeper backup
                      setpriv --reuid=4711 --inh-caps=+dac_override --ambient-caps=+dac_override touch mounted/etcd/x && exit 1
                      cat etc/systemd/system/engram-keeper.service.d/*""")
    assert "\nUser=root\n" in output


def test_check_refuses_a_folder_that_cannot_publish_a_file(shell):
    needs_fuse()
    output = shell("bindfs --delete-deny --rename-deny real mounted; init --store $PWD/mounted/etcd && exit 1; true")
    assert "needs hard links or RENAME_NOREPLACE" in output
