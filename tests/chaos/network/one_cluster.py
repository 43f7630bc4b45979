"""The process that runs one cluster. It prints one line of JSON for each fault, and exits early when the cluster does not heal."""
import contextlib
import dataclasses
import datetime
import json
import sys
import time

import psycopg2

from basics import util
from failures.busy_database import BusyDatabase
from failures.commit_probe import UNDECIDED, WAITED, Prober
from failures.wal_network import WalNetwork

from .background import Probed
from .faults import Fault
from .judge import delay_within, judge, stall_bound
from .members import HEAL_S, Cluster, Setup, sql
from .tuning import Tuning


def time_of_day(monotonic: float) -> str:
    """In the form of the logs of the members."""
    return datetime.datetime.fromtimestamp(time.time() - time.monotonic() + monotonic).strftime("%H:%M:%S.%f")[:-3]


def heal(cluster: Cluster) -> tuple[str, set[int]]:
    """Returns what has not healed, and the acknowledged values that the primary lacks."""
    begin = time.monotonic()
    while True:
        problem = cluster.wait_healthy(begin, HEAL_S)
        commits = list(cluster.clients.commits)
        primary = next(host for host in cluster.members if host.name == commits[-1].host)
        try:
            return problem, {c.value for c in commits} - {value for value, in sql(primary, "SELECT value FROM probe")}
        except psycopg2.Error as e:
            if cluster.clients.expired(begin, HEAL_S):
                return problem or f"could not read the values on {primary.name}: {e}", set()


def start_background(cluster: Cluster) -> tuple[Prober, BusyDatabase]:
    setup, target, network = cluster.setup, Probed(cluster), WalNetwork()
    # A /sync that the test cannot read would excuse every commit.
    util.wait_until(lambda: (keys := target.keys()) and keys.leader and bool(keys.sync) == setup.synchronous, HEAL_S, "the test reads /sync", 0.3)
    prober = Prober(target, network)
    busy = BusyDatabase(target.servers, target.leader, network, f"{setup.seed} {setup.store} {setup.mode} {setup.first}",
                        lambda text: print(time_of_day(time.monotonic()), text, file=sys.stderr, flush=True))
    prober.start()
    if setup.busy:
        busy.start()
    return prober, busy


def probes_since_last_call(prober: Prober, busy: BusyDatabase) -> tuple[dict[str, int], list[tuple[float, str]]]:
    if error := prober.error or busy.error:
        raise RuntimeError("a thread of the test has failed: " + error)
    with prober.turn:
        counts, violations, prober.violations = dict(prober.counts), prober.violations, []
        prober.counts.clear()
    return {"probes": sum(n for (_, outcome), n in counts.items() if outcome != UNDECIDED),
            "probes_waited": sum(n for (_, outcome), n in counts.items() if outcome == WAITED)}, violations


def run_cluster(setup: Setup) -> None:
    cluster = Cluster(setup)
    prober, busy = start_background(cluster)
    known_lost: set[int] = set()
    judged_until = cluster.clients.commits[-1].got
    for number in range(setup.first, setup.last + 1):
        tuning = Tuning(cluster, number) if setup.tunes else None
        fault, dcs_leader = Fault(cluster, number), cluster.dcs.leader()
        begin = time.monotonic()
        # The end of an episode would continue a process of a frozen host.
        with busy.paused() if fault.kind in ("freeze", "near_expiry") else contextlib.nullcontext():
            with tuning.during_fault() if tuning else contextlib.nullcontext():
                text = fault.inject()
        removed = time.monotonic()
        problem, lost = heal(cluster)
        probes, did_not_wait = probes_since_last_call(prober, busy)
        events = cluster.clients.since(judged_until)
        elections = cluster.dcs_watch.elections_since(judged_until)
        events.lost, events.excused, events.frozen = sorted(lost - known_lost), fault.excused + elections, fault.frozen
        events.promise, events.did_not_wait = fault.promise, did_not_wait
        if cluster.address:
            events.address = cluster.address.since(judged_until, fault.keeps_address)
        events.unhealed = problem and (f"{events.end - removed:.0f} s after the fault: {problem}; scheduling delays in that time: "
                                       f"{sum(delay_within(events.delays, removed, events.end)):.0f} s")
        known_lost, judged_until = known_lost | lost, max(c.got for c in events.commits)
        # A DCS that lost its majority can elect the same server again.
        lost_majority = fault.kind in ("dcs_outage", "power_cut_and_dcs_outage", "blackout")
        elected = bool(elections) or lost_majority or cluster.dcs.leader() is not dcs_leader
        verdict = judge(events, setup.synchronous, stall_bound(setup.store, setup.longest_ttl, elected) + setup.busy_s)
        if verdict.findings:
            with open(f"{setup.logs}/fault-{number}.json", "w") as f:
                json.dump(dataclasses.asdict(events), f)
        print(json.dumps({**dataclasses.asdict(verdict), **probes, "number": number, "text": text, "at": time_of_day(begin), "elected": elected,
                          "findings": [{**f._asdict(), "at": time_of_day(f.at)} for f in verdict.findings], "heal_s": events.end - removed,
                          "commits": len(events.commits) - 1, "lost": len(events.lost), "unhealed": bool(problem),
                          "elections": len(elections), "leaderless_s": sum(e.end - e.begin for e in elections),
                          "holders": [c.holders for c in events.address.changes],
                          "leases_ms": [tuning.found_ms, tuning.value_ms()] if tuning else [],
                          "excuse": events.excused[0].what if events.excused else "", "leader": cluster.roles[0].name}), flush=True)
        if problem:
            return
