"""Keys that make the db large. They are not Kubernetes' objects, which each API server would hold in memory several times."""
import json

from harness.lab.cluster import ETCDCTL

PREFIX = ".ballast/"  # sorts before Kubernetes' keys
VALUE_BYTES, VALUES_PER_MIB = 16000, 64  # each takes four pages


class Ballast:
    def __init__(self, lab, mib):
        """A quarter of each value is random, so it compresses about as objects do."""
        self.lab, self.mib = lab, mib
        lab.nodes[0].sh(f"""padding=$(printf %0{VALUE_BYTES * 3 // 4}d 0)
            for part in $(seq -f %04g 0 {mib - 1}); do
              head -c {VALUE_BYTES * VALUES_PER_MIB * 3 // 16} /dev/urandom | base64 -w {VALUE_BYTES // 4} |
                awk -v key={PREFIX}$part/ -v padding=$padding 'BEGIN {{ print "" }} {{ print "put", key NR, $0 padding }} END {{ print "\\n" }}' |
                {ETCDCTL} --command-timeout=60s txn >/dev/null
            done""", seconds=3600)
        self.checksum = self.read()

    def read(self):
        """The checksum of all of it, from the first member, which most disasters hit."""
        first = self.lab.nodes[0]
        assert json.loads(first.sh(f"{ETCDCTL} --command-timeout=60s endpoint status -w json"))[0]["Status"]["dbSize"] >= self.mib << 20
        return first.sh(f"for tens in $(seq -f %03g 0 {self.mib // 10}); do {ETCDCTL} --command-timeout=60s get --prefix {PREFIX}$tens; done | cksum")

    def check(self):
        assert self.read() == self.checksum
