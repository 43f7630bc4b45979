"""pgregentctl restore brings back exactly the rows that were committed before the target, on all members."""
import datetime
import os
import subprocess
import time

import pytest

from features.backup_rig import BOUND, aside, kill_node, set_section
from members.cluster import WriteProbe
from members.incidents import edit_file, stop
from namespaces.mounts import SmallDisk
from features.pg_upgrade_rig import PlacedMember
from basics.util import ROOT, Process, as_pg_user, wait_until


def test_a_dropped_table_is_restored(backups):
    b = backups().start()
    b.insert(1)
    b.back_up()
    before = b.insert(2)
    b.c.leader().sql("DROP TABLE probe")
    out = b.ctl("restore", "--to", before, text="y\n")
    assert "WILL BE LOST" in out and "recovery stopping before commit" in out, out
    b.wait_rows([1, 2])
    for m in b.c.members:
        assert [name[:7] for name in aside(m)] == ["before-"]
    assert b.c.members[1].copies() == 1


def test_ten_points_across_three_failovers(backups):
    b = backups(n=3, synchronous_mode=True).start()
    c, points = b.c, []
    b.back_up()
    with WriteProbe(c) as writers:
        def mark(leader):
            count = len(writers.acks[leader.name])
            wait_until(lambda: len(writers.acks[leader.name]) > count + 5, BOUND, "commits on " + leader.name)
            points.append(leader.sql("SELECT clock_timestamp()::text")[0][0])

        for failover in range(3):
            old = c.leader()
            mark(old)
            if failover == 1:
                b.back_up()
            mark(old)
            wait_until(lambda: '"sync_standby":"n' in c.store.get("sync").replace(" ", ""), BOUND, "a synchronous standby")
            kill_node(old)
            # In the outage.
            points.append(datetime.datetime.now(datetime.timezone.utc).isoformat())
            c.store.delete("leader")
            c.store.delete("members/" + old.name)
            new = c.wait_leader(BOUND, but=old)
            old.start()
            c.wait_followed(new, BOUND)
        mark(c.leader())
        mark(c.leader())
    leader, last = c.leader(), points.pop()
    assert writers.missing_on(leader) == [] and writers.overlaps() == [] and len(points) == 10
    expected = {at: [v for v, in leader.sql("SELECT v FROM probe WHERE pg_xact_commit_timestamp(xmin) <= '%s'" % at)] for at in points + [last]}
    assert len({len(rows) for rows in expected.values()}) >= 8
    # Backwards and forwards, so that most targets lie on a timeline which an earlier restore has abandoned.
    for index in (7, 0, 9, 2, 5, 3, 8, 1, 6, 4):
        b.ctl("restore", "--to", points[index], "--force")
        b.wait_rows(expected[points[index]])
        b.insert(-index - 1)
        b.ctl("restore", "--finish", "--force")
    assert all(aside(m) == [] for m in c.members)


def lose_data_directories(b, part):
    for m in reversed(b.c.members):
        stop(m)
        subprocess.run(["rm", "-r", m.dir + "/data" + part], check=True)
    for m in b.c.members:
        m.start()
    wait_until(lambda: all(b.c.store.get("members/" + m.name) and m.status("/cluster")[0] == 200 for m in b.c.members), BOUND, "the members are back")


