#!/usr/bin/python3
"""Time without writes when the leader's machine loses power, in a cluster that pgregent init and join have made on three machines.
On a fourth host, one client for each driver has an open connection with the printed string; --vip and --pooler are passed to pgregent init.
With --pooler, as many switchovers as runs follow, in which the errors of each client are counted.
With --fast-failover each loss waits for the short lease, and with --etcd-leader the lost leader also leads etcd.
The strings have their default timeout, or that of --timeout, which is also the deadline of each transaction in pgx.
With --pooler, one more client uses only the pooler of each machine; the slower one of the surviving two counts.
With --replica the machine of the etcd leader, a replica, is lost instead, and the primary must keep its leader key.
With --holder each loss of the leader is followed by that of a replica that holds the virtual IP, whose median must not be longer.
Root is needed. PGREGENT_BUILD names the directory of the programs. The exit status is 1 if a commit is lost,
two machines had the virtual IP, a bound is missed, or a switchover costs a client of the pooler an error."""
import argparse
import contextlib
import datetime
import math
import os
import pathlib
import random
import re
import statistics
import sys
import tempfile
import time

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path.insert(0, os.path.join(ROOT, "tests", "integration", "lib"))
os.environ.setdefault("PGREGENT_BUILD", "build/release")
import patroni_node_loss  # noqa: E402
from features.drivers import PROGRAMS, Client, default_timeout_s, lost_commits, printed_strings, running_clients, wait_commits  # noqa: E402
from features.one_address import VIP, AddressLog, holders, install_authorities, printed_string  # noqa: E402
from features.short_lease import is_etcd_leader, short_lease_of, wait_short_lease  # noqa: E402
from namespaces.machines import CONFIG, STATE, Machine, create_application, etcdctl, leader_key, machines_on_bridge, wait_cluster  # noqa: E402
from basics.util import remove_tree, wait_until  # noqa: E402

SURVIVING = "libpq through a surviving pooler"
BOUNDS_S = {SURVIVING + ": first commit after the promotion": 3, "address after the promotion": 0.5}
# A new cluster has work that does not recur, so the measurement at rest begins later.
SETTLE_S = 30
HOLDER_LOST = "without writes after the loss of a replica with the address"


def longest_wait_s(args: argparse.Namespace) -> float:
    """With TLS, JDBC can need twice its timeout."""
    return 2 * args.timeout + 60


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


def last_promotion(machines: list[Machine]) -> float:
    times = [t for m in machines for t in re.findall(r"^(\S+ \S+) UTC .*ready to accept connections", m.logged(), re.M)]
    return datetime.datetime.fromisoformat(max(times) + "+00:00").timestamp()


def wait_whole_cluster(machines: list[Machine]) -> Machine:
    leader = wait_cluster(machines, "Quorum Standby")
    wait_until(lambda: leader.run("pgregent", "nodes").stdout.count("yes   runs") == 3, 120, "all etcd members run", every=0.5)
    return leader


def move_etcd_leader(machines: list[Machine], to: Machine) -> bool:
    """True: it was there already."""
    present = next((m for m in machines if is_etcd_leader(m)), None)
    if present not in (None, to):
        files, target = f"{STATE}/{present.address}_2222.etcd", etcdctl(to, "endpoint", "status")[0]["Status"]["header"]["member_id"]
        present.run("etcdctl", "--endpoints", f"https://{present.address}:2322", "--cacert", files + "/ca.crt", "--cert", files + "/client.crt",
                    "--key", files + "/client.key", "move-leader", f"{target:x}")
    return present is to


def strings_for_each_pooler(machines: list[Machine], string: str) -> dict[str, str]:
    return {"libpq " + m.name: re.sub("@[^/]*", f"@{m.address}:6432", string) for m in machines}


