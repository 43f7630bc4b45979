#!/usr/bin/python3 -B
"""Runs lives, each in a process and namespaces of its own, and prints what they did. README.md describes the test."""
import argparse
import collections
import concurrent.futures
import multiprocessing
import os
import random
import shutil
import signal
import sys
import tempfile
import time
import traceback
from collections.abc import Iterator
from dataclasses import dataclass

TESTS = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
sys.path[:1] = [TESTS, TESTS + "/integration/lib"]
from basics import servers  # noqa: E402
from namespaces import mounts  # noqa: E402
from life.cluster_site import Site  # noqa: E402
from life.ledger import Violation  # noqa: E402
from life.scripts import EXPECTED_VIOLATIONS, GROUPS, SCRIPTS  # noqa: E402
from life.steps import Life  # noqa: E402
from life.two_sites import TwoSites  # noqa: E402
from life.variation import Variation  # noqa: E402

OUTCOMES = ("done", "refused", "failed", "interrupted")


@dataclass
class Result:
    name: str
    summary: str
    counts: collections.Counter
    violation: str | None = None
    error: str | None = None  # of the test itself


def describe_state(site: Site) -> None:
    for host in site.data_nodes()[:1]:
        for command in ("status", "why"):
            site.transcript.add(f"{host.name}# pgregentctl {command}")
            site.transcript.output(host.look(command))


def live(seed: int, script: str | None, options: argparse.Namespace) -> Result:
    mounts.private()
    servers.choose()
    name, began, rng = script or f"seed {seed}", time.monotonic(), random.Random(seed)
    base = tempfile.mkdtemp(prefix=f"life-{script or seed}.", dir=options.dir)
    os.chmod(base, 0o755)
    variation, steps = SCRIPTS[script] if script else (Variation.of(rng).with_load(seed).with_logical_replication(seed),
                                                       [(step, {}) for step in options.do or [None] * options.steps])
    variation = variation.with_both_options(options.fast_failover) if options.fast_failover else variation
    variation.one_address |= options.vip
    variation.busy = variation.busy if options.busy is None else bool(options.busy)
    variation.subscription = variation.subscription if options.subscription is None else bool(options.subscription)
    if options.slot:
        variation.subscriber, variation.consumers_slot = options.slot != "none", options.slot == "consumers"
    variation = variation.with_second_site(rng) if options.sites == 2 and not script else variation
    with Site(base, variation, seed, rng, options.ttl, options.verbose) as site:
        result, life = Result(name, "", site.counts), (TwoSites if variation.second_site_nodes else Life)(site)
        try:
            life.begin()
            for step, arguments in steps:
                life.step(step, **arguments)
            life.end()
        except Violation as e:
            result.violation = str(e)
        except Exception:
            result.error = traceback.format_exc()
        site.end_background()
        if problem := result.violation or result.error:
            for each in life.sites():
                describe_state(each)
            site.transcript.note(f"FAILED in step {life.sites()[0].step}: {problem}")
    result.summary = f"{life.sites()[0].step} steps, {site.ledger.acknowledged} commits, {site.probes()} probes, " \
                     f"{time.monotonic() - began:.0f} s; {variation}"
    if site.disks_obstacle:
        result.summary += f"; WARNING: power cuts lost no data, because {site.disks_obstacle}"
    if problem or options.must_fail:
        commands = "\n".join(line for line in site.transcript.text().splitlines() if not line.startswith("#     "))
        result.summary += f"\n{commands}\nThe output of each command, and the logs: {base}"
        for host in site.machines if not options.keep else ():
            shutil.rmtree(host.disk)
    else:
        shutil.rmtree(base)
    return result


def exit_at_first_signal() -> None:
    """A life can get the signal both from the terminal and from the main process, and the second must not interrupt its clean-up."""
    received = []

    def handler(number: int, _) -> None:
        received.append(number)
        if len(received) == 1:
            sys.exit(128 + number)
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, handler)


