#!/usr/bin/python3
"""Two clusters of pgregent init with three nodes each: one with delay and loss between its nodes, and a control without. A client commits
twice a second to each. Afterwards the etcd that each leader uses is frozen, so that the leader must renew its lease over new connections
to another node. Root is needed. The exit status is 1 if the distant primary is demoted or fenced."""
import argparse
import contextlib
import json
import os
import pathlib
import re
import signal
import statistics
import sys
import tempfile
import threading
import time

import psycopg2

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path.insert(0, os.path.join(ROOT, "tests", "integration", "lib"))
os.environ.setdefault("PGREGENT_BUILD", "build/release")
from basics.util import descendants, remove_tree, wait_until  # noqa: E402
from features import stall_history  # noqa: E402
from features.short_lease import short_lease_of, wait_short_lease  # noqa: E402
from namespaces.distance import far_apart  # noqa: E402
from namespaces.machines import Machine, connect, etcdctl, machines_on_bridge, wait_cluster  # noqa: E402
from patient_setup import init_with_long_lease, join_others, set_timings  # noqa: E402

COMMIT_EVERY_S = 0.5
FREEZE_S = 24  # This is longer than the DCS lease, which lasts 20 s while the short lease is in effect.


class Observed:
    """One cluster and its client, from the creation of this object until figures() is called."""

    def __init__(self, machines: list[Machine]) -> None:
        self.machines, self.leader = machines, wait_cluster(machines, "Quorum Standby", 300)
        self.commits_s: list[float] = []
        self.errors = 0
        self.before = self.counters()
        self.ending = threading.Event()
        self.client = threading.Thread(target=self.write, daemon=True)
        self.client.start()

    def write(self) -> None:
        while not self.ending.wait(COMMIT_EVERY_S):
            try:
                with connect(self.machines) as conn:
                    while not self.ending.wait(COMMIT_EVERY_S):
                        began = time.monotonic()
                        conn.cursor().execute("INSERT INTO t VALUES (1)")
                        self.commits_s.append(time.monotonic() - began)
            except psycopg2.Error:
                self.errors += 1

    def counters(self) -> dict[str, float]:
        metrics = self.leader.ok("curl", "-fsSk", f"https://{self.leader.address}:8008/metrics")

        def renewals(pattern: str) -> float:
            return float(re.findall(rf"^pgregent_lease_renewal_seconds_{pattern}.* (\S+)$", metrics, re.M)[0])
        events = json.loads(self.leader.ok("pgregentctl", "events", "--format", "json"))
        return {"demotions and fences": sum(event["name"] in ("demoting", "postgres_fenced") for event in events),
                "suspensions of the short lease": sum(event["name"] == "short_lease_ungranted" for event in events),
                "elections of etcd": etcdctl(self.leader, "endpoint", "status")[0]["Status"]["raftTerm"],
                "renewals": renewals("count"),
                "renewals over 1 s": renewals("count") - renewals(r'bucket.*le="1(?:\.0*)?"'),
                "renewals over 2.5 s": renewals("count") - renewals(r'bucket.*le="2\.50*"'),
                "seconds": renewals("sum")}

    def figures(self) -> dict[str, float]:
        self.ending.set()
        self.client.join(60)
        grown = {name: value - self.before[name] for name, value in self.counters().items()}
        mean_ms = 1000 * grown.pop("seconds") / max(grown["renewals"], 1)
        commits_s = self.commits_s or [float("nan")]
        return grown | {"mean renewal, ms": mean_ms, "commits": len(self.commits_s), "errors of the client": self.errors,
                        "median commit, ms": 1000 * statistics.median(commits_s), "longest commit, ms": 1000 * max(commits_s),
                        "short lease at the end, ms": short_lease_of(self.leader).get("lease_ms") or 0}


