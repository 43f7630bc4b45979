"""One member's storage loses or damages WAL that it had flushed. The others have every commit, and must keep it."""
import json
import os
import shutil
import signal
import subprocess

import psycopg2
import pytest

from basics.util import freeze, wait_until
from members.incidents import BOUND, CALM, Operator, aside, edit_file, power_off, reconfigure, settings, start, stop
from members.sync_key import wait_promise

# With archive_mode, crash recovery ends in the next segment, so the LSN of the damaged leader is the highest.
ARCHIVING = settings({"archive_mode": "on", "archive_command": "true"})
COUNT = "SELECT count(*) FROM t"
SEGMENT = 16 << 20


def three(make, mode, **more):
    c, _ = start(make, 3, synchronous_mode=mode, maximum_lag_on_failover=1 << 30, postgresql=ARCHIVING, **more)
    if mode == "quorum":
        wait_promise(c, ["n1", "n2"], 1)
    c.members[0].sql("CREATE TABLE t (i int)")
    c.members[0].sql("CHECKPOINT", timeout=BOUND)
    return c


def commit_rows(c, wait_for="replay"):
    """Returns the segment and the offset of a page within their WAL."""
    leader = c.members[0]
    (name, offset), = leader.sql("SELECT * FROM pg_walfile_name_offset(pg_current_wal_insert_lsn() + 20000)")
    leader.sql("INSERT INTO t SELECT generate_series(1, 1000)", timeout=BOUND)
    (end,), = leader.sql("SELECT pg_current_wal_flush_lsn()")
    for m in c.others(leader):
        wait_until(lambda m=m: m.try_sql(f"SELECT pg_last_wal_{wait_for}_lsn() >= '{end}'") == [(True,)], BOUND, "the standby has the rows")
    return name, offset - offset % 8192


def wait_recorded(c):
    (flushed,), = c.members[0].sql("SELECT pg_current_wal_flush_lsn() - '0/0'")
    wait_until(lambda: json.loads(c.store.get("status"))["optime"] >= flushed, BOUND, "/status has the LSN")


def overwrite(m, name, offset, data):
    with open(f"{m.dir}/data/pg_wal/{name}", "r+b") as f:
        f.seek(offset)
        f.write(data)


def read_page(m, name, offset):
    with open(f"{m.dir}/data/pg_wal/{name}", "rb") as f:
        f.seek(offset)
        return f.read(8192)


def cut_power_and_lose_rows(c, recorded):
    leader = c.members[0]
    if not recorded:
        freeze(leader.helper("worker"))
    name, offset = commit_rows(c)
    if recorded:
        wait_recorded(c)
    for m in c.members:
        m.kill_all()
    for m in c.members:
        power_off(m)
    overwrite(leader, name, offset, bytes(SEGMENT - offset))


@pytest.mark.parametrize("mode", ["quorum", False])
def test_a_standby_shows_that_the_last_leader_has_lost_wal(make, mode):
    c = three(make, mode)
    n0, n1, n2 = c.members
    cut_power_and_lose_rows(c, recorded=False)
    for m in (n0, n1, n2) if mode else (n1, n2, n0):
        m.start()
    leader = c.wait_leader(BOUND)
    assert leader is not n0 and leader.sql(COUNT) == [(1000,)]


@pytest.mark.parametrize("mode, promotion_s", [("quorum", 5), (False, 5), ("quorum", CALM["ttl"] + 5)])
def test_the_winner_does_not_stream_the_crash_recovery_over_its_wal(make, mode, promotion_s):
    """A standby streams from the beginning of its last segment, and keeps its old upstream until it is promoted."""
    c = three(make, mode, primary_outage_timeout=600)
    n0 = c.members[0]
    for m in c.others(n0):
        m.put("pre_promote", f"sleep {promotion_s}")
        m.sql("ALTER SYSTEM SET wal_retrieve_retry_interval = 100")
        m.sql("SELECT pg_reload_conf()")
    freeze(n0.helper("worker"))
    name, offset = commit_rows(c)
    commits = read_page(n0, name, offset)
    power_off(n0)
    overwrite(n0, name, offset, bytes(SEGMENT - offset))
    n0.start()
    leader = c.wait_leader(BOUND, but=n0)
    assert read_page(leader, "00000002" + name[8:], offset) == commits


def test_a_former_leader_that_runs_before_the_promotion_does_not_blame_the_new_one(make):
    """It is a standby by the time of its divergence check, but its crash recovery wrote the end of its WAL."""
    c, _ = start(make, 2, maximum_lag_on_failover=1 << 30, postgresql=settings(remove_data_directory_on_diverged_timelines=True))
    n0, n1 = c.members
    data = f"{n0.dir}/data"
    n0.sql("CREATE TABLE t (i int)")
    n0.sql("CHECKPOINT", timeout=BOUND)
    subprocess.run(["cp", "-a", data, data + ".snapshot"], check=True, timeout=BOUND)
    for _ in range(3):
        n0.sql("SELECT pg_switch_wal()")
        commit_rows(c)
    for m in (n1, n0):
        power_off(m)
    shutil.rmtree(data)
    os.rename(data + ".snapshot", data)
    edit_file(n0, "tags: {}", "tags: {nofailover: true}")
    n0.start()
    wait_until(lambda: n0.try_sql("SELECT pg_is_in_recovery()") == [(True,)], BOUND, "the former leader is a standby")
    n1.start()
    blame = "has lost WAL of its own"
    wait_until(lambda: n0.try_sql(COUNT) == [(3000,)] or blame in n0.proc.text(), BOUND, "the former leader gets the rows")
    assert blame not in n0.proc.text()


