"""What a real etcd answers when something is the matter with it: the store client finds its way, or says in the log what it is."""
import json
import os
import shutil
import signal
import socket
import subprocess
import threading
import threading
import time

import pytest
from basics import util
from dcs_servers.gate import Gate
from dcs_servers.etcd_rig import Etcd, etcd, openssl, three, tool, world  # noqa: F401: fixtures
from dcs_servers.backend_log import begin_again, log_of, says

pytestmark = pytest.mark.skipif(shutil.which("etcd") is None, reason="make deps-install installs etcd")


@pytest.mark.parametrize("how", ["restored", "wiped"])
def test_store_begins_anew(work, etcd, tool, how):  # noqa: F811
    """The leader goes on within its lease; nobody else takes the key before that lease must have ended."""
    ttl = 15000
    for _ in range(3):  # the term grows with each start
        etcd.stop()
        etcd.start()
    a, b = tool(etcd, "pg1", ttl=ttl), tool(etcd, "pg2", ttl=ttl)
    snapshot = os.path.join(work, "snapshot")
    assert a.op("acquire")["outcome"] == "ok"
    if how == "restored":
        subprocess.run(["etcdctl", "--endpoints", etcd.url, "snapshot", "save", snapshot], check=True, capture_output=True, timeout=30,
                       env=dict(os.environ, ETCDCTL_API="3"))
    for t in (a, b):
        t.send("watch")
        t.event(lambda d: d.get("leader") == "pg1")
    assert a.op("config value={\"n\":1}")["outcome"] == "ok"
    assert b.op("read")["config"] == '{"n":1}'
    led = time.monotonic()
    assert a.op("renew")["outcome"] == "ok"
    begin_again(etcd, snapshot if how == "restored" else None)
    # pg2 sees a store in which the key is free, or on a lease that it does not know.
    util.wait_until(lambda: "etcd was restored" in log_of(b), 30, "pg2 takes up the new store")
    early = b.op("acquire")
    if time.monotonic() - led < ttl / 1000:
        assert early["outcome"] == "denied" and "until its lease expires" in early["text"], early
    kept = None

    def goes_on():
        nonlocal kept
        kept = a.op("renew budget=1000")
        return kept["outcome"] in ("ok", "conflict")
    util.wait_until(goes_on, 30, "the leader hears from the store")
    if time.monotonic() - led < ttl / 1000 - 3:
        assert kept["outcome"] == "ok", "the key is still on its lease, or put back"
        assert a.op("renew")["outcome"] == "ok" and b.op("read")["leader"] == "pg1"
    util.wait_until(lambda: b.op("acquire")["outcome"] in ("ok", "conflict"), 30, "pg2 may ask for the key again")


def test_watch_ends_without_a_quorum(three, tool):  # noqa: F811
    a = tool({"host": f"127.0.0.1:{three[0].port}", "use_proxies": True}, ttl=60000, retry=20000)
    a.send("watch")
    a.event(lambda d: d["current"])
    for n in three[1:]:
        n.signal(signal.SIGSTOP)
    a.event(lambda d: not d["current"], 15)  # and not with the next keepalive, 22 s later
    for n in three[1:]:
        n.signal(signal.SIGCONT)
    a.event(lambda d: d["current"], 30)


def silent_http2():
    """Speaks as a port for gRPC alone does to somebody who speaks HTTP/1."""
    s = socket.socket()
    s.bind(("127.0.0.1", 0))
    s.listen(8)

    def serve():
        while True:
            try:
                c, _ = s.accept()
            except OSError:
                return
            try:
                c.sendall(b"\0\0\6\4\0\0\0\0\0\0\5\0\0@\0")
                c.recv(1000)
            except OSError:
                pass
            c.close()
    threading.Thread(target=serve, daemon=True).start()
    return s


def test_advertised_urls_that_do_not_serve(work, world, tool):  # noqa: F811
    """A port for gRPC alone, another etcd's port, nobody's port: the configured host stays in use."""
    grpc, other = silent_http2(), Etcd(work, "other")
    world(other)
    other.start()
    # With sanitizers on a busy machine it takes seconds to read all authorities of the system.
    openssl("req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=ca", "-keyout", work + "/ca.key", "-out", work + "/ca.pem")
    for wrong in (f"http://127.0.0.1:{grpc.getsockname()[1]}", other.url, f"http://127.0.0.1:{util.free_port()}",
                  f"https://127.0.0.1:{other.port}"):
        e = Etcd(work, "e" + str(time.monotonic_ns()), extra=["--advertise-client-urls", wrong])
        world(e)
        e.start()
        a = tool({"host": f"127.0.0.1:{e.port}", "cacert": work + "/ca.pem"}, retry=10000, ttl=30000)
        a.send("watch")
        a.event(lambda d: d["current"])
        assert a.op("acquire")["outcome"] == "ok"
        end = time.monotonic() + 4  # the members are looked at after 1 s, for 2 s at most
        while time.monotonic() < end:
            got = a.op("renew")
            assert got["outcome"] == "ok", (wrong, got)
            time.sleep(0.2)
        assert a.events.empty() or all(d["current"] for d in list(a.events.queue)), "the watch goes on"
        a.close()
        e.stop()
    grpc.close()


