"""Opens member directories that etcd 3.6 and 3.7 wrote and compares what Engram answers with what etcd answered: before and after a further restart."""
import json
import signal

import pytest
from engram_testing import ROOT, b64, running, scratch, unpack

DATA = ROOT / "tests/data/etcd"


def keys_of(answer):
    return {kv["key"]: kv for kv in answer.get("kvs", [])}


def at_rows(answer):
    return [[kv["key"], kv.get("value", ""), kv["create_revision"], kv["mod_revision"], kv["version"]] for kv in answer.get("kvs", [])]


def compare(server, expected):
    now = server.everything()
    if isinstance(expected.get("kvs"), list):
        want, got = keys_of(expected), keys_of(now)
        assert want.keys() == got.keys(), f"keys differ: {want.keys() ^ got.keys()}"
        for key in want:
            assert want[key] == got[key], f"{want[key]} became {got[key]}"
    assert now["header"]["revision"] == expected["revision"], f"revision {now['header']['revision']}, etcd had {expected['revision']}"
    assert now["header"]["cluster_id"] == expected["cluster_id"] and now["header"]["member_id"] == expected["member_id"], "ids differ"
    for revision, rows in expected.get("at", {}).items():
        status, answer = server.call("/v3/kv/range", {"key": b64("\0"), "range_end": b64("\0"), "revision": revision})
        if isinstance(rows, list):
            assert status == 200 and at_rows(answer) == rows, f"at revision {revision}"
        else:
            assert status != 200, f"revision {revision} should be refused"
    for wanted in expected.get("hashkv", []):
        status, answer = server.call("/v3/maintenance/hashkv", {"revision": wanted.get("revision", 0)})
        if "hash" not in wanted:
            assert status != 200, f"hashkv at {wanted}"
            continue
        # What etcd cached at a compaction is computed anew after a restart, with another compact revision.
        if answer.get("compact_revision") == wanted["compact_revision"]:
            assert answer["hash"] == wanted["hash"], f"hashkv at {wanted}: {answer}"
    if "alarms" in expected:
        alarms = server.ok("/v3/maintenance/alarm", {"action": "GET"}).get("alarms", [])
        texts = [f"memberID:{a['memberID']} alarm:{a['alarm']}" for a in alarms]
        assert texts == [" ".join(a.split()) for a in expected["alarms"]], f"alarms {texts}"
    for lease in expected.get("leases", []):
        answer = server.ok("/v3/lease/timetolive", {"ID": lease["ID"], "keys": True})
        assert answer["grantedTTL"] == lease["grantedTTL"] and sorted(answer.get("keys", [])) == sorted(lease.get("keys", [])), f"lease {lease['ID']}: {answer}"


CASES = [path.stem for path in sorted(DATA.glob("*.json"))
         if not path.stem.endswith(("-snapshot", "-auth")) or path.stem.endswith("killed-after-snapshot")]


@pytest.mark.parametrize("case", CASES)
def test_it_serves_what_etcd_served(case):
    expected = json.loads((DATA / f"{case}.json").read_text())
    with scratch() as folder:
        directory = unpack(DATA / f"{case}.tar.zst", folder / "in")
        with running(directory, args=["--engram-autopilot=false"] if case == "3.7-nospace" else []) as server:  # it would lift the alarm
            compare(server, expected)
            server.restart()
            compare(server, expected)
            server.restart(signal.SIGKILL)
            compare(server, expected)
            if case != "3.7-nospace":
                before = int(server.everything()["header"]["revision"])
                assert int(server.put("golden", case)["header"]["revision"]) == before + 1
