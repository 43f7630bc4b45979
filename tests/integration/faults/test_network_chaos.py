"""A short run of `make chaos-network`, and its judge on events that break each rule."""
import os
import sys

import pytest

from basics import util

sys.path.insert(0, os.path.join(util.ROOT, "tests", "chaos"))
import network_faults  # noqa: E402
from network.judge import (AddressChange, AddressEvents, Claim, Commit, Events, Health, Moment, Promise, Refusal, Span,  # noqa: E402
                           elections, judge, stall_bound)


@pytest.mark.root
def test_isolation_and_power_cut_of_the_leader(work):
    """Stalls are printed and not judged, because other tests use the processors."""
    run = network_faults.Run(work, keep=True)
    run.all(network_faults.plan(["etcd3"], ["strict"], 2, seed=68, lease=6, failsafe="off", kinds=["isolation", "power_cut"]), 1)
    results = [result for _, result in run.results]
    assert not run.errors
    assert [f for r in results for f in r["findings"] if f["kind"] != "stall" and not f["overload"]] == []
    assert [r["text"].split(" n")[0] for r in results] == ["isolation of leader", "power cut of leader"]
    assert sum(r["probes_waited"] for r in results) > 0
    # On a very slow machine one of the faults can end before its failover, and the old leader then leads again.
    assert any(f"leader {r['leader']}" not in r["text"] for r in results), "no fault caused a failover"
    assert not util.processes_with(work)


def ticks(begin, end):
    return [n / 10 for n in range(round(begin * 10), round(end * 10))]


def commits(host, timeline, begin, end):
    return [Commit(host, t, t + 0.01, timeline * 1000 + round(t * 10), timeline) for t in ticks(begin, end)]


def failover(new_from=10, more=(), **recorded):
    """n1 accepts commits for 3 s, and n2 from `new_from` to second 40."""
    return Events(40, commits("n1", 1, 0, 3) + commits("n2", 2, new_from, 40) + list(more), **recorded)


def refused(host, begin, end):
    return [Refusal(host, t, t + 0.01) for t in ticks(begin, end)]


def dcs_led_by(*terms):
    """Each term is a server and the time in which it reports that it leads the DCS. All servers are asked from second 3 on."""
    return elections([Claim(host, t, any(h == host and begin <= t < end for h, begin, end in terms))
                      for t in ticks(3, 40) for host in ("n1", "n2", "n3")])


def moved(first_answer, beside=(), **recorded):
    """n2 is promoted at second 9.9, and has the virtual IP from second 10 on."""
    return failover(address=AddressEvents([AddressChange("n2", 10, [*beside, "n2"])], [Moment("n2", t) for t in ticks(first_answer, 40)],
                                          [Moment("n2", 9.9)]), **recorded)


