#!/usr/bin/python3
"""Time without writes in a switchover, for clusters of pgregent init with different numbers of members and timelines. All clusters run
at once with ttl 60, and take turns. Each switchover adds a timeline. Root is needed. The exit status is 1 if a commit is lost."""
import argparse
import base64
import contextlib
import json
import os
import re
import statistics
import sys
import tempfile
import threading
import time

import psycopg2

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path.insert(0, os.path.join(ROOT, "tests", "integration", "lib"))
os.environ.setdefault("PGREGENT_BUILD", "build/release")
from basics.util import give_to_pg_user, remove_tree, wait_until  # noqa: E402
from namespaces.machines import CONFIG, Machine, connect, etcdctl, machines_on_bridge, wait_cluster  # noqa: E402
from patient_setup import BOUND_S, init_with_long_lease, join_others, start_agent  # noqa: E402

HISTORY_KEY = "/service/main/history"
REASON = "no recovery target specified"
SEGMENT_BYTES = 16 << 20
COMMIT_EVERY_S = 0.005
SETTLE_S = 2


def shape(text: str) -> tuple[int, int]:
    found = re.fullmatch(r"([3-9])x([1-9]\d{0,2})", text)
    if not found:
        raise argparse.ArgumentTypeError(f"{text} is not MEMBERSxTIMELINES with 3 to 9 members and 1 to 999 timelines")
    return int(found[1]), int(found[2])


def history_of(m: Machine) -> list[list]:
    return [row for kv in etcdctl(m, "get", HISTORY_KEY).get("kvs", []) for row in json.loads(base64.b64decode(kv["value"]))]


def move_to_timeline(m: Machine, timeline: int) -> None:
    """Gives a cluster of one node the history files and the history key that so many switchovers would leave."""
    data = m.sql("SHOW data_directory")
    segment = int(m.sql("SELECT pg_current_wal_lsn() - '0/0'")) // SEGMENT_BYTES + 2
    m.terminate_agent()
    m.agent.wait(BOUND_S)
    m.as_postgres("pg_resetwal", "-l", f"{timeline:08X}{segment + 1:016X}", data)
    lines = []
    for parent in range(1, timeline):
        lines.append(f"{parent}\t0/{segment * SEGMENT_BYTES + parent * 1024:X}\t{REASON}\n")
        m.write(path := f"{data}/pg_wal/{parent + 1:08X}.history", "\n".join(lines))
        give_to_pg_user(m.disk + path)
    # pg_resetwal has recorded wal_level minimal, with which the agent could not start the server as a standby.
    m.as_postgres("postgres", "--single", "-D", data, "postgres")
    start_agent(m, CONFIG)
    wait_cluster([m], bound=BOUND_S)
    wait_until(lambda: len(history_of(m)) >= timeline - 1, BOUND_S, "the leader writes the history key", every=0.5)
    rows = history_of(m)
    rows = [[*row[:2], f"{REASON}; switchover from {m.name}", *rows[-1][3:]] for row in rows]
    etcdctl(m, "put", HISTORY_KEY, json.dumps(rows, separators=(",", ":")))


class Measured:
    def __init__(self, machines: list[Machine], timeline: int) -> None:
        self.machines, self.label = machines, f"{len(machines)} members from timeline {timeline}"
        self.gaps_ms: list[float] = []
        self.commands_ms: list[float] = []
        self.commits: list[tuple[float, int, Machine]] = []
        init_with_long_lease(machines[0])
        if timeline > 1:
            move_to_timeline(machines[0], timeline)
        join_others(machines)

    def leader(self) -> Machine:
        return wait_cluster(self.machines, "Quorum Standby", BOUND_S)

    def write(self, m: Machine, connected: threading.Event, ending: threading.Event) -> None:
        """The candidate's session is opened in advance, so that no login counts as an outage. That of the old leader ends with an error."""
        with connect([m], target_session_attrs="any", connect_timeout=60) as conn:
            connected.set()
            while not ending.wait(COMMIT_EVERY_S) and not conn.closed:
                with contextlib.suppress(psycopg2.Error), conn.cursor() as cursor:
                    cursor.execute("INSERT INTO t VALUES (%s)", (number := time.monotonic_ns(),))
                    # A backend that is terminated while it waits for its standbys sends a warning, which is no acknowledgement.
                    if not conn.notices:
                        self.commits.append((time.monotonic(), number, m))

    def switch_over(self) -> None:
        leader = self.leader()
        candidate = self.machines[(self.machines.index(leader) + 1) % len(self.machines)]
        first, ending, writers = len(self.commits), threading.Event(), []

        def times(m: Machine) -> list[float]:
            return [at for at, _, where in self.commits[first:] if where is m]
        for m in (leader, candidate):
            writers.append(threading.Thread(target=self.write, args=(m, connected := threading.Event(), ending), daemon=True))
            writers[-1].start()
            assert connected.wait(BOUND_S), "could not connect to " + m.name
        wait_until(lambda: times(leader), BOUND_S, "a commit on the old leader")
        began = time.monotonic()
        leader.ok("pgregentctl", "switchover", "--candidate", candidate.name, "--force")
        self.commands_ms.append(1000 * (time.monotonic() - began))
        wait_until(lambda: times(candidate), BOUND_S, "a commit on the new leader")
        ending.set()
        for writer in writers:
            writer.join(BOUND_S)
        self.gaps_ms.append(1000 * (times(candidate)[0] - times(leader)[-1]))
        self.leader()
        time.sleep(SETTLE_S)

    def lost_commits(self) -> int:
        return len({number for _, number, _ in self.commits} - set(map(int, self.leader().sql("SELECT n FROM t").split())))


def summary(times_ms: list[float], baseline_ms: list[float]) -> str:
    median = statistics.median(times_ms)
    return f"{min(times_ms):.0f} / {median:.0f} / {max(times_ms):.0f} ms, {median / statistics.median(baseline_ms):.2f} times"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=9)
    parser.add_argument("shapes", nargs="*", type=shape, default=[(9, 300)], metavar="MEMBERSxTIMELINES", help="beside 3x1; default: 9x300")
    args = parser.parse_args()
    shapes = [(3, 1), *args.shapes]
    base = tempfile.mkdtemp(prefix="pgregent-members.", dir="/tmp")
    print("logs: " + base, flush=True)
    with machines_on_bridge(base, sum(count for count, _ in shapes)) as machines:
        unused = iter(machines)
        clusters = [Measured([next(unused) for _ in range(count)], timeline) for count, timeline in shapes]
        for run in range(args.runs):
            for c in clusters:
                c.switch_over()
            print(f"run {run + 1}: " + ", ".join(f"{c.gaps_ms[-1]:.0f} ms" for c in clusters) + f"; load {os.getloadavg()[0]:.1f}", flush=True)
        for c in clusters:
            print(f"{c.label}: without writes {summary(c.gaps_ms, clusters[0].gaps_ms)}; "
                  f"the command {summary(c.commands_ms, clusters[0].commands_ms)}")
        lost = sum(c.lost_commits() for c in clusters)
    print(f"{lost} of {sum(len(c.commits) for c in clusters)} commits lost")
    if not lost:
        remove_tree(base)
    return 1 if lost else 0


if __name__ == "__main__":
    sys.exit(main())