def test_lasting_refusals_are_named(etcd, tool):  # noqa: F811
    a = tool(etcd)
    assert a.op("acquire")["outcome"] == "ok"
    alarm = {"action": "ACTIVATE", "alarm": "NOSPACE"}
    etcd.call("/maintenance/alarm", alarm)
    for _ in range(3):
        full = a.op("config value={}")
        assert full["outcome"] == "denied" and "database space exceeded" in full["text"] and "alarm disarm" in full["text"]
        assert a.op("renew")["outcome"] == "ok", "the leader stays"
    says(a, "WARNING: dcstool: DCS problem: writing to etcd: etcdserver: mvcc: database space exceeded")
    etcd.call("/maintenance/alarm", dict(alarm, action="DEACTIVATE"))
    assert a.op("config value={}")["outcome"] == "ok"
    says(a, "INFO: dcstool: DCS problem resolved: writing to etcd: after")


def test_wrong_doors_are_named(work, world, tool):  # noqa: F811
    """No gateway, a name that is not served."""
    e = Etcd(work, extra=["--enable-grpc-gateway=false"])
    world(e)
    e.start(wait=False)
    a = tool(e, "pg1")
    util.wait_until(lambda: "page not found" in a.op("read budget=1000")["text"], 30, "etcd is up")
    says(a, "404 page not found: no JSON gateway responds there")
    f = Etcd(work, "f", extra=["--host-whitelist", "elsewhere"])
    world(f)
    f.start(wait=False)
    c = tool(f, "pg3")
    util.wait_until(lambda: "host-whitelist" in c.op("read budget=1000")["text"], 30, "etcd is up")


@pytest.fixture
def gate(world):  # noqa: F811
    def make(*args, **kw):
        g = Gate(*args, **kw)
        world(g)
        return g
    return make


def test_full_store_keeps_the_leader(etcd, tool, gate):  # noqa: F811
    """As etcd 3.4.0 to 3.4.19 and 3.5.0 to 3.5.6 answer above their quota: each transaction is refused, also one that only reads."""
    full = threading.Event()
    g = gate(etcd, lambda path, body: (429, '{"error":"etcdserver: mvcc: database space exceeded","code":8}')
             if full.is_set() and path.endswith(("/kv/txn", "/kv/put", "/lease/grant")) else None)
    a, b = tool({"host": f"127.0.0.1:{g.port}"}), tool(etcd, "pg2")
    got = a.op("acquire")
    assert got["outcome"] == "ok"
    full.set()
    for _ in range(3):
        kept = a.op("renew")
        assert kept["outcome"] == "ok" and kept["version"] == got["version"], kept
    assert a.op("status value={}")["outcome"] == "denied"
    assert b.op("acquire")["outcome"] == "conflict"


def test_proof_where_keys_alone_have_no_lease(etcd, tool, gate):  # noqa: F811
    """etcd 3.7 answers a read of keys alone from its index, which does not know their leases."""
    def as_3_7(path, body):
        if not path.endswith("/kv/range") or not json.loads(body).get("keys_only"):
            return None
        answer = etcd.call("/kv/range", json.loads(body))
        for key in answer.get("kvs", []):
            key.pop("lease", None)
        return 200, json.dumps(answer)
    a = tool({"host": f"127.0.0.1:{gate(etcd, as_3_7).port}", "use_proxies": True})
    got = a.op("acquire")
    assert got["outcome"] == "ok"
    kept = a.op("renew")
    assert kept["outcome"] == "ok" and kept["version"] == got["version"], kept


def test_slow_login(etcd, tool, gate):  # noqa: F811
    """A login that takes longer than the budget of those who want it is waited for, and is one."""
    for path, body in (("/auth/user/add", {"name": "root", "password": "secret"}), ("/auth/role/add", {"name": "root"}),
                       ("/auth/user/grant", {"user": "root", "role": "root"}), ("/auth/enable", {})):
        etcd.call(path, body)
    g = gate(etcd, lambda path, body: time.sleep(1.5) if path.endswith("/authenticate") else None)
    a = tool({"host": f"127.0.0.1:{g.port}", "use_proxies": True, "username": "root", "password": "secret"}, retry=20000)
    util.wait_until(lambda: a.op("read budget=1000")["outcome"] == "ok", 30, "it is logged in")
    assert len([p for p in g.asked if p.endswith("/authenticate")]) == 1


