#!/usr/bin/python3
"""CPU time and memory of an idle leader and replica, for this build and another one that run side by side with the default timings.

usage: rest_cost.py OTHER_BUILD [SECONDS]"""
import contextlib
import os
import shutil
import sys
import tempfile
import time

import cluster_bench

os.environ.setdefault("PGREGENT_BUILD", os.path.join(cluster_bench.ROOT, "build/release"))

from members.cluster import Cluster  # noqa: E402
from members.installed import Installed  # noqa: E402
from basics.util import BUILD, give_to_pg_user  # noqa: E402

# The first minute has the bootstrap's remaining work.
SETTLE_S = 60


def start(stack: contextlib.ExitStack, build: str) -> Cluster:
    # Each member runs its own copy of the programs, so that it shares no more memory with the others than on a node of its own.
    class Member(Installed):
        def program(self, name: str) -> str:
            return os.path.join(build, name)

    work = tempfile.mkdtemp(prefix="pgregent-bench.")
    give_to_pg_user(work)
    stack.callback(shutil.rmtree, work)
    c = Cluster(work, n=2, member=Member, ttl=30, loop_wait=10, retry_timeout=10)
    stack.callback(c.stop)
    return c.start()


def main() -> None:
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    seconds = int(sys.argv[2]) if len(sys.argv) > 2 else 300
    with contextlib.ExitStack() as stack:
        this, other = (start(stack, os.path.abspath(build)) for build in (BUILD, sys.argv[1]))
        time.sleep(SETTLE_S)
        before = {m: cluster_bench.cpu(m) for m in this.members + other.members}
        time.sleep(seconds)
        for role, pair in zip(("leader", "replica"), zip(this.members, other.members)):
            cpu = [(cluster_bench.cpu(m) - before[m]) * 60 / seconds for m in pair]
            memory = [sum(cluster_bench.pss(pid)[0] for pid in cluster_bench.pids(m)) / 1024 for m in pair]
            print("%-8s CPU %.1f ms a minute, the other build %.1f (ratio %.2f); PSS %.1f MiB, the other build %.1f" % (
                role, *cpu, cpu[0] / cpu[1], *memory))


if __name__ == "__main__":
    main()
