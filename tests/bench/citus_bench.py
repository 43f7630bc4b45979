#!/usr/bin/python3
"""What the clients of a Citus coordinator see in switchovers of its two worker groups, with pgregent and with Patroni."""
import argparse
import os
import shutil
import statistics
import sys
import tempfile
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "integration", "lib"))
os.environ.setdefault("PGREGENT_BUILD", "build/release")
from features.citus_rig import REAL, Formation, Writers  # noqa: E402
from basics.util import give_to_pg_user  # noqa: E402


def switch_under_load(f: Formation, program: str, switchovers: int) -> float:
    spans = []
    with Writers(f.primary(0), count=4) as w:
        for i in range(switchovers):
            new = next(m for m in f.members if m.group == 1 + i % 2 and not m.leads())
            f.wait_candidate(new)
            began = time.monotonic()
            f.switch_to(new)
            w.wait_progress()
            spans.append((began, time.monotonic()))
    pauses = [max(got - sent for _, sent, got in w.acked if got >= began and sent <= ended) for began, ended in spans]
    print("%-9s %d switchovers, %d rows, %d errors, %d lost rows; longest statement of a switchover: median %.2f s, maximum %.2f s"
          % (program, switchovers, len(w.acked), len(w.errors), len(w.lost(f)), statistics.median(pauses), max(pauses)), flush=True)
    for text in sorted(set(w.errors))[:5]:
        print("    " + " ".join(text.split())[:200])
    return max(pauses)


def measure(program: str, options: argparse.Namespace) -> float:
    work = tempfile.mkdtemp(prefix="pgregent-bench.")
    give_to_pg_user(work)
    f = Formation(work, ttl=30, loop_wait=options.loop_wait, retry_timeout=10)
    try:
        for name, group in (("c0", 0), ("a0", 1), ("a1", 1), ("b0", 2), ("b1", 2)):
            f.add(name, group, program)
        f.start().distribute()
        return switch_under_load(f, program, options.switchovers)
    finally:
        f.stop()
        if options.keep:
            print("logs:", work)
        else:
            shutil.rmtree(work, ignore_errors=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--switchovers", type=int, default=20)
    parser.add_argument("--loop-wait", type=int, default=2, help="seconds; Patroni needs several cycles between two switchovers")
    parser.add_argument("--only", choices=("pgregent", "patroni"))
    parser.add_argument("--keep", action="store_true", help="keep the logs")
    options = parser.parse_args()
    print("with the installed Citus" if REAL else "with the double of Citus")
    longest = {program: measure(program, options) for program in ("pgregent", "patroni") if options.only in (None, program)}
    if len(longest) == 2:
        print("pgregent's longest pause is %.2f of Patroni's" % (longest["pgregent"] / longest["patroni"]))


if __name__ == "__main__":
    main()
