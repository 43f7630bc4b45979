"""The consumer of a permanent logical slot gets an error, never a gap, whatever has happened to the cluster."""
import contextlib
import os
import signal
import subprocess

import psycopg2
import psycopg2.extras
import pytest

from features.backup_rig import BOUND, Backups
from members.cluster import Cluster
from members.incidents import FastMember, Operator, connect, frozen, pid_of, settings, stop
from members.logical_slots import PLACEHOLDER_ERROR, PLUGIN, consume, has_placeholder, in_sync, log_of, recorded, slots
from features.pg_upgrade_rig import Upgrade, programs_of
from basics.util import give_to_pg_user, pg_bin, wait_until

LOGICAL = settings({"wal_level": "logical", "track_commit_timestamp": "on"})


def defined(*names, plugin=PLUGIN):
    return {name: {"type": "logical", "database": "postgres", "plugin": plugin} for name in names}


def is_lost(c, leader, name, cause):
    """Returns the finding."""
    finding = Operator(c, None).finds("slot_lost", leader, "slot %s was lost %s" % (name, cause), "new snapshot")
    wait_until(lambda: has_placeholder(leader, name), BOUND, "the placeholder")
    with pytest.raises(psycopg2.Error, match="cannot use physical replication slot"):
        consume(leader, name)
    return finding


def drop_placeholder(c, leader, name):
    op = Operator(c, None)
    drop = "SELECT pg_drop_replication_slot('%s')" % name
    op.wait(lambda found: any(drop in f.hint for f in found), "the advice to drop the placeholder")
    leader.sql(drop)


def create_as_advised(finding, leader, name):
    drop_placeholder(leader.cluster, leader, name)
    leader.sql(finding.advised("SELECT pg_create_logical_replication_slot('%s', '%s')" % (name, PLUGIN)))


def copied(c, primary, standby, name):
    """A copy that is older than the standby's base backup becomes usable when its consumer has moved on."""
    def ready():
        if name in slots(primary):
            primary.sql("CHECKPOINT")
            consume(primary, name)
        return c.store.json("members/" + standby.name).get("slot_copies", {}).get(name) == "ready"
    wait_until(ready, BOUND, "%s has a copy of %s" % (standby.name, name), 0.5)
    in_sync(primary, standby, name)


def test_a_failover_keeps_only_the_slots_that_have_no_gap(work):
    c = Cluster(work, 2, member=FastMember, ttl=10, retry_timeout=3, postgresql=LOGICAL, slots=defined("whole", "ahead", "absent"))
    n0, n1 = c.members
    try:
        c.start()
        for name in ("whole", "ahead", "absent"):
            copied(c, n0, n1, name)
        n0.sql("CREATE TABLE t(v text); INSERT INTO t VALUES ('kept')")
        c.wait_followed(n0, BOUND)
        wait_until(lambda: n1.try_sql("SELECT v FROM t"), BOUND, "n1 has the row")
        with frozen(pid_of(n0, "walsender")):
            n0.sql("INSERT INTO t VALUES ('taken back')")
            assert len(consume(n0, "ahead")) == 2
            lsn = int(n0.sql("SELECT confirmed_flush_lsn - '0/0' FROM pg_replication_slots WHERE slot_name = 'ahead'")[0][0])
            wait_until(lambda: recorded(c, "ahead").get("lsn") == lsn, BOUND, "the leader records the consumer's position")
            n0.kill_all()
        wait_until(lambda: n1.try_sql("SELECT pg_drop_replication_slot('absent')"), BOUND, "the copy is dropped")
        wait_until(n1.is_primary, BOUND, "n1 leads")
        is_lost(c, n1, "ahead", "in a change of leader")
        is_lost(c, n1, "absent", "in a change of leader")
        assert ["'kept'" in row for row in consume(n1, "whole")] == [True]

        stop(n1)
        n1.start()
        create_as_advised(is_lost(c, n1, "ahead", "in a change of leader"), n1, "ahead")
        is_lost(c, n1, "absent", "in a change of leader")
        op = Operator(c, None)
        op.edit("-s", "slots.absent=null")
        op.gone("slot_lost")
        n1.sql("INSERT INTO t VALUES ('new')")
        assert len(consume(n1, "ahead")) == 1
        op.edit("-s", "slots.absent={type: logical, database: postgres, plugin: %s}" % PLUGIN)
        wait_until(lambda: "absent" in slots(n1), BOUND, "a slot that is defined again is created")
    finally:
        c.stop()


