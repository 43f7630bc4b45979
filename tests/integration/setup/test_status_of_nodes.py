"""What `status` promises in a cluster of pgregent init while a machine is lost, or a leader cannot be reached."""
import json

import pytest

from namespaces.machines import create_application, insert, machines_on_bridge, three_commands, wait_cluster, wait_voters
from namespaces.own_network import ip
from basics.util import wait_until

pytestmark = pytest.mark.root
BOUND = 90


def status(machine):
    return json.loads(machine.run("pgregentctl", "status", "--format", "json").stdout or "{}")


def wait_status(machine, condition, what):
    return wait_until(lambda: (seen := status(machine)) and condition(seen) and seen, BOUND, lambda: f"{what}: {status(machine)}", 0.5)


def test_no_failover_is_promised_without_the_witness(work):
    with machines_on_bridge(work, 3) as machines:
        first, second, witness = machines
        token = first.init_cluster()
        second.join(token)
        witness.join(token, "--witness")
        wait_cluster([first, second], "Quorum Standby")
        wait_voters(first, machines)
        wait_status(first, lambda seen: seen["health"]["level"] == "ok", "the cluster is healthy")
        assert [line for line in first.ok("pgregentctl", "status").splitlines() if line.split()[1:6:2] == ["node3", "witness", "running"]]
        witness.power_off()
        for asked in (first, second):
            seen = wait_status(asked, lambda seen: "etcd_node_down" in str(seen["conditions"]), "the witness is missed")
            assert seen["health"]["level"] == "warning" and "would lose its majority" in seen["health"]["failover"]["text"]
            assert "node3 (10.78.0.3:2222) does not respond; voting nodes that respond: 2 of 3" in seen["conditions"][0]["message"]
        shown = first.run("pgregentctl", "status")
        assert shown.returncode == 1 and [line for line in shown.stdout.splitlines() if line.split()[1:6:2] == ["node3", "witness", "down"]]
        metrics = first.ok("curl", "-sk", f"https://{first.address}:8008/metrics")
        assert [line.split()[-1] for line in metrics.splitlines() if line.startswith("pgregent_etcd_voters")] == ["3", "2"]
        witness.power_on()
        witness.start("pgregent", "--witness", "/etc/pgregent/witness.yml")
        wait_status(first, lambda seen: seen["health"]["level"] == "ok", "the witness is back")
        # A node whose agent is down finds the cluster without -c.
        second.power_off()
        second.power_on()
        seen = wait_status(second, lambda seen: "etcd_node_down" in str(seen["conditions"]), "the node reports its own absence")
        assert seen["leader"] == "node1" and not seen["health"]["failover"]["ok"]


def test_a_leader_with_another_address_steps_down(work):
    with machines_on_bridge(work, 3) as machines:
        leader = three_commands(machines)
        others = [m for m in machines if m is not leader]
        wait_voters(leader, machines)
        create_application(leader)
        assert insert(machines, 1)
        wait_status(leader, lambda seen: seen["health"]["level"] == "ok", "the cluster is healthy")
        # As a DHCP server would. The leader can still open connections, and renews its lease through the other nodes.
        leader.ok("sh", "-c", f"ip address del {leader.address}/24 dev eth0; ip address add 10.78.0.77/24 dev eth0")
        ip("neigh", "flush", "dev", "switch")
        wait_until(lambda: insert(others, 2), BOUND, "a standby takes over", 0.5)
        assert "quorum to 0 of ()" not in leader.logged()
        assert wait_until(lambda: [m.sql("SELECT sum(DISTINCT n) FROM t") for m in others] == ["3", "3"], BOUND, "both have both rows")
