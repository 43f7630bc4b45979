"""A replica with recovery_min_apply_delay in a cluster that has an archive."""
import json
import os

from features.backup_rig import BOUND
from features.pg_upgrade_rig import PlacedMember
from members.incidents import edit_file
from basics.util import wait_until

TAGS = "tags: {nofailover: true, noloadbalance: true, nosync: true}\n"


def start_delayed(b, delay: str):
    """Returns the leader and the delayed replica."""
    n0, n1 = b.start().c.members
    b.back_up()
    end = n0.sql("SELECT pg_current_wal_lsn()")[0][0]
    wait_until(lambda: n1.try_sql("SELECT pg_last_wal_replay_lsn() >= '%s'" % end) == [(True,)], BOUND, "the replica has the backup's WAL")
    edit_file(n1, "  basebackup:\n", "  recovery_conf: {recovery_min_apply_delay: %s}\n  basebackup:\n" % delay)
    with open(n1.yml, "a") as f:
        f.write(TAGS)
    b.ctl("reload", "it", "n1", "--force")
    wait_until(lambda: n1.try_sql("SHOW recovery_min_apply_delay") == [(delay,)], BOUND, "the delay applies")
    return n0, n1


def archive_segment(b, leader) -> None:
    b.insert(0)
    name = leader.sql("SELECT pg_walfile_name(pg_switch_wal())")[0][0]
    wait_until(lambda: leader.sql("SELECT last_archived_wal >= '%s' FROM pg_stat_archiver" % name) == [(True,)], BOUND, name + " is archived")


def test_its_slot_advances_while_it_reads_the_archive(backups):
    """After a lost connection PostgreSQL streams again only at the end of the archive, which such a replica never reaches."""
    b = backups()
    n0, n1 = start_delayed(b, "8s")
    # The slot is created again to clear its xmin, and then begins at the last checkpoint. A checkpoint during the test
    # would move it forward without any advance, and even past the replica.
    n0.sql("ALTER SYSTEM SET max_wal_size = '8GB'")
    n0.sql("SELECT pg_reload_conf()")
    wait_until(lambda: n0.sql("SHOW max_wal_size") == [("8GB",)], BOUND, "the new max_wal_size applies")
    n1.sql("ALTER SYSTEM SET hot_standby_feedback = on")
    n1.sql("SELECT pg_reload_conf()")
    holds_vacuum = "SELECT xmin IS NOT NULL FROM pg_replication_slots WHERE slot_name = 'n1'"
    wait_until(lambda: n0.sql(holds_vacuum) == [(True,)], BOUND, "the slot has an xmin")
    archive_segment(b, n0)
    n0.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_replication")
    slot = "SELECT restart_lsn - '0/0', active FROM pg_replication_slots WHERE slot_name = 'n1'"
    first = n0.sql(slot)[0][0]

    def advanced():
        archive_segment(b, n0)
        return any(lsn > first and not active for lsn, active in n0.sql(slot)) and n0.sql(holds_vacuum) == [(False,)]
    wait_until(advanced, BOUND, "the slot advances without a connection", 0.2)
    assert n0.sql(slot)[0][0] <= n1.sql("SELECT pg_last_wal_replay_lsn() - '0/0'")[0][0]


def test_nothing_waits_for_it_to_stream(backups):
    b = backups()
    n0, n1 = start_delayed(b, "1h")
    target = b.insert(1)
    archive_segment(b, n0)
    b.ctl("stop", "it", "n1", "--force")
    b.ctl("start", "it", "n1")
    uptime = "SELECT now() - pg_postmaster_start_time() > '30s'"
    wait_until(lambda: n1.sql(uptime) == [(True,)], BOUND, "the condition not_streaming would be due", 1)
    assert not n1.streams_from_somebody()
    status = json.loads(b.ctl("status", "--format", "json", status=None))
    assert [c["name"] for m in status["members"] for c in m["conditions"] if "stream" in c["name"]] == []
    assert "n1" not in status["health"]["reboot"]["text"]

    b.ctl("restore", "--to", target, "--force")
    b.ctl("restore", "--undo", "--force")
    assert n0.sql("SELECT v FROM probe ORDER BY v") == [(0,), (1,)] and not n1.streams_from_somebody()


def test_its_copies_stay_out_of_a_tablespace_that_it_does_not_know_yet(backups):
    b = backups(member=PlacedMember)
    n0, n1 = start_delayed(b, "1h")
    b.insert(1)
    # The tablespace is dropped again, so that the leader's own copy is not refused.
    n0.sql("CREATE TABLESPACE far LOCATION '%s'" % n0.tablespace)
    n0.sql("DROP TABLESPACE far")
    archive_segment(b, n0)
    archive_segment(b, n0)
    changed = os.stat(n0.tablespace).st_mtime_ns
    assert "a tablespace was created after backup" in b.ctl("backup", "verify", "--member", "n1", status=1)
    assert os.stat(n0.tablespace).st_mtime_ns == changed
    assert "failed_ms" not in (b.listed()["verification"] or {}), "the backup is not at fault"

    b.ctl("restore", "--to", b.insert(2), "--check")
    assert "a tablespace was created after backup" in n1.proc.text().split("pgregent-backup prepare")[-1]
