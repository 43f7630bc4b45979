#!/usr/bin/python3
"""A cluster of pgregent init and join, with its defaults, under pgbench while processors, memory and disk are all busy. It must keep
its leader key and its postmasters. Root is needed, and a machine that has no other work. PGREGENT_BUILD names the directory of the programs."""
import argparse
import itertools
import os
import re
import subprocess
import sys
import tempfile
import time

from soak import ALARMS

os.environ.setdefault("PGREGENT_BUILD", "build/release")
from features.short_lease import short_lease_of, wait_short_lease  # noqa: E402
from namespaces.machines import Machine, leader_key, machines_on_bridge, three_commands  # noqa: E402
from basics.util import remove_tree  # noqa: E402

# It offers itself to the OOM killer, which makes the run fail: the pressure would be gone.
MEMORY = """import sys
open("/proc/self/oom_score_adj", "w").write("1000")
held = bytearray(int(sys.argv[1]))
while True:
    for at in range(0, len(held), 4096):
        held[at] ^= 1
"""
# Like a checkpoint or a backup: many dirty pages, then one fsync, on the file system of PostgreSQL and etcd.
DISK = """import os, sys
block = os.urandom(1 << 20)
with open(sys.argv[1], "wb", buffering=0) as f:
    while True:
        f.seek(0)
        for _ in range(int(sys.argv[2])):
            f.write(block)
        os.fsync(f.fileno())
"""


def available_bytes() -> int:
    with open("/proc/meminfo") as f:
        return next(int(line.split()[1]) for line in f if line.startswith("MemAvailable")) * 1024


def facts(machines: list[Machine]) -> dict[str, object]:
    starts = {"the postmaster of " + m.name: m.sql("SELECT pg_postmaster_start_time()") for m in machines}
    return {"the leader key": leader_key(machines[1]), **starts}


def soak(machines: list[Machine], base: str, args: argparse.Namespace) -> list[str]:
    leader = three_commands(machines)
    if args.fast_failover:
        leader.ok("pgregentctl", "edit-config", "--force", "--set", "fast_failover=" + args.fast_failover)
    # init turns it on by itself.
    has_short_lease = args.fast_failover not in ("off", "observe")
    if has_short_lease:
        wait_short_lease(leader, 2)
    leader.as_postgres("pgbench", "-i", "-q", "-s", "10")
    before, since = facts(machines), [len(m.logged()) for m in machines]

    def alarms() -> list[str]:
        return [f"{m.name}: {line}" for m, at in zip(machines, since) for line in m.logged()[at:].splitlines() if ALARMS.search(line)]
    python = [sys.executable, "-c"]
    pressure = [subprocess.Popen(python + ["while True: pass"]) for _ in range(args.busy)]
    pressure.append(subprocess.Popen(python + [MEMORY, str(available_bytes() * args.memory // 100)]))
    pressure.append(subprocess.Popen(python + [DISK, base + "/pressure", str(args.burst)]))
    leader.start("setpriv", "--reuid", "postgres", "--regid", "postgres", "--init-groups", "pgbench", "-c", "16", "-j", "2", "-T", args.minutes * 60)
    try:
        while leader.agent.poll() is None and not alarms():
            time.sleep(5)
        bad = [f"a process of the pressure has exited with {p.returncode}" for p in pressure if p.poll() is not None]
        print(f"load average {os.getloadavg()[0]:.1f}, {available_bytes() >> 20} MB available")
    finally:
        for p in pressure:
            p.kill()
            p.wait()
        os.unlink(base + "/pressure")
    print("\n".join(line for line in leader.read("/stdout").splitlines() if re.match("tps|latency average|number of failed", line)))
    print("the lease was renewed late %d times" % leader.logged()[since[0]:].count("DCS is not accessible"))
    if has_short_lease:
        lengths = re.findall(r"short lease begins lease_ms=(\d+)", leader.logged())
        print("lengths of the short lease in ms:", *(length for length, _ in itertools.groupby(lengths)))
        print("its length at the end:", short_lease_of(leader).get("lease_ms") or "off")
        print("the short lease was suspended %d times" % leader.logged()[since[0]:].count("short_lease_ungranted"))
        print("leases that would have expired:", short_lease_of(leader).get("expiries"))
    if bad := bad + alarms():
        return bad
    now = facts(machines)
    return [f"{what} has changed" for what in before if now[what] != before[what]] + ["pgbench has failed"] * (leader.agent.returncode != 0)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=int, default=360)
    parser.add_argument("--busy", type=int, default=2 * (os.cpu_count() or 1), help="busy loops")
    parser.add_argument("--memory", type=int, default=90, help="percent of the available memory")
    parser.add_argument("--burst", type=int, default=512, help="MB between two calls of fsync")
    parser.add_argument("--fast-failover", metavar="VALUE", help="instead of the one that init sets")
    args = parser.parse_args()
    base = tempfile.mkdtemp(prefix="pgregent-soak.", dir="/var/tmp")
    print("logs: " + base)
    with machines_on_bridge(base, 3) as machines:
        bad = soak(machines, base, args)
    print("\n".join(bad) or f"no failover, no fencing and no restart in {args.minutes} minutes")
    if not bad:
        remove_tree(base)
    return bool(bad)


if __name__ == "__main__":
    sys.exit(main())
