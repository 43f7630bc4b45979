"""A publisher outside of the cluster that keeps writing, for the tests of what a subscription may not skip."""
import contextlib
import os
import subprocess
import threading

import psycopg2

from basics.util import as_pg_user, free_port, give_to_pg_user, pg_bin, wait_until
from members.incidents import connect

BOUND = 120
ROWS = "SELECT count(*), coalesce(max(id), 0) FROM feed"


def run_in(session, *statements: str) -> list[tuple] | None:
    with contextlib.closing(session):
        session.autocommit = True
        cursor = session.cursor()
        for statement in statements:
            cursor.execute(statement)
        return cursor.fetchall() if cursor.description else None


class Feed:
    """Its table feed has the IDs from 1 on without a gap, so a subscriber has skipped a row if it has fewer rows than its highest ID."""

    def __init__(self, work: str) -> None:
        self.data, self.port, self.bin = os.path.join(work, "feed"), free_port(), os.path.dirname(pg_bin("postgres"))
        self.ending, self.writer = threading.Event(), threading.Thread(target=self.write)

    def __enter__(self) -> "Feed":
        os.mkdir(self.data, 0o700)
        give_to_pg_user(self.data)
        self.run("initdb", "-N", "-U", "postgres", "-A", "trust", "-E", "UTF8", "--locale=C")
        self.run("pg_ctl", "start", "-w", "-l", self.data + "/log", "-o", f"-p {self.port} -h 127.0.0.1 -k '' -c wal_level=logical "
                 "-c fsync=off -c shared_buffers=8MB -c autovacuum=off -c log_replication_commands=on")
        self.sql("CREATE TABLE feed (id int PRIMARY KEY)", "CREATE PUBLICATION feed FOR TABLE feed")
        self.writer.start()
        return self

    def __exit__(self, *failure) -> None:
        self.ending.set()
        self.writer.join(BOUND)
        self.run("pg_ctl", "stop", "-w", "-m", "immediate")

    def run(self, name: str, *words: str) -> None:
        subprocess.run([f"{self.bin}/{name}", "-D", self.data, *words], check=True, timeout=BOUND, stdout=subprocess.DEVNULL, cwd="/", **as_pg_user())

    def session(self):
        return psycopg2.connect(host="127.0.0.1", port=self.port, user="postgres")

    def sql(self, *statements: str) -> list[tuple] | None:
        return run_in(self.session(), *statements)

    def write(self) -> None:
        with contextlib.closing(self.session()) as session:
            session.autocommit = True
            while not self.ending.wait(0.01):
                session.cursor().execute("INSERT INTO feed SELECT coalesce(max(id), 0) + 1 FROM feed")

    def starts(self) -> int:
        """How often a subscriber has begun to stream."""
        with open(self.data + "/log") as f:
            return f.read().count("command: START_REPLICATION")

    def subscribe(self, m, database: str = "postgres", name: str = "orders", slot: str = "orders", options: str = "") -> None:
        run_in(connect(m, dbname=database), "CREATE TABLE IF NOT EXISTS feed (id int PRIMARY KEY)",
               f"CREATE SUBSCRIPTION {name} CONNECTION 'host=127.0.0.1 port={self.port} user=postgres dbname=postgres' PUBLICATION feed "
               f"WITH (slot_name = {slot}, synchronous_commit = on{options})")
        self.wait_whole(m, database)
        wait_until(lambda: run_in(connect(m, dbname=database), "SELECT bool_and(srsubstate = 'r') FROM pg_subscription_rel")[0][0], BOUND,
                   "the table is copied", 0.1)

    def wait_whole(self, m, database: str = "postgres") -> None:
        """The member gets rows that are written from now on, and has skipped none."""
        (_, written), = self.sql(ROWS)

        def ahead() -> tuple | None:
            with contextlib.suppress(psycopg2.OperationalError):
                rows, = run_in(connect(m, dbname=database), ROWS)
                return rows if rows[1] > written + 5 else None
        count, highest = wait_until(ahead, BOUND, f"{m.name} gets the rows after {written}", 0.1)
        assert count == highest, f"{m.name} has skipped {highest - count} rows"

    def assert_detached(self, m) -> None:
        wait_until(lambda: m.try_sql("SELECT subenabled, subslotname FROM pg_subscription") == [(False, None)], BOUND, "it is detached", 0.1)
        (count, highest), = m.sql(ROWS)
        assert count == highest < self.sql(ROWS)[0][1]
        try:
            run_in(connect(m), "ALTER SUBSCRIPTION orders ENABLE")
        except psycopg2.errors.ObjectNotInPrerequisiteState:
            return
        raise AssertionError("the subscription can be enabled")

    def cure(self, operator, m, slot: str = "orders") -> None:
        """Follows the hint. With another slot, the member is a copy beside its original."""
        finding = operator.finds("subscription_detached", m, "subscription orders in database postgres", "drop its old slot at the publisher")
        run_in(connect(m), finding.advised('DROP SUBSCRIPTION "orders"'), finding.advised("TRUNCATE") + " feed")
        if slot == "orders":
            self.sql("SELECT pg_drop_replication_slot('orders')")
        self.subscribe(m, slot=slot)
        operator.gone("subscription_detached")
