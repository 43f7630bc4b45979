"""A switchover to a member without a usable copy of a logical slot is refused before the primary stops, unless the loss is allowed."""
import json

from members.cluster import Cluster
from members.ctl_rig import Ctl
from members.logical_slots import PLUGIN, consume, use_postgresql_17
from basics.util import wait_until


def copies(c, m):
    return (c.store.json("members/" + m.name) or {}).get("slot_copies", {})


def wait_copy(c, m, slot, state, nudge=lambda: None):
    wait_until(lambda: copies(c, m).get(slot) == state or (nudge() and False), 90, lambda: "%s reports %s" % (m.name, copies(c, m)), every=0.2)


def values(rows):
    return [row.split("'")[1] for row in rows]


def test_failover_slot(work, monkeypatch):
    use_postgresql_17(monkeypatch)
    c = Cluster(work, postgresql={"parameters": {"wal_level": "logical", "hot_standby_feedback": "on"}})
    n0, n1, n2 = c.members
    ctl = Ctl(c)
    try:
        c.start()
        n0.sql("CREATE TABLE t(v text)")
        n0.sql("SELECT pg_create_logical_replication_slot('fs', '%s', failover => true)" % PLUGIN)

        def synchronize():
            n0.sql("SELECT pg_log_standby_snapshot()")
            consume(n0, "fs")
            n2.try_sql("SELECT pg_sync_replication_slots()")
        wait_copy(c, n2, "fs", "ready", synchronize)
        wait_copy(c, n1, "fs", "not_synced")
        n0.sql("INSERT INTO t VALUES ('before')")
        lack = "n1 has no usable copy of logical slot fs: PostgreSQL has not synchronized it"
        listed = ctl.ok("list")
        assert " " + lack in listed.splitlines() and "n2 has no" not in listed
        c.wait_listed(n2, lambda row: row.get("slot_copies") == {"n1": {"fs": "not_synced"}, "n2": {"fs": "ready"}}.get(row["name"]))

        c.wait_followed(n0)
        postmaster = n0.postmaster()
        out = ctl.fails("switchover", "--candidate", "n1", "--force")
        assert "Switchover failed, details: 412, switchover is not possible: " + lack in out and "--allow-slot-loss" in out
        assert c.leader() is n0 and n0.postmaster() == postmaster
        code, text = n0.status("/switchover", "POST", {"leader": "n0", "allow_slot_loss": "perhaps"})
        assert code == 400 and "allow_slot_loss must be true or false" in text

        code, text = n1.status("/switchover", "POST", {"leader": "n0"}, 60)
        assert (code, text) == (200, 'Successfully switched over to "n2"')
        assert "choosing n2, others lack a logical slot" in n0.proc.text()
        assert values(consume(n2, "fs")) == ["before"]

        c.wait_followed(n2)
        wait_copy(c, n1, "fs", "not_synced")
        assert 'Successfully switched over to "n1"' in ctl.ok("switchover", "--candidate", "n1", "--force", "--allow-slot-loss")
        assert "continues with allow_slot_loss: " + lack in n2.proc.text()

        n1.sql("SELECT pg_create_logical_replication_slot('other', '%s', failover => true)" % PLUGIN)
        c.wait_followed(n1)
        wait_copy(c, n2, "other", "not_synced")
        code, text = n1.status("/failover", "POST", {"candidate": "n2"}, 60)
        assert (code, text) == (200, 'Successfully failed over to "n2"')
    finally:
        c.stop()


def test_permanent_slot_older_than_the_base_backup(work):
    c = Cluster(work, 2, postgresql={"parameters": {"wal_level": "logical"}},
                slots={"one": {"type": "logical", "database": "postgres", "plugin": PLUGIN}})
    n0, n1 = c.members
    try:
        n0.start()
        wait_until(lambda: "one" in (c.store.json("status") or {}).get("slots", {}), 60, "n0 has the slot")
        n0.sql("CREATE TABLE t(v text)")
        n0.sql("INSERT INTO t VALUES ('old')")
        c.start()
        wait_copy(c, n1, "one", "wal_missing")
        c.wait_followed(n0)
        code, text = n0.status("/switchover", "POST", {"leader": "n0", "candidate": "n1"}, 60)
        assert code == 412 and "n1 has no usable copy of logical slot one: the WAL at its restart_lsn is not in pg_wal" in text
        assert values(consume(n0, "one")) == ["old"]

        def advance():
            n0.sql("CHECKPOINT")
            consume(n0, "one")
        wait_copy(c, n1, "one", "ready", advance)
        n0.sql("INSERT INTO t VALUES ('new')")
        c.wait_followed(n0)
        code, text = n0.status("/switchover", "POST", {"leader": "n0", "candidate": "n1"}, 60)
        assert code == 200, text
        assert values(consume(n1, "one")) == ["new"]
        wait_until(lambda: json.loads(c.store.get("members/n1")).get("logical_slots") == {"one": "permanent"}, 20, "n1 lists the slot")
    finally:
        c.stop()