def test_status_shows_it_and_a_restart_does_not_forget_it(make):
    c = three(make, "quorum")
    n0, n1, n2 = c.members
    cut_power_and_lose_rows(c, recorded=True)
    for first in (True, False):
        seen = n0.proc.text().count("has lost WAL that it had flushed rule=X350") if not first else 0
        n0.start()
        wait_until(lambda seen=seen: n0.proc.text().count("has lost WAL that it had flushed rule=X350") > seen, BOUND, "n0 stays out of the race")
        if first:
            stop(n0)
    Operator(c, n0).finds("wal_written_by_hand", n0, "has lost WAL in a crash", "pgregentctl failover")
    for m in (n1, n2):
        m.start()
    assert c.wait_leader(BOUND, but=n0).sql(COUNT) == [(1000,)]


def test_a_standby_that_returns_after_the_promotion_keeps_its_history(make):
    """Streaming would overwrite its last segment, and a restart would then mix both histories."""
    c = three(make, False)
    n0, n1, _ = c.members
    cut_power_and_lose_rows(c, recorded=False)
    n0.start()
    assert c.wait_leader(BOUND) is n0 and n0.sql(COUNT) == [(0,)]
    streams = n1.proc.text().count("started streaming")
    op = Operator(c, n0)
    n1.start()
    op.finds("diverged", n1, "", "pgregentctl reinit")
    assert n1.sql(COUNT) == [(1000,)]
    stop(n1)
    op.gone("diverged")
    n1.start()
    op.finds("diverged", n1, "", "pgregentctl reinit")
    assert n1.proc.text().count("started streaming") == streams


def test_a_lone_leader_and_a_former_standby_swap_their_volumes(make):
    c, _ = start(make, 2, synchronous_mode="quorum", maximum_lag_on_failover=1 << 30)
    n0, n1 = c.members
    stop(n1)
    wait_promise(c, [], 0)
    n0.sql("CREATE TABLE t AS SELECT generate_series(1, 1000)")
    stop(n0)
    for old, new in ((n0.dir + "/data", n0.dir + "/aside"), (n1.dir + "/data", n0.dir + "/data"), (n0.dir + "/aside", n1.dir + "/data")):
        os.rename(old, new)
    n0.start()
    wait_until(lambda: "has lost WAL that it had flushed rule=X350" in n0.proc.text(), BOUND, "n0 stays out of the race")
    n1.start()
    wait_until(lambda: n1.try_sql(COUNT) == [(1000,)], BOUND, "n1 runs")
    op = Operator(c, n1)
    op.finds("no_leader", None, "", "pgregentctl failover")
    op.ok("failover", "it", "--candidate", "n1", "--force")
    assert c.wait_leader(BOUND) is n1
    wait_until(lambda: n0.try_sql(COUNT) == [(1000,)], BOUND, "n0 follows")


def test_a_crashed_primary_with_a_damaged_record_is_not_restarted_in_place(make):
    c = three(make, "quorum")
    n0 = c.members[0]
    name, offset = commit_rows(c)
    wait_recorded(c)
    overwrite(n0, name, offset + 1001, b"\xff\xfe\xfd")
    os.kill(n0.postmaster(), signal.SIGKILL)
    assert c.wait_leader(BOUND, but=n0).sql(COUNT) == [(1000,)]
    assert "the valid WAL ends at" in n0.proc.text()


@pytest.mark.parametrize("mode", ["quorum", False])
def test_a_standby_with_a_damaged_record_does_not_win_by_its_received_lsn(make, mode):
    c = three(make, mode)
    n0, damaged, sound = c.members
    reconfigure(damaged, "tags: {}", "tags: {failover_priority: 5}")
    wait_until(lambda: "failover_priority" in c.store.get("members/n1"), BOUND, "n1 has the priority")
    damaged.sql("SELECT pg_wal_replay_pause()")
    name, offset = commit_rows(c, "receive")
    overwrite(damaged, name, offset + 1001, b"\xff\xfe\xfd")
    power_off(n0)
    wait_until(lambda: "pg_wal is damaged" in damaged.proc.text(), BOUND, "n1 stays out of the race")
    assert c.wait_leader(BOUND, but=n0) is sound and sound.sql(COUNT) == [(1000,)]


def test_a_failover_inside_a_record_of_several_segments(make):
    """The other standby asks the new leader for a segment that lies ahead, and commits wait for that standby."""
    c = three(make, "quorum", synchronous_mode_strict=True)
    n0 = c.members[0]
    (begin,), = n0.sql("SELECT pg_current_wal_flush_lsn()")

    def write():
        with pytest.raises(psycopg2.Error):
            n0.sql("SELECT pg_logical_emit_message(true, 'x', repeat('x', 200000000))", timeout=BOUND)
    writer = aside(write)
    senders = [pid for (pid,) in n0.sql("SELECT pid FROM pg_stat_replication")]
    n0.sql("DO $$ BEGIN WHILE (SELECT min(flush_lsn) FROM pg_stat_replication) - '%s' < %d LOOP "
           "PERFORM pg_sleep(0.002), pg_stat_clear_snapshot(); END LOOP; END $$" % (begin, 2 * SEGMENT), timeout=BOUND)
    for pid in senders:
        os.kill(pid, signal.SIGSTOP)
    power_off(n0)
    writer.join(BOUND)
    leader = c.wait_leader(BOUND, but=n0)
    leader.sql("INSERT INTO t VALUES (1)", timeout=BOUND)
    other, = (m for m in c.others(leader) if m is not n0)
    wait_until(lambda: other.try_sql(COUNT) == [(1,)], BOUND, "the other standby follows")
