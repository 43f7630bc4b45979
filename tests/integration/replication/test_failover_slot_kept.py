"""A forced switchover to a member that has not synchronized a failover slot does not drop the slot's last copy. Needs PostgreSQL 17."""
import re

from members.cluster import Cluster
from members.logical_slots import PLUGIN, consume, use_postgresql_17
from basics.util import wait_until


def switch(c, old, new):
    c.wait_followed(old)
    code, text = old.status("/switchover", "POST", {"leader": old.name, "candidate": new.name, "allow_slot_loss": True}, 60)
    assert code == 200, text
    wait_until(new.is_primary, 40, new.name + " leads")


def test_the_last_copy_is_kept(work, monkeypatch):
    use_postgresql_17(monkeypatch)
    # Without hot_standby_feedback nothing is synchronized.
    c = Cluster(work, 2, postgresql={"parameters": {"wal_level": "logical", "sync_replication_slots": "on", "hot_standby_feedback": "off"}})
    n0, n1 = c.members
    try:
        c.start()
        n0.sql("CREATE TABLE t(v text)")
        n0.sql("SELECT pg_create_logical_replication_slot('fs', '%s', failover => true)" % PLUGIN)
        n0.sql("INSERT INTO t VALUES ('before')")
        switch(c, n0, n1)
        n1.sql("INSERT INTO t VALUES ('between')")
        wait_until(lambda: re.search("(failover|replication) slot fs: ", n0.proc.text()), 60, "n0 decides about its slot")
        assert "keeping failover slot fs: leader n1 does not have it" in n0.proc.text()
        switch(c, n1, n0)
        assert [row.split("'")[1] for row in consume(n0, "fs")] == ["before", "between"]
    finally:
        c.stop()
