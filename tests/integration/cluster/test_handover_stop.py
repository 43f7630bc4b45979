"""A clean stop of the leader: who has its last record leads at once, also while the old server is still archiving (V11); and
when nobody is left to ask, nothing is waited for."""
import json
import os
import signal
import socket
import time

import pytest

from members.cluster import Cluster
from basics.pace import Pace
from basics.util import alive, wait_until


@pytest.fixture
def cluster(work):
    gate = os.path.join(work, "gate")
    with open(gate, "w"):
        pass
    os.chmod(gate, 0o666)
    command = "while [ ! -e %s ]; do sleep 0.05; done" % gate
    c = Cluster(work, postgresql={
        "use_pg_rewind": True, "parameters": {"archive_mode": "on", "archive_command": command}})
    c.gate = gate
    try:
        yield c.start()
    finally:
        if not os.path.exists(gate):
            with open(gate, "w"):
                pass
        c.stop()


def ended(pid):
    """Gone, or waiting for a parent that does not look."""
    try:
        with open("/proc/%d/stat" % pid) as f:
            return f.read().rsplit(")", 1)[1].split()[0] == "Z"
    except OSError:
        return True


def said(m, what):
    return what in m.proc.text()


def test_the_key_is_given_away_while_the_old_server_archives(cluster):
    c = cluster
    n0 = c.leader()
    n0.sql("CREATE TABLE t(i int)")
    n0.sql("INSERT INTO t VALUES (1)")
    os.unlink(c.gate)
    n0.sql("SELECT pg_switch_wal()")
    n0.sql("INSERT INTO t VALUES (2)")
    pm = n0.postmaster()
    n0.proc.signal(signal.SIGTERM)
    wait_until(lambda: said(n0, "a standby has the shutdown checkpoint: releasing the leader key"), 20, "n0 gives the key away")
    new = c.wait_leader(5, n0)
    assert alive(pm), "the old postmaster still archives"
    # It writes no more, and the supervisor knows: nothing is fenced when the old lease runs out.
    new.sql("INSERT INTO t VALUES (3)")
    end = time.monotonic() + c.dcs["ttl"] + 1
    wait_until(lambda: time.monotonic() > end, c.dcs["ttl"] + 3, "the old lease is over")
    assert alive(pm)
    with open(c.gate, "w"):
        pass
    assert n0.proc.wait(30) == 0
    assert not alive(pm)
    assert new.sql("SELECT i FROM t ORDER BY i") == [(1,), (2,), (3,)]
    # It comes back as a replica, without a rewind.
    n0.start()
    wait_until(n0.streams_from_somebody, 30, "n0 streams")
    assert not said(n0, "running pg_rewind")
    assert c.store.json("history")[-1][2].endswith("; switchover from n0, whose agent was stopped")


def test_nobody_is_left_to_ask(cluster):
    c = cluster
    n0 = c.leader()
    for m in c.others(n0):
        m.kill_all()
        m.proc.wait(5)
    pm = n0.postmaster()
    n0.proc.signal(signal.SIGTERM)
    wait_until(lambda: not alive(pm), 30, "PostgreSQL has ended")
    with Pace() as pace:
        began = time.monotonic()
        assert n0.proc.wait(20) == 0
        assert pace.took(began) < 2.5
    assert c.store.get("leader") is None


def test_who_has_stopped_is_not_waited_for(cluster):
    """The address of a container that has ended answers nothing at all; here it is a socket that nobody reads."""
    c = cluster
    n0 = c.leader()
    with socket.create_server(("127.0.0.1", 0)) as silent:
        place = "127.0.0.1:%d" % silent.getsockname()[1]
        c.store.put("members/gone", json.dumps({"api_url": "http://%s/patroni" % place, "conn_url": "postgres://%s/postgres" % place,
                                                "state": "stopped", "role": "replica"}))
        wait_until(lambda: all("gone" in m.status("/cluster")[1] for m in c.others(n0)), 10, "the others know of it")
        with Pace() as pace:
            n0.proc.signal(signal.SIGTERM)
            wait_until(lambda: c.store.get("leader") != "n0", 20, "n0 gives the key away", every=0.02)
            began = time.monotonic()
            wait_until(lambda: c.store.get("leader"), 10, "there is another leader", every=0.02)
            took = pace.took(began)
        silent.settimeout(1)
        silent.accept()[0].close()  # it was asked
    assert took < 1.5


def test_a_server_that_the_deadman_fenced_is_not_shown_as_running(work):
    """The supervisor is frozen and cannot tell; the worker sees by itself that the postmaster has ended."""
    c = Cluster(work, n=1)
    try:
        m = c.members[0]
        m.start()
        wait_until(lambda: said(m, "initialized a new cluster") and m.is_primary(), 40, "n0 leads")
        pm = m.postmaster()
        wait_until(lambda: json.loads(m.status()[1] or "{}").get("state") == "running", 10, "it runs")
        os.kill(m.proc.pid, signal.SIGSTOP)
        try:
            wait_until(lambda: ended(pm), c.dcs["ttl"] + 3, "the dead-man fences")
            # Crashed, or stopping, when the rules gave up for the store (J2) before the worker looked.
            wait_until(lambda: (c.store.json("members/n0") or {}).get("state") in ("crashed", "stopping"), 10, "the member key says so")
            wait_until(lambda: json.loads(m.status()[1] or "{}").get("state") in ("crashed", "stopping"), 10, "the API says so")
            wait_until(lambda: m.status("/readiness")[0] == 503, 10, "the lease is over")
        finally:
            os.kill(m.proc.pid, signal.SIGCONT)
        wait_until(lambda: c.store.get("leader") == "n0" and m.is_primary(), 40, "n0 leads again")
        wait_until(lambda: (c.store.json("members/n0") or {}).get("state") == "running", 15, "and is shown")
    finally:
        c.stop()
