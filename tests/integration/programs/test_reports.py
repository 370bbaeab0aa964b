"""Cases users ran into that need the programs together: server, client and file tool (tests/user-reports.md numbers as R..)."""
import contextlib
import hashlib
import http.client
import json
import os
import pty
import signal
import socket
import struct
import subprocess
import termios

from engram_testing import BIN, Server, b64, free_port, running, scratch, wait_for
from harness.readable import readable


def run(program, *args, stdin=None, seconds=60):
    return subprocess.run([f"{BIN}/{program}", *map(str, args)], input=stdin, capture_output=True, text=True, timeout=seconds)


def ctl(server, *args, **more):
    return run("engramctl", f"--endpoints={server.endpoint}", *args, **more)


def ok(done):
    assert done.returncode == 0, f"{done.args}: {done.returncode} {done.stderr[-300:]}"
    return done.stdout


def many(server, path, requests):
    """Gateway calls over one connection; their bodies."""
    connection = http.client.HTTPConnection("127.0.0.1", server.client_port, timeout=60)
    bodies = []
    for request in requests:
        connection.request("POST", path, json.dumps(request))
        response = connection.getresponse()
        body = json.loads(response.read())
        assert response.status == 200, (path, body)
        bodies.append(body)
    connection.close()
    return bodies


