"""Conditions name the cause that the server has reported, or that its settings and statistics show."""
import contextlib
import os
import re
import shutil

import psycopg2.extras
import pytest

from members.incidents import BOUND, Operator, connect, disconnect, frozen, pid_of, power_off, reconfigure, start
from basics.util import wait_until


def test_a_timeout_without_a_unit_and_a_damaged_page(make):
    c, op = start(make, 1)
    (n0,) = c.members
    n0.sql("CREATE ROLE app; CREATE TABLE t AS SELECT generate_series(1, 100) n")
    ((path,),) = n0.sql("SELECT pg_relation_filepath('t')")
    assert n0.post_when_free("/restart")[0] == 200
    with open("%s/data/%s" % (n0.dir, path), "r+b") as f:
        f.seek(8000)
        f.write(b"damage")
    with pytest.raises(psycopg2.errors.DataCorrupted):
        n0.sql("SELECT * FROM t")
    n0.sql(op.finds("checksum_failures", n0, "wrong checksum in database postgres", "reinit").advised("SELECT pg_stat_reset()"))
    op.gone("checksum_failures")

    r = op.run("edit-config", "--force", "-p", "statement_timeout=1", "-p", "lock_timeout=5s")
    assert b"statement_timeout 1 means 1 ms" in r.stderr and b"lock_timeout" not in r.stderr, r.stderr
    short = op.finds("timeout_too_short", n0, "statement_timeout is only 1 ms, so", "30s")
    assert op.status()["health"]["writes"]["ok"] is None
    short.run("pgregentctl edit-config it -p statement_timeout=VALUE", VALUE="1s")
    op.gone("timeout_too_short")
    n0.sql("ALTER ROLE app SET statement_timeout = 30")
    op.finds("timeout_too_short", n0, "only 30 ms for role app", "ALTER ROLE")


def damage_a_page(m):
    """Overwrites a part of the table t on a standby, and reads it there."""
    ((path,),) = wait_until(lambda: m.try_sql("SELECT pg_relation_filepath('t')"), BOUND, "the table")
    m.sql("CHECKPOINT")
    assert m.post_when_free("/restart")[0] == 200
    with open("%s/data/%s" % (m.dir, path), "r+b") as f:
        f.seek(8000)
        f.write(b"damage")
    with pytest.raises(psycopg2.errors.DataCorrupted):
        m.sql("SELECT * FROM t")


@pytest.mark.parametrize("mode", [False, "quorum"])
def test_a_member_with_checksum_failures_yields_until_its_next_base_backup(make, mode):
    c, op = start(make, 3, synchronous_mode=mode)
    n0, n1, n2 = c.members
    reconfigure(n1, "tags: {}", "tags: {failover_priority: 5}")
    n0.sql("CREATE TABLE t AS SELECT generate_series(1, 100) n")
    n0.sql("CHECKPOINT")
    damage_a_page(n1)
    op.finds("checksum_failures", n1, "wrong checksum in database postgres", "reinit")
    op.reads("the sound standby", r"^Failover: +yes, n2 would take over")
    r = op.run("switchover", "--candidate", "n1", "--force")
    assert re.search(b"checksum_failures|sync_standby", r.stdout + r.stderr) and c.leader() is n0, (r.stdout, r.stderr)

    power_off(n1)
    n1.start()
    c.wait_followed(n0, BOUND)
    assert n1.sql("SELECT sum(checksum_failures) FROM pg_stat_database") == [(0,)]
    op.finds("checksum_failures", n1, "wrong checksum in database postgres", "a restart does not")
    op.reads("the sound standby", r"^Failover: +yes, n2 would take over")
    power_off(n0)
    wait_until(lambda: c.store.get("leader"), BOUND, "a new leader")
    assert c.leader() is n2

    op = Operator(c, n2)
    op.finds("checksum_failures", n1, "wrong checksum", "reinit").run("pgregentctl reinit it n1")
    wait_until(lambda: n1.try_sql("SELECT count(*) FROM t") == [(100,)], BOUND, "the new copy")
    op.gone("checksum_failures")


def test_files_of_pg_wal_that_were_removed_by_hand(make):
    c, op = start(make, 2)
    n0, n1 = c.members
    # A receiver that tries ten times a second is often seen streaming.
    n0.sql("ALTER SYSTEM SET wal_retrieve_retry_interval = '5s'")
    assert "Successfully" in op.ok("switchover", "--candidate", "n1", "--force")
    n1.sql("CREATE TABLE t (n int); SELECT pg_switch_wal(); INSERT INTO t VALUES (0)", 30)
    wait_until(lambda: n0.try_sql("SELECT count(*) FROM t") == [(1,)], BOUND, "n0 is on the new timeline")
    with frozen(pid_of(n0, "walreceiver")):
        disconnect(n1, n0)
        n1.sql("INSERT INTO t VALUES (1)")
        ((segment,),) = n1.sql("SELECT pg_walfile_name(pg_switch_wal() - 1)")
        n1.sql("INSERT INTO t VALUES (2)")
        for name in (segment, "00000002.history"):
            os.unlink("%s/data/pg_wal/%s" % (n1.dir, name))
    finding = op.finds("not_streaming", n0, 'could not open file "pg_wal/00000002.history"', "pgregentctl reinit it n0")
    # pg_basebackup needs the history file, and only the replica still has it.
    code, text = n0.post_when_free("/reinitialize", {"force": True})
    assert code == 503 and "00000002.history" in text and "copy it there" in text, text
    assert "copy a missing .history file back from pg_wal of n0" in finding.hint
    shutil.copy(n0.dir + "/data/pg_wal/00000002.history", n1.dir + "/data/pg_wal")
    finding.run("pgregentctl reinit it n0")
    wait_until(lambda: n0.try_sql("SELECT count(*) FROM t") == [(3,)] and n0.streams_from_somebody(), BOUND, "n0 streams again")


def test_the_upstreams_error_about_the_slot_is_quoted(make):
    c, op = start(make, 2)
    n0, n1 = c.members
    with frozen(pid_of(n1, "walreceiver")):
        disconnect(n0, n1)
        thief = connect(n0, user="replicator", connection_factory=psycopg2.extras.PhysicalReplicationConnection)
        thief.cursor().start_replication(slot_name="n1", start_lsn=n0.sql("SELECT pg_current_wal_lsn()")[0][0], timeline=1)
    with contextlib.closing(thief):
        op.finds("not_streaming", n1, 'replication slot "n1" is active for PID %d' % thief.get_backend_pid(), "pg_replication_slots on n0")
    wait_until(n1.streams_from_somebody, BOUND, "n1 streams")
