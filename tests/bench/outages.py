#!/usr/bin/python3
"""The time without writes in each kind of outage, for pgregent and Patroni in one run, at default timings.

usage: outages.py [--cap SECONDS] [--program NAME] [--keep] [ROW...]
Each row has one cluster of each program, with its own etcd, in its own process and network namespace; that needs root. All clusters are
set up first. Then the faults begin a few seconds apart, and the clusters wait side by side.
PGREGENT_BUILD names the directory of our programs (build/release). Patroni is PGREGENT_PATRONI, else that of `make integration-debs`.
The machine should be idle. The exit status is 1 when pgregent misses a bound or a row cannot be measured."""
import argparse
import contextlib
import multiprocessing
import os
import shutil
import signal
import sys
import tempfile
import time
import traceback
from dataclasses import dataclass
from multiprocessing.connection import Connection
from multiprocessing.synchronize import Semaphore
from typing import Iterator, Optional

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "integration", "lib"))
os.environ.setdefault("PGREGENT_BUILD", "build/release")
import primary_rate  # noqa: E402
from members.cluster import Cluster  # noqa: E402
from members.either_member import Either  # noqa: E402
from outage_clients import Clients  # noqa: E402
from outage_rows import DEFAULT_TIMINGS, ROWS, Row, start_cluster  # noqa: E402
from namespaces.own_network import own_network  # noqa: E402
from basics.util import give_to_pg_user  # noqa: E402

PROGRAMS = ("pgregent", "patroni")
RATE_ROW = "primary-rate"
STARTS_AT_ONCE = 6
FAULTS_APART_S = 4
READY = "ready"


@dataclass
class Result:
    seconds: Optional[float] = None  # None: not measured, and `remark` has the reason.
    primary_s: float = 0
    remark: str = ""


def member_class(row: Row, which: str) -> type:
    class Chosen(Either, row.member):
        program = which

        def __init__(self, cluster: Cluster, name: str) -> None:
            super().__init__(cluster, name)
            with open(self.yml) as f:
                lines = [line for line in f if "wal_retrieve_retry_interval" not in line]  # The tests shorten it.
            with open(self.yml, "w") as f:
                f.writelines(lines)
    return Chosen


@contextlib.contextmanager
def running_cluster(row: Row, program: str, work: str, starts: Semaphore) -> Iterator[Cluster]:
    with contextlib.ExitStack() as stack:
        with starts:
            c = Cluster(work, n=row.members, member=member_class(row, program), **DEFAULT_TIMINGS, **row.dcs)
            stack.callback(power_off, c)
            start_cluster(c)
        c.members[0].sql("CREATE TABLE probe(v int)")
        c.wait_followed(c.members[0], 60)
        yield c


def power_off(c: Cluster) -> None:
    """An orderly stop would wait for the very obstacle that the row has set up."""
    for m in c.members:
        if m.proc is not None and m.proc.proc.poll() is None:
            m.kill_all()
    c.store.stop()


def run_row(row: Row, program: str, work: str, cap_s: float, starts: Semaphore, parent: Connection) -> None:
    """A process of its own. It sends READY, waits for its turn, and sends a Result."""
    result = Result()

    @contextlib.contextmanager
    def measure(writing: bool = True) -> Iterator[Clients]:
        parent.send(READY)
        parent.recv()
        clients = Clients(c)
        if writing:
            clients.wait_acks(20)
        clients.count_from_now()
        yield clients
        begin, end = clients.wait_for_the_end(cap_s)
        clients.ending.set()
        result.seconds, result.primary_s = end - begin, clients.primary_s(begin, end)

    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    try:
        with own_network(), running_cluster(row, program, work, starts) as c:
            result.remark = row.cause(c, measure) or ""
    except Exception:
        result = Result(remark=traceback.format_exc())
    parent.send(result)


