"""A renewal of the leader lease is overdue, but the lease is valid, when PostgreSQL is about to become a primary."""
import json
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from basics.util import freeze, pg_bin, wait_until
from dcs_servers import stores
from failures.faults import kill, thawed, through_proxies
from members.cluster import Cluster, Member
from members.incidents import edit_file

TIMINGS = {"ttl": 30, "retry_timeout": 10}
WAITS = "the restart waits for the DCS"


def wait_log(m, text, since=0):
    wait_until(lambda: text in m.proc.text()[since:], 30, text)


def make_renewal_overdue(m):
    """Returns the proxy whose heal() ends the outage of the DCS."""
    proxy, since = m.cluster.store.proxies[m.name], len(m.proc.text())
    proxy.cut("refuse")
    wait_log(m, "DCS renew leader", since)
    time.sleep(1)  # A renewal is overdue after 0.9 s.
    return proxy


def lone_primary(make, work):
    """An outage during the last DCS writes of the bootstrap would hold up the HA cycle for retry_timeout."""
    c = make(n=1, store=through_proxies(stores.new(work)), **TIMINGS)
    wait_log(c.leader(), "initialized a new cluster")
    return c


def script(m, name, text):
    path = Path(m.dir, name)
    path.write_text("#!/bin/sh\n%s\n" % text)
    path.chmod(0o755)
    return path


class Gate:
    """A hook that waits until the test opens the gate."""

    def __init__(self, m):
        self.reached, self.opened = Path(m.dir, "reached"), Path(m.dir, "opened")
        self.command = script(m, "gate", "touch %s; while test ! -e %s; do sleep 0.05; done" % (self.reached, self.opened))

    def open_with_renewal_overdue(self, m):
        wait_until(self.reached.exists, 40, "the hook runs")
        proxy = make_renewal_overdue(m)
        self.opened.touch()
        return proxy


class GatedPromotion(Member):
    def __init__(self, cluster, name):
        super().__init__(cluster, name)
        self.gate = Gate(self)
        edit_file(self, "  parameters:\n", "  pre_promote: %s\n  parameters:\n" % self.gate.command)


@pytest.mark.parametrize("returns", [True, False])
def test_restart(make, work, returns):
    """The primary starts only if the DCS responds before the lease ends."""
    c = lone_primary(make, work)
    n0 = c.leader()
    (launcher,), = n0.sql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'logical replication launcher'")
    freeze(launcher)  # The shutdown waits for this process.
    since = len(n0.proc.text())
    with ThreadPoolExecutor(1) as pool:
        restart = pool.submit(n0.status, "/restart", "POST", {}, 90)
        wait_log(n0, "received fast shutdown request", since)
        proxy = make_renewal_overdue(n0)
        thawed([launcher])
        wait_log(n0, WAITS, since)
        if returns:
            proxy.heal()
        code, text = restart.result()
    assert code == (200 if returns else 503), text
    assert ("kind=primary" in n0.proc.text()[since:]) == returns


def test_restart_at_the_end_of_a_custom_bootstrap(work):
    """A failed start would fail the bootstrap, whose restore may have taken hours."""
    c = Cluster(work, n=1, store=through_proxies(stores.new(work)), **TIMINGS)
    try:
        n0, = c.members
        gate, hba = Gate(n0), Path(n0.dir, "hba.conf")
        restore = script(n0, "restore", "%s -N -U postgres -D %s/data" % (pg_bin("initdb"), n0.dir))
        edit_file(n0, "  initdb:", "  method: restore\n  restore: {command: %s}\n  post_bootstrap: %s\n  initdb:" % (restore, gate.command))
        # An hba_file outside of the data directory takes effect with a restart.
        hba.write_text("local all all trust\nhost all all 127.0.0.1/32 trust\n")
        edit_file(n0, "  parameters:\n", "  parameters:\n    hba_file: %s\n" % hba)
        n0.start()
        proxy = gate.open_with_renewal_overdue(n0)
        wait_log(n0, WAITS)
        proxy.heal()
        wait_until(lambda: c.store.get("initialize"), 30, "the new cluster is registered")
        assert n0.sql("SHOW hba_file") == [(str(hba),)]
        assert n0.proc.text().count("task bootstrap begins") == 1
    finally:
        c.stop()


def test_promotion_is_tried_again(make, work):
    c = make(n=2, member=GatedPromotion, store=through_proxies(stores.new(work)), **TIMINGS)
    n0, n1 = c.members
    c.wait_followed(n0)
    n0.proc.signal(signal.SIGTERM)
    proxy = n1.gate.open_with_renewal_overdue(n1)
    wait_until(lambda: "task promote ended" in n1.proc.text(), 30, "the first attempt has ended")
    assert n1.sql("SELECT pg_is_in_recovery()") == [(True,)] and c.leader() is n1
    proxy.heal()
    assert c.wait_leader(30) is n1
    assert "task demote begins" not in n1.proc.text()


def test_start_after_a_crash(make, work):
    c = lone_primary(make, work)
    n0 = c.leader()
    n0.sql("INSERT INTO probe VALUES (1, 'acknowledged')")
    proxy, since = make_renewal_overdue(n0), len(n0.proc.text())
    kill(n0.postmaster())
    wait_log(n0, "crashed", since)
    assert "kind=primary" not in n0.proc.text()[since:]
    proxy.heal()
    assert c.wait_leader(30) is n0 and n0.sql("SELECT v FROM probe") == [(1,)]


def test_a_crash_is_reported_while_the_dcs_is_unreachable(make, work):
    c = lone_primary(make, work)
    n0 = c.leader()
    proxy, since = c.store.proxies[n0.name], len(n0.proc.text())
    n0.sql("INSERT INTO probe VALUES (1, 'acknowledged')")
    proxy.cut("refuse")
    wait_log(n0, "DCS is not accessible", since)
    kill(n0.postmaster())
    wait_log(n0, "state running -> crashed", since)
    wait_until(lambda: json.loads(n0.status("/primary")[1])["state"] == "crashed", 5, "the REST API has the new state")
    proxy.heal()
    assert c.wait_leader(60) is n0 and n0.sql("SELECT v FROM probe") == [(1,)]
