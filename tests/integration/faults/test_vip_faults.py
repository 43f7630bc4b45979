"""The virtual IP in clusters that pgregent init has not made: other kinds of DCS, failsafe mode and maintenance mode.
These are short runs of `make chaos-network VIP=1`. Times are not judged, because other tests use the processors."""
import os
import sys

import pytest

from basics import util

sys.path.insert(0, os.path.join(util.ROOT, "tests", "chaos"))
import network_faults  # noqa: E402

pytestmark = pytest.mark.root


def run_faults(work, store, seed, kinds, expected, failsafe="off"):
    """After each fault the leader has answered a client on the address, or the run reports "not healed"."""
    run = network_faults.Run(work, keep=True)
    run.all(network_faults.plan([store], ["async"], len(expected), seed, 8, failsafe, kinds, vip=True), 1)
    results = [result for _, result in run.results]
    assert not run.errors
    assert [f for r in results for f in r["findings"] if f["kind"] not in ("stall", "address late") and not f["overload"]] == []
    assert len(results) == len(expected) and all(text in r["text"] for text, r in zip(expected, results)), results
    assert not util.processes_with(work)
    return results


@pytest.mark.parametrize("store, seed", [("consul", 136), ("etcd", 107)])
def test_the_address_follows_the_leader(work, store, seed):
    results = run_faults(work, store, seed, ["isolation", "kill"], ["isolation of leader", "kill of the whole agent on leader"])
    assert all(r["holders"][0] == [] and r["holders"][-1] == [r["leader"]] for r in results)
    assert any(f"leader {r['leader']}" not in r["text"] for r in results), "no fault caused a failover"


def test_failsafe_mode_keeps_the_address_without_the_dcs(work):
    results = run_faults(work, "etcd3", 12, ["dcs_outage", "kill_in_dcs_outage"], ["DCS ports cut", "kill of pgregent-worker"], failsafe="on")
    assert [r["holders"] for r in results if not r["served_after_s"]] in ([[]], [[], []]), "the primary did not outlast either fault"


@pytest.mark.parametrize("store", ["etcd3", "etcd"])
def test_maintenance_mode_keeps_the_address_without_the_dcs(work, store):
    """With the v2 API the leader key has expired when the DCS returns."""
    (result,) = run_faults(work, store, 1, ["maintenance"], ["in maintenance mode"])
    assert result["holders"] == []