def test_targets_refusals_and_undo(backups):
    b = backups().start()
    n0, n1 = b.c.members
    early = b.insert(1)
    assert "nothing was changed" in b.ctl("restore", "--to", "latest", status=1)
    b.back_up()
    for target, why in ((early, "had ended before the target"), ("2999-01-01 00:00Z", "in the future"), ("FF/0", "past the archived WAL")):
        out = b.ctl("restore", "--to", target, status=1)
        assert why in out and "nothing was changed" in out, out
    assert "'10 minutes ago'" in b.ctl("restore", "--to", "teatime", status=2)
    assert "no restore that could be undone" in b.ctl("restore", "--undo", status=1)
    assert b.stored() == {}

    b.insert(2)
    lsn = n0.sql("SELECT pg_current_wal_lsn()::text")[0][0]
    local = n0.sql("SELECT (clock_timestamp() AT TIME ZONE 'Asia/Kolkata')::text")[0][0]
    b.insert(3)
    out = b.ctl("restore", "--to", local, text="n\n", status=1, TZ="Asia/Kolkata")
    assert "+05:30. The time had no offset" in out and "Nothing was changed" in out, out
    assert "The restore is possible" in b.ctl("restore", "--to", "latest", "--check")
    wait_until(lambda: aside(n0) == aside(n1) == [], BOUND, "the copies are removed")
    assert b.wait_rows([1, 2, 3]) is n0

    n0.sql("CREATE UNLOGGED TABLE scratch AS SELECT 1")
    assert "unlogged tables will be empty" in b.ctl("restore", "--to", lsn, "--force")
    b.wait_rows([1, 2])
    between = b.insert(4)
    b.operator.finds("restore_keeps_old_data", n1, "data.restore", "--finish")
    out = b.ctl("restore", "--undo", text="y\n")
    assert "WILL BE LOST" in out and "unlogged tables will be empty" in out, out
    assert b.wait_rows([1, 2, 3]).sql("SELECT * FROM scratch") == []
    b.insert(5)
    b.ctl("restore", "--to", "latest", "--force")
    b.wait_rows([1, 2, 3, 5])
    out = b.ctl("restore", "--to", between, text="y\n")
    assert "ends BEFORE THE TARGET (last completed transaction" in out.split("[y/N]")[0] and "was reached" not in out, out
    b.wait_rows([1, 2, 4])
    assert n1.copies() == 1 and "replaced by a restore" in b.ctl("backup", "list")

    # The restored cluster is an ordinary one.
    b.ctl("switchover", "--candidate", "n1", "--force")
    assert b.wait_rows([1, 2, 4]) is n1

    # The data of all members is gone, and the DCS is still there.
    b.back_up()
    lose_data_directories(b, "")
    b.ctl("restore", "--to", "latest", "--force")
    b.wait_rows([1, 2, 4])


def left_on_volumes(m):
    """pgregent.leader is no file of a restore: every member that has archived keeps it."""
    return [n for n in os.listdir(m.wal) + os.listdir(m.tablespace) if "pgregent" in n and n != "pgregent.leader"]


def test_tablespaces_and_wal_stay_on_their_volumes(backups):
    b = backups(member=PlacedMember)
    n0, n1 = b.c.members
    n0.start()
    wait_until(lambda: n0.is_primary() and b.c.store.get("initialize"), BOUND, "n0 leads")
    b.back_up()
    n0.sql("CREATE TABLESPACE far LOCATION '%s'" % n0.tablespace)
    n0.sql("CREATE TABLE probe(v bigint, who text) TABLESPACE far")
    b.start()
    assert "WAL replay would overwrite its files" in b.ctl("restore", "--to", b.insert(1), status=1)
    b.back_up()
    target = b.insert(2)
    b.insert(3)
    b.ctl("backup", "verify")
    for command, rows in ((("--to", target), [1, 2]), (("--undo",), [1, 2, 3])):
        b.ctl("restore", *command, "--force")
        b.wait_rows(rows)
        for m in (n0, n1):
            assert os.readlink(m.dir + "/data/pg_wal") == m.wal
            assert m.sql("SELECT pg_tablespace_location(oid) FROM pg_tablespace WHERE spcname = 'far'") == [(m.tablespace,)]
    b.ctl("restore", "--finish", "--force")
    assert n1.copies() == 1 and left_on_volumes(n0) + left_on_volumes(n1) == []
    b.wait_rows([1, 2, 3])


def test_volumes_that_have_outlived_the_data_directory(backups):
    b = backups(n=1, member=PlacedMember).start()
    n0, = b.c.members
    n0.sql("CREATE TABLESPACE far LOCATION '%s'" % n0.tablespace)
    n0.sql("ALTER TABLE probe SET TABLESPACE far")
    b.insert(1)
    b.back_up()
    lose_data_directories(b, "")
    b.ctl("restore", "--to", "latest", "--force")
    b.wait_rows([1])
    assert any("pgregent.before" in n for n in os.listdir(n0.tablespace))
    b.ctl("restore", "--finish", "--force")
    assert left_on_volumes(n0) == [] and aside(n0) == []
    b.wait_rows([1])


