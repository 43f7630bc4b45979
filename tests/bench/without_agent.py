#!/usr/bin/python3
"""pgbench on three nodes of pgregent init, in turns with their agents and without them. Root is needed.

An agent that stops in maintenance mode leaves PostgreSQL running, so both sides have the same servers, data, settings and replication.
The embedded etcd stops with its agent. A second cluster would not do: the first one's agents would take processor time from it too.
All three nodes share this machine, so pgbench bears the cost of three agents and three etcd servers."""
import argparse
import base64
import collections
import json
import os
import re
import statistics
import subprocess
import sys
import tempfile
import time

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path.insert(0, os.path.join(ROOT, "tests", "integration", "lib"))
os.environ.setdefault("PGREGENT_BUILD", "build/release")
import cpu_time  # noqa: E402
from basics.util import pg_bin, wait_until  # noqa: E402
from features.short_lease import wait_short_lease  # noqa: E402
from namespaces.machines import (CONFIG, PASSWORD, Machine, create_application, etcdctl, machines_on_bridge, three_commands,  # noqa: E402
                                 wait_ok, wait_voters)

PROGRAMS = ("pgregent", "etcd")
CLIENTS = 4
LOAD = ("--no-vacuum", "--client", CLIENTS, "--protocol", "prepared")
WARM_UP_S = 2
# For this long after its start, a node reads its registry in etcd five times as often as later.
AGENT_START_S = 15
SERVERS = ("SELECT pg_postmaster_start_time(), current_setting('synchronous_standby_names'), count(*)"
           " FROM pg_stat_replication WHERE sync_state = 'quorum'")


def pgbench(leader: Machine, *options: object) -> str:
    return subprocess.run([pg_bin("pgbench"), "-h", leader.address, "-U", "app", *map(str, options), "bench"], check=True, text=True,
                          env={**os.environ, "PGPASSWORD": PASSWORD}, stdout=subprocess.PIPE, timeout=3600).stdout


def rate(leader: Machine, seconds: int) -> float:
    said = pgbench(leader, *LOAD, "--time", seconds)
    assert (found := re.search(r"tps = ([\d.]+)", said)), f"no transaction has ended within {seconds} s: {said}"
    return float(found[1])


def used_ms(machines: list[Machine]) -> collections.Counter[str]:
    return sum(map(cpu_time.by_program_ms, machines), collections.Counter())


def set_maintenance_mode(machines: list[Machine], leader: Machine, on: bool) -> None:
    """The command is repeated, because etcd may just have been started."""
    def is_set() -> bool:
        leader.run("pgregentctl", "pause" if on else "resume")
        keys = etcdctl(leader, "get", "--prefix", "/service/main/members/").get("kvs", [])
        return [bool(json.loads(base64.b64decode(key["value"])).get("pause")) for key in keys] == [on] * len(machines)
    wait_until(is_set, 90, "all members have changed their mode", every=0.2)


def stop_agents(machines: list[Machine], leader: Machine) -> None:
    set_maintenance_mode(machines, leader, True)
    for m in machines:
        m.terminate_agent()
    wait_until(lambda: used_ms(machines).keys().isdisjoint(PROGRAMS), 90, "the agents and etcd have stopped", every=0.2)


def start_agents(machines: list[Machine], leader: Machine) -> None:
    for m in machines:
        m.start("pgregent", CONFIG)
    wait_until(lambda: re.search(r"^Writes: +yes", leader.run("pgregentctl", "status").stdout, re.M), 90, "the leader is back", every=0.3)
    set_maintenance_mode(machines, leader, False)
    wait_ok(leader)
    wait_short_lease(leader, 2)
    time.sleep(AGENT_START_S - WARM_UP_S)


def spread(values: list[float], digits: int) -> str:
    return " / ".join(f"{value:.{digits}f}" for value in (min(values), statistics.median(values), max(values)))


def compare(machines: list[Machine], leader: Machine, seconds: int, end: float) -> None:
    rates: dict[bool, list[float]] = {True: [], False: []}
    shares: dict[str, list[float]] = {program: [] for program in PROGRAMS}
    servers, agents, pair_s = leader.sql(SERVERS), True, 0.0
    rate(leader, max(seconds, AGENT_START_S))
    while len(rates[True]) < 2 or time.monotonic() + pair_s < end:
        began = time.monotonic()
        # Each pair begins as the last one has ended, so a steady drift favours neither side.
        for second in (False, True):
            if second:
                (stop_agents if agents else start_agents)(machines, leader)
                agents = not agents
                pgbench(leader, *LOAD, "--time", WARM_UP_S)
            before = used_ms(machines)
            rates[agents].append(rate(leader, seconds))
            for program in PROGRAMS * agents:
                shares[program].append((used_ms(machines) - before)[program] / seconds / 10 / len(machines))
            assert leader.sql(SERVERS) == servers, f"{leader.logged()[-20000:]}\nthe servers have changed; on a busy machine, use --ttl"
        pair_s = max(pair_s, time.monotonic() - began)
        print(f"{rates[True][-1]:.0f} tps with agents, {rates[False][-1]:.0f} without; the pair took {time.monotonic() - began:.0f} s", flush=True)
    ratios = [a / b for a, b in zip(rates[True], rates[False])]
    print(f"minimum / median / maximum of {len(ratios)} pairs of {seconds} s, at a load average of {os.getloadavg()[0]:.1f}")
    print(f"tps with agents: {spread(rates[True], 0)}\ntps without: {spread(rates[False], 0)}")
    print(f"with / without: {spread(ratios, 3)}; mean {statistics.mean(ratios):.3f}, "
          f"standard error {statistics.stdev(ratios) / len(ratios) ** 0.5:.3f}")
    for program in PROGRAMS:
        print(f"{program} on each node, % of a core: {spread(shares[program], 2)}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=20, help="for the whole run, which has at least two pairs")
    parser.add_argument("--seconds", type=int, default=5, help="of one round")
    parser.add_argument("--ttl", type=int, help="instead of the one that init sets; for a busy machine")
    args = parser.parse_args()
    end = time.monotonic() + args.minutes * 60
    with tempfile.TemporaryDirectory(prefix="pgregent-pgbench.") as base, machines_on_bridge(base, 3) as machines:
        leader = three_commands(machines)
        if args.ttl:
            leader.ok("pgregentctl", "edit-config", "--force", f"--set=ttl={args.ttl}", f"--set=retry_timeout={args.ttl // 3}")
        create_application(leader)
        leader.sql("CREATE DATABASE bench OWNER app")
        pgbench(leader, "--initialize", "--quiet", "--scale", CLIENTS)
        wait_voters(leader, machines)
        wait_ok(leader)
        wait_short_lease(leader, 2)
        compare(machines, leader, args.seconds, end)


if __name__ == "__main__":
    main()
