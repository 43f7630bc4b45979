"""Two data nodes and a witness of pgregent init use quorum commit, and go on without their only standby."""
import subprocess

import pytest
import yaml

from basics.util import PG_USER, wait_until
from namespaces.machines import create_application, insert, machines_on_bridge, wait_cluster, wait_voters
from namespaces.own_network import ip

pytestmark = pytest.mark.root


def create(first, *settings):
    token = first.init_cluster()
    wait_cluster([first], bound=180)
    first.ok("pgregentctl", "edit-config", "--force", "-s", "ttl=30", "-s", "retry_timeout=10", *settings)
    return token


def configuration(m):
    return yaml.safe_load(m.ok("pgregentctl", "show-config"))


def wait_synchronous(leader, standby):
    assert wait_cluster([leader, standby], "Quorum Standby", 180) is leader
    assert leader.sql("SHOW synchronous_standby_names") == f"ANY 1 ({standby.name})"


def test_the_witness_joins_last_and_the_standby_is_lost_and_leaves(work):
    with machines_on_bridge(work, 3) as machines:
        first, second, witness = machines
        token = create(first)
        second.join(token)
        wait_cluster([first, second], bound=180)
        assert "synchronous_mode" not in configuration(first)
        witness.join(token, "--witness")
        wait_synchronous(first, second)
        wait_voters(first, machines)
        create_application(first)

        ip("link", "set", "dev", second.name, "down")
        commit = subprocess.Popen(first.inside(["setpriv", "--reuid", PG_USER, "psql", "-Xqh", "/run/postgresql", "-c", "INSERT INTO t VALUES (1)"]),
                                  env=first.env)
        first.children.append(commit)
        wait_until(lambda: first.sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query ~ '^INSERT'") == "1", 30,
                   "the commit waits")
        assert commit.wait(120) == 0 and insert([first], 2)
        ip("link", "set", "dev", second.name, "up")
        wait_synchronous(first, second)

        assert "has ended" in first.ok("pgregent", "leave", "node2", "--force")
        second.power_off()
        assert insert([first], 3) and first.sql("SHOW synchronous_standby_names") == ""


def test_the_witness_joins_first_and_leaves(work):
    with machines_on_bridge(work, 3) as machines:
        first, witness, third = machines
        token = create(first)
        witness.join(token, "--witness")
        third.join(token)
        wait_synchronous(first, third)
        wait_voters(first, machines)
        create_application(first)

        assert "has ended" in first.ok("pgregent", "leave", "node2", "--force")
        witness.power_off()
        wait_synchronous(first, third)
        third.power_off()
        assert insert([first], 1)


@pytest.mark.parametrize("choice, mode", [("synchronous_mode=false", False), ("postgresql.parameters.synchronous_standby_names=node2", None)])
def test_a_choice_of_the_user_stays(work, choice, mode):
    with machines_on_bridge(work, 3) as (first, second, witness):
        token = create(first, "-s", choice)
        second.ok("pgregent", "join", token, "--no-start")
        witness.ok("pgregent", "join", token, "--no-start", "--witness")
        wait_until(lambda: first.registry().get("quorum_commit"), 90, "the mode is decided", every=0.5)
        assert configuration(first).get("synchronous_mode") is mode
