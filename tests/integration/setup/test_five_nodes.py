"""Five nodes of pgregent init survive the loss of any two, because the quorum follows the number of nodes."""
import json

import pytest

from namespaces.machines import create_application, insert, machines_on_bridge, wait_cluster, wait_voters
from basics.util import wait_until

pytestmark = pytest.mark.root
BOUND = 240


def wait_quorum(leader, count, may_fail):
    def seen():
        status = json.loads(leader.run("pgregentctl", "status", "--format", "json").stdout or "{}")
        return (leader.sql("SHOW synchronous_standby_names")[:5], status.get("settings", {}).get("synchronous_node_count"),
                status.get("health", {}).get("may_fail", {}).get("nodes"))
    wait_until(lambda: seen() == (f"ANY {count}", count, may_fail), BOUND, lambda: f"{seen()}: {leader.run('pgregentctl', 'status').stdout}", 1)


def test_five_nodes_survive_the_loss_of_two(work):
    with machines_on_bridge(work, 5) as machines:
        first = machines[0]
        token = first.init_cluster()
        wait_until(lambda: first.run("pgregentctl", "edit-config", "--force", "-s", "ttl=30", "-s", "retry_timeout=12").returncode == 0, BOUND,
                   "a lease that outlasts a busy machine", 0.5)
        for m in machines[1:]:
            m.join(token)
        leader = wait_cluster(machines, "Quorum Standby", BOUND)
        wait_voters(leader, machines, BOUND)
        create_application(leader)
        wait_quorum(leader, 2, 2)
        assert "May fail:   any 2 nodes at once" in leader.run("pgregentctl", "status").stdout
        assert "synchronous_node_count" not in leader.ok("pgregentctl", "show-config") + leader.run("pgregentctl", "doctor").stdout

        # The user's value takes precedence, even if it is the usual default.
        leader.ok("pgregentctl", "edit-config", "--force", "-s", "synchronous_node_count=1")
        wait_quorum(leader, 1, 1)
        assert "any 2 of the 5 nodes, it must be 2" in leader.run("pgregentctl", "doctor").stdout
        leader.ok("pgregentctl", "edit-config", "--force", "-s", "synchronous_node_count=null")
        wait_quorum(leader, 2, 2)

        lost, *others = [m for m in machines if m is not leader]
        assert all(insert([leader], n) for n in range(1, 11))
        leader.power_off()
        lost.power_off()
        wait_until(lambda: insert(others, 0), BOUND, lambda: others[0].run("pgregentctl", "status").stdout, 1)
        successor = wait_cluster(others, "Quorum Standby", BOUND)
        assert successor.sql("SELECT sum(n) FROM t") == "55"
        wait_quorum(successor, 2, 0)

        # The access of the first lost node ends only when the second is removed too.
        assert "keeps its access" in successor.run("pgregent", "leave", leader.name, "--force").stderr
        assert "has ended" in successor.ok("pgregent", "leave", lost.name, "--force")
        wait_quorum(successor, 1, 1)