def report(title: str, clusters: list[Observed]) -> bool:
    """True: the distant primary has kept running."""
    distant, control = (c.figures() for c in clusters)
    print(f"\n{title:40} {'distant':>8} {'control':>8}")
    for name in distant:
        print(f"  {name:38} {distant[name]:8.0f} {control[name]:8.0f}", flush=True)
    return distant["demotions and fences"] == 0 and distant["errors of the client"] == 0 and distant["commits"] > 0


def signal_etcd(m: Machine, number: int) -> None:
    for pid in descendants(m.agent.pid):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if pathlib.Path(f"/proc/{pid}/comm").read_text() == "etcd\n":
                return os.kill(pid, number)
    raise AssertionError("no etcd runs on " + m.name)


def uses_own_etcd(m: Machine) -> bool:
    """A leader renews its lease every 2 s, so a connection that was idle for longer is not in use."""
    listing = m.ok("ss", "-HOtnpi", "state", "established", "dport", "2322")
    rows = [(int((re.findall(r"lastrcv:(\d+)", line) or [0])[0]), line.split()[3]) for line in listing.splitlines() if "pgregent-worker" in line]
    return bool(rows) and all(peer.split(":")[0] in (m.address, "127.0.0.1") for idle_ms, peer in rows if idle_ms < 3000)


def freeze_etcd(leaders: list[Machine]) -> None:
    wait_until(lambda: all(map(uses_own_etcd, leaders)), 300, "each leader uses the etcd of its own node", every=2)
    for m in leaders:
        signal_etcd(m, signal.SIGSTOP)
    time.sleep(FREEZE_S)
    for m in leaders:
        signal_etcd(m, signal.SIGCONT)


def forget_stalls(leader: Machine) -> None:
    """The setup overloads the machine, which may have raised the value of a new cluster."""
    etcdctl(leader, "put", "/service/main/" + stall_history.KEY, stall_history.NEW.text())
    wait_until(lambda: short_lease_of(leader).get("lease_ms") == stall_history.NEW.lease_ms, 60, "the value of a new cluster", every=0.5)
    wait_short_lease(leader, 2)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=int, default=20)
    parser.add_argument("--round-trip", type=float, default=80, metavar="MS")
    parser.add_argument("--loss", type=float, default=1, metavar="PERCENT", help="in each direction")
    parser.add_argument("--freezes", type=int, default=3)
    args = parser.parse_args()
    base = tempfile.mkdtemp(prefix="pgregent-distance.", dir="/tmp")
    print("logs: " + base, flush=True)
    with machines_on_bridge(base, 6) as machines, contextlib.ExitStack() as stack:
        groups = machines[:3], machines[3:]
        for group in groups:
            timings = init_with_long_lease(group[0])
            join_others(group)
        for group in groups:
            set_timings(group[0], timings)
            forget_stalls(wait_cluster(group, "Quorum Standby"))
        print(*timings, flush=True)
        # The distance comes last, because with loss the base backups would take minutes.
        distance = stack.enter_context(far_apart(groups[0], args.round_trip, args.loss))
        clusters, loads = [Observed(group) for group in groups], [os.getloadavg()[0]]
        for _ in range(args.minutes):
            time.sleep(60)
            loads.append(os.getloadavg()[0])
        kept = report(f"{args.minutes} minutes at {args.round_trip:g} ms", clusters)
        print(f"load average: min {min(loads):.1f}, median {statistics.median(loads):.1f}, max {max(loads):.1f}")
        print(f"{distance.lost} of {distance.sent + distance.lost} frames were dropped; "
              f"the others were {1000 * distance.late_s / distance.sent:.1f} ms late on average")
        print(*re.findall(r"^Round trips.*?\n\n", machines[0].run("pgregentctl", "doctor").stdout, re.M | re.S), end="")
        for number in range(args.freezes):
            clusters = [Observed(group) for group in groups]
            freeze_etcd([c.leader for c in clusters])
            kept &= report(f"freeze {number + 1} of the leader's etcd", clusters)
    if kept:
        remove_tree(base)
    return 0 if kept else 1


if __name__ == "__main__":
    sys.exit(main())
