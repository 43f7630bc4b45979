"""Two clients for each driver: one that sends, and one that waits for a result when the fault comes.

Both run the same program. The second has a role whose search_path finds another table t, on which the benchmark holds a lock."""
import contextlib
import re
from collections.abc import Iterator
from typing import NamedTuple

import psycopg2

from basics.util import wait_until
from features.drivers import Client, lost_commits, running_clients, wait_commits
from namespaces.machines import PASSWORD, Machine, create_application

SENDS, WAITS, SURVIVING = "sends", "waits", "libpq through a surviving pooler"
WAITING_ROLE = f"""CREATE ROLE waiter LOGIN PASSWORD '{PASSWORD}'; CREATE SCHEMA AUTHORIZATION waiter;
CREATE TABLE waiter.t () INHERITS (public.t); GRANT ALL ON waiter.t TO waiter"""
WAITING = "SELECT count(*) FROM pg_locks WHERE relation = 'waiter.t'::regclass AND NOT granted"
BOUND_S = 60
FAR_BEHIND_S = 1


class Access(NamedTuple):
    strings: dict[str, str]  # by driver, for the role app
    directory: str  # it has postgres-ca.crt
    timeout_s: int
    poolers: dict[Machine, str]  # strings for libpq that name one pooler


class Application:
    def __init__(self, stack: contextlib.ExitStack, leader: Machine, access: Access, driver: str | None) -> None:
        def start(strings: dict[str, str]) -> list[Client]:
            return stack.enter_context(running_clients(strings, access.directory, access.timeout_s))
        create_application(leader)
        leader.sql(WAITING_ROLE)
        strings = {name: text for name, text in access.strings.items() if driver in (None, name)}
        assert strings, f"this cluster has no string for {driver}, only for {', '.join(access.strings)}"
        self.senders = start({f"{name} {SENDS}": text for name, text in strings.items()})
        self.waiters = start({f"{name} {WAITS}": re.sub(r"\bapp\b", "waiter", text) for name, text in strings.items()})
        self.of_pooler = dict(zip(access.poolers, start({"libpq " + m.name: text for m, text in access.poolers.items()})))
        self.clients = [*self.senders, *self.waiters, *self.of_pooler.values()]
        # With TLS, JDBC can need twice its timeout.
        self.bound_s = 2 * access.timeout_s + BOUND_S

    def wait_commits(self) -> None:
        wait_commits(self.clients, bound=self.bound_s)

    @contextlib.contextmanager
    def waiting_for_results(self, leader: Machine) -> Iterator[None]:
        with contextlib.closing(psycopg2.connect(host=leader.address, user="waiter", password=PASSWORD, dbname="postgres", connect_timeout=BOUND_S,
                                                 options=f"-c lock_timeout={BOUND_S}s")) as conn:
            cursor = conn.cursor()
            cursor.execute("LOCK waiter.t IN SHARE MODE")

            def all_wait() -> bool:
                cursor.execute(WAITING)
                return cursor.fetchone()[0] == len(self.waiters)
            wait_until(all_wait, BOUND_S, lambda: f"each of these waits for the lock: {self.waiters}")
            yield

    def times_without_writes(self, since: float, with_waiters: bool = False, lost: Machine | None = None) -> dict[str, float]:
        """Waits until the clients commit again. Returns the longest time without a commit for each."""
        surviving = [c for m, c in self.of_pooler.items() if m is not lost]
        wait_commits(self.senders + self.waiters + surviving, bound=self.bound_s)
        times = {c.driver: c.longest_gap(since)[0] for c in self.senders + self.waiters * with_waiters}
        if max(times.values()) > min(times.values()) + FAR_BEHIND_S:
            last = next(c for c in self.clients if c.driver == max(times, key=times.__getitem__))
            print(f"  {last.driver} was far behind after {since * 1000:.0f}. Its last errors:", *(e[:200] for e in last.errors[-3:]), sep="\n    ")
        return times | ({SURVIVING: max(c.longest_gap(since)[0] for c in surviving)} if surviving else {})

    def errors(self) -> int:
        return sum(len(c.errors) for c in self.clients)

    def ledger(self, leader: Machine) -> tuple[int, int]:
        """The numbers of lost and of all acknowledged commits."""
        return len(lost_commits(self.clients, leader)), sum(len(c.written) for c in self.clients)
