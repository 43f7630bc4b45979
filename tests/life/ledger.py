"""What the application has committed, and what it may therefore find. No I/O, and nothing here comes from pgregent.

Each transaction has a number, and reads the number of the one before it under a lock. So the transactions of a database form a tree, and
its whole content follows from the last one, the head. A head that the ledger does not expect is a jump. Each jump needs a Loss: one that a
command announced and the user confirmed."""
import math
import threading
from collections.abc import Callable
from dataclasses import dataclass, field

ABSENT, EMPTY = -1, 0  # the heads of a database that does not exist, and of a new one
MODULUS = 1000003
FIRST_ROWS = 300


class Violation(Exception):
    pass


@dataclass(frozen=True)
class Transaction:
    number: int
    parent: int
    tables: tuple[str, ...]
    large_object: bool


@dataclass
class Head:
    """The database may have had this head from `since` until `until`."""
    number: int
    since: float
    until: float = math.inf


@dataclass
class Jump:
    database: str
    left: set[int]
    head: Head


@dataclass
class Loss:
    text: str
    began: float
    allowed: Callable[[str], set[int]]  # the heads that it may leave a database with
    happened: bool  # the command reported success, so the loss is required as well
    left: dict[str, set[int]] = field(default_factory=dict)


class Ledger:
    def __init__(self) -> None:
        self.lock = threading.RLock()
        self.transactions: dict[int, Transaction] = {}
        self.heads: dict[str, list[Head]] = {}
        self.jumps: list[Jump] = []
        self.losses: list[Loss] = []
        self.majors: dict[str, int] = {}
        self.before_upgrade: dict[str, set[int]] = {}
        self.contents: dict[int, dict[str, dict[int, int]]] = {}  # by head, as far as they were computed
        self.acknowledged = 0

    def heads_between(self, database: str, begin: float, end: float) -> set[int]:
        with self.lock:
            return {h.number for h in self.heads[database] if h.since <= end and begin < h.until}

    def heads_at(self, database: str, time: float) -> set[int]:
        return self.heads_between(database, time, time)

    def possible(self, database: str) -> set[int]:
        with self.lock:
            return {h.number for h in self.heads[database] if h.until == math.inf}

    def sent(self, database: str, number: int, time: float) -> None:
        with self.lock:
            self.heads.setdefault(database, [Head(ABSENT, -math.inf)]).append(Head(number, time))

    def begin(self, database: str, parent: int, tables: tuple[str, ...], large_objects: bool, time: float) -> Transaction:
        with self.lock:
            number = len(self.transactions) + 1
            self.transactions[number] = Transaction(number, parent, tables, large_objects and number % 5 == 0)
            self.sent(database, number, time)
            return self.transactions[number]

    def only(self, database: str, number: int, time: float) -> None:
        """Another client may have sent the next transaction already, so only earlier heads end."""
        heads = self.heads[database]
        last = next(i for i in reversed(range(len(heads))) if heads[i].number == number)
        for h in heads[:last]:
            if h.until == math.inf and h.number != number:
                h.until = time

    def acknowledge(self, database: str, number: int, time: float) -> None:
        with self.lock:
            self.only(database, number, time)
            self.acknowledged += 1

    def observe(self, database: str, number: int, major: int, time: float) -> None:
        """The primary has this head. If its commit was not acknowledged, a failover may still take it back."""
        with self.lock:
            possible = self.possible(database)
            if major > self.majors.get(database, major):
                self.before_upgrade[database] = possible
            self.majors[database] = major
            if number not in possible:
                self.sent(database, number, time)
                self.only(database, number, time)
                self.jumps.append(Jump(database, possible, self.heads[database][-1]))

    def explain_jumps(self, now: float) -> None:
        """Matches the jumps since the last call with the losses since then, in their order. All databases must have been observed."""
        with self.lock:
            jumps, losses, self.jumps, self.losses = self.jumps, self.losses, [], []
            for jump in jumps:
                fitting = [loss for loss in losses if loss.began <= jump.head.since and jump.database not in loss.left
                           and jump.head.number in loss.allowed(jump.database)]
                if not fitting:
                    announced = "; ".join(f"{loss.text} allows {brief(loss.allowed(jump.database))}" for loss in losses) or "no loss was announced"
                    raise Violation(f"database {jump.database} went from {brief(jump.left)} to {brief({jump.head.number})}: {announced}")
                fitting[0].left[jump.database] = jump.left
                jump.head.since = fitting[0].began
            for loss in losses:
                for database in self.heads if loss.happened or loss.left else ():
                    seen = self.heads_between(database, loss.began, now)
                    # Of two losses in one step, only the second shows in a database that nobody wrote to between them.
                    if not seen & loss.allowed(database) and (len(losses) == 1 or loss is losses[-1] and loss.happened):
                        raise Violation(f"{loss.text} had no effect on database {database}: "
                                        f"expected {brief(loss.allowed(database))}, found {brief(self.possible(database))}")

    def chain(self, head: int) -> list[Transaction]:
        found = []
        while head > EMPTY:
            found.append(self.transactions[head])
            head = found[-1].parent
        return found[::-1]

    def content(self, head: int, tables: tuple[str, ...]) -> dict[str, dict[int, int]]:
        """The rows of each table after the transactions up to `head`. application.statements() is the same in SQL."""
        first = {table: {-i: i for i in range(1, FIRST_ROWS + 1)} for table in tables} | {"journal": {}, "large objects": {}}
        chain = self.chain(head)
        known = max((t.number for t in chain if t.number in self.contents), default=EMPTY)
        content = self.contents[head] = {table: dict(rows) for table, rows in self.contents.get(known, first).items()}
        for t in (t for t in chain if t.number > known):
            n = t.number
            content["journal"][n] = t.parent
            if t.large_object:
                content["large objects"][n] = t.parent
            for table in t.tables:
                rows = {k: (v * 31 + n) % MODULUS if abs(k) % 7 == n % 7 else v for k, v in content[table].items()
                        if not (k > 0 and k % 40 == n % 40)}
                content[table] = rows | {n: n}
        return content


def brief(heads: set[int]) -> str:
    names = [{ABSENT: "not existing", EMPTY: "its first rows"}.get(n, f"transaction {n}") for n in sorted(heads)]
    return " or ".join(names) if len(names) <= 3 else f"one of {len(names)} heads from {names[0]} to {names[-1]}"


def difference(expected: dict[str, dict[int, int]], found: dict[str, dict[int, int]]) -> str | None:
    for table, rows in expected.items():
        has = found[table]
        if has != rows:
            changed = sum(k in has and has[k] != v for k, v in rows.items())
            return f"{table}: of {len(rows)} rows, {len(rows.keys() - has.keys())} are missing and {changed} differ; " \
                   f"{len(has.keys() - rows.keys())} are extra"
    return None
