"""pgregent move: one node or all nodes get new addresses, and keep their data directories and their etcd members."""
import json
import re

import pytest

from basics.util import wait_until
from namespaces.machines import (CONFIG, STATE, create_application, etcdctl, insert, machines_on_bridge, three_commands, wait_cluster, wait_ok,
                                 wait_voters)

pytestmark = pytest.mark.root


@pytest.fixture
def machines(work):
    with machines_on_bridge(work, 3) as all_three:
        yield all_three


def boot_at(m, address):
    m.power_off()
    m.address = address
    m.power_on()


def member_ids(m):
    return sorted(member["ID"] for member in etcdctl(m, "member", "list")["members"])


def data_inode(m):
    return m.ok("stat", "-c", "%i %W", m.sql("SHOW data_directory") + "/PG_VERSION")


def refusal(m, *words):
    done = m.run("pgregent", "move", *words)
    assert done.returncode == 1, done.stdout
    return done.stderr


def test_the_leader_loses_its_address(machines):
    first, second, third = machines
    create_application(three_commands(machines))
    members, inode = member_ids(first), data_inode(first)
    assert "already" in third.ok("pgregent", "move")
    first.write(CONFIG, first.read(CONFIG) + "# 10.78.0.1 was the first address\n")

    first.ok("sh", "-ec", "ip address flush dev eth0; ip address add 10.78.0.11/24 dev eth0")
    first.address = "10.78.0.11"
    # As archive_timeout or a crash recovery does, this puts the leader up to 16 MB ahead without a commit.
    first.sql("SELECT pg_logical_emit_message(false, 'a', 'b'), pg_switch_wal()")
    wait_until(lambda: "its machine no longer has 10.78.0.1" in first.run("pgregentctl", "status").stdout, 60,
               lambda: first.run("pgregentctl", "status").stdout, every=1)
    wait_until(lambda: insert([second, third], 1), 60, "a failover", every=0.5)
    assert "the agent of this node runs" in refusal(first)
    # A reboot in the middle of pg_rewind would need a new base backup.
    streams = "SELECT 1 FROM pg_stat_replication WHERE application_name = 'node1' AND state = 'streaming'"
    wait_until(lambda: second.sql(streams) or third.sql(streams), 90, "node1 follows the new leader", every=0.5)

    boot_at(first, "10.78.0.11")
    assert "pgregent move" in first.run("pgregentctl", "status").stderr
    before = first.read(CONFIG), first.registry()
    for words, reason in [(("--address", "10.78.0.99"), "not an address of this machine"), (("node1",), "NAME=IP"),
                          (("node9=10.78.0.19",), "no node node9"), (("node1=10.78.0.2",), "the address of node2"),
                          (("node2=10.78.0.12",), "node2 still runs at 10.78.0.2")]:
        assert reason in refusal(first, *words)
    assert (first.read(CONFIG), first.registry()) == before

    first.start("pgregent", "move")
    assert "now has the address 10.78.0.11" in first.printed()
    assert first.read(CONFIG) == before[0].replace("10.78.0.1:", "10.78.0.11:")
    wait_cluster(machines, "Quorum Standby")
    wait_ok(second)
    assert "Successfully" in second.ok("pgregentctl", "switchover", "--candidate", "node1", "--force")
    wait_until(lambda: insert([first], 2), 30, "verify-full at the new address", every=0.5)
    assert (member_ids(first), data_inode(first), first.sql("SELECT count(*) FROM t")) == (members, inode, "2")


