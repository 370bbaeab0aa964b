"""The server as a process: start and stop, what it says and answers, crashes, and cases users of etcd ran into (tests/user-reports.md numbers as R..)."""
import base64
import fcntl
import json
import os
import random
import signal
import socket
import subprocess
import threading
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor, as_completed

from engram_testing import BIN, ENGRAM, ROOT, Server, b64, open_files, running, scratch, wait_for


def unb64(text):
    return base64.b64decode(text).decode()


def open_watch(server, create, seconds=30):
    """The socket of a watch through the gateway."""
    body = json.dumps({"create_request": create})
    s = socket.create_connection(("127.0.0.1", server.client_port), timeout=seconds)
    s.sendall(f"POST /v3/watch HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
    return s


def watch_lines(server, create, count, seconds=30):
    """The first `count` results of a watch through the gateway."""
    with open_watch(server, create, seconds) as s:
        data = b""
        while True:
            lines = [l for l in data.split(b"\n") if l.startswith(b'{"result"') and l.rstrip().endswith(b"}")]
            if len(lines) >= count:
                return [json.loads(l)["result"] for l in lines[:count]]
            piece = s.recv(65536)
            assert piece, f"the watch ended after {len(lines)} of {count} lines: {data[-300:]}"
            data += piece


def stalled_by(file):
    """The environment of a server whose syncs of the log stand still while `file` exists."""
    return {**os.environ, "LD_PRELOAD": str(ROOT / "build/release/bin/libengram_stalled_disk.so"), "ENGRAM_STALL_FILE": str(file)}


def waits_for(server, file):
    """Whether the process has the file open."""
    return str(file) in open_files(server.process.pid)


def test_ready_line_health_version_and_clean_stop():
    with scratch() as folder, running(folder / "d") as server:
        assert server.http("GET", "/health")[2] == b'{"health":"true","reason":""}'
        wait_for("the cluster version", lambda: server.http("GET", "/version")[2] == b'{"etcdserver":"3.7.3","etcdcluster":"3.7.0","storage":"3.7.0"}')
        assert server.http("GET", "/livez")[2] == b"ok\n"
        lines = server.http("GET", "/readyz?verbose")[2].decode().splitlines()
        assert sorted(lines) == ["[+]data_corruption ok", "[+]linearizable_read ok", "[+]non_learner ok", "[+]serializable_read ok", "ok"], lines
        assert server.http("GET", "/nosuch")[0] == 404 and server.http("POST", "/health")[0] == 405
        assert b"etcd_server_has_leader 1" in server.http("GET", "/metrics")[2]
        assert server.stop() == -signal.SIGTERM
        for line in server.output().splitlines():
            entry = json.loads(line)
            assert entry["level"] in ("info", "warn") and entry["ts"].endswith("Z") and entry["caller"] and "msg" in entry, line


def test_messages_of_a_watch_are_counted_while_it_lasts_and_once():
    with scratch() as folder, running(folder / "d") as server:
        def of_watches(metric):
            lines = server.http("GET", "/metrics")[2].decode().splitlines()
            return sum(float(line.split()[-1]) for line in lines if line.startswith(metric) and "etcdserverpb.Watch" in line)

        with open_watch(server, {"key": b64("k")}):
            wait_for("the answer to be counted", lambda: of_watches("grpc_server_msg_sent_total") == 1)
            server.put("k", "v")
            wait_for("the event to be counted", lambda: of_watches("grpc_server_msg_sent_total") == 2)
        wait_for("the watch to end", lambda: of_watches("grpc_server_handled_total") == 1)
        assert (of_watches("grpc_server_msg_received_total"), of_watches("grpc_server_msg_sent_total")) == (1, 2)


def test_of_two_signals_the_first_is_what_it_dies_of():
    with scratch() as folder, running(folder / "d") as server:
        # Stopped, it finds both at once, and takes the one with the lower number.
        server.process.send_signal(signal.SIGSTOP)
        os.waitpid(server.process.pid, os.WUNTRACED)
        for sig in signal.SIGTERM, signal.SIGINT, signal.SIGCONT:
            server.process.send_signal(sig)
        server.process.wait(timeout=60)
        assert server.process.returncode == -signal.SIGINT, server.process.returncode


def test_files_have_their_modes_and_names():
    with scratch() as folder, running(folder / "d") as server:
        server.put("k", "v")
        server.stop()
        member = folder / "d/member"
        assert (member / "snap/db").stat().st_mode & 0o777 == 0o600
        wals = [p.name for p in (member / "wal").iterdir()]
        assert wals == ["0000000000000000-0000000000000000.wal"], wals
        assert member.stat().st_mode & 0o777 == 0o700


def test_no_cluster_is_founded_where_a_restore_was_interrupted():
    for work in ("d/member.restoring", "d/.restoring", "d.restoring"):
        with scratch() as folder:
            (folder / work).mkdir(parents=True)
            server = Server(folder / "d").start(wait=False)
            try:
                wait_for("the start to end", lambda server=server: server.died() or server.says("ready to serve client requests"))
                assert server.process.returncode == 1 and server.says(f"delete {folder / work}")
                (folder / work).rmdir()
                server.start().put("k", "v")
            finally:
                server.kill()


def test_a_data_directory_in_use_is_left_alone():
    with scratch() as folder, running(folder / "d") as server:
        server.put("k", "v")
        second = Server(folder / "d").start(wait=False)
        try:
            wait_for("the second server to wait for the lock or to end", lambda: second.died() or second.says("flocked by another process"))
        finally:
            second.kill()
        assert unb64(server.get("k")["kvs"][0]["value"]) == "v"


# A defragmentation puts a new file into the place of the one whose lock the server waits for.
def test_a_server_that_waited_for_a_defragmentation_works_on_its_result():
    with scratch() as folder, running(folder / "d") as server:
        server.put("k", "v")
        server.stop()
        db = folder / "d/member/snap/db"
        with open(db, "rb") as held:
            fcntl.flock(held, fcntl.LOCK_EX)
            server.start(wait=False)
            wait_for("the server at the lock", lambda: waits_for(server, db))
            (folder / "copy").write_bytes(db.read_bytes())
            os.replace(folder / "copy", db)
        wait_for("ready to serve client requests", lambda: server.says("ready to serve client requests"))
        server.put("k", "w")
        opened = open_files(server.process.pid)
        assert str(db) in opened and not any("deleted" in name for name in opened), opened


# Members that start together ask each other; one that listened without an answer would hold them up.
def test_the_peer_port_answers_while_the_member_starts():
    with scratch() as folder, running(folder / "d") as server:
        server.stop()
        db = folder / "d/member/snap/db"
        with open(db, "rb") as held:
            fcntl.flock(held, fcntl.LOCK_EX)
            server.start(wait=False)
            wait_for("the server at the lock", lambda: waits_for(server, db))
            url = f"http://127.0.0.1:{server.peer_port}/members"
            try:
                urllib.request.urlopen(url, timeout=30)
                raise AssertionError("a member that has not started lists its cluster")
            except urllib.error.HTTPError as e:
                assert (e.code, e.read()) == (503, b"the member is starting\n")
        wait_for("ready to serve client requests", lambda: server.says("ready to serve client requests"))
        assert [m["name"] for m in json.load(urllib.request.urlopen(url, timeout=30))] == ["m1"]


# A lone write is synced by the thread that serves its connection, and others' too.
def test_a_stalled_log_holds_up_nothing_but_writes():
    with scratch() as folder, ThreadPoolExecutor() as pool:
        stall = folder / "stall"
        with running(folder / "d", env=stalled_by(stall)) as server:
            server.put("k", "0")
            for number in range(5):
                stall.touch()
                puts = [pool.submit(server.put, "k", str(number + 1))]
                wait_for("the sync to stall", stall.read_text)
                puts.append(pool.submit(server.put, "behind", "it"))
                # Connections go to the loops in turn.
                for _ in range(2 * os.cpu_count() + 2):
                    assert unb64(server.get("k")["kvs"][0]["value"]) == str(number)
                assert server.http("GET", "/livez")[0] == 200
                assert not any(put.done() for put in puts), "answered before it was durable"
                stall.unlink()
                for put in puts:
                    put.result()


def test_a_limit_that_is_reached_is_named_and_gives_way_again():
    limits = {"max-request-bytes": 3 << 19, "max-txn-ops": 1, "max-concurrent-streams": 1, "engram-max-connections": 20, "engram-max-watchers": 2,
              "engram-max-proposal-queue-bytes": 1 << 20, "engram-max-pending-bytes": 1 << 20}
    with scratch() as folder, ThreadPoolExecutor() as pool:
        stall = folder / "stall"
        args = [f"--{flag}={value}" for flag, value in limits.items()] + ["--backend-batch-interval=1h", "--election-timeout=30000"]
        with running(folder / "d", args=args, env=stalled_by(stall)) as server:
            assert not any(map(server.reached, limits))

            def put(size):
                return server.call("/v3/kv/put", {"key": b64("k"), "value": b64("v" * size)})[1].get("message")

            assert put(3 << 19) == "etcdserver: request is too large"
            assert server.call("/v3/kv/txn", {"success": [{"request_range": {"key": b64("k")}}] * 2})[0] == 400
            subprocess.run([f"{BIN}/engramctl", f"--endpoints={server.endpoint}", "--command-timeout=60s", "get", "k"], check=True)

            def refusal_of_a_watch():
                return watch_lines(server, {"key": b64("k")}, 1)[0].get("cancel_reason")

            with open_watch(server, {"key": b64("k" * 1024)}) as counts_twice:
                assert counts_twice.recv(1)
                assert "too many watchers" in refusal_of_a_watch()
            wait_for("room for a watcher", lambda: refusal_of_a_watch() is None)

            stall.touch()
            first = pool.submit(put, 1 << 20)
            wait_for("the sync to stall", stall.read_text)
            behind = as_completed([pool.submit(put, 1 << 20) for _ in range(2)])
            assert next(behind).result() == "etcdserver: too many requests"
            stall.unlink()
            assert first.result() is None and next(behind).result() is None and put(1 << 20) is None

            idle = [socket.create_connection(("127.0.0.1", server.client_port)) for _ in range(21)]
            waiting = pool.submit(put, 1)
            wait_for("the listener to pause", lambda: server.says('"flag":"engram-max-connections"'))
            assert not waiting.done()
            for s in idle:
                s.close()
            assert waiting.result() is None
            for flag in limits:
                assert server.reached(flag), flag


def test_flags_that_make_no_sense_are_refused():
    for args, code, text in [
        (["--nosuch"], 2, "flag provided but not defined: -nosuch"),
        (["--heartbeat-interval=1.5"], 2, 'invalid value "1.5" for flag -heartbeat-interval: parse error'),
        (["--cors=*.example.org"], 2, 'invalid value "*.example.org" for flag -cors: URL scheme must be http, https, unix, or unixs: *.example.org'),
        (["--max-learners=-1"], 1, "--max-learners must not be negative"),
        (["--engram-max-pending-bytes=0"], 1, "--engram-max-pending-bytes must be at least 1048576"),
        (["stray"], 1, '\\"stray\\" is not a valid flag'),
        (["--listen-client-urls=http://127.0.0.1:1"], 1, "--advertise-client-urls is required"),
        (["--config-file=/nonexistent"], 1, "open /nonexistent: no such file or directory"),
        (["--name=q", "--initial-cluster=a=http://localhost:2380"], 1, "couldn't find local name"),
    ]:
        with scratch() as folder:
            run = subprocess.run([ENGRAM, f"--data-dir={folder}/d", *args], capture_output=True, text=True, timeout=60)
            assert run.returncode == code and text in run.stderr, f"{args}: {run.returncode} {run.stderr[-300:]}"


def test_log_options_that_make_no_sense_are_told_on_standard_error():
    for args, text in [
        (["--log-outputs="], "no log output is given"),
        (["--log-outputs=x.log", "--enable-log-rotation", '--log-rotation-config-json={"maxsize":"a"}'], "maxsize must be a whole number"),
        (["--log-outputs=default,x.log"], "multi logoutput"),
        (["--log-outputs=no/x.log"], "open no/x.log: no such file or directory"),
    ]:
        with scratch() as folder:
            run = subprocess.run([ENGRAM, *args], capture_output=True, text=True, timeout=60, cwd=folder)
            assert run.returncode == 1 and text in run.stderr, f"{args}: {run.returncode} {run.stderr[-300:]}"
            assert not list(folder.iterdir()), f"{args}: {list(folder.iterdir())}"


def test_a_port_in_use_leaves_no_data_directory():
    with scratch() as folder, running(folder / "d") as server:
        second = Server(folder / "second")
        for port in "client_port", "peer_port":
            free = getattr(second, port)
            setattr(second, port, getattr(server, port))
            second.start(wait=False)
            wait_for("the refusal", second.died)
            assert second.process.returncode == 1 and "bind: address already in use" in second.output(), second.output()[-500:]
            assert not (folder / "second").exists(), f"{port}: a data directory with the wrong URLs is left"
            setattr(second, port, free)


def test_how_the_cluster_began_counts_for_nothing_at_a_restart():
    with scratch() as folder, running(folder / "d") as server:
        server.put("k", "v")
        members = server.ok("/v3/cluster/member/list")["members"]
        for args in ["--initial-cluster=foo"], ["--initial-cluster=a=http://127.0.0.1:1"], ["--initial-advertise-peer-urls=http://127.0.0.1:1"]:
            server.stop()
            server.args = args
            server.start()
            assert server.ok("/v3/cluster/member/list")["members"] == members
        assert unb64(server.get("k")["kvs"][0]["value"]) == "v"


def test_the_log_may_have_a_directory_that_is_not_empty():
    with scratch() as folder:
        (folder / "log/lost+found").mkdir(parents=True)
        with running(folder / "d", args=[f"--wal-dir={folder}/log/"]) as server:
            server.put("k", "v")
            server.restart(signal.SIGKILL)
            assert unb64(server.get("k")["kvs"][0]["value"]) == "v"
        assert sorted(p.name for p in folder.iterdir()) == ["d", "d.log", "log"]


def test_version_line_is_etcds_under_etcds_name():
    with scratch() as folder:
        os.symlink(ENGRAM, folder / "etcd")
        out = subprocess.run([folder / "etcd", "--version"], capture_output=True, text=True, check=True).stdout
        assert out.splitlines()[0] == "etcd Version: 3.7.3", out
        out = subprocess.run([ENGRAM, "--version"], capture_output=True, text=True, check=True).stdout
        assert out.startswith("engram Version: "), out


def test_acknowledged_writes_survive_kills():
    rounds = int(os.environ.get("ENGRAM_KILLS", "30"))
    seed = int(os.environ.get("ENGRAM_TEST_SEED", str(random.randrange(1 << 32))))
    print(f"  seed {seed}, {rounds} kills")
    rng = random.Random(seed)
    with scratch() as folder, running(folder / "d", args=["--snapshot-count=500"]) as server:
        acked = {}
        for round_number in range(rounds):
            lock = threading.Lock()
            stop = threading.Event()

            def write(thread):
                n = 0
                while not stop.is_set():
                    key, value = f"w{thread}-{n % 50}", f"{round_number}-{n}"
                    try:
                        # A pair in one transaction: both or none may be seen.
                        status, _ = server.call("/v3/kv/txn", {"success": [
                            {"request_put": {"key": b64(key), "value": b64(value)}},
                            {"request_put": {"key": b64(key + "/twin"), "value": b64(value)}}]})
                    except (OSError, ValueError, __import__("http.client").client.HTTPException):
                        return
                    if status == 200:
                        with lock:
                            acked[key] = (round_number, n)
                    n += 1

            threads = [threading.Thread(target=write, args=(t,)) for t in range(4)]
            for thread in threads:
                thread.start()
            target = rng.randrange(20, 200)
            wait_for("some writes", lambda: len(acked) > 0 and (rng.random() < 1 / target or any(not t.is_alive() for t in threads)))
            server.kill()
            stop.set()
            for thread in threads:
                thread.join()
            server.start()
            found = {unb64(kv["key"]): unb64(kv["value"]) for kv in server.get("w", "x").get("kvs", [])}
            for key, (in_round, n) in acked.items():
                value = found.get(key)
                assert value is not None, f"{key} was acknowledged and is gone"
                got = tuple(int(x) for x in value.split("-"))
                assert got >= (in_round, n), f"{key} is {value}, acknowledged was {in_round}-{n}"
                assert found.get(key + "/twin") == value, f"{key} and its twin differ: half a transaction"


def test_r03_revision_never_falls_after_a_crash_in_a_compaction_of_deletes():
    with scratch() as folder, running(folder / "d") as server:
        for i in range(50):
            server.put(f"k{i}", "v")
        revision = int(server.ok("/v3/kv/deleterange", {"key": b64("\0"), "range_end": b64("\0")})["header"]["revision"])
        server.ok("/v3/kv/compaction", {"revision": revision})
        server.restart(signal.SIGKILL)
        assert int(server.get("x")["header"]["revision"]) == revision


def test_r04_a_get_after_compaction_at_a_delete_and_a_restart_is_empty():
    with scratch() as folder, running(folder / "d") as server:
        server.put("a", "1")
        revision = int(server.ok("/v3/kv/deleterange", {"key": b64("a")})["header"]["revision"])
        server.ok("/v3/kv/compaction", {"revision": revision, "physical": True})
        server.restart()
        answer = server.get("a")
        assert "kvs" not in answer and int(answer["header"]["revision"]) == revision


def test_r18_a_watch_from_the_compacted_revision_gets_its_delete():
    with scratch() as folder, running(folder / "d") as server:
        server.put("a", "1")
        server.ok("/v3/kv/deleterange", {"key": b64("a")})
        server.put("b", "1")
        server.ok("/v3/kv/compaction", {"revision": 3, "physical": True})
        created, events = watch_lines(server, {"key": b64("a"), "start_revision": 3}, 2)
        assert created["created"] and events["events"][0]["type"] == "DELETE", events
        created, canceled = watch_lines(server, {"key": b64("a"), "start_revision": 2}, 2)
        assert canceled["canceled"] and canceled["compact_revision"] == "3" and "revision" not in canceled["header"], canceled


def test_r02_r45_overlapping_puts_and_deletes_are_refused_in_any_order():
    put = {"request_put": {"key": b64("k"), "value": b64("v")}}

    def delete(key, end=""):
        return {"request_delete_range": {"key": b64(key), "range_end": b64(end)}}

    def txn(*ops):
        return {"request_txn": {"success": list(ops)}}

    with scratch() as folder, running(folder / "d") as server:
        for ops in [[put, delete("k")], [delete("a", "z"), put], [delete("a", "\0"), put], [delete("\0", "\0"), put],
                    [put, txn(delete("k"))], [txn(delete("k")), put], [txn(put), txn(delete("k"))], [txn(delete("k")), txn(put)],
                    [put, put], [txn(put), txn(put)]]:
            status, body = server.call("/v3/kv/txn", {"success": ops})
            assert status == 400 and body["message"] == "etcdserver: duplicate key given in txn request", f"{ops}: {body}"
        status, _ = server.call("/v3/kv/txn", {"success": [{"request_txn": {"success": [put], "failure": [put]}}]})
        assert status == 200


def test_r38_leases_at_their_limits():
    with scratch() as folder, running(folder / "d") as server:
        assert server.ok("/v3/lease/grant", {"TTL": 0, "ID": 7})["TTL"] == "2"
        assert server.ok("/v3/lease/grant", {"TTL": -5, "ID": 8})["TTL"] == "2"
        assert server.call("/v3/lease/grant", {"TTL": 9000000001, "ID": 9})[1] == {"code": 11, "message": "etcdserver: too large lease TTL"}
        server.ok("/v3/lease/grant", {"TTL": 600, "ID": 10})
        assert server.call("/v3/lease/grant", {"TTL": 5, "ID": 10})[1] == {"code": 9, "message": "etcdserver: lease already exists"}
        assert server.ok("/v3/lease/timetolive", {"ID": 4711})["TTL"] == "-1"
        assert server.call("/v3/kv/put", {"key": b64("a"), "lease": 4711})[1]["message"] == "etcdserver: requested lease not found"


def test_leases_expire_and_take_their_keys_along():
    with scratch() as folder, running(folder / "d") as server:
        server.ok("/v3/lease/grant", {"TTL": 5, "ID": 77})
        server.put("leased", "v", lease=77)
        wait_for("the key to go", lambda: "kvs" not in server.get("leased"), 30)
        assert server.ok("/v3/lease/timetolive", {"ID": 77})["TTL"] == "-1"


def test_r47_a_transaction_with_an_unknown_lease_leaves_nothing():
    with scratch() as folder, running(folder / "d") as server:
        status, _ = server.call("/v3/kv/txn", {"success": [{"request_put": {"key": b64("a")}}, {"request_put": {"key": b64("b"), "lease": 99}}]})
        assert status == 404 and "kvs" not in server.get("a")


def test_r48_a_range_at_revision_minus_one_is_the_present_one_in_a_transaction_too():
    with scratch() as folder, running(folder / "d") as server:
        server.put("a", "1")
        server.ok("/v3/kv/compaction", {"revision": 2})
        answer = server.ok("/v3/kv/txn", {"success": [{"request_range": {"key": b64("a"), "revision": -1}}]})
        assert answer["responses"][0]["response_range"]["count"] == "1"


def test_r50_answers_over_four_megabytes_pass_the_gateway():
    with scratch() as folder, running(folder / "d") as server:
        for i in range(5):
            server.put(f"big{i}", "x" * 1000000)
        assert len(server.get("big", "bih")["kvs"]) == 5


def test_requests_as_large_as_the_flag_allows_pass():
    def put(server, value):
        return subprocess.run([f"{BIN}/engramctl", f"--endpoints={server.endpoint}", "--command-timeout=300s", f"--max-request-bytes={1 << 28}", "put", "grpc"],
                              input=value, capture_output=True)
    value = os.urandom(1 << 20) * 70  # both as JSON and on the wire more than the 64 MiB that are always taken
    with scratch() as folder, running(folder / "d", args=[f"--max-request-bytes={1 << 28}"]) as server:
        server.http_timeout = 900  # under TSan, this much JSON takes minutes
        server.put("gateway", value)
        assert server.get("gateway")["kvs"][0]["value"] == b64(value)
        answer = put(server, value)
        assert answer.stdout == b"OK\n", answer
        assert server.get("grpc")["kvs"][0]["value"] == b64(value)
    with scratch() as folder, running(folder / "d") as server:
        def refusal(what):
            return {"code": 8, "message": f"grpc: received message larger than max ({what} vs. 2097152)"}
        status, body = server.call("/v3/kv/put", {"key": b64("k"), "value": b64(value[:3 << 20])})
        assert (status, body) == (429, refusal("3145736")), (status, body)
        # Refused for its length, before any of it came: so the answer is not lost to a client that is still sending.
        with socket.create_connection(("127.0.0.1", server.client_port), timeout=60) as s:
            s.sendall(f"POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nContent-Length: {100 << 20}\r\n\r\n".encode())
            head, _, body = s.makefile("rb").read().partition(b"\r\n\r\n")
        assert head.startswith(b"HTTP/1.1 429") and json.loads(body) == refusal("a body of more than 8388608 bytes"), (head, body)
        answer = put(server, value)
        assert answer.returncode != 0 and b"grpc: received message larger than max (73400331 vs. 2097152)" in answer.stderr, answer
        with open(f"/proc/{server.process.pid}/status") as f:
            peak = next(int(line.split()[1]) for line in f if line.startswith("VmHWM:"))
        assert peak < 500_000, f"{peak} kB to refuse requests"


def test_r74_no_space_is_raised_and_lifted():
    args = ["--quota-backend-bytes=16777216", "--engram-autopilot=false"]
    with scratch() as folder, running(folder / "d", args=args) as server:
        def fill():
            for i in range(60):
                status, body = server.call("/v3/kv/put", {"key": b64("k"), "value": b64("x" * 1000000)})
                if status != 200:
                    return body
            return None
        refused = None
        for _ in range(20):
            refused = fill()
            if refused:
                break
        assert refused == {"code": 8, "message": "etcdserver: mvcc: database space exceeded"}, refused
        assert server.http("GET", "/health")[0] == 503 and server.http("GET", "/health?exclude=NOSPACE")[0] == 200
        server.restart()
        alarms = server.ok("/v3/maintenance/alarm", {"action": "GET"})["alarms"]
        assert alarms[0]["alarm"] == "NOSPACE", alarms
        assert server.call("/v3/kv/deleterange", {"key": b64("k")})[0] == 200
        revision = server.get("k")["header"]["revision"]
        server.ok("/v3/kv/compaction", {"revision": revision, "physical": True})
        server.ok("/v3/maintenance/defragment")
        server.ok("/v3/maintenance/alarm", {"action": "DEACTIVATE", "memberID": alarms[0]["memberID"], "alarm": "NOSPACE"})
        server.put("k", "v")


def test_r74_with_the_flags_free_pages_are_room_and_the_alarm_lifts_itself():
    args = ["--quota-backend-bytes=16777216", "--engram-autopilot=false", "--engram-quota-counts-live-pages", "--engram-auto-disarm-nospace"]
    with scratch() as folder, running(folder / "d", args=args) as server:
        status = 200
        for _ in range(400):
            status, body = server.call("/v3/kv/put", {"key": b64("k"), "value": b64("x" * 1000000)})
            if status != 200:
                break
        assert status == 429, status
        revision = server.get("k")["header"]["revision"]
        server.ok("/v3/kv/compaction", {"revision": revision, "physical": True})
        wait_for("room", lambda: server.call("/v3/kv/put", {"key": b64("k"), "value": b64("v")})[0] == 200, 60)


def test_r91_a_bad_body_of_a_watch_is_refused():
    with scratch() as folder, running(folder / "d") as server:
        status, _, body = server.http("POST", "/v3/watch", "not json")
        assert status == 400, (status, body)
        status, _, body = server.http("POST", "/v3/kv/range", '{"key":')
        assert status == 400 and json.loads(body)["code"] == 3
        server.put("still", "there")


def test_r79_silent_connections_do_not_hurt():
    with scratch() as folder, running(folder / "d") as server:
        idle = []
        try:
            for _ in range(2000):
                idle.append(socket.create_connection(("127.0.0.1", server.client_port), timeout=10))
            server.put("k", "v")
        finally:
            for s in idle:
                s.close()


def test_r13_a_torn_log_tail_is_cut_and_a_flipped_byte_is_refused():
    with scratch() as folder, running(folder / "d", args=["--backend-batch-interval=1h"]) as server:
        for i in range(20):
            server.put(f"k{i}", "v" * 100)
        server.kill()
        wal = next((folder / "d/member/wal").glob("*.wal"))
        data = bytearray(wal.read_bytes())
        used = len(data.rstrip(b"\0"))
        torn = bytearray(data)
        torn[used - 20:] = bytes(len(data) - used + 20)
        del torn[used - 20:]
        wal.write_bytes(torn)
        server.start()
        assert list((folder / "d/member/wal").glob("*.broken")), "the cut tail was not kept"
        assert len(server.get("k", "l").get("kvs", [])) >= 18
        server.kill()
        data = bytearray(wal.read_bytes())
        data[data.rindex(b"vvvv")] ^= 0x40
        wal.write_bytes(data)
        server.start(wait=False)
        assert wait_for("the refusal", server.died) and server.process.returncode == 1
        assert "crc mismatch" in server.output() and wal.name in server.output(), server.output()[-500:]


def test_r14_damaged_pages_are_named_and_refused():
    with scratch() as folder, running(folder / "d") as server:
        for i in range(200):
            server.put(f"k{i}", "v" * 500)
        server.stop()
        db = folder / "d/member/snap/db"
        good = db.read_bytes()
        refused = 0
        for page in range(2, 24):
            db.write_bytes(good[:page * 4096] + bytes(4096) + good[(page + 1) * 4096:])
            server.start(wait=False)
            wait_for("an end or a start", lambda: server.died() or server.says("ready to serve client requests"))
            if server.died():
                refused += 1
                assert server.process.returncode == 1 and "page" in server.output(), server.output()[-500:]
            server.kill()
        assert refused > 0


def test_a_db_without_its_log_and_a_log_without_its_db_are_refused():
    with scratch() as folder, running(folder / "d", args=["--snapshot-count=10"]) as server:
        for i in range(40):
            server.put(f"k{i}", "v")
        wait_for("a raft snapshot", lambda: server.says("saved snapshot to disk"))
        server.stop()
        os.rename(folder / "d/member/wal", folder / "wal")
        server.start(wait=False)
        wait_for("the refusal", server.died)
        assert "there is no log" in server.output(), server.output()[-500:]
        os.rename(folder / "wal", folder / "d/member/wal")
        os.rename(folder / "d/member/snap/db", folder / "db")
        server.start(wait=False)
        wait_for("the refusal", server.died)
        assert "failed to find database snapshot file (snap: snapshot file doesn't exist)" in server.output()
