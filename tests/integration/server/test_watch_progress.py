"""Progress that is sent unasked when a watcher's key is read."""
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
ASKS = [ASK] * 5  # the last one is the first to be followed by unasked progress


def last_response(results, count=None):
    """Reads the creation and the responses to that many progress requests, by default those of ASKS."""
    assert next(results)["created"]
    responses = [next(results) for _ in ASKS[:count]]
    assert {response["watch_id"] for response in responses} == {"-1"}
    return responses[-1]


def put(member, key):
    return int(member.put(key, "v")["header"]["revision"])


def revision_of(result):
    return int(result["header"]["revision"])


def put_and_read(member, key):
    revision = put(member, "other")
    member.get(key)
    return revision


def test_a_quiet_watcher_hears_of_the_revision_when_its_key_is_read_and_only_then(member):
    with watch(member, create("quiet/"), *ASKS) as results:
        last_response(results)
        for key in ("quiet", "quiet/") * 2:
            put_and_read(member, "quiet/pod")
            revision = put_and_read(member, key)
            result = next(results)
            assert (revision_of(result), result.get("watch_id"), result.get("events")) == (revision, None, None)
        member.get("quiet/")
        put(member, "quiet/")
        assert "events" in next(results)


def test_a_watcher_that_did_not_ask_for_both_gets_only_events(member):
    with watch(member, create("quiet")) as silent, watch(member, create("quiet", notify=False), *ASKS) as plain:
        assert next(silent)["created"]
        last_response(plain)
        with watch(member, create("quiet"), *ASKS) as eager:
            last_response(eager)
            assert put_and_read(member, "quiet") == revision_of(next(eager))
        put(member, "quiet")
        assert "events" in next(silent)
        assert "events" in next(plain)


def test_the_first_requests_of_a_stream_get_only_their_responses(member):
    with watch(member, create("quiet"), *ASKS[:4]) as new, watch(member, create("quiet"), *ASKS) as eager:
        last_response(new, 4)
        last_response(eager)
        for _ in range(3):
            assert put_and_read(member, "quiet") == revision_of(next(eager))
        put(member, "quiet")
        assert "events" in next(new)


def test_unasked_progress_never_overtakes_an_event(member):
    written = []

    def write():
        for i in range(200):
            key = "mine" if i % 7 == 0 else "other"
            revision = put(member, key)
            if key == "mine":
                written.append(revision)
            member.get("mine")
        written.append(put(member, "mine"))

    with watch(member, create("mine"), *ASKS) as results:
        told = revision_of(last_response(results))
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
