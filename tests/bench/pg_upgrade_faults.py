#!/usr/bin/python3
"""One fault in one phase of a major upgrade, for each pair, on a new cluster of three with synchronous replication: the version in which it
ends, and the time from the end of the fault to a commit. The exit status is 1 if that takes over 30 s, or a commit is lost. Needs root."""
import argparse
import concurrent.futures
import contextlib
import os
import shutil
import subprocess
import sys
import tempfile
import time
from typing import Iterator

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "integration", "lib"))
os.environ.setdefault("PGREGENT_BUILD", "build/release")
from dcs_servers import stores  # noqa: E402
from features.backup_rig import kill_node  # noqa: E402
from members.cluster import Cluster, WriteProbe  # noqa: E402
from failures.faults import kill, through_proxies  # noqa: E402
from namespaces.own_network import own_network  # noqa: E402
from features.pg_upgrade_rig import BOUND, PlacedMember, Upgrade  # noqa: E402
from basics.util import as_pg_user, descendants, give_to_pg_user, processes_with, wait_until  # noqa: E402

BOUND_S = 30
# The program that is held in each of these phases. pg_upgrade is held after it has linked the files.
HELD = {"preparing": "initdb", "dumping": "pg_dumpall", "restoring": "pg_restore", "linked": "pg_upgrade"}
PHASES = [*HELD, "upgraded", "finishing", "reverting"]
FAULTS = ["supervisor", "helpers", "postgres", "cut", "isolation", "power", "replica-cut", "replica-isolation", "replica-power"]
FIRST_GID = 61000
TIMED_OUT = 124  # the exit status of timeout(1)


