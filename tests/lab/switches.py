"""One command each takes three kubeadm nodes from etcd 3.6 to Engram, to a newer release and back."""
import yaml
from harness.lab.workstation import download_newer_release, install_release, write_image_of_another_user
from harness.newer_build import newer_version, version
from operated_site import MANIFEST


def switch(site, words, status=0):
    return site.job(f"switch prod {site.keys} {words}", status)


def check_runs(site, release):
    """Every member runs that release, or etcd 3.6.5 for None, and has every acknowledged write. So do the backups."""
    for node in site.lab.nodes:
        metrics = node.sh("curl -fsS http://127.0.0.1:2381/metrics")
        assert (f'engram_version{{version="{release}"}}' if release else 'etcd_server_version{server_version="3.6.5"}') in metrics
    site.check()


def an_image_that_does_not_start(site):
    write_image_of_another_user(site.laptop, "/root/broken.tar", f"localhost/broken/etcd:3.7.3-engram.{version()}")
    out = switch(site, "--to engram --image broken.tar", status=2)
    assert "its server does not start" in out and "put back, and serving" in out
    assert site.set_up() == site.original
    check_runs(site, None)


def to_engram(site):
    assert "is the last member on etcd 3.6" in switch(site, "--to engram")
    check_runs(site, version())
    # kubeadm would write the same image and flags.
    for node in site.lab.nodes:
        node.sh("""kubectl -n kube-system get configmap kubeadm-config -o jsonpath={.data.ClusterConfiguration} >told.yaml
                   rm -rf /root/dry; KUBEADM_INIT_DRYRUN_DIR=/root/dry kubeadm init phase etcd local --config told.yaml --dry-run""")
        (written,) = (yaml.safe_load(file.read_text())["spec"]["containers"][0] for file in node.path("/root/dry").rglob("etcd.yaml"))
        running = yaml.safe_load(node.path(MANIFEST).read_text())["spec"]["containers"][0]
        assert written["image"] == running["image"] and running["command"][-1] in written["command"]
        assert node.path("/etc/kubernetes/pki/etcd/cluster-record").exists()


def to_a_newer_release(site):
    download_newer_release(site.laptop, "/root/newer")
    switch(site, "--to engram --from newer")
    check_runs(site, newer_version())
    for node in site.lab.nodes:
        daemon = "$(dirname $(grep -lzx run $(grep -lx engram-keeper /proc/[0-9]*/comm | sed s/comm/cmdline/)))"
        assert node.sh(f"engram-keeper version; chroot {daemon}/root engram-keeper version").split()[1::2] == [newer_version()] * 2


def back_to_etcd(site):
    assert "Downgrade" in switch(site, "--to etcd")
    assert site.set_up() == site.original
    check_runs(site, None)


def the_operator_installs_that_release(site):
    install_release(site.laptop, "/root/newer")
