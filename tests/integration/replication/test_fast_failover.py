"""fast_failover on a cluster with its own etcd. The DCS lease is 300 s long, so only the short lease can explain a failover."""
import json
import os
import re
import signal
import socket

import pytest

from basics.util import wait_until
from members.cluster import WriteProbe
from members.incidents import BOUND, frozen, reconfigure, start

# A lease that outlasts the stalls of a busy machine.
LEASE = {"ttl": 300, "fast_failover": "8s", "synchronous_mode": "quorum"}


def describe(m):
    status, body = m.status("/pgregent/status")
    members = json.loads(body)["members"] if status == 200 else []
    return next((row.get("fast_failover") for row in members if row["name"] == m.name), None) or {}


def wait_armed(leader, voters):
    def armed():
        state = describe(leader)
        return state.get("active") and state["voters"] == [m.name for m in voters]
    wait_until(armed, 2 * BOUND, lambda: f"the short lease: {describe(leader)}", 0.3)


def logged(m):
    with open(m.log, errors="replace") as f:
        return f.read()


def epochs(m):
    return re.findall(r"short lease begins .* epoch=(\d+)", logged(m))


def armed_cluster(make, n=3):
    c, op = start(make, n, **LEASE)
    if c.store.kind not in ("etcd3", "raft"):
        op.finds("fast_failover_suspended", c.leader(), "it needs etcd's v3 API", "docs/reference/fast-failover.md")
        pytest.skip("the DCS has no short lease, and status says so")
    leader = c.leader()
    wait_armed(leader, c.others(leader))
    return c, op, leader


def test_a_leader_that_is_cut_off_is_fenced_before_another_is_promoted(make):
    """Without its worker and its heartbeat, the leader can neither renew the short lease nor disarm."""
    c, op, leader = armed_cluster(make)
    assert re.search(r"fast_failover after 8000 ms, voted by n\d and n\d", " ".join(op.ok("status").split()))
    with WriteProbe(c) as probe:
        probe.first_ack()
        with frozen(leader.helper("worker")), frozen(leader.helper("heartbeat")):
            successor = c.wait_leader(40, but=leader)
            wait_until(lambda: probe.acks[successor.name], BOUND, "the new leader commits")
        assert "the short lease is expiring" in logged(leader)
        c.wait_followed(successor, BOUND)
    assert not probe.overlaps() and not probe.missing_on(successor)
    op.recorded("leader_key_revoked")
    wait_armed(successor, c.others(successor))


def test_the_dead_man_enforces_the_short_lease(make):
    c, _, leader = armed_cluster(make, 2)
    with WriteProbe(c) as probe:
        probe.first_ack()
        with frozen(leader.helper("worker")), frozen(leader.helper("heartbeat")), frozen(leader.proc.pid):
            successor = c.wait_leader(40, but=leader)
            wait_until(lambda: probe.acks[successor.name], BOUND, "the new leader commits")
            assert leader.try_sql("SELECT 1") is None
    assert not probe.overlaps()


def test_no_single_helper_and_no_upgrade_causes_a_failover(make):
    c, op, leader = armed_cluster(make)
    postmaster, voters = leader.postmaster(), c.others(leader)

    def survives(action, arms_again):
        before = epochs(leader)
        action()
        wait_until(lambda: epochs(leader) != before or not arms_again, BOUND, "the leader has armed again")
        wait_armed(leader, voters)
        assert leader.postmaster() == postmaster and leader.is_primary()
    for helper in ("deadman", "files", "api", "worker", "heartbeat"):
        survives(lambda: os.kill(leader.helper(helper), signal.SIGKILL), helper in ("worker", "heartbeat"))
    survives(lambda: os.kill(voters[0].helper("heartbeat"), signal.SIGKILL), True)
    survives(lambda: os.kill(voters[1].helper("heartbeat"), signal.SIGSTOP), True)
    survives(lambda: op.ok("upgrade"), True)
    with frozen(leader.helper("heartbeat")):
        op.recorded("short_lease_ungranted")
    op.finds("fast_failover_suspended", leader, "recently not renewed in time", "by itself")
    assert leader.postmaster() == postmaster and "FENCE" not in logged(leader)


def test_it_says_why_it_is_not_in_effect(make):
    c, op, leader = armed_cluster(make, 2)
    (standby,) = c.others(leader)
    for setting, value, before, reason in (("pause", "true", "false", "maintenance mode"), ("failsafe_mode", "true", "false", "failsafe_mode is on"),
                                           ("synchronous_mode", "false", "quorum", "asynchronous")):
        op.edit("--set", f"{setting}={value}")
        op.finds("fast_failover_suspended", leader, reason, "docs/reference/fast-failover.md")
        op.edit("--set", f"{setting}={before}")
    wait_armed(leader, [standby])

    refused = op.run("edit-config", "--force", "--set", "fast_failover=1500")
    assert refused.returncode != 0 and b"a duration from 1s to 10s" in refused.stdout + refused.stderr
    op.edit("--set", "fast_failover=off")
    wait_until(lambda: not leader.helper("heartbeat") and not standby.helper("heartbeat"), BOUND, "the heartbeat processes have exited")
    with socket.socket(type=socket.SOCK_DGRAM) as other_program:
        other_program.bind(("127.0.0.1", standby.rest))
        op.edit("--set", "fast_failover=8s")
        op.finds("heartbeat_port_fails", standby, "Address already in use", "End the other program")
        op.finds("fast_failover_suspended", leader, f"{standby.name} has no heartbeat", "by itself")
    wait_armed(leader, [standby])

    reconfigure(standby, f"connect_address: 127.0.0.1:{standby.rest}", f"connect_address: localhost:{standby.rest}")
    wait_until(lambda: "localhost" in c.store.get("members/" + standby.name), BOUND, "the standby has a host name")
    before = epochs(leader)
    os.kill(leader.helper("heartbeat"), signal.SIGKILL)
    wait_until(lambda: epochs(leader) != before, BOUND, "the leader has armed again")


def test_observing_counts_interruptions_and_doctor_recommends_a_value(make):
    c, op = start(make, 2, fast_failover="observe")
    leader = c.leader()
    wait_until(lambda: describe(leader).get("observed_ms"), BOUND, "the standby answers", 0.3)
    with frozen(c.others(leader)[0].helper("heartbeat")), socket.socket(type=socket.SOCK_DGRAM) as stranger:
        for size in range(200):
            stranger.sendto(b"pgh\1" + bytes(size), ("127.0.0.1", leader.rest))
        leader.sql("SELECT pg_sleep(1.3)")
    wait_until(lambda: describe(leader)["expiries"][1]["count"] > 0, BOUND, lambda: f"an expiry of 1.5 s: {describe(leader)}", 0.3)
    assert not describe(leader)["active"] and not epochs(leader)
    said = " ".join(op.run("doctor").stdout.decode().split())
    assert re.search(r"[1-9]\d* times with 1500ms.*(recommended value is (3|5|10)000ms|leave fast_failover off)", said), said
