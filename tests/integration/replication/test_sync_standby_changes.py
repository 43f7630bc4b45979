"""When the synchronous standby is replaced, and when it keeps its place."""
import signal

from failures.faults import kill
from members.sync_key import promise, wait_promise
from basics.util import freeze, wait_until


def test_a_stalled_synchronous_standby_is_replaced(make):
    """wal_sender_timeout is off, so PostgreSQL alone would wait forever."""
    c = make(synchronous_mode=True, synchronous_mode_strict=True, postgresql={"parameters": {"wal_sender_timeout": 0}})
    n0 = c.leader()
    voters = wait_until(lambda: promise(c)[1], 20, "a standby is synchronous")
    stalled, other = sorted(c.others(n0), key=lambda m: m.name not in voters)
    receiver = stalled.sql("SELECT pid FROM pg_stat_wal_receiver")[0][0]
    freeze(receiver)
    try:
        n0.sql("SET synchronous_commit = local; INSERT INTO probe VALUES (1, 'only on the other standby')")
        wait_promise(c, [other.name])
        assert "synchronous standby %s has acknowledged nothing" % stalled.name in n0.proc.text()
        n0.sql("INSERT INTO probe VALUES (2, 'acknowledged')")
    finally:
        kill(receiver, signo=signal.SIGCONT)


def test_the_standby_leads_when_the_primary_crashes_and_then_dies(make):
    c = make(n=2, synchronous_mode=True)
    n0, n1 = c.members
    wait_promise(c, ["n1"])
    n0.sql("INSERT INTO probe VALUES (1, 'acknowledged')")
    startup = n1.sql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'startup'")[0][0]
    worker = n0.helper("worker")
    # The startup process starts each walreceiver, so n1 does not reconnect while it is stopped.
    freeze(startup)
    try:
        kill(n0.sql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'walwriter'")[0][0])
        wait_until(lambda: "waiting for synchronous standby n1 to reconnect" in n0.proc.text() or promise(c)[1] == [], 30, "n0 has recovered")
        # On a busy machine kill_all() needs longer to find the processes than n0 waits for its standby.
        kill(n0.proc.pid, worker, signo=signal.SIGSTOP)
        n0.kill_all()
    finally:
        kill(startup, signo=signal.SIGCONT)
    assert promise(c)[1] == ["n1"]
    assert c.wait_leader(40, but=n0) is n1
    assert n1.sql("SELECT v FROM probe") == [(1,)]
