#!/usr/bin/python3
"""Network faults, power cuts and freezes on clusters of three hosts, with a writer on each host. Needs root.
tests/chaos/README.md describes the faults, the verdicts and the table. PGREGENT_BUILD names the directory of the programs.
The exit status is 1 after a violation, and when a cluster could not be run."""
import argparse
import collections
import dataclasses
import json
import os
import random
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Callable, Iterable

import pytest

from network import dcs, faults, hosts, one_cluster
from network.members import MODES, Setup

Result = dict[str, Any]
FAULT_LIMIT_S = 900  # a cluster that reports nothing for this long is killed
NOTABLE_DELAY_S = 0.5


def title(setup: Setup) -> str:
    return f"{setup.store}{', failsafe' if setup.failsafe else ''} {setup.mode}{', busy' * setup.busy}"


def plan(stores: list[str], modes: list[str], count: int, seed: int, lease: int, failsafe: str = "", kinds: Iterable[str] = (),
         first: int = 1, vip: bool = False, fast_failover: str = "", busy: int | None = 0) -> list[Setup]:
    """One cluster for each DCS and mode, with equal shares of the faults. Every second one has failsafe_mode, unless that is given.
    With `busy` None, the seed gives a third of the clusters a busy database."""
    pairs = [(store, mode) for mode in modes for store in stores]
    served = random.Random(seed).sample(pairs, count % len(pairs))
    setups = []
    for store, mode in pairs:
        share = count // len(pairs) + ((store, mode) in served)
        on = failsafe == "on" if failsafe else (seed + list(dcs.KINDS).index(store) + list(MODES).index(mode)) % 2 == 1
        is_busy = random.Random(f"busy {seed} {store} {mode}").random() < 1 / 3 if busy is None else bool(busy)
        if share:
            setups.append(Setup(store, mode, on, lease, seed, list(kinds), first, first + share - 1, vip, fast_failover, busy=is_busy))
    return setups


class Run:
    """Runs clusters, each in a process and namespaces of its own, and collects their results."""

    def __init__(self, base: str, keep: bool = False) -> None:
        self.base, self.keep = base, keep
        self.results: list[tuple[Setup, Result]] = []
        self.errors: list[str] = []
        self.children: set[subprocess.Popen[str]] = set()
        self.lock, self.cancelled = threading.Lock(), False

    def cancel(self) -> None:
        with self.lock:
            self.cancelled = True
            for child in self.children:
                child.kill()

    def cluster(self, setup: Setup) -> None:
        """The faults that are left after a failure to heal go to a new cluster. A cluster that did not start is tried once more."""
        attempt = 1
        while setup.first <= setup.last and not self.cancelled:
            setup = dataclasses.replace(setup, logs=f"{self.base}/{setup.store}.{setup.mode}.{setup.first}" + ("" if attempt == 1 else ".again"))
            os.mkdir(setup.logs)
            os.chmod(setup.logs, 0o755)
            results, status = self.child(setup)
            failed = status != 0 and not self.cancelled
            if failed:
                with open(setup.logs + "/cluster.log") as log:
                    cause = log.read().strip().rpartition("\n")[2]
                self.errors.append(f"could not run {title(setup)} (status {status}): {cause}\n  logs: {setup.logs}")
                print(self.errors[-1], flush=True)
            elif not self.keep and not any(r["findings"] for r in results):
                shutil.rmtree(setup.logs)
            if results:
                setup, attempt = dataclasses.replace(setup, first=results[-1]["number"] + 1), 1
            elif (attempt := attempt + 1) > 2:
                return

    def child(self, setup: Setup) -> tuple[list[Result], int]:
        argv = ["setpriv", "--pdeathsig", "KILL", *hosts.UNSHARE, sys.executable, "-B", os.path.abspath(__file__), "--cluster",
                json.dumps(dataclasses.asdict(setup))]
        with self.lock, open(setup.logs + "/cluster.log", "w") as log:
            if self.cancelled:
                return [], 0
            child = subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log, text=True, start_new_session=True)
            self.children.add(child)
        assert child.stdout
        results = []
        with child:
            while True:
                limit = threading.Timer(FAULT_LIMIT_S, child.kill)
                limit.daemon = True
                limit.start()
                line = child.stdout.readline()
                limit.cancel()
                if not line:
                    break
                results.append(json.loads(line))
                with self.lock:
                    self.results.append((setup, results[-1]))
                    print(describe(setup, results[-1]), flush=True)
        with self.lock:
            self.children.remove(child)
        return results, child.returncode

    def all(self, setups: list[Setup], jobs: int) -> None:
        with ThreadPoolExecutor(jobs) as pool:
            try:
                list(pool.map(self.cluster, setups))
            except BaseException:
                self.cancel()
                raise


