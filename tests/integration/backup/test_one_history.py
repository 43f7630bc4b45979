"""The archive takes only what was written with the leader key, and a standby takes only that from it."""
import os
import shutil
import signal

from basics.util import give_to_pg_user, wait_until
from features.archive_rig import archived, complete_segment, promote_by_hand, push, wait_archived
from features.backup_rig import BOUND, kill_node
from members.incidents import frozen, settings, stop

PATIENT = {"ttl": 30, "retry_timeout": 10}


def test_only_the_holder_of_the_leader_key_archives(backups):
    b = backups(**PATIENT).start()
    n0, n1 = b.c.members
    b.back_up()
    # A replica's copy of the segment that the leader is writing, as single-user mode would queue it.
    b.insert(1)
    b.wait_rows([1])
    current = n0.sql("SELECT pg_walfile_name(pg_current_wal_lsn())")[0][0]
    assert "not archiving " + current in push(n1, "pg_wal/" + current).stderr
    assert archived(b, current) == []

    # In maintenance mode no agent stops the server that is promoted by hand.
    b.ctl("pause", "--wait")
    promote_by_hand(n1)
    first = complete_segment(n1)
    wait_until(lambda: n1.sql("SELECT failed_count > 0 FROM pg_stat_archiver")[0][0], BOUND, "its archiver has tried")
    assert archived(b, "00000002") == []

    with frozen(b.c.store.proc.pid):
        os.kill(n0.helper("worker"), signal.SIGKILL)
        wait_archived(b, complete_segment(n0))

    # A switchover by hand: once the server has the key, none of its WAL is missing.
    os.kill(n0.postmaster(), signal.SIGINT)
    wait_until(lambda: b.c.store.get("leader") == "n1", BOUND, "n1 takes the key")
    last = complete_segment(n1)
    for name in ("00000002.history", first, last):
        wait_archived(b, name)


def test_a_former_primary_archives_its_backlog_up_to_the_switch_point(backups):
    b = backups(holds=True, postgresql=settings({"archive_timeout": "1h"})).start()
    n0, n1 = b.c.members
    b.back_up()
    b.hold("pgbackrest-archive-push")
    b.hold("maintain")
    backlog = complete_segment(n0)
    b.insert(1)
    b.wait_rows([1])
    shared = n0.sql("SELECT pg_walfile_name(pg_current_wal_lsn())")[0][0]
    kill_node(n0)
    shutil.rmtree(n0.run)
    os.mkdir(n0.run)
    give_to_pg_user(n0.run)
    wait_until(n1.is_primary, BOUND, "n1 takes over")
    b.release("pgbackrest-archive-push")
    b.insert(2)
    n0.start()
    b.wait_rows([1, 2])
    assert archived(b, backlog) == [backlog] and shared not in archived(b, "00000001")


def test_a_former_leader_starts_beside_a_later_timeline_of_the_archive(backups):
    """The DCS is as old as that member's data, as after --recover-store."""
    b = backups(postgresql=settings({"archive_timeout": "1h"})).start()
    n0, n1 = b.c.members
    b.back_up()
    b.insert(1)
    b.wait_rows([1])
    stop(n1)
    b.insert(2)
    n0.sql("CHECKPOINT")
    status = b.c.store.get("status")
    stop(n0)
    b.c.store.delete("status")
    n1.start()
    wait_until(n1.is_primary, BOUND, "n1 takes over")
    b.insert(3)
    wait_archived(b, complete_segment(n1))
    stop(n1)
    b.c.store.put("status", status)
    b.c.store.delete("history")

    n0.start()
    assert b.wait_rows([1, 2], [n0]) is n0
    assert complete_segment(n0).startswith("00000003"), "the ID of the archive's timeline is not taken again"
