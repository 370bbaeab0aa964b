"""Progress that is sent unasked after a progress request."""
import contextlib
import http.client
import json
import threading

from engram_testing import b64


@contextlib.contextmanager
def watch(member, *requests):
    """The results of a gateway stream with these requests."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", member.client_port, timeout=30)) as connection:
        connection.request("POST", "/v3/watch", "\n".join(map(json.dumps, requests)))
        yield (json.loads(line)["result"] for line in connection.getresponse())


def create(key, notify=True):
    return {"create_request": {"key": b64(key), "progress_notify": notify}}


ASK = {"progress_request": {}}


def put(member, key):
    return int(member.put(key, "v")["header"]["revision"])


def revision_of(result):
    return int(result["header"]["revision"])


def test_a_quiet_watcher_hears_of_each_revision_after_one_request(member):
    with watch(member, create("quiet"), ASK) as results:
        assert next(results)["created"]
        assert next(results)["watch_id"] == "-1"
        for _ in range(5):
            revision = put(member, "other")
            result = next(results)
            assert (revision_of(result), result.get("watch_id"), result.get("events")) == (revision, None, None)


def test_a_watcher_that_did_not_ask_for_both_gets_only_events(member):
    with watch(member, create("quiet")) as silent, watch(member, create("quiet", notify=False), ASK) as plain:
        assert next(silent)["created"]
        assert next(plain)["created"]
        assert next(plain)["watch_id"] == "-1"
        with watch(member, create("quiet"), ASK) as eager:
            next(eager), next(eager)
            assert put(member, "other") == revision_of(next(eager))
        put(member, "quiet")
        assert "events" in next(silent)
        assert "events" in next(plain)


def test_unasked_progress_never_overtakes_an_event(member):
    written = []

    def write():
        for i in range(200):
            key = "mine" if i % 7 == 0 else "other"
            revision = put(member, key)
            if key == "mine":
                written.append(revision)
        written.append(put(member, "mine"))

    with watch(member, create("mine"), ASK) as results:
        next(results)
        told = revision_of(next(results))
        last = told + 201
        writer = threading.Thread(target=write)
        writer.start()
        received = []
        while told < last:
            result = next(results)
            revisions = [int(event["kv"]["mod_revision"]) for event in result.get("events", [])]
            received += revisions
            for revision in revisions or [revision_of(result)]:
                assert revision > told
                told = revision
        writer.join()
    assert received == written