def lose_machine(machines: list[Machine], args: argparse.Namespace, clients: list[Client], addresses: AddressLog) -> dict[str, float]:
    leader, replica = wait_whole_cluster(machines), args.replica
    # The agents would move the etcd leadership off the primary's machine too, but at most once a minute.
    if not args.etcd_leader and is_etcd_leader(leader):
        wait_until(lambda: move_etcd_leader(machines, machines[leader.number % len(machines)]), 120, "etcd has another leader", every=0.2)
    if short_lease_of(leader):
        wait_short_lease(leader, 2)
    lost = next(m for m in machines if is_etcd_leader(m)) if replica else leader
    key = leader_key(leader)
    wait_commits(clients)
    # The loss falls on a random moment between two renewals of the lease.
    time.sleep(random.uniform(0.2, 1.2))
    if args.etcd_leader:
        wait_until(lambda: move_etcd_leader(machines, leader), 120, "the primary's machine leads etcd", every=0.2)
    start = time.time()
    lost.power_off()
    if replica:
        wait_until(lambda: len(leader.members()) == 2, 120, "the member key of the replica expires", every=0.5)
        assert leader_key(leader) == key, "the primary has lost its leader key"
    clients = [c for c in clients if c.driver != "libpq " + lost.name]
    wait_commits(clients, bound=longest_wait_s(args))
    result = {}
    if gaps := [c.longest_gap(start) for c in clients if c.driver not in PROGRAMS]:
        result[SURVIVING + ": without writes"], resumed = max(gaps)
        if not replica:
            result[SURVIVING + ": first commit after the promotion"] = resumed - last_promotion(machines)
    for c in (c for c in clients if c.driver in PROGRAMS):
        result[f"{c.driver}: without writes"], resumed = c.longest_gap(start)
        if not replica:
            result[f"{c.driver}: first commit after the promotion"] = resumed - last_promotion(machines)
    if not replica and addresses.spans and addresses.spans[-1][1] > start:
        result["address after the promotion"] = addresses.spans[-1][1] - last_promotion(machines)
    lost.power_on()
    addresses.watch(lost)
    lost.start("pgregent", CONFIG)
    return result


def lose_holder(machines: list[Machine], args: argparse.Namespace, clients: list[Client], addresses: AddressLog) -> dict[str, float]:
    leader = wait_whole_cluster(machines)
    (lost,) = wait_until(lambda: holders(machines), 120, "a member has the address", every=0.2)
    if lost is leader:
        switch_over(machines)
        leader = wait_whole_cluster(machines)
    # As in a loss of the leader, the lost machine does not lead etcd.
    third = next(m for m in machines if m not in (leader, lost))
    wait_until(lambda: move_etcd_leader(machines, third), 120, "the third machine leads etcd", every=0.2)
    if short_lease_of(leader):
        wait_short_lease(leader, 2)
    wait_commits(clients)
    time.sleep(random.uniform(0.2, 1.2))
    assert holders(machines) == [lost], "the address has moved without a fault"
    start = time.time()
    lost.power_off()
    clients = [c for c in clients if c.driver in PROGRAMS]
    wait_commits(clients, bound=longest_wait_s(args))
    result = {f"{c.driver}: {HOLDER_LOST}": c.longest_gap(start)[0] for c in clients}
    lost.power_on()
    addresses.watch(lost)
    lost.start("pgregent", CONFIG)
    return result


def holder_costs_no_more(results: list[dict[str, float]]) -> bool:
    names = [name for name in results[0] if name.endswith(HOLDER_LOST)]
    return all(statistics.median(r[name] for r in results) <= statistics.median(r[name.replace(HOLDER_LOST, "without writes")] for r in results)
               for name in names)


def switch_over(machines: list[Machine]) -> None:
    leader = wait_whole_cluster(machines)
    wait_until(lambda: leader.run("pgregentctl", "status").returncode == 0, 120, lambda: leader.run("pgregentctl", "status").stdout, every=1)
    successor = machines[leader.number % len(machines)]
    assert "Successfully" in (said := leader.ok("pgregentctl", "switchover", "--candidate", successor.name, "--force")), said


def switchovers_cost_no_error(machines: list[Machine], clients: list[Client], count: int) -> bool:
    before = {c: len(c.errors) for c in clients}
    for _ in range(count):
        switch_over(machines)
        wait_commits(clients)
    errors = {c: c.errors[before[c]:] for c in clients}
    for c in clients:
        print(f"{c.driver}: {len(errors[c])} errors in {count} switchovers", *errors[c][:3], sep="\n    ")
    return not any(errors.values())


