"""Runs one operation with all rows in place, and compares what becomes of each row with its cell."""
import contextlib
import json
import os
import re
import subprocess
import time
from collections.abc import Callable, Iterator

import psycopg2

from basics.util import wait_until
from grid_page import WHOLE, Result, read_grid
from grid_rows import DAMAGED, GOES_ON, ROWS, STOPPED, WAITS, CronJob, PreparedTransaction, Row, Seen
from grid_site import BOUND, Site
from namespaces.machines import Machine

ALLOW_SLOT_LOSS = "--allow-slot-loss"
# The slowest peer is a job that runs once a minute.
SETTLE_BOUND = int(os.environ.get("PGREGENT_GRID_BOUND", 120))


def errors_in(output: str) -> str:
    """A command also prints warnings, and those are no refusal. An error may go on in indented lines."""
    return "\n".join(re.findall(r"(?im)^(?:\W*(?:\w+: )?error\b|.*\b(?:failed|refused)\b).*(?:\n {4,}.*)*", output))


def names(row: Row, text: str) -> bool:
    return bool(re.search(rf"(?i)\b({row.name})", text))


class Judge:
    def __init__(self, site: Site, with_cron: bool) -> None:
        self.site, self.grid = site, read_grid()
        self.rows = [kind(site) for kind in ROWS if kind.since <= site.major and (with_cron or kind is not CronJob)]
        self.loss_conditions = {name for cells in self.grid.values() for cell in cells.values() for name in cell.on(site.major).outcomes} - {WHOLE}
        self.wrong: list[str] = []
        self.columns: list[str] = []
        self.absent = list(self.rows)
        for row in self.rows:
            row.prepare()

    def expected(self, row: Row) -> Result:
        return self.grid[self.column][row.title].on(self.site.major)

    def present(self) -> list[Row]:
        return [row for row in self.rows if row not in self.absent]

    def blame(self, row: Row, fault: str) -> None:
        self.wrong.append(f"{row.title} | {self.column}: {fault}")
        print("WRONG CELL:", self.wrong[-1], flush=True)

    def set_up(self) -> None:
        """Brings back what has stopped or was removed, and waits until all of it works."""
        renewed = list(self.absent)
        if renewed and (prepared := self.rows[-1]) not in renewed:
            renewed.append(prepared)
        for row in renewed:
            if isinstance(row, PreparedTransaction):
                row.remove()
        for row in renewed:
            row.begin()
            row.set_up()
        self.absent = []
        for row in renewed:
            row.end()
        faults = self.settle(renewed, lambda row: (WHOLE,), lambda row: row.observe(), self.site.leader(), BOUND)
        assert not faults, f"could not set up again: { {row.title: fault for row, fault in faults.items()} }"
        self.site.wait_for_slot_copies()

    def remember(self) -> dict[Row, object]:
        return {row: row.remember() for row in self.rows}

    def go_back(self, remembered: dict[Row, object]) -> None:
        for row, state in remembered.items():
            row.go_back(state)

    @contextlib.contextmanager
    def operation(self, column: str, beside: bool = False, copy: Machine | None = None) -> Iterator[None]:
        """With `beside`, the cluster is not restarted. `copy` is the machine of a new cluster, to which the cells apply."""
        print(f"\n==== {column}, {time.strftime('%T')}", flush=True)
        self.set_up()
        self.column, self.refused = column, set()
        self.columns.append(column)
        for row in self.rows:
            row.begin()
        yield
        rows = self.present()
        for row in rows:
            if self.expected(row).refused and row not in self.refused:
                self.blame(row, "it was not refused")
            row.end()

        def outcomes(row: Row) -> tuple[str, ...]:
            return self.expected(row).outcomes or (WHOLE,)
        faults = self.settle(rows, lambda row: (WHOLE,) if copy else outcomes(row), lambda row: row.observe(), self.site.leader())
        self.absent += [row for row in rows if row in faults or self.seen[row].state != GOES_ON]
        if copy:
            faults.update({row: "in the copy, " + fault for row, fault in self.settle(rows, outcomes, lambda r: r.observe_copy(copy), copy).items()})
        for row, fault in faults.items():
            self.blame(row, fault)
        for row in self.rows:
            if contacts := row.contacts(beside):
                self.blame(row, f"a copy has acted outside: {contacts[:3]}")
        self.absent.sort(key=self.rows.index)

    def attempt(self, m: Machine, *argv: str) -> subprocess.CompletedProcess:
        self.before_last_command = self.remember()
        return self.site.run(m, *argv)

    def command(self, m: Machine, *argv: str) -> None:
        """Repeats the command until it succeeds, and answers each refusal as its cell says."""
        options, patience = [], time.monotonic() + SETTLE_BOUND / 2
        while (done := self.attempt(m, *argv, *options)).returncode != 0:
            named = [row for row in self.present() if names(row, errors_in(done.stdout))]
            unexpected = [row for row in named if not self.expected(row).refused]
            # A standby's copy of a slot can be behind for a moment, and the agent can be busy with a backup.
            if (unexpected or not named) and time.monotonic() < patience:
                time.sleep(2)
                continue
            assert named, f"{self.column} fails, and names no row: {done.stdout}"
            self.refused.update(named)
            for row in unexpected:
                self.blame(row, "it was refused: " + errors_in(done.stdout))
            allowed = [row for row in named if self.expected(row).outcomes and ALLOW_SLOT_LOSS in done.stdout and not options]
            options += [ALLOW_SLOT_LOSS] * bool(allowed)
            self.remove([row for row in named if row not in allowed])
            patience = time.monotonic() + SETTLE_BOUND / 2

    def remove(self, refused: list[Row]) -> None:
        """A refusal has changed nothing."""
        for row in refused:
            row.end()
        for row, fault in self.settle(refused, lambda row: (WHOLE,), lambda row: row.observe(), self.site.leader()).items():
            self.blame(row, "after the refusal, " + fault)
        for row in refused:
            row.remove()
        self.absent += refused

    def settle(self, rows: list[Row], outcomes: Callable, observe: Callable, m: Machine, bound: int = SETTLE_BOUND) -> dict[Row, str]:
        """Observes the rows until each has one of its outcomes, or can no longer reach one. Returns the faults of the others."""
        self.seen, faults = {}, {}

        def settled() -> bool:
            for row in rows:
                if row not in self.seen or self.seen[row].state in (WAITS, STOPPED):
                    try:
                        self.seen[row] = observe(row)
                    except psycopg2.OperationalError as error:
                        self.seen[row] = Seen(WAITS, str(error).strip())
            conditions = [c for c in self.site.conditions(m) if c["name"] in self.loss_conditions]
            faults.clear()
            for row in rows:
                seen, reported = self.seen[row], {c["name"] for c in conditions if names(row, json.dumps([c["name"].split("_"), c["fields"]]))}
                whole = seen.state == GOES_ON and not reported and WHOLE in outcomes(row)
                if not whole and not (seen.state == STOPPED and reported & set(outcomes(row))):
                    faults[row] = f"expected {' or '.join(outcomes(row))}; {seen.state} ({seen.detail}); status has {sorted(reported) or 'nothing'}"
            return all(self.seen[row].state == DAMAGED or self.seen[row].state == GOES_ON and WHOLE not in outcomes(row) for row in faults)
        end = time.monotonic() + bound
        wait_until(lambda: settled() or time.monotonic() > end, 2 * bound, every=1)
        return faults
