"""Synchronous replication relies on what is in effect, not on what was written or on what a name claims."""
import os
import re
import signal

import psycopg2
import pytest

from members.cluster import Member
from failures.faults import kill
from members.sync_key import promise, wait_promise
from basics.util import Process, freeze, pg_bin, wait_until


def rows(m):
    return m.sql("SELECT count(*) FROM probe")[0][0]


class DelayedN1(Member):
    """n1 replays commits an hour late, as if it had a large backlog of WAL."""

    def __init__(self, cluster, name):
        super().__init__(cluster, name)
        if name == "n1":
            with open(self.yml) as f:
                text = f.read()
            with open(self.yml, "w") as f:
                f.write(text.replace("  basebackup:", "  recovery_conf: {recovery_min_apply_delay: 1h}\n  basebackup:"))


def test_a_restarted_standby_counts_the_wal_that_it_has_not_replayed(make):
    c = make(member=DelayedN1, synchronous_mode="quorum", synchronous_mode_strict=True, maximum_lag_on_failover=1 << 30)
    n0, n1, n2 = c.members
    wait_promise(c, ["n1", "n2"], 1)
    wait_until(lambda: n2.try_sql("SELECT count(*) FROM probe") == [(0,)], 20, "n2 has replayed more than n1")
    receiver = n2.sql("SELECT pid FROM pg_stat_wal_receiver")[0][0]
    freeze(receiver)
    # Records that span pages, a segment switch, and more WAL than one slice of the scan.
    n0.sql("INSERT INTO probe SELECT g, 'small' FROM generate_series(1, 100) g; SELECT pg_switch_wal()")
    n0.sql("SELECT pg_logical_emit_message(true, 'p', repeat('x', 1000003)) FROM generate_series(1, 20)")
    n0.sql("INSERT INTO probe SELECT g, 'last' FROM generate_series(101, 200) g")
    end = int(n0.sql("SELECT pg_current_wal_flush_lsn() - '0/0'")[0][0])
    wait_until(lambda: n1.sql("SELECT pg_last_wal_receive_lsn() - '0/0'")[0][0] >= end, 30, "n1 has received all WAL")
    for m in (n0, n1):
        m.kill_all()
        m.proc.wait(5)
    # The socket's buffer holds some of the WAL, so the walreceiver must not continue.
    kill(receiver, signo=signal.SIGKILL)
    n1.start()
    assert c.wait_leader(60, but=n0) is n1
    assert rows(n1) == 200
    found = re.search(r"not replayed yet end_lsn=(\w+)/(\w+)", n1.proc.text())
    assert int(found[1] + found[2].zfill(8), 16) >= end


def impostor(c, work, name):
    """A WAL receiver of another site that acknowledges commits under the name of a member."""
    dsn = "host=127.0.0.1 port=%d user=replicator application_name=%s" % (c.leader().pg, name)
    os.mkdir(work + "/other")
    return Process([pg_bin("pg_receivewal"), "--synchronous", "--no-loop", "-d", dsn, "-D", work + "/other"], work + "/other.log")


def commit_waits(m):
    """True when a commit on m is not acknowledged, although the other site has its WAL."""
    conn = psycopg2.connect(host="127.0.0.1", port=m.pg, user="postgres", dbname="postgres", async_=True)
    try:
        wait_until(lambda: conn.poll() == psycopg2.extensions.POLL_OK, 10, "connected")
        cursor = conn.cursor()
        cursor.execute("INSERT INTO probe VALUES (1, 'waits')")
        waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query ~ '^INSERT'"
        wait_until(lambda: m.sql(waiting) == [(1,)] or conn.poll() == psycopg2.extensions.POLL_OK, 10, "the commit waits or returns")
        lsn = m.sql("SELECT pg_current_wal_flush_lsn()")[0][0]
        wait_until(lambda: m.sql("SELECT bool_or(flush_lsn >= '%s') FROM pg_stat_replication" % lsn) == [(True,)], 10, "the WAL was received")
        return m.sql(waiting) == [(1,)]
    finally:
        conn.close()


@pytest.mark.parametrize("mode", [True, "quorum"])
def test_a_connection_with_the_name_of_a_member_is_not_that_member(make, work, mode):
    c = make(n=2, synchronous_mode=mode, synchronous_mode_strict=True)
    n0, n1 = c.members
    wait_promise(c, ["n1"])
    receiver = n1.sql("SELECT pid FROM pg_stat_wal_receiver")[0][0]
    freeze(receiver)
    n0.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_replication")
    other = impostor(c, work, "n1")
    try:
        wait_until(lambda: promise(c)[1] == [] and "n1" not in n0.sql("SHOW synchronous_standby_names")[0][0], 20, "n1 is not synchronous")
        assert "from 127.0.0.1 uses the name n1" in n0.proc.text() and "rule=X92" in n0.proc.text()
        assert commit_waits(n0)
    finally:
        other.kill()
        kill(receiver, signo=signal.SIGCONT)
    wait_promise(c, ["n1"], bound=40)


def test_alter_system_does_not_switch_synchronous_replication_off(make):
    c = make(n=2, synchronous_mode=True, synchronous_mode_strict=True)
    n0 = c.leader()
    wait_promise(c, ["n1"])
    n0.sql("ALTER SYSTEM SET work_mem = '7MB'")
    n0.sql("ALTER SYSTEM SET synchronous_standby_names = ''")
    n0.sql("SELECT pg_reload_conf()")
    wait_until(lambda: "removed synchronous_standby_names from postgresql.auto.conf" in n0.proc.text(), 20, "the setting is removed")
    wait_until(lambda: n0.sql("SHOW synchronous_standby_names") == [("n1",)], 20, "commits wait for n1 again")
    wait_promise(c, ["n1"])
    assert n0.sql("SHOW work_mem") == [("7MB",)]

    n0.sql("ALTER SYSTEM SET synchronous_commit = local")
    n0.sql("SELECT pg_reload_conf()")
    wait_until(lambda: "synchronous_commit is local" in n0.proc.text(), 20, "the leader warns")
