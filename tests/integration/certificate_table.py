"""Chains of certificates, and where etcd accepts each. test_certificates.py checks the verdicts against etcd itself."""
import dataclasses
from dataclasses import dataclass

from harness.certificates import (
    LOOPBACK, NULL, PRINTABLE, Certificate, basic_constraints, der, extended_usage, extension, integer, key_usage, name_constraints, names, oid, sequence,
    subject,
)

# From a client on the client port, from a peer on the peer port, and from a server that a client or a member connects to.
ON_CLIENT_PORT, ON_PEER_PORT, FROM_SERVER = "client", "peer", "server"
EVERYWHERE, NOWHERE = {ON_CLIENT_PORT, ON_PEER_PORT, FROM_SERVER}, set()
INCOMING = {ON_CLIENT_PORT, ON_PEER_PORT}
UNKNOWN = "1.3.6.1.4.1.99999.1"
EXPIRED = (-30, -2)
# Go 1.27 refuses this, and builds the tests' etcd. Engram accepts it, as etcd does when built with an earlier Go.
MAPPED = "a mapped IPv4 address"


@dataclass
class Case:
    name: str
    accepted: set[str]
    chain: list[Certificate]
    trusted: list[Certificate]
    host: str = "127.0.0.1"  # what a client connects to


class Table:
    """No two cases share the name of a CA unless they share the CA, so that one file can hold everything that is trusted."""

    def __init__(self, pki):
        self.pki, self.cases = pki, []
        self.root = pki.authority("root")
        for add in (self.chains, self.issuers, self.usages, self.hosts, self.constraints, self.keys, self.encodings):
            add()
        self.trusted = list(dict.fromkeys(certificate for case in self.cases for certificate in case.trusted))

    def cases_for(self, kind):
        return [case for case in self.cases if kind == "engram" or case.name != MAPPED]

    def add(self, *fields):
        self.cases.append(Case(*fields))

    def leaf(self, issuer):
        return self.pki.issue("leaf", issuer, LOOPBACK)

    def add_leaf(self, name, accepted, *extensions, host="127.0.0.1", common_name="leaf", **options):
        self.add(name, accepted, [self.pki.issue(common_name, self.root, *extensions, **options)], [self.root], host)

    def add_root(self, name, accepted, *extensions, digest="sha256", **options):
        root = self.pki.issue(name, None, *extensions, **{"key": self.pki.key(label="root"), **options})
        self.add(name, accepted, [self.pki.issue("leaf", root, LOOPBACK, digest=digest)], [root])

    def add_intermediate(self, name, accepted, *extensions, below=(LOOPBACK,), common_name="leaf", **options):
        middle = self.pki.issue(name, self.root, *extensions, key=self.pki.key(label="intermediate"), **options)
        self.add(name, accepted, [self.pki.issue(common_name, middle, *below), middle], [self.root])

    def chains(self):
        pki, root = self.pki, self.root
        self.add_leaf("signed by the root", EVERYWHERE, LOOPBACK)
        self.add_leaf("expired", NOWHERE, LOOPBACK, days=EXPIRED)
        self.add_leaf("not yet valid", NOWHERE, LOOPBACK, days=(2, 30))
        self.add_leaf("valid for a thousand years", EVERYWHERE, LOOPBACK, days=(-1, 365_000))
        self.add_leaf("with the subject of its CA", EVERYWHERE, LOOPBACK, common_name="root")
        self.add_leaf("a CA as the leaf", EVERYWHERE, LOOPBACK, basic_constraints())
        self.add("an unknown CA", NOWHERE, [self.leaf(stranger := pki.authority("stranger")), stranger], [root])
        self.add("another key under the root's name", NOWHERE, [self.leaf(pki.authority("root", key=pki.key(label="other")))], [root])
        self.add("the root's name in another encoding", NOWHERE, [self.leaf(dataclasses.replace(root, subject=subject("root", PRINTABLE)))], [root])
        self.add("self-signed", NOWHERE, [pki.issue("alone", None, LOOPBACK)], [root])
        self.add("self-signed and trusted", EVERYWHERE, [own := pki.issue("own", None, LOOPBACK)], [own])
        self.add("a trusted leaf of an unknown CA", EVERYWHERE, [pinned := self.leaf(stranger)], [pinned])

        issuing = pki.authority("issuing", stranger)
        self.add("only the intermediate is trusted", EVERYWHERE, [self.leaf(issuing)], [issuing])
        self.add("only the intermediate is trusted, and all is sent", EVERYWHERE, [self.leaf(issuing), issuing, stranger], [issuing])
        self.add("a sibling of the trusted intermediate", NOWHERE, [self.leaf(sibling := pki.authority("sibling", stranger)), sibling, stranger], [issuing])

        upper = pki.authority("upper", root)
        lower = pki.authority("lower", upper, key=pki.key(label="other"))
        self.add("two intermediates", EVERYWHERE, [self.leaf(lower), lower, upper], [root])
        self.add("intermediates out of order, and a stranger", EVERYWHERE, [self.leaf(lower), stranger, upper, lower], [root])
        self.add("a missing intermediate", NOWHERE, [self.leaf(lower), lower], [root])
        self.add("an expired twin of the intermediate", EVERYWHERE, [self.leaf(upper), pki.authority("upper", root, days=EXPIRED), upper], [root])
        self.add("a cross-signed twin of the intermediate", EVERYWHERE, [self.leaf(upper), pki.authority("upper", stranger), upper], [root])

        twins = [pki.authority("rotated", key=pki.key(label=label)) for label in ("root", "other")]
        for i, twin in enumerate(twins):
            self.add(f"CA {i + 1} of two with one name", EVERYWHERE, [self.leaf(twin)], twins)
        reissued = pki.authority("reissued", None, extension("2.5.29.14", der(0x04, b"new")))
        old_id = extension("2.5.29.35", sequence(der(0x80, b"old"), der(0xA1, der(0xA4, reissued.subject)), der(0x82, b"\x7f\x7f")))
        self.add("a reissued CA with another key id and serial", EVERYWHERE, [pki.issue("leaf", reissued, LOOPBACK, old_id)], [reissued])

    def issuers(self):
        ca = basic_constraints()
        self.add_root("an expired root", NOWHERE, ca, days=EXPIRED)
        self.add_root("a root of version 1", EVERYWHERE, version=1)
        self.add_root("a root without basic constraints", NOWHERE, key_usage("cert-sign"))
        self.add_root("a root that is no CA", NOWHERE, basic_constraints(ca=False))
        self.add_root("a root that may not sign certificates", NOWHERE, ca, key_usage("signature"))
        self.add_root("a root with an unknown critical extension", NOWHERE, ca, extension(UNKNOWN, NULL, critical=True))
        self.add_intermediate("an expired intermediate", NOWHERE, ca, days=EXPIRED)
        self.add_intermediate("an intermediate of version 1", NOWHERE, version=1)
        for version in (1, 2):
            self.add_intermediate(f"an intermediate of version {version} with extensions", NOWHERE, ca, version=version)
        self.add_intermediate("an intermediate that is no CA", NOWHERE, basic_constraints(ca=False))
        self.add_intermediate("an intermediate that is a leaf", NOWHERE, LOOPBACK)
        self.add_intermediate("an intermediate of path length 0", EVERYWHERE, basic_constraints(path_length=0), key_usage("cert-sign"))
        for length, accepted in ((0, NOWHERE), (1, EVERYWHERE)):
            root = self.pki.issue(f"length {length}", None, basic_constraints(path_length=length), key=self.pki.key(label="root"))
            self.add(f"an intermediate below path length {length}", accepted, [self.leaf(middle := self.pki.authority("middle", root)), middle], [root])

        explicit = extension("2.5.29.36", sequence(der(0x80, b"\0")), critical=True)
        policy = extension("2.5.29.32", sequence(sequence(oid(UNKNOWN))))
        self.add_intermediate("a required policy", EVERYWHERE, ca, explicit, policy, below=(LOOPBACK, policy))
        self.add_intermediate("a required policy that the leaf lacks", NOWHERE, ca, explicit, policy)

    def usages(self):
        for usages, accepted in ((["client"], INCOMING), (["server"], {FROM_SERVER}), (["server", "client"], EVERYWHERE), (["any"], EVERYWHERE),
                                 ([UNKNOWN], NOWHERE)):
            self.add_leaf(f"a leaf for {usages}", accepted, LOOPBACK, extended_usage(*usages))
            self.add_intermediate(f"an intermediate for {usages}", accepted, basic_constraints(), extended_usage(*usages))
        self.add_root("a root for servers", {FROM_SERVER}, basic_constraints(), extended_usage("server"))
        for usage in ("signature", "key-encipherment", "cert-sign"):
            self.add_leaf(f"key usage {usage}", EVERYWHERE, LOOPBACK, key_usage(usage))
        self.add_leaf("Netscape's type for mail", EVERYWHERE, LOOPBACK, extension("2.16.840.1.113730.1.1", der(0x03, b"\x05\x20")))

    def hosts(self):
        self.add_leaf("the address only as the common name", INCOMING, key_usage("signature"), common_name="127.0.0.1")
        self.add_leaf("the host only as the common name", INCOMING, key_usage("signature"), common_name="localhost", host="localhost")
        self.add_leaf("the host as the common name beside an address", INCOMING, names("IP:127.0.0.1"), common_name="localhost", host="localhost")
        self.add_leaf("another address", {ON_CLIENT_PORT}, names("IP:127.0.0.9"))
        self.add_leaf(MAPPED, EVERYWHERE, names("IP:::ffff:127.0.0.1"))
        self.add_leaf("only a host name", EVERYWHERE, names("DNS:localhost"), host="localhost")
        self.add_leaf("a leaf of version 1", INCOMING, version=1)
        for pattern, host, valid in (("LOCALHOST", "localhost", True), ("localhost.", "localhost", False), ("*", "localhost", False),
                                     ("*.etcd.test", "a.etcd.test", True), ("*.etcd.test", "etcd.test", False), ("*.etcd.test", "a.b.etcd.test", False),
                                     ("a*.etcd.test", "ab.etcd.test", False), ("*.test", "a.test", True), ("a_b.etcd.test", "a_b.etcd.test", True)):
            self.add_leaf(f"{pattern} for {host}", EVERYWHERE if valid else INCOMING, names("IP:127.0.0.1", f"DNS:{pattern}"), host=host)

    def constraints(self):
        def add(accepted, *texts, common_name="leaf", **constraints):
            self.add_intermediate(f"{texts or common_name} under {constraints}", accepted, basic_constraints(), name_constraints(**constraints),
                                  below=[names("IP:127.0.0.1", *texts)], common_name=common_name)

        add(EVERYWHERE, "DNS:a.etcd.test", "DNS:ETCD.test", permitted=["DNS:etcd.test"])
        add(NOWHERE, "DNS:a.etcd.test", "DNS:notetcd.test", permitted=["DNS:etcd.test"])
        add(NOWHERE, "DNS:etcd.test", permitted=["DNS:.etcd.test"])
        add(NOWHERE, "DNS:a.etcd.test", excluded=["DNS:etcd.test"])
        add(NOWHERE, "DNS:*.etcd.test", excluded=["DNS:a.etcd.test"])
        add(EVERYWHERE, common_name="outside.example", permitted=["DNS:etcd.test"])
        add(EVERYWHERE, permitted=["IP:127.0.0.0/8"])
        add(NOWHERE, permitted=["IP:10.0.0.0/8"])
        add(NOWHERE, "IP:::1", permitted=["IP:127.0.0.0/8"])
        add(NOWHERE, excluded=["IP:127.0.0.0/24"])
        add(EVERYWHERE, "URI:spiffe://a.etcd.test/x", permitted=["URI:etcd.test"])
        add(NOWHERE, "URI:spiffe://other.test/x", permitted=["URI:etcd.test"])
        add(NOWHERE, "URI:urn:x", permitted=["DNS:etcd.test"])
        add(EVERYWHERE, "email:a@etcd.test", permitted=["email:etcd.test"])
        add(NOWHERE, "email:a@etcd.test", permitted=["email:b@etcd.test"])
        for malformed in ("DNS:etcd.test.", "DNS: etcd.test", "DNS:etcd..test", "IP:127.0.0.1", "URI:etcd.test.", "URI:127.0.0.1", "email:a@etcd.test.",
                          "email: a@etcd.test"):
            add(NOWHERE, "DNS:a.etcd.test", excluded=[malformed])
        add(NOWHERE, 'email:"a"@etcd.test', excluded=["email:a@etcd.test"])
        add(NOWHERE, "email:a@etcd.test", excluded=['email:"a"@etcd.test'])
        add(NOWHERE, "URI:spiffe://%65tcd.test/x", excluded=["URI:etcd.test"])
        add(NOWHERE, permitted=["dir:leaf"])
        add(EVERYWHERE, permitted=["dir:other"], critical=False)
        self.add_root("a root with name constraints", NOWHERE, basic_constraints(), name_constraints(permitted=["DNS:etcd.test"]))

    def keys(self):
        for kind, accepted in (("EC:P-384", EVERYWHERE), ("EC:P-521", EVERYWHERE), ("ED25519", EVERYWHERE), ("RSA:2048", EVERYWHERE), ("RSA:1024", EVERYWHERE),
                               ("RSA:768", NOWHERE), ("ED448", NOWHERE)):
            self.add_leaf(f"a leaf with {kind}", accepted, LOOPBACK, key=self.pki.key(kind))
            self.add_root(f"a root with {kind}", accepted, basic_constraints(), key=self.pki.key(kind))
        self.add_leaf("a leaf with RSA-PSS", NOWHERE, LOOPBACK, key=self.pki.key("RSA-PSS:1024"))
        bitcoin = self.pki.authority("secp256k1", self.root, key=self.pki.key("EC:secp256k1"))
        self.add("an intermediate with secp256k1", NOWHERE, [self.leaf(bitcoin), bitcoin], [self.root])

        for digest, accepted in (("sha1", NOWHERE), ("sha224", NOWHERE), ("sha384", EVERYWHERE), ("sha512", EVERYWHERE)):
            self.add_leaf(f"ECDSA with {digest}", accepted, LOOPBACK, digest=digest)
        for digest, accepted in (("md5", NOWHERE), ("sha1", NOWHERE), ("pss", EVERYWHERE), ("pss with a short salt", NOWHERE)):
            self.add_root(f"RSA with {digest}", accepted, basic_constraints(), key=self.pki.key("RSA:2048"), digest=digest)
        old = self.pki.authority("old", digest="sha1")
        self.add("a root that signed itself with SHA-1", EVERYWHERE, [self.leaf(old), old], [old])

    def encodings(self):
        self.add_leaf("serial 0", EVERYWHERE, LOOPBACK, serial=0)
        self.add_leaf("a negative serial", NOWHERE, LOOPBACK, serial=-5)
        self.add_leaf("an unknown extension", EVERYWHERE, LOOPBACK, extension(UNKNOWN, integer(1)))
        self.add_leaf("an unknown critical extension", NOWHERE, LOOPBACK, extension(UNKNOWN, integer(1), critical=True))
        self.add_leaf("a repeated extension", NOWHERE, LOOPBACK, extension(UNKNOWN, NULL), extension(UNKNOWN, NULL))
        self.add_leaf("a critical key id", NOWHERE, LOOPBACK, extension("2.5.29.14", der(0x04, b"id"), critical=True))
        self.add_leaf("critical names and no subject", EVERYWHERE, names("IP:127.0.0.1", critical=True), common_name=sequence())
        self.add_leaf("a name that is not ASCII", NOWHERE, names("IP:127.0.0.1", "DNS:ü.test"))
        self.add_leaf("a path length without being a CA", EVERYWHERE, LOOPBACK, basic_constraints(ca=False, path_length=0))
