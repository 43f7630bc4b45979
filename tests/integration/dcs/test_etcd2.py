"""The backend for etcd's API v2 against real servers: what leases and transactions do elsewhere is done by indexes here."""
import json
import shutil
import signal
import time
import urllib.parse
import urllib.request

import pytest
from basics import util
from dcs_servers.gate import Gate
from basics.pace import Pace
from dcs_servers.etcd_rig import Etcd, Tool, world  # noqa: F401: fixture
from dcs_servers.backend_log import begin_again, log_of

pytestmark = pytest.mark.skipif(shutil.which("etcd") is None, reason="make deps-install installs etcd")
V2 = ["--enable-v2"]


@pytest.fixture
def etcd(work, world):  # noqa: F811
    e = Etcd(work, extra=V2)
    world(e)
    return e.start()


@pytest.fixture
def tool(work, world):  # noqa: F811
    def make(*at, name="pg1", **kw):
        section = at[0] if isinstance(at[0], dict) else {"hosts": ["127.0.0.1:%d" % e.port for e in at], "use_proxies": True}
        t = Tool(work, section, name, kind="etcd", **kw)
        world(t)
        return t
    return make


@pytest.fixture
def gate(world):  # noqa: F811
    def make(*args, **kw):
        g = Gate(*args, **kw)
        world(g)
        return g
    return make


def keys(e, method, key, body=None, query=""):
    req = urllib.request.Request(f"{e.url}/v2/keys/service/batman/{key}{query}", method=method,
                                 data=urllib.parse.urlencode(body).encode() if body else None)
    with urllib.request.urlopen(req, timeout=10) as r:
        return json.load(r)["node"]


def test_leader_life(etcd, tool):
    a, b = tool(etcd), tool(etcd, name="pg2")
    assert a.op("renew")["outcome"] == "conflict", "no lease, no renewal"
    got = a.op("acquire")
    assert got["outcome"] == "ok" and got["ttl"] == 3000 and got["session"] != ""
    for _ in range(3):
        again = a.op("renew")
        assert again["outcome"] == "ok" and again["version"] == got["version"], "the holding is the same"
    assert b.op("acquire")["outcome"] == "conflict"
    assert b.op("renew")["outcome"] == "conflict"
    assert b.op("status value={\"optime\":1}")["outcome"] == "conflict", "only the holder writes status"
    assert a.op("status value={\"optime\":7}")["outcome"] == "ok"
    assert b.op("release")["outcome"] == "conflict"
    seen = b.op("read")
    assert seen["leader"] == "pg1" and seen["leader_session"] == "" and seen["lsn"] == 7
    seen = a.op("read")
    assert seen["leader_session"] == got["session"] and seen["leader_version"] == got["version"]
    assert keys(etcd, "GET", "leader")["value"] == "pg1", "the bare name, as Patroni has it"
    assert a.op("release")["outcome"] == "ok"
    assert a.op("renew")["outcome"] == "conflict"
    assert b.op("acquire")["outcome"] == "ok"


def test_adoption_by_a_new_incarnation(etcd, tool):
    old = tool(etcd)
    got = old.op("acquire")
    assert old.op("renew")["outcome"] == "ok"
    new = tool(etcd)
    seen = new.op("read")
    assert seen["leader"] == "pg1" and seen["leader_session"] == ""
    assert new.op("renew")["outcome"] == "conflict"
    assert new.op(f"adopt version={seen['leader_version'] + 1}")["outcome"] == "conflict"
    moved = new.op(f"adopt version={seen['leader_version']}")
    assert moved["outcome"] == "ok" and moved["version"] > got["version"]
    for late in ("renew", "release", "status value={}"):
        assert old.op(late)["outcome"] == "conflict", f"a late {late} of the dead predecessor"
    assert new.op("renew")["outcome"] == "ok"
    assert new.op("read")["leader_session"] == moved["session"]


def test_compare_and_swap(etcd, tool):
    a = tool(etcd)
    assert a.op("read")["leader"] is None, "nobody has written there yet"
    assert a.op("init_race")["outcome"] == "ok"
    assert a.op("init_race")["outcome"] == "conflict"
    assert a.op("init_set value=7381234567890123456")["outcome"] == "ok"
    assert a.op("init_set value=1 create")["outcome"] == "conflict"
    v = a.op("config value={\"a&b=%41+\":\"ü\"}")["version"]
    assert a.op(f"config value={{}} version={v + 1}")["outcome"] == "conflict"
    assert a.op("read")["config"] == '{"a&b=%41+":"ü"}'
    assert a.op(f"config value={{\"ttl\":21}} version={v}")["outcome"] == "ok"
    assert a.op("sync value={\"leader\":\"pg1\"} version=-1")["outcome"] == "ok"
    assert a.op("sync value={\"leader\":\"pg2\"} version=-1")["outcome"] == "conflict"
    seen = a.op("read")
    assert (seen["init"], seen["config"], seen["sync_leader"]) == ("7381234567890123456", '{"ttl":21}', "pg1")
    assert a.op(f"delete_sync version={seen['sync_version'] + 1}")["outcome"] == "conflict"
    assert a.op(f"delete_sync version={seen['sync_version']}")["outcome"] == "ok"
    assert a.op("delete_cluster")["outcome"] == "ok"
    assert a.op("delete_cluster")["outcome"] == "ok", "there is nothing left"
    seen = a.op("read")
    assert seen["outcome"] == "ok" and seen["init"] is None and seen["config"] is None


