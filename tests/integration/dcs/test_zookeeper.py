"""The ZooKeeper backend against real servers: outcomes, the leader node's number, sessions that end, servers that freeze."""
import base64
import hashlib
import os
import shutil
import signal
import subprocess
import tempfile
import time

import pytest

from dcs_servers.store_zookeeper import Store, client
from dcs_servers.etcd_rig import Tool as AnyTool
from dcs_servers.backend_log import log_of
from basics.util import free_port, freeze, give_to_pg_user, wait_until


class Tool(AnyTool):
    def __init__(self, work, section, name="pg1", **kw):
        super().__init__(work, section, name, kind="zookeeper", **kw)


@pytest.fixture(scope="module")
def server(work_base):
    base = tempfile.mkdtemp(prefix="z", dir=work_base)
    os.chmod(base, 0o755)
    give_to_pg_user(base)
    s = Store(base)
    s.start()
    # On a busy machine the first connection can take longer than the sessions of the tests last.
    wait_until(lambda: s.ask().connected, 60, "the test's own client is connected")
    yield s
    s.stop()


@pytest.fixture
def tools(work, server, request):
    """Of a scope of its own: tools(name) opens one."""
    made, scope = [], request.node.name.replace("[", "-").replace("]", "")

    def open_one(name="pg1", section=None, **kw):
        made.append(Tool(work, section or server.section(name), name, scope=scope, **kw))
        return made[-1]
    open_one.scope = "/service/%s/" % scope
    yield open_one
    for t in made:
        t.close()


def ok(answer):
    assert answer["outcome"] == "ok", answer
    return answer


def test_outcomes(server, tools):
    a, b = tools("pg1"), tools("pg2")
    assert ok(a.op("read"))["leader"] is None
    assert a.op("renew")["outcome"] == "conflict"
    ok(a.op("touch value={}"))
    got = ok(a.op("acquire"))
    assert got["ttl"] == 3000 and got["sent_after"] >= 0
    assert server.value(tools.scope + "leader") == "pg1"
    assert b.op("acquire")["outcome"] == "conflict"
    assert ok(a.op("renew"))["version"] == got["version"]
    seen = ok(b.op("read"))
    assert (seen["leader"], seen["leader_version"], seen["leader_session"]) == ("pg1", got["version"], got["session"])
    assert seen["members"] == {"pg1": got["session"]}
    # What only a leader may write.
    assert b.op("status value={\"optime\":1}")["outcome"] == "conflict"
    ok(a.op("status value={\"optime\":7}"))
    assert ok(b.op("read"))["lsn"] == 7
    # Each value of a key has a version of its own; the first one is no exception.
    first = ok(a.op("config value={\"ttl\":30}"))
    assert b.op("config value={} create")["outcome"] == "conflict"
    second = ok(b.op("config value={\"ttl\":31} version=%d" % first["version"]))
    assert second["version"] > first["version"]
    assert a.op("config value={} version=%d" % first["version"])["outcome"] == "conflict"
    assert ok(a.op("read"))["config"] == '{"ttl":31}'
    # A release of another time deletes nothing.
    assert a.op("release version=%d" % first["version"])["outcome"] == "conflict"
    ok(a.op("release version=%d" % got["version"]))
    assert ok(b.op("acquire"))["version"] > got["version"]
    assert a.op("renew")["outcome"] == "conflict"
    ok(a.op("delete_cluster"))
    assert server.value(tools.scope[:-1]) is None


def test_watch(tools):
    a, b = tools("pg1"), tools("pg2")
    b.send("watch")
    b.event(lambda e: e["current"] and e["leader"] is None)
    won = ok(a.op("acquire"))
    b.event(lambda e: e["leader_changed"] and e["leader"] == "pg1" and e["leader_version"] == won["version"])
    ok(a.op("touch value={\"state\":\"running\"}"))
    b.event(lambda e: e["members_changed"] and "pg1" in e["members"])
    ok(a.op("config value={\"ttl\":30}"))
    b.event(lambda e: e["config_changed"] and e["config"] == '{"ttl":30}')
    ok(a.op("release version=%d" % won["version"]))
    b.event(lambda e: e["leader_changed"] and e["leader"] is None)