def open_watch(server, *requests):
    """A gateway watch stream with these requests; the socket, unread."""
    body = "\n".join(json.dumps(r) for r in requests)
    s = socket.create_connection(("127.0.0.1", server.client_port), timeout=60)
    s.sendall(f"POST /v3/watch HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
    return s


def lines(s):
    """The lines of a stream's answer as they come. The stream is chunked, and a line may be cut by chunks."""
    stream = s.makefile("rb")
    while stream.readline().strip():  # the head
        pass
    text = b""
    while True:
        size = int(stream.readline(), 16)
        assert size > 0, "the stream ended"
        text += stream.read(size + 2)[:size]
        *lines, text = text.split(b"\n")
        for line in lines:
            if line:
                yield line


def results(s):
    """The results of a watch stream as they come."""
    for line in lines(s):
        yield json.loads(line)["result"]


def restore(folder, snapshot, name="restored", **options):
    """A started server on a restored snapshot."""
    server = Server(folder / name, **options)
    peer = f"http://127.0.0.1:{server.peer_port}"
    ok(run("engramutl", "snapshot", "restore", snapshot, "--data-dir", server.data_dir, "--name=m1", f"--initial-cluster=m1={peer}",
           f"--initial-advertise-peer-urls={peer}"))
    return server.start()


def test_r16_a_huge_value_is_kept_through_a_restore():
    size = 4 << 20
    args = [f"--max-request-bytes={16 << 20}"]
    with scratch() as folder, running(folder / "d", args=args) as server:
        value = "v" * size
        server.put("huge", value)
        assert server.get("huge")["kvs"][0]["value"] == b64(value)
        ok(ctl(server, "snapshot", "save", folder / "s.db"))
        restored = restore(folder, folder / "s.db", args=args)
        try:
            assert restored.get("huge")["kvs"][0]["value"] == b64(value)
        finally:
            restored.kill()
        status, body = server.call("/v3/kv/put", {"key": b64("more"), "value": b64("v" * (17 << 20))})
        assert status != 200, "beyond the limit it must be refused"
        server.put("still", "there")


def test_r20_progress_never_overtakes_events():
    with scratch() as folder, running(folder / "d") as server:
        last = int(many(server, "/v3/kv/put", [{"key": b64(f"k{i % 100}"), "value": b64("v")} for i in range(400)])[-1]["header"]["revision"])
        with open_watch(server, {"create_request": {"key": b64("\0"), "range_end": b64("\0"), "start_revision": 1}}, {"progress_request": {}}) as s:
            seen = 1
            for result in results(s):
                if result.get("created"):
                    continue
                if "events" not in result:
                    assert int(result["header"]["revision"]) == seen == last, (result, seen, last)
                    break
                for event in result["events"]:
                    revision = int(event["kv"]["mod_revision"])
                    assert revision == seen + 1, (revision, seen)
                    seen = revision


def test_r25_a_compacted_watcher_is_cancelled_once():
    watches = 300
    with scratch() as folder, running(folder / "d") as server:
        last = int(many(server, "/v3/kv/put", [{"key": b64("k"), "value": b64("v" * 1000)} for i in range(60)])[-1]["header"]["revision"])
        with open_watch(server, *[{"create_request": {"key": b64("k"), "start_revision": 1}}] * watches) as s:
            # Nothing is read until the history is gone: most watchers are still behind then.
            server.ok("/v3/kv/compaction", {"revision": last, "physical": True})
            cancels, done = {}, {}
            for result in results(s):
                watch = result.get("watch_id", "0")
                if result.get("canceled"):
                    cancels[watch] = cancels.get(watch, 0) + 1
                    assert result["compact_revision"] == str(last), result
                for event in result.get("events", []):
                    assert watch not in cancels, f"an event for {watch} after its end"
                    done[watch] = int(event["kv"]["mod_revision"])
                if len(cancels) + sum(1 for w, r in done.items() if r == last and w not in cancels) == watches:
                    break
            assert set(cancels.values()) <= {1}, cancels
            server.put("k", "end")


def test_r36_leases_survive_a_restore():
    with scratch() as folder, running(folder / "d") as server:
        many(server, "/v3/lease/grant", [{"TTL": 3600, "ID": i} for i in range(1, 201)])
        many(server, "/v3/kv/put", [{"key": b64(f"k{i}"), "value": b64("v"), "lease": i} for i in range(1, 201)])
        before = ctl(server, "lease", "list").stdout
        ok(ctl(server, "snapshot", "save", folder / "s.db"))
        restored = restore(folder, folder / "s.db")
        try:
            assert sorted(ctl(restored, "lease", "list").stdout.split()) == sorted(before.split())
            restored.ok("/v3/lease/revoke", {"ID": 7})
            assert "kvs" not in restored.get("k7") and "kvs" in restored.get("k8")
        finally:
            restored.kill()


def test_r53_r55_looking_changes_nothing_and_damage_gets_one_verdict():
    with scratch() as folder, running(folder / "d") as server:
        many(server, "/v3/kv/put", [{"key": b64(f"k{i}"), "value": b64(f"value-{i}-" + "x" * 200)} for i in range(300)])
        good = folder / "s.db"
        ok(ctl(server, "snapshot", "save", good))
        before = hashlib.sha256(good.read_bytes()).digest()
        good.chmod(0o400)
        for command in (["snapshot", "status", good], ["hashkv", good], ["check", good]):
            ok(run("engramutl", *command))
        assert hashlib.sha256(good.read_bytes()).digest() == before
        data = good.read_bytes()
        flipped = bytearray(data)
        flipped[data.index(b"value-7-")] ^= 1
        for name, content in (("flipped", bytes(flipped)), ("cut", data[:-5000]), ("empty", b"")):
            bad = folder / f"{name}.db"
            bad.write_bytes(content)
            for command in (["snapshot", "status", bad], ["hashkv", bad], ["check", bad],
                            ["snapshot", "restore", bad, "--data-dir", folder / "out"]):
                done = run("engramutl", *command)
                assert done.returncode == 1, f"{name}: {command[:2]}: {done.returncode} {done.stdout[-200:]}"
            assert not (folder / "out").exists(), f"{name}: something was left"


def test_r86_a_value_over_several_lines_in_a_transaction_is_refused():
    with scratch() as folder, running(folder / "d") as server:
        done = ctl(server, "txn", stdin='\nput "k" "x\ny"\n\n\n')
        assert done.returncode != 0 and done.stderr.strip(), (done.returncode, done.stdout)
        assert "kvs" not in server.get("k")


def test_a_password_prompt_that_is_interrupted_gives_the_terminal_back():
    terminal, inside = pty.openpty()

    def echoes():
        return bool(termios.tcgetattr(inside)[3] & termios.ECHO)
    prompt = subprocess.Popen([f"{BIN}/engramctl", "--user=u", "get", "k"], stdin=inside, stdout=inside, stderr=inside)
    try:
        wait_for("the prompt", lambda: not echoes())
        prompt.terminate()
        assert prompt.wait(60) == -signal.SIGTERM and echoes()
    finally:
        prompt.kill()
        prompt.wait()
        os.close(terminal)
        os.close(inside)


def test_r88_a_dead_endpoint_has_an_entry():
    with scratch() as folder, running(folder / "d") as server:
        dead = f"127.0.0.1:{free_port()}"
        done = run("engramctl", f"--endpoints={server.endpoint},{dead}", "--command-timeout=6s", "endpoint", "status", "-w", "json")
        entries = {entry["Endpoint"]: entry for entry in json.loads(done.stdout)}
        assert done.returncode == 1 and "Status" in entries[server.endpoint] and entries[dead]["Error"], done.stdout


def test_r30_a_watch_notices_a_server_that_stands_still():
    with scratch() as folder, running(folder / "d") as server:
        log = folder / "log"
        with open(log, "wb") as stderr:
            watch = subprocess.Popen([f"{BIN}/engramctl", f"--endpoints={server.endpoint}", "--keepalive-time=10s", "--keepalive-timeout=1s", "watch", "k"],
                                     stdout=subprocess.PIPE, stderr=stderr)
        try:
            wait_for("the watcher", lambda: b"etcd_debugging_mvcc_watcher_total 1" in server.http("GET", "/metrics")[2])
            server.process.send_signal(signal.SIGSTOP)
            wait_for("the client's notice", lambda: "the watch is interrupted" in log.read_text())
            server.process.send_signal(signal.SIGCONT)
            wait_for("the new watcher", lambda: server.put("k", "v") and readable([watch.stdout], 0.2))
            assert watch.stdout.readline() == b"PUT\n"
        finally:
            server.process.send_signal(signal.SIGCONT)
            watch.kill()
            watch.communicate()


def test_r37_a_keepalive_stream_stays_and_its_errors_carry_codes():
    with scratch() as folder, running(folder / "d") as server:
        leases = [server.ok("/v3/lease/grant", {"TTL": 3000})["ID"] for _ in range(200)]
        with socket.create_connection(("127.0.0.1", server.client_port), timeout=60) as s:
            s.sendall(b"POST /v3/lease/keepalive HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n")
            stream = None
            for turn in range(20):
                for lease in leases:
                    body = json.dumps({"ID": lease}).encode()
                    s.sendall(f"{len(body):x}\r\n".encode() + body + b"\r\n")
                stream = stream or lines(s)
                for lease in leases:
                    answer = json.loads(next(stream))["result"]
                    assert answer["ID"] == lease and answer["TTL"] == "3000", (turn, answer)
            # A lease that is not there is told by its TTL; the stream stays.
            server.ok("/v3/lease/revoke", {"ID": leases[0]})
            for lease, ttl in ((leases[0], None), (leases[1], "3000")):
                body = json.dumps({"ID": lease}).encode()
                s.sendall(f"{len(body):x}\r\n".encode() + body + b"\r\n")
                answer = json.loads(next(stream))["result"]
                assert answer["ID"] == lease and answer.get("TTL") == ttl, answer
            body = b'{"ID": "no number"}'
            s.sendall(f"{len(body):x}\r\n".encode() + body + b"\r\n")
            error = json.loads(next(stream))["error"]
            assert error["code"] == 3 and error["message"], error


def anonymous_bytes(server):
    with open(f"/proc/{server.process.pid}/status") as f:
        return next(int(line.split()[1]) << 10 for line in f if line.startswith("RssAnon:"))


def frame(kind, flags, stream, payload):
    """An HTTP/2 frame."""
    return struct.pack(">I", len(payload))[1:] + bytes([kind, flags]) + struct.pack(">I", stream) + payload


def grpc_head(path):
    """The head of a gRPC request, uncompressed."""
    def literal(name, value):
        return b"\0" + bytes([len(name)]) + name + bytes([len(value)]) + value
    return b"".join(literal(*pair) for pair in ((b":method", b"POST"), (b":scheme", b"http"), (b":path", path), (b":authority", b"localhost"),
                                                (b"content-type", b"application/grpc"), (b"te", b"trailers")))


HTTP2_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(4, 0, 0, b"")


EVERYTHING = b"\n\1\0\x12\1\0"  # a RangeRequest; key and range_end: one zero byte


def ask_over_grpc(server, method, request, may_be_refused=False):
    """Calls KV, and takes the answer until it is refused or the first window is full."""
    s = socket.create_connection(("127.0.0.1", server.client_port), timeout=60)
    s.sendall(HTTP2_PREFACE + frame(1, 4, 1, grpc_head(b"/etcdserverpb.KV/" + method)) +
              frame(0, 1, 1, b"\0" + struct.pack(">I", len(request)) + request))
    with s.makefile("rb") as stream:
        taken = kind = 0
        while taken < 65535 and kind != 3:  # RST_STREAM
            head = stream.read(9)
            assert head, "the server closed the connection"
            kind = head[3]
            taken += len(stream.read(int.from_bytes(head[:3], "big")))
    assert may_be_refused or taken >= 65535, "the server reset the stream"
    return s


def ask_the_gateway(server, path, request):
    """The connection, with its answer unread."""
    connection = http.client.HTTPConnection("127.0.0.1", server.client_port, timeout=120)
    connection.request("POST", path, json.dumps(request))
    return connection


def test_r76_many_large_reads_need_no_more_memory_than_their_clients_take():
    keys, size, clients = 100, 1 << 20, 40
    with scratch() as folder, running(folder / "d") as server:
        for i in range(keys):
            server.put(f"k{i:03}", f"{i:03}" + "v" * (size - 3))
        want = hashlib.sha256(b"".join(f"{i:03}".encode() + b"v" * (size - 3) + b"\n" for i in range(keys))).hexdigest()
        before = anonymous_bytes(server)
        by_value, since_revision_2 = b"\x30\4", b"\x50\2"
        for method, more in ((b"Range", b""), (b"RangeStream", b""), (b"Range", by_value), (b"RangeStream", by_value), (b"Range", since_revision_2)):
            slow = [ask_over_grpc(server, method, EVERYTHING + more) for _ in range(clients)]
            grown = anonymous_bytes(server) - before
            # One answer takes 100 MiB; all of them whole would take 4 GiB.
            assert grown < 350 << 20, f"{method} {more}: {grown >> 20} MiB more for {clients} clients"
            # Meanwhile one that takes its answer gets all of it.
            done = subprocess.run([f"{BIN}/engramctl", f"--endpoints={server.endpoint}", "get", "", "--from-key", "--print-value-only"],
                                  stdout=subprocess.PIPE, timeout=120)
            assert done.returncode == 0 and hashlib.sha256(done.stdout).hexdigest() == want, f"{done.returncode} {len(done.stdout)} bytes"
            for s in slow:
                s.close()


def test_answers_that_are_built_whole_and_not_taken_have_a_limit_together():
    clients = 64  # 1 GiB without one
    asks = {"a txn": lambda server: ask_over_grpc(server, b"Txn", b"\x12\x08\n\6" + EVERYTHING, may_be_refused=True),
            "the gateway": lambda server: ask_the_gateway(server, "/v3/kv/range", {"key": b64("k"), "range_end": b64("l")}).getresponse()}
    for name, ask in asks.items():
        with scratch() as folder, running(folder / "d", args=[f"--engram-max-buffered-bytes={128 << 20}"]) as server:
            for i in range(16):
                server.put(f"k{i}", "v" * (1 << 20))
            slow = [ask(server) for _ in range(clients)]
            assert server.reached("engram-max-buffered-bytes")
            assert anonymous_bytes(server) < 600 << 20, f"{name}: {anonymous_bytes(server) >> 20} MiB"
            assert server.get("k0")["count"] == "1", "small answers go on"
            for s in slow:
                s.close()
            wait_for("large answers again", lambda: server.call("/v3/kv/range", {"key": b64("k"), "range_end": b64("l")})[0] == 200)


def test_requests_that_are_never_finished_have_a_limit_together():
    settings_ack = frame(4, 1, 0, b"")  # from then on the windows are large
    begun = b"".join(frame(1, 4, stream, grpc_head(b"/etcdserverpb.KV/Put")) + frame(0, 0, stream, b"\0" + struct.pack(">I", 1 << 20)) +
                     frame(0, 0, stream, b"x" * 16000) * 60 for stream in range(1, 100, 2))
    for request in (HTTP2_PREFACE + settings_ack + begun, b"POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nContent-Length: 60000000\r\n\r\n" + b" " * 48_000_000):
        args = [f"--engram-max-buffered-bytes={128 << 20}", "--max-request-bytes=30000000"]  # which lets such a body begin
        with scratch() as folder, running(folder / "d", args=args) as server, contextlib.ExitStack() as stack:
            for _ in range(22):  # 1 GiB without one
                s = stack.enter_context(socket.create_connection(("127.0.0.1", server.client_port), timeout=60))
                with contextlib.suppress(ConnectionError):  # refused
                    s.sendall(request)
            assert server.reached("engram-max-buffered-bytes")
            assert anonymous_bytes(server) < 600 << 20, f"{request[:4]}: {anonymous_bytes(server) >> 20} MiB"
            server.put("k", "v" * (1 << 20))


def test_streams_of_the_gateway_wait_for_their_clients():
    with scratch() as folder, running(folder / "d") as server:
        slow = open_watch(server, {"create_request": {"key": b64("k"), "start_revision": 2}})
        for _ in range(220):  # as JSON, more than may wait in a connection
            last = int(server.put("k", "v" * (1 << 20))["header"]["revision"])
        revisions = (int(event["kv"]["mod_revision"]) for result in results(slow) for event in result.get("events", []))
        for revision in range(2, last + 1):
            assert next(revisions) == revision


def test_heads_that_unpack_hugely_cost_little_memory():
    with scratch() as folder, running(folder / "d") as server:
        before = anonymous_bytes(server)
        # A field of 4000 bytes goes into the connection's table; from then on one byte stands for it.
        long_field = b"\x40\1x\x7f" + b"\xa1\x1e" + b"v" * 4000
        for path in (b"/etcdserverpb.Watch/Watch", b"/nosuch/Method"):
            head = grpc_head(path)
            for repeats in (14, 240):
                with socket.create_connection(("127.0.0.1", server.client_port), timeout=60) as s:
                    s.sendall(HTTP2_PREFACE + frame(1, 4, 1, head + long_field))
                    s.sendall(b"".join(frame(1, 4, 3 + 2 * i, head + b"\xbe" * repeats) for i in range(5000)))
                    s.sendall(frame(6, 0, 0, b"all read"))
                    got = b""
                    while frame(6, 1, 0, b"all read") not in got:
                        piece = s.recv(1 << 20)
                        assert piece, f"the server closed the connection after {got[-100:]}"
                        got = got[-100:] + piece
                    server.put("k", "v")
        grown = anonymous_bytes(server) - before
        assert grown < 400 << 20, f"{grown >> 20} MiB more"


def test_r85_a_member_added_to_one_before_it_is_started_stops_no_write():
    with scratch() as folder, running(folder / "d") as server:
        done = ctl(server, "member", "add", "m2", "--peer-urls=http://127.0.0.1:1")
        assert done.returncode == 0 and " added to cluster " in done.stdout and "it is a learner" in done.stderr, done
        server.put("k", "v")
        members = server.ok("/v3/cluster/member/list")["members"]
        assert sorted(m.get("isLearner", False) for m in members) == [False, True], members
        refused = ctl(server, "member", "add", "m3", "--peer-urls=http://127.0.0.1:2", "--learner")
        assert refused.returncode == 1 and "etcdserver: too many learner members in cluster" in refused.stderr, refused
        server.restart(signal.SIGKILL)
        server.put("k", "v")


def test_r90_each_field_once_in_every_format():
    with scratch() as folder, running(folder / "d") as server:
        lease = server.ok("/v3/lease/grant", {"TTL": 3000})["ID"]
        member = format(int(server.ok("/v3/cluster/member/list")["header"]["member_id"]), "x")
        peer = f"--peer-urls=http://127.0.0.1:{server.peer_port}"
        commands = [["put", "a", "b"], ["get", "a"], ["del", "a"], ["lease", "grant", "3000"], ["lease", "timetolive", format(int(lease), "x"), "--keys"],
                    ["lease", "keep-alive", "--once", format(int(lease), "x")], ["lease", "list"], ["member", "list"], ["member", "update", member, peer],
                    ["endpoint", "health"], ["endpoint", "status"], ["endpoint", "hashkv"], ["alarm", "list"], ["alarm", "disarm"]]
        for command in commands:
            for form in ("simple", "json", "fields", "table", "protobuf"):
                before = server.ok("/v3/maintenance/status")["raftIndex"]
                done = subprocess.run([f"{BIN}/engramctl", f"--endpoints={server.endpoint}", "-w", form, *command], capture_output=True, timeout=60)
                if done.returncode != 0:
                    assert form not in ("simple", "json"), (form, command, done)
                    assert done.stderr == f"Error: {form} not supported as output format\n".encode(), (form, command, done)
                    assert server.ok("/v3/maintenance/status")["raftIndex"] == before, f"{command} refused {form} and changed something"
                elif form == "json":
                    json.loads(done.stdout, object_pairs_hook=once)
                elif form == "fields":
                    names = [line.split(" : ")[0] for line in done.stdout.decode().splitlines() if line]
                    repeated = {name for name in names if names.count(name) > 1} - ({'"ID"'} if command == ["lease", "list"] else set())
                    assert names and not repeated, (command, repeated)


def once(pairs):
    names = [name for name, _ in pairs]
    assert len(set(names)) == len(names), names
    return dict(pairs)


def test_r93_a_mirror_goes_on_where_it_was_stopped():
    def kvs(server):
        return {(kv["key"], kv.get("value", "")) for kv in server.get("k", "l").get("kvs", [])}

    with scratch() as folder, running(folder / "a") as source, running(folder / "b") as target:
        def mirror():
            return subprocess.Popen([f"{BIN}/engramctl", f"--endpoints={source.endpoint}", "make-mirror", target.endpoint],
                                    stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        for i in range(50):
            source.put(f"k{i}", "1")
        first = mirror()
        try:
            wait_for("the copy", lambda: kvs(target) == kvs(source))
        finally:
            first.send_signal(signal.SIGKILL)
            first.wait()
        for i in range(0, 50, 2):
            source.ok("/v3/kv/deleterange", {"key": b64(f"k{i}")})
            source.put(f"k{i + 1}", "2")
        second = mirror()
        try:
            wait_for("the rest, with the deletes", lambda: kvs(target) == kvs(source))
        finally:
            second.kill()
            second.wait()


def test_a_mirror_takes_values_of_any_size_the_source_took():
    def kvs(server):
        return {(kv["key"], kv.get("value", "")) for kv in server.get("k", "l").get("kvs", [])}

    def put(*keys, size):
        source.ok("/v3/kv/txn", {"success": [{"request_put": {"key": b64(key), "value": b64(key[-1] * size)}} for key in keys]})

    with scratch() as folder, running(folder / "a") as source, running(folder / "b") as target:
        for i in range(0, 40, 10):
            put(*[f"k{i + j}" for j in range(10)], size=100_000)
        mirror = subprocess.Popen([f"{BIN}/engramctl", f"--endpoints={source.endpoint}", "make-mirror", target.endpoint],
                                  stdout=subprocess.DEVNULL, stderr=subprocess.PIPE)
        try:
            wait_for("the copy", lambda: kvs(target) == kvs(source) or mirror.poll() is not None)
            put("k-a", "k-b", size=786_300)  # alone just within a request's limit, with the mirror's position beside them not
            wait_for("the changes", lambda: kvs(target) == kvs(source) or mirror.poll() is not None)
        finally:
            mirror.kill()
            text = mirror.communicate()[1]
        assert mirror.returncode == -signal.SIGKILL, text[-500:]


def test_r94_create_requests_are_answered_in_order():
    with scratch() as folder, running(folder / "d") as server:
        with open_watch(server, *[{"create_request": {"key": b64(f"k{i}"), "watch_id": 1000 - i}} for i in range(50)]) as s:
            stream = results(s)
            for i in range(50):
                result = next(stream)
                assert result["created"] and result["watch_id"] == str(1000 - i), (i, result)