def run_rows(names: list[str], programs: list[str], base: str, cap_s: float) -> dict[tuple[str, str], Result]:
    starts, pipes, processes = multiprocessing.Semaphore(STARTS_AT_ONCE), {}, []
    try:
        # Our short outages come first: the clients of Patroni's long ones cost CPU time, which would distort a figure of seconds.
        for program in programs:
            for name in names:
                work = os.path.join(base, name + "-" + program)
                os.mkdir(work)
                give_to_pg_user(work)
                pipes[name, program], theirs = multiprocessing.Pipe()
                processes.append(multiprocessing.Process(target=run_row, args=(ROWS[name], program, work, cap_s, starts, theirs)))
                processes[-1].start()
                theirs.close()
        first = {key: pipe.recv() for key, pipe in pipes.items()}
        ready = [key for key, message in first.items() if message == READY]
        print("%d clusters are ready" % len(ready), file=sys.stderr, flush=True)
        for key in ready:
            pipes[key].send("begin")
            time.sleep(FAULTS_APART_S)
        return {**first, **{key: pipes[key].recv() for key in ready}}
    finally:
        for p in processes:
            p.terminate()
            p.join()


def cell(result: Result, cap_s: float) -> str:
    if result.seconds is None:
        return "%-34s" % "not measured"
    took = "over %g s" % cap_s if result.seconds > cap_s else "%.1f s" % result.seconds
    return "%9s  %-23s" % (took, "(/primary 200: %.1f s)" % min(result.primary_s, cap_s))


def report(names: list[str], programs: list[str], results: dict[tuple[str, str], Result], cap_s: float) -> bool:
    """True when every row was measured and pgregent kept its bounds."""
    good = all(r.seconds is not None for r in results.values())
    print("Time without writes, and for how much of it a member answered /primary with 200")
    print("%-20s %-54s %6s  %s" % ("row", "situation", "bound", "".join("%9s%25s" % (p, "") for p in programs).rstrip()))
    for name in names:
        row, ours = ROWS[name], results.get((name, "pgregent"), Result())
        missed = ours.seconds is not None and ours.seconds > row.bound_s
        good = good and not missed
        cells = "".join(cell(results[name, p], cap_s) for p in programs)
        print(("%-20s %-54s %4g s  %s%s" % (name, row.title, row.bound_s, cells, "BOUND MISSED" if missed else "")).rstrip())
    print("load average %.1f on %d CPUs" % (os.getloadavg()[1], os.cpu_count()))
    for (name, program), result in sorted(results.items()):
        if result.remark:
            print("%s, %s: %s" % (name, program, result.remark))
    return good


def main() -> int:
    p = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    p.add_argument("rows", nargs="*", metavar="ROW", help="default: all of " + ", ".join([RATE_ROW, *ROWS]))
    p.add_argument("--cap", type=float, default=75, metavar="SECONDS", help="stop waiting for writes after this time (75)")
    p.add_argument("--program", choices=PROGRAMS, help="measure the outages of this program alone")
    p.add_argument("--keep", action="store_true", help="keep the logs and data directories")
    a = p.parse_args()
    wanted = [name for word in a.rows for name in word.split(",")] or [RATE_ROW, *ROWS]
    for name in wanted:
        if name != RATE_ROW and name not in ROWS:
            p.error("unknown row %s; the rows are %s" % (name, ", ".join([RATE_ROW, *ROWS])))
    names, programs = [name for name in ROWS if name in wanted], [a.program] if a.program else list(PROGRAMS)
    if names and os.geteuid() != 0:
        p.error("the outages need root for their network namespaces; only the row %s runs without" % RATE_ROW)
    base = tempfile.mkdtemp(prefix="pgbo", dir="/tmp")
    os.chmod(base, 0o755)
    try:
        if RATE_ROW in wanted:
            primary_rate.run(base)
        return 0 if not names or report(names, programs, run_rows(names, programs, base, a.cap), a.cap) else 1
    finally:
        if a.keep:
            print("logs: " + base)
        else:
            shutil.rmtree(base, ignore_errors=True)


if __name__ == "__main__":
    sys.exit(main())
