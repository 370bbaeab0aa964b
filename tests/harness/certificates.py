"""Makes X.509 certificates field by field, including ones that no CA tool would issue. openssl only generates keys and signs."""
import base64
import datetime
import ipaddress
import itertools
import subprocess
from dataclasses import dataclass
from pathlib import Path


def der(tag, *parts):
    body = b"".join(parts)
    size = len(body).to_bytes(4).lstrip(b"\0")
    return bytes([tag]) + (bytes([len(body)]) if len(body) < 128 else bytes([128 + len(size)]) + size) + body


def sequence(*parts):
    return der(0x30, *parts)


def integer(value):
    return der(0x02, value.to_bytes(value.bit_length() // 8 + 1, signed=True))


def oid(text):
    first, second, *rest = map(int, text.split("."))
    return der(0x06, *(bytes(arc >> shift & 127 | (128 if shift else 0) for shift in range((arc.bit_length() - 1) // 7 * 7 if arc else 0, -1, -7))
                       for arc in (first * 40 + second, *rest)))


NULL, TRUE = der(0x05), der(0x01, b"\xff")
UTF8, PRINTABLE = 0x0C, 0x13


def subject(common_name, string_type=UTF8):
    return sequence(der(0x31, sequence(oid("2.5.4.3"), der(string_type, common_name.encode()))))


def general_name(text):
    """DNS:, IP:, URI:, email: or dir: and a value. An IP network becomes a constraint."""
    kind, value = text.split(":", 1)
    if kind == "IP" and "/" in value:
        network = ipaddress.ip_network(value)
        return der(0x87, network.network_address.packed, network.netmask.packed)
    if kind == "IP":
        return der(0x87, ipaddress.ip_address(value).packed)
    return der(0xA4, subject(value)) if kind == "dir" else der({"email": 0x81, "DNS": 0x82, "URI": 0x86}[kind], value.encode())


def extension(identifier, value, critical=False):
    return sequence(oid(identifier), TRUE if critical else b"", der(0x04, value))


def names(*texts, critical=False):
    return extension("2.5.29.17", sequence(*map(general_name, texts)), critical)


def basic_constraints(ca=True, path_length=None):
    return extension("2.5.29.19", sequence(TRUE if ca else b"", b"" if path_length is None else integer(path_length)), critical=True)


def key_usage(*usages):
    bits = sum(128 >> ["signature", "commitment", "key-encipherment", "data", "agreement", "cert-sign", "crl-sign"].index(usage) for usage in usages)
    return extension("2.5.29.15", der(0x03, bytes([(bits & -bits).bit_length() - 1, bits])), critical=True)


def extended_usage(*usages):
    known = {"server": "1.3.6.1.5.5.7.3.1", "client": "1.3.6.1.5.5.7.3.2", "any": "2.5.29.37.0"}
    return extension("2.5.29.37", sequence(*(oid(known.get(usage, usage)) for usage in usages)))


def name_constraints(permitted=(), excluded=(), critical=True):
    lists = [der(tag, *(sequence(general_name(text)) for text in texts)) for tag, texts in ((0xA0, permitted), (0xA1, excluded)) if texts]
    return extension("2.5.29.30", sequence(*lists), critical)


LOOPBACK = names("IP:127.0.0.1", "DNS:localhost")
SHA256 = sequence(oid("2.16.840.1.101.3.4.2.1"), NULL)


def pss(salt_bytes):
    parameters = sequence(der(0xA0, SHA256), der(0xA1, sequence(oid("1.2.840.113549.1.1.8"), SHA256)), der(0xA2, integer(salt_bytes)))
    options = ["-digest", "sha256", "-pkeyopt", "rsa_padding_mode:pss", "-pkeyopt", f"rsa_pss_saltlen:{salt_bytes}"]
    return sequence(oid("1.2.840.113549.1.1.10"), parameters), options


# The algorithm identifier and the options of `openssl pkeyutl`, by the signer's kind of key and the digest.
SIGNATURES = {
    **{("EC", digest): (sequence(oid(f"1.2.840.10045.4.{arc}")), ["-digest", digest])
       for digest, arc in (("sha1", "1"), ("sha224", "3.1"), ("sha256", "3.2"), ("sha384", "3.3"), ("sha512", "3.4"))},
    **{("RSA", digest): (sequence(oid(f"1.2.840.113549.1.1.{arc}"), NULL), ["-digest", digest]) for digest, arc in (("md5", 4), ("sha1", 5), ("sha256", 11))},
    ("RSA", "pss"): pss(32),
    ("RSA", "pss with a short salt"): pss(16),
    ("ED25519", "sha256"): (sequence(oid("1.3.101.112")), []),
    ("ED448", "sha256"): (sequence(oid("1.3.101.113")), []),
}


def openssl(*args):
    return subprocess.run(["openssl", *map(str, args)], check=True, capture_output=True).stdout


@dataclass(frozen=True)
class Key:
    kind: str
    path: Path
    public: bytes


@dataclass(frozen=True)
class Certificate:
    subject: bytes
    key: Key
    pem: str


class Pki:
    """Issues certificates into a folder."""

    def __init__(self, folder):
        self.folder, self.numbers, self.keys = folder, itertools.count(1), {}

    def key(self, kind="EC:P-256", label=""):
        """A key such as RSA:2048 or ED25519. There is one for each kind and label."""
        if (kind, label) not in self.keys:
            algorithm, _, size = kind.partition(":")
            options = ["-pkeyopt", f"{'ec_paramgen_curve' if algorithm == 'EC' else 'rsa_keygen_bits'}:{size}"] if size else []
            path = self.folder / f"{next(self.numbers)}.key"
            openssl("genpkey", "-algorithm", algorithm, *options, "-out", path)
            self.keys[kind, label] = Key(algorithm, path, openssl("pkey", "-in", path, "-pubout", "-outform", "DER"))
        return self.keys[kind, label]

    def issue(self, name, issuer, *extensions, key=None, days=(-1, 365), digest="sha256", serial=None, version=3):
        """`name` is a common name or an encoded subject. Without an issuer the certificate is self-signed."""
        key, name = key or self.key(label="leaf"), subject(name) if isinstance(name, str) else name
        signer = issuer.key if issuer else key
        algorithm, options = SIGNATURES[signer.kind, digest]
        now = datetime.datetime.now(datetime.UTC)
        dates = [now + datetime.timedelta(days=offset) for offset in days]
        validity = [der(0x17, f"{date:%y%m%d%H%M%SZ}".encode()) if date.year < 2050 else der(0x18, f"{date:%Y%m%d%H%M%SZ}".encode()) for date in dates]
        signed = sequence(der(0xA0, integer(version - 1)) if version > 1 else b"", integer(next(self.numbers) if serial is None else serial), algorithm,
                          issuer.subject if issuer else name, sequence(*validity), name, key.public, der(0xA3, sequence(*extensions)) if extensions else b"")

        (self.folder / "signed").write_bytes(signed)
        signature = openssl("pkeyutl", "-sign", "-rawin", "-in", self.folder / "signed", "-inkey", signer.path, *options)
        text = base64.encodebytes(sequence(signed, algorithm, der(0x03, b"\0", signature))).decode()
        return Certificate(name, key, f"-----BEGIN CERTIFICATE-----\n{text}-----END CERTIFICATE-----\n")

    def authority(self, name, issuer=None, *extensions, **options):
        return self.issue(name, issuer, basic_constraints(), *extensions, **{"key": self.key(label="intermediate" if issuer else "root"), **options})

    def file(self, *certificates):
        path = self.folder / f"{next(self.numbers)}.crt"
        path.write_text("".join(certificate.pem for certificate in certificates))
        return path

    def flags(self, chain, trusted, prefix=""):
        """The server's flags for its client port, or with the prefix "peer-" for its peers."""
        return [f"--{prefix}cert-file={self.file(*chain)}", f"--{prefix}key-file={chain[0].key.path}", f"--{prefix}trusted-ca-file={self.file(*trusted)}"]