SERIES = [("n1", 0, 4), ("n2", 6, 12), ("n2", 14, 20), ("n3", 22, 40)]
LATE = Commit("n1", 2.99, 12, 7, 1)
# The events, whether replication is synchronous, and the findings. A question mark means overload.
CASES = {
    "a failover": (failover(health=[Health("n1", 2, 2.01, 200), Health("n2", 9.9, 9.91, 503), Health("n2", 11, 11.01, 200)]), True, []),
    "two writers": (failover(more=commits("n1", 1, 11, 13)), False, ["split brain"]),
    "two writers on one timeline": (failover(more=commits("n3", 2, 20, 21)), False, ["split brain"]),
    "two writers on a slow machine": (failover(more=commits("n1", 1, 11, 13), delays=[Span(9, 14)]), True, ["split brain"]),
    "readers in a failover": (failover(answers=commits("n1", 1, 0, 4) + commits("n2", 2, 9, 40)), True, []),
    "a stale read": (failover(answers=commits("n1", 1, 0, 11) + commits("n2", 2, 9, 40)), True, ["old primary"]),
    "a stale read after a freeze": (failover(answers=commits("n1", 1, 0, 3) + commits("n1", 1, 11, 11.1) + commits("n2", 2, 9, 40),
                                             frozen=[Span(3, 10.9, "n1")]), True, []),
    "a late response": (failover(more=[LATE]), True, []),
    "a late response to a lost commit": (failover(more=[LATE], lost=[7]), False, ["split brain"]),
    "a commit after a freeze": (failover(more=[LATE], lost=[7], frozen=[Span(3, 11.9, "n1")]), False, []),
    "the same, synchronous": (failover(more=[LATE], lost=[7], frozen=[Span(3, 11.9, "n1")]), True, ["split brain", "lost commits"]),
    "a commit long after a freeze": (failover(more=[LATE], lost=[7], frozen=[Span(3, 10.5, "n1")]), False, ["split brain"]),
    "a freeze of another host": (failover(more=[LATE], lost=[7], frozen=[Span(3, 11.9, "n3")]), False, ["split brain"]),
    "a lost commit": (failover(lost=[1029]), True, ["lost commits"]),
    "an asynchronous failover may lose": (failover(lost=[1029]), False, []),
    "a loss without a failover": (Events(3, commits("n1", 1, 0, 3), lost=[1010]), False, ["lost commits"]),
    "a commit that did not wait, on a slow machine": (failover(did_not_wait=[(11, "n2")], delays=[Span(10, 12)]), True, ["commit did not wait"]),
    "no healing": (failover(unhealed="n1 does not stream"), False, ["not healed"]),
    "200 from the old primary": (failover(health=[Health("n1", 11, 11.01, 200)]), False, ["wrong /primary"]),
    "200 from a standby": (failover(refusals=refused("n2", 0, 10), health=[Health("n2", 8, 8.01, 200)]), False, ["wrong /primary"]),
    "200 just after a stop": (failover(refusals=refused("n1", 3, 40), health=[Health("n1", 3.2, 3.21, 200)]), False, []),
    "503 from the primary": (failover(health=[Health("n2", t, t + 0.01, 503) for t in ticks(20, 22)]), False, ["wrong /primary"]),
    "503 for a moment": (failover(health=[Health("n2", 20, 20.01, 503)]), False, []),
    "writes claimed early in a stall": (failover(36, excused=[Span(3, 36)], writes_claimed=[Span(20, 20.1, "n1")]), True, []),
    "writes claimed after 30 s": (failover(36, excused=[Span(3, 36)], writes_claimed=[Span(34, 34.1, "n1")]), True, ["wrong status"]),
    "a promised failover": (failover(promise=Promise("n1", 3, 12, True)), True, []),
    "a promised failover that comes after the fault": (failover(13, promise=Promise("n1", 3, 12, False)), False, ["wrong status"]),
    "more loss than promised": (failover(lost=[1029], promise=Promise("n1", 3, 12, True)), False, ["wrong status"]),
    "the address moves in time": (moved(10.3), False, []),
    "the address moves late": (moved(10.5), False, ["address late"]),
    "the address is never served": (moved(40), False, ["address late"]),
    "the address moves late on a slow machine": (moved(10.5, delays=[Span(10, 10.3)]), False, ["address late?"]),
    "two holders on a slow machine": (moved(10.3, ["n1"], delays=[Span(5, 11)]), False, ["two holders"]),
    "the address does not stay": (Events(3, commits("n1", 1, 0, 3), address=AddressEvents([AddressChange("n1", 2, [])], must_stay=True)),
                                  False, ["address lost"]),
    "a stall": (failover(14.1), False, ["stall"]),
    "a stall within the bound": (failover(13.8), False, []),
    "a stall without an end": (Events(40, commits("n1", 1, 0, 3)), False, ["stall"]),
    "an excused stall": (failover(30, excused=[Span(3, 20)]), True, []),
    "a stall that outlasts its excuse": (failover(32, excused=[Span(3, 20)]), True, ["stall"]),
    "a stall before its excuse": (failover(30, excused=[Span(15, 29)]), True, ["stall"]),
    "a stall beside a DCS that keeps its leader": (failover(15, excused=dcs_led_by(("n2", 0, 40))), False, ["stall"]),
    "a series of DCS elections": (failover(32, excused=dcs_led_by(*SERIES)), False, []),
    "a stall that outlasts the last DCS election": (failover(34, excused=dcs_led_by(*SERIES)), False, ["stall"]),
    "a stall before a DCS election": (failover(20, excused=dcs_led_by(("n1", 0, 16), ("n2", 18, 40))), False, ["stall"]),
    "a DCS leader that is cut off and does not know": (failover(16, excused=dcs_led_by(("n1", 0, 7), ("n2", 6, 40))), False, []),
    "a stall on a slow machine": (failover(15, delays=[Span(5, 7)]), False, ["stall?"]),
    "one delay, measured twice": (failover(15, delays=[Span(5, 5.7), Span(5.1, 5.7)]), False, ["stall"]),
    "a delay outside of the stall": (failover(15, delays=[Span(20, 25)]), False, ["stall"]),
    "a delay that is too short for the stall": (failover(35, delays=[Span(5, 7)]), False, ["stall"]),
}


@pytest.mark.parametrize("case", CASES)
def test_judge(case):
    events, synchronous, expected = CASES[case]
    verdict = judge(events, synchronous, stall_bound("etcd3", 6, False))
    assert [f.kind + "?" * f.overload for f in verdict.findings] == expected
