"""Runs one row on a new cluster."""
import contextlib
import os
import time
import traceback
from dataclasses import dataclass, field

import idle_cost
from basics.util import remove_tree
from namespaces.machines import machines_on_bridge

from . import faults
from .application import Application
from .cluster import Cluster
from .init_cluster import InitCluster
from .patroni_cluster import PatroniCluster
from .rows import Row


@dataclass
class Result:
    name: str
    row: Row
    outcomes: list[faults.Outcome] = field(default_factory=list)
    ledger: tuple[int, int] | None = None  # lost and acknowledged commits
    two_holders: int = 0
    notes: list[str] = field(default_factory=list)
    error: str = ""


def run_faults(c: Cluster, work: str, result: Result) -> None:
    row = c.row
    c.create()
    leader = c.wait_whole()
    if row.rest_s and not row.patroni:
        (costs,) = idle_cost.measure([c.machines], row.rest_s)
        c.notes += [f"at rest, {m.name}{' (leader)' * (m is leader)}: {idle_cost.describe(costs[m])}" for m in c.machines]
    with contextlib.ExitStack() as stack:
        app = Application(stack, leader, c.access(stack, work), row.driver)
        for number in range(1, row.runs + 1):
            began = time.monotonic()
            result.outcomes.append(outcome := getattr(faults, row.fault)(c, app))
            figures = [f"{name} {seconds:.2f}" for name, seconds in outcome.seconds.items()] + outcome.facts
            print(f"{result.name} {number} ({time.monotonic() - began:.0f} s): " + ", ".join(figures), flush=True)
        result.ledger = app.ledger(c.wait_whole())
    result.two_holders = len(c.addresses.overlaps())
    if c.histories_written > row.quiet:
        c.notes.append(f"the history of stalls was written {c.histories_written} times, to get the value that this row names")


def measure(name: str, row: Row, base: str) -> Result:
    """A row that fails keeps its figures so far, and does not cost the others theirs. Its disks are kept too."""
    result, work = Result(name, row), f"{base}/{name}"
    os.mkdir(work)
    try:
        with machines_on_bridge(work, 3) as machines:
            c = (PatroniCluster if row.patroni else InitCluster)(machines, row)
            result.notes = c.notes
            run_faults(c, work, result)
    except Exception:
        result.error = traceback.format_exc()
        print(f"{name} has failed: {result.error}", flush=True)
    if not result.error and not result.ledger[0]:
        for m in machines:
            remove_tree(m.disk)
    return result
