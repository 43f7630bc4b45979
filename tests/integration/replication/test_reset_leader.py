"""pg_resetwal or damaged WAL takes commits from the leader, and keeps its timeline. The replica then has the only copy of them."""
import contextlib
import glob
import os
import re
import signal

import pytest

from failures.broken_replica import BOUND, rig, rigs  # noqa: F401
from basics.util import run_pg, wait_until

KEPT = "has lost WAL of its own"
SAVE = r"save them before pgregentctl reinit|Save the rows that only n1 has"
READ_FILES = "EXECUTE ON FUNCTION pg_read_binary_file(text, bigint, bigint, boolean)"
DENIALS = {"login": ("ALTER ROLE rewind_user NOLOGIN", "ALTER ROLE rewind_user LOGIN"),
           "privilege": (f"REVOKE {READ_FILES} FROM rewind_user", f"GRANT {READ_FILES} TO rewind_user")}


def reset_leader(r, segments):
    """The replica gets a row, which the leader then loses with its pg_wal. Returns the leader's new first segment."""
    data = r.leader.dir + "/data"
    pg_ctl = ["pg_ctl", "-D", data, "-w", "-t", str(BOUND), "-s"]
    r.ctl.ok("pause", "--wait")
    r.leader.sql("SELECT pg_switch_wal()")
    r.leader.sql("CHECKPOINT")
    for _ in range(segments):
        r.next_segment()
    r.leader.sql("INSERT INTO t VALUES (-1)")
    r.catches_up()
    run_pg(pg_ctl + ["stop", "-m", "immediate"])
    wait_until(lambda: "Leader" not in r.ctl.ok("list"), BOUND, "the leader key is released", 0.1)
    for path in glob.glob(data + "/pg_wal/" + "[0-9A-F]" * 24):
        os.unlink(path)
    run_pg(["pg_resetwal", "-f", data])
    first, = glob.glob(data + "/pg_wal/" + "[0-9A-F]" * 24)
    run_pg(pg_ctl + ["start", "-l", r.leader.dir + "/by-hand.log"])
    r.cluster.wait_leader(BOUND)
    r.ctl.ok("resume", "--wait")
    assert r.leader.sql("SELECT v FROM t WHERE v < 0") == []
    return first


