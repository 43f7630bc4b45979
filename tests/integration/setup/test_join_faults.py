"""init and join are killed at each step and repeated, machines join at once, and a cluster of two loses a node."""
import contextlib
import glob
import itertools
import os
import signal
import subprocess

import pytest

from namespaces.machines import CONFIG, STATE, create_application, insert, leader_key, machines_on_bridge, token_in, wait_cluster, wait_voters
from namespaces.own_network import ip
from basics.util import descendants, remove_tree, wait_until

pytestmark = pytest.mark.root


def kill_at_each_step(m, words, reset):
    """After each kill the repeated command must leave a valid node."""
    for step in itertools.count(1):
        killed = m.odd(*words, "--no-start", kill=step)
        assert killed.returncode in (0, -signal.SIGKILL), killed
        printed = m.ok("pgregent", *words, "--no-start")
        for name in ("postgres", "rest"):
            m.ok("openssl", "verify", "-CAfile", f"{STATE}/{name}-ca.crt", f"{STATE}/{name}.crt")
        if killed.returncode == 0:
            assert step > 30
            return printed
        reset()


def test_killed_at_each_step_and_two_nodes(work):
    with machines_on_bridge(work, 3) as (first, second, third):
        kill_at_each_step(first, ["init"], lambda: [remove_tree(first.disk + d) for d in ("/etc/pgregent", "/var/lib/pgregent")])
        token = first.init_cluster()
        wait_cluster([first])
        key = leader_key(first)
        # The key stays, because the cluster has registered it.
        kill_at_each_step(second, ["join", token], lambda: second.ok("find", "/etc/pgregent", STATE, "-type", "f", "!", "-name", "identity.key",
                                                                     "-delete"))
        assert "no automatic failover yet" in second.join(token)
        wait_cluster([first, second])
        create_application(first)
        wait_until(lambda: second.run("pgregent", "nodes").stdout.count(" runs") == 2, 60, "the second etcd runs", every=0.3)
        # A third node that has joined, but whose agent never ran, gives the second no vote.
        third.ok("pgregent", "join", "--no-start", stdin=token)
        wait_until(lambda: "node3" in second.registry()["nodes"], 30, "the second node knows the third")
        for m in (first, second):
            assert "no_automatic_failover" in m.run("pgregentctl", "status", "-f", "json").stdout
        assert "there is no automatic failover yet" in first.run("pgregentctl", "status").stdout
        assert first.voters() == {"node1"}
        second.power_off()
        wait_until(lambda: list(first.members()) == ["node1"], 60, "the member key of the second node expires", every=0.3)
        assert insert([first], 1) and leader_key(first) == key
        # The third machine is lost as soon as it is an etcd member, which is when two votes are needed.
        second.reboot()
        third.start("pgregent", CONFIG)
        wait_until(lambda: "learner address=10.78.0.3" in first.logged(), 90, "the third node is added", every=0.005)
        third.power_off()
        assert insert([first], 2) and leader_key(first) == key
        third.reboot()
        wait_voters(first, [first, second, third])
        assert wait_cluster([first, second, third], "Quorum Standby") is first and leader_key(first) == key
        wait_until(lambda: "no_automatic_failover" not in first.run("pgregentctl", "status", "-f", "json").stdout, 30, "it is gone", every=0.3)


