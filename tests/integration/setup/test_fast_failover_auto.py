"""fast_failover: auto, at the timings that pgregent init ships."""
import base64
import contextlib
import json
import os
import signal
import socket
import time

import pytest

from basics.util import descendants, wait_until
from failures.paused_machine import pause_machine
from features.one_address import VIP, AddressLog, Application, holders, install_authorities, printed_string, wait_holder
from features.short_lease import granted_ttl, is_etcd_leader, short_lease_of, wait_short_lease
from features.stall_history import KEY, QUIET
from namespaces.machines import create_application, etcdctl, insert, leader_key, machines_on_bridge, wait_cluster, wait_voters

pytestmark = pytest.mark.root


@pytest.fixture
def machines(work):
    with machines_on_bridge(work, 3) as all_three:
        for m in all_three:
            install_authorities(m)
        yield all_three


def new_cluster(machines, *options):
    token = machines[0].init_cluster(*options)
    for m in machines[1:]:
        m.join(token)
    leader = wait_cluster(machines, "Quorum Standby")
    create_application(leader)
    wait_voters(leader, machines)
    return leader


def wait_length(leader, lease_ms):
    def in_effect():
        state = short_lease_of(leader)
        return state.get("lease_ms") == lease_ms and state["active"] and len(state["voters"]) == 2 and granted_ttl(leader) == 20
    wait_until(in_effect, 90, lambda: f"a short lease of {lease_ms} ms: {short_lease_of(leader)}", every=0.5)


def pass_quiet_time(leader):
    etcdctl(leader, "put", "/service/main/" + KEY, QUIET.text())
    wait_length(leader, QUIET.lease_ms)


def words(m, *command):
    return " ".join(m.run("pgregentctl", *command).stdout.split())


def assert_has_all_rows(leader, application):
    assert set(application.written) <= set(map(int, leader.sql("SELECT n FROM t").split()))


def test_a_lost_leader_is_replaced_by_the_vote_of_its_standbys(machines):
    leader = new_cluster(machines, "--vip", VIP)
    wait_length(leader, 3000)
    assert "left of 20 s; fast_failover after 3000 ms (auto), voted by" in words(leader, "status")
    others = [m for m in machines if m is not leader]
    with Application(printed_string(leader)) as application:
        application.wait_commit()
        leader.power_off()
        application.wait_commit()
    successor = wait_cluster(others, "Quorum Standby")
    assert "leader_key_revoked" in successor.ok("pgregentctl", "events", "--format", "json")
    assert_has_all_rows(successor, application)
    wait_short_lease(successor, 1)
    assert short_lease_of(successor)["lease_ms"] == 3000


def test_stalls_raise_the_length_and_cause_one_false_failover(machines):
    first = new_cluster(machines, "--vip", VIP)
    wait_length(first, 3000)
    key = leader_key(first)
    with Application(printed_string(first)) as application:
        application.wait_commit()

        def is_raised():
            """On a busy machine the signals take time, so the heartbeat may see too short a pause."""
            pause_machine(first, 1.9)
            application.wait_commit()
            return short_lease_of(first).get("lease_ms") == 5000
        wait_until(lambda: short_lease_of(first).get("lease_ms") == 5000 or is_raised(), 60, "a longer lease", every=3)
        wait_length(first, 5000)
        assert leader_key(first) == key and not application.errors
        assert f"a failover waits 5 s, because {first.name} heard no other member for" in words(machines[1], "why")

        pass_quiet_time(first)
        pause_machine(first, 3)
        wait_until(lambda: leader_key(first) != key, 60, "a false failover", every=0.5)
        second = wait_cluster(machines, "Quorum Standby")
        wait_length(second, 8000)
        assert "and its primary was fenced" in words(second, "why")
        key = leader_key(second)
        for _ in range(2):
            pause_machine(second, 5)
            wait_length(second, 8000)
        assert leader_key(second) == key
        application.wait_commit()
    assert_has_all_rows(second, application)

    for m in machines:
        m.power_off()
    for m in machines:
        m.reboot()
    # Until their leases expire, the old keys in the DCS still show the cluster as it was.
    wait_until(lambda: insert(machines, -1), 90, "a commit after the power cut", every=0.5)
    wait_length(wait_cluster(machines, "Quorum Standby"), 8000)


@contextlib.contextmanager
def frozen_etcd(machines):
    def is_etcd(pid):
        with contextlib.suppress(OSError), open(f"/proc/{pid}/comm") as name:
            return name.read() == "etcd\n"
    pids = [pid for m in machines for pid in descendants(m.agent.pid) if is_etcd(pid)]
    assert len(pids) == len(machines)
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        for pid in pids:
            os.kill(pid, signal.SIGCONT)


def vip_key(m):
    return json.loads(base64.b64decode(etcdctl(m, "get", "/service/main/vip")["kvs"][0]["value"]))


def test_a_stall_of_etcd_costs_nothing_and_a_lost_holder_no_lease(machines):
    """The address is on a replica, as after any switchover with the pooler."""
    log = AddressLog()
    for m in machines:
        log.watch(m)
    holder = new_cluster(machines, "--vip", VIP, "--pooler")
    wait_holder(machines, holder)
    holder.ok("pgregentctl", "switchover", "--force", "--candidate", machines[1].name)
    leader = wait_cluster(machines, "Quorum Standby")
    assert leader is machines[1]
    pass_quiet_time(leader)
    key = leader_key(leader)
    with Application(printed_string(leader)) as application:
        for stalled in (lambda: machines, lambda: [m for m in machines if is_etcd_leader(m)]):
            wait_until(lambda: vip_key(leader).get("watched_ms") == 1500, 60, "the holder's promise", every=0.5)
            spans = len(log.spans)
            with frozen_etcd(stalled()):
                ends = time.monotonic() + 10
                while time.monotonic() < ends:
                    application.wait_commit(5)
            wait_length(leader, 1500)
            assert leader_key(leader) == key and holders(machines) == [holder] and len(log.spans) == spans
        assert not application.errors

        written = wait_until(lambda: (found := vip_key(leader)).get("watched_ms") and found, 60, "the holder's promise", every=0.5)
        assert written["lease_ms"] > 15000
        holder.power_off()
        wait_holder(machines, leader, bound=12)
        application.wait_commit()
    assert not log.overlaps()
    assert_has_all_rows(leader, application)


def test_where_udp_is_blocked_the_cluster_has_its_ttl_and_says_why(machines):
    def rule(m, verb):
        m.ok("ip", "rule", verb, "pref", "10", "ipproto", socket.IPPROTO_UDP, "dport", "8008", "blackhole")
    leader = new_cluster(machines)
    wait_length(leader, 3000)
    key = leader_key(leader)
    rule(leader, "add")
    wait_until(lambda: granted_ttl(leader) == 8, 60, "the lease has the length of ttl", every=0.5)
    wait_until(lambda: "would wait up to 8 s: no other member answers steadily on the UDP port" in words(leader, "why"), 60,
               lambda: words(leader, "why"), every=0.5)
    rule(leader, "del")
    wait_short_lease(leader, 2)
    assert leader_key(leader) == key

    leader.ok("pgregentctl", "edit-config", "--force", "--set", "fast_failover=null")
    wait_until(lambda: granted_ttl(leader) == 8, 60, "the lease has the length of ttl", every=0.5)
    assert "--set fast_failover=auto" in words(leader, "doctor")
    leader.ok("pgregentctl", "edit-config", "--force", "--set", "fast_failover=off")
    wait_until(lambda: "fast_failover" not in words(leader, "doctor"), 30, lambda: words(leader, "doctor"), every=0.5)
