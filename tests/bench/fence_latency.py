#!/usr/bin/env python3
"""How long from the order to fence until SIGKILL is pending on every child of the postmaster (backends), on everything
(killed), and until the proof. Bound: backends at most 100 ms with 500 connections. Half of the connections
are inside a statement, two of them compute.

usage: fence_latency.py [--runs N] [--build DIR] [CONNECTIONS ...]    (default 10 200 500, 5 runs, build/release)
Run it as root to see SCHED_FIFO too; PostgreSQL runs as the user postgres then."""
import argparse
import fcntl
import json
import os
import shutil
import statistics
import subprocess
import sys
import tempfile

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path.insert(0, os.path.join(ROOT, "tests", "integration", "lib"))
from basics import util  # noqa: E402

BOUND_MS = 100


def one(template, connections, tool, prefix):
    work = tempfile.mkdtemp(prefix="pgf", dir="/tmp")
    util.give_to_pg_user(work)
    life_path = os.path.join(work, "life")
    life = os.open(life_path, os.O_RDWR | os.O_CREAT, 0o666)
    os.chmod(life_path, 0o666)
    fcntl.flock(life, fcntl.LOCK_SH)
    pg = util.Postgres(template, work)
    with open(os.path.join(pg.data, "postgresql.conf"), "a") as f:
        f.write(f"max_connections = {connections + 20}\nsuperuser_reserved_connections = 3\n")
    with open(os.path.join(work, "log"), "w") as log:
        proc = subprocess.Popen(pg.argv(), stdout=log, stderr=log, pass_fds=[life], **util.as_pg_user())
    os.close(life)
    try:
        pg.wait_up(30)
        r = subprocess.run([*prefix, tool, str(proc.pid), life_path, "--connections", str(connections), "--conninfo",
                            f"host={work} port={pg.port} user={util.PG_USER} dbname=postgres"],
                           capture_output=True, text=True, timeout=180,
                           **({} if prefix else util.as_pg_user()))
        assert r.returncode == 0, r.stdout + r.stderr
        return json.loads(r.stdout)
    finally:
        if proc.poll() is None:
            proc.kill()
        proc.wait()
        pg.kill_leftovers()
        shutil.rmtree(work, ignore_errors=True)


def main():
    ap = argparse.ArgumentParser()
    ap.add_argument("connections", nargs="*", type=int, default=[10, 200, 500])
    ap.add_argument("--runs", type=int, default=5)
    ap.add_argument("--build", default="build/release")
    a = ap.parse_args()
    tool = os.path.join(ROOT, a.build, "tests/integration/tools/fencetool")
    if not os.path.exists(tool):
        sys.exit(f"{tool} is not built: make integration-bins")
    base = tempfile.mkdtemp(prefix="pgft", dir="/tmp")
    util.give_to_pg_user(base)
    kinds = [("ordinary", ())]
    if os.geteuid() == 0:
        kinds.append(("SCHED_FIFO", ("chrt", "-f", "10")))
    late = 0
    try:
        template = util.make_template(os.path.join(base, "template"))
        print(f"{'connections':>11}  {'scheduling':<10}  {'backends ms':>11}  {'worst':>7}  {'killed ms':>9}  {'worst':>7}"
              f"  {'proven ms':>9}  {'worst':>7}  processes")
        for n in a.connections:
            for name, prefix in kinds:
                runs = [one(template, n, tool, prefix) for _ in range(a.runs)]
                cells = []
                for key in ("backends_us", "killed_us", "proven_us"):
                    ms = sorted(r[key] / 1000 for r in runs)
                    cells += [statistics.median(ms), ms[-1]]
                late += cells[1] > BOUND_MS
                print(f"{n:>11}  {name:<10}  {cells[0]:>11.1f}  {cells[1]:>7.1f}  {cells[2]:>9.1f}  {cells[3]:>7.1f}"
                      f"  {cells[4]:>9.1f}  {cells[5]:>7.1f}  {runs[0]['signalled'] + 1}", flush=True)
    finally:
        shutil.rmtree(base, ignore_errors=True)
    print(f"bound: {BOUND_MS} ms" + (f", missed in {late} rows" if late else ", kept"))
    return 1 if late else 0


if __name__ == "__main__":
    sys.exit(main())