@contextlib.contextmanager
def streaming(m, name, lsn):
    """A consumer that has stored this LSN."""
    with contextlib.closing(connect(m, connection_factory=psycopg2.extras.LogicalReplicationConnection)) as conn:
        conn.cursor().start_replication(slot_name=name, start_lsn=lsn)
        yield


def new_worker(c, leader):
    worker = leader.helper("worker")
    os.kill(worker, signal.SIGKILL)
    wait_until(lambda: leader.helper("worker") not in (None, worker) and leader.status("/primary")[0] == 200, BOUND, "a new worker leads")
    return leader


def restarted(c, leader):
    assert leader.post_when_free("/restart")[0] == 200
    return leader


def switched_over(c, leader):
    former, = c.others(leader)
    former.start()
    for name in ("whole", "ahead"):
        wait_until(lambda: (c.store.json("members/" + former.name) or {}).get("slot_copies", {}).get(name) == "ready", 2 * BOUND, name)
    Operator(c, None).ok("switchover", "it", "--candidate", former.name, "--force")
    wait_until(former.is_primary, BOUND, former.name + " leads")
    return former


def looks_twice(m):
    """Waits until the agent has seen the slots as they are now, or has ended its watch."""
    (now,), = m.sql("SELECT (now() + interval '1 s')::text")
    wait_until(lambda: not m.sql("SELECT 1 FROM pg_stat_activity WHERE query ~ 'AS is_[f]irst' AND query_start < '%s'" % now), BOUND, "a look")


def advanced(c, leader):
    """Debezium can move its slot to its stored LSN before it streams."""
    leader.sql("SELECT pg_replication_slot_advance('ahead', pg_current_wal_lsn())")
    looks_twice(leader)
    return leader


@pytest.mark.parametrize("meanwhile", [None, new_worker, restarted, switched_over, advanced])
def test_a_consumer_that_resumes_past_the_fork_is_stopped_although_the_new_primary_has_written_that_far(work, meanwhile):
    c = Cluster(work, 2, member=FastMember, ttl=10, retry_timeout=3, postgresql=LOGICAL, slots=defined("whole", "ahead"))
    n0, n1 = c.members
    try:
        c.start()
        for name in ("whole", "ahead"):
            copied(c, n0, n1, name)
        with frozen(pid_of(n0, "walsender")):
            n0.sql("CREATE TABLE taken_back AS SELECT 1")
            (received,), = n0.sql("SELECT pg_current_wal_lsn()::text")
            n0.kill_all()
        wait_until(n1.is_primary, BOUND, "n1 leads")
        n1.sql("CREATE TABLE t AS SELECT generate_series(1, 20000)")
        (fork, end, passed), = n1.sql(f"SELECT pg_last_wal_replay_lsn()::text, pg_current_wal_lsn()::text, pg_current_wal_lsn() > '{received}'")
        assert passed
        if meanwhile:
            wait_until(lambda: (r := recorded(c, "ahead")).get("timeline") == 2 and r.get("resume_limit", 0) < 2 ** 62, BOUND, "the record")
            n1 = meanwhile(c, n1)
        with streaming(n1, "whole", fork), streaming(n1, "ahead", received):
            is_lost(c, n1, "ahead", "on this primary")
        wait_until(lambda: not n1.sql("SELECT 1 FROM pg_replication_slots WHERE active AND plugin IS NOT NULL"), BOUND, "the consumers have left")
        with streaming(n1, "whole", end):
            wait_until(lambda: not n1.sql("SELECT 1 FROM pg_stat_activity WHERE query ~ 'AS is_[f]irst'"), BOUND, "the agent's watch has ended")
        assert "whole" in slots(n1) and "slot=whole" not in log_of(n1)
    finally:
        c.stop()


