"""Why there is no leader, why there was a failover, and why commits wait: answered by `pgregentctl why`, cured as its hint says."""
import json
import os
import signal

from members.incidents import BOUND, Operator, aside, edit_file, frozen, pid_of, power_off, reconfigure, start, stop
from basics.util import wait_until
from failures.wal_space import write_segment


def test_no_replica_may_take_over(make):
    c, op = start(make, 3, last_leader_timeout=0)
    n0, n1, n2 = c.members
    reconfigure(n1, "tags: {}", "tags: {nofailover: true}")
    wait_until(lambda: c.store.json("members/n1").get("tags"), BOUND, "n1 publishes its tag")
    stop(n2)
    assert write_segment(n0) and write_segment(n0)
    lsn = n0.sql("SELECT pg_current_wal_lsn() - '0/0'")[0][0]
    wait_until(lambda: c.store.json("status")["optime"] >= lsn, BOUND, "the leader publishes its LSN")
    power_off(n0)
    n2.start()

    op.at = n1
    op.finds("no_leader", None, "no leader", "pgregentctl failover it --candidate MEMBER")
    tag = op.finds("ineligible_nofailover", n1, "tag nofailover", "Remove that tag")
    lag = op.finds("ineligible_lag", n2, r"it is [\d.]+ MB behind .* maximum_lag_on_failover is 1(\.0)? MB", "accept the loss")
    assert op.run("status").returncode == 2
    lag.run("pgregentctl failover it --candidate n2")
    assert c.wait_leader(BOUND) is n2
    op.gone("no_leader", "ineligible_lag", "ineligible_nofailover")

    wait_until(n1.streams_from_somebody, BOUND, "n1 follows n2")
    power_off(n2)
    op.finds("ineligible_nofailover", n1, "tag nofailover", "Remove that tag", args=["n1"])
    edit_file(n1, "{nofailover: true}", "{}\nwatchdog: {mode: required, device: %s/no-watchdog}" % n1.dir)
    tag.run("pgregentctl reload it n1")
    op.gone("ineligible_nofailover")

    unusable = op.finds("watchdog_unusable", n1, "watchdog.mode is required", "set watchdog.mode to automatic")
    edit_file(n1, "mode: required", "mode: automatic")
    unusable.run("pgregentctl reload it n1")
    assert c.wait_leader(BOUND) is n1
    op.gone("no_leader", "watchdog_unusable")


def test_an_earlier_failover_and_a_refused_switchover(make):
    c, op = start(make, 3)
    n0, n1, n2 = c.members
    reconfigure(n2, "tags: {}", "tags: {nofailover: true}")
    wait_until(lambda: c.store.json("members/n2").get("tags"), BOUND, "n2 publishes its tag")
    power_off(n0)
    op.at = None
    op.reads("an earlier failover", r"^Last change of leader\n.*n1 was promoted at LSN \w+/\w+: failover: .*n0", "leader key of n0")
    op.reads("why n2 was not promoted", "^Failover: +n2: .*tag nofailover", "^Last leader race that it did not win\n.*was not promoted",
             args=["--member", "n2"])
    op.recorded("leader_changed", "leader_key_freed", "timeline_started", "member_left", "member_joined", "role_changed", "leader_race_lost")
    reconfigure(n2, "{nofailover: true}", "{}")
    op.reads("n2 may take over again", "^Failover: +yes, n2 would take over")

    op.at = n1
    wait_until(lambda: n1.try_sql("SELECT state FROM pg_stat_replication") == [("streaming",)], BOUND, "n2 streams from n1")
    with frozen(pid_of(n2, "walreceiver")):
        request = aside(op.run, "switchover", "--candidate", "n2", "--force")
        op.finds("switchover_waits", n1, "waits for its candidate", "Commits are still accepted")
        op.reads("a refused switchover", r"was refused: .*(candidate|n2)", "To do: +pgregentctl why MEMBER")
        request.join(BOUND)
    op.gone("switchover_waits")
    op.recorded("switchover_requested", "switchover_refused")

    op.finds("member_missing", None, "member n0 has left", "Start the agent on that node")
    op.reads("why n0 is gone", "^Member n0: it has no key in the DCS", "To do: +Start the agent on that node", args=["n0"])
    n0.start()
    op.all_clear()


