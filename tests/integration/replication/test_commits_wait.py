"""While /sync names a standby, or in strict mode, a commit waits for one, whatever the checkpointer does and whatever a standby claims."""
import contextlib
import os
import signal

import psycopg2
import psycopg2.extras
import pytest

from failures.faults import thawed
from members.incidents import connect, settings
from members.sync_key import promise, wait_promise
from basics.util import freeze, wait_until

TIMINGS = {"ttl": 20, "retry_timeout": 6}


@contextlib.contextmanager
def frozen(*pids):
    for pid in pids:
        freeze(pid)
    try:
        yield
    finally:
        thawed(pids)


def backend(m, kind):
    return wait_until(lambda: m.try_sql(f"SELECT pid FROM pg_stat_activity WHERE backend_type = '{kind}'"), 30, f"the {kind} of {m.name}")[0][0]


def commit_waits(c, primary):
    """Whether a commit waits while no standby can receive it."""
    conn = psycopg2.connect(host="127.0.0.1", port=primary.pg, user="postgres", dbname="postgres", async_=True)
    psycopg2.extras.wait_select(conn)
    cursor, pid = conn.cursor(), conn.get_backend_pid()

    def outcome():
        if conn.poll() == psycopg2.extensions.POLL_OK:
            return "returned"
        return primary.sql(f"SELECT wait_event FROM pg_stat_activity WHERE pid = {pid}") == [("SyncRep",)] and "waits"

    receivers = [row[0] for m in c.others(primary) for row in m.try_sql("SELECT pid FROM pg_stat_wal_receiver") or []]
    with contextlib.closing(conn), frozen(*receivers):
        cursor.execute("INSERT INTO probe VALUES (1, 'judge')")
        return wait_until(outcome, 20, "the commit returns or waits") == "waits"


def conditions(m):
    return m.status("/pgregent/member")[1]


def report_false_lsn(primary, name, distance):
    """What a diverged standby does in its first moment of streaming. It is gone before an HA cycle can see it."""
    lsn = int(primary.sql("SELECT pg_current_wal_flush_lsn() - '0/0'")[0][0])
    conn = psycopg2.connect(host="127.0.0.1", port=primary.pg, user="replicator", application_name=name,
                            connection_factory=psycopg2.extras.PhysicalReplicationConnection)
    claimed = f"SELECT 1 FROM pg_stat_replication WHERE state = 'streaming' AND flush_lsn - '0/0' = {lsn + distance}"
    with contextlib.closing(conn), frozen(primary.helper("worker")):
        cursor = conn.cursor()
        cursor.start_replication(start_lsn=lsn)
        for _ in range(2):
            cursor.send_feedback(write_lsn=lsn + distance, flush_lsn=lsn + distance, force=True)
            wait_until(lambda: primary.sql(claimed), 10, "the primary has the report")
        conn.close()
        wait_until(lambda: not primary.sql(claimed), 10, "the client is gone")


@pytest.mark.parametrize("mode", ["quorum", True])
def test_a_standby_enters_sync_only_after_the_checkpointer_has_reloaded(make, mode):
    c = make(n=2, **TIMINGS)
    n0 = c.leader()
    with frozen(backend(n0, "checkpointer")):
        assert n0.status("/config", "PATCH", {"synchronous_mode": mode})[0] == 200
        wait_until(lambda: promise(c)[1] or "commits_do_not_wait" in conditions(n0), 30, "the leader has decided")
        assert not commit_waits(c, n0)
        assert promise(c)[1] == []
    wait_promise(c, ["n1"])
    assert commit_waits(c, n0)
    wait_until(lambda: "commits_do_not_wait" not in conditions(n0), 10, "the condition has ended")


@pytest.mark.parametrize("mode, strict", [("quorum", False), (True, True)], ids=["quorum", "strict"])
def test_commits_wait_after_a_promotion_with_a_busy_checkpointer(make, mode, strict):
    c = make(n=2, synchronous_mode=mode, synchronous_mode_strict=strict, **TIMINGS)
    n0, n1 = c.members
    wait_promise(c, ["n1"])
    # A standby that has been restarted has no restartpoint to wait for.
    assert n1.post_when_free("/restart")[0] == 200
    wait_until(n1.streams_from_somebody, 30, "n1 streams")
    wait_promise(c, ["n1"])
    c.wait_followed(n0)
    with frozen(backend(n1, "checkpointer")):
        n0.status("/switchover", "POST", {"leader": "n0", "candidate": "n1"}, 60)
        wait_until(n1.is_primary, 30, "n1 is promoted")
        if not strict:
            wait_until(lambda: promise(c)[1] == ["n0"] or "commits_do_not_wait" in conditions(n1), 60, "n1 has decided")
        assert commit_waits(c, n1) or (not strict and promise(c)[1] == [])


