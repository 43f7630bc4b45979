"""What the agent does for a running replica by itself."""
import os
import signal

from members.cluster import Cluster, Member
from basics.util import wait_until


def sender_port(m):
    rows = m.try_sql("SELECT sender_port FROM pg_stat_wal_receiver WHERE status = 'streaming'")
    return rows[0][0] if rows else None


def test_a_cascading_replica_leaves_an_upstream_that_is_down(work):
    c = Cluster(work, member=lambda cluster, name: Member(cluster, name, tags={"replicatefrom": "n1"} if name == "n2" else None))
    try:
        c.start()
        n0, n1, n2 = c.members
        wait_until(lambda: sender_port(n2) == n1.pg, 30, "n2 streams from n1")
        conf = n1.dir + "/data/postgresql.base.conf"
        with open(conf) as f:
            good = f.read()
        with open(conf, "a") as f:
            f.write("this is no setting\n")
        os.kill(n1.postmaster(), signal.SIGINT)
        n0.sql("CREATE TABLE t AS SELECT 1 AS v")
        wait_until(lambda: sender_port(n2) == n0.pg and n2.try_sql("SELECT v FROM t") == [(1,)], 40, "n2 streams from the leader")
        with open(conf, "w") as f:
            f.write(good)
        wait_until(lambda: sender_port(n2) == n1.pg, 40, "n2 streams from n1 again")
    finally:
        c.stop()


def test_only_a_pause_of_replay_by_postgresql_is_ended(work):
    c = Cluster(work, n=2)
    try:
        c.start()
        n0, n1 = c.members
        n1.sql("SELECT pg_wal_replay_pause()")
        wait_until(lambda: "WAL replay is paused" in n1.proc.text(), 20, "the agent has seen the pause")
        cycles = n1.proc.text().count("rule=E6")
        wait_until(lambda: n1.proc.text().count("rule=E6") >= cycles + 2, 30, "two more HA cycles")
        assert n1.sql("SELECT pg_is_wal_replay_paused()") == [(True,)]
        n1.sql("SELECT pg_wal_replay_resume()")

        # PostgreSQL pauses by itself when the primary restarts with a higher max_connections.
        assert n0.status("/config", "PATCH", {"postgresql": {"parameters": {"max_connections": 70}}})[0] == 200
        wait_until(lambda: "pending_restart" in n0.status()[1], 20, "n0 needs a restart")
        assert n0.post_when_free("/restart")[0] == 200
        n0.sql("CREATE TABLE t AS SELECT 1 AS v")
        wait_until(lambda: n1.try_sql("SELECT v FROM t") == [(1,)], 60, "n1 replays again")
        assert "resuming WAL replay: PostgreSQL paused it" in n1.proc.text()
    finally:
        c.stop()