@pytest.mark.parametrize("change", ["switchover", "stop", "failover"])
def test_a_consumer_that_rightly_begins_on_the_new_timeline_keeps_its_slot(work, change):
    """It has taken a snapshot after a change of leader that lost no WAL, or has read on the new leader through SQL."""
    c = Cluster(work, 2, member=FastMember, ttl=10, retry_timeout=3, postgresql=LOGICAL, slots=defined("orders"))
    n0, n1 = c.members
    try:
        c.start()
        copied(c, n0, n1, "orders")
        if change == "switchover":
            Operator(c, None).ok("switchover", "it", "--candidate", "n1", "--force")
        elif change == "stop":
            stop(n0)
        else:
            n0.kill_all()
        wait_until(n1.is_primary, BOUND, "n1 leads")
        n1.sql("CREATE TABLE t AS SELECT 1")
        if change == "failover":
            looks_twice(n1)
            assert len(consume(n1, "orders")) == 1
            looks_twice(n1)
        with streaming(n1, "orders", n1.sql("SELECT pg_current_wal_lsn()::text")[0][0]):
            looks_twice(n1)
        assert "orders" in slots(n1) and "slot=orders resumes_at" not in log_of(n1)
    finally:
        c.stop()


@contextlib.contextmanager
def confirming(m, name):
    """Yields a function with which a consumer confirms an LSN that many bytes past the end of WAL, whatever it has received."""
    def confirm(excess):
        lsn = m.sql("SELECT (pg_current_wal_flush_lsn() - '0/0')::bigint")[0][0] + excess
        cursor.send_feedback(write_lsn=lsn, flush_lsn=lsn, force=True)
        return lsn

    with contextlib.closing(connect(m, connection_factory=psycopg2.extras.LogicalReplicationConnection)) as conn:
        cursor = conn.cursor()
        cursor.start_replication(slot_name=name)
        yield confirm


def test_a_consumer_that_has_read_from_this_primary_is_not_ahead_of_it(work):
    """A healthy consumer confirms the end of a segment before its switch is flushed. Some clients also add to the LSN."""
    c = Cluster(work, 2, member=FastMember, ttl=10, retry_timeout=3, postgresql=LOGICAL, slots=defined("orders"))
    n0, n1 = c.members

    def write_and_wait():
        n0.sql("CREATE TEMP TABLE t ()")
        (flushed,), = n0.sql("SELECT pg_current_wal_flush_lsn() - '0/0'")
        wait_until(lambda: c.store.json("status")["optime"] >= flushed, BOUND, "an HA cycle")

    try:
        c.start()
        copied(c, n0, n1, "orders")
        n0.sql("SELECT pg_create_logical_replication_slot('eager', '%s')" % PLUGIN)
        with confirming(n0, "eager") as confirm:
            for excess in (0, 0, 0, 5000000):
                lsn = confirm(excess)
                write_and_wait()
            write_and_wait()
            write_and_wait()
            assert n0.sql("SELECT active FROM pg_replication_slots WHERE confirmed_flush_lsn - '0/0' = %d" % lsn) == [(True,)]
        n0.kill_all()
        wait_until(n1.is_primary, BOUND, "n1 leads")
        with confirming(n1, "orders") as confirm:
            confirm(5000000)
            is_lost(c, n1, "orders", "")
    finally:
        c.stop()


def directory(work, name):
    os.mkdir(os.path.join(work, name))
    give_to_pg_user(os.path.join(work, name))
    return os.path.join(work, name)


def test_the_slot_of_a_table_synchronization_stays_as_long_as_a_subscription_may(work):
    c = Cluster(work, 1, postgresql=LOGICAL, slots=defined("orders"))
    try:
        c.start()
        n0, table_sync = c.leader(), "pg_16391_sync_16386_7725239132527916084"
        wait_until(lambda: slots(n0).get("orders"), BOUND, "the agent creates the slot")
        for name in (table_sync, table_sync + "_stray"):
            n0.sql("SELECT pg_create_logical_replication_slot('%s', 'pgoutput')" % name)
        wait_until(lambda: table_sync + "_stray" not in slots(n0), BOUND, "an unknown slot is dropped")
        assert table_sync in slots(n0)
        assert n0.status("/config", "PATCH", {"slots": None})[0] == 200
        wait_until(lambda: not slots(n0), BOUND, "both slots are dropped")
    finally:
        c.stop()


