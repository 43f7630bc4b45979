"""Consul as it is secured: TLS in both directions and nothing else, tokens that end, the variables of Consul's own tools, and a second
datacenter."""
import contextlib
import json
import os
import signal
import socket
import ssl
import subprocess
from unittest import mock

import pytest

from members.cluster import Member
from failures.faults import Cluster, Proxy, SlowToConnect, Writers, made, pg_start, settled
from dcs_servers.store_consul import Store
from dcs_servers.storetool import Tool
from dcs_servers.consul_rig import RULES, said, token, tool, world  # noqa: F401: fixtures
from dcs_servers.etcd_rig import openssl
from basics.util import as_pg_user, free_port, give_to_pg_user, program, wait_until

SCOPE_RULES = (RULES % "write").replace("batman", "it")
# Consul 1.8 takes long for each handshake with RSA.
NEW_KEY = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes")


class Certificates:
    """Of an authority: the server's, which is good for 127.0.0.1 alone, and a client's; and of another authority."""

    def __init__(self, base):
        self.base = base
        self.make()

    def make(self):
        """The first ones, or others in the same files."""
        for ca in ("ca", "other"):
            openssl("req", "-x509", *NEW_KEY, "-days", "2", "-subj", "/CN=" + ca, "-keyout", self.of(ca + ".key"), "-out",
                    self.of(ca + ".pem"))
        for name, ca, words in (("server", "ca", "subjectAltName=IP:127.0.0.1"), ("client", "ca", "extendedKeyUsage=clientAuth"),
                                ("stranger", "other", "extendedKeyUsage=clientAuth")):
            with open(self.of("ext"), "w") as f:
                f.write(words + "\n")
            openssl("req", *NEW_KEY, "-subj", "/CN=" + name, "-keyout", self.of(name + ".key"), "-out", self.of("csr"))
            openssl("x509", "-req", "-in", self.of("csr"), "-CA", self.of(ca + ".pem"), "-CAkey", self.of(ca + ".key"), "-CAcreateserial",
                    "-days", "2", "-extfile", self.of("ext"), "-out", self.of(name + ".pem"))
        for name in os.listdir(self.base):
            give_to_pg_user(self.of(name))

    def of(self, name):
        return os.path.join(self.base, name)

    def section(self, client="client", ca="ca"):
        return dict({"cacert": self.of(ca + ".pem")} if ca else {},
                    **{"cert": self.of(client + ".pem"), "key": self.of(client + ".key")} if client else {})


class SecuredConsul(Store):
    """No port without TLS, no answer without a certificate."""

    def __init__(self, base, **settings):
        pem = base + "/pem"
        os.mkdir(pem)
        self.pem = Certificates(pem)
        super().__init__(base, cert_file=pem + "/server.pem", key_file=pem + "/server.key", ca_file=pem + "/ca.pem", verify_incoming_https=True,
                         **settings)

    def start(self):
        self.tls = ssl.create_default_context(cafile=self.pem.of("ca.pem"))
        self.tls.load_cert_chain(self.pem.of("client.pem"), self.pem.of("client.key"))
        super().start()

    def section_at(self, port):
        return dict(self.pem.section(), host="127.0.0.1:%d" % port, scheme="https")


@pytest.fixture
def secured(work, world):  # noqa: F811
    s = SecuredConsul(work)
    world(s)
    s.start()
    return s


def test_certificates(work, secured, tool):  # noqa: F811
    a = tool(secured, ttl=120000)
    assert a.op("acquire")["outcome"] == "ok"
    a.send("watch")
    a.event(lambda d: d["current"] and d.get("leader") == "pg1")
    pem, at = secured.pem, "127.0.0.1:%d" % secured.client
    # What an administrator may have wrong, and the words that lead him to it.
    for name, section, words in (
            ("nobody", dict(pem.section(client=None), url="https://" + at), "client certificate"),
            ("stranger", dict(pem.section(client="stranger"), url="https://" + at), "client certificate that it trusts"),
            ("doubter", dict(pem.section(ca="other"), url="https://" + at), "cacert must name the authority"),
            ("plain", {"host": at}, "scheme: https is needed"),
            ("other-name", dict(pem.section(), url="https://localhost:%d" % secured.client), "does not match the configured host name"),
            ("system", dict(pem.section(ca=None), url="https://" + at), "cacert must name the authority")):
        t = Tool(work, section, name, kind="consul", retry=30000)
        try:
            for budget in (500, 2000, 10000):  # on a busy machine it takes seconds to read the system's authorities
                assert t.op("read budget=%d" % budget)["outcome"] in ("unknown", "denied"), name
                if words in said(work, name):
                    break
            assert words in said(work, name)
        finally:
            t.close()
    # Without an authority of its own it may be told not to look.
    t = Tool(work, dict(pem.section(ca=None), url="https://localhost:%d" % secured.client, verify=False), "trusts", kind="consul")
    try:
        assert t.op("read")["leader"] == "pg1"
    finally:
        t.close()