def test_the_last_leader_is_missing(make):
    c, op = start(make, 2, last_leader_timeout=600, check_timeline=True)
    n0, n1 = c.members
    stop(n0)
    wait_until(lambda: c.leader() is n1 and n1.is_primary() and c.store.json("history"), BOUND, "n1 leads")
    n1.sql("INSERT INTO probe VALUES (1)")
    stop(n1)
    n0.start()
    timeline = op.finds("ineligible_timeline", n0, "it is on timeline 1, the cluster is on timeline 2", "Start a member that is on timeline 2")
    assert "nofailover" not in op.last
    timeline.run("pgregentctl edit-config it -s check_timeline=false")
    op.gone("ineligible_timeline")
    op.finds("waits_for_last_leader", n0, "waits for the last leader, n1", "Start n1. After last_leader_timeout (10 min")
    assert "looks eligible" not in op.last
    n1.start()
    op.all_clear()
    assert c.leader() is n1


def test_synchronous_replication_without_its_standby(make):
    c, op = start(make, 2, synchronous_mode=True, last_leader_timeout=0)
    n0, n1 = c.members
    wait_until(lambda: (c.store.json("sync") or {}).get("sync_standby") == "n1", BOUND, "n1 is synchronous")
    op.edit("-p", "synchronous_commit=local")
    level = op.finds("commits_not_synchronous", n0, "synchronous_commit is local", "can lose acknowledged commits")
    assert "no acknowledged commit" not in op.last
    level.run("pgregentctl edit-config it -p synchronous_commit=on")
    op.all_clear()

    op.edit("-s", "synchronous_mode_strict=true")
    stop(n1)
    wait_until(lambda: n0.sql("SHOW synchronous_standby_names") != [("",)] and not n0.sql("SELECT 1 FROM pg_stat_replication"), BOUND, "n0 is alone")
    strict = op.finds("strict_without_standby", n0, "commits wait, because synchronous_mode_strict is on", "Bring a replica back")
    commit = aside(n0.try_sql, "INSERT INTO probe VALUES (1)")
    assert "Writes:     no: " in op.last and op.run("status").returncode == 2
    strict.run("pgregentctl edit-config it -s synchronous_mode_strict=false")
    commit.join(BOUND)
    assert not commit.is_alive()
    op.gone("strict_without_standby")

    wait_until(lambda: not c.store.json("sync").get("sync_standby"), BOUND, "/sync names no standby")
    op.recorded("sync_standbys_changed", "config_changed")
    power_off(n0)
    n1.start()
    op.at = n1
    op.finds("ineligible_not_synchronous", n1, "those are on n0", "accept the loss").run("pgregentctl failover it --candidate n1")
    assert c.wait_leader(BOUND) is n1
    op.gone("ineligible_not_synchronous", "no_leader")


def test_a_promotion_that_does_not_finish(make):
    c, _ = start(make, 2, primary_outage_timeout=600)
    n0, n1 = c.members
    op = Operator(c, n1)
    n1.put("pre_promote", "while [ -e %s/pre_promote ]; do sleep 0.1; done" % n1.dir)
    power_off(n0)
    op.finds("promotion_unfinished", n1, "not promoted yet", "Check pre_promote")
    n1.remove("pre_promote")
    op.gone("promotion_unfinished")
    wait_until(lambda: json.loads(n1.status()[1]).get("role") == "primary", BOUND, "n1 is the primary")

    os.kill(n1.postmaster(), signal.SIGKILL)
    op.reads("a killed postmaster", "PostgreSQL exited without being told to: killed by signal 9", "To do: .*OOM killer")
    op.reads("the primary is back", "^Writes: +yes, on n1")


def test_a_replica_that_is_promoted_by_hand(make):
    c, op = start(make, 2)
    n1 = c.members[1]
    op.ok("pause", "--wait")
    n1.sql("SELECT pg_promote(false)")
    op.finds("second_primary", n1, "although n0 holds the leader key", "Stop all writes").run("pgregentctl resume it")
    op.gone("second_primary")
