"""init --fast-failover on separate machines. The DCS lease is made 120 s long, so only the short lease can explain what happens sooner."""
import pytest

from basics.util import wait_until
from features.one_address import VIP, AddressLog, Application, install_authorities, printed_string, wait_holder
from features.short_lease import granted_ttl, is_etcd_leader, wait_short_lease
from namespaces.machines import create_application, leader_key, machines_on_bridge, wait_cluster, wait_voters
from namespaces.own_network import ip

pytestmark = pytest.mark.root


@pytest.fixture
def machines(work):
    with machines_on_bridge(work, 3) as all_three:
        for m in all_three:
            install_authorities(m)
        yield all_three


def lengthen_dcs_lease(leader):
    """The leader writes its key again for the new ttl, which also ends the short lease for a moment."""
    leader.ok("pgregentctl", "edit-config", "--force", "--set", "ttl=120")
    wait_until(lambda: granted_ttl(leader) > 60, 30, "the leader key has the new ttl", every=0.5)


def test_the_virtual_ip_and_the_pooler_follow_the_short_lease(machines):
    first, log = machines[0], AddressLog()
    assert "allowed are off, auto, observe, or a duration" in first.run("pgregent", "init", "--fast-failover", "20s").stderr
    for m in machines:
        log.watch(m)
    token = first.init_cluster("--vip", VIP, "--pooler", "--fast-failover", "2900ms")
    for m in machines[1:]:
        m.join(token)
    leader = wait_cluster(machines, "Quorum Standby")
    create_application(leader)
    lengthen_dcs_lease(leader)
    wait_voters(leader, machines)
    wait_holder(machines, leader)
    wait_short_lease(leader, 2)
    with Application(printed_string(leader)) as application:
        application.wait_commit()
        # The machine keeps running, so its own agent has to remove the address.
        ip("link", "set", "dev", leader.name, "nomaster")
        wait_until(lambda: "the short lease is expiring" in leader.logged(), 40, "the leader is fenced")
        application.wait_commit(40)
        ip("link", "set", "dev", leader.name, "master", "switch")
    wait_until(lambda: leader.members().get(leader.name, ("Leader",))[0] != "Leader", 60, "the old leader reads the DCS again", every=0.5)
    successor = wait_cluster(machines, "Quorum Standby")
    assert successor is not leader and not log.overlaps()
    assert set(application.written) <= set(map(int, successor.sql("SELECT n FROM t").split()))


@pytest.mark.parametrize("standby", ["Quorum Standby", "Sync Standby"], ids=["default", "on"])
def test_two_data_nodes_and_a_witness(machines, standby):
    first, second, witness = machines
    token = first.init_cluster("--fast-failover", "3s")
    second.join(token)
    witness.join(token, "--witness")
    wait_voters(first, machines)
    if standby == "Sync Standby":
        first.ok("pgregentctl", "edit-config", "--force", "--set", "synchronous_mode=on")
    lengthen_dcs_lease(first)
    wait_cluster([first, second], standby)
    wait_until(lambda: is_etcd_leader(witness), 150, "the witness leads etcd", every=1)
    wait_short_lease(first, 1)

    key, started = leader_key(first), first.sql("SELECT pg_postmaster_start_time()")
    disarmed = first.logged().count("short lease ends")
    second.reboot()
    wait_until(lambda: first.logged().count("short lease ends") > disarmed, 30, "the leader has disarmed")
    wait_cluster([first, second], standby)
    wait_short_lease(first, 1)
    assert (leader_key(first), first.sql("SELECT pg_postmaster_start_time()")) == (key, started)

    first.power_off()
    wait_until(lambda: second.members().get("node2") == ("Leader", "running"), 40, "the standby is promoted", every=0.5)
