"""Broken states of a replica, each under both policies. Where a clone is allowed the replica streams again without a person. Where it
is not, it streams, or keeps its data and `pgregentctl list` says why it does not."""
import os
import shutil
import signal

import pytest

from failures.broken_replica import BOUND, major, rig, rigs  # noqa: F401
from basics.control_file import control
from basics.util import alive, wait_until

STATES = {}
REMOVED = r"n1: cannot catch up: n0 has removed WAL segment [0-9A-F]{24}.*; run pgregentctl reinit"


def damaged(what):
    return r"n1: data is damaged: .*%s.*; run pgregentctl reinit" % what


def state(listed=None, clones=0):
    """The function breaks the stopped replica and starts it. `listed`: only a clone helps, and this is shown where none is allowed.
    `clones`: base backups that need no permission."""
    def add(function):
        STATES[function.__name__] = (function, listed, clones)
    return add


def file_state(name, listed, change):
    def function(r):
        change(r)
        r.start()
    STATES[name] = (function, listed, 0)


def crash(r):
    """The node loses power while it streams."""
    r.start()
    r.streams()
    r.replica.node_off()


# ---- WAL ----

@state(REMOVED)
def wal_removed_and_slot_dropped(r):
    r.remove_wal()
    r.start()


@state(REMOVED)
def wal_removed_and_slot_invalidated(r):
    r.remove_wal(drop_slot=major() < 13)
    r.start()


@state(REMOVED)
def wal_removed_before_a_new_timeline(r):
    r.next_segment()
    r.stop(r.leader)
    r.start_leader()
    r.remove_wal()
    r.start()


@state(REMOVED)
def wal_removed_and_not_in_the_archive(r):
    r.remove_wal()
    r.configure(recovery_conf={"restore_command": r.restore_command})
    r.start()


@state()
def wal_removed_but_in_the_archive(r):
    r.archive()
    r.remove_wal()
    r.configure(recovery_conf={"restore_command": r.restore_command})
    r.start()


@state()
def slot_dropped(r):
    r.leader.sql("SELECT pg_drop_replication_slot('n1')")
    r.start()


@state()
def own_wal_deleted(r):
    r.remove("pg_wal/" + "[0-9A-F]" * 24)
    r.start()


@state(REMOVED)
def own_wal_deleted_and_removed_on_the_leader(r):
    r.remove("pg_wal/" + "[0-9A-F]" * 24)
    r.remove_wal()
    r.start()


@state()
def own_wal_overwritten(r):
    """Far from both ends of the timeline: there other bytes than the leader's count as divergence (X43)."""
    r.start()
    for statement in ("INSERT INTO t SELECT FROM generate_series(1, 50)", "CHECKPOINT", "INSERT INTO t SELECT FROM generate_series(1, 50)"):
        r.leader.sql(statement)
    r.catches_up()
    r.stop()
    segment_bytes = int(control(r.replica, "Bytes per WAL segment"))
    offset = int(control(r.replica, "Latest checkpoint's REDO location").split("/")[1], 16) % segment_bytes
    r.overwrite("pg_wal/" + control(r.replica, "Latest checkpoint's REDO WAL file"), offset)
    r.start()


@state(damaged("invalid pages"))
def wal_record_cannot_be_replayed(r):
    r.set_on_leader("full_page_writes", "off")
    r.start()
    r.leader.sql("CHECKPOINT")
    r.catches_up()
    r.stop()
    os.truncate(r.path(r.leader.sql("SELECT pg_relation_filepath('t')")[0][0]), 0)
    r.leader.sql("INSERT INTO t DEFAULT VALUES")
    r.set_on_leader("full_page_writes", "DEFAULT")
    r.start()


@state()
def restore_command_fails(r):
    r.switch("unreachable", True)
    r.configure(recovery_conf={"restore_command": r.restore_command})
    r.start()


@state()
def restore_command_hangs(r):
    r.switch("hang", True)
    r.configure(recovery_conf={"restore_command": r.restore_command})
    r.start()
    r.logs("restarting PostgreSQL without restore_command")
    r.streams()
    if major() >= 14:
        wait_until(lambda: r.replica.sql("SHOW restore_command") == [(r.restore_command,)], BOUND, "restore_command is back")


# ---- divergence and pg_rewind ----

@state()
def diverged(r):
    r.diverge()
    r.start()


@state(r"diverged.*reinit")
def diverged_and_rewind_is_off(r):
    r.diverge()
    r.configure(use_pg_rewind=False)
    r.start()


@state(r"(diverged|pg_rewind).*reinit")
def diverged_and_rewind_lacks_wal(r):
    r.diverge()
    r.remove("pg_wal/" + "[0-9A-F]" * 24)
    r.start()


@state(REMOVED)
def diverged_and_wal_removed_on_the_leader(r):
    r.diverge()
    r.remove_wal()
    r.start()


def rewinds(r, gate):
    r.diverge()
    r.replica.shut(gate)
    r.start()
    return r.replica.arrived(gate, BOUND)


@state()
def leader_absent_during_rewind(r):
    r.diverge()  # twice, so that the leader does not come back with the replica's timeline ID
    rewinds(r, "pg_rewind.before")
    r.stop(r.leader)
    r.replica.open("pg_rewind.before")
    r.logs("lost the connection to the leader during pg_rewind")
    r.start_leader()


@state()
def node_lost_before_rewind(r):
    rewinds(r, "pg_rewind.before")
    r.replica.hit("node", "pg_rewind.before")


