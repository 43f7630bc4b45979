"""synchronized_standby_slots follows the members, as pg_recvlogical on a failover slot sees it. Needs PostgreSQL 17."""
import os
import signal

from members.cluster import Cluster
from failures.faults import kill, thawed
from members.logical_slots import PLUGIN, use_postgresql_17
from members.sync_key import promise
from basics.util import Process, pg_bin, wait_until


def wait_list(m, value):
    def shown():
        return m.try_sql("SHOW synchronized_standby_slots")
    wait_until(lambda: shown() == [(value,)], 60, lambda: "%s has %r: %s" % (m.name, value, shown()))


def patch(c, **what):
    code, text = c.leader().status("/config", "PATCH", what)
    assert code == 200, text


class Consumer:
    def __init__(self, work):
        self.work, self.runs = work, []

    def connect(self, m):
        self.stop()
        log = os.path.join(self.work, "consumer%d.log" % len(self.runs))
        self.runs.append(Process([pg_bin("pg_recvlogical"), "-h", "127.0.0.1", "-p", str(m.pg), "-U", "postgres", "-d", "postgres", "-S", "fs",
                                  "--start", "--no-loop", "-s", "1", "-F", "1", "-f", "-"], log))

    def has(self, value):
        return any("'%s'" % value in run.text() for run in self.runs)

    def gets(self, m, value):
        m.sql("INSERT INTO t VALUES ('%s')" % value)
        self.wait(value)

    def wait(self, value):
        wait_until(lambda: self.has(value), 60, "the consumer has " + value)

    def stop(self):
        for run in self.runs:
            run.proc.kill()
            run.wait()


def test_the_list_follows_the_members(work, monkeypatch):
    use_postgresql_17(monkeypatch)
    c = Cluster(work, ttl=10, postgresql={"parameters": {"wal_level": "logical", "hot_standby_feedback": "on", "sync_replication_slots": "on"}})
    n0, n1, n2 = c.members
    consumer, stopped = Consumer(work), []
    try:
        c.start()
        n0.sql("CREATE TABLE t(v text)")
        n0.sql("SELECT pg_create_logical_replication_slot('fs', '%s', failover => true)" % PLUGIN)
        consumer.connect(n0)

        def ready():
            n0.sql("SELECT pg_log_standby_snapshot()")
            return c.store.json("members/n1").get("slot_copies") == {"fs": "ready"}
        wait_until(ready, 90, "n1 has the slot", every=0.2)

        patch(c, postgresql={"parameters": {"synchronized_standby_slots": "n1"}})
        wait_until(lambda: "synchronized_standby_slots names n1, this member's own slot" in n1.proc.text(), 30, "n1 warns")
        assert "synchronized_standby_slots names" not in n0.proc.text()
        patch(c, postgresql={"parameters": {"synchronized_standby_slots": "n1,nosuch"}})
        wait_until(lambda: "names nosuch, which is not a physical replication slot here" in n0.proc.text(), 30, "n0 warns")

        patch(c, manage_synchronized_standby_slots=True)
        wait_list(n0, "n1,n2")
        wait_list(n1, "n2")
        n0.sql("ALTER SYSTEM SET synchronized_standby_slots = ''")
        n0.sql("SELECT pg_reload_conf()")
        wait_until(lambda: "removed synchronized_standby_slots from postgresql.auto.conf" in n0.proc.text(), 30, "the override is removed")
        wait_list(n0, "n1,n2")
        consumer.gets(n0, "first")

        # A new worker writes the configuration before it has seen the standbys, and must not empty the list by that.
        start = len(n0.proc.text())
        kill(n0.helper("worker"))
        wait_until(lambda: "synchronized_standby_slots = 'n1,n2'" in n0.proc.text()[start:], 30, "the new worker decides")
        consumer.gets(n0, "again")
        assert 'parameter "synchronized_standby_slots" changed' not in n0.proc.text()[start:]

        c.wait_followed(n0)
        n0.sql("INSERT INTO t VALUES ('during')")
        code, text = n0.status("/switchover", "POST", {"leader": "n0", "candidate": "n1"}, 60)
        assert code == 200, text
        consumer.connect(n1)
        consumer.gets(n1, "second")
        assert consumer.has("during")
        wait_list(n1, "n0,n2")

        # The agent of n2 lives and its slot stays active, so only the lack of progress shows the fault.
        stopped = [n2.sql("SELECT pid FROM pg_stat_wal_receiver")[0][0]]
        kill(*stopped, signo=signal.SIGSTOP)
        n1.sql("INSERT INTO t VALUES ('held')")
        wait_until(lambda: n1.sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'WaitForStandbyConfirmation'"), 30, "the consumer waits")
        consumer.wait("held")
        assert n1.sql("SHOW synchronized_standby_slots") == [("n0",)]
        thawed(stopped)
        wait_list(n1, "n0,n2")

        patch(c, synchronous_mode=True)
        wait_until(lambda: len(promise(c)[1]) == 1, 30, "/sync names a standby")
        lost, left = (n0, n2) if promise(c)[1] == ["n0"] else (n2, n0)
        wait_list(n1, lost.name)
        lost.kill_all()
        wait_list(n1, left.name)
        assert promise(c)[1] == [left.name]
        consumer.gets(n1, "third")

        patch(c, manage_synchronized_standby_slots=None, postgresql={"parameters": {"synchronized_standby_slots": None}})
        wait_list(n1, "")
    finally:
        thawed(stopped)
        consumer.stop()
        c.stop()