def test_watch_tells_of_everything_in_order(etcd, tool):
    a, b = tool(etcd), tool(etcd, name="pg2", ttl=3000)
    b.send("watch")
    b.event(lambda d: d["current"])
    for n in range(30):  # faster than a stream is opened after its first event
        keys(etcd, "PUT", "config", {"value": '{"n":%d}' % n})
    b.event(lambda d: d.get("config") == '{"n":29}')
    a.op("acquire")
    a.op("touch value={\"state\":\"running\"}")
    b.event(lambda d: d.get("leader") == "pg1" and "pg1" in d["members"])
    a.p.kill()
    a.p.wait()
    gone = b.event(lambda d: d["current"] and d.get("leader") is None)
    assert gone["leader_changed"]
    b.event(lambda d: d["current"] and d.get("members") == {})
    keys(etcd, "PUT", "config", {"value": "{}"})
    assert b.op("delete_cluster")["outcome"] == "ok"
    b.event(lambda d: d["current"] and d.get("config") is None)
    keys(etcd, "PUT", "config", {"value": '{"n":1}'})
    b.event(lambda d: d.get("config") == '{"n":1}')
    a.p = b.p  # it was killed on purpose


def test_keys_live_without_operations_of_their_own(etcd, tool):
    a, b = tool(etcd), tool(etcd, name="pg2")
    assert a.op("touch value={}")["outcome"] == b.op("touch value={}")["outcome"] == "ok"
    assert a.op("acquire")["outcome"] == "ok"
    end = time.monotonic() + 7
    while time.monotonic() < end:
        assert a.op("renew")["outcome"] == "ok"
        assert set(b.op("read")["members"]) == {"pg1", "pg2"}
        time.sleep(0.4)


def test_renewals_beside_each_other(etcd, gate, tool):
    """They change what the others rest on, and none of them is taken for somebody else's."""
    g = gate(etcd)
    a = tool(etcd, g, ttl=10000)
    got = a.op("acquire")
    for _ in range(10):
        for n in range(6):
            a.send("renew other" if n % 2 else "renew")
        answers = [a.answers.get(timeout=10) for _ in range(6)]
        assert {(r["outcome"], r["version"]) for r in answers} == {("ok", got["version"])}
    assert a.op("release")["outcome"] == "ok"


@pytest.mark.parametrize("op", ["acquire", "adopt", "renew", "release"])
def test_answer_is_lost(etcd, gate, tool, op):
    """etcd has done it, and a proxy in between says 503: the next attempt finds what the first one did."""
    lost = []

    def say(path, body):
        if path.split("?")[0].endswith("/leader") and "quorum" not in path and armed and not lost:
            lost.append(path)
            return 503, "upstream is gone"
        return None
    armed = []
    g = gate(etcd, say, after=True)
    a = tool(g, ttl=10000)
    if op != "acquire":
        assert a.op("acquire")["outcome"] == "ok"
    if op == "adopt":
        a = tool(g, ttl=10000)
        op += " version=%d" % a.op("read")["leader_version"]
    armed.append(1)
    got = a.op(op)
    assert lost
    if op == "release":
        assert got["outcome"] == "unknown" and a.op("read")["leader"] is None
        return
    assert got["outcome"] == "ok"
    assert a.op("read")["leader_session"] == got["session"]
    assert a.op("renew")["outcome"] == "ok" and a.op("release")["outcome"] == "ok"


def test_somebody_else_under_the_same_name(etcd, tool):
    a = tool(etcd, ttl=10000)
    assert a.op("acquire")["outcome"] == "ok"
    keys(etcd, "PUT", "leader", {"value": "pg1", "ttl": 10})
    assert a.op("renew")["outcome"] == "conflict", "the value proves nothing"


def test_stopped_server_is_unknown_within_the_budget(etcd, tool):
    a = tool(etcd)
    a.op("acquire")
    a.send("watch")
    a.event(lambda d: d["current"])
    etcd.signal(signal.SIGSTOP)
    with Pace() as pace:
        asked = time.monotonic()
        lost = a.op("renew budget=1000")
        assert lost["outcome"] == "unknown" and 900 <= lost["took"] <= 1500 + 1000 * pace.lost(asked)
        assert a.event(lambda d: not d["current"], 8), "the view is not current while nobody answers"
    etcd.signal(signal.SIGCONT)
    assert a.event(lambda d: d["current"], 15)
    assert util.wait_until(lambda: a.op("acquire")["outcome"] in ("ok", "conflict"), 15)


