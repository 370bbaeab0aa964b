"""The two ways to a protected cluster: `protect` on nodes that have nothing of Engram, and on what release 0.3.0 has set up."""
import json
import shlex
import subprocess
from pathlib import Path

from harness.lab import images
from harness.lab.bucket import CREDENTIALS
from harness.lab.cluster import PROGRAMS
from harness.programs import release_program

KEEPER = "/etc/engram-keeper"


def protect(site):
    command = f"protect --host node1 {site.bucket.flags} --name prod"
    assert "prod is protected by 3 keepers" in site.job(command)
    return command


def check_protected(site, command):
    status = site.status()["prod"]
    assert status["protected"] and "read by kube-apiserver" in status["proof"], status
    assert json.loads(site.laptop.sh(f"engram-keeper {command} --yes -o json"))["result"] == "nothing to do"
    secret = site.laptop.sh("grep AGE-SECRET-KEY recovery-kit | tail -n 1").strip()
    for node in site.lab.nodes:
        assert site.lab.server_of(node) == "etcd"
        assert node.run(f"grep -rlF {secret} /etc /root /run /var/lib/engram-* /var/log --devices=skip").stdout == ""
    site.check()


def from_nothing(site):
    command = protect(site)
    site.live_the_first_day()
    check_protected(site, command)


def set_up_with_the_last_release(site):
    """As its manual says. The first day's backups are then rewrapped for a further recipient."""
    lab, programs = site.lab, Path(release_program("7bbe8a13", "engram-keeper")).parent
    (lab.files / "earlier").mkdir()
    (lab.files / "earlier/image.tar").write_bytes(images.engram_image(programs)[1])
    for program in PROGRAMS:
        subprocess.run(["strip", "-o", lab.files / "earlier" / program, programs / program], check=True)
    command = f"engram-keeper init {site.bucket.flags} --name prod --policy critical --static-pod"
    for node in lab.nodes:
        node.sh("install -t /usr/local/bin /opt/lab/earlier/engram*; ctr -n k8s.io images import /opt/lab/earlier/image.tar")
        command = json.loads(node.sh(f"{shlex.join(CREDENTIALS)} {command} -o json"))["join_command"]
    for node in lab.nodes:
        lab.eventually(node, "engram-keeper status --check || { sleep 2; false; }")
    first = lab.nodes[0]
    site.laptop.sh(f"umask 077; ssh {first.name} cat {KEEPER}/recovery-kit >recovery-kit; ssh {first.name} rm {KEEPER}/recovery-{{kit,identity}}")
    site.live_the_first_day()
    added = first.sh("engram-keeper keys generate --identity /root/added").split()[-1]
    first.sh(f"sed -i '/^  identity_file:/i\\    - {added}' {KEEPER}/keeper.yaml; engram-keeper keys rewrap --yes")
    assert list(site.bucket.folder().glob("prod/**/fulls/*-w*"))


def from_the_last_release(site):
    set_up_with_the_last_release(site)
    command = protect(site)
    assert site.reads_the_first_day(site.laptop, site.keys), "the kit of that release goes on working"
    site.laptop.sh("mv recovery-kit-2 recovery-kit")
    check_protected(site, command)
