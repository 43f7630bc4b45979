"""The virtual IP is where clients are served, and on one machine only, in clusters of pgregent init."""
import base64
import json
import os
import subprocess
import time

import pytest

from basics.util import BUILD, wait_until
from failures.paused_machine import pause_machine
from features.one_address import (VIP, AddressLog, Application, break_pooler, holders, install_authorities, kill_program, lifetime_s, printed_string,
                                  switch_over, wait_holder, wait_other_holder, wait_renewal)
from features.short_lease import is_etcd_leader, wait_short_lease
from members.released import BUILT, install, require_release
from namespaces.machines import CONFIG, create_application, etcdctl, machines_on_bridge, wait_cluster
from namespaces.own_network import ip

pytestmark = pytest.mark.root
FRONT_VIP = "10.79.0.100"
BOUND = 120
RELEASE = "3bb1fa84"


@pytest.fixture
def machines(work):
    with machines_on_bridge(work, 3) as all_three:
        for m in all_three:
            install_authorities(m)
        yield all_three


def start_cluster(machines, ttl, *options):
    token = machines[0].init_cluster(*options)
    wait_cluster(machines[:1])
    machines[0].ok("pgregentctl", "edit-config", "--force", "--set", f"ttl={ttl}", "--set", "retry_timeout=8", "--set", "primary_outage_timeout=20")
    for m in machines[1:]:
        m.join(token)
    leader = wait_cluster(machines, "Quorum Standby", bound=2 * BOUND)
    create_application(leader)
    return leader


def status(m):
    return json.loads(m.run("pgregentctl", "status", "--format", "json").stdout)


def conditions(m):
    return {(c["name"], c["member"]): c["message"] for c in status(m)["conditions"]}


def wait_writes(m, text):
    wait_until(lambda: text in " ".join(m.run("pgregentctl", "status").stdout.split()), BOUND, lambda: m.run("pgregentctl", "status").stdout, every=1)


def test_the_address_moves_to_a_pooler_that_serves(machines):
    log, (first, second, _) = AddressLog(), machines
    for m in (first, second):
        log.watch(m)
    token = first.init_cluster("--vip", VIP, "--pooler")
    wait_cluster([first])
    first.ok("pgregentctl", "edit-config", "--force", "--set", "ttl=15", "--set", "loop_wait=5", "--set", "retry_timeout=5")
    second.join(token)
    create_application(wait_cluster([first, second]))
    with Application(printed_string(first)) as app:
        wait_holder(machines, first)
        app.wait_commit()
        break_pooler(first)
        wait_holder(machines, second)
        app.wait_commit()
    assert log.overlaps() == []


def test_etcd_is_led_by_the_node_without_the_primary_and_the_address(machines):
    holder = start_cluster(machines, 20, "--vip", VIP, "--pooler")
    wait_holder(machines, holder, bound=BOUND)
    primary, third = (m for m in machines if m is not holder)
    switch_over(machines, primary)
    holder_id = etcdctl(holder, "endpoint", "status")[0]["Status"]["header"]["member_id"]
    wait_until(lambda: is_etcd_leader(third), 150, "the third node leads etcd", every=1)
    etcdctl(third, "move-leader", f"{holder_id:x}")
    wait_until(lambda: "because this node has the virtual IP" in holder.logged() and is_etcd_leader(third), 150, "the holder hands over", every=1)
    assert holders(machines) == [holder]


def test_members_of_the_last_release_share_the_lease(machines):
    require_release(RELEASE)
    log, (old, second, third) = AddressLog(), machines
    for m in machines:
        log.watch(m)
    programs = old.disk + "/var/lib/programs"
    os.mkdir(programs)
    install(f"{BUILT}/{RELEASE}/build/release", programs)
    old.env["PATH"] = "/var/lib/programs:" + old.env["PATH"]
    with Application(printed_string(start_cluster(machines, 20, "--vip", VIP, "--pooler", "--fast-failover", "8s"))) as app:
        wait_holder(machines, old, bound=BOUND)
        switch_over(machines, second)
        old.power_off()
        wait_holder(machines, second, bound=BOUND)
        old.power_on()
        log.watch(old)
        old.start("pgregent", CONFIG)

        # The leader of 0.3.0 waits for the lease of a replica that has made a promise.
        switch_over(machines, old)
        app.wait_commit(BOUND)
        second.power_off()
        wait_holder(machines, old, bound=BOUND)
        app.wait_commit(BOUND)

        spans = len(log.spans)
        install(BUILD, programs)
        old.ok("pgregentctl", "upgrade")
        break_pooler(old)
        wait_holder(machines, third, bound=BOUND)
        app.wait_commit(BOUND)
    assert log.overlaps() == [] and len(log.spans) == spans + 1


