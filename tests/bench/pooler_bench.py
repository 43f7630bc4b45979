#!/usr/bin/python3
"""What the clients of the poolers see: 64 standing clients and 200 new connections a second on three members, without retries."""
import argparse
import contextlib
import datetime
import math
import os
import re
import shutil
import signal
import statistics
import sys
import tempfile
import threading
import time
from typing import Iterator

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "integration", "lib"))
os.environ.setdefault("PGREGENT_BUILD", "build/release")
from features import poolers  # noqa: E402
from bare_poolers import BarePoolers  # noqa: E402
from members.cluster import Cluster  # noqa: E402
from namespaces.own_network import own_network  # noqa: E402
from features.poolers import BOUND, Load, PoolerMember, wait_settled  # noqa: E402
from basics.util import give_to_pg_user, wait_until  # noqa: E402

STANDING, ARRIVALS, THINK_S = 64, 200, 0.2
PAUSE_S = 5


@contextlib.contextmanager
def running(options: argparse.Namespace, drain_s: int = 2) -> Iterator[Cluster]:
    work = tempfile.mkdtemp(prefix="pgregent-bench.")
    give_to_pg_user(work)
    section = {"read_listen": None, "drain_timeout": drain_s, **({"program": poolers.NEWEST} if options.newest else {})}
    cluster = poolers.new_cluster(work, section=section, loop_wait=10, parameters={"max_connections": 100, "fsync": "on"})
    try:
        yield poolers.started(cluster)
    finally:
        cluster.stop()
        if options.keep:
            print("logs:", work)
        else:
            shutil.rmtree(work, ignore_errors=True)


def load_on(members: list[PoolerMember]) -> Load:
    return Load([m.write_port for m in members], STANDING, ARRIVALS, THINK_S)


def print_errors(load: Load) -> None:
    for text, count in load.errors().most_common(6):
        print("    %5d times: %s" % (count, " ".join(text.split())[:150]))


def longest_silence(statements: list[poolers.Statement]) -> float:
    """The time in which no statement returned. The rest of the longest statement is the queue that has built up meanwhile."""
    ends = sorted(s.ended for s in statements)
    return max(b - a for a, b in zip(ends, ends[1:]))


def spread(times: list[float]) -> str:
    return "min %.0f, median %.0f, p99 %.0f, max %.0f ms" % (
        min(times), statistics.median(times), sorted(times)[math.ceil(0.99 * len(times)) - 1], max(times))