def damage_leader(r):
    """PostgreSQL takes a damaged record for the end of its WAL, and goes on from there without an error. The replica is left stopped."""
    r.start()
    r.streams()
    data = r.leader.dir + "/data"
    r.leader.sql("CHECKPOINT")
    (segment, offset), = r.leader.sql("SELECT * FROM pg_walfile_name_offset(pg_current_wal_insert_lsn())")
    r.leader.sql("INSERT INTO t SELECT -1 FROM generate_series(1, 1000)")
    # The leader's later shutdown switches the segment, and must not get past the replica by that.
    for _ in range(4):
        r.next_segment()
    r.catches_up()
    r.stop()
    with open(f"{data}/pg_wal/{segment}", "r+b") as wal:
        wal.seek(offset + 2000)
        wal.write(b"\xff" * 100)
    # The postmaster then restarts by itself. The agent would notice the damage before a start of its own.
    os.kill(r.leader.sql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'walwriter'")[0][0], signal.SIGKILL)
    wait_until(lambda: r.leader.try_sql("SELECT count(*) FROM t WHERE v < 0") == [(0,)], BOUND, "the leader runs without the rows", 0.1)


def status(r):
    return " ".join(r.ctl.run("status").stdout.decode().split())


def keeps_its_data(r):
    wait_until(lambda: KEPT in r.log() or "irreversible step" in r.log(), BOUND, "a decision about the replica's data", 0.1)
    assert "irreversible step" not in r.log()


@pytest.mark.parametrize("segments", [0, 3], ids=["wal_removed", "diverged"])
def test_replica_keeps_what_a_reset_leader_lacks(rig, segments):  # noqa: F811
    rig.start()
    rig.streams()
    first = reset_leader(rig, segments)
    keeps_its_data(rig)
    wait_until(lambda: re.search(SAVE, status(rig)), BOUND, lambda: status(rig), 0.2)
    assert rig.replica.sql("SELECT v FROM t WHERE v < 0") == [(-1,)]
    # The segment that shows the reset does not stay on the leader.
    rig.stop()
    wait_until(lambda: rig.remove_wal() or not os.path.exists(first), BOUND, "the leader removes " + first)
    rig.seen = len(rig.replica.proc.text())
    rig.start()
    keeps_its_data(rig)
    rig.reinit()
    rig.streams()
    # A replica that was cloned after the reset is repaired as usual.
    rig.begin().remove_wal()
    rig.start()
    rig.streams()
    assert rig.clones() == 1


def test_replica_is_not_rewound_from_a_reset_leader(rig):  # noqa: F811
    """The leader begins a timeline before the end of the replica's WAL."""
    rig.start()
    rig.streams()
    reset_leader(rig, 3)
    keeps_its_data(rig)
    rig.stop()
    os.unlink(rig.path("pgregent.leader_reset"))
    rig.stop(rig.leader)
    rig.start_leader()
    rig.seen = len(rig.replica.proc.text())
    rig.start()
    keeps_its_data(rig)
    assert rig.leader.sql("SELECT pg_walfile_name(pg_current_wal_lsn()) > '00000002'") == [(True,)]
    wait_until(lambda: re.search(SAVE, status(rig)), BOUND, lambda: status(rig), 0.2)
    rig.reinit()
    rig.streams()


def test_replica_keeps_what_the_leaders_crash_recovery_could_not_read(rig):  # noqa: F811
    damage_leader(rig)
    rig.start()
    keeps_its_data(rig)
    # A promotion of the leader would make the replica look like one that only needs a rewind.
    rig.stop()
    rig.stop(rig.leader)
    rig.start_leader()
    rig.seen = len(rig.replica.proc.text())
    rig.start()
    keeps_its_data(rig)
    wait_until(lambda: re.search(SAVE, status(rig)), BOUND, lambda: status(rig), 0.2)
    rig.reinit()
    rig.streams()


# ---- The role of pg_rewind cannot read the leader's WAL. ----

@contextlib.contextmanager
def denied(r, what):
    r.leader.sql(DENIALS[what][0])
    yield
    r.leader.sql(DENIALS[what][1])


def starts_again(r):
    r.seen = len(r.replica.proc.text())
    r.start()


def waits_for_reinit(r):
    keeps_its_data(r)
    wait_until(lambda: re.search(SAVE, status(r)), BOUND, lambda: status(r), 0.2)
    r.reinit()
    r.streams()


@pytest.mark.parametrize("what, segments", [("login", 0), ("privilege", 0), ("login", 3)], ids=["login", "privilege", "login_diverged"])
def test_a_reset_is_noticed_with_the_replication_role(rig, what, segments):  # noqa: F811
    with denied(rig, what):
        rig.start()
        rig.streams()
        first = reset_leader(rig, segments)
        keeps_its_data(rig)
        assert rig.replica.sql("SELECT v FROM t WHERE v < 0") == [(-1,)]
        rig.stop()
        wait_until(lambda: rig.remove_wal() or not os.path.exists(first), BOUND, "the leader removes " + first)
        starts_again(rig)
        waits_for_reinit(rig)


@pytest.mark.parametrize("what", DENIALS)
def test_damage_before_a_promotion_is_noticed_with_the_replication_role(rig, what):  # noqa: F811
    with denied(rig, what):
        damage_leader(rig)
        rig.stop(rig.leader)
        rig.start_leader()
        starts_again(rig)
        waits_for_reinit(rig)


@pytest.mark.parametrize("what", DENIALS)
def test_the_replication_role_is_enough_for_an_automatic_reinit(rig, what):  # noqa: F811
    with denied(rig, what):
        rig.remove_wal()
        rig.start()
        rig.streams()
        assert rig.clones() == 1
        # Without pg_control, only the leader can tell the size of a segment.
        rig.begin().remove_wal()
        rig.remove("global/pg_control")
        rig.start()
        rig.streams()
        assert rig.clones() == 1 and KEPT not in rig.log()


@pytest.mark.parametrize("what", DENIALS)
def test_an_intact_leader_is_followed_across_timelines(rig, what):  # noqa: F811
    with denied(rig, what):
        for promotions in 1, 2:
            if promotions > 1:
                rig.begin()
            rig.leader.sql("INSERT INTO t DEFAULT VALUES")
            for _ in range(promotions):
                rig.stop(rig.leader)
                rig.start_leader()
            rig.start()
            rig.streams()
            rig.stop(rig.leader)
            rig.start_leader()
            rig.streams()
            assert "irreversible step" not in rig.log() and KEPT not in rig.log()


def test_a_diverged_member_is_cloned_without_the_privilege(rig):  # noqa: F811
    with denied(rig, "privilege"):
        rig.diverge()
        rig.stop(rig.leader)
        rig.start_leader()
        rig.start()
        rig.streams()
        assert rig.clones() == 1 and KEPT not in rig.log()


# ---- The marker cannot be written. ----

def test_a_reset_is_remembered_outside_of_the_data_directory(rig):  # noqa: F811
    os.symlink("/nonexistent/marker", rig.path("pgregent.leader_reset"))
    rig.start()
    rig.streams()
    first = reset_leader(rig, 0)
    keeps_its_data(rig)
    rig.stop()
    wait_until(lambda: rig.remove_wal() or not os.path.exists(first), BOUND, "the leader removes " + first)
    starts_again(rig)
    waits_for_reinit(rig)
    assert not os.path.exists(rig.data + ".leader_reset")