def test_commits_are_tested_while_max_connections_is_used_up(make):
    c = make(n=2, postgresql=settings(), **TIMINGS)
    n0 = c.leader()
    c.wait_followed(n0)
    with contextlib.ExitStack() as sessions:
        def stays_full():
            with contextlib.suppress(psycopg2.OperationalError):
                while True:
                    sessions.enter_context(contextlib.closing(connect(n0)))
            return promise(c)[1] == ["n1"]
        stays_full()
        assert n0.status("/config", "PATCH", {"synchronous_mode": "quorum"})[0] == 200
        wait_until(stays_full, 60, "n1 is in /sync")
    assert "could not test whether commits wait" not in n0.proc.text()
    assert commit_waits(c, n0)


def test_a_promotion_waits_for_a_checkpointer_that_has_missed_the_new_mode(make):
    c = make(n=2, **TIMINGS)
    n0, n1 = c.members
    with frozen(backend(n1, "checkpointer")):
        assert n0.status("/config", "PATCH", {"synchronous_mode": "quorum", "synchronous_mode_strict": True})[0] == 200
        wait_promise(c, ["n1"])
        c.wait_followed(n0)
        n0.status("/switchover", "POST", {"leader": "n0", "candidate": "n1"}, 1)
        wait_until(lambda: n1.is_primary() or "waiting for the checkpointer" in n1.proc.text(), 40, "n1 has the leader key")
        assert not n1.is_primary()
    wait_until(n1.is_primary, 30, "n1 is promoted")
    assert commit_waits(c, n1)


@pytest.mark.parametrize("distance, restarts", [(4 << 20, False), (1 << 32, True)])
def test_commits_wait_again_after_a_false_lsn(make, distance, restarts):
    c = make(n=2, synchronous_mode="quorum", **TIMINGS)
    n0 = c.leader()
    wait_promise(c, ["n1"])
    postmaster = n0.postmaster()
    report_false_lsn(n0, "n1", distance)

    def noticed():
        n0.try_sql("INSERT INTO probe VALUES (0, 'application')")
        return "commits do not wait for a standby" in n0.proc.text()
    wait_until(noticed, 60, "the leader notices it")
    if restarts:
        wait_until(lambda: n0.postmaster() not in (None, postmaster) and n0.is_primary(), 60, "the primary is restarted")
    else:
        wait_until(lambda: "commits wait for a standby again" in n0.proc.text(), 30, "the leader has passed that LSN")
    wait_promise(c, ["n1"], bound=40)
    assert commit_waits(c, n0)
    assert (n0.postmaster() != postmaster) == restarts


def test_an_idle_primary_makes_no_test_commits(make):
    c = make(n=2, synchronous_mode="quorum", **TIMINGS)
    n0 = c.leader()
    wait_promise(c, ["n1"])
    cycles = []

    def rests():
        cycles.append(n0.sql("SELECT txid_snapshot_xmax(txid_current_snapshot()), extract(epoch FROM now())")[0])
        return cycles[-1][1] - next(at for xid, at in cycles if xid == cycles[-1][0]) > 12
    wait_until(rests, 60, "no transaction for two intervals of the test")


@pytest.mark.parametrize("who", ["former leader", "standby"])
def test_a_diverged_member_never_streams_from_the_new_leader(make, who):
    """Without pg_rewind the member stays diverged, so it would report its LSN again and again."""
    c = make(synchronous_mode="quorum", last_leader_timeout=0, postgresql={"use_pg_rewind": False, "parameters": {"log_replication_commands": "on"}},
             **TIMINGS)
    n0, n1, n2 = c.members
    wait_promise(c, ["n1", "n2"], 1)
    c.wait_followed(n0)
    diverged, behind = (n0, [n1, n2]) if who == "former leader" else (n2, [n1])
    receivers = [backend(m, "walreceiver") for m in behind]
    with frozen(*receivers):
        n0.sql("SET synchronous_commit = local; INSERT INTO probe SELECT g, repeat('x', 200) FROM generate_series(1, 3000) g")
        if diverged is n2:
            wait_until(lambda: n2.sql("SELECT count(*) FROM probe") == [(3000,)], 20, "n2 has the rows")
        n0.kill_all()
        n0.proc.wait(5)
        for pid in receivers:
            os.kill(pid, signal.SIGKILL)
    wait_until(lambda: n1.try_sql("SELECT count(*) FROM probe") == [(0,)], 30, "n1 runs again")
    wait_until(lambda: n1.status("/failover", "POST", {"candidate": "n1"}, 60)[0] == 200 or n1.is_primary(), 90, "n1 leads")
    if diverged is n0:
        n0.start()
    wait_until(lambda: "reinit needed" in diverged.proc.text(), 90, diverged.name + " knows that it has diverged")
    wait_until(lambda: diverged.try_sql("SHOW primary_conninfo") == [("",)], 20, diverged.name + " has no upstream")
    assert f'START_REPLICATION SLOT "{diverged.name}"' not in n1.proc.text()
