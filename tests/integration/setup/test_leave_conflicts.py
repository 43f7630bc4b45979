"""pgregent leave asks the table of operations, and join and leave take the lock."""
import base64
import json
import subprocess

import pytest

from basics.servers import UPGRADE_MAJOR, begin_below
from namespaces.machines import etcdctl, machines_on_bridge, token_in, wait_cluster
from features.pg_upgrade_rig import programs_of
from basics.util import wait_until

pytestmark = pytest.mark.root


def holders(m):
    kvs = etcdctl(m, "get", "/service/main/operation").get("kvs")
    return [(h["kind"], h["name"]) for h in json.loads(base64.b64decode(kvs[0]["value"]))["holders"]] if kvs else []


def refused(m, node, why):
    done = m.run("pgregent", "leave", node, "--force")
    assert done.returncode == 1 and why in done.stderr, done
    assert node in m.registry()["nodes"]


def test_leave_spares_a_node_that_an_operation_needs(work):
    begin_below(UPGRADE_MAJOR)
    programs = programs_of(UPGRADE_MAJOR)
    with machines_on_bridge(work, 3) as machines:
        first, second, third = machines
        token = first.init_cluster()
        wait_until(lambda: first.run("pgregentctl", "edit-config", "--force", "-s", "ttl=40", "-s", "retry_timeout=15").returncode == 0, 120,
                   "a lease that outlasts a busy machine", 0.5)
        second.join(token)
        wait_cluster(machines[:2], bound=180)

        # A node that is admitted, but does not run yet.
        third.ok("pgregent", "join", token_in(first.ok("pgregent", "token")), "--no-start")
        assert ("join", "node3") in holders(first)
        assert "node3 is joining" in first.run("pgregentctl", "pg-upgrade", "--to", UPGRADE_MAJOR, "--check").stderr
        third.start("pgregent", "/etc/pgregent/pgregent.yml")
        wait_cluster(machines, "Quorum Standby", 180)

        first.ok("pgregentctl", "pause")
        refused(second, "node3", "maintenance mode")
        first.ok("pgregentctl", "resume", "--wait")

        with subprocess.Popen(first.inside(["pgregentctl", "restart", "main", "node2", "--rolling", "--all", "--force"]), env=first.env) as run:
            wait_until(lambda: any(kind == "rolling_restart" for kind, _ in holders(first)), 120, "the rolling restart holds the lock")
            refused(second, "node3", "a rolling restart by")
            assert run.wait(300) == 0
        wait_cluster(machines, "Quorum Standby", 180)

        with subprocess.Popen(first.inside(["pgregentctl", "pg-upgrade", "--to", UPGRADE_MAJOR, "--bin-dir", programs, "--keep", "node3",
                                            "--skip-trial", "--force"]), env=first.env) as run:
            assert run.wait(600) == 0
        for m in (second, third):
            refused(m, "node3", "this member is the kept replica")
        first.ok("pgregentctl", "pg-upgrade", "--finish", "--force")
        wait_cluster(machines, "Quorum Standby", 180)

        # A refused connection does not show that a server has no sessions.
        second.ok("nft", "add table ip wall; add chain ip wall in { type filter hook input priority 0; };"
                  f"add rule ip wall in ip saddr {first.address} tcp dport 5432 tcp flags syn reject with tcp reset")
        done = first.run("pgregent", "leave", "node3", "--force")
        assert done.returncode == 1 and "to PostgreSQL on node2 may not have ended" in done.stderr, done
        second.ok("nft", "delete table ip wall")
        assert "The access of node3 has ended" in first.ok("pgregent", "leave", "node3", "--force")
        assert ("leave", "node3") not in holders(first)
