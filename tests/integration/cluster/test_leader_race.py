"""Which replica wins the leader race, and when no replica may win it."""
import signal

from members.cluster import Member
from failures.faults import kill
from basics.util import freeze, wait_until


def wait_logged(m, text, times=3):
    """A line that was logged several times shows that the member has decided the same in several HA cycles."""
    wait_until(lambda: m.proc.text().count(text) >= times, 40, "%s logs: %s" % (m.name, text))


def test_a_replica_beyond_the_maximum_lag_is_promoted_only_by_hand(make):
    c = make(n=2)
    n0, n1 = c.members
    c.wait_followed(n0)
    receiver = n1.sql("SELECT pid FROM pg_stat_wal_receiver")[0][0]
    freeze(receiver)
    n0.sql("INSERT INTO probe VALUES (1, 'lost'); SELECT pg_switch_wal()")
    n0.sql("INSERT INTO probe VALUES (2, 'lost')")
    lsn = int(n0.sql("SELECT pg_current_wal_lsn() - '0/0'")[0][0])
    wait_until(lambda: (c.store.json("status") or {}).get("optime", 0) >= lsn, 20, "the leader has published its LSN")
    n0.kill_all()
    # The socket's buffer may hold the WAL, so the walreceiver must not continue.
    kill(receiver, signo=signal.SIGKILL)
    wait_logged(n1, "i am not the healthiest node")
    assert "exceeds maximum replication lag" in n1.proc.text()
    assert c.leader() is None and not n1.is_primary()
    n1.status("/failover", "POST", {"candidate": "n1"}, 30)
    assert c.wait_leader(30) is n1
    wait_until(lambda: not c.store.json("failover"), 20, "the failover request is removed")


def test_the_preferred_member_leads_after_the_next_election(make):
    c = make(member=lambda c, name: Member(c, name, {"failover_priority": 2 if name == "n2" else 1}))
    n0, n1, n2 = c.members
    c.wait_followed(n0)
    wait_logged(n2, "following a leader (n0)", 1)
    assert c.leader() is n0
    lsn = n0.sql("SELECT pg_current_wal_lsn()")[0][0]
    wait_until(lambda: n2.sql("SELECT pg_last_wal_replay_lsn() >= '%s'" % lsn) == [(True,)], 20, "n2 has replayed all WAL")
    n0.proc.signal(signal.SIGTERM)
    assert c.wait_leader(40, but=n0) is n2

    # pg_rewind needs a checkpoint on the new timeline, and the other members wait until the member key reports it.
    def checkpoint_published():
        key = c.store.json("members/n2") or {}
        return key.get("role") == "primary" and key.get("checkpoint_after_promote", True)
    wait_until(checkpoint_published, 20, "n2 reports its checkpoint")
    assert n2.sql("SELECT timeline_id FROM pg_control_checkpoint()") == [(2,)]


def test_without_a_synchronous_standby_only_the_last_leader_leads_again(make):
    c = make(n=2, synchronous_mode=True, member=lambda c, name: Member(c, name, {"nosync": name == "n1"}))
    n0, n1 = c.members
    c.wait_followed(n0)
    wait_until(lambda: (c.store.json("sync") or {}).get("leader") == "n0", 20, "/sync names the leader")
    assert not c.store.json("sync")["sync_standby"]
    n0.kill_all()
    wait_logged(n1, "i am not the healthiest node")
    assert c.leader() is None and not n1.is_primary()
    n0.start()
    assert c.wait_leader(40) is n0


def test_a_replica_that_is_slow_to_report_its_lsn_still_counts(make):
    """The REST API of n2 responds without an LSN after 0.5 s. n1 has less WAL, and must ask again instead of taking the leader key."""
    c = make()
    n0, n1, n2 = c.members
    c.wait_followed(n0)
    freeze(n0.sql("SELECT pid FROM pg_stat_replication WHERE application_name = 'n1'")[0][0])
    n0.sql("INSERT INTO probe VALUES (1, 'only on n2')")
    wait_until(lambda: n2.try_sql("SELECT count(*) FROM probe") == [(1,)], 20, "n2 has the row")
    n0.kill_all()
    overdue = "PostgreSQL's state is overdue"
    before, worker = n2.proc.text().count(overdue), n2.helper("worker")
    freeze(worker)
    try:
        c.store.delete("leader")
        wait_until(lambda: n2.proc.text().count(overdue) > before, 10, "n2 has responded without an LSN", every=0.02)
    finally:
        kill(worker, signo=signal.SIGCONT)
    assert c.wait_leader(40, but=n0) is n2
    assert n2.sql("SELECT count(*) FROM probe") == [(1,)]
