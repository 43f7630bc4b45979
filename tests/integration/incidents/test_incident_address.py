"""Another machine takes the virtual IP while a member has it."""
import pytest

from basics.util import wait_until
from features.one_address import wait_holder
from namespaces.machines import machines_on_bridge, wait_cluster
from namespaces.own_network import ip

pytestmark = pytest.mark.root
BOUND = 120


@pytest.mark.parametrize("vip, subnet", [("10.78.0.100", "24"), ("fd78::100", "64")])
def test_another_machine_takes_the_virtual_ip(work, vip, subnet):
    with machines_on_bridge(work, 2) as (holder, other):
        six = ["nodad"] * (":" in vip)
        holder.ok("ip", "address", "add", "fd78::1/64", "dev", "eth0", "nodad")
        # Linux answers for the address on the second interface of the holder too.
        ip("link", "add", "name", "second", "type", "veth", "peer", "name", "eth1", "netns", holder.init)
        ip("link", "set", "dev", "second", "master", "switch", "up")
        holder.ok("ip", "link", "set", "eth1", "up")
        holder.init_cluster("--vip", vip)
        wait_cluster([holder])
        wait_holder([holder], holder, vip)

        def status():
            return " ".join(holder.run("pgregentctl", "status").stdout.split())

        def served():
            return "Writes: yes" in (text := status()) and "vip_conflict" not in text
        wait_until(served, BOUND, status, every=0.5)
        other.ok("ip", "address", "add", f"{vip}/{subnet}", "dev", "eth0", *six)
        wait_until(lambda: f"another machine has the virtual IP {vip} too" in status(), BOUND, status, every=0.5)
        assert "MAC address 02:78:00:00:00:02" in status() and "Writes: yes" not in status(), status()
        assert "Remove the address from that machine" in holder.ok("pgregentctl", "why")
        other.ok("ip", "address", "delete", f"{vip}/{subnet}", "dev", "eth0")
        wait_until(served, BOUND, status, every=0.5)
        assert "event=vip_removed" not in holder.logged() and holder.logged().count("another machine has the virtual IP") == 1
