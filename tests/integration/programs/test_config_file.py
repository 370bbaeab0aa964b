"""--config-file as people save it: Engram starts with the same settings as etcd, or both refuse the file."""
import json

import pytest
from engram_testing import Server, wait_for
from server_testing import server_program

SETTINGS = {"name": "m1", "quota-backend-bytes": 8000000000, "pre-vote": False, "snapshot-count": 4096}
PLAIN = "# a comment\nname: m1\nquota-backend-bytes: 8000000000\npre-vote: false\nsnapshot-count: 4096\n"

# What follows the URLs, the line end, and the encoding.
ACCEPTED = {
    "cr": (PLAIN, "\r", "utf-8"),
    "crlf-bom": (PLAIN, "\r\n", "utf-8-sig"),
    "utf-16": (PLAIN, "\r\n", "utf-16"),
    "tabs": (PLAIN.replace(": ", ":\t").replace("\n", "\t\n"), "\n", "utf-8"),
    "duplicates": ("name: other\nsnapshot-count: 1\n" + PLAIN + "SNAPSHOT-COUNT: 2\n", "\n", "utf-8"),
    "spellings": ("name: 'm1'\nquota-backend-bytes: 8e9\npre-vote: N\nsnapshot-count: 0x1_000\n", "\n", "utf-8"),
    "merge": ("name: other\nx: &x {name: m1, pre-vote: off}\n<<: *x\nquota-backend-bytes: 8.0e+9\nsnapshot-count: 010000\n---\nname: b\n", "\n", "utf-8"),
}
REFUSED = {
    "tab-indent": ("peer-transport-security:\n\tauto-tls: true\n", "found character that cannot start any token"),
    "fraction": ("snapshot-count: 1.5\n", "cannot unmarshal number 1.5"),
    "negative": ("snapshot-count: -1e3\n", "cannot unmarshal number -1000"),
    "unit": ("quota-backend-bytes: 8GB\n", "cannot unmarshal string"),
    "quote": ("name: 'm1\n", "found unexpected end of stream"),
}


class ConfiguredServer(Server):
    def __init__(self, folder, kind, text, line_end="\n", encoding="utf-8"):
        super().__init__(folder / "data", program=server_program(kind))
        client, peer = f"http://{self.endpoint}", f"http://127.0.0.1:{self.peer_port}"
        urls = (f"# first line\ndata-dir: {self.data_dir}\nlisten-client-urls: {client}\nadvertise-client-urls: {client}\n"
                f"listen-peer-urls: {peer}\ninitial-advertise-peer-urls: {peer}\ninitial-cluster: m1={peer}\n")
        self.file = folder / "config.yaml"
        self.file.write_bytes((urls + text).replace("\n", line_end).encode(encoding))

    def command(self):
        return [self.program, f"--config-file={self.file}"]

    def logged_settings(self):
        """The settings in the line that is logged at the start; None if the server ends without it."""
        self.start(wait=False)
        try:
            wait_for("the start", lambda: self.says('"max-learners"') or self.died())
        finally:
            self.kill()
        return next((json.loads(line) for line in self.output().splitlines() if '"starting an etcd server"' in line), None)


@pytest.mark.parametrize("kind", ["engram", "etcd"])
@pytest.mark.parametrize("case", ACCEPTED)
def test_the_file_is_read(case, kind, tmp_path):
    server = ConfiguredServer(tmp_path, kind, *ACCEPTED[case])
    logged = server.logged_settings()
    assert logged, server.output()
    assert {key: logged[key] for key in SETTINGS} == SETTINGS
    assert logged["data-dir"] == server.data_dir


@pytest.mark.parametrize("kind", ["engram", "etcd"])
@pytest.mark.parametrize("case", REFUSED)
def test_the_file_is_refused(case, kind, tmp_path):
    text, reason = REFUSED[case]
    server = ConfiguredServer(tmp_path, kind, text)
    assert server.logged_settings() is None
    assert server.process.returncode == 1
    assert reason in server.output()


def test_an_unknown_key_is_logged(tmp_path):
    server = ConfiguredServer(tmp_path, "engram", PLAIN + "quota_backend_bytes: 1\n")
    assert server.logged_settings()
    assert r'line 13: unknown key \"quota_backend_bytes\" is ignored' in server.output()
