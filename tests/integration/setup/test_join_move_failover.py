"""The leader is lost in the middle of pgregent join and of pgregent move. The cluster gets a leader, and keeps its commits."""
import pytest

from basics.util import wait_until
from namespaces.machines import CONFIG, create_application, insert, machines_on_bridge, token_in, wait_cluster, wait_voters

pytestmark = pytest.mark.root
BOUND = 240


def three_nodes(machines):
    first = machines[0]
    token = first.init_cluster()
    wait_until(lambda: first.run("pgregentctl", "edit-config", "--force", "-s", "ttl=30", "-s", "retry_timeout=12").returncode == 0, BOUND,
               "a lease that outlasts a busy machine", 0.5)
    for m in machines[1:3]:
        m.join(token)
    assert wait_cluster(machines[:3], "Quorum Standby", BOUND) is first
    wait_voters(first, machines[:3], BOUND)
    create_application(first)
    assert insert([first], 1)


def wait_writes(machines):
    wait_until(lambda: insert(machines, 2), BOUND, lambda: machines[0].run("pgregentctl", "status").stdout, 1)


def test_the_leader_is_lost_while_a_node_joins(work):
    with machines_on_bridge(work, 4) as machines:
        first, second, third, new = machines
        three_nodes(machines)
        # The base backup waits at its checkpoint, so the new node is admitted and has no data yet.
        checkpointer = first.sql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'")
        first.ok("sh", "-c", "kill -STOP " + checkpointer)
        new.join(token_in(first.ok("pgregent", "token")))
        wait_until(lambda: first.sql("SELECT count(*) FROM pg_stat_replication WHERE state = 'backup'") == "1", BOUND,
                   "the base backup has begun", 0.5)
        first.power_off()
        wait_writes([second, third])
        leader = wait_cluster([second, third, new], "Quorum Standby", BOUND)
        assert leader is not new and new.sql("SELECT min(n) FROM t") == "1"


def test_the_leader_is_lost_while_a_node_moves(work):
    """The moving node has its new address in the DCS, but does not run yet. So no majority is left until it starts."""
    with machines_on_bridge(work, 3) as machines:
        first, second, moving = machines
        three_nodes(machines)
        moving.power_off()
        moving.address = "10.78.0.13"
        moving.power_on()
        assert "now has the address 10.78.0.13" in moving.ok("pgregent", "move", "--no-start")
        first.power_off()
        moving.start("pgregent", CONFIG)
        wait_writes([second, moving])
        first.power_on()
        first.start("pgregent", CONFIG)
        leader = wait_cluster(machines, "Quorum Standby", BOUND)
        assert leader.sql("SELECT min(n) FROM t") == "1"