def archive_with(m, command):
    m.sql("ALTER SYSTEM SET archive_command = '%s'" % command if command else "ALTER SYSTEM RESET archive_command")
    m.sql("SELECT pg_reload_conf()")
    wait_until(lambda: (command or "pgbackrest") in m.sql("SHOW archive_command")[0][0], BOUND, "the command is in effect")


def archive_segment(b, value):
    leader = b.c.leader()
    b.insert(value)
    name = leader.sql("SELECT pg_walfile_name(pg_switch_wal())")[0][0]
    wait_until(lambda: leader.sql("SELECT last_archived_wal >= '%s' FROM pg_stat_archiver" % name) == [(True,)], BOUND, name + " is archived")
    return name


def lose_segment(b, value):
    """Archiving stays broken."""
    n0, = b.c.members
    archive_with(n0, "/bin/true")
    lost = archive_segment(b, value)
    os.unlink(n0.dir + "/data/pg_wal/" + lost)
    return lost


def unbroken_spans(b):
    return [span for span in b.listed()["recoverable"] if not span["before_gap"]]


def test_wal_that_the_archive_lacks_is_not_passed_over(backups):
    b = backups(n=1).start()
    n0, = b.c.members
    b.back_up()
    archive_segment(b, 1)
    lost = lose_segment(b, 2)
    archive_with(n0, "")
    archive_segment(b, 3)
    listed = b.listed()
    assert listed["missing"] == lost and unbroken_spans(b) == [] and "Nothing can be recovered up to now" in b.ctl("backup", "list"), listed
    assert "the archive lacks the WAL segment " + lost in b.ctl("restore", "--to", "latest", "--force", status=1)
    b.back_up()
    assert len(unbroken_spans(b)) == 1

    archive_segment(b, 4)
    lost = lose_segment(b, 5)
    b.insert(6)
    assert "WAL replay ended at segment " + lost in b.ctl("restore", "--to", "latest", "--force", status=1)
    b.wait_rows(range(1, 7))


def test_a_missing_segment_is_reported_and_makes_a_backup_due(backups):
    b = backups(n=1, section={"interval": "1d"}).start()
    n0, = b.c.members
    wait_until(lambda: "Recoverable from" in b.ctl("backup", "list", status=None), BOUND, "the first backup", 0.5)
    archive_segment(b, 1)
    lost = lose_segment(b, 2)
    archive_with(n0, "")
    archive_segment(b, 3)
    # A restart makes the primary read the repository before its ten minutes are over.
    assert n0.post_when_free("/restart", bound=BOUND)[0] == 200
    b.operator.recorded("archive_incomplete")
    assert "the WAL archive lacks " + lost in b.ctl("events")
    wait_until(lambda: len(b.listed()["backups"]) == 2, BOUND, "a second backup is taken by itself", 0.5)
    assert len(unbroken_spans(b)) == 1


def test_the_time_before_a_missing_segment_stays_recoverable(backups):
    b = backups(n=1).start()
    n0, = b.c.members
    b.back_up()
    b.insert(1)
    until = int(time.time()) + 2
    wait_until(lambda: time.time() > until, BOUND, "a whole second has passed since the backup")
    archive_segment(b, 2)
    lose_segment(b, 3)
    archive_with(n0, "")
    archive_segment(b, 4)
    b.back_up()
    before, after = b.listed()["recoverable"]
    assert before["before_gap"] and not after["before_gap"] and until <= before["to"] < after["from"]
    b.ctl("restore", "--to", datetime.datetime.fromtimestamp(before["to"], datetime.timezone.utc).isoformat(" "), "--force")
    b.wait_rows([1])


