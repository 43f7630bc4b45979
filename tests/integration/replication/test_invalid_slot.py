"""An invalidated permanent logical slot stays invalid until the DBA drops it, so that its consumer cannot skip changes unnoticed."""
import psycopg2
import pytest

from members.cluster import Cluster
from members.logical_slots import PLUGIN, consume, in_sync
from basics.util import wait_until

WARNING = "logical replication slot cdc was invalidated"


def status(m):
    rows = m.try_sql("SELECT wal_status FROM pg_replication_slots WHERE slot_name = 'cdc'")
    return rows[0][0] if rows else None


def fails_loudly(m):
    wait_until(lambda: WARNING in m.proc.text(), 30, m.name + " warns")
    assert "pg_drop_replication_slot('cdc')" in m.proc.text() and status(m) == "lost"
    with pytest.raises(psycopg2.errors.ObjectNotInPrerequisiteState):
        consume(m, "cdc")


def test_it_stays_invalid_over_a_switchover_until_it_is_dropped(work):
    c = Cluster(work, 2, slots={"cdc": {"type": "logical", "database": "postgres", "plugin": PLUGIN}},
                postgresql={"parameters": {"wal_level": "logical", "max_slot_wal_keep_size": "48MB", "wal_keep_size": "16MB"}})
    n0, n1 = c.members
    try:
        c.start()
        in_sync(n0, n1, "cdc")
        n0.sql("CREATE TABLE t(v int)")

        def invalidated():
            n0.sql("INSERT INTO t VALUES (1)")
            end = n0.sql("SELECT pg_switch_wal()")[0][0]
            n0.sql("CHECKPOINT")
            wait_until(lambda: n1.try_sql("SELECT pg_last_wal_replay_lsn() > '%s'" % end) == [(True,)], 60, "n1 keeps up")
            n1.try_sql("CHECKPOINT")
            return status(n1) == "lost"
        wait_until(invalidated, 60, "the slot is invalidated on both members")
        postmaster = n1.postmaster()
        fails_loudly(n0)
        wait_until(lambda: "has none of the wanted slots" in n1.proc.text(), 30, "n1 finds no valid slot to copy")
        assert n1.postmaster() == postmaster

        c.wait_followed(n0)
        assert n0.status("/switchover", "POST", {"leader": "n0", "candidate": "n1"}, 60)[0] == 200
        wait_until(n1.is_primary, 40, "n1 leads")
        fails_loudly(n1)
        assert n0.proc.text().count(WARNING) == 1

        n1.sql("SELECT pg_drop_replication_slot('cdc')")
        wait_until(lambda: status(n1) == status(n0) == "reserved", 60, "the slot is recreated, and copied")
    finally:
        c.stop()
