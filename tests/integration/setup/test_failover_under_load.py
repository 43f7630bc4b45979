"""A cluster of pgregent init fails over while its standbys lag, and `status` says beforehand whether it would."""
import json
import time

import pytest

from namespaces.machines import create_application, insert, machines_on_bridge, three_commands, wait_ok
from basics.util import wait_until

pytestmark = pytest.mark.root
BOUND = 120
TABLE = "add table inet f; add chain inet f c { type filter hook input priority 0; }; add rule inet f c "


def health(machine):
    return json.loads(machine.run("pgregentctl", "status", "--format", "json").stdout or "{}").get("health", {})


def lags_mb(machine):
    """Of the quorum standbys, behind the leader's LSN in the DCS."""
    return [m["Receive Lag"] for m in json.loads(machine.ok("pgregentctl", "list", "-f", "json")) if m["Role"] == "Quorum Standby"]


def test_a_bulk_load_does_not_prevent_the_failover(work):
    with machines_on_bridge(work, 3) as machines:
        leader = three_commands(machines)
        others = [m for m in machines if m is not leader]
        leader.ok("pgregentctl", "edit-config", "--force", "-s", "ttl=20", "-s", "retry_timeout=8", "-s", "maximum_lag_on_failover=1048576")
        create_application(leader)
        wait_ok(leader)
        assert insert(machines, 1)
        for m in others:
            m.ok("nft", TABLE + f"ip saddr {leader.address} tcp sport 5432 limit rate over 100 kbytes/second drop")
        leader.sql("BEGIN; INSERT INTO t SELECT generate_series(2, 400000); ROLLBACK")
        wait_until(lambda: [lag > 8 for lag in lags_mb(leader)] == [True, True], BOUND, lambda: f"both standbys lag: {lags_mb(leader)}", 0.5)
        wait_until(lambda: health(others[0]).get("failover", {}).get("ok"), 10, lambda: f"a failover is promised: {health(others[0])}", 0.5)
        leader.power_off()
        wait_until(lambda: insert(others, 2), BOUND, "a standby takes over", 0.5)
        assert wait_until(lambda: [m.sql("SELECT sum(DISTINCT n) FROM t") for m in others] == ["3", "3"], BOUND, "both have both rows")


def test_standbys_that_cannot_reach_each_other_promise_no_failover(work):
    with machines_on_bridge(work, 3) as machines:
        leader = three_commands(machines)
        first, second = [m for m in machines if m is not leader]
        leader.ok("pgregentctl", "edit-config", "--force", "-s", "ttl=20", "-s", "retry_timeout=8")
        wait_ok(leader)

        def metric():
            return [line.split()[-1] for line in leader.ok("curl", "-sk", f"https://{leader.address}:8008/metrics").splitlines()
                    if line.startswith("pgregent_status_failover")]

        def reads(start):
            wait_until(lambda: health(leader)["failover"]["text"].startswith(start), 30, lambda: str(health(leader)), 0.5)
            return health(leader)
        first.ok("nft", TABLE + f"ip saddr {second.address} tcp dport 8008 reject with tcp reset")
        reads(f"unknown: the others would yield to {second.name}")
        second.ok("nft", TABLE + f"ip saddr {first.address} tcp dport 8008 drop")
        time.sleep(1.5)  # A response counts for a second. The next poll only times out after the status is printed.
        shown = json.loads(leader.run("pgregentctl", "status", "--format", "json").stdout)
        assert not [m["name"] for m in shown["members"] if m["forecast"] and m["forecast"]["ok"]]
        seen = reads("no: no replica can be promoted")
        assert "it would not get enough quorum votes" in seen["failover"]["text"]
        assert seen["may_fail"]["nodes"] == 0 and not seen["reboot"]["ok"]
        wait_until(lambda: metric() == ["0"], 30, "the metric agrees")
        assert f"{second.name}: cannot be promoted: it would not get enough quorum votes" in leader.ok("pgregentctl", "list")

        started = leader.sql("SELECT pg_postmaster_start_time()")
        refused = leader.run("pgregentctl", "switchover", "--candidate", first.name, "--force")
        assert refused.returncode == 1 and "quorum votes" in refused.stderr, refused.stderr
        assert leader.sql("SELECT pg_postmaster_start_time()") == started

        for m in (first, second):
            m.ok("nft", "delete table inet f")
        wait_until(lambda: metric() == ["1"], 30, "the standbys notice the cure by themselves")
        leader.ok("pgregentctl", "switchover", "--candidate", first.name, "--force")
