"""A request that takes seconds to apply costs no client its lease."""
import concurrent.futures
import time

import pytest
from engram_testing import b64

TTL = 2
SORT = {"request_range": {"key": b64("k"), "range_end": b64("l"), "sort_target": "VALUE", "sort_order": "DESCEND", "limit": 1}}


@pytest.mark.slow
@pytest.mark.parametrize("members", [1, 3])
def test_a_lease_that_is_being_renewed_outlives_a_long_transaction(cluster, members):
    leader = cluster.start_new(members, args=["--max-txn-ops=100000"]).leader()
    leader.ok("/v3/kv/txn", {"success": [{"request_put": {"key": b64(f"k{i:05}"), "value": b64(str(-i))}} for i in range(5000)]})

    def seconds_for(sorts):
        begun = time.monotonic()
        status, body = leader.call("/v3/kv/txn", {"success": [*[SORT] * sorts, {"request_put": {"key": b64("written")}}]})
        assert status == 200 or body["message"] == "etcdserver: request timed out", body
        return time.monotonic() - begun

    def outlast_the_lease():
        sorts = 16
        while (took := seconds_for(sorts)) < 1.5 * TTL:
            sorts = int(sorts * min(8, 2 * TTL / took))

    leader.ok("/v3/lease/grant", {"ID": 7, "TTL": TTL})
    leader.put("lock", "mine", lease=7)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        work = pool.submit(outlast_the_lease)
        while not work.done():
            reply = leader.call("/v3/lease/keepalive", {"ID": 7})[1]
            assert "result" not in reply or reply["result"].get("TTL") == str(TTL), reply
            time.sleep(0.05)
        work.result()
    assert leader.ok("/v3/lease/keepalive", {"ID": 7})["result"]["TTL"] == str(TTL)
    assert leader.get("lock")["kvs"][0]["value"] == b64("mine")