def test_the_next_worker_takes_the_key_over(server, tools):
    """By its version; what the dead one had under way does not count any more."""
    a = tools("pg1")
    won = ok(a.op("acquire"))
    a.p.kill()
    b, other = tools("pg1"), tools("pg2")
    assert b.op("adopt version=%d" % (won["version"] + 1))["outcome"] == "conflict"
    taken = ok(b.op("adopt version=%d" % won["version"]))
    assert taken["version"] > won["version"] and taken["session"] != won["session"]
    assert other.op("acquire")["outcome"] == "conflict"
    ok(b.op("renew"))
    ok(b.op("status value={\"optime\":9}"))
    a.p = b.p  # closed with it


def test_a_key_of_a_patroni_member_is_taken_over(server, tools):
    """It makes the node without a number."""
    other = client(server.url)
    other.start(10)
    try:
        other.create(tools.scope + "leader", b"pg1", makepath=True, ephemeral=True)
        a = tools("pg1")
        seen = ok(a.op("read"))
        ok(a.op("adopt version=%d" % seen["leader_version"]))
        assert ok(a.op("read"))["leader_session"] == ok(a.op("renew"))["session"] != seen["leader_session"]
    finally:
        other.stop()


def test_expired_session(tools):
    a, b = tools("pg1"), tools("pg2")
    ok(a.op("acquire"))
    freeze(a.p.pid)
    try:
        wait_until(lambda: b.op("acquire")["outcome"] == "ok", 15, "the key is free")
    finally:
        a.p.send_signal(signal.SIGCONT)
    lost = a.op("renew")
    assert lost["outcome"] == "conflict" and lost["lease_gone"]
    ok(a.op("touch value={}"))
    assert ok(a.op("read"))["leader"] == "pg2"


def test_another_ttl(tools):
    a = tools("pg1")
    first = ok(a.op("acquire"))
    ok(a.op("touch value={}"))
    a.send("ttl 6000")
    moved = ok(a.op("renew"))
    assert moved["ttl"] == 6000 and moved["session"] != first["session"]
    seen = ok(a.op("read"))
    assert seen["leader"] == "pg1" and seen["leader_session"] == moved["session"]


def test_the_lease_runs_out_without_renewals(tools):
    """Whatever else is written: nobody but a renewal keeps the key."""
    a, b = tools("pg1"), tools("pg2")
    won = ok(a.op("acquire"))
    ok(a.op("touch value={\"n\":0}"))
    b.send("watch")
    b.event(lambda e: e["current"] and e["leader"] == "pg1")
    begin, n = time.monotonic(), 0
    while ok(b.op("read"))["leader"] is not None:
        n += 1
        ok(a.op("touch value={\"n\":%d}" % n)) if time.monotonic() - begin < 2 else None
        assert time.monotonic() - begin < 10, "a key that nobody renews is still there"
        time.sleep(0.1)
    assert n > 3 and won["ttl"] == 3000


def begin_again(s, backup):
    s.proc.kill()
    shutil.rmtree(s.dir + "/data")
    shutil.copytree(backup, s.dir + "/data") if backup else os.mkdir(s.dir + "/data")
    subprocess.run(["chmod", "-R", "a+rwX", s.dir + "/data"], check=True)
    s.start()


@pytest.mark.parametrize("how", ["restored", "wiped"])
def test_store_begins_anew(work, how):
    """The leader goes on within its lease; nobody else takes the key before that lease must have ended."""
    s, made, ttl, backup = Store(work), [], 20000, None
    try:
        s.start()
        a, b = made = [Tool(work, s.section(n), n, ttl=ttl, retry=6000) for n in ("pg1", "pg2")]
        ok(b.op("touch value={}"))
        ok(a.op("acquire"))
        if how == "restored":
            backup = work + "/backup"
            s.proc.kill()
            shutil.copytree(s.dir + "/data", backup)
            s.start()
        ok(a.op("config value={\"n\":1}"))
        assert ok(b.op("read"))["config"] == '{"n":1}'
        led = time.monotonic()
        ok(a.op("renew"))
        begin_again(s, backup)
        wait_until(lambda: "ZooKeeper was restored" in log_of(b), 30, "pg2 takes up the new store")
        early = b.op("acquire")
        if time.monotonic() - led < ttl / 1000:
            assert early["outcome"] == "denied" and "until its lease expires" in early["text"], early
        kept = a.op("renew")
        if time.monotonic() - led < ttl / 1000 - 3:
            assert kept["outcome"] == "ok", kept
            assert ok(a.op("renew")) and ok(b.op("read"))["leader"] == "pg1"
        wait_until(lambda: b.op("acquire")["outcome"] in ("ok", "conflict"), 30, "pg2 may ask for the key again")
    finally:
        for t in made:
            t.close()
        s.stop()