def planned(options: argparse.Namespace) -> bool:
    """A new connection's statement includes its login."""
    longest: dict[str, list[float]] = {"switchover": [], "restart": []}
    silences: dict[str, list[float]] = {kind: [] for kind in longest}
    refused = 0
    with running(options) as cluster:
        with load_on(cluster.members) as load:
            for turn in range(options.switchovers + options.switchovers // 4):
                leader, first = wait_settled(cluster), len(load.statements)
                kind = "restart" if turn % 5 == 4 else "switchover"
                code, text = leader.post_when_free("/restart") if kind == "restart" else poolers.switch_over(cluster)
                refused += code != 200
                if code != 200:
                    print("    %s: %d %s" % (kind, code, text))
                load.wait_more(200)
                longest[kind].append(max(s.ended - s.sent for s in load.statements[first:]) * 1000)
                silences[kind].append(longest_silence(load.statements[first:]) * 1000)
        lost, repeated = load.lost_and_repeated(wait_settled(cluster))
        # An error is too rare to be found again without the logs.
        options.keep |= bool(load.errors() or lost or repeated)
        for s in [s for s in load.statements if s.error][:10]:
            print("    at %s: %s" % (datetime.datetime.fromtimestamp(s.ended + time.time() - time.monotonic()), " ".join(s.error.split())))
    for kind, times in longest.items():
        if times:
            print("%3d of kind %-10s longest statement: %s; no statement returns: %s" % (len(times), kind, spread(times), spread(silences[kind])))
    print("%d statements: %d errors, %d lost, %d run twice; %d requests refused" % (
        len(load.statements), sum(load.errors().values()), len(lost), len(repeated), refused))
    print_errors(load)
    return not (load.errors() or lost or repeated)


def no_agent(options: argparse.Namespace) -> bool:
    """The baseline for planned(). As there, the other servers follow the new primary while the clients catch up."""
    longest, silences = [], []
    with tempfile.TemporaryDirectory(prefix="pgregent-bench.") as work:
        give_to_pg_user(work)
        bare = BarePoolers(work)
        try:
            bare.start()
            with Load([p.write_port for p in bare.poolers], STANDING, ARRIVALS, THINK_S) as load:
                for _ in range(options.switchovers):
                    first = len(load.statements)
                    bare.switchover(bare.leader())
                    load.wait_more(200)
                    longest.append(max(s.ended - s.sent for s in load.statements[first:]) * 1000)
                    silences.append(longest_silence(load.statements[first:]) * 1000)
        finally:
            bare.stop()
    print("%3d switchovers, no agent: longest statement: %s; no statement returns: %s" % (len(longest), spread(longest), spread(silences)))
    print_errors(load)
    return True


def reach_phase(cluster: Cluster, leader: PoolerMember, phase: str) -> None:
    marks = {"drain": "pausing all activity", "stop": "received fast shutdown request", "promotion": "received promote request"}
    before = {m: m.proc.text().count(marks[phase]) for m in cluster.members}
    candidate = cluster.members[(cluster.members.index(leader) + 1) % 3]
    request = {"leader": leader.name, "candidate": candidate.name}
    threading.Thread(target=leader.status, args=("/switchover", "POST", request, BOUND), daemon=True).start()
    enough = all if phase == "drain" else any
    wait_until(lambda: enough(m.proc.text().count(marks[phase]) > count for m, count in before.items()), BOUND, phase, 0.002)


def kill_in_phase(cluster: Cluster, phase: str, on_leader: bool, process: str) -> tuple[float, int]:
    """How long after the kill the last waiting statement returned, and the errors. A killed supervisor is started again at once."""
    leader = wait_settled(cluster)
    victim = leader if on_leader else cluster.members[(cluster.members.index(leader) + 2) % 3]
    pid = victim.helper("worker") if process == "worker" else victim.proc.pid
    with Load([m.write_port for m in cluster.members], 9, 20, 0.05) as load, contextlib.closing(poolers.connect(leader.write_port)) as slow:
        if phase == "drain":
            poolers.ask(slow, "BEGIN; SELECT 1")
        reach_phase(cluster, leader, phase)
        os.kill(pid, signal.SIGKILL)
        killed = time.monotonic()
        slow.close()
        if process == "supervisor":
            victim.proc.wait()
            victim.start()
        wait_until(lambda: not re.search("member|leader", cluster.store.get("failover") or ""), BOUND, "the request has ended")
        wait_settled(cluster)
        load.wait_more()
    return max(s.ended for s in load.statements if s.sent < killed + 0.2) - killed, sum(load.errors().values())


def kills(options: argparse.Namespace) -> bool:
    """The deadline of a pause lies at most 5 s after its last renewal, and so after the kill."""
    worst = 0.0
    with running(options, drain_s=30) as cluster:
        for phase in ("drain", "stop", "promotion"):
            for on_leader, process in ((a, b) for a in (True, False) for b in ("worker", "supervisor")):
                waited, errors = kill_in_phase(cluster, phase, on_leader, process)
                worst = max(worst, waited)
                print("%-10s of %-14s killed in %-9s: clients served %4.0f ms later, %d errors" % (
                    process, "the leader" if on_leader else "another member", phase, waited * 1000, errors))
    return worst <= PAUSE_S + 0.1


def promotion_time(member: PoolerMember) -> float:
    """On the clock of the statements, from PostgreSQL's log."""
    stamp = re.findall(r"^(\S+ \S+) \S+ \[\d+\] LOG:  database system is ready to accept connections", member.proc.text(), re.M)[-1]
    return datetime.datetime.fromisoformat(stamp).timestamp() - time.time() + time.monotonic()


def leader_loss(options: argparse.Namespace, silent: bool) -> bool:
    """A node that has lost its power is silent. One whose processes were killed refuses connections."""
    with own_network() as network, running(options) as cluster:
        old = wait_settled(cluster)
        with load_on(cluster.others(old)) as load:
            load.wait_more(1000)
            in_use = old.sql("SELECT count(*) FROM pg_stat_activity WHERE usename IN ('app', 'pgregent_pooler')")[0][0]
            for port in (old.pg, old.rest) if silent else ():
                network.drop(port)
            old.kill_all()
            new = cluster.wait_leader(2 * BOUND, but=old)
            load.wait_more(1000)
        promoted = promotion_time(new)
        repeated = load.lost_and_repeated(new)[1]
    first = min(s.ended for s in load.statements if not s.error and s.ended > promoted) - promoted
    failed = [s for s in load.statements if s.error]
    print("leader %s with %d server connections open: first write %.0f ms after the promotion; %d statements run twice" % (
        "without power" if silent else "killed", in_use, first * 1000, len(repeated)))
    print("    errors before the promotion: %d; after it: %d of standing clients, %d of new connections" % (
        sum(s.ended < promoted for s in failed), *(sum(s.ended >= promoted and s.standing == kind for s in failed) for kind in (True, False))))
    print_errors(load)
    return not repeated


def main() -> None:
    rows = {"planned": planned, "no-agent": no_agent, "kills": kills,
            "node-loss": lambda o: leader_loss(o, True), "crash": lambda o: leader_loss(o, False)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rows", nargs="*", metavar="|".join(rows))
    parser.add_argument("--switchovers", type=int, default=200, help="and a quarter as many restarts of the leader")
    parser.add_argument("--newest", action="store_true", help="the newest PgBouncer instead of the installed one")
    parser.add_argument("--keep", action="store_true", help="keep the logs")
    options = parser.parse_args()
    if set(options.rows) - set(rows):
        parser.error("rows: " + ", ".join(rows))
    sys.exit(0 if all([rows[name](options) for name in options.rows or rows]) else 1)


if __name__ == "__main__":
    main()