def test_a_leader_on_a_dead_link_gives_way_to_the_member_that_has_one(machines):
    ip("link", "add", "name", "front", "type", "bridge")
    ip("address", "add", "10.79.0.254/24", "dev", "front")
    ip("link", "set", "dev", "front", "up")
    for m in machines:
        ip("link", "add", "name", f"front{m.number}", "type", "veth", "peer", "name", "eth1", "netns", m.init)
        ip("link", "set", "dev", f"front{m.number}", "master", "front", "up")
        m.ok("sh", "-c", f"ip address add 10.79.0.{m.number}/24 dev eth1; ip link set eth1 up")
    leader = start_cluster(machines, 30, "--address", machines[0].address, "--vip", FRONT_VIP)
    unplugged, able = (m for m in machines if m is not leader)
    with Application(printed_string(leader, "--timeout", "8")) as app:
        app.wait_commit(BOUND)
        wait_writes(able, "Writes: yes")

        # The link has a carrier and leads nowhere, which only a session from another member shows.
        ip("link", "set", "dev", f"front{leader.number}", "nomaster")
        wait_until(lambda: ("cannot_reach_vip", able.name) in conditions(able), BOUND, lambda: conditions(able), every=1)
        wait_writes(able, "Writes: not for all clients")
        ip("link", "set", "dev", f"front{leader.number}", "master", "front")
        wait_writes(able, "Writes: yes")

        for m in (unplugged, leader):
            ip("link", "set", "dev", f"front{m.number}", "down")
            wait_until(lambda: "eth1 has no carrier" in conditions(able).get(("vip_fails", m.name), ""), BOUND, lambda: conditions(able), every=1)
        wait_holder(machines, able, FRONT_VIP, BOUND)
        app.wait_commit(BOUND)
    assert "rule=X275" in leader.logged() and wait_cluster(machines, "Quorum Standby", BOUND) is able
    assert set(app.written) <= set(map(int, able.sql("SELECT n FROM t").split()))


def test_the_address_leaves_a_dead_pooler_and_then_a_lost_replica(machines):
    """The lease of the address lasts for about a minute here, so only the replica's promise lets it move in time."""
    log = AddressLog()
    for m in machines:
        log.watch(m)
    leader = start_cluster(machines, 60, "--vip", VIP, "--pooler", "--fast-failover", "8s")
    with Application(printed_string(leader, "--timeout", "8")) as app:
        wait_holder(machines, leader, bound=BOUND)
        app.wait_commit(BOUND)
        break_pooler(leader)
        replica = wait_other_holder(machines, leader)
        app.wait_commit(BOUND)

        wait_short_lease(leader, 2)
        lost = time.time()
        replica.power_off()
        (last,) = (m for m in machines if m not in (leader, replica))
        wait_holder(machines, last, bound=BOUND)
        assert log.spans[-1][1] - lost < 35
        assert "Writes:     yes" not in last.run("pgregentctl", "status").stdout
        app.wait_commit(BOUND)
    assert log.overlaps() == []


def test_a_new_worker_removes_an_address_that_is_not_its_own(machines):
    leader = start_cluster(machines, 60, "--vip", VIP, "--fast-failover", "8s")
    wait_holder(machines, leader, bound=BOUND)

    # A replica has the address as pgregent-vip leaves it, and has misled the client.
    replica = next(m for m in machines if m is not leader)
    replica.ok("ip", "address", "add", VIP + "/32", "dev", "eth0", "valid_lft", "600", "preferred_lft", "0")
    ip("neighbour", "replace", VIP, "dev", "switch", "lladdr", f"02:78:00:00:00:{replica.number:02x}", "nud", "stale")
    replica.ok("pkill", "-KILL", "-x", "pgregent-worker")
    wait_holder(machines, leader, bound=BOUND)
    wait_until(lambda: f"02:78:00:00:00:{leader.number:02x}" in neighbour(), 20, neighbour)

    # The leader is cut off, so its new worker cannot read the DCS.
    wait_short_lease(leader, 2)
    ip("link", "set", "dev", leader.name, "nomaster")
    leader.ok("pkill", "-KILL", "-x", "pgregent-worker")
    wait_until(lambda: leader not in holders(machines), 30, "the fenced leader removes the address", every=0.2)
    wait_other_holder(machines, leader)


def test_the_address_of_a_frozen_agent_ends_before_its_short_lease(machines):
    leader = start_cluster(machines, 20, "--vip", VIP, "--fast-failover", "8s")
    wait_holder(machines, leader, bound=BOUND)

    def wait_short_lifetime():
        wait_short_lease(leader, 2)
        wait_until(lambda: wait_renewal(leader) <= 5, BOUND, lambda: f"a short lifetime: {lifetime_s(leader)}")
    for program in ("pgregent-worker", "pgregent-vip"):
        wait_short_lifetime()
        kill_program(leader, program)
    wait_short_lifetime()
    assert "has disappeared" not in leader.logged() and leader.logged().count("event=vip_added") == 1

    def reports_loss():
        """An order of the worker may come before the next renewal, and adds the address without that report."""
        leader.ok("ip", "address", "delete", VIP + "/32", "dev", "eth0")
        wait_until(lambda: lifetime_s(leader), 20, "the address is added again", every=0.2)
        return "the virtual IP has disappeared" in leader.logged()
    wait_until(reports_loss, BOUND, "a renewal misses the address")

    # The lease of the address lasts much longer than the short lease, and the frozen machine's kernel answers ARP.
    wait_short_lifetime()
    pause_machine(leader, 15)
    wait_other_holder(machines, leader)
    assert not any("the address is in use" in m.logged() for m in machines)


