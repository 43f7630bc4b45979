"""What a StatefulSet does to its pods, played on a real API server with the timings and modes of the Helm chart."""
import json
import signal
import time

import pytest

from basics.util import wait_until
from dcs_servers import store_kubernetes
from features import poolers
from features.poolers import BOUND, Load, PoolerMember

PROBE = "/readiness?failover=true"
# The numbers compare differently as text.
NAMES = ("it-8", "it-9", "it-10")
LOOP_WAIT_S = 10


@pytest.fixture
def pods(work, request):
    names = iter(NAMES)
    c = poolers.new_cluster(work, getattr(request, "param", 3), store=store_kubernetes.Store(work),
                            member=lambda cluster, _: PoolerMember(cluster, next(names)),
                            loop_wait=LOOP_WAIT_S, synchronous_mode="quorum", failsafe_mode=True)
    try:
        poolers.started(c)
        for m in c.members:
            wait_ready(m)
        yield c
    finally:
        c.stop()


def wait_ready(m):
    """Returns how much later than the plain probe this one has passed."""
    wait_until(lambda: m.status("/readiness")[0] == 200, BOUND, m.name + " streams", every=0.05)
    began = time.monotonic()
    wait_until(lambda: m.status(PROBE)[0] == 200, BOUND, m.name + " is ready", every=0.05)
    return time.monotonic() - began


def replace(c, m):
    m.proc.signal(signal.SIGTERM)
    m.proc.wait(BOUND)
    c.store.lost(m.name)
    m.start()
    assert wait_ready(m) < LOOP_WAIT_S / 2
    assert m.name in json.loads(c.store.get("sync"))["sync_standby"].split(",")
    assert m.name in json.loads(c.store.get("failsafe"))


def longest_pause(load):
    ends = sorted(s.ended for s in load.statements)
    return max(b - a for a, b in zip(ends, ends[1:]))


# A rollout lists the number of the leader after each pod. The first one leaves the worst start for the second.
@pytest.mark.parametrize("pods,rollouts", [(3, ([8, 8, 10], [9, 10, 10])), (2, ([8, 9], [8, 9]))], indirect=["pods"], ids=["three", "two"])
def test_a_rollout_needs_two_switchovers_at_most(pods, rollouts):
    for expected in rollouts:
        leaders = []
        for m in reversed(pods.members):
            stays = pods.others(m)
            with Load([x.write_port for x in stays], standing=4, arrivals=5) as load:
                replace(pods, m)
                load.wait_more()
            leaders.append(pods.wait_leader(BOUND))
            print("%s was replaced: %s leads, pause %.2f s" % (m.name, leaders[-1].name, longest_pause(load)))
            assert not load.errors() and load.lost_and_repeated(leaders[-1]) == ([], [])
            # The bound leaves room for a busy machine. A wait for ttl or loop_wait exceeds it.
            assert longest_pause(load) < LOOP_WAIT_S * 0.7
        assert [m.name for m in leaders] == ["it-%d" % n for n in expected]
    assert not [m.name for m in pods.members if "rule=X13" in m.proc.text()]


def test_a_switchover_to_a_new_pod_and_a_dcs_outage_leave_the_probe_alone(pods):
    low, middle, high = pods.members
    replace(pods, middle)
    replace(pods, high)
    codes = set()

    def probed(done):
        codes.update(m.status(PROBE)[0] for m in (middle, high))
        return done
    pods.store.put("failover", json.dumps({"leader": low.name, "member": middle.name}))
    wait_until(lambda: probed(middle.is_primary() and high.streams_from_somebody()), BOUND, "the switchover", every=0.01)
    assert "rule=X13" not in middle.proc.text()
    wait_ready(low)
    pods.store.proc.signal(signal.SIGSTOP)
    try:
        ends = time.monotonic() + 35
        wait_until(lambda: probed(time.monotonic() > ends), BOUND, "more than a ttl without the DCS", every=0.2)
    finally:
        pods.store.proc.signal(signal.SIGCONT)
    assert codes == {200}


def test_all_pods_stop_together(pods):
    with Load([pods.members[0].pg], standing=4, arrivals=0) as load:
        began = time.monotonic()
        for m in pods.members:
            m.proc.signal(signal.SIGTERM)
        for m in pods.members:
            m.proc.wait(BOUND)
        took = time.monotonic() - began
    for m in pods.members:
        pods.store.lost(m.name)
        m.start()
    began = time.monotonic()
    leader = pods.wait_leader(BOUND)
    print("the stop took %.1f s, and the start %.1f s" % (took, time.monotonic() - began))
    assert took < LOOP_WAIT_S and time.monotonic() - began < 2 * LOOP_WAIT_S
    assert load.lost_and_repeated(leader) == ([], [])
