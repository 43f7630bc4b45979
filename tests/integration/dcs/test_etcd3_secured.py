"""A cluster whose store asks for client certificates and a password, and whose tokens end every few seconds: nobody notices, also
not while the password changes, a role is taken away and given back, or the store begins anew."""
import contextlib
import json
import os
import subprocess
import time

import pytest

from failures.faults import Cluster, LeaseWatch, SlowToConnect, Writers, made, pg_start, settled, wait_until
from dcs_servers.storetool import Tool
from dcs_servers.secured_etcd import SecuredEtcd, TOKEN_S

TTL = 20  # a store with TLS and passwords may need some seconds to begin anew


@pytest.fixture
def cluster(work):
    c = Cluster(work, store=SecuredEtcd(work), ttl=TTL, loop_wait=1, retry_timeout=8)
    try:
        yield made(c)
    finally:
        c.stop()


def passed(seconds, what):
    until = time.monotonic() + seconds
    wait_until(lambda: time.monotonic() > until, seconds + 1, what, every=0.1)


def refused(c):
    """Without the right password, or without a certificate, the store tells nothing."""
    p = c.store.pem
    args = ["etcdctl", "--endpoints", "https://" + c.store.url, "--cacert", p["ca.pem"], "--dial-timeout=1s", "--command-timeout=1s"]
    for more in (["--cert", p["c.pem"], "--key", p["c.key"]], ["--user", "root:top"]):
        r = subprocess.run(args + more + ["get", "/service/it/leader"], env=dict(os.environ, ETCDCTL_API="3"), capture_output=True, timeout=10)
        assert r.returncode != 0 and b"n0" not in r.stdout, more


def tokens_end(c):
    n0 = c.leader()
    refused(c)
    with Writers(c) as w:
        started = pg_start(n0)
        with LeaseWatch(n0) as lease:
            passed(4 * TOKEN_S, "four tokens ended")
            # The store begins anew within the lease; every other change of its users makes all tokens old.
            assert c.store.ctl("user", "add", "somebody:else") is not None
            passed(1, "and were made anew")
            began = time.monotonic()
            c.store.proc.kill()
            c.store.start()
            away = time.monotonic() - began  # nobody can renew meanwhile
            passed(2 * TOKEN_S, "two more")
            assert lease.least_left() > min(TTL / 3, TTL * 2 / 3 - away) * 1000, away
        assert c.leader() is n0 and pg_start(n0) == started
        assert settled(c) is n0
        n1 = c.others(n0)[0]
        code, text = n0.status("/switchover", "POST", {"leader": n0.name, "candidate": n1.name}, 40)
        assert code == 200, text
        assert settled(c) is n1
        w.wait_ack(n1)
    w.handed_over(n0, n1)
    assert w.missing_on(n1) == []
    # The watch goes on under new tokens too: a change is seen at once.
    assert n1.status("/config", "PATCH", {"postgresql": {"parameters": {"work_mem": "7MB"}}})[0] == 200
    for m in c.members:
        wait_until(lambda: m.try_sql("SHOW work_mem") == [("7MB",)], 10, "work_mem on " + m.name)


def role_taken_away(c):
    """Refused is not unknown: the primary says so and gives up before its lease ends, and takes up again when it may."""
    n0 = c.leader()
    with Writers(c) as w:
        since = len(n0.proc.text())
        assert c.store.ctl("user", "revoke-role", "pgregent", "it") is not None
        wait_until(lambda: not n0.is_primary(), TTL + 1, "n0 gives up")
        assert "permission denied" in n0.proc.text()[since:]
        passed(TTL, "longer than the lease")
        assert not any(m.is_primary() for m in c.members)
        assert c.store.ctl("user", "grant-role", "pgregent", "it") is not None
        new = settled(c)
        w.wait_ack(new)
    assert w.overlaps() == []
    assert json.loads(new.status("/cluster")[1])["members"]


def test_tokens_end_and_a_role_is_taken_away(cluster):
    tokens_end(cluster)
    role_taken_away(cluster)


def test_slow_handshakes(work):
    """Within the five seconds that a renewal has by default."""
    store = SecuredEtcd(work)
    with contextlib.ExitStack() as stack:
        store.start()
        stack.callback(store.stop)
        assert store.ctl("auth", "disable") is not None  # a login has a connection of its own
        slow = stack.enter_context(contextlib.closing(SlowToConnect(store.client)))
        section = dict(store.section("n0"), host=slow.url, use_proxies=True)
        del section["username"], section["password"]
        a = stack.enter_context(contextlib.closing(Tool(work, section, ttl=30000, retry=5000)))
        wait_until(lambda: a.op("read")["outcome"] == "ok", 30, "the store is read")