def lease_text(lease_ms: int) -> str:
    return f"{lease_ms / 1000:g} s" if lease_ms else "off"


def describe(setup: Setup, r: Result) -> str:
    excused = f" ({r['excused_s']:.1f} s in all: {r['excuse']})" if r["excused_s"] > r["stall_s"] + 0.5 else ""
    lines = [f"{r['at']} {title(setup)} #{r['number']}: {r['text']}; {'DCS election, ' if r['elected'] else ''}stall {r['stall_s']:.1f} s{excused}, "
             + ("not healed" if r["unhealed"] else f"healthy after {r['heal_s']:.1f} s, {r['leader']} leads")]
    if r["elections"]:
        lines[0] += f"; DCS elections during stalls: {r['elections']}, {r['leaderless_s']:.1f} s without a DCS leader"
    if setup.vip:
        lines[0] += "; virtual IP " + ("stays" if not r["holders"] else "on " + ", then ".join(" and ".join(h) or "none" for h in r["holders"]))
        lines[0] += "".join(f", served {s:.2f} s after the promotion" for s in r["served_after_s"])
    if setup.tunes:
        lines[0] += "; short lease " + ", then ".join(map(lease_text, dict.fromkeys(r["leases_ms"])))
    if r["delay_s"] >= NOTABLE_DELAY_S:
        lines[0] += f"; scheduling delays of up to {r['delay_s']:.1f} s"
    lines += [f"  {'OVERLOAD, no verdict' if f['overload'] else 'VIOLATION'}: {f['kind']} at {f['at']}: {f['text']}" for f in r["findings"]]
    if r["findings"]:
        options = (" KIND=" + ",".join(setup.kinds) if setup.kinds else "") + (" VIP=1" if setup.vip else "")
        options += " FAST=" + setup.fast_failover if setup.fast_failover else ""
        options += f" BUSY={setup.busy:d}"
        lines.append(f"  logs: {setup.logs}\n  again: make chaos-network STORE={setup.store} MODE={setup.mode} SEED={setup.seed} "
                     f"FAILSAFE={'on' if setup.failsafe else 'off'} TTL={setup.lease}{options} FIRST={r['number']} FAULTS=1")
    return "\n".join(lines)


def table(results: list[tuple[Setup, Result]]) -> str:
    def row(store: str, mode: str, ttl: str, rs: list[Result]) -> str:
        def total(key: str) -> Any:
            return sum(r[key] for r in rs)

        def worst(key: str, among: list[Result]) -> str:
            return f"{max(r[key] for r in among):.1f} s" if among else "-"
        thawed = f" ({total('after_thaw')} commits after a freeze)" if total("after_thaw") else ""
        over = sum(f["kind"] == "stall" and not f["overload"] for r in rs for f in r["findings"])
        cells = (store, mode, ttl, len(rs), f"{total('split_s'):.1f}{thawed}", f"{total('lost')} of {total('commits')}",
                 f"{total('probes_waited')} of {total('probes')}", total("unhealed"), total("wrong_health"),
                 worst("stall_s", [r for r in rs if not r["elected"]]), worst("stall_s", [r for r in rs if r["elected"]]), over, worst("delay_s", rs))
        return "| " + " | ".join(map(str, cells)) + " |"
    groups: dict[tuple[str, str, str], list[Result]] = {}
    for setup, result in results:
        groups.setdefault((setup.store + (", failsafe" if setup.failsafe else ""), setup.mode, str(setup.ttl)), []).append(result)
    return "\n".join(["| DCS | mode | ttl | faults | seconds of two writers | acknowledged values lost | probes that waited | failures to heal | "
                      "wrong /primary | worst stall | with a DCS election | stalls over the bound | worst scheduling delay |",
                      "| --- | --- |" + " ---: |" * 11,
                      *(row(*key, rs) for key, rs in sorted(groups.items())), row("all", "", "", [r for _, r in results])])


def address_summary(results: list[Result]) -> str:
    times = sorted(s for r in results for s in r["served_after_s"])
    twice = sum(f["kind"] == "two holders" for r in results for f in r["findings"])
    return f"virtual IP: added {sum(bool(h) for r in results for h in r['holders'])} times, {twice} times beside another holder; " + (
        f"{len(times)} promotions, served after {statistics.median(times):.2f} s (median), {times[-1]:.2f} s (worst)" if times else "no promotion")


def tuning_summary(results: list[Result]) -> str:
    found = collections.Counter(r["leases_ms"][0] for r in results)
    changed = sum(before != after for before, after in (r["leases_ms"] for r in results))
    values = ", ".join(f"{lease_text(ms)} in {count}" for ms, count in sorted(found.items()))
    return f"short lease: changed during {changed} faults; at the beginning of a fault it was {values}"


