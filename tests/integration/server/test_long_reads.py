"""Reads that take a short cut through the index give what a plain read of everything gives."""
import base64
import contextlib
import http.client
import json
import random

from engram_testing import b64
from raw_grpc import field, fields, stream_responses


def fill(member, draw, keys, transactions):
    for _ in range(transactions):
        member.ok("/v3/kv/txn", {"success": [
            {"request_put": {"key": b64(key), "value": b64(str(draw.randrange(5)))}} if draw.randrange(5) else {"request_delete_range": {"key": b64(key)}}
            for key in draw.sample(keys, 100)]})


def test_long_lists_of_keys_and_sorted_pages(member, seed):
    draw = random.Random(seed)
    fill(member, draw, [f"/{n % 7 * 'a'}{n}" for n in range(4000)], 60)
    for revision in (0, 40):
        whole = member.everything(revision=revision)
        bare = [{name: value for name, value in kv.items() if name != "value"} for kv in whole["kvs"]]
        for limit in (0, 1500):
            listed = member.everything(revision=revision, keys_only=True, limit=limit)
            assert (listed["kvs"], listed["count"], "more" in listed) == (bare[:limit or None], whole["count"], limit > 0)
        in_txn = member.ok("/v3/kv/txn", {"success": [{"request_range": {"key": b64("/"), "range_end": b64("0"), "revision": revision, "limit": limit}}
                                                      for limit in (0, 1, 1500)]})["responses"]
        assert [op["response_range"]["kvs"] for op in in_txn] == [whole["kvs"][:limit] for limit in (None, 1, 1500)]
        chunks = stream_responses(member, "KV/RangeStream", [field(1, b"/") + field(2, b"0") + field(4, revision) + field(8, 1)])
        streamed = [b64(dict(fields(kv))[1]) for chunk in chunks for number, kv in fields(dict(fields(chunk))[1]) if number == 2]
        assert streamed == [kv["key"] for kv in bare]
        for order in ("ASCEND", "DESCEND"):
            by_version = sorted(whole["kvs"], key=lambda kv: int(kv["version"]), reverse=order == "DESCEND")
            assert member.everything(revision=revision, sort_target="VERSION", sort_order=order, limit=50)["kvs"] == by_version[:50]
        for options in ({"sort_order": "DESCEND"}, {"sort_target": "MOD", "sort_order": "ASCEND"}, {"min_mod_revision": 20, "limit": 1500},
                        {"sort_target": "VALUE", "sort_order": "DESCEND"}):
            with_values = member.everything(revision=revision, **options)
            without = [{name: value for name, value in kv.items() if name != "value"} for kv in with_values["kvs"]]
            assert member.everything(revision=revision, keys_only=True, **options) == {**with_values, "kvs": without}


def test_a_comparison_reads_a_long_range_to_its_end(member):
    for first in range(0, 300, 100):
        member.ok("/v3/kv/txn", {"success": [{"request_put": {"key": b64(f"k{n:03}"), "value": b64("v" * 1000)}} for n in range(first, first + 100)]})
    all_equal = {"compare": [{"key": b64("k"), "range_end": b64("l"), "target": "VALUE", "value": b64("v" * 1000)}]}
    assert member.ok("/v3/kv/txn", all_equal).get("succeeded")
    member.put("k299", "other")
    assert not member.ok("/v3/kv/txn", all_equal).get("succeeded")


def history(member, until, **watch):
    """The events from the first revision up to `until`, which must have one."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", member.client_port, timeout=60)) as connection:
        connection.request("POST", "/v3/watch", json.dumps({"create_request": {"start_revision": 1, "prev_kv": True, **watch}}))
        responses, events = connection.getresponse(), []
        while not events or int(events[-1]["kv"]["mod_revision"]) < until:
            events += json.loads(responses.readline())["result"].get("events", [])
        return events


def test_the_history_of_one_key_and_of_a_few(member, seed):
    keys = [f"k{n}" for n in range(300)]
    fill(member, random.Random(seed), keys, 120)  # too many changes to look up for all keys
    last = int(member.ok("/v3/kv/txn", {"success": [{"request_put": {"key": b64(key)}} for key in keys[:20]]})["header"]["revision"])
    member.restart()  # so that no revision is in memory
    everything = history(member, last, key=b64("k"), range_end=b64("l"))
    for key in map(b64, keys[:20]):
        assert history(member, last, key=key) == [event for event in everything if event["kv"]["key"] == key]
    for prefix in ("k1", "k2", "k19"):
        assert history(member, last, key=b64(prefix), range_end=b64(prefix + "~")) == [
            event for event in everything if base64.b64decode(event["kv"]["key"]).startswith(prefix.encode())]