def test_renewed_certificates(secured, tool):  # noqa: F811
    """Even of a new authority: no restart of the agent is needed."""
    a = tool(secured, ttl=120000, retry=12000)
    got = a.op("acquire")
    secured.proc.kill()
    secured.pem.make()
    secured.start()
    again = a.op("renew")
    assert again["outcome"] == "ok" and again["session"] == got["session"]


def test_slow_handshakes(secured, tool):  # noqa: F811
    """A busy agent takes more than a second for each new connection, which is well within retry_timeout."""
    with contextlib.closing(SlowToConnect(secured.client)) as slow:
        a = tool(secured, settings={"host": slow.url}, ttl=60000, retry=20000)
        assert a.op("acquire", 30)["outcome"] == "ok"


def test_repeats_do_not_swamp_a_silent_agent(secured, tool):  # noqa: F811
    with contextlib.closing(Proxy(secured.client)) as way:
        a = tool(secured, settings={"host": way.url}, ttl=120000, retry=12000)
        assert a.op("acquire")["outcome"] == "ok"
        way.cut("mute")
        before = len(way.open)
        for _ in range(6):
            a.send("renew other budget=3000")
        assert [a.answers.get(timeout=15)["outcome"] for _ in range(6)] == ["unknown"] * 6
        assert (len(way.open) - before) // 2 == 2  # each connection has two sockets there
        way.heal()
        assert a.op("renew other")["outcome"] == "ok"
        # One that shakes hands and then says nothing, as during an election, is asked again and again.
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(secured.pem.of("server.pem"), secured.pem.of("server.key"))
        with socket.create_server(("127.0.0.1", 0)) as thinks, contextlib.ExitStack() as held:
            thinks.settimeout(10)
            way.to = thinks.getsockname()[1]
            for _ in range(4):
                a.send("renew other")
                assert held.enter_context(tls.wrap_socket(thinks.accept()[0], server_side=True)).recv(4) == b"PUT "


def test_variables_of_consul(work, secured):
    """They count where the section says nothing."""
    at, cert = "127.0.0.1:%d" % secured.client, secured.pem.section()
    blind, nobody = secured.pem.section(ca=None), "127.0.0.1:%d" % free_port()

    def reads(name, section, budget=8000, **env):
        t = Tool(work, section, name, retry=12000, kind="consul", env=env)
        try:
            return t.op("init_race budget=%d" % budget)["outcome"] in ("ok", "conflict")
        finally:
            t.close()
    assert reads("v1", cert, CONSUL_HTTP_ADDR="https://" + at)
    assert reads("v2", cert, CONSUL_HTTP_ADDR=at, CONSUL_HTTP_SSL="true")
    assert reads("v3", dict(cert, host=at), CONSUL_HTTP_ADDR=nobody, CONSUL_HTTP_SSL="true")
    assert reads("v4", dict(cert, url="https://" + at), CONSUL_HTTP_ADDR=nobody, CONSUL_HTTP_SSL="false")
    assert not reads("v5", blind, 1500, CONSUL_HTTP_ADDR="https://" + at)
    assert reads("v6", blind, CONSUL_HTTP_ADDR="https://" + at, CONSUL_HTTP_SSL_VERIFY="false")
    assert not reads("v7", dict(blind, verify=True), 1500, CONSUL_HTTP_ADDR="https://" + at, CONSUL_HTTP_SSL_VERIFY="false")
    sock = "unix://%s/consul.sock" % work
    t = Tool(work, {}, "v8", kind="consul", env={"CONSUL_HTTP_ADDR": sock})
    assert t.p.wait(10) == 1 and "CONSUL_HTTP_ADDR %s: http or https is allowed" % sock in said(work, "v8")
    t.err.close()


class ByVariables(Member):
    """n1 has in its file what Consul's variables cannot say."""

    def __init__(self, cluster, name):
        self.env = {}
        super().__init__(cluster, name)

    def start(self):
        with mock.patch.dict(os.environ, self.env):
            super().start()