def names_of(allowed: Iterable[str]) -> Callable[[str], list[str]]:
    def parse(text: str) -> list[str]:
        for name in text.split(","):
            if name not in allowed:
                raise argparse.ArgumentTypeError(f'unknown name "{name}": allowed are {", ".join(allowed)}')
        return list(dict.fromkeys(text.split(",")))
    return parse


def number(least: int, most: int) -> Callable[[str], int]:
    def parse(text: str) -> int:
        if not text.isdecimal() or not least <= int(text) <= most:
            raise argparse.ArgumentTypeError(f'invalid value "{text}": allowed are {least} to {most}')
        return int(text)
    return parse


def arguments() -> argparse.Namespace:
    p = argparse.ArgumentParser(description=__doc__)
    p.add_argument("--store", type=names_of(dcs.KINDS), default=list(dcs.KINDS), help="comma-separated; default: " + ",".join(dcs.KINDS))
    p.add_argument("--mode", type=names_of(MODES), default=list(MODES), help="comma-separated; default: " + ",".join(MODES))
    p.add_argument("--kind", type=names_of(faults.WEIGHTS), default=[], help="comma-separated; default: " + ",".join(faults.WEIGHTS))
    p.add_argument("--failsafe", choices=("on", "off"), default="", help="default: on in every second cluster")
    p.add_argument("--faults", type=number(1, 10**6), default=500, help="in all clusters together; default: 500")
    p.add_argument("--first", type=number(1, 10**6), default=1, help="the number of the first fault of each cluster")
    p.add_argument("--seed", type=number(0, 10**12), default=random.randrange(10**6), help="default: a new one")
    p.add_argument("--ttl", type=number(4, 60), help="Consul gets twice as much; default: 6, and 8 with --vip")
    p.add_argument("--vip", action="store_true", help="with a virtual IP, its verdicts, and the faults " + ",".join(faults.WITH_VIP))
    p.add_argument("--fast-failover", default="", metavar="VALUE", help="with that short lease, and a reader and a local writer on each host")
    p.add_argument("--busy", type=number(0, 1), help="with a busy database, or without; default: in a third of the clusters")
    p.add_argument("--jobs", type=number(1, 64), help="clusters at a time; default: 6, and all 8 with --fast-failover")
    p.add_argument("--keep", action="store_true", help="also keep the logs of clusters without findings")
    p.add_argument("--cluster", help=argparse.SUPPRESS)
    a = p.parse_args()
    if a.fast_failover:
        a.store, a.mode, a.failsafe = [s for s in a.store if s in ("etcd3", "raft")], [m for m in a.mode if m != "async"], "off"
        if not a.store or not a.mode:
            p.error("--fast-failover needs the store etcd3 or raft, and a synchronous mode")
    # Eight clusters would take twice as long if two of them had to wait for a place.
    a.jobs = a.jobs or (8 if a.fast_failover else 6)
    return a


def main() -> int:
    a = arguments()
    if a.cluster:
        try:
            one_cluster.run_cluster(Setup(**json.loads(a.cluster)))
        except pytest.skip.Exception as e:
            sys.exit(str(e))
        os._exit(0)  # the client threads may be inside libpq
    if os.geteuid() != 0 or not shutil.which("nft") or not shutil.which("ip"):
        sys.exit("could not create network namespaces: this needs root and the packages nftables and iproute2")
    for signo in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(signo, signal.default_int_handler)
    run, begin = Run(tempfile.mkdtemp(prefix="pgregent-net.", dir="/tmp"), a.keep), time.monotonic()
    os.chmod(run.base, 0o755)
    print(f"seed {a.seed}, {a.faults} faults, logs in {run.base}", flush=True)
    try:
        run.all(plan(a.store, a.mode, a.faults, a.seed, a.ttl or (8 if a.vip else 6), a.failsafe, a.kind, a.first, a.vip, a.fast_failover,
                     a.busy), a.jobs)
    except KeyboardInterrupt:
        print("interrupted")
    if not os.listdir(run.base):
        os.rmdir(run.base)
    findings = [f for _, r in run.results for f in r["findings"]]
    violations = sum(not f["overload"] for f in findings)
    print("", table(run.results), "", *(describe(s, r) for s, r in run.results if r["findings"]), *run.errors, sep="\n")
    if a.vip:
        print(address_summary([r for _, r in run.results]))
    if a.fast_failover == "auto":
        print(tuning_summary([r for _, r in run.results]))
    print(f"seed {a.seed}: {len(run.results)} of {a.faults} faults in {(time.monotonic() - begin) / 60:.0f} min, {violations} violations, "
          f"{len(findings) - violations} findings without a verdict because the machine was overloaded")
    return 130 if run.cancelled else int(bool(violations or run.errors))


if __name__ == "__main__":
    sys.exit(main())