def test_a_subscriber_fails_after_a_restore_and_after_its_undo(work):
    with contextlib.ExitStack() as stack:
        b = Backups(work, n=1, postgresql=LOGICAL, slots={**defined("orders", plugin="pgoutput"), **defined("idle"), "site2": {"type": "physical"}})
        other = Cluster(directory(work, "subscriber"), 1, postgresql=settings({"wal_retrieve_retry_interval": "500ms"}))
        stack.callback(b.c.stop)
        stack.callback(other.stop)
        n0, = b.start().c.members
        other.start()
        sub = other.leader()
        n0.sql("CREATE PUBLICATION orders FOR TABLE probe")
        n0.sql("SELECT pg_drop_replication_slot('orders') FROM pg_replication_slots WHERE slot_name = 'orders'")
        wait_until(lambda: slots(n0).get("orders"), BOUND, "the agent creates a slot again that a user has dropped")
        subscribe = "CREATE SUBSCRIPTION orders CONNECTION 'host=127.0.0.1 port=%d user=postgres' PUBLICATION orders" % n0.pg
        sub.sql("CREATE TABLE probe(v bigint, who text)")
        sub.sql(subscribe + " WITH (create_slot = false)")

        def receives(*values):
            wait_until(lambda: sub.sql("SELECT v FROM probe ORDER BY v") == [(v,) for v in values], BOUND, "the subscriber has %s" % (values,))

        def fails(cause):
            is_lost(b.c, n0, "orders", cause)
            seen = len(PLACEHOLDER_ERROR.findall(sub.proc.text()))
            wait_until(lambda: len(PLACEHOLDER_ERROR.findall(sub.proc.text())) > seen, BOUND, "the subscriber logs an error")

        b.back_up()
        target = b.insert(1)
        for _ in range(20):
            n0.sql("SELECT pg_logical_emit_message(true, 'filler', ''), pg_switch_wal()")
        b.insert(2)
        receives(1, 2)
        before_question = b.ctl("restore", "--to", target, text="y\n").split("Disconnect all clients")[0]
        assert 'logical slot orders, used by "orders" at 127.0.0.1' in before_question
        assert "logical slot idle" in before_question and "physical slot site2" in before_question and "slot n0" not in before_question
        b.insert(3)
        fails("in a restore")
        drop_placeholder(b.c, n0, "orders")
        n0.sql("SELECT pg_create_logical_replication_slot('orders', 'pgoutput')")
        fails("on this primary")
        for statement in ("DROP SUBSCRIPTION orders", "TRUNCATE probe", subscribe):
            sub.sql(statement)
        b.insert(4)
        receives(1, 3, 4)
        wait_until(lambda: "missing_on" not in recorded(b.c, "orders"), BOUND, "the leader records the new slot")

        assert "logical slot orders" in b.ctl("restore", "--undo", "--force")
        fails("in a restore")
        assert len(consume(n0, "idle")) == 2, "a slot that never saw the restored data continues"

        stack.close()
        copy = Backups(directory(work, "copy"), n=1, postgresql=LOGICAL, slots=defined("idle"),
                       section={"repository": work + "/repo", "stanza": "copy", "bootstrap_from": {"stanza": "it"}})
        stack.callback(copy.c.stop)
        is_lost(copy.c, copy.start().c.leader(), "idle", "with the cluster whose backup")