@state()
def node_lost_after_rewind(r):
    rewinds(r, "pg_rewind.after")
    r.replica.hit("node", "pg_rewind.after")


@state()
def worker_killed_during_rewind(r):
    rewinds(r, "pg_rewind.before")
    r.replica.hit("worker", "pg_rewind.before")


@state(r"n1: .*pg_rewind.*pgregentctl reinit")
def rewind_interrupted_and_cannot_be_repeated(r):
    pid = rewinds(r, "pg_rewind.before")
    r.replica.node_off()
    wait_until(lambda: not alive(pid), BOUND, "pg_rewind has exited")
    r.replica.open("pg_rewind.before")
    r.remove("pg_wal/" + "[0-9A-F]" * 24)
    r.start()


# ---- base backups ----

@state(clones=1)
def data_directory_empty(r):
    r.remove("*")
    r.start()


@state(clones=1)
def data_directory_deleted_while_running(r):
    r.start()
    r.streams()
    os.rename(r.data, r.data + ".gone")
    r.logs("job started name=pg_basebackup")
    shutil.rmtree(r.data + ".gone")


@state(clones=2)
def node_lost_during_clone(r):
    r.remove("*")
    r.configure(basebackup=["no-sync", {"checkpoint": "fast"}, {"max-rate": "32k"}])
    r.start()
    wait_until(lambda: os.path.exists(r.path("backup_label")), BOUND, "the base backup has begun")
    r.replica.node_off()
    r.configure()
    r.start()


# ---- files ----

@state()
def power_lost(r):
    crash(r)
    r.start()


@state()
def postmaster_pid_names_another_process(r):
    crash(r)
    with open(r.path("postmaster.pid")) as f:
        lines = f.readlines()
    r.write("postmaster.pid", "".join(["%d\n" % os.getpid()] + lines[1:]))
    r.start()


@state()
def postmaster_killed(r):
    r.start()
    r.streams()
    pid = r.replica.postmaster()
    os.kill(pid, signal.SIGKILL)
    wait_until(lambda: r.replica.postmaster() not in (None, pid), BOUND, "a new postmaster")


@state(REMOVED)
def backup_label_left_over(r):
    """It names WAL that no member has any more."""
    redo, segment, checkpoint = (control(r.replica, "Latest checkpoint" + x) for x in ("'s REDO location", "'s REDO WAL file", " location"))
    r.start()
    r.streams()

    def removed():
        for _ in range(6):
            r.next_segment()
        r.leader.sql("CHECKPOINT")
        r.catches_up()
        r.replica.sql("CHECKPOINT")
        return not any(os.path.exists(m.dir + "/data/pg_wal/" + segment) for m in r.cluster.members)
    wait_until(removed, BOUND, "both members remove " + segment)
    r.stop()
    r.write("backup_label", "START WAL LOCATION: %s (file %s)\nCHECKPOINT LOCATION: %s\nBACKUP METHOD: streamed\n" % (redo, segment, checkpoint))
    r.start()


file_state("postmaster_pid_empty", None, lambda r: r.write("postmaster.pid", ""))
file_state("standby_signal_missing", None, lambda r: r.remove("standby.signal" if major() >= 12 else "recovery.conf"))
file_state("postgresql_conf_missing", None, lambda r: r.remove("postgresql.conf"))
file_state("pg_hba_conf_missing", None, lambda r: r.remove("pg_hba.conf"))
file_state("backup_label_invalid", damaged("backup_label"), lambda r: r.write("backup_label", "nonsense\n"))
file_state("pg_control_missing", damaged("pg_control is missing"), lambda r: r.remove("global/pg_control"))
file_state("pg_control_overwritten", damaged("pg_control is not valid"), lambda r: r.overwrite("global/pg_control", 32))
file_state("pg_control_zeroed", damaged("pg_control is not valid"), lambda r: r.write("global/pg_control", "\0" * 8192))
file_state("pg_version_missing", damaged("PG_VERSION"), lambda r: r.remove("PG_VERSION"))
file_state("pg_filenode_map_overwritten", damaged("pg_filenode.map"), lambda r: r.overwrite("global/pg_filenode.map", 8))
file_state("pg_filenode_map_missing", damaged("pg_filenode.map"), lambda r: r.remove("global/pg_filenode.map"))
file_state("databases_missing", damaged("base/"), lambda r: r.remove("base/*"))
file_state("pg_twophase_missing", damaged("pg_twophase"), lambda r: r.remove("pg_twophase"))
file_state("pg_wal_missing", damaged("pg_wal"), lambda r: r.remove("pg_wal"))
file_state("replication_origins_overwritten", damaged("replication checkpoint"),
           lambda r: r.write("pg_logical/replorigin_checkpoint", "nonsense"))


@pytest.mark.parametrize("name", STATES)
@pytest.mark.parametrize("rig", ["may_clone", "never"], indirect=True)
def test_broken_state(rig, name):  # noqa: F811
    function, listed, clones = STATES[name]
    function(rig)
    if listed is not None and not rig.may_clone:
        rig.listed(listed)
        rig.unhealthy()
        assert rig.clones() == 0 and os.path.exists(rig.path("global/1262"))
        rig.reinit()
    rig.streams()
    assert rig.replica.sql("SELECT to_regclass('lost')") == [(None,)]
    assert rig.clones() == (clones if listed is None else 1)
    wait_until(lambda: rig.problem() == "", BOUND, rig.problem, 0.1)