class RestrictedConsul(SecuredConsul):
    def __init__(self, base):
        super().__init__(base, acl={"enabled": True, "default_policy": "deny", "tokens": {"master": "root", "agent": "root"}})
        self.token, self.given = "root", {}

    def start(self):
        super().start()
        wait_until(lambda: self.json_of("GET", "/acl/token/self"), 10, "the first token")

    def give(self, name):
        """A token of its own for this member."""
        self.given[name] = token(self, "%s-%d" % (name, free_port()), SCOPE_RULES)
        return self.given[name]

    def end(self, secret):
        """As it is at the end of a token's time: Consul does not know it any more."""
        for t in self.json_of("GET", "/acl/tokens"):
            known = self.json_of("GET", "/acl/token/" + t["AccessorID"])
            if known["SecretID"] == secret:
                assert self.ask("DELETE", "/acl/token/" + t["AccessorID"])[0] == 200
                return
        raise AssertionError("no such token")

    def section(self, name):
        return self.pem.section() if name == "n1" else self.section_at(self.client)


def rewritten(m, old, new):
    """The token in the member's file is another one, and the member has been told."""
    with open(m.yml) as f:
        text = f.read()
    assert old in text
    with open(m.yml, "w") as f:
        f.write(text.replace(old, new))
    m.proc.signal(signal.SIGHUP)


def test_tokens_end(work):
    store = RestrictedConsul(work)
    c = Cluster(work, n=2, store=store, member=ByVariables, ttl=10, retry_timeout=6)
    n0, n1 = c.members
    try:
        first = store.give("n0")
        with open(n0.yml) as f:
            text = f.read()
        with open(n0.yml, "w") as f:
            f.write(text.replace('"scheme": "https"', '"scheme": "https", "token": "%s"' % first))
        n1.env = {"CONSUL_HTTP_ADDR": "https://" + store.url, "CONSUL_HTTP_TOKEN": store.give("n1")}
        made(c)
        # A new token before the old one ends: nobody notices.
        with Writers(c) as w:
            started, second = pg_start(n0), store.give("n0")
            rewritten(n0, first, second)
            wait_until(lambda: "reload" in n0.proc.text(), 10, "n0 has read its file")
            store.end(first)
            w.wait_ack(n0)
            wait_until(lambda: store.json("members/n0")["state"] == "running", 10)
            c.store.away()
            w.wait_ack(n0)
            assert settled(c) is n0 and pg_start(n0) == started
            # None: the member says so and gives up in time; the other one leads.
            since = len(n0.proc.text())
            store.end(second)
            assert c.wait_leader(60, but=n0) is n1
            assert "Consul does not know the token" in n0.proc.text()[since:]
            w.wait_ack(n1)
            rewritten(n0, second, store.give("n0"))
            assert settled(c) is n1
        w.handed_over(n0, n1)
        r = subprocess.run([program("pgregentctl"), "-c", n1.yml, "list", "-f", "json"], env=dict(os.environ, **n1.env), capture_output=True,
                           text=True, timeout=60, **as_pg_user())
        assert r.returncode == 0 and {m["Role"] for m in json.loads(r.stdout)} == {"Leader", "Replica"}, r.stderr
    finally:
        c.stop()


def test_another_datacenter(work, world, tool):  # noqa: F811
    """Its clusters can be looked at and configured from here. A member cannot live there, and is told why."""
    wan = [free_port(), free_port()]
    stores = []
    for i, dc in enumerate(("here", "there")):
        base = "%s/%s" % (work, dc)
        os.mkdir(base)
        give_to_pg_user(base)
        s = Store(base, datacenter=dc, node_name="c-" + dc, primary_datacenter="here", ports={"serf_wan": wan[i]},
                  retry_join_wan=["127.0.0.1:%d" % wan[0]][:i])
        world(s)
        s.start()
        stores.append(s)
    here, there = stores
    wait_until(lambda: set(here.json_of("GET", "/catalog/datacenters") or []) == {"here", "there"}, 20, "they know each other")
    wait_until(lambda: here.ask("GET", "/kv/x?dc=there")[0] == 404, 20, "one answers through the other")
    a, b = tool(there, "pg1"), tool(here, "pg2", {"dc": "there"})
    assert a.op("acquire")["outcome"] == "ok"
    assert b.op("read")["leader"] == "pg1" and tool(here, "pg3").op("read")["leader"] is None
    assert b.op("config value={\"ttl\":20}")["outcome"] == "ok" and a.op("read")["config"] == '{"ttl":20}'
    assert a.op("release")["outcome"] == "ok"
    assert b.op("acquire budget=1500")["outcome"] in ("unknown", "denied")
    assert "consul.dc names another datacenter" in said(work, "pg2")