def test_a_new_worker_without_the_dcs_demotes_and_gets_the_address_back(machines):
    leader = start_cluster(machines, 20, "--vip", VIP, "--fast-failover", "off")
    wait_holder(machines, leader, bound=BOUND)

    def ask(path):
        return leader.run("curl", "-sk", f"https://{leader.address}:8008{path}").stdout

    def holder_id():
        return json.loads(base64.b64decode(etcdctl(leader, "get", "/service/main/vip")["kvs"][0]["value"]))["id"]
    before = holder_id()
    for m in machines:
        m.ok("nft", "add table inet test; add chain inet test input { type filter hook input priority 0; }; "
                    + "".join(f"add rule inet test input iifname eth0 tcp {end} {{ 2222, 2322, 2422 }} drop; " for end in ("sport", "dport")))
    kill_program(leader, "pgregent-worker")
    wait_until(lambda: "starting after demotion ended" in leader.logged(), BOUND, "the leader runs as a standby", every=0.5)
    assert "first view of the cluster" not in leader.logged().split("incarnation=2")[-1]
    wait_until(lambda: json.loads(ask("/patroni"))["role"] == "replica", 10, lambda: ask("/patroni"))
    assert "patroni_primary{scope=\"main\",name=\"%s\"} 0" % leader.name in ask("/metrics")

    for m in machines:
        m.ok("nft", "delete table inet test")
    # At first the DCS still has the keys from before the outage, in which the demoted member leads. Its own list shows them even longer.
    primary = wait_until(lambda: next((m for m in machines if m.run("curl", "-fsk", f"https://{m.address}:8008/primary").returncode == 0), None),
                         BOUND, "a primary", every=0.2)
    wait_until(lambda: wait_cluster(machines, "Quorum Standby", BOUND) is primary, BOUND, "the list shows the primary", every=0.2)
    if primary is not leader:
        switch_over(machines, leader)
    wait_holder(machines, leader, bound=BOUND)
    assert holder_id() == before


def test_a_kernel_that_refuses_the_address_is_a_fault_of_its_machine(machines):
    machines[0].ok("ip", "address", "add", "fd00:78::1/64", "dev", "eth0", "nodad")
    machines[0].ok("pgregent", "init", "--vip", "fd00:78::100", "--no-start")
    machines[0].write(CONFIG, machines[0].read(CONFIG) + "vip: {interface: eth0}\n")
    machines[0].ok("sh", "-c", "echo 1 >/proc/sys/net/ipv6/conf/eth0/disable_ipv6")
    machines[0].start("pgregent", CONFIG)
    wait_cluster(machines[:1])

    def member_key():
        return base64.b64decode(etcdctl(machines[0], "get", "/service/main/members/node1")["kvs"][0]["value"])
    wait_until(lambda: json.loads(member_key()).get("vip") == "fails", BOUND, member_key, every=1)
    assert "could not add" in conditions(machines[0])["vip_fails", "node1"]


def member_offer(m):
    return json.loads(base64.b64decode(etcdctl(m, "get", f"/service/main/members/{m.name}")["kvs"][0]["value"])).get("vip")


def test_a_leader_with_the_address_of_another_tool_stays_fit(machines):
    """A leader steps down only if its member key says that it fails, and the address would not follow."""
    m = machines[0]
    m.ok("pgregent", "init", "--vip", VIP, "--no-start")
    m.ok("ip", "address", "add", VIP + "/24", "dev", "eth0")
    m.start("pgregent", CONFIG)
    wait_cluster([m])
    wait_until(lambda: "something other than pgregent" in conditions(m).get(("vip_fails", m.name), ""), BOUND, lambda: conditions(m), every=1)
    assert wait_until(lambda: member_offer(m), BOUND, "an offer", every=1) == "ready"
    m.ok("ip", "address", "delete", VIP + "/24", "dev", "eth0")
    wait_holder(machines, m, bound=BOUND)


def test_the_address_leaves_a_pooler_that_may_not_log_in(machines):
    first, second, _ = machines
    token = first.init_cluster("--vip", VIP, "--pooler")
    wait_cluster([first])
    first.ok("pgregentctl", "edit-config", "--force", "--set", "ttl=20", "--set", "retry_timeout=8")
    second.join(token)
    create_application(wait_cluster([first, second], bound=BOUND))
    with Application(printed_string(first)) as app:
        wait_holder(machines, first, bound=BOUND)
        app.wait_commit(BOUND)
        first.ok("sed", "-i", f"1i host all pgregent_pooler {first.address}/32 reject", first.sql("SHOW hba_file").strip())
        first.sql("SELECT pg_reload_conf()")

        def has_moved():
            first.sql(f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'pgregent_pooler' AND client_addr = '{first.address}'")
            return holders(machines) == [second]
        wait_until(has_moved, BOUND, lambda: conditions(first), every=2)
        app.wait_commit(BOUND)


def neighbour():
    return subprocess.run(["ip", "neighbour", "show", VIP], capture_output=True, text=True, check=True).stdout