def test_latest_takes_the_wal_of_the_former_primary(backups):
    """No server runs, and the first member is not the one that has the unarchived commit."""
    b = backups().start()
    n0, n1 = b.c.members
    b.ctl("switchover", "--candidate", "n1", "--force")
    b.wait_rows([])
    b.back_up()
    stop(n0)
    archive_with(n1, "/bin/false")
    b.insert(1)
    kill_node(n1)
    b.c.store.delete("members/n1")
    b.c.store.delete("leader")
    for m in (n0, n1):
        os.unlink(m.dir + "/data/global/pg_filenode.map")
        m.start()
    wait_until(lambda: "phase restored" in b.ctl("restore", "--to", "latest", "--force", status=None), BOUND, "the restore succeeds", 1)
    assert b.wait_rows([1]) is n1


def test_latest_reads_pg_wal_without_pg_control(backups):
    b = backups(n=1).start()
    b.back_up()
    archive_with(b.c.members[0], "/bin/true")
    b.insert(1)
    lose_data_directories(b, "/global/pg_control")
    b.ctl("restore", "--to", "latest", "--force")
    b.wait_rows([1])


def test_a_member_with_priority_zero_does_not_lead_a_restore(backups):
    b = backups().start()
    n0, n1 = b.c.members
    b.back_up()
    target = b.insert(1)
    b.insert(2)
    b.ctl("backup", "now", "--type", "incr")  # It archives the WAL past the target.
    edit_file(n0, "tags: {}", "tags: {failover_priority: 0}")
    lose_data_directories(b, "")
    b.ctl("restore", "--to", target, "--force")
    assert b.wait_rows([1]) is n1


def test_members_that_cannot_take_part_refuse_the_restore(backups):
    released = ROOT + "/build/released/49ce6f8"
    if os.path.exists(released + ".unavailable"):
        pytest.skip("a restore with an earlier release IS NOT TESTED: this copy of the repository does not have it")
    b = backups().start()
    n0, n1 = b.c.members
    b.back_up()
    b.c.store.put("members/other", '{"api_url": "http://127.0.0.1:%d/patroni", "conn_url": "postgres://127.0.0.1:%d/postgres", '
                  '"state": "running", "role": "replica", "version": "4.1.4"}' % (n1.rest, n1.pg))
    wait_until(lambda: "other runs Patroni" in b.ctl("restore", "--to", "latest", "--check", status=None), BOUND, "the refusal", 0.5)
    b.c.store.delete("members/other")
    stop(n1)
    set_section(n1, None)
    env = dict(os.environ, RUNTIME_DIRECTORY=n1.run, HOME=n1.dir)
    n1.proc = Process([released + "/build/release/pgregent", n1.yml], n1.log, env=env, **as_pg_user())
    b.c.wait_followed(n0, BOUND)
    assert "n1: error: it runs Patroni or an older pgregent" in b.ctl("restore", "--to", "latest", "--force", status=1)
    assert b.stored().get("data_id", 0) == 0


@pytest.mark.root
def test_a_restore_needs_room(backups, work):
    b = backups(n=1)
    disk = SmallDisk(b.c.members[0].dir, 200 << 20)
    try:
        b.start().back_up()
        assert "no room for a second copy" in b.ctl("restore", "--to", "latest", "--force", status=1)
        assert b.stored() == {} and aside(b.c.members[0]) == []
    finally:
        stop(b.c.members[0])
        disk.close()


@pytest.mark.root
def test_wal_replay_does_not_fill_the_volume(backups):
    b = backups(n=1)
    n0, = b.c.members
    disk = SmallDisk(n0.dir, 900 << 20)
    try:
        b.start().back_up()
        n0.sql("CREATE TABLE wide(v int) WITH (fillfactor = 10); INSERT INTO wide SELECT generate_series(1, 1100000)")
        assert "stopped before the volume was full" in b.ctl("restore", "--to", b.insert(1), "--check", status=1)
        wait_until(lambda: aside(n0) == [], BOUND, "the copy is removed")
        b.insert(2)
        b.wait_rows([1, 2])
    finally:
        stop(n0)
        disk.close()
