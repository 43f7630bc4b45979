"""The leader is lost while pgregent leave removes the only standby that has every commit."""
import contextlib
import os
import signal
import subprocess

import pytest

from namespaces.machines import CONFIG, create_application, insert, machines_on_bridge, wait_cluster, wait_voters
from namespaces.own_network import ip
from basics.util import descendants, wait_until

pytestmark = pytest.mark.root
BOUND = 240


def signal_agent(machine, number):
    """The supervisor and the worker, but not the embedded etcd."""
    for pid in descendants(machine.agent.pid):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError), open(f"/proc/{pid}/comm") as f:
            if f.read().strip() in ("pgregent", "pgregent-worker"):
                os.kill(pid, number)


def power_off_frozen(machine):
    """nsenter has stopped with its child, and has to run in order to reap it."""
    ip("link", "set", "dev", machine.name, "down")
    signal_agent(machine, signal.SIGKILL)
    machine.agent.send_signal(signal.SIGCONT)
    machine.power_off()


def test_a_leaving_node_that_took_over_hands_over_before_it_stops(work):
    with machines_on_bridge(work, 3) as machines:
        first, leaving, third = machines
        token = first.init_cluster()
        wait_until(lambda: first.run("pgregentctl", "edit-config", "--force", "-s", "ttl=30", "-s", "retry_timeout=12").returncode == 0, BOUND,
                   "a lease that outlasts a busy machine", 0.5)
        leaving.join(token)
        third.join(token)
        assert wait_cluster(machines, "Quorum Standby", BOUND) is first
        wait_voters(first, machines, BOUND)
        create_application(first)
        first.ok("pgregentctl", "stop", "main", "node3", "--force")
        wait_until(lambda: first.sql("SHOW synchronous_standby_names") == "ANY 1 (node2)" and first.members()["node3"][0] == "Replica"
                   and "Failover:   yes" in first.run("pgregentctl", "status").stdout, BOUND, "node2 is the only synchronous standby", 0.5)
        assert all(insert([first], n) for n in range(1, 11))

        # The leader's agent must not learn of the leave, and its node must still look alive to the command.
        signal_agent(first, signal.SIGSTOP)
        with subprocess.Popen(third.inside(["pgregent", "leave", "node2", "--force"]), env=third.env, text=True, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT) as command:
            wait_until(lambda: "node2" in third.registry()["left"], BOUND, "node2 is removed from the registry")
            power_off_frozen(first)
            wait_until(lambda: insert([leaving], 0), BOUND, lambda: third.run("pgregentctl", "status").stdout, 1)
            first.power_on()
            first.start("pgregent", CONFIG)
            third.ok("pgregentctl", "start", "main", "node3")
            said = command.communicate(timeout=2 * BOUND)[0]
        assert "node2 keeps running for now: it has become the leader" in said, said
        # On a busy machine the command may have given up before a replica was ready. The agents go on without it.
        assert "The access of node2 has ended" in (said if command.returncode == 0 else third.ok("pgregent", "leave", "node2"))
        assert leaving.agent.wait(BOUND) == 0
        leaving.power_off()
        leader = wait_cluster([first, third], "Quorum Standby", BOUND)
        assert leader.sql("SELECT sum(n), count(*) >= 11 FROM t") == "55|t"
        assert "automatic switchover from node2: it is leaving the cluster" in leader.ok("pgregentctl", "history")