def test_all_nodes_move(machines):
    first, second, third = machines
    create_application(three_commands(machines))
    members, inodes = member_ids(first), [data_inode(m) for m in machines]
    # The first node misses a failover and a commit, so its etcd data must not decide anything alone.
    first.power_off()
    wait_until(lambda: insert([second, third], 1), 60, "a failover", every=0.5)
    for m in machines:
        boot_at(m, f"10.78.0.2{m.number}")
    words = [f"{m.name}={m.address}" for m in machines]
    second.write(CONFIG, second.read(CONFIG).replace("self_addr: 10.78.0.2:", "self_addr: 10.78.0.22:").replace("\n", "\r\n"))

    first.start("pgregent", "move", *words)
    wait_until(lambda: "Waiting up to" in first.read("/stdout"), 60, "the first node waits for a majority")
    boot_at(first, first.address)
    assert "10.78.0.1:2222" in first.read(CONFIG)
    for m in (first, second):
        m.start("pgregent", "move", *words)
    for m in (first, second):
        m.printed()
    third.start("pgregent", "move", *words)
    third.printed()
    leader = wait_cluster(machines, "Quorum Standby")
    wait_voters(first, machines)
    wait_ok(first)
    assert insert(machines, 2) and leader.sql("SELECT count(*) FROM t") == "2"
    assert (member_ids(first), [data_inode(m) for m in machines]) == (members, inodes)
    assert "former" not in json.dumps(first.registry()) and first.ok("sh", "-c", f"cd {STATE}; echo *.etcd") == "10.78.0.21_2222.etcd\n"


def test_a_single_node_with_an_edited_file(work):
    with machines_on_bridge(work, 1) as (only,):
        only.init_cluster()
        wait_cluster([only])
        only.ok("pgregentctl", "edit-config", "--force", "--set", "ttl=9")
        boot_at(only, "10.78.0.31")
        only.write(CONFIG, only.read(CONFIG).replace("10.78.0.1:", "10.78.0.31:"))
        only.start("pgregent", CONFIG)
        wait_until(lambda: "the cluster knows this node at 10.78.0.1:2222" in only.logged(), 60, "the cause is logged")
        boot_at(only, "10.78.0.31")
        only.ok("ip", "address", "add", "fd78::1/64", "dev", "eth0", "nodad")
        only.ok("pgregent", "move", "--address", "fd78::1", "--no-start")
        only.start("pgregent", CONFIG)
        wait_cluster([only])
        assert "ttl: 9" in only.ok("pgregentctl", "show-config") and "[fd78::1]:2222" in only.ok("pgregent", "nodes")


def test_two_nodes_whose_primary_has_no_vote(work):
    with machines_on_bridge(work, 2) as pair:
        voter, learner = pair
        learner.join(voter.init_cluster())
        create_application(wait_cluster(pair))
        wait_until(lambda: "Successfully" in voter.run("pgregentctl", "switchover", "--candidate", "node2", "--force").stdout, 60, "a switchover",
                   every=2)
        for m in pair:
            boot_at(m, f"10.78.0.4{m.number}")
        for m in pair:
            m.start("pgregent", "move", "node1=10.78.0.41", "node2=10.78.0.42")
        wait_cluster(pair)
        wait_until(lambda: re.search("node2 .* no +runs", voter.ok("pgregent", "nodes")), 60, "the learner has joined again", every=1)
        assert voter.voters() == {"node1"} and insert(pair, 1)


def test_the_only_voting_node_moves(work):
    with machines_on_bridge(work, 2) as pair:
        voter, learner = pair
        learner.join(voter.init_cluster())
        create_application(wait_cluster(pair))

        def move_voter(address):
            boot_at(voter, address)
            voter.start("pgregent", "move")
            assert "now has the address " + address in voter.printed()

        def wait_replicated(row):
            query = ("setpriv", "--reuid", "postgres", "psql", "-XAth", "/run/postgresql", "-c", "SELECT max(n) FROM t")
            wait_until(lambda: insert(pair, row), 90, "a commit", every=0.5)
            wait_until(lambda: all(m.run(*query).stdout == f"{row}\n" for m in pair), 90, "both nodes have the row", every=0.5)
            wait_cluster(pair)
            assert learner.registry()["nodes"]["node1"]["host"] == voter.address

        wait_until(lambda: re.search("node2 .* no +runs", voter.ok("pgregent", "nodes")), 60, "the learner's etcd runs", every=1)
        move_voter("10.78.0.51")
        wait_replicated(1)

        learner.power_off()
        move_voter("10.78.0.52")
        learner.reboot()
        wait_replicated(2)

        # Without its etcd data, the other node must be given the new address.
        boot_at(learner, learner.address)
        learner.ok("rm", "-r", STATE + "/10.78.0.2_2222.etcd/data")
        move_voter("10.78.0.53")
        learner.start("pgregent", "move", "node1=10.78.0.53")
        wait_replicated(3)
