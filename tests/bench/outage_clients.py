"""The clients of outages.py: a writer and a load balancer's health check for each member, and a logical consumer that is stuck."""
import contextlib
import threading
import time
from typing import Iterator

import psycopg2
import psycopg2.extras

from members.cluster import Cluster, Member
from basics.util import wait_until

WRITE_EVERY_S = 0.05
CHECK_EVERY_S = 0.2
STEADY_S = 3  # An outage is over when commits have been acknowledged for this long without a pause.
PAUSE_S = 1


class Clients:
    """Each member has its own writer, so that no connection timeout of a client counts as an outage."""

    def __init__(self, cluster: Cluster) -> None:
        self.acks: list[float] = []
        self.checks: dict[str, list[tuple[float, float, int]]] = {m.name: [] for m in cluster.members}  # sent, received, status
        self.ending = threading.Event()
        self.holding = False
        self.since = time.monotonic()
        for m in cluster.members:
            for job in (self.write, self.check):
                threading.Thread(target=job, args=(m,), daemon=True).start()

    def write(self, m: Member) -> None:
        conn = None
        while not self.ending.wait(WRITE_EVERY_S):
            if self.holding:
                continue
            try:
                if conn is None:
                    conn = psycopg2.connect(host="127.0.0.1", port=m.pg, user="postgres", dbname="postgres", connect_timeout=2,
                                            options="-c log_min_messages=fatal")
                    conn.autocommit = True
                conn.cursor().execute("INSERT INTO probe VALUES (1)")
                # A backend that is terminated while it waits for its standby sends a warning, which is no acknowledgement.
                if not conn.notices:
                    self.acks.append(time.monotonic())
                conn.notices.clear()
            except psycopg2.errors.ReadOnlySqlTransaction:
                pass  # The same session can write after a promotion.
            except psycopg2.Error:
                conn = None

    def check(self, m: Member) -> None:
        """Only during an outage: the checks of all clusters together would keep a processor busy."""
        while not self.ending.wait(CHECK_EVERY_S):
            if self.silent_s() > CHECK_EVERY_S:
                sent = time.monotonic()
                status = m.status("/primary", timeout=2)[0]
                self.checks[m.name].append((sent, time.monotonic(), status))

    def silent_s(self) -> float:
        return time.monotonic() - max([self.since, *self.acks[-1:]])

    def count_from_now(self) -> None:
        self.since = time.monotonic()

    @contextlib.contextmanager
    def held(self) -> Iterator[None]:
        """The writers pause during the block, and the figure counts from its end."""
        self.holding = True
        time.sleep(4 * WRITE_EVERY_S)
        yield
        self.count_from_now()
        self.holding = False

    def wait_acks(self, count: int) -> None:
        wanted = len(self.acks) + count
        wait_until(lambda: len(self.acks) >= wanted, 60, "commits are acknowledged before the fault")

    def wait_for_the_end(self, cap_s: float) -> tuple[float, float]:
        """Returns the start and the end of the longest time without an acknowledged commit, which is cut off after cap_s."""
        steady_since = time.monotonic()
        while self.silent_s() <= cap_s and time.monotonic() - steady_since < STEADY_S:
            if self.silent_s() > PAUSE_S:
                steady_since = time.monotonic()
            time.sleep(0.1)
        times = [self.since, *sorted(t for t in self.acks if t > self.since), time.monotonic()]
        return max(zip(times, times[1:]), key=lambda gap: gap[1] - gap[0])

    def primary_s(self, begin: float, end: float) -> float:
        """For how long a member answered /primary with 200 between these times. An answer holds until the next check."""
        total = 0.0
        for checks in self.checks.values():
            inside = [(sent, status) for sent, received, status in list(checks) if sent > begin and received < end - WRITE_EVERY_S]
            ends = [sent for sent, _ in inside[1:]] + [end]
            total += sum(until - sent for (sent, status), until in zip(inside, ends) if status == 200)
        return total


def stuck_consumer(m: Member, slot: str) -> None:
    """Starts a consumer that answers keepalives and confirms no change, like a connector whose sink is down."""
    conn = psycopg2.connect(host="127.0.0.1", port=m.pg, user="postgres", dbname="postgres",
                            connection_factory=psycopg2.extras.LogicalReplicationConnection)
    cursor = conn.cursor()
    cursor.start_replication(slot)
    m.sql("INSERT INTO probe VALUES (0)")
    wait_until(cursor.read_message, 30, "the consumer receives a change")

    def consume() -> None:
        try:
            while True:
                if cursor.read_message() is None:
                    time.sleep(0.2)
        except psycopg2.Error:
            conn.close()
    threading.Thread(target=consume, daemon=True).start()
