#!/usr/bin/python3
"""pgregent and Patroni side by side in one run: what a REST answer costs, the tool, what an application misses at a handover, and what a
node costs at rest.

usage: beside_patroni.py [--seconds N] [--minutes N] [--runs N] [--only KIND] [--build DIR] [--first]
(default 3 seconds for each REST row, 2 minutes at rest, 101 switchovers and 3 killed postmasters; 0 leaves that part out.
Patroni takes part in at most 11 handovers of a kind.)
Two clusters of three members each on loopback, each with its own store, default timings. All rows are taken in turns, one program after the
other; processor time at rest in the same minutes; beside the handovers those of PostgreSQL alone (bare_postgres.py).
Patroni is the program in PGREGENT_PATRONI, else that of `make integration-debs`. As root
it turns into the PostgreSQL user by itself; with --first both clusters and the load run before whatever else the machine does (SCHED_FIFO),
which makes figures of a busy machine comparable."""
import argparse
import math
import os
import re
import signal
import statistics
import subprocess
import sys
import tempfile
import threading
import time

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path.insert(0, os.path.join(ROOT, "tests", "integration", "lib"))
TURNS = 3
HANDOVERS = ("switchover", "killed_postmaster")
# Single switchovers differ by a factor of three, so a stable median needs many. Patroni's are slow and differ little.
DEFAULT_RUNS = {"switchover": 101, "killed_postmaster": 3}
PATRONI_RUNS = 11
PATHS = ("/replica", "/replica?lag=1MB", "/patroni")


def load(m, path, connections, mode, seconds):
    out = subprocess.run([util.program("tests/integration/tools/restload"), str(m.rest), path, str(connections), mode, str(seconds)],
                         capture_output=True, text=True, timeout=120, check=True).stdout
    rate, p50, p99, not_ok = re.match(r"(\d+) /s  p50 (\d+) us  p99 (\d+) us .*not_200 (\d+)", out).groups()
    assert not_ok == "0", (path, out)
    return int(rate), int(p50), int(p99)


def line(who, path, how, rows):
    rate, p50, p99 = (statistics.median(x) for x in zip(*rows))
    print("%-10s %-18s %-22s %8d /s   p50 %6.2f ms   p99 %7.2f ms" % (who, path, how, rate, p50 / 1000, p99 / 1000), flush=True)


def rest(ours, theirs, seconds):
    for n, connections in ((0, 1), (1, 4)):  # Patroni has five threads for them
        for path in PATHS:
            rows = {"kept": [], "closed": [], "patroni": []}
            for _ in range(TURNS):
                rows["kept"].append(load(ours.members[1], path, connections, "keep", seconds))
                rows["closed"].append(load(ours.members[1], path, connections, "close", seconds))
                rows["patroni"].append(load(theirs.members[1], path, connections, "close", seconds))
            line("pgregent", path, "%d connection%s, kept" % (connections, "s" * n), rows["kept"])
            line("pgregent", path, "%d connection%s, closed" % (connections, "s" * n), rows["closed"])
            line("Patroni", path, "%d connection%s, closed" % (connections, "s" * n), rows["patroni"])


def tool(ours, theirs):
    """`list`, as somebody types it: from the start of the program to its end."""
    libs = {"PYTHONPATH": os.path.join(either_member.DEBS, "lib/python3/dist-packages")}
    patronictl = either_member.PATRONI[:-1] + [os.path.join(os.path.dirname(either_member.PATRONI[-1]), "patronictl")]
    for who, c, program, env in (("pgregent", ours, [util.program("pgregentctl")], {}), ("Patroni", theirs, patronictl, libs)):
        took, peaks = [], []
        for _ in range(10):
            t0 = time.monotonic()
            r = subprocess.run([util.program("tests/integration/tools/peakrss"), *program, "-c", c.members[0].yml, "list"], check=True,
                               stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True, env=dict(os.environ, **env))
            took.append((time.monotonic() - t0) * 1000)
            peaks.append(int(r.stderr.split()[-1]) / 1024)
        print("%-10s list: %6.1f ms, peak %5.1f MiB" % (who, statistics.median(took), max(peaks)), flush=True)


class Writer:
    """An application: one connection string with all members, an insert every 5 ms, a new connection at once when one is lost."""

    def __init__(self, c):
        ports = ",".join(str(m.pg) for m in c.members)
        self.to = "host=%s port=%s user=postgres dbname=postgres target_session_attrs=read-write" % (
            ",".join(["127.0.0.1"] * len(c.members)), ports)
        self.acks, self.lost, self.ending = [], 0, False
        self.thread = threading.Thread(target=self.run, daemon=True)

    def __enter__(self):
        self.thread.start()
        self.more(50)
        return self

    def __exit__(self, *exc):
        self.ending = True
        self.thread.join(30)

    def run(self):
        conn = None
        while not self.ending:
            try:
                if conn is None:
                    conn = psycopg2.connect(self.to)
                    conn.autocommit = True
                conn.cursor().execute("INSERT INTO probe VALUES (1)")
                self.acks.append(time.monotonic())
            except psycopg2.Error:
                self.lost += 1
                conn = None
            time.sleep(0.005)

    def more(self, n):
        have = len(self.acks)
        wait_until(lambda: len(self.acks) >= have + n, 60, "the writer writes")


class Managed:
    """A cluster of either program, with what bare_postgres.Bare can."""

    def __init__(self, c):
        self.c, self.members, self.leader = c, c.members, c.leader

    def settled(self):
        leader = self.c.wait_leader(60)
        for m in self.c.others(leader):
            wait_until(m.streams_from_somebody, 60, m.name + " streams")
        self.c.wait_followed(leader, 60)
        return leader

    def switchover(self, leader):
        to = self.c.others(leader)[0].name
        code, text = leader.status("/switchover", "POST", {"leader": leader.name, "candidate": to}, 60)
        assert code == 200, text

    def killed_postmaster(self, leader):
        os.kill(leader.postmaster(), signal.SIGKILL)


