"""A primary whose PostgreSQL hangs gives way to a member that can take over, within primary_hang_timeout; one that is only slow, or that
nobody can replace, stays. Writers write all the time."""
import json
import os
import re
import signal
import threading
import time

import pytest

from failures.faults import Writers, cluster, frozen, gone, kill, pg_start, psycopg2, settled, shared, thawed, wait_until  # noqa: F401
from basics.util import descendants, pid_state

TIMEOUT = 5  # the default at this ttl


def stopped(m):
    """All processes of its PostgreSQL, and nothing else of the member."""
    pm = m.postmaster()
    pids = []
    for p in [pm] + sorted(descendants(pm)):
        try:
            kill(p, signo=signal.SIGSTOP)
            pids.append(p)
        except ProcessLookupError:
            pass
    wait_until(lambda: all(pid_state(p) in ("T", "Z", None) for p in pids), 10, "all are stopped")
    return pids


def since(m):
    return json.loads(m.status()[1] or "{}").get("not_answering_since")


def test_all_stopped(cluster):
    c = cluster
    n0 = c.leader()
    mark = len(n0.proc.text())
    with Writers(c) as w:
        pids = stopped(n0)
        try:
            new = c.wait_leader(TIMEOUT + 20, but=n0)
            w.wait_ack(new)
        finally:
            thawed(pids)
        assert settled(c) is new
        w.wait_ack(new)
    w.handed_over(n0, new)
    text = n0.proc.text()[mark:]
    assert "its processes are stopped, it hangs" in text and "rule=X90" in text
    # The time-out ends with the decision. How long the kill and the leader race take after it depends on the machine.
    assert int(re.search(r"unresponsive and idle for (\d+) seconds", text)[1]) <= TIMEOUT
    assert text.index("FENCE") < text.index("all PostgreSQL processes exited")


def test_nobody_can_take_over(cluster):
    """It is left alone, everybody is told, and it goes on when it is woken."""
    c = cluster
    n0 = c.leader()
    started = pg_start(n0)
    c.wait_followed(n0)
    others = frozen(c.others(n0))
    pids = stopped(n0)
    try:
        wait_until(lambda: since(n0), TIMEOUT + 2, "the status tells")
        assert n0.status("/primary")[0] == 200
        assert "pgregent_postgres_not_answering_since" in n0.status("/metrics")[1]
        wait_until(lambda: (c.store.json("members/" + n0.name) or {}).get("not_answering_since"), 5, "so does the member key")
        wait_until(lambda: "PostgreSQL does not answer. I am (%s)" % n0.name in n0.proc.text(), 10, "so does the log")
        again = time.monotonic() + TIMEOUT
        wait_until(lambda: time.monotonic() > again, TIMEOUT + 5, "it was asked for again")
        assert c.store.get("leader") == n0.name
    finally:
        thawed(pids)
        thawed(others)
    wait_until(lambda: not since(n0), 10, "it answers again")
    assert settled(c) is n0 and pg_start(n0) == started


def test_postmaster_alone(cluster):
    """Whoever is connected is served, and nothing is taken from them; the rest of the world is told of. When the last one has gone it is
    of no use to anybody."""
    c = cluster
    n0 = c.leader()
    pm = n0.postmaster()
    with Writers(c) as w:
        kill(pm, signo=signal.SIGSTOP)
        try:
            wait_until(lambda: since(n0), TIMEOUT + 2, "the status tells")
            until = time.monotonic() + TIMEOUT
            wait_until(lambda: time.monotonic() > until, TIMEOUT + 5, "longer than the time-out")
            w.wait_ack(n0)
            assert c.store.get("leader") == n0.name
        except BaseException:
            kill(pm, signo=signal.SIGCONT)
            raise
    new = c.wait_leader(TIMEOUT + 20, but=n0)
    assert gone(pm) and settled(c) is new


def has_unread_data(server_port, client_port):
    with open("/proc/net/tcp") as f:
        rows = [line.split() for line in f]
    return any(r[1].endswith(":%04X" % server_port) and r[2].endswith(":%04X" % client_port) and int(r[4].split(":")[1], 16) for r in rows)