class Secured(Store):
    """With a port for TLS, on which a client has to show a certificate."""

    def __init__(self, base):
        super().__init__(base)
        self.secure = free_port()

    def configure(self):
        super().configure()
        d = self.base
        with open(d + "/san", "w") as f:
            f.write("subjectAltName=DNS:zk.example")

        def openssl(*args):
            subprocess.run(["openssl", *args], check=True, capture_output=True, timeout=60, cwd=d)
        openssl("req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", "ca.key", "-out", "ca.pem", "-days", "3", "-subj", "/CN=ca")
        for name in ("server", "pg1"):
            openssl("req", "-newkey", "rsa:2048", "-nodes", "-keyout", name + ".key", "-out", name + ".csr", "-subj", "/CN=" + name)
            openssl("x509", "-req", "-in", name + ".csr", "-CA", "ca.pem", "-CAkey", "ca.key", "-CAcreateserial", "-days", "3",
                    "-extfile", "san", "-out", name + ".crt")
        openssl("pkcs8", "-topk8", "-in", "pg1.key", "-out", "pg1.locked", "-passout", "pass:word")
        with open(d + "/server.pem", "w") as out:
            for part in ("server.key", "server.crt"):
                with open(os.path.join(d, part)) as f:
                    out.write(f.read())
        subprocess.run("chmod a+r *.key *.pem *.locked", shell=True, check=True, cwd=d)
        with open(self.dir + "/zoo.cfg", "a") as f:
            f.write("secureClientPort=%d\nsecureClientPortAddress=127.0.0.1\n"
                    "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n"
                    "ssl.keyStore.location=%s/server.pem\nssl.trustStore.location=%s/ca.pem\nssl.keyStore.type=PEM\n"
                    "ssl.trustStore.type=PEM\nauthProvider.1=org.apache.zookeeper.server.auth.X509AuthenticationProvider\n"
                    % (self.secure, d, d))


def test_tls_rights_and_a_path(work):
    """Through TLS, with nodes that only a login may touch, below a path of its own."""
    s, made = Secured(work), []
    digest = base64.b64encode(hashlib.sha1(b"pg:secret").digest()).decode()
    section = {"hosts": ["localhost:%d/some/path" % s.secure], "use_ssl": True, "cacert": work + "/ca.pem", "cert": work + "/pg1.crt",
               "key": work + "/pg1.locked", "key_password": "word", "set_acls": {"digest:pg:" + digest: ["ALL"]},
               "auth_data": {"digest": "pg:secret"}}

    def tool(name, **changed):
        made.append(Tool(work, {k: v for k, v in dict(section, **changed).items() if v is not None}, name, retry=15000, ttl=60000))
        return made[-1]
    try:
        s.start()
        a = tool("pg1")
        ok(a.op("acquire"))
        ok(a.op("renew"))
        ok(a.op("config value=" + "x" * 300000))  # more than one record, more than a socket takes at once
        assert ok(a.op("read"))["leader"] == "pg1"
        ask = client(s.url)
        ask.start(10)
        with pytest.raises(Exception) as refused:
            ask.get("/some/path/service/batman/leader")
        assert "NoAuth" in repr(refused.value)
        ask.add_auth("digest", "pg:secret")
        assert ask.exists("/some/path/service/batman/leader")
        assert ask.get_acls("/some/path/service/batman")[0][0].id.scheme == "digest"
        ask.stop()
        for name, changed in (("nobody", {"cert": None, "key": None}), ("stranger", {"cacert": work + "/pg1.crt"})):
            assert tool(name, **changed).op("read budget=1500")["outcome"] == "unknown"
        assert ok(tool("careless", cacert=work + "/pg1.crt", verify=False).op("read"))["leader"] == "pg1"
        stranger = tool("pg2", auth_data=None)
        assert stranger.op("config value={}")["outcome"] == "denied"
        assert stranger.op("read")["outcome"] == "denied", "what must not be read is not an empty cluster"
    finally:
        for t in made:
            t.close()
        s.stop()


