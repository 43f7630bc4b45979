#!/usr/bin/python3
"""Time without writes when a machine loses power, in clusters of pgregent init and of Patroni on three machines. On a fourth host, each
driver has a client that sends and one that waits for a result. A ledger has each acknowledged commit. losses/rows.py lists the rows.

The options from --vip on describe a cluster of your own, which is measured instead of the rows. With --pooler its switchovers follow.
Root is needed. PGREGENT_BUILD names the directory of the programs. The exit status is 1 if a row fails or misses its aim, a commit is lost,
two machines had the virtual IP, or a switchover costs a client of the pooler an error."""
import argparse
import os
import signal
import sys
import tempfile
import time
from concurrent.futures import ProcessPoolExecutor
from dataclasses import replace

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path.insert(0, os.path.join(ROOT, "tests", "integration", "lib"))
os.environ.setdefault("PGREGENT_BUILD", "build/release")
from basics.util import remove_tree  # noqa: E402
from features.drivers import PROGRAMS  # noqa: E402
from losses.measure import Result, measure  # noqa: E402
from losses.report import misses, report  # noqa: E402
from losses.rows import ROWS, TABLE, Row  # noqa: E402


def count(text: str) -> int:
    if not text.isdecimal() or int(text) < 1:
        raise argparse.ArgumentTypeError(f'invalid value "{text}": allowed are whole numbers from 1')
    return int(text)


def row_name(text: str) -> str:
    if text not in ROWS:
        raise argparse.ArgumentTypeError(f'unknown row "{text}": allowed are {", ".join(ROWS)}')
    return text


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", type=row_name, help="default: " + " ".join(TABLE))
    parser.add_argument("--runs", type=count, help="faults in each row; default: 30 power cuts, and fewer of the other faults")
    parser.add_argument("--patroni", type=int, metavar="RUNS", help="the same for Patroni's rows; 0 leaves them out")
    parser.add_argument("--jobs", type=count, default=1, help="clusters of pgregent at a time; Patroni's run beside them")
    parser.add_argument("--driver", choices=PROGRAMS, help="only this one")
    parser.add_argument("--timeout", type=count, metavar="SECONDS", help="for pgregentctl connect, and the deadline of a transaction in pgx")
    parser.add_argument("--rest", type=count, metavar="SECONDS", help="first measure the cost of each idle cluster for this long")
    parser.add_argument("--vip", action="store_true")
    parser.add_argument("--pooler", action="store_true")
    parser.add_argument("--fast-failover", metavar="VALUE")
    parser.add_argument("--ttl", type=count)
    parser.add_argument("--etcd-leader", action="store_true", help="the lost machine also leads etcd")
    parser.add_argument("--replica", action="store_true", help="the replica that leads etcd is lost instead, and the primary must keep running")
    parser.add_argument("--holder", action="store_true", help="a replica with the address is lost too; implies --vip and --pooler")
    parser.add_argument("--no-switchovers", action="store_true")
    args = parser.parse_args()
    args.own = any((args.vip, args.pooler, args.fast_failover, args.ttl, args.etcd_leader, args.replica, args.holder))
    if args.own and args.rows:
        parser.error("name rows, or describe a cluster of your own, but not both")
    if os.geteuid() != 0:
        parser.error("the machines are namespaces, which need root")
    return args


def own_rows(args: argparse.Namespace) -> dict[str, Row]:
    row = Row("the leader is lost", "lose_leader", vip=args.vip or args.holder, pooler=args.pooler or args.holder, etcd_leader=args.etcd_leader,
              fast_failover=args.fast_failover, ttl=args.ttl)
    rows = {"replica": replace(row, title="the replica that leads etcd is lost", fault="lose_etcd_leader")} if args.replica else {"leader": row}
    if args.holder:
        rows["holder"] = replace(row, title="a replica with the address is lost", fault="lose_holder")
    elif args.pooler and not args.no_switchovers:
        rows["switchover"] = replace(row, title="a switchover", fault="switch_over")
    return rows


def chosen_rows(args: argparse.Namespace) -> dict[str, Row]:
    rows = own_rows(args) if args.own else {name: ROWS[name] for name in args.rows or TABLE}
    if args.patroni:
        rows.setdefault("patroni", ROWS["patroni"])
    chosen = {}
    for name, row in rows.items():
        runs = args.patroni if row.patroni and args.patroni is not None else args.runs or row.runs
        if runs > 0:
            chosen[name] = replace(row, runs=runs, driver=args.driver, timeout_s=args.timeout, rest_s=args.rest)
    return chosen


def measure_in_turn(rows: list[tuple[str, Row]], base: str) -> list[Result]:
    return [measure(name, row, base) for name, row in rows]


def main() -> int:
    args = arguments()
    rows, began = chosen_rows(args), time.monotonic()
    # HAProxy has a session of its own, so it would outlive a process that ends without its cleanup.
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    base = tempfile.mkdtemp(prefix="pgregent-node-loss.", dir="/tmp")
    print("logs: " + base, flush=True)
    # Patroni's cluster spends most of its time waiting for a lease to expire, so it takes little from the others.
    ours, theirs = ([item for item in rows.items() if item[1].patroni == patroni] for patroni in (False, True))
    lanes = [theirs, *(ours[first::args.jobs] for first in range(args.jobs))]
    with ProcessPoolExecutor(len(lanes)) as pool:
        by_name = {r.name: r for lane in pool.map(measure_in_turn, lanes, [base] * len(lanes)) for r in lane}
    results = [by_name[name] for name in rows]
    print("", report(results), f"{(time.monotonic() - began) / 60:.0f} minutes; load average {os.getloadavg()[2]:.1f}", sep="\n")
    if any(map(misses, results)):
        print("logs: " + base)
        return 1
    remove_tree(base)
    return 0


if __name__ == "__main__":
    sys.exit(main())
