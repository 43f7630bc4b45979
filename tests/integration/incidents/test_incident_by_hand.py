"""A lagging standby is run in single-user mode after the leader is lost. Its own WAL wins nothing, and is not deleted unannounced."""
import json
import os
import re
import shutil
import subprocess

from basics.util import freeze, pg_bin, wait_until
from members.incidents import BOUND, Operator, power_off, settings, start, stop
from members.sync_key import wait_promise


def run_single_user(m, statement):
    os.unlink(m.dir + "/data/standby.signal")
    subprocess.run([pg_bin("postgres"), "--single", "-D", m.dir + "/data", "-c", "synchronous_standby_names=", "postgres"],
                   input=statement + "\n", text=True, check=True,
                   capture_output=True, timeout=BOUND)
    open(m.dir + "/data/standby.signal", "w").close()


def cut_off(leader, m):
    (sender,), = leader.sql("SELECT pid FROM pg_stat_replication WHERE application_name = '%s'" % m.name)
    freeze(sender)


def test_single_user_mode_is_remembered_across_restarts(make):
    c, _ = start(make, 3, synchronous_mode="quorum")
    n0, current, lagging = c.members
    wait_promise(c, ["n1", "n2"], 1)
    cut_off(n0, lagging)
    n0.sql("CREATE TABLE acknowledged (i int)")
    n0.kill_all()
    stop(lagging)
    run_single_user(lagging, "CREATE TABLE by_hand AS SELECT generate_series(1, 5000)")
    for first in (True, False):
        lagging.start()
        wait_until(lambda: lagging.try_sql("SELECT pg_is_in_recovery()") == [(True,)], BOUND, "n2 runs as a standby")
        if first:
            stop(lagging)
    power_off(n0)
    op = Operator(c, current)
    finding = op.finds("wal_written_by_hand", lagging, "outside of recovery", "commits that no other member has")
    wait_until(lambda: "its LSN does not show which commits it has rule=X255" in lagging.proc.text(), BOUND, "n2 stays out of the race")
    assert re.search(r"(?m)^Could lose: +unknown: n2 has run outside", op.run("status").stdout.decode())
    finding.run("pgregentctl failover it --candidate MEMBER", MEMBER="n1")
    assert c.wait_leader(BOUND, but=n0) is current
    diverged = op.finds("diverged", lagging, "cannot be rewound", "Save the rows")
    assert "job started name=pg_rewind" not in lagging.proc.text() and len(lagging.sql("TABLE by_hand")) == 5000
    diverged.run("pgregentctl reinit it n2")
    wait_until(lambda: lagging.streams_from_somebody() and lagging.try_sql("TABLE acknowledged") == [], BOUND, "n2 is cloned")
    op.gone("wal_written_by_hand")
    assert not os.path.exists(lagging.dir + "/data/pgregent.own_wal")


def test_the_last_leader_is_returned_to_a_snapshot(make):
    """With archive_mode, its crash recovery ends in the next segment, so its LSN is the highest."""
    c, _ = start(make, 3, synchronous_mode="quorum", maximum_lag_on_failover=1 << 30,
                 postgresql=settings({"archive_mode": "on", "archive_command": "true"}))
    n0, n1, n2 = c.members
    wait_promise(c, ["n1", "n2"], 1)
    n0.sql("CHECKPOINT")
    subprocess.run(["cp", "-a", n0.dir + "/data", n0.dir + "/snapshot"], check=True, timeout=BOUND)
    os.unlink(n0.dir + "/snapshot/postmaster.pid")
    n0.sql("CREATE TABLE acknowledged (i int)")
    for m in (n1, n2):
        m.kill_all()
        m.proc.wait(BOUND)
    stop(n0)
    shutil.rmtree(n0.dir + "/data")
    os.rename(n0.dir + "/snapshot", n0.dir + "/data")
    n0.start()
    wait_until(lambda: "has lost WAL that it had flushed rule=X350" in n0.proc.text(), BOUND, "n0 stays out of the race")
    for m in (n1, n2):
        m.start()
    assert c.wait_leader(BOUND, but=n0).sql("TABLE acknowledged") == []


def test_a_divergence_below_the_switch_point_is_named(make):
    """The standby already runs when the new leader appears, whose WAL would overwrite its own."""
    c, _ = start(make, 3, synchronous_mode="quorum")
    n0, current, lagging = c.members
    wait_promise(c, ["n1", "n2"], 1)
    cut_off(n0, lagging)
    n0.sql("CREATE TABLE acknowledged AS SELECT generate_series(1, 20000)")
    n0.kill_all()
    stop(lagging)
    run_single_user(lagging, "CREATE TABLE by_hand (i int)")
    lagging.start()
    wait_until(lambda: lagging.try_sql("SELECT pg_is_in_recovery()") == [(True,)], BOUND, "n2 runs as a standby")
    power_off(n0)
    assert c.wait_leader(BOUND, but=n0) is current
    Operator(c, current).finds("diverged", lagging, "cannot be rewound", "Save the rows that only n2 has")
    assert lagging.sql("TABLE by_hand") == []


def test_a_rewind_forgets_the_timeline_of_a_promotion_by_hand(make):
    """The next real timeline gets the same ID, and begins at another LSN."""
    c, _ = start(make, 2)
    n0, n1 = c.members
    n1.try_sql("SELECT pg_promote(false)")
    wait_until(lambda: "pg_rewind succeeded" in n1.proc.text() and n1.streams_from_somebody(), BOUND, "n1 is rewound")
    n0.sql("CREATE TABLE later AS SELECT generate_series(1, 1000)")
    op = Operator(c, n1)
    assert op.run("switchover", "--candidate", "n1", "--force").returncode == 0
    with open(n1.dir + "/data/pg_wal/00000002.history") as f:
        high, low = (int(part, 16) for part in f.read().split("\t")[1].split("/"))
    rows = wait_until(lambda: json.loads(op.run("history", "-f", "json").stdout), BOUND, "/history has the promotion")
    assert [row["LSN"] for row in rows] == [high << 32 | low]