def test_stream_that_says_nothing(etcd, gate, tool):
    """A member of etcd that is cut off keeps its streams open. What was written has to come back on them."""
    def say(path, body):
        if "wait=true" in path and silent:
            time.sleep(60)
        return None
    silent = [1]
    a = tool(gate(etcd, say), ttl=6000)
    a.send("watch")
    a.event(lambda d: d["current"])
    assert a.op("config value={}")["outcome"] == "ok"
    a.event(lambda d: not d["current"], 10)
    silent.clear()
    a.event(lambda d: d["current"] and d.get("config") == "{}", 10)


def test_one_of_three_stopped(work, world, tool):  # noqa: F811
    nodes = [Etcd(work, f"e{i}", extra=V2) for i in range(3)]
    for n in nodes:
        world(n)
        n.start(",".join(f"{n.name}={n.peer_url}" for n in nodes), wait=False)
    for n in nodes:
        n.wait()
    # One is configured, and names the others.
    a = tool({"host": "127.0.0.1:%d" % nodes[0].port}, ttl=5000)
    util.wait_until(lambda: a.op("acquire")["outcome"] == "ok", 15, "it is acquired")
    util.wait_until(lambda: "etcd: using 3 endpoints" in log_of(a), 60, "the others are known")
    for node in nodes:
        node.signal(signal.SIGSTOP)
        with Pace() as pace:
            stopped = time.monotonic()
            while True:
                began = time.monotonic()
                a.send("renew budget=2000")
                time.sleep(0.2)
                a.send("renew budget=2000 other")
                first = a.answers.get(timeout=10)
                took = pace.took(began)
                second = a.answers.get(timeout=10)
                if first["outcome"] == "ok" and took < 0.5:
                    break
                assert "conflict" not in (first["outcome"], second["outcome"])
                assert pace.took(stopped) < 4, f"no quick renewal with {node.name} stopped: {first}"
        node.signal(signal.SIGCONT)
        util.wait_until(lambda: a.op("renew")["outcome"] == "ok", 10)


def test_server_without_this_api(work, world, tool):  # noqa: F811
    e = Etcd(work)
    world(e)
    e.start()
    a = tool(e)
    got = a.op("read")
    assert got["outcome"] == "denied" and got["took"] < 2000
    for words in ("rename the section to etcd3", "not migrated", "docs/by-hand/migrate.md"):
        assert words in got["text"] and words in log_of(a)


def test_store_begins_anew(etcd, tool):
    """The leader goes on within its lease; nobody else takes the key before that lease must have ended."""
    ttl = 15000
    a, b = tool(etcd, ttl=ttl), tool(etcd, name="pg2", ttl=ttl)
    for n in range(20):
        assert a.op("config value={\"n\":%d}" % n)["outcome"] == "ok"
    assert a.op("acquire")["outcome"] == "ok" and b.op("read")["leader"] == "pg1"
    led = time.monotonic()
    begin_again(etcd)
    with Pace() as pace:
        util.wait_until(lambda: b.op("read budget=1000")["outcome"] == "ok", 30, "pg2 takes up the new store")
        early = b.op("acquire")
        if pace.took(led) < ttl / 1000:
            assert early["outcome"] == "denied" and "until its lease expires" in early["text"], early
        kept = a.op("renew")
        while kept["outcome"] == "unknown":
            kept = a.op("renew")
        if pace.took(led) < ttl / 1000 - 3:
            assert kept["outcome"] == "ok", "the key is put back"
            assert b.op("read")["leader"] == "pg1"


def test_login(etcd, tool):
    def auth(method, path, body=None):
        req = urllib.request.Request(etcd.url + "/v2/auth/" + path, method=method, data=json.dumps(body).encode() if body else None,
                                     headers={"Authorization": "Basic cm9vdDpzZWNyZXQ="})
        urllib.request.urlopen(req, timeout=10).read()
    auth("PUT", "users/root", {"user": "root", "password": "secret"})
    auth("PUT", "enable")
    auth("PUT", "roles/guest", {"role": "guest", "revoke": {"kv": {"read": ["/*"], "write": ["/*"]}}})
    host = {"host": f"127.0.0.1:{etcd.port}"}
    good = tool(dict(host, username="root", password="secret"), ttl=120000, retry=20000)
    assert good.op("acquire")["outcome"] == "ok"
    good.send("watch")
    good.event(lambda d: d["current"])
    assert tool({"url": f"http://root:secret@127.0.0.1:{etcd.port}"}, name="pg2", retry=12000).op("read")["leader"] == "pg1"
    for name, more in (("pg3", {}), ("pg4", {"username": "root", "password": "wrong"})):
        t = tool(dict(host, **more), name=name, retry=12000)
        assert t.op("read")["outcome"] == "denied" and "username and a password" in log_of(t)


def test_clocks_that_differ(etcd, gate, tool):
    """A key ends by the clock of one server, and its time was counted from the clock of another."""
    a = tool({"hosts": [f"127.0.0.1:{etcd.port}", f"127.0.0.1:{gate(etcd, ahead=5).port}"]}, ttl=20000)
    util.wait_until(lambda: "they differ by 5 s" in log_of(a) or "they differ by 6 s" in log_of(a), 10, "the log says it")
    assert 13900 <= a.op("acquire")["ttl"] <= 16000