def test_joins_at_once_and_a_witness(work):
    """A data node and two witnesses join at once, the witnesses under the same name."""
    with machines_on_bridge(work, 4) as (first, second, *twins):
        token = first.init_cluster()
        wait_cluster([first])
        key = leader_key(first)
        joins = [subprocess.Popen(m.inside(["pgregent", "join", token, "--no-start", *(["--witness", "--name", "twin"] if m in twins else [])]),
                                  env=m.env, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) for m in (second, *twins)]
        errors = [p.communicate(timeout=120)[1] for p in joins]
        assert errors[0] == "" and sorted("the name twin is in use" in e for e in errors[1:]) == [False, True], errors
        witness = twins[errors[1] != ""]
        second.start("pgregent", CONFIG)
        witness.start("pgregent", "join", token, "--witness")
        wait_until(lambda: witness.voters() == {"node1", "node2", "twin"}, 90, "all three vote", every=0.5)
        assert "This host is a witness" in witness.run("pgregentctl", "list").stderr
        assert wait_cluster([first, second], "Quorum Standby") is first and leader_key(first) == key
        assert os.listdir(witness.disk + "/var/lib/postgresql") == []
        create_application(first)
        wait_until(lambda: second.sql("SELECT count(*) FROM pg_class WHERE relname = 't'") == "1", 30, "the replica has the table")
        first.power_off()
        wait_until(lambda: insert([second], 1), 90, "a failover with the witness's vote", every=0.3)
        # The second node is recovered alone. The others return while it is cut off, and have a majority of the old votes.
        witness.power_off()
        second.ok("pgregent", "--recover-store", CONFIG)
        wait_until(lambda: second.voters() == {"node2"} and insert([second], 2), 90, "the second node leads alone", every=0.3)
        ip("link", "set", "dev", second.name, "down")
        first.reboot()
        witness.power_on()
        witness.start("pgregent", "join", token, "--witness")
        wait_until(lambda: first.voters() == {"node1", "node2", "twin"}, 90, "the lost nodes have their old DCS", every=0.3)
        ip("link", "set", "dev", second.name, "up")
        assert wait_cluster([second, first], "Quorum Standby", 120) is second
        recovered = second.registry()["recovered"]
        wait_until(lambda: witness.registry("/var/lib/pgregent/witness").get("recovered") == recovered, 60, "the witness rejoins")


def kill_etcd(m):
    for pid in descendants(m.agent.pid):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError), open(f"/proc/{pid}/comm") as comm:
            if comm.read() == "etcd\n":
                return os.kill(pid, signal.SIGKILL)
    raise AssertionError("no etcd runs on " + m.name)


def test_a_recovery_does_not_replace_a_dcs_that_serves(work):
    """The first node loses power during its recovery. The others are repaired first, and go on without it."""
    with machines_on_bridge(work, 3) as (first, second, third):
        token = first.init_cluster()
        for m in (second, third):
            m.join(token)
        wait_cluster([first, second, third], "Quorum Standby", 120)
        create_application(first)
        done = second.run("pgregent", "--recover-store", CONFIG)
        assert done.returncode == 1 and "has a majority" in done.stderr, done
        for m in (second, third):
            m.power_off()
        request = subprocess.Popen(first.inside(["pgregent", "--recover-store", CONFIG]), env=first.env)
        first.children.append(request)
        wait_until(lambda: "recovering the embedded etcd from" in first.logged(), 90, "the recovery has begun", every=0.01)
        first.power_off()
        # etcd may have responded just before the cut, which removes the request.
        first.power_on()
        first.ok("pgregent", "--recover-store", CONFIG)
        first.power_off()
        for m in (second, third):
            m.reboot()
        wait_until(lambda: insert([second, third], 1), 120, "the others have a leader", every=0.3)
        second.ok("pgregentctl", "edit-config", "--force", "-p", "work_mem=9MB")
        seen = len(first.logged())
        first.reboot()
        wait_until(lambda: "not recovering the embedded etcd" in first.logged()[seen:], 60, "the request is dropped", every=0.3)
        assert wait_cluster([first, second, third], "Quorum Standby", 120) is not first
        wait_until(lambda: first.voters() == {"node1", "node2", "node3"}, 90, "the first node votes again", every=0.3)
        assert first.sql("SELECT count(*) FROM t") == "1" and "9MB" in first.ok("pgregentctl", "show-config")
        assert not any(m.registry().get("recovered") for m in (first, second, third))


@pytest.mark.parametrize("count", [2, 3])
def test_removed_nodes_with_the_old_majority_stop(work, count):
    """The last node is recovered alone, and removes the lost ones. They return, and no longer trust its certificates."""
    with machines_on_bridge(work, count) as (*lost, last):
        token = lost[0].init_cluster()
        for m in (*lost[1:], last):
            m.join(token)
        wait_cluster([*lost, last], "Quorum Standby" if count == 3 else "Replica", 120)
        create_application(lost[0])
        wait_until(lambda: last.run("pgregent", "nodes").stdout.count(" runs") == count and last.sql("SELECT count(*) FROM t") == "0", 60,
                   "the last node has the table", every=0.3)
        for m in lost:
            m.power_off()
        last.ok("pgregent", "--recover-store", CONFIG)
        wait_until(lambda: last.run("pgregentctl", "failover", "--candidate", last.name, "--force") and insert([last], 1), 120,
                   "the last node leads", every=1)
        for m in lost:
            done = last.run("pgregent", "leave", m.name, "--force")
        assert done.returncode == 0, done
        for m in lost:
            m.reboot()
        wait_until(lambda: all(m.agent.poll() is not None for m in lost) or insert(lost, 2), 90, "the agents stop, or one leads", every=0.3)
        for m in lost:
            assert "this node has left the cluster" in m.logged()
            assert glob.glob(m.disk + "/var/lib/postgresql/*/pgregent/PG_VERSION") and not insert([m], 3)
        assert insert([last], 4)


