"""Which timeline a standby is on, where pg_control does not know it yet."""
import os
import signal
import socket

from members.cluster import Cluster, WriteProbe
from basics.util import wait_until
from basics.control_file import control


def test_a_standby_alone_knows_its_timeline(work):
    """Both nodes are lost, the standby comes back alone. It replays its leader's timeline from pg_wal and streams from nobody; pg_control
    learns of that timeline with the next page that is written. Taken for the one before, its last records would be on a dead branch, and
    nobody would lead."""
    c = Cluster(work, n=2, postgresql={"use_pg_rewind": True, "parameters": {"max_connections": 60, "bgwriter_lru_maxpages": 0}})
    try:
        c.start()
        n0, n1 = c.members
        n0.sql("CREATE TABLE t(v int)")
        c.wait_followed(n0)
        code, text = n0.status("/switchover", "POST", {"leader": "n0", "candidate": "n1"}, 40)
        assert code == 200, text
        wait_until(lambda: c.leader() is n1 and n1.is_primary(), 20, "n1 leads")
        wait_until(n0.streams_from_somebody, 30, "n0 streams")
        wait_until(lambda: c.store.json("history"), 20, "the promotion is in /history")
        n1.sql("INSERT INTO t VALUES (1)")
        wait_until(lambda: n0.try_sql("SELECT v FROM t") == [(1,)], 20, "n0 replays the new timeline")
        for m in (n1, n0):
            m.kill_all()
            m.proc.wait(5)
        assert control(n0, "Min recovery ending loc's timeline") == "1" == control(n0, "Latest checkpoint's TimeLineID")
        n0.start()
        wait_until(lambda: c.leader() is n0 and n0.is_primary(), 40, "n0 leads")
        assert n0.sql("SELECT v FROM t") == [(1,)]
    finally:
        c.stop()


def test_a_killed_standby_that_was_ahead_is_rewound(work):
    """A standby is killed together with its leader, with records that the next leader never got. If its recovery is ended before
    pg_rewind, it must not end on a number that the leader, of which it has not heard, has taken."""
    c = Cluster(work, n=3)
    try:
        c.start()
        n0, n1, n2 = c.members
        n0.sql("CREATE TABLE t(v int)")
        c.wait_followed(n0)
        sender = n0.sql("SELECT pid FROM pg_stat_replication WHERE application_name = 'n2'")[0][0]
        os.kill(sender, signal.SIGSTOP)
        n0.sql("INSERT INTO t VALUES (1)")
        n0.sql("CHECKPOINT")
        end = n0.sql("SELECT pg_current_wal_lsn()")[0][0]
        wait_until(lambda: n1.try_sql("SELECT pg_last_wal_replay_lsn() >= '%s'" % end) == [(True,)], 20, "n1 is ahead of n2")
        n1.sql("CHECKPOINT")  # a restart point: pg_control knows how far it is
        for m in (n0, n1):
            m.kill_all()
            m.proc.wait(5)
        wait_until(lambda: c.leader() is n2 and n2.is_primary(), 40, "n2 leads")
        assert n2.sql("SELECT v FROM t") == []
        n2.sql("INSERT INTO t VALUES (2)")
        assert control(n1, "Database cluster state") == "in archive recovery"
        for m in (n1, n0):
            m.start()
            wait_until(m.streams_from_somebody, 60, m.name + " streams")
            wait_until(lambda: m.try_sql("SELECT v FROM t") == [(2,)], 20, m.name + " has what n2 has")
            assert not os.path.exists(m.dir + "/data.unfinished")
        with open(n1.log, errors="replace") as f:
            log = f.read()
        assert "pg_rewind succeeded" in log and "could not write a WAL record" not in log
    finally:
        c.stop()


def test_a_rewound_member_whose_first_start_fails(work):
    """pg_rewind copies the last WAL file while the leader writes it: what is not there yet is no divergence. The member starts as soon as
    it can."""
    c = Cluster(work, n=2)
    try:
        c.start()
        n0, n1 = c.members
        n0.sql("CREATE TABLE probe(v bigint, who text)")
        c.wait_followed(n0)
        os.kill(n0.sql("SELECT pid FROM pg_stat_replication WHERE state <> 'startup'")[0][0], signal.SIGSTOP)
        n0.sql("INSERT INTO probe VALUES (-1, 'lost')")
        n0.kill_all()
        n0.proc.wait(5)
        wait_until(lambda: c.leader() is n1 and n1.is_primary(), 40, "n1 leads")
        with WriteProbe(c) as w, socket.socket() as taken:
            w.first_ack()
            taken.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            taken.bind(("127.0.0.1", n0.pg))
            taken.listen()
            n0.start()
            wait_until(lambda: "pg_rewind succeeded" in n0.proc.text(), 60, "n0 is rewound")

            def since():
                return n0.proc.text().rsplit("pg_rewind succeeded", 1)[1]
            wait_until(lambda: "could not start PostgreSQL" in since(), 30, "it cannot start")
            os.kill(n0.helper("worker"), signal.SIGKILL)  # the next one knows of no rewind
            wait_until(lambda: "checking for divergence ended" in since(), 30, "it is compared once more")
            taken.close()
            wait_until(n0.streams_from_somebody, 60, "n0 streams")
        assert "rule=X43" not in n0.proc.text()
        assert n0.sql("SELECT count(*) FROM probe WHERE v = -1") == [(0,)]
    finally:
        c.stop()


def test_a_member_whose_rewind_fails_is_copied_anew(work):
    """pg_rewind gets the options of the configuration, here one that it refuses; remove_data_directory_on_rewind_failure does the rest."""
    c = Cluster(work, 2, last_leader_timeout=0, maximum_lag_on_failover=1 << 30,
                postgresql={"use_pg_rewind": True, "remove_data_directory_on_rewind_failure": True, "rewind": ["no-such-option"]})
    n0, n1 = c.members
    try:
        c.start()
        c.wait_followed(n0)
        n1.proc.signal(signal.SIGTERM)
        n1.proc.wait(30)
        n0.sql("CREATE TABLE lost()")
        n0.proc.signal(signal.SIGTERM)
        n0.proc.wait(30)
        os.rename(n0.dir + "/data/pg_wal", n0.dir + "/wal-volume")
        os.symlink(n0.dir + "/wal-volume", n0.dir + "/data/pg_wal")
        n1.start()
        c.wait_leader(60, but=n0)
        n0.start()
        wait_until(n0.streams_from_somebody, 60, "n0 streams")
        assert "no-such-option" in n0.proc.text() and n0.copies() == 1
        assert os.path.realpath(n0.dir + "/data/pg_wal") == n0.dir + "/wal-volume"
        assert n0.sql("SELECT to_regclass('lost')") == [(None,)]
    finally:
        c.stop()
