"""A node of pgregent init whose file gets another name for the cluster or for itself."""
import json

import pytest

from basics.util import wait_until
from namespaces.machines import CONFIG, STATE, machines_on_bridge, wait_cluster, wait_voters

pytestmark = pytest.mark.root
BOUND = 90
EDITS = {"scope": ("scope: main", "scope: shop"), "namespace": ("scope: main", "namespace: /db/\nscope: main"), "name": ("name: node2", "name: db2")}


def two_nodes(machines):
    first, second = machines
    token = first.init_cluster()
    wait_cluster([first]).ok("pgregentctl", "edit-config", "--force", "--set", "ttl=30", "--set", "retry_timeout=10")
    second.join(token)
    wait_cluster(machines)
    wait_voters(first, [first])
    return first, second


def stop(m):
    m.terminate_agent()
    m.agent.wait(BOUND)


def test_a_renamed_replica_does_not_start_a_second_cluster(work):
    with machines_on_bridge(work, 2) as machines:
        _, second = two_nodes(machines)
        text = second.read(CONFIG)
        stop(second)
        for key, edit in EDITS.items():
            second.write(CONFIG, text.replace(*edit))
            second.start("pgregent", CONFIG)
            wait_until(lambda: second.agent.poll() is not None, 30, f"the agent refuses another {key}")
            assert second.agent.returncode == 1 and f"{key} cannot be changed" in second.logged()
            assert f"{key} cannot be changed" in second.run("pgregent", "--validate-config", "-i", CONFIG).stderr
        second.write(CONFIG, "namespace: /service/\n" + text)
        second.start("pgregent", CONFIG)
        wait_cluster(machines)

        # Releases before this check have left no record, and they let a node be renamed.
        stop(second)
        second.ok("rm", STATE + "/member.json")
        second.write(CONFIG, text.replace(*EDITS["name"]))
        for _ in range(2):
            second.start("pgregent", CONFIG)
            wait_until(lambda: second.members().get("db2") == ("Replica", "streaming"), BOUND, second.logged, every=0.3)
            stop(second)


def test_a_running_node_keeps_its_names_and_reports_the_edit(work):
    with machines_on_bridge(work, 2) as machines:
        first, second = two_nodes(machines)

        def reboot():
            return json.loads(first.run("pgregentctl", "status", "--format", "json").stdout)["health"]["reboot"]["text"]

        second.write(CONFIG, second.read(CONFIG).replace(*EDITS["namespace"]))
        first.ok("pgregentctl", "reload", "--force", "main", "node2")
        wait_until(lambda: "namespace cannot be changed" in first.run("pgregentctl", "status").stdout, 30, reboot, every=0.5)
        # Until the new etcd of node2 responds, the line names that instead.
        wait_until(lambda: "not back in the embedded etcd" not in reboot(), BOUND, reboot, every=0.5)
        assert "node2 would not come back" in reboot()
        before = second.logged().count("first view of the cluster: leader=node1")
        second.ok("sh", "-c", "kill -KILL $(pgrep -ox pgregent-worker)")
        wait_until(lambda: second.logged().count("first view of the cluster: leader=node1") > before, BOUND, second.logged)
        wait_cluster(machines)
