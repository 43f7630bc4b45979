#!/usr/bin/python3
"""pgbench with and without protect_commits. Two clusters with a synchronous standby each run at once, and get the load in turns.

usage: commit_module.py [RUNS]
Without fsync and with one-row transactions, the commit is as large a part of the work as it can be."""
import contextlib
import os
import re
import statistics
import subprocess
import sys
import tempfile

from beside_patroni import ROOT, leave_root

SECONDS = 5
LOADS = {"one INSERT": ["--file", "-"], "tpcb-like": ["--builtin", "tpcb-like"]}


def pgbench(m, *options: str) -> str:
    from basics.util import pg_bin
    return subprocess.run([pg_bin("pgbench"), "-h", "127.0.0.1", "-p", str(m.pg), "-U", "postgres", *options, "postgres"], check=True, text=True,
                          input="INSERT INTO pgbench_history (tid) VALUES (1)", capture_output=True, timeout=300).stdout


def start(stack: contextlib.ExitStack, protect: bool):
    from features.commit_module import finds_module
    from members.cluster import Cluster
    from members.incidents import CALM, FastMember, settings
    from members.sync_key import wait_promise
    base = stack.enter_context(tempfile.TemporaryDirectory(dir="/dev/shm"))
    c = Cluster(base, 2, member=FastMember, protect_commits=protect, synchronous_mode=True, **CALM,
                postgresql=settings({"shared_buffers": "256MB", **finds_module()}))
    stack.callback(c.stop)
    leader = c.start().leader()
    wait_promise(c, ["n1"])
    assert ("pgregent_commits" in leader.sql("SHOW shared_preload_libraries")[0][0]) == protect
    pgbench(leader, "--initialize", "--scale", "4")
    return leader


def main() -> None:
    runs = int(sys.argv[1]) if len(sys.argv) > 1 else 7
    leave_root()
    sys.path.insert(0, os.path.join(ROOT, "tests/integration/lib"))
    with contextlib.ExitStack() as stack:
        leaders = {protect: start(stack, protect) for protect in (False, True)}
        for name, load in LOADS.items():
            rates: dict[bool, list[float]] = {False: [], True: []}
            for run in range(runs):
                for protect in (run % 2 == 0, run % 2 == 1):
                    said = pgbench(leaders[protect], *load, "--client", "4", "--protocol", "prepared", "--time", str(SECONDS))
                    rates[protect].append(float(re.search(r"tps = ([\d.]+)", said)[1]))
            ratios = sorted(on / off for on, off in zip(rates[True], rates[False]))
            print(f"{name}: {statistics.median(rates[False]):.0f} tps without, {statistics.median(rates[True]):.0f} with; "
                  f"ratio of the pairs {statistics.median(ratios):.3f} ({ratios[0]:.3f} to {ratios[-1]:.3f})")


if __name__ == "__main__":
    main()