def summarize(results: list[dict[str, float]]) -> bool:
    """False: a bound is missed."""
    within = True
    for name in dict.fromkeys(name for result in results for name in result):
        times = sorted(result[name] for result in results if name in result)
        p50, p99 = (times[math.ceil(len(times) * share) - 1] for share in (0.5, 0.99))
        print(f"{name}, {len(times)} runs: min {times[0]:.2f} s, p50 {p50:.2f} s, p99 {p99:.2f} s, max {times[-1]:.2f} s")
        within = within and times[-1] <= BOUNDS_S.get(name, math.inf)
    return within


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=100)
    parser.add_argument("--ttl", type=int, help="instead of the one that init sets")
    parser.add_argument("--timeout", type=int, metavar="SECONDS", help="for pgregentctl connect")
    parser.add_argument("--replica", action="store_true")
    parser.add_argument("--holder", action="store_true", help="implies --vip and --pooler")
    parser.add_argument("--vip", action="store_true")
    parser.add_argument("--pooler", action="store_true")
    parser.add_argument("--fast-failover", metavar="TIME")
    parser.add_argument("--etcd-leader", action="store_true")
    parser.add_argument("--driver", choices=PROGRAMS, help="only this one")
    parser.add_argument("--no-switchovers", action="store_true")
    parser.add_argument("--patroni", type=int, metavar="RUNS", help="afterwards, so many losses in a cluster of Patroni")
    parser.add_argument("--rest", type=int, metavar="SECONDS", help="first measure the CPU time of the idle cluster for this long")
    args = parser.parse_args()
    if args.holder:
        args.vip = args.pooler = args.no_switchovers = True
    base = tempfile.mkdtemp(prefix="pgregent-node-loss.", dir="/tmp")
    print("logs: " + base)
    results: list[dict[str, float]] = []
    addresses = AddressLog()
    with machines_on_bridge(base, 3) as machines:
        for m in machines:
            install_authorities(m)
            addresses.watch(m)
        began = time.monotonic()
        token = machines[0].init_cluster(*["--vip", VIP] * args.vip, *["--pooler"] * args.pooler,
                                         *["--fast-failover", args.fast_failover] * bool(args.fast_failover))
        for m in machines[1:]:
            m.join(token)
        leader = wait_cluster(machines, "Quorum Standby")
        print(f"from init to a leader with two streaming quorum standbys: {time.monotonic() - began:.1f} s")
        create_application(leader)
        if args.rest:
            print_cost_at_rest(machines, leader, args.rest)
        if args.ttl:
            leader.ok("pgregentctl", "edit-config", "--force", "--set", f"ttl={args.ttl}")
        strings = {driver: text for driver, text in printed_strings(leader, args.timeout).items() if args.driver in (None, driver)}
        args.timeout = args.timeout or default_timeout_s(leader)
        for driver in [args.driver] if args.driver else PROGRAMS:
            print(f"{driver}: {strings.get(driver, 'not measured, because it has no string for this cluster')}")
        if args.pooler:
            strings |= strings_for_each_pooler(machines, printed_string(leader, "--timeout", str(args.timeout)))
        with running_clients(strings, leader.disk + STATE, args.timeout) as clients:
            for run in range(args.runs):
                results.append(lose_machine(machines, args, clients, addresses))
                results[-1] |= lose_holder(machines, args, clients, addresses) if args.holder else {}
                print(f"run {run + 1}: " + ", ".join(f"{name} {seconds:.2f} s" for name, seconds in results[-1].items()), flush=True)
            within = summarize(results) and holder_costs_no_more(results)
            if args.pooler and not args.no_switchovers:
                within &= switchovers_cost_no_error(machines, clients, args.runs)
        lost = lost_commits(clients, wait_cluster(machines, "Quorum Standby"))
        overlaps = addresses.overlaps()
    print(f"{len(lost)} of {sum(len(c.written) for c in clients)} commits lost" + f"; {len(overlaps)} times two machines had the address" * args.vip)
    if args.patroni:
        os.mkdir(base + "/patroni")
        summarize([{"Patroni, libpq: without writes": t} for t in patroni_node_loss.times_without_writes(base + "/patroni", args.patroni)])
    if not within or lost or overlaps:
        return 1
    remove_tree(base)
    return 0


if __name__ == "__main__":
    sys.exit(main())
