"""A cluster of one member under Engram's unit, on a host of the lab. The stand-in of harness/ssh_hosts takes the place of systemd."""
import shutil
import subprocess
from pathlib import Path

from harness import ssh_hosts
from harness.lab.workstation import INSTALL_TARBALL

STAND_INS = Path(ssh_hosts.__file__).parent


def unit_host(network, workstation):
    """With the workstation's tarball, installed as docs/install.md says."""
    host = network.add_host()
    shutil.copy(STAND_INS / "systemctl", host.path("/local/bin"))
    shutil.copy(STAND_INS / "kubelet.py", host.path("/opt/units.py"))
    host.sh(f"""ssh {workstation.name} 'tar -c engram-*-linux-*.tar.gz' | tar -x
                {INSTALL_TARBALL}
                useradd --system --user-group --shell /usr/sbin/nologin engram
                install -D -m 644 /opt/engram/share/engram/deploy/systemd/engram.env /etc/engram/engram.env
                install -D -m 644 -t /etc/systemd/system /opt/engram/lib/systemd/system/engram.service
                install -d -o engram -g engram -m 700 /var/lib/engram
                sed -i -e '/METRICS/!s/127.0.0.1/{host.address}/' -e 's/=m1/={host.name}/' /etc/engram/engram.env
                systemctl enable engram""")
    units = subprocess.Popen(host.command("python3", "-BS", "/opt/units.py"), stdin=subprocess.PIPE, stdout=subprocess.DEVNULL)
    network.at_exit.enter_context(units)
    host.environment = [f"ETCDCTL_ENDPOINTS=http://{host.address}:2379"]
    host.sh("until engramctl endpoint health; do [ $SECONDS -lt 120 ]; sleep 0.5; done")
    return host