@pytest.mark.parametrize("chroot", ["/pg", ""])
def test_below_a_closed_root(work, chroot):
    """Only an administrator may read the nodes above the one that was made for the members."""
    s, made = Store(work), []
    try:
        s.start()
        admin = client(s.url)
        admin.start(30)
        from kazoo.security import make_digest_acl
        admin.add_auth("digest", "admin:secret")
        admin.create(chroot or "/service")
        admin.set_acls("/", [make_digest_acl("admin", "secret", all=True)])
        admin.stop()
        made.append(Tool(work, {"hosts": [s.url + chroot]}, ttl=20000, retry=10000))
        a = made[0]
        assert ok(a.op("read"))["leader"] is None
        ok(a.op("acquire"))
        ok(a.op("renew"))
        a.send("watch")
        a.event(lambda e: e["current"] and e["leader"] == "pg1")
        assert "not authenticated" not in log_of(a)
    finally:
        for t in made:
            t.close()
        s.stop()


class Ensemble:
    def __init__(self, base):
        self.servers = []
        for n in (1, 2, 3):
            self.servers.append(Store(base, n, self.servers))

    def start(self):
        for s in self.servers:
            s.run()
        wait_until(lambda: all(s.mode() for s in self.servers), 120, "all of the ensemble serve", every=0.1)

    def stop(self):
        for s in self.servers:
            s.stop()


def connections(pid, ports):
    """To which of these ports the process is connected."""
    r = subprocess.run(["ss", "-Htnp", "state", "established"], capture_output=True, text=True, timeout=10)
    found = set()
    for line in r.stdout.splitlines():
        if "pid=%d," % pid in line:
            found.add(int(line.split()[3].rsplit(":", 1)[1]))
    return found & set(ports)


def test_frozen_server_of_three(work, tools):
    e = Ensemble(work)
    frozen = 0
    try:
        e.start()
        # Without its leader the ensemble itself stands still for a while: that one stays.
        followers = [s for s in e.servers if s.mode() == "follower"]
        a = tools("pg1", section={"hosts": ",".join(s.url for s in followers)}, ttl=9000, retry=3000)
        won = ok(a.op("acquire"))
        a.send("watch")
        a.event(lambda ev: ev["current"])
        for s in followers:
            wait_until(lambda: connections(a.p.pid, [x.client for x in followers]), 10, "it is connected")
            if s.client not in connections(a.p.pid, [s.client]):
                continue
            frozen += 1
            s.proc.signal(signal.SIGSTOP)
            kept = a.op("renew")
            assert kept["outcome"] == "ok" and kept["took"] < 2900 and kept["session"] == won["session"], kept
            ok(a.op("config value={\"ttl\":%d}" % s.client))
            a.event(lambda ev: ev["current"] and ev["config"] == '{"ttl":%d}' % s.client)
            s.proc.signal(signal.SIGCONT)
            wait_until(lambda: all(x.mode() for x in e.servers), 30, "all of the ensemble serve again", every=0.1)
        assert frozen
    finally:
        e.stop()


def test_a_server_that_gives_less_time(work, tools):
    """The leader key moves to a session that all servers leave as it is, before that one could cut it."""
    e = Ensemble(work)
    e.servers[0].longest = 4000
    try:
        e.start()
        a, b = (tools(name, section={"hosts": ",".join(s.url for s in e.servers)}, ttl=20000, retry=6000) for name in ("pg1", "pg2"))
        assert ok(a.op("acquire"))["ttl"] in (4000, 20000)
        wait_until(lambda: ok(a.op("renew other"))["ttl"] == 4000, 60, "it has met all servers")
        assert ok(a.op("renew"))["ttl"] == 4000 and b.op("acquire")["outcome"] == "conflict"
    finally:
        e.stop()
