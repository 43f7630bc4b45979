"""A client that commits numbered rows through a Service, and then checks that the cluster has each row that it has acknowledged."""
import select
import threading
import time

import psycopg2
import psycopg2.extensions

from basics.util import wait_until

BOUND = 180
PAUSE = 0.05


def finish(connection, patience):
    end = time.monotonic() + patience
    while (state := connection.poll()) != psycopg2.extensions.POLL_OK:
        waits = ([connection], []) if state == psycopg2.extensions.POLL_READ else ([], [connection])
        if not any(select.select(*waits, [], max(0, end - time.monotonic()))):
            raise psycopg2.OperationalError(f"no response within {patience} s")


class Ledger:
    """patience is the time for a login or a commit. Without lasting, each commit has a connection of its own."""

    def __init__(self, uri, table="ledger", patience=3, lasting=True):
        self.uri, self.table, self.patience, self.lasting = uri, table, patience, lasting
        self.acknowledged, self.times, self.errors = [], [], []
        self.connection, self.stopping = None, threading.Event()
        self.thread = threading.Thread(target=self.write, daemon=True)

    def __enter__(self):
        self.query(f"CREATE TABLE {self.table} (n int PRIMARY KEY)")
        self.thread.start()
        self.await_commit()
        return self

    def __exit__(self, *_):
        self.stop()

    def stop(self):
        self.stopping.set()
        self.thread.join(BOUND)

    def query(self, text):
        def attempt():
            try:
                connection = psycopg2.connect(self.uri, connect_timeout=10)
            except psycopg2.OperationalError as error:
                refusals.append(error)
                return None
            connection.autocommit = True
            cursor = connection.cursor()
            cursor.execute(text)
            rows = cursor.fetchall() if cursor.description else []
            connection.close()
            return [rows]
        refusals = []
        return wait_until(attempt, BOUND, lambda: f"a login: {refusals[-1]}", 0.5)[0]

    def commit(self, number):
        if not self.connection:
            self.connection = psycopg2.connect(self.uri, async_=True)
            finish(self.connection, self.patience)
        self.connection.notices.clear()
        cursor = self.connection.cursor()
        cursor.execute(f"INSERT INTO {self.table} VALUES ({number})")
        finish(self.connection, self.patience)
        self.acknowledged.append(number)
        self.times.append(time.monotonic())

    def write(self):
        number = 0
        while not self.stopping.wait(PAUSE):
            number, keeps = number + 1, self.lasting
            try:
                self.commit(number)
            except psycopg2.Error as error:
                self.errors.append(time.strftime("%T ") + str(error).strip())
                keeps = False
            if self.connection and not keeps:
                self.connection.close()
                self.connection = None
        if self.connection:
            self.connection.close()

    def await_commit(self):
        """The commit that is under way may still come from before the caller's change, so this waits for a second one."""
        count = len(self.times)
        wait_until(lambda: len(self.times) > count + 1, BOUND, lambda: f"a commit; the last error is {self.errors[-1:]}", 0.1)

    def longest_gap(self, since=0.0):
        return max(later - earlier for earlier, later in zip(self.times, self.times[1:]) if later > since)

    def check(self, step=""):
        if self.thread.is_alive():
            self.await_commit()
        expected = set(self.acknowledged)
        lost = expected - {n for n, in self.query(f"SELECT n FROM {self.table}")}
        assert not lost, f"{step}: {len(lost)} of {len(expected)} acknowledged rows are lost"
