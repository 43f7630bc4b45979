"""What a sysadmin does to the machines of a cluster of pgregent init, and what status and the chat then say."""
import os

import pytest

from basics.util import wait_until
from doubles.webhook import Webhook
from namespaces.machines import CONFIG, machines_on_bridge, three_commands, wait_cluster, wait_ok

pytestmark = pytest.mark.root
BOUND = 150


@pytest.fixture
def machines(work):
    with machines_on_bridge(work, 3) as machines:
        leader = three_commands(machines)
        wait_ok(leader)
        leader.sql("CREATE TABLE t AS SELECT 1 AS n")
        yield sorted(machines, key=lambda m: m is not leader)
        leader = wait_cluster(machines, "Quorum Standby", BOUND)
        wait_ok(leader)
        assert leader.sql("SELECT n FROM t") == "1"


def says(m, command, *texts):
    def said():
        done = m.run("pgregentctl", command)
        return done.stdout + done.stderr
    wait_until(lambda: (output := said()) and all(text in output for text in texts), BOUND, said, 0.3)


def stop(m):
    m.terminate_agent()
    m.agent.wait(BOUND)


def test_postmaster_pid_is_removed(machines):
    leader = machines[0]
    # PostgreSQL looks for the file once a minute, counted from its start. So the agent is the first to notice.
    leader.ok("pgregentctl", "restart", "main", leader.name, "--force")
    wait_ok(leader)
    leader.ok("rm", leader.sql("SHOW data_directory") + "/postmaster.pid")
    says(leader, "status", f"{leader.name}: postmaster.pid was removed", "pgregentctl switchover")
    says(leader, "events", "did not order that: its postmaster.pid was removed")
    wait_ok(leader)

    leader.ok("rm", leader.sql("SHOW data_directory") + "/postmaster.pid")
    says(leader, "status", "condition=lock_file_lost")
    recoveries = leader.logged().count("lock file is invalid")
    leader.ok("pgregentctl", "switchover", "--force")
    assert wait_cluster(machines, "Quorum Standby", BOUND) is not leader and leader.logged().count("lock file is invalid") == recoveries


def test_all_agents_are_restarted_at_once(machines):
    with Webhook("10.78.0.254") as webhook:
        machines[0].ok("pgregent", "set", "--notify", webhook.url)
        wait_until(lambda: all(m.run("pgregentctl", "test-notify").returncode == 0 for m in machines), BOUND, "each node can send", 1)
        for m in machines:
            m.terminate_agent()
        for m in machines:
            m.agent.wait(BOUND)
            m.start("pgregent", CONFIG)
        leader = wait_cluster(machines, "Quorum Standby", BOUND)
        wait_ok(leader)
        says(leader, "events", *(f"{m.name}  info     the agent was told to stop" for m in machines))
        history = leader.ok("pgregentctl", "history")
        assert "there was no leader" not in history and "no sign of life" not in history, history
        leader.ok("pgregentctl", "test-notify")
        assert not [doc for doc in webhook.got if doc["event"] == "failover"], webhook.got


def test_etcd_is_removed_before_a_restart(machines):
    leader, replica, _ = machines
    # With SERVERS=newest there are two of them.
    programs = {os.path.realpath(path) for path in replica.ok("bash", "-c", "type -ap etcd").split()}
    for program in programs:
        replica.ok("mount", "--bind", "/dev/null", program)
    says(leader, "status", f"Reboot:     no: {replica.name} would not come back: the program etcd is missing")
    stop(replica)
    replica.start("pgregent", CONFIG)
    for m in (leader, replica):
        says(m, "status", f"the embedded etcd of {replica.name}", "the program etcd is missing", "Install the package again", "Reboot:     no")
    replica.ok("umount", *programs)


def test_a_mistake_in_the_file_before_a_restart(machines):
    leader, replica, _ = machines
    good = replica.read(CONFIG)
    replica.write(CONFIG, good + "log:\n\tlevel: INFO\n")
    says(leader, "status", f"Reboot:     no: {replica.name} would not come back", "a tab")
    stop(replica)
    replica.start("pgregent", CONFIG)
    assert replica.agent.wait(BOUND) != 0
    for command in ("status", "why"):
        says(replica, command, "cannot start: %s: line %d, column 1: a tab" % (CONFIG, good.count("\n") + 2))
    says(leader, "status", "WARNING", "Reboot:     no")
    replica.write(CONFIG, good)
    replica.start("pgregent", CONFIG)
