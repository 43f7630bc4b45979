"""Faults of pods and of the API server. The chart has its defaults, and a ledger writes through the Service."""
import json
import time

import pytest

from basics.util import ROOT, wait_until
from ledger import Ledger
from release import BOUND, NODE, run

TTL = 30


def evict(shop, pod):
    body = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
    path = f"/api/v1/namespaces/{shop.space.name}/pods/{pod}/eviction"
    return run("kubectl", "create", "--raw", path, "-f", "-", stdin=json.dumps(body), check=False)


def test_the_leader_is_deleted_evicted_and_loses_its_volume(shop):
    shop.install()
    with Ledger(shop.uri()) as ledger:
        shop.await_healthy()
        first = shop.leader()
        shop.space.kubectl("delete", "pod", first)
        ledger.check("deleted")
        assert shop.leader() != first

        shop.await_healthy()
        leader, others = shop.leader(), shop.replicas()
        wait_until(lambda: evict(shop, leader).returncode == 0, BOUND, "the budget allows one eviction", 1)
        assert "disruption budget" in evict(shop, others[0]).stderr
        wait_until(lambda: shop.leader() != leader, BOUND, "another member leads", 0.5)
        ledger.check("evicted")

        shop.await_healthy()
        leader = shop.leader()
        shop.space.kubectl("delete", "pvc/pgdata-" + leader, "pod/" + leader)
        ledger.check("claim deleted")
        shop.await_healthy()
        shop.switch_to(leader)
        ledger.check("the new copy leads")


def test_the_leader_is_killed(shop):
    shop.install(resources={"limits": {"memory": "400Mi"}})
    with Ledger(shop.uri()) as ledger:
        shop.await_healthy()
        shop.space.kubectl("delete", "pod", shop.leader(), "--force")
        shop.await_healthy()
        ledger.check("deleted by force")

        leader = shop.leader()
        shop.signal_container(leader, "KILL")
        wait_until(lambda: shop.restarts(leader) == 1, BOUND, "the kubelet restarts the container", 1)
        ledger.check("killed")

        shop.await_healthy()
        greedy = "SET work_mem = '4GB'; SELECT count(*) FROM (SELECT repeat(g::text, 100) FROM generate_series(1, 5e6) g ORDER BY 1) sorted"
        assert "connection to server was lost" in run("psql", "-Xc", greedy, shop.uri(), check=False).stderr
        ledger.check("out of memory")
        shop.await_healthy()


def test_the_leader_is_frozen(shop):
    shop.install()
    with Ledger(shop.uri()) as ledger:
        shop.await_healthy()
        leader = shop.leader()
        shop.signal_container(leader, "STOP")
        wait_until(lambda: shop.leader() != leader, BOUND, "another member leads", 1)
        ledger.check("frozen")
        wait_until(lambda: shop.restarts(leader) == 1, BOUND, "the liveness probe restarts the container", 2)
        shop.await_healthy()
        ledger.check("restarted")


@pytest.mark.alone
def test_writes_go_on_while_the_api_server_is_away(shop):
    shop.install()
    with Ledger(shop.uri(), patience=TTL) as ledger:
        shop.await_healthy()
        leader, pods = shop.leader(), shop.uids()
        run(ROOT + "/tests/kube/node.sh", "down", str(NODE), "apiserver")
        try:
            time.sleep(2 * TTL)
            ledger.await_commit()
        finally:
            run(ROOT + "/tests/kube/node.sh", "up", str(NODE), "apiserver")
            wait_until(lambda: run("kubectl", "get", "--raw", "/readyz", check=False).returncode == 0, BOUND, "the API server is back", 1)
        shop.await_healthy()
        ledger.check()
        assert (ledger.errors, shop.leader(), shop.uids()) == ([], leader, pods)