class MarkedMember(PlacedMember):
    """Its processes have a group of their own, by which nftables tells its connections from those of the other members."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        super().__init__(cluster, name)
        user, self.gid = as_pg_user(), FIRST_GID + int(name[1:])
        self.prefix = ["setpriv", "--reuid=%d" % user["user"], "--regid=%d" % self.gid, "--groups=%d" % user["group"]]


@contextlib.contextmanager
def cut_from_members(m: MarkedMember) -> Iterator[None]:
    """The writers still reach every member, like applications on its own host."""
    pairs = [pair for other in m.cluster.others(m) for pair in ((m, other), (other, m))]
    rules = ["meta skgid %d tcp dport { %d, %d } ct mark set 1" % (client.gid, server.pg, server.rest) for client, server in pairs]
    # Packets are dropped on input, so that the sender gets no error.
    table = ("table inet cut { chain output { type filter hook output priority 0; %s; }; "
             "chain input { type filter hook input priority 0; ct mark 1 drop; }; }" % "; ".join(rules))
    subprocess.run(["nft", "-f", "-"], input=table, text=True, check=True, timeout=BOUND)
    try:
        # In some phases the members send each other nothing, so the rules are tried with connections of the bench.
        probes = [subprocess.Popen([*client.prefix, "timeout", "1", "bash", "-c", ": >/dev/tcp/127.0.0.1/%d" % server.rest])
                  for client, server in pairs]
        yield
        assert [probe.wait(BOUND) for probe in probes] == [TIMED_OUT] * len(pairs), "the members still reach each other"
    finally:
        subprocess.run(["nft", "delete", "table", "inet", "cut"], check=True, timeout=BOUND)


def reach(u: Upgrade, phase: str) -> None:
    n0, n1, n2 = u.c.members
    if phase in HELD:
        u.hold(HELD[phase])
    u.request("n2")
    if phase in HELD:
        u.wait_held(HELD[phase])
        return
    wait_until(lambda: u.state().get("phase") == "upgraded", BOUND, "the decision", 0.01)
    if phase != "upgraded":
        u.wait_serving(u.to, [n0, n1])
        wait_until(lambda: u.stored()["analyzed"] and '"kept"' in u.c.store.get("members/n2"), BOUND, "n2 is kept")
        request = {"action": "finish" if phase == "finishing" else "back", "lose_writes": True}
        wait_until(lambda: n0.status("/pgregent/pg-upgrade", "POST", request)[0] == 200, BOUND, "the request is accepted", 0.2)


def kill_all_of(pids: set[int]) -> None:
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            kill(pid)


def inject(u: Upgrade, m: MarkedMember, fault: str) -> None:
    """Returns when the fault has ended. A node stays away until its member key has expired."""
    helpers = {m.helper(name) for name in ("deadman", "worker", "files", "api")} - {None}
    if fault == "helpers":
        kill_all_of(helpers)
    elif fault == "postgres":
        kill_all_of((descendants(m.proc.pid) | set(processes_with(m.dir + "/data"))) - helpers)
    elif fault == "supervisor":
        kill(m.proc.pid)
        m.proc.wait(BOUND)
        m.start()
    elif fault == "isolation":
        with cut_from_members(m):
            inject(u, m, "cut")
    else:
        proxy = u.c.store.proxies[m.name]
        proxy.cut("mute") if fault == "cut" else kill_node(m)
        wait_until(lambda: u.c.store.get("members/" + m.name) is None, BOUND, "the member key expires", 0.3)
        proxy.heal() if fault == "cut" else m.start()


def outcome(u: Upgrade, writers: WriteProbe, phase: str, ended: float) -> tuple[str, float, int]:
    final = {"finishing": ("finished",), "reverting": ("reverted", "upgraded")}.get(phase, ("aborted", "upgraded"))
    result = wait_until(lambda: (now := u.stored()["phase"]) in final and now, BOUND, lambda: "one of %s: %s" % (final, u.stored()), 0.2)
    members = u.c.members[:2] if result == "upgraded" else u.c.members
    leader = u.wait_serving(u.to if result in ("upgraded", "finished") else u.old, members)
    settled = time.monotonic()
    wait_until(lambda: any(ack[0] > settled for ack in writers.acks[leader.name]), BOUND, "a commit")
    # The last interruption of writes counts, because a commit may also come before the pause of an upgrade that goes on.
    times = [ended] + sorted(ack[1] for acks in writers.acks.values() for ack in list(acks) if ack[1] > ended)
    resumed = max(b for a, b in zip(times, times[1:]) if a == ended or b - a > 1)
    writers.stop_event.set()
    for thread in writers.threads:
        thread.join()
    u.assert_alike(members)
    # --back gives up the commits of the new version, whose timeline is 1 like the old one's.
    if result == "reverted":
        writers.acks = {name: [ack for ack in acks if ack[3] > 1] for name, acks in writers.acks.items()}
    return result, resumed - ended, len(writers.missing_on(leader))


@own_network()
def run(phase: str, fault: str) -> bool:
    work = tempfile.mkdtemp(prefix="pgregent-bench.")
    give_to_pg_user(work)
    u = Upgrade(work, member=MarkedMember, store=through_proxies(stores.new(work)), synchronous_mode=True)
    # The replica that matters is the one that follows, and after --finish or --back the kept one.
    victim = u.c.members[0 if not fault.startswith("replica-") else 2 if phase in ("finishing", "reverting") else 1]
    try:
        with WriteProbe(u.start().c) as writers:
            writers.first_ack()
            reach(u, phase)
            inject(u, victim, fault.removeprefix("replica-"))
            if phase in HELD:
                u.release(HELD[phase])
            result, took, lost = outcome(u, writers, phase, time.monotonic())
        good, text = took <= BOUND_S and not lost, "%-9s writes after %4.1f s, %d commits lost" % (result, took, lost)
    except AssertionError as e:
        good, text = False, "FAILED: %s" % e
    finally:
        u.c.stop()
    print("%-10s %-17s %s%s" % (phase, fault, text, "" if good else "; logs: " + work), flush=True)
    if good:
        shutil.rmtree(work, ignore_errors=True)
    return good


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--phases", nargs="+", choices=PHASES, default=PHASES)
    parser.add_argument("--faults", nargs="+", choices=FAULTS, default=FAULTS)
    parser.add_argument("--jobs", type=int, default=2, help="clusters side by side")
    options = parser.parse_args()
    with concurrent.futures.ProcessPoolExecutor(options.jobs) as pool:
        runs = [pool.submit(run, phase, fault) for fault in options.faults for phase in options.phases]
    return 0 if all(r.result() for r in runs) else 1


if __name__ == "__main__":
    sys.exit(main())
