"""protect_commits under a load with a ledger: no failover loses a row that was acknowledged, or seen on a primary.
PGREGENT_ROUNDS is the number of rounds in each test; make chaos-commits raises it."""
import contextlib
import itertools
import os
import threading
import time

import psycopg2

from basics.util import wait_until
from features.protected_cluster import ask, crash, cut_off, finish_login, own, protected, settle, slow_login
from members.incidents import BOUND, aside, connect, frozen, power_off

ROUNDS = int(os.environ.get("PGREGENT_ROUNDS", "2"))
LIBRARY_CHANGES = ("SET shared_preload_libraries = pg_stat_statements", "SET shared_preload_libraries = auto_explain, pg_stat_statements",
                   "RESET shared_preload_libraries")


class Application:
    """Writers that give each attempt 100 ms and retry, and on each member a reader of what it shows as a primary."""

    def __init__(self, c, m, ids):
        self.m, self.ids, self.acknowledged, self.seen, self.interrupted = m, ids, set(), set(), 0
        self.ended = threading.Event()
        self.threads = [aside(self.write, how, two_phase) for how in ("cancel", "terminate") for two_phase in (False, True)]
        self.threads += [aside(self.read, member) for member in c.members]

    def interrupt(self, session, pid, how):
        with contextlib.suppress(psycopg2.Error):
            session.cancel() if how == "cancel" else own(self.m, f"SELECT pg_terminate_backend({pid})")
            self.interrupted += 1

    def attempt(self, statements, how):
        with contextlib.closing(connect(self.m)) as session, session.cursor() as cursor:
            for statement in statements:
                deadline = threading.Timer(0.1, self.interrupt, (session, session.get_backend_pid(), how))
                deadline.start()
                try:
                    cursor.execute(statement)
                finally:
                    deadline.cancel()
                    deadline.join()

    def write(self, how, two_phase):
        row = next(self.ids)
        while not self.ended.wait(0.02):
            insert = f"INSERT INTO t VALUES ({row}) ON CONFLICT DO NOTHING"
            with contextlib.suppress(psycopg2.Error):
                self.attempt([f"BEGIN; {insert}; PREPARE TRANSACTION '{row}'", f"COMMIT PREPARED '{row}'"] if two_phase else [insert], how)
                self.acknowledged.add(row)
            if two_phase or row in self.acknowledged:
                row = next(self.ids)

    def read(self, m):
        while not self.ended.wait(0.02):
            with contextlib.suppress(psycopg2.Error), contextlib.closing(connect(m)) as session, session.cursor() as cursor:
                while not self.ended.is_set():
                    cursor.execute("SELECT id FROM t WHERE NOT pg_is_in_recovery() ORDER BY id DESC LIMIT 50")
                    self.seen.update(row for row, in cursor)
                    time.sleep(0.01)

    def works(self):
        wait_until(lambda: len(self.acknowledged) >= 8 and self.seen, BOUND, "the application works")
        self.interrupted = 0

    def gives_up(self):
        wait_until(lambda: self.interrupted >= 3, BOUND, "the writers have given up")
        time.sleep(0.3)  # for the retries and the readers

    def end(self):
        self.ended.set()
        for thread in self.threads:
            thread.join(BOUND)


def lost_rows(c, app, failed):
    """The acknowledged and the seen rows that the next leader lacks. The failed members return afterwards."""
    def promoted():
        return next((m for m in c.members if m not in failed and ask(m, "SELECT NOT pg_is_in_recovery()")), None)
    new = wait_until(promoted, BOUND, "another member is promoted")
    app.end()
    kept = {row for row, in own(new, "SELECT id FROM t")}
    for m in failed:
        m.start()
    settle(c)
    for gid, in own(new, "SELECT gid FROM pg_prepared_xacts"):
        new.sql(f"ROLLBACK PREPARED '{gid}'", timeout=30)
    return app.acknowledged - kept, app.seen - kept


def change_libraries(c, number):
    """A member has the change from its next start on, which each round brings for some."""
    for m in c.members:
        m.sql("ALTER SYSTEM " + LIBRARY_CHANGES[number % len(LIBRARY_CHANGES)], timeout=30)


def lose_restarted_leader(c, ids, kind):
    old = settle(c)
    app = Application(c, old, ids)
    app.works()
    with cut_off(old, c.others(old)):
        app.gives_up()
        crash(old, kind)
        time.sleep(0.5)
        power_off(old)
    return lost_rows(c, app, [old])


def lose_leader_and_successor(c, ids):
    """The last commits reach only the successor. A login there spans its promotion."""
    old = settle(c)
    successor, *others = c.others(old)
    app = Application(c, old, ids)
    app.works()
    with contextlib.ExitStack() as stack:
        # The connections stay, or the leader would lower the number of standbys that a commit waits for.
        for m in others:
            stack.enter_context(frozen(m.postmaster()))
            stack.enter_context(frozen(ask(old, f"SELECT pid FROM pg_stat_replication WHERE application_name = '{m.name}'")))
        app.gives_up()
        login = slow_login(successor)
        power_off(old)
        wait_until(lambda: ask(successor, "SELECT NOT pg_is_in_recovery()"), BOUND, "the standby with the most WAL is promoted")
        finish_login(login)
        time.sleep(0.5)  # for the readers
        power_off(successor)
    return lost_rows(c, app, [old, successor])


def test_nothing_that_was_acknowledged_or_seen_is_lost(make):
    (c, _), ids = protected(make, 3), itertools.count()
    for number in range(ROUNDS):
        change_libraries(c, number)
        assert lose_restarted_leader(c, ids, ("postmaster", "backend")[number % 2]) == (set(), set()), f"in round {number}"


def test_nothing_is_lost_with_any_2_and_two_lost_leaders(make):
    (c, _), ids = protected(make, 5, count=2), itertools.count()
    for number in range(ROUNDS):
        change_libraries(c, number)
        assert lose_leader_and_successor(c, ids) == (set(), set()), f"in round {number}"


def test_without_the_option_such_rows_are_lost(make):
    c, _ = protected(make, 3, protect=False)
    acknowledged, seen = lose_restarted_leader(c, itertools.count(), "postmaster")
    assert acknowledged and seen
