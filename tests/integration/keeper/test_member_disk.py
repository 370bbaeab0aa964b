"""A store counts as protection only if it is known not to share a disk with the member of the keeper's host."""
import json
import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest
import rig
from test_folder_stores import needs_fuse

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="mounting needs root")
IS, MAY_BE, APART = ["is"], ["may be"], []


def fill(data_dir):
    for part in ("snap", "wal"):
        (data_dir / "member" / part).mkdir(parents=True)
    (data_dir / "member/snap/db").touch()


@pytest.fixture
def r(new_rig):
    """Its store is on the disk of the folder `host/data`, which stands for the member's."""
    made = new_rig("engram", segment=0)
    made.keeper.ok("backup")
    fill(made.folder / "host/data")
    made.keeper.configure(member_data_dir=made.folder / "host/data")
    return made


def said(r, script):
    """Of the member's disk, by each `status` of the script. It has its own mounts and no network. `pod` has its own root, and no `host`."""
    rig.tool("ip")
    start = f"""ip link set lo up
                status() {{ {rig.KEEPER} --config {r.keeper.config} status; echo END; }}
                pod() {{ unshare --mount bash -ec 'mkdir -p root; mount -t tmpfs none root; mount -t tmpfs none host
                           for top in /*/; do [ -L ${{top%/}} ] && cp -a ${{top%/}} root || {{ mkdir root$top; mount --rbind $top root$top; }}; done
                           chroot root bash -ec status'; }}
                fill() {{ mkdir -p $1/member/snap $1/member/wal; touch $1/member/snap/db; }}
                export -f status\n"""
    done = subprocess.run(["unshare", "--mount", "--net", "bash", "-ec", start + script], cwd=r.folder, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stderr
    return [re.findall("every store (is|may be) on the member's disk", part) for part in done.stdout.split("END")[:-1]]


@pytest.mark.parametrize(("certificates", "data"), [("rancher/k3s/server/tls/etcd", "rancher/k3s/server/db/etcd"), ("etc/ssl/etcd/ssl", "var/lib/etcd")])
def test_a_store_on_the_members_disk_of_a_distribution_is_no_protection(new_rig, certificates, data):
    r = new_rig("engram", segment=0, tls=True)
    shutil.copytree(r.tls.folder, r.folder / certificates)
    r.keeper.configure(member_data_dir=None)
    r.keeper.config.write_text(r.keeper.config.read_text().replace(str(r.tls.folder), str(r.folder / certificates)))
    r.keeper.ok("backup")
    assert "may be on the member's disk" in r.keeper.fails(rig.UNPROVEN, "status", "--check").out
    fill(r.folder / data)
    assert "is on the member's disk" in r.keeper.fails(rig.UNPROVEN, "status", "--check").out


@pytest.mark.parametrize("endpoint", ["127.0.0.1:2379", "localhost:12379", "[::1]:4001", "unknown.test:2379", "192.0.2.1:2379"])
def test_neither_an_address_nor_a_usual_place_tells_where_the_members_data_is(r, endpoint):
    """Another address may be that of a container on this host, or of the host that shares the store."""
    r.keeper.configure(endpoints=[f"http://{endpoint}"], member_data_dir=None)
    assert said(r, "mount -t tmpfs none /var/lib; fill /var/lib/etcd; status") == [MAY_BE]
    r.keeper.configure(member_data_dir="none")
    assert said(r, "status") == [APART]


def test_the_data_directory_must_hold_a_member(r):
    assert said(r, """status
                      mount -t tmpfs none host/data; status
                      ln -s $PWD host/data/member; status
                      rm host/data/member; fill host/data; status
                      rm -r host/data/member; status; pod""") == [IS, MAY_BE, IS, APART, MAY_BE, MAY_BE]


def test_the_db_and_the_wal_count_wherever_they_lie(r):
    assert said(r, """mv host/data/member left; mount -t tmpfs none host/data; fill host/data; cd host/data/member; status
                      for part in snap wal; do mount --bind ../../../left/$part $part; status; umount $part; done
                      rmdir wal; status""") == [APART, IS, IS, MAY_BE]


def test_only_the_etcd_pod_that_serves_the_keepers_endpoint_counts(r):
    manifests = r.folder / "manifests"
    manifests.mkdir()

    def said_with(**urls):
        for name, url in urls.items():
            command = ["etcd", f"--data-dir={r.folder}/host/{name}", f"--listen-client-urls={url}"]
            (manifests / f"{name}.yaml").write_text(json.dumps({"kind": "Pod", "spec": {"containers": [{"command": command}]}}))
        return said(r, "mkdir -p host/a; mount -t tmpfs none host/a; fill host/a; status")
    r.keeper.configure(member_data_dir=None, cluster_more=f"bundle: {{paths: [{manifests}]}}")
    assert said_with(a="http://127.0.0.1:1") == [MAY_BE]
    assert said_with(data=r.member.url) == [IS]
    assert said_with(a=r.member.url) == [MAY_BE]
    assert said_with(data="http://127.0.0.1:1") == [APART]


def test_status_on_the_host_tells_that_its_daemon_does_not_see_the_data(r, cleanup):
    other = next(folder for folder in ("/dev/shm", "/var/tmp") if os.stat(folder).st_dev != r.folder.stat().st_dev)
    apart = Path(cleanup.enter_context(tempfile.TemporaryDirectory(dir=other)))
    fill(apart)
    r.keeper.configure(member_data_dir=r.folder / "out-of-sight")
    r.keeper.start(wait=False)
    rig.wait_for("the daemon's verdict", lambda: r.keeper.json("status")[0]["keepers"])
    r.keeper.configure(member_data_dir=apart)
    assert "restart the daemon" in r.keeper.fails(rig.UNPROVEN, "status", "--check").out
    r.keeper.stop()
    r.keeper.start(wait=False)
    rig.wait_for("its new verdict", lambda: "member's disk" not in (said := r.keeper.ok("status").out) and "stopped" not in said)


@pytest.mark.parametrize("kind", ["engram", "etcd"])
def test_a_data_directory_that_the_member_has_left_tells_nothing(new_rig, kind):
    r = new_rig(kind, segment=0)
    r.keeper.ok("backup")
    left = shutil.copytree(r.member.data_dir, r.folder / "left")

    def said_with(data_dir):
        r.keeper.configure(member_data_dir=data_dir)
        return re.findall("every store (is|may be) on the member's disk", r.keeper.ok("status").out)
    assert (said_with(r.member.data_dir), said_with(left)) == (IS, MAY_BE)
    r.member.kill()
    assert said_with(r.member.data_dir) == IS, "a member that is down has not moved"


def test_a_folder_that_hides_the_data_directory_does_not_stand_for_it(r):
    without_rights = "setpriv --bounding-set=-dac_override,-dac_read_search bash -ec status"
    assert said(r, f"""mount -t tmpfs none host; mkdir host/data; mount --bind $PWD host/data; mkdir member
                       chmod 0 host; {without_rights}; status""") == [MAY_BE, IS]


def test_a_pod_that_cannot_see_the_members_data_does_not_trust_what_the_host_found_before_a_move(r):
    assert said(r, "mount -t tmpfs none host/data; fill host/data; status; umount host/data; pod; status") == [APART, MAY_BE, IS]


@pytest.mark.parametrize("mount", ["truncate -s 64M image; mkfs.ext4 -q image; mount -o loop image $store",
                                   "mkdir lower 'up per' work; mount -t overlay -o \"lowerdir=lower,upperdir=$PWD/up per,workdir=work\" none $store"])
def test_a_file_system_that_lies_on_the_members_disk_is_no_protection(r, mount):
    rig.tool("mkfs.ext4")
    assert said(r, f"store={r.keeper.store()}; cp -a $store copy; {mount}; cp -a copy/. $store; status") == [IS]


def test_a_fuse_mount_may_show_a_folder_of_the_members_disk(r):
    needs_fuse()
    assert said(r, f"store={r.keeper.store()}; mv $store copy; mkdir $store; bindfs copy $store; trap 'umount $store' EXIT; status") == [MAY_BE]


@pytest.mark.parametrize("on_loop", ["$store", "$data"])
def test_a_loop_device_whose_file_a_pod_cannot_see_may_lie_on_the_other_disk(r, on_loop):
    rig.tool("mkfs.ext4")
    r.keeper.configure(member_data_dir=r.folder / "data")
    assert said(r, f"""store={r.keeper.store()}; data=$PWD/data; fill data; cp -a {on_loop} copy
                       truncate -s 64M host/image; mkfs.ext4 -q host/image; mount -o loop host/image {on_loop}; cp -a copy/. {on_loop}
                       status; pod""") == [IS, MAY_BE]


@pytest.mark.parametrize("is_apart", [False, True])
def test_a_command_without_the_configuration_asks_the_keepers(r, is_apart):
    r.keeper.configure(member_data_dir="none" if is_apart else r.member.data_dir)
    r.keeper.start(wait=False)

    def status():
        return r.keeper.plain("status", "--store", str(r.keeper.store()), "--endpoints", r.member.url, "--identity", str(r.keeper.identity),
                              "--trusted-signer", r.keeper.signer, "-o", "json").json[0]
    rig.wait_for("the keeper's verdict", lambda: status()["keepers"])
    assert [re.findall("every store (is|may be) on", risk) for risk in status()["risks"] if "member's disk" in risk] == ([] if is_apart else [IS])
    r.keeper.stop()
    assert [re.findall("every store (is|may be) on", risk) for risk in status()["risks"] if "member's disk" in risk] == [MAY_BE if is_apart else IS]