def results_of(lives: list[tuple[int, str | None]], options: argparse.Namespace) -> Iterator[Result]:
    """The pool cannot cancel what it has queued, so a life is submitted only when it can begin."""
    waiting, running = list(lives), set()
    with concurrent.futures.ProcessPoolExecutor(options.jobs, multiprocessing.get_context("spawn"), exit_at_first_signal,
                                                max_tasks_per_child=1) as pool:
        try:
            while waiting or running:
                while waiting and len(running) < options.jobs:
                    running.add(pool.submit(live, *waiting.pop(0), options))
                done, running = concurrent.futures.wait(running, return_when=concurrent.futures.FIRST_COMPLETED)
                yield from (future.result() for future in done)
        except BaseException:
            for child in multiprocessing.active_children():
                child.terminate()
            raise


def print_counts(counts: collections.Counter) -> None:
    print(f"\n{'step':52}" + "".join(f"{outcome:>13}" for outcome in OUTCOMES))
    for name in sorted({name for name, _ in counts}):
        print(f"{name:52}" + "".join(f"{counts[name, outcome] or '':>13}" for outcome in OUTCOMES))


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=random.randrange(10 ** 9), help="of the first life; default: a new one")
    parser.add_argument("--lives", type=int, default=1)
    parser.add_argument("--steps", type=int, default=30)
    parser.add_argument("--script", nargs="+", choices=[*SCRIPTS, *GROUPS], help="fixed steps instead of random ones")
    parser.add_argument("--do", nargs="+", metavar="STEP", help="these steps instead of random ones, on the set-up of the seed")
    parser.add_argument("--must-fail", action="store_true", help="each life has to end with a violation")
    parser.add_argument("--jobs", type=int, default=os.cpu_count(), help="lives at a time")
    parser.add_argument("--ttl", type=int, default=12)
    parser.add_argument("--sites", type=int, choices=(1, 2), default=1, help="2: with a standby site")
    parser.add_argument("--vip", action="store_true", help="with the pooler and the virtual IP of init")
    parser.add_argument("--busy", type=int, choices=(0, 1), help="with a busy database, or without; default: as the seed draws it")
    parser.add_argument("--subscription", type=int, choices=(0, 1), help="with a subscription to a publisher outside, or without; default: as drawn")
    parser.add_argument("--slot", choices=("none", "permanent", "consumers"), help="of a subscriber outside; default: as drawn")
    parser.add_argument("--fast-failover", metavar="TIME", help="with that short lease, and with protect_commits")
    parser.add_argument("--dir", default="/dev/shm" if shutil.disk_usage("/dev/shm").free > 8 << 30 else "/tmp")
    parser.add_argument("--keep", action="store_true", help="keep the disks of a failed life, not only its logs")
    parser.add_argument("--verbose", action="store_true", help="print the transcript while it is written")
    options = parser.parse_args()
    if os.geteuid() != 0:
        parser.error("the machines are namespaces, which need root")
    return options


def main() -> int:
    options, counts, bad = parse(), collections.Counter(), 0
    scripts = [name for word in options.script or [] for name in GROUPS.get(word, [word])]
    lives = [(options.seed, script) for script in scripts] or [(options.seed + i, None) for i in range(options.lives)]
    exit_at_first_signal()
    for result in results_of(lives, options):
        counts += result.counts
        wrong = bool(result.error) or bool(result.violation) != options.must_fail
        wrong |= options.must_fail and EXPECTED_VIOLATIONS.get(result.name, "") not in (result.violation or "")
        bad += wrong
        text = result.summary if wrong or not result.violation else "as expected, " + result.violation
        print(f"{result.name}: {'FAILED' if wrong else 'ok'}: {text}", flush=True)
    print_counts(counts)
    print(f"{len(lives) - bad} passed, {bad} failed, 0 skipped")
    return int(bad > 0)


if __name__ == "__main__":
    sys.exit(main())
