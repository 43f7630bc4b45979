#!/usr/bin/python3
"""A cluster at ttl 5 under pgbench with every processor busy, for an hour: no failover, no fence, no restart of PostgreSQL.
With --storm also more clients than connections, each coming anew for every transaction, and others that wait for a lock on a catalog
that everybody who connects has to read: PostgreSQL answers late, or nobody new at all for a while, and does not hang.

usage: soak.py [--store NAME] [--minutes N] [--clients N] [--rate N] [--busy N] [--ttl S] [--hang S] [--build DIR] [--storm]
Without options: 60 minutes, 16 clients without a limit to their rate, a busy loop for each processor, ttl 5, build/release. --rate and
--busy 0 are for a machine that others overload already, --hang sets primary_hang_timeout.
As root it turns into the PostgreSQL user. Exit status 1 and what happened when something did."""
import argparse
import glob
import json
import os
import pwd
import re
import signal
import subprocess
import sys
import tempfile
import time

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path.insert(0, os.path.join(ROOT, "tests", "integration", "lib"))
# What a log must not say in a quiet hour.
ALARMS = re.compile(r"FENCE|it hangs|demot|promoted self|woke up late|replacing it|killed pid|killing it pid|killed the worker|CRITICAL"
                    r"|dead-man does not respond")


def become_postgres():
    if os.geteuid() != 0:
        return
    u = pwd.getpwnam("postgres")
    os.initgroups("postgres", u.pw_gid)
    os.setgid(u.pw_gid)
    os.setuid(u.pw_uid)


def leader_key(c):
    """Who holds it, and since which revision: a key that was lost and taken again has another one."""
    text = c.store.ctl("get", "/service/it/leader", "-w", "json")
    kvs = json.loads(text).get("kvs") if text else None
    return kvs and (kvs[0]["create_revision"], kvs[0]["lease"])


def facts(c, n0):
    return {"leader key": leader_key(c), "start of PostgreSQL": n0.try_sql("SELECT pg_postmaster_start_time()::text"),
            "timeline": n0.try_sql("SELECT timeline_id FROM pg_control_checkpoint()")}


def alarms(c, since):
    found = []
    for m in c.members:
        with open(m.log, errors="replace") as f:
            f.seek(since[m.name])
            found += ["%s: %s" % (m.name, line.strip()) for line in f if ALARMS.search(line)]
    return found


def storm(bench, seconds):
    """Connections come and go, more than there may be; and for seconds at a time nobody new gets in."""
    lock = ("import psycopg2, time\nwhile True:\n"
            " try:\n"
            "  x = psycopg2.connect(host='127.0.0.1', port=%s, user='postgres', dbname='postgres'); c = x.cursor()\n"
            "  c.execute('LOCK pg_authid IN ACCESS EXCLUSIVE MODE'); time.sleep(12); x.rollback(); x.close()\n"
            " except psycopg2.Error: pass\n"
            " time.sleep(20)" % bench[3])
    again = "while :; do %s -C -S -n -c 70 -j 2 -T %d %s; sleep 0.1; done" % (util.pg_bin("pgbench"), seconds, " ".join(bench))
    quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL, "start_new_session": True}
    return [subprocess.Popen([sys.executable, "-c", lock], **quiet), subprocess.Popen(["sh", "-c", again], **quiet)]


def soak(c, a):
    n0, minutes = c.leader(), a.minutes
    bench = ["-h", "127.0.0.1", "-p", str(n0.pg), "-U", "postgres", "postgres"]
    subprocess.run([util.pg_bin("pgbench"), "-i", "-q", "-s", "20"] + bench, check=True, stderr=subprocess.DEVNULL)
    before, since = facts(c, n0), {m.name: os.path.getsize(m.log) for m in c.members}
    load = [subprocess.Popen([util.pg_bin("pgbench"), "-c", str(a.clients), "-j", "2", "-T", str(minutes * 60)]
                             + (["-R", str(a.rate)] if a.rate else []) + bench,
                             stdout=subprocess.PIPE, stderr=subprocess.STDOUT)]
    # pgbench waits for its commits; these wait for nothing.
    load += [subprocess.Popen([sys.executable, "-c", "while True: pass"]) for _ in range(a.busy)]
    gales = storm(bench, minutes * 60) if a.storm else []
    end, bad, looks = time.monotonic() + minutes * 60, [], 0
    try:
        while time.monotonic() < end and not bad and load[0].poll() is None:
            time.sleep(5)  # what is compared stays changed: nothing comes and goes between two looks
            now, looks = facts(c, n0), looks + 1
            bad = ["%s was %s and is %s" % (k, before[k], now[k]) for k in before if now[k] != before[k] and now[k] is not None]
        tail = load[0].communicate(timeout=60)[0].decode().splitlines() if not bad else []
    finally:
        for p in gales:
            os.killpg(p.pid, signal.SIGKILL)
        for p in load + gales:
            p.kill()
            p.wait()
    bad += alarms(c, since)
    print("\n".join(line for line in tail if re.match(r"(tps|latency average|number of (transactions|failed))", line)))
    print("%d looks in %d minutes, load average %s, leader %s" % (looks, minutes, open("/proc/loadavg").read().split()[0], n0.name))
    return bad


def main():
    global util
    p = argparse.ArgumentParser()
    p.add_argument("--store", default="etcd3", help="one with etcd's v3 API: etcd3, raft, votes")
    p.add_argument("--minutes", type=int, default=60)
    p.add_argument("--clients", type=int, default=16)
    p.add_argument("--rate", type=int, default=0)
    p.add_argument("--busy", type=int, default=os.cpu_count())
    p.add_argument("--ttl", type=int, default=5)
    p.add_argument("--hang", type=int)
    p.add_argument("--build", default=os.path.join(ROOT, "build", "release"))
    p.add_argument("--storm", action="store_true")
    a = p.parse_args()
    os.environ["PGREGENT_BUILD"] = a.build
    become_postgres()
    # Also where a shell has set it to be ignored: what was started is stopped again.
    for n in (signal.SIGTERM, signal.SIGINT):
        signal.signal(n, lambda *_: sys.exit(130))
    base = tempfile.mkdtemp(prefix="pgregent-soak.", dir="/tmp")
    os.environ["HOME"] = base
    from dcs_servers import stores
    from basics import util
    from members.cluster import Cluster
    timing = {"ttl": a.ttl, "loop_wait": max(1, a.ttl // 3), "retry_timeout": max(2, a.ttl // 3)}
    c = Cluster(base, store=stores.new(base, a.store), **timing, **({} if a.hang is None else {"primary_hang_timeout": a.hang}))
    try:
        c.start()
        bad = soak(c, a)
    finally:
        c.stop()
    print("\n".join(bad) if bad else "nothing happened, as it should")
    print("logs: " + " ".join(sorted(glob.glob(base + "/*.log"))))
    return bool(bad)


if __name__ == "__main__":
    sys.exit(main())