LEARNER = {"3.4": (503, '{"error":"etcdserver: rpc not supported for learner","code":14}'),
           "3.6": (400, '{"code":9, "message":"etcdserver: rpc not supported for learner", "details":[]}')}


@pytest.mark.parametrize("version", LEARNER)
def test_learner(etcd, tool, gate, version):  # noqa: F811
    """The next endpoint is asked at once, for everything."""
    g = gate(etcd, lambda path, body: None if path == "/version" or path.endswith("/list") else LEARNER[version])
    a = tool({"hosts": [f"127.0.0.1:{g.port}", f"127.0.0.1:{g.port}/", f"127.0.0.1:{etcd.port}"]})
    for line in ("acquire", "renew", "renew other", "status value={}", "read"):
        got = a.op(line)
        assert got["outcome"] == "ok", (line, got)
    assert len([p for p in g.asked if "/kv/" in p or "/lease/" in p]) <= 3, g.asked


def test_an_endpoint_that_has_left_the_list_is_no_failed_attempt(etcd, tool, gate):  # noqa: F811
    """The list of members arrives while a repeated renewal waits for an endpoint that is not in it."""
    renewing = threading.Event()

    def member(path, body):
        if path.endswith("/list"):
            renewing.wait(20)

    def learner(path, body):
        if path == "/version" or path.endswith("/list"):
            return member(path, body)
        if path.endswith("/keepalive"):
            renewing.set()
            time.sleep(0.5)
        return LEARNER["3.6"]
    a = tool({"hosts": [f"127.0.0.1:{gate(etcd, say).port}" for say in (learner, member)]}, retry=20000)
    assert a.op("acquire")["outcome"] == a.op("renew")["outcome"] == "ok"
    assert a.op("renew other")["outcome"] == "ok" and renewing.is_set()


@pytest.mark.parametrize("said", [(408, '{"error":"grpc: the client connection is closing","code":1}'),
                                  (499, '{"code":1,"message":"grpc: the client connection is closing","details":[]}'),
                                  (503, '{"error":"etcdserver: request timed out","code":14}'), (502, "<html>Bad Gateway</html>")])
def test_a_write_that_may_have_been_done(etcd, tool, gate, said):  # noqa: F811
    """Done, but told otherwise: the leader key is found to be ours; a compare that fails by our own earlier attempt is no conflict."""
    told = set()

    def once(path, body):
        new = b"request_put" in body and body not in told
        told.add(body)
        return said if new else None
    g = gate(etcd, once, after=True)
    a = tool({"host": f"127.0.0.1:{g.port}", "use_proxies": True})
    got = a.op("acquire")
    assert got["outcome"] == "ok" and got["version"] == a.op("read")["leader_version"], got
    got = a.op("sync value={\"leader\":\"pg1\"} version=-1 budget=1500")
    assert got["outcome"] == "unknown", got
    assert a.op("sync value={\"leader\":\"pg1\"} version=-1")["outcome"] == "conflict", "a clear answer is one"


def test_member_list_for_administrators(etcd, tool, gate):  # noqa: F811
    """Refused, it is not asked for all the time, and the configured host serves on."""
    g = gate(etcd, lambda path, body: (403, '{"error":"etcdserver: permission denied","code":7}') if path.endswith("/member/list") else None)
    a = tool({"host": f"127.0.0.1:{g.port}"}, ttl=3000)
    assert a.op("touch value={}")["outcome"] == "ok"

    def kept_alive():
        return len([p for p in g.asked if p.endswith("/keepalive")]) >= 4
    util.wait_until(kept_alive, 30, "the lease is kept alive four times")
    assert len([p for p in g.asked if p.endswith("/member/list")]) == 1
    says(a, "INFO: dcstool: this user may not list etcd's members")


def test_each_request_of_a_renewal_has_time_for_a_handshake(etcd, tool, world):
    delays_s = {}
    gate = Gate(etcd, lambda path, body: time.sleep(delays_s.get(path, 0)))
    world(gate)
    a = tool({"host": f"127.0.0.1:{gate.port}", "use_proxies": True}, ttl=60000)
    assert a.op("acquire")["outcome"] == "ok"
    delays_s.update({"/v3/lease/keepalive": 1, "/v3/kv/range": 1})
    renewed = a.op("renew other budget=1900")
    assert renewed["outcome"] == "ok", renewed
    assert renewed["took"] - renewed["sent_after"] >= 2000, "the lease counts from before the keepalive"
    for late in list(delays_s):
        delays_s.clear()
        delays_s[late] = 3
        assert a.op("renew other budget=1900")["outcome"] == "unknown", "no request has more time than the budget"