def outage(c, what):
    """ms without an acknowledged write."""
    leader = c.settled()
    with Writer(c) as w:
        lost, begin = w.lost, len(w.acks) - 1
        getattr(c, what)(leader)
        wait_until(lambda: w.lost > lost, 60, "the writer notices")
        w.more(50)
        times = w.acks[begin:]
    c.settled()  # nothing of this handover runs beside the next
    return max(b - a for a, b in zip(times, times[1:])) * 1000


def outages(clusters, runs, kinds):
    for c in clusters.values():
        c.leader().sql("CREATE TABLE probe(v int)")
    for what in kinds:
        rows = {who: [] for who in clusters}
        count = runs or DEFAULT_RUNS[what]
        for turn in range(count):
            for who, c in clusters.items():
                if who != "Patroni" or turn % math.ceil(count / PATRONI_RUNS) == 0:
                    rows[who].append(outage(c, what))
        for who, ms in rows.items():
            print("%-10s %-18s writer without a primary: %.0f / %.0f / %.0f ms, %.2f times the median of no agent" % (
                who, what.replace("_", " "), min(ms), statistics.median(ms), max(ms),
                statistics.median(ms) / statistics.median(rows["no agent"])), flush=True)


def handovers(base, ours, theirs, runs, kinds):
    from bare_postgres import Bare
    bare = Bare(tempfile.mkdtemp(dir=base))
    try:
        bare.start()
        outages({"pgregent": Managed(ours), "Patroni": Managed(theirs), "no agent": bare}, runs, kinds)
    finally:
        bare.stop()


def cpu_ms(pid):
    """Of all its threads, those that have ended included: the processor clock of that process."""
    return time.clock_gettime((~pid << 3) | 2) * 1000


def switches(pid):
    total = 0
    for t in os.listdir("/proc/%d/task" % pid):
        with open("/proc/%d/task/%s/status" % (pid, t)) as f:
            total += sum(int(x.split()[1]) for x in f if x.startswith("voluntary_ctxt"))
    return total


def processes(m):
    """Those of the agent: PostgreSQL costs the same under either."""
    if m.program == "patroni":
        return {"patroni": m.proc.pid}
    return {"supervisor": m.proc.pid, **{h: m.helper(h) for h in ("deadman", "worker", "files", "api")}}


def at_rest(ours, theirs, minutes):
    members = [(c, m) for c in (ours, theirs) for m in c.members]
    have = [processes(m) for _, m in members]

    def take():
        return [{w: (cpu_ms(p), switches(p)) for w, p in found.items()} for found in have]
    before, t0 = take(), time.monotonic()
    time.sleep(minutes * 60)
    after, took = take(), (time.monotonic() - t0) / 60
    for (c, m), a, b in zip(members, before, after):
        each = {w: ((b[w][0] - a[w][0]) / took, (b[w][1] - a[w][1]) / took) for w in a}
        print("%-10s %-8s at rest: %5.1f ms a minute, %4d wake-ups   (%s)" % (
            "Patroni" if m.program == "patroni" else "pgregent", "leader" if m is c.members[0] else "replica",
            sum(x[0] for x in each.values()), sum(x[1] for x in each.values()),
            ", ".join("%s %.1f %d" % (w, *x) for w, x in each.items())), flush=True)


def start(base, program):
    class Chosen(Either):
        pass
    Chosen.program = program
    c = Cluster(tempfile.mkdtemp(dir=base), n=3, member=Chosen, ttl=30, loop_wait=10, retry_timeout=10)
    try:
        c.start()
        wait_until(lambda: c.members[1].status("/replica")[0] == 200, 60, "the replica answers")
    except BaseException:
        c.stop()
        raise
    return c


def leave_root():
    from basics.util import as_pg_user
    if os.geteuid() == 0:
        who = as_pg_user()
        os.setgroups(who["extra_groups"])
        os.setgid(who["group"])
        os.setuid(who["user"])


def main():
    p = argparse.ArgumentParser()
    p.add_argument("--seconds", type=int, default=3)
    p.add_argument("--minutes", type=float, default=2)
    p.add_argument("--runs", type=int)
    p.add_argument("--only", choices=HANDOVERS)
    p.add_argument("--build", default=os.path.join(ROOT, "build", "release"))
    p.add_argument("--first", action="store_true")
    a = p.parse_args()
    if a.first:
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))
    os.environ["PGREGENT_BUILD"] = a.build
    global psycopg2, either_member, util, Cluster, Either, wait_until
    import psycopg2
    from basics import util
    leave_root()
    from members import either_member
    from members.cluster import Cluster
    from members.either_member import Either
    from basics.util import wait_until
    with tempfile.TemporaryDirectory(prefix="pgbp", dir="/tmp") as base:
        ours = start(base, "pgregent")
        try:
            theirs = start(base, "patroni")
            try:
                if a.seconds > 0:
                    rest(ours, theirs, a.seconds)
                    tool(ours, theirs)
                if a.minutes > 0:
                    time.sleep(60)  # what the start left to do is done
                    at_rest(ours, theirs, a.minutes)
                if a.runs != 0:
                    handovers(base, ours, theirs, a.runs, [a.only] if a.only else HANDOVERS)
            finally:
                theirs.stop()
        finally:
            ours.stop()


if __name__ == "__main__":
    main()
