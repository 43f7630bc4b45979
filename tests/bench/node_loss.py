#!/usr/bin/python3
"""Time without writes when the leader's machine loses power, in a cluster that pgregent init and join have made on three machines.
With --replica the machine of the etcd leader, a replica, is lost instead, and the primary must keep its leader key.
Root is needed. PGREGENT_BUILD names the directory of the programs. The exit status is 1 if p99 is 10 s or more, or a commit is lost."""
import argparse
import contextlib
import itertools
import math
import os
import pathlib
import random
import sys
import tempfile
import time
from collections.abc import Iterator

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path.insert(0, os.path.join(ROOT, "tests", "integration", "lib"))
os.environ.setdefault("PGREGENT_BUILD", "build/release")
from namespaces.machines import (Machine, create_application, etcdctl, insert, leader_key, machines_on_bridge, three_commands,  # noqa: E402
                                 wait_cluster)
from basics.util import remove_tree, wait_until  # noqa: E402

BOUND_S = 10
# A new cluster has work that does not recur, so the measurement at rest begins later.
SETTLE_S = 30


def is_etcd_leader(m: Machine) -> bool:
    status = etcdctl(m, "endpoint", "status")[0]["Status"]
    return status["header"]["member_id"] == status.get("leader")


def cpu_ms(m: Machine, program: str) -> float:
    """The CPU time of all threads of the machine's processes whose name begins with this."""
    namespace, total = os.readlink(f"/proc/{m.init}/ns/pid"), 0
    for process in pathlib.Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if os.readlink(process / "ns/pid") == namespace and (process / "comm").read_text().startswith(program):
                total += sum(int(path.read_text().split()[0]) for path in process.glob("task/*/schedstat"))
    return total / 1e6


def print_cost_at_rest(machines: list[Machine], leader: Machine, seconds: int) -> None:
    time.sleep(SETTLE_S)
    before = {(m, program): cpu_ms(m, program) for m in machines for program in ("pgregent", "etcd")}
    time.sleep(seconds)
    for (m, program), used in before.items():
        role = "leader" if m is leader else "replica"
        print(f"at rest, {program} on {m.name} ({role}): {(cpu_ms(m, program) - used) * 60 / seconds:.0f} ms of CPU a minute")


def lose_machine(machines: list[Machine], replica: bool, numbers: Iterator[int], written: list[int]) -> float:
    def write(to: list[Machine]) -> bool:
        n = next(numbers)
        if done := insert(to, n):
            written.append(n)
        return done
    leader = wait_cluster(machines, "Quorum Standby")
    wait_until(lambda: leader.run("pgregent", "nodes").stdout.count("yes   runs") == 3, 120, "all etcd members run", every=0.5)
    # The agents move the etcd leadership off the primary's machine, at most once a minute.
    wait_until(lambda: not is_etcd_leader(leader), 120, "the etcd leader is on another machine", every=0.5)
    lost = next(m for m in machines if is_etcd_leader(m)) if replica else leader
    others, key = [m for m in machines if m is not lost], leader_key(leader)
    # The loss falls on a random moment between two renewals of the lease.
    until = time.monotonic() + random.uniform(1, 3)
    while time.monotonic() < until:
        assert write([leader])
    start = time.monotonic()
    lost.power_off()
    wait_until(lambda: write(others), 120, "a write on another machine", every=0.03)
    gap = time.monotonic() - start
    if replica:
        wait_until(lambda: len(leader.members()) == 2, 120, "the member key of the replica expires", every=0.5)
        assert leader_key(leader) == key, "the primary has lost its leader key"
    lost.reboot()
    return gap


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=100)
    parser.add_argument("--ttl", type=int, help="instead of the one that init sets")
    parser.add_argument("--replica", action="store_true")
    parser.add_argument("--rest", type=int, metavar="SECONDS", help="first measure the CPU time of the idle cluster for this long")
    args = parser.parse_args()
    base = tempfile.mkdtemp(prefix="pgregent-node-loss.", dir="/tmp")
    print("logs: " + base)
    gaps: list[float] = []
    written: list[int] = []
    numbers = itertools.count()
    with machines_on_bridge(base, 3) as machines:
        began = time.monotonic()
        leader = three_commands(machines)
        print(f"from init to a leader with two streaming quorum standbys: {time.monotonic() - began:.1f} s")
        create_application(leader)
        if args.rest:
            print_cost_at_rest(machines, leader, args.rest)
        if args.ttl:
            leader.ok("pgregentctl", "edit-config", "--force", "--set", f"ttl={args.ttl}")
        for run in range(args.runs):
            gaps.append(lose_machine(machines, args.replica, numbers, written))
            print(f"run {run + 1}: {gaps[-1]:.2f} s", flush=True)
        lost = set(written) - set(map(int, wait_cluster(machines, "Quorum Standby").sql("SELECT n FROM t").split()))
    gaps.sort()
    p50, p99 = (gaps[math.ceil(len(gaps) * share) - 1] for share in (0.5, 0.99))
    print(f"{len(gaps)} runs: min {gaps[0]:.2f} s, p50 {p50:.2f} s, p99 {p99:.2f} s, max {gaps[-1]:.2f} s")
    print(f"{len(lost)} of {len(written)} commits lost")
    if p99 >= BOUND_S or lost:
        return 1
    remove_tree(base)
    return 0


if __name__ == "__main__":
    sys.exit(main())
