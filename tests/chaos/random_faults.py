#!/usr/bin/python3
"""Three members in synchronous mode, and one fault after another, drawn by a seed: processes killed and frozen, nodes off, PostgreSQL
killed, the store killed and frozen, switchovers. After each of them the cluster has to come back; in the end nobody may have written
beside another, and nothing that was acknowledged may be missing.

usage: random_faults.py [--store NAME] [--faults N] [--seed N] [--build DIR]   (default etcd3, 100 faults, a new seed, build/release)
Of the store votes (tests/integration/lib/dcs_servers/stores.py) single nodes are lost, too.
As root it turns into the PostgreSQL user. Exit status 1 and what happened when something did."""
import argparse
import os
import random
import signal
import subprocess
import sys
import tempfile
import time

from soak import ROOT, become_postgres

HELPERS = ("worker", "files", "api", "deadman")


def pause(seconds):
    time.sleep(seconds)  # how long a fault lasts


class Faults:
    def __init__(self, c, rng):
        self.c, self.rng = c, rng

    def member(self):
        leader = self.c.leader()
        return leader if leader and self.rng.random() < 0.6 else self.rng.choice(self.c.members)

    def for_a_while(self):
        return self.rng.choice((0.3, 2, 5, 12))

    def helper_killed(self):
        m, what = self.member(), self.rng.choice(HELPERS)
        pid = m.helper(what)
        if pid:
            os.kill(pid, signal.SIGKILL)
        return "%s of %s killed" % (what, m.name)

    def helper_frozen(self):
        m, what, s = self.member(), self.rng.choice(HELPERS), self.for_a_while()
        pid = m.helper(what)
        if pid:
            os.kill(pid, signal.SIGSTOP)
            pause(s)
            try:
                os.kill(pid, signal.SIGCONT)
            except ProcessLookupError:
                pass  # it was replaced
        return "%s of %s frozen for %s s" % (what, m.name, s)

    def postgres_killed(self):
        m = self.member()
        pid = m.postmaster()
        if pid and util.alive(pid):
            os.kill(pid, signal.SIGKILL)
        return "postmaster of %s killed" % m.name

    def node_off(self):
        m, s = self.member(), self.for_a_while()
        m.kill_all()
        pause(s)
        m.start()
        return "%s off for %s s" % (m.name, s)

    def node_frozen(self):
        m, s = self.member(), self.for_a_while()
        pids = faults.frozen([m]) if m.postmaster() and util.alive(m.postmaster()) else []
        if pids and self.c.store.needs_all:
            self.c.store.proc.signal(signal.SIGSTOP, m.name)
        pause(s)
        if self.c.store.needs_all:
            self.c.store.proc.signal(signal.SIGCONT, m.name)
        faults.thawed(pids)
        return "%s frozen for %s s" % (m.name, s)

    def store_killed(self):
        s = self.for_a_while()
        self.c.store.proc.kill()
        if self.c.store.needs_all:
            return "etcd of all killed"  # the members start it again
        pause(s)
        self.c.store.start()
        return "store off for %s s" % s

    def store_frozen(self):
        s = self.for_a_while()
        self.c.store.proc.signal(signal.SIGSTOP)
        pause(s)
        self.c.store.proc.signal(signal.SIGCONT)
        return "store frozen for %s s" % s

    def vote_killed(self):
        m = self.member()
        self.c.store.proc.kill(m.name)
        return "etcd of %s killed" % m.name

    def vote_frozen(self):
        m, s = self.member(), self.for_a_while()
        self.c.store.proc.signal(signal.SIGSTOP, m.name)
        pause(s)
        self.c.store.proc.signal(signal.SIGCONT, m.name)
        return "etcd of %s frozen for %s s" % (m.name, s)

    def switchover(self):
        leader = self.c.leader()
        to = self.rng.choice(self.c.others(leader)) if leader else None
        code = leader.status("/switchover", "POST", {"leader": leader.name, "candidate": to.name}, 60)[0] if leader else 0
        return "switchover to %s: %d" % (to and to.name, code)

    def draw(self):
        kinds = (self.helper_killed, self.helper_frozen, self.postgres_killed, self.node_off, self.node_frozen, self.store_killed,
                 self.store_frozen, self.switchover)
        if self.c.store.needs_all:
            kinds += (self.vote_killed, self.vote_frozen)
        return self.rng.choice(kinds)()


def back(c):
    """One leads, all others stream from it. A member whose agent ended is started again, as its service manager would."""
    def whole():
        for m in c.members:
            if m.proc.proc.poll() is not None:
                m.start()
        leader = c.leader()
        if leader is not None and leader.is_primary() and all(m.streams_from_somebody() for m in c.others(leader)):
            return leader
        return None
    return util.wait_until(whole, 180, "the cluster is whole again", every=0.3)


def run(c, count, rng):
    f, bad = Faults(c, rng), []
    with faults.Writers(c) as w:
        for n in range(count):
            t0, what = time.monotonic(), f.draw()
            try:
                leader = back(c)
            except AssertionError as e:
                bad.append("%s after fault %d, %s" % (e, n + 1, what))
                break
            print("%3d %-40s %5.1f s, %s leads" % (n + 1, what, time.monotonic() - t0, leader.name), flush=True)
            if w.overlaps():
                break
        if not bad:
            w.wait_ack(leader, 60)
    bad += ["two members wrote at once: %r" % (x,) for x in w.overlaps()]
    lost = w.missing_on(back(c)) if not bad else []
    if lost:
        bad.append("%d acknowledged rows are missing: %r ..." % (len(lost), lost[:5]))
    print("%d rows acknowledged, longest pause %.1f s" % (sum(map(len, w.acks.values())), w.longest_gap()))
    return bad


def main():
    global util, faults
    p = argparse.ArgumentParser()
    p.add_argument("--store", default="etcd3")
    p.add_argument("--faults", type=int, default=100)
    p.add_argument("--seed", type=int, default=int(time.time()))
    p.add_argument("--build", default=os.path.join(ROOT, "build", "release"))
    a = p.parse_args()
    os.environ["PGREGENT_BUILD"] = a.build
    become_postgres()
    for n in (signal.SIGTERM, signal.SIGINT):
        signal.signal(n, lambda *_: sys.exit(130))
    base = tempfile.mkdtemp(prefix="pgregent-faults.", dir="/dev/shm" if os.access("/dev/shm", os.W_OK) else "/tmp")
    os.chmod(base, 0o755)
    os.environ["HOME"] = base
    from failures import faults
    from dcs_servers import stores
    from basics import util
    print("%s, seed %d" % (a.store, a.seed), flush=True)
    c = faults.Cluster(base, n=3, store=stores.new(base, a.store), ttl=10, loop_wait=2, retry_timeout=3, synchronous_mode=True,
                       # A node that goes off in the middle of a pg_rewind which cannot be repeated needs a new copy.
                       postgresql={"use_pg_rewind": True, "remove_data_directory_on_rewind_failure": True,
                                   "parameters": {"max_connections": 60}})
    try:
        bad = run(faults.made(c), a.faults, random.Random(a.seed))
    finally:
        c.stop()
    print("\n".join(bad) if bad else "%d faults, one writer at a time, nothing lost" % a.faults)
    if bad:
        print("logs: " + base)
    else:
        subprocess.run(["rm", "-rf", base], check=True)
    return bool(bad)


if __name__ == "__main__":
    sys.exit(main())