def test_postmaster_stopped_during_a_liveness_query(cluster):
    """The late response to that query shows that sessions are served, and a client has one."""
    c = cluster
    n0 = c.leader()
    pm, mark = n0.postmaster(), len(n0.proc.text())
    client = psycopg2.connect(host="127.0.0.1", port=n0.pg, user="postgres", dbname="postgres")
    query = "SELECT pid, client_port FROM pg_stat_activity WHERE application_name = 'Patroni pulse' AND query = 'SELECT 1' AND state = 'idle'"
    ((pid, port),) = wait_until(lambda: len(rows := n0.sql(query)) == 1 and rows, 20, "the session of the liveness query")
    try:
        kill(pid, signo=signal.SIGSTOP)
        wait_until(lambda: has_unread_data(n0.pg, port), 20, "the query is sent")
        kill(pm, signo=signal.SIGSTOP)
        late = time.monotonic() + 1.5
        wait_until(lambda: time.monotonic() > late, 5, "the agent has seen the stopped postmaster")
        kill(pid, signo=signal.SIGCONT)
        wait_until(lambda: since(n0), TIMEOUT + 5, "the status tells")
        until = time.monotonic() + 2 * TIMEOUT
        wait_until(lambda: time.monotonic() > until, 3 * TIMEOUT, "longer than the time-out")
        assert "it hangs" not in n0.proc.text()[mark:] and c.store.get("leader") == n0.name
    finally:
        thawed([pid, pm])
        client.close()
    wait_until(lambda: not since(n0), 10, "it answers again")
    assert settled(c) is n0


def test_no_connection_left(cluster):
    """A server that says so is none that hangs."""
    c = cluster
    n0 = c.leader()
    started, held = pg_start(n0), []
    mark = len(n0.proc.text())
    try:
        until = time.monotonic() + 2 * TIMEOUT
        while time.monotonic() < until:
            try:
                held.append(psycopg2.connect(host="127.0.0.1", port=n0.pg, user="postgres", dbname="postgres", connect_timeout=3))
            except psycopg2.OperationalError as e:
                assert "too many clients" in str(e) or "remaining connection slots" in str(e)
                threading.Event().wait(0.1)
            assert not since(n0)
    finally:
        for x in held:
            x.close()
    assert len(held) > 40 and "it hangs" not in n0.proc.text()[mark:]
    assert settled(c) is n0 and pg_start(n0) == started


class FrozenGroup:
    """These processes stand still without a signal: nobody sees it in their state."""

    def __init__(self, pids):
        mounts = [line.split() for line in open("/proc/self/mounts")]
        root = next((m[1] for m in mounts if m[2] == "cgroup2"), None)
        self.path = "%s/pgregent-test-%d" % (root, os.getpid())
        try:
            os.mkdir(self.path)
            for p in pids:
                self.write("cgroup.procs", p)
            self.write("cgroup.freeze", 1)
        except OSError as e:
            self.close()
            pytest.skip("a frozen cgroup IS NOT TESTED: %s" % e)

    def write(self, name, what):
        with open(self.path + "/" + name, "w") as f:
            f.write(str(what))

    def close(self):
        """Who is left goes on, and back to where it was."""
        if not os.path.isdir(self.path):
            return
        self.write("cgroup.freeze", 0)

        def removed():
            with open(self.path + "/cgroup.procs") as f:
                pids = f.read().split()
            for p in pids:
                try:
                    self.write("../cgroup.procs", p)
                except ProcessLookupError:
                    pass
            try:
                os.rmdir(self.path)
            except OSError:
                return False
            return True
        wait_until(removed, 10, "the group is empty")


@pytest.mark.root
def test_frozen_group(cluster):
    c = cluster
    n0 = c.leader()
    pm = n0.postmaster()
    with Writers(c) as w:
        group = FrozenGroup([pm] + sorted(descendants(pm)))
        try:
            new = c.wait_leader(TIMEOUT + 20, but=n0)
            w.wait_ack(new)
            assert gone(pm)
        finally:
            group.close()
        assert settled(c) is new
    w.handed_over(n0, new)
