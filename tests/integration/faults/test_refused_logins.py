"""What the worker makes of a server that runs but does not let it in: every connection used, no rule in pg_hba, a wrong password."""
import os
import signal
import threading
import time

import psycopg2
import pytest

from members.cluster import Cluster
from basics.util import wait_until

START_TIMEOUT = 3


class Hogs:
    """Superuser sessions on every connection that the server has; who waits beside them takes each one that becomes free."""

    def __init__(self, m, count):
        self.m, self.held, self.stop = m, 0, threading.Event()
        self.threads = [threading.Thread(target=self.run, daemon=True) for _ in range(count)]

    def run(self):
        while not self.stop.is_set():
            try:
                c = psycopg2.connect(host="127.0.0.1", port=self.m.pg, user="postgres", dbname="postgres", connect_timeout=3)
            except psycopg2.Error:
                self.stop.wait(0.1)
                continue
            self.held += 1
            self.stop.wait()
            c.close()

    def __enter__(self):
        for t in self.threads:
            t.start()
        return self

    def __exit__(self, *exc):
        self.stop.set()
        for t in self.threads:
            t.join(10)


@pytest.fixture
def pair(work):
    c = Cluster(work, 2, ttl=20, primary_start_timeout=START_TIMEOUT,
                postgresql={"parameters": {"max_connections": 25, "max_wal_senders": 5}})
    yield c
    c.stop()


def new_worker(m):
    old = m.helper("worker")
    os.kill(old, signal.SIGKILL)
    return wait_until(lambda: m.helper("worker") not in (None, old) and m.helper("worker"), 20, "a new worker")


def test_new_worker_of_a_primary_that_lets_nobody_in(pair):
    """It runs all the same, so it is not stopped for starting too slowly, and its member goes on leading."""
    pair.start()
    m = pair.members[0]
    pair.wait_followed(m)
    before = m.postmaster()

    # With all connections used (the agent has some of them) the facts come by a walsender's place.
    with Hogs(m, 30) as hogs:
        wait_until(lambda: hogs.held >= 20, 20, lambda: "all connections are used, not %d" % hogs.held)
        new_worker(m)
        wait_until(lambda: m.status("/patroni")[1].count('"xlog"') == 1, 20, "the position is known")

    # Nobody gets in at all.
    hba = m.dir + "/data/pg_hba.conf"
    with open(hba) as f:
        rules = f.read()
    with open(hba, "w") as f:
        f.write("local all postgres reject\nhost all postgres all reject\n" + rules)
    os.kill(before, signal.SIGHUP)
    wait_until(lambda: m.try_sql("SELECT 1") is None, 10, "nobody gets in")
    new_worker(m)
    log = "PostgreSQL runs, but does not let the agent log in"
    wait_until(lambda: log in m.proc.text(), 20, "the log says why")
    since = time.monotonic()
    wait_until(lambda: time.monotonic() - since > 2 * START_TIMEOUT, 60, "the time for a start is over")
    assert m.status("/primary")[0] == 200
    wait_until(lambda: log in pair.store.json("members/" + m.name).get("problem", ""), 20, "the member list says it")
    line = next(x for x in m.proc.text().splitlines() if log in x)
    assert "pg_hba.conf rejects connection" in line, line
    assert m.proc.text().count(log) <= 2

    with open(hba, "w") as f:
        f.write(rules)
    os.kill(before, signal.SIGHUP)
    wait_until(lambda: "PostgreSQL answers the agent again" in m.proc.text(), 20, "the worker is let in")
    assert m.postmaster() == before and pair.store.get("leader") == m.name
    assert "startup timeout" not in m.proc.text()


def test_bootstrap_without_a_rule_for_the_superuser(work):
    """Nobody could ever use such a cluster: it has failed, with PostgreSQL's own reason, and nothing waits."""
    c = Cluster(work, 1)
    try:
        m = c.members[0]
        with open(m.yml) as f:
            text = f.read()
        with open(m.yml, "w") as f:
            f.write(text.replace("  basebackup:", "  pg_hba:\n  - host replication replicator all trust\n  basebackup:"))
        m.start()
        assert m.proc.wait(60) == 1
        assert "no pg_hba.conf entry for host" in m.proc.text()
        assert "postgresql.pg_hba has no rule for database postgres and the superuser postgres" in m.proc.text()
    finally:
        c.stop()
