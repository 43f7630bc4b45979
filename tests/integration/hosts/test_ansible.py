"""The role of conf/ansible through the life of a cluster. node3 is a witness, and node4 comes later, with a package file."""
import json
import re

import pytest

from ansible_site import ansible_site
from basics.util import wait_until
from namespaces.booted import NETWORK
from namespaces.debian import start_servers

SMALL = ["--memory", "256MB"]


def sql(machine, statement):
    return machine.ok("pgregentctl", "psql", "--", "-At", "-c", statement).strip()


def status(machine):
    return json.loads(machine.run("pgregentctl", "status", "--format", "json").stdout)


def create(site):
    first = site.machines["node1"]
    site.publish("1")
    site.variables["pgregent_init_options"] = ["--pooler", "--vip", NETWORK + ".10"]
    site.hosts = {"node1": {"pgregent_node_options": SMALL}, "node2": {"pgregent_node_options": SMALL}, "node3": {"pgregent_witness": True}}
    start_servers(site.machines["node2"])
    enabled = "/etc/systemd/system/multi-user.target.wants/patroni.service"
    site.machines["node2"].write(enabled, "")
    assert not site.play("cluster.yml", fails_with="Patroni or a unit")
    site.machines["node2"].vacated(enabled)
    assert site.play("cluster.yml", "--check") == set(site.hosts)
    assert not first.path("/usr/bin/pgregent").exists()
    assert site.play("cluster.yml", "-vvv") == set(site.hosts)
    assert sql(first, "SELECT count(*) FROM pg_stat_replication WHERE state <> 'startup'") == "1"
    # With the 8 s of init, other tests on the same processors can cause a failover.
    first.ok("pgregentctl", "edit-config", "--force", "-s", "ttl=30", "-s", "retry_timeout=10")
    sql(first, "CREATE TABLE t AS SELECT 7 AS n")


def add_node(site):
    own = site.hosts["node4"] = {"pgregent_repository": "", "pgregent_deb": site.publish("1"), "pgregent_node_options": ["--data-dir", "/etc"]}
    assert not site.play("cluster.yml", "--limit", "node4", fails_with="No host of this run is a node")
    site.play("cluster.yml", "--limit", "node2,node4", "-vvv", fails_with="the data directory /etc is not empty")
    own["pgregent_node_options"] = SMALL
    site.hosts["node2"]["pgregent_name"] = "of_another_cluster"
    assert not site.play("cluster.yml", "--limit", "node1,node2,node4", fails_with="The cluster of this host has the nodes")
    del site.hosts["node2"]["pgregent_name"]
    assert "node4" in site.play("cluster.yml", "--limit", "node2,node4")
    assert site.machines["node4"].ok("runuser", "-u", "postgres", "--", "psql", "-Atc", "TABLE t") == "7\n"
    assert all(token["expired"] for token in json.loads(site.machines["node1"].ok("pgregent", "token", "list", "--format", "json")))
    for machine in site.machines.values():
        journal = machine.ok("journalctl")
        assert "ansible" in journal and not re.search(r"pgr1\w{20}", journal)


def repeat_with_a_newer_package(site):
    site.hosts["node4"]["pgregent_deb"] = site.publish("2")
    assert not site.play("cluster.yml")


def refuse_to_update_without_a_node(site):
    site.machines["node4"].ok("systemctl", "stop", "pgregent")
    wait_until(lambda: not status(site.machines["node1"])["health"]["reboot"]["ok"], 120, "node1 misses node4", every=1)
    assert not site.play("update.yml", "--limit", "node1", "-e", "pgregent_timeout=1", fails_with="Reboot: no")
    site.machines["node4"].ok("systemctl", "start", "pgregent")


def update(site):
    first = site.machines["node1"]
    leader = status(first)["leader"]
    assert not site.play("update.yml", "--limit", "node1", "-e", "pgregent_name=db1", fails_with="pgregent_name is db1")
    assert site.play("update.yml") == set(site.hosts)
    assert sorted(site.rebooted) == sorted(site.hosts) and site.rebooted[-1] == leader
    assert status(first)["health"]["reboot"]["ok"] and status(first)["leader"] != leader
    assert sql(first, "TABLE t") == "7"
    assert {machine.ok("dpkg-query", "--show", "pgregent") for machine in site.machines.values()} == {"pgregent\t2\n"}
    assert not site.play("update.yml")


def keep_a_removed_node_out(site):
    name = site.rebooted[-1]
    site.machines[name].ok("sh", "-c", "yes | pgregent leave")
    wait_until(lambda: site.machines["node3"].run("pgregent", "token").returncode == 0, 120, "the other nodes have replaced the authorities", every=1)
    site.play("cluster.yml", "--limit", name + ",node3", fails_with="this node has left its cluster")
    assert site.machines[name].run("systemctl", "is-active", "pgregent").returncode != 0


@pytest.mark.root
def test_the_role_creates_extends_and_updates_a_cluster(work):
    with ansible_site(work, 4) as site:
        for step in (create, add_node, repeat_with_a_newer_package, refuse_to_update_without_a_node, update, keep_a_removed_node_out):
            step(site)