def test_a_node_that_has_missed_a_switchover_is_not_recovered(work):
    """Its etcd names the former leader, so the last leader's commits would count as written by hand."""
    with machines_on_bridge(work, 4) as machines:
        first, second, last, stale = machines
        token = first.init_cluster()
        wait_cluster([first])
        first.ok("pgregentctl", "edit-config", "--force", "-s", "ttl=30", "-s", "retry_timeout=10", "-s", "fast_failover=null")
        for m in machines[1:]:
            m.join(token)
        assert wait_cluster(machines, "Quorum Standby", 180) is first
        wait_voters(first, machines)
        create_application(first)
        stale.power_off()
        wait_until(lambda: first.run("pgregentctl", "switchover", "--candidate", last.name, "--force") and insert([last], 1), 120,
                   "the third node leads", every=1)
        for m in (first, second, last):
            m.power_off()
        for m in (last, stale):
            seen = len(m.logged())
            m.reboot()
            wait_until(lambda: "raft: etcd 3" in m.logged()[seen:], 60, "its etcd has started", every=0.3)
        done = stale.run("pgregent", "--recover-store", CONFIG)
        assert done.returncode == 1 and f"the etcd at {last.address}:2222 has later data" in done.stderr, done
        assert not stale.registry().get("recovered")
        last.ok("pgregent", "--recover-store", CONFIG)
        wait_until(lambda: insert([last], 2), 120, "the last leader leads again", every=0.5)
        assert last.sql("SELECT sum(n) FROM t") == "3"
        wait_until(lambda: last.members().get(stale.name, ("", ""))[1] == "streaming", 120, "the other node follows", every=0.5)


def test_recovery_on_the_second_node(work):
    """The first of two nodes is lost, and with it the only vote. It returns after the second has taken over."""
    with machines_on_bridge(work, 2) as (first, second):
        second.join(first.init_cluster())
        wait_cluster([first, second])
        create_application(first)
        assert insert([first], 1)
        wait_until(lambda: second.run("pgregent", "nodes").stdout.count(" runs") == 2 and second.sql("SELECT count(*) FROM t") == "1", 60,
                   "the second node has the row", every=0.3)
        first.power_off()
        second.ok("pgregent", "--recover-store", CONFIG)
        wait_until(lambda: insert([second], 2), 90, "the second node leads", every=0.3)
        first.reboot()
        assert wait_cluster([second, first]) is second
        assert second.voters() == {"node2"} and token_in(first.ok("pgregent", "token"))
        wait_until(lambda: first.sql("SELECT count(*) FROM t") == "2", 30, "the first node has both rows", every=0.3)
        for leader, warned in ((first, True), (second, False)):
            wait_cluster([first, second])
            leader.ok("pgregentctl", "switchover", "--candidate", leader.name, "--force")
            wait_until(lambda w=warned: ("primary_without_vote" in second.run("pgregentctl", "status", "-f", "json").stdout) == w, 30,
                       "status warns only of a primary without a vote", every=0.3)
        assert wait_cluster([second, first]) is second
        # The only voting etcd is restarted without a wait for the node that is off, so the primary keeps its lease.
        first.power_off()
        wait_until(lambda: list(second.members()) == ["node2"], 60, "the member key of the first node expires", every=0.3)
        key, started = leader_key(second), second.sql("SELECT pg_postmaster_start_time()")
        kill_etcd(second)
        wait_until(lambda: second.voters() == {"node2"}, 60, "etcd runs again", every=0.3)
        assert insert([second], 3) and (leader_key(second), second.sql("SELECT pg_postmaster_start_time()")) == (key, started)