@pytest.mark.parametrize("operation", ["restore", "upgrade"])
def test_slots_of_others_after_new_data(work, operation):
    options = dict(n=1, postgresql={**LOGICAL, "keep_logical_slots": True}, slots={"barman": {"type": "physical"}})
    with contextlib.ExitStack() as stack:
        rig = Backups(work, **options) if operation == "restore" else Upgrade(work, **options)
        stack.callback(rig.c.stop)
        n0, = rig.start().c.members
        op = Operator(rig.c, None)

        def receive_wal(name):
            client = subprocess.Popen([programs + "/pg_receivewal", "-h", "127.0.0.1", "-p", str(n0.pg), "-U", "replicator", "-S", "barman", "-n",
                                       "--synchronous", "-D", directory(work, name)])
            stack.callback(client.wait)
            stack.callback(client.kill)
        programs = os.path.dirname(pg_bin("pg_receivewal")) if operation == "restore" else rig.bin
        wait_until(lambda: n0.sql("SELECT 1 FROM pg_replication_slots WHERE slot_name = 'barman'"), BOUND, "the agent creates the slot")
        receive_wal("before")
        n0.sql("SELECT pg_create_logical_replication_slot('connector', '%s')" % PLUGIN)
        wait_until(lambda: recorded(rig.c, "barman") and recorded(rig.c, "connector"), BOUND, "the slots are recorded")
        if operation == "restore":
            rig.back_up()
            command, cause = ["restore", "--to", rig.insert(1), "--force"], "in a restore"
            rig.insert(2)
        else:
            command, cause = ["pg-upgrade", "--to", str(rig.to), "--bin-dir", rig.bin, "--keep", "none", "--force"], "in a change of the major"
        if operation == "restore" or rig.old < 17:
            rig.ctl(*command)
            is_lost(rig.c, n0, "connector", cause)
        n0.sql("SELECT pg_drop_replication_slot('connector')")
        if operation == "upgrade" and rig.old >= 17:
            rig.ctl(*command)
        op.finds("slot_lost", n0, "physical replication slot barman was lost " + cause, "empty directory")
        wait_until(lambda: n0.sql("SELECT 1 FROM pg_replication_slots WHERE slot_name = 'barman'"), BOUND, "the agent creates the slot again")
        receive_wal("after")
        op.gone("slot_lost")


def test_a_major_upgrade_and_the_way_back(work):
    u = Upgrade(work, n=2, postgresql=LOGICAL, slots=defined("renewed", "idle"))
    try:
        n0, n1 = u.start().c.members
        for name in ("renewed", "idle"):
            copied(u.c, n0, n1, name)
        n0.sql("INSERT INTO probe VALUES (1)")
        u.command("--keep", "n1", "--force")
        is_lost(u.c, n0, "idle", "in a change of the major version")
        create_as_advised(is_lost(u.c, n0, "renewed", "in a change of the major version"), n0, "renewed")
        n0.sql("INSERT INTO probe VALUES (2)")
        assert len(consume(n0, "renewed")) == 1
        wait_until(lambda: "missing_on" not in recorded(u.c, "renewed"), BOUND, "the leader records the new slot")
        u.ctl("pg-upgrade", "--back", "--force")
        is_lost(u.c, n1, "renewed", "in a change of the major version")
        assert len(consume(n1, "idle")) == 1, "a slot that never saw the new version continues"
    finally:
        u.c.stop()


def test_a_slot_that_pg_upgrade_carries_continues_but_not_on_the_way_back(work, monkeypatch):
    monkeypatch.setenv("PGREGENT_PG_BIN", programs_of(17))
    u = Upgrade(work, to=18, n=2, postgresql=LOGICAL, slots=defined("carried"))
    with contextlib.ExitStack() as stack:
        stack.callback(u.c.stop)
        # Some builds of 17 give columns the option pg_attver, which pg_upgrade cannot restore in 18.
        n0, n1 = u.start("UPDATE pg_attribute SET attoptions = NULL WHERE attoptions IS NOT NULL;").c.members
        copied(u.c, n0, n1, "carried")
        consumer = subprocess.Popen([programs_of(17) + "/pg_recvlogical", "-h", "127.0.0.1", "-p", str(n0.pg), "-U", "postgres", "-d", "postgres",
                                     "--slot=carried", "--start", "--no-loop", "-s", "1", "-F", "1", "-f", work + "/changes"])
        stack.callback(consumer.wait)
        stack.callback(consumer.kill)
        wait_until(lambda: n0.sql("SELECT active FROM pg_replication_slots WHERE slot_name = 'carried'") == [(True,)], BOUND, "the consumer streams")
        old_system = recorded(u.c, "carried")["system_id"]
        u.command("--keep", "n1", "--force")
        wait_until(lambda: recorded(u.c, "carried").get("system_id", old_system) != old_system, BOUND, "the slot is recorded for the new version")
        n0.sql("INSERT INTO probe VALUES (1)")
        assert len(consume(n0, "carried")) == 1
        u.ctl("pg-upgrade", "--back", "--force")
        is_lost(u.c, n1, "carried", "in a change of the major version")
