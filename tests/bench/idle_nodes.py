#!/usr/bin/python3
"""CPU time and disk writes of idle nodes with their etcd, in two clusters of pgregent init that run side by side: one of this build,
and one of another. PostgreSQL is not counted. Root is needed."""
import argparse
import os
import statistics
import sys
import tempfile

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path.insert(0, os.path.join(ROOT, "tests", "integration", "lib"))
os.environ.setdefault("PGREGENT_BUILD", "build/release")
from basics.util import BUILD  # noqa: E402
from features.short_lease import short_lease_of, wait_short_lease  # noqa: E402
from idle_cost import CPU, PROGRAMS, WRITTEN, Cost, measure  # noqa: E402
from namespaces.machines import Machine, leader_key, machines_on_bridge, three_commands, wait_voters  # noqa: E402


def create(machines: list[Machine], build: str) -> Machine:
    for m in machines:
        m.env["PATH"] = m.env["PATH"].replace(BUILD, build, 1)
    leader = three_commands(machines)
    wait_voters(leader, machines)
    if short_lease_of(leader):
        wait_short_lease(leader, 2)
    return leader


def figures(costs: dict[Machine, Cost], leader: Machine) -> dict[str, float]:
    replicas, rows = [m for m in costs if m is not leader], {}
    for unit in (CPU, WRITTEN):
        for role, machines in (("leader", [leader]), ("replica", replicas)):
            rows |= {f"{unit}, {program} on a {role}": statistics.mean(costs[m][program, unit] for m in machines) for program in PROGRAMS}
        rows[f"**{unit}, both on an average node**"] = sum(cost[program, unit] for cost in costs.values() for program in PROGRAMS) / len(costs)
    return rows


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("other", help="the directory of the other build's programs")
    parser.add_argument("--minutes", type=float, default=5)
    args = parser.parse_args()
    if not os.path.exists(args.other + "/pgregent"):
        parser.error(f"{args.other} has no program pgregent")
    with tempfile.TemporaryDirectory(prefix="pgregent-idle.", dir="/var/tmp") as base, machines_on_bridge(base, 6) as machines:
        clusters = [machines[:3], machines[3:]]
        leaders = [create(cluster, build) for cluster, build in zip(clusters, (BUILD, os.path.abspath(args.other)))]
        keys = list(map(leader_key, leaders))
        this, other = map(figures, measure(clusters, args.minutes * 60), leaders)
        assert list(map(leader_key, leaders)) == keys, "a leader has lost its key, so its cluster was not idle"
        print("| a minute | this build | the other | ratio |\n| --- | --- | --- | --- |")
        for name in this:
            print(f"| {name} | {this[name]:.0f} | {other[name]:.0f} | {f'{this[name] / other[name]:.2f}' if other[name] else ''} |")
        print("short lease in ms:", *(short_lease_of(leader).get("lease_ms") for leader in leaders), f"; load average {os.getloadavg()[1]:.1f}")


if __name__ == "__main__":
    main()
