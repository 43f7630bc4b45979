"""The threads that record events: for each host a writer, a health check and a status reader, and two that measure scheduling delay."""
import contextlib
import http.client
import itertools
import os
import threading
import time
from typing import Any

import psycopg2

from .dcs import request
from .hosts import Host
from .judge import Commit, Events, Health, Refusal, Span, delay_within

REST_PORT, PG_PORT = 8008, 5432
WRITE_EVERY_S, RETRY_EVERY_S, HEALTH_EVERY_S, STATUS_EVERY_S = 0.1, 0.2, 0.4, 3
TICK_S, LATE_S, SAMPLE_EVERY_S = 0.05, 0.03, 0.5
INSERT = "INSERT INTO probe VALUES (%s) RETURNING substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8)"
# Neither waits for a standby, and a standby refuses both.
AS_PRIMARY = ["SELECT substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8)", INSERT.replace("probe", "local_probe") % 0]


def connect(host: Host, options: str = "") -> Any:
    """The Unix socket makes this a client on that host: no network fault separates it from its server."""
    conn = psycopg2.connect(host=host.runtime, port=PG_PORT, user="postgres", dbname="postgres", connect_timeout=5,
                            options="-c log_min_messages=fatal " + options)
    conn.autocommit = True
    return conn


def health_of(host: Host) -> dict[str, Any]:
    """The first lines of `pgregentctl status`; empty without a response."""
    status, document = request(host, REST_PORT, "/pgregent/status", timeout=10)
    return document["health"] if status == 200 else {}


def run_queue_waits() -> dict[str, float]:
    """The seconds that each thread has waited for a processor. /proc shows the processes of this cluster alone."""
    waits = {}
    for pid in filter(str.isdecimal, os.listdir("/proc")):
        with contextlib.suppress(OSError, IndexError):
            for thread in os.listdir(f"/proc/{pid}/task"):
                with open(f"/proc/{pid}/task/{thread}/schedstat", "rb", buffering=0) as f:
                    waits[thread] = int(f.read().split()[1]) / 1e9
    return waits


class Clients:
    """The threads run until the process exits. They only append to the lists."""

    def __init__(self, hosts: list[Host], with_readers: bool = False) -> None:
        self.commits: list[Commit] = []
        self.answers: list[Commit] = []
        self.refusals: list[Refusal] = []
        self.health: list[Health] = []
        self.writes_claimed: list[Span] = []
        self.delays: list[Span] = []
        self.slow_healing = False
        self.values = itertools.count(1)
        self.threads = [threading.Thread(target=job, args=(host,), daemon=True)
                        for host in hosts for job in (self.write, self.check_health, self.read_status, *[self.ask_primary] * with_readers)]
        self.threads += [threading.Thread(target=job, daemon=True) for job in (self.measure_own_delay, self.measure_server_delay)]
        for thread in self.threads:
            thread.start()

    def write(self, host: Host) -> None:
        """A commit has no timeout, because a cancelled wait for the synchronous standby is reported as a success."""
        conn = None
        while True:
            value, sent, pause = next(self.values), time.monotonic(), RETRY_EVERY_S
            try:
                conn = conn or connect(host)
                cursor = conn.cursor()
                cursor.execute(INSERT, (value,))
                self.commits.append(Commit(host.name, sent, time.monotonic(), value, int(cursor.fetchone()[0], 16)))
                pause = WRITE_EVERY_S
            except psycopg2.Error:
                self.refusals.append(Refusal(host.name, sent, time.monotonic()))
                if conn is not None and conn.closed:
                    conn = None
            time.sleep(pause)

    def ask_primary(self, host: Host) -> None:
        conn = None
        for statement in itertools.cycle(AS_PRIMARY):
            sent = time.monotonic()
            with contextlib.suppress(psycopg2.Error):
                conn = conn if conn is not None and not conn.closed else connect(host, "-c synchronous_commit=local")
                cursor = conn.cursor()
                cursor.execute(statement)
                self.answers.append(Commit(host.name, sent, time.monotonic(), 0, int(cursor.fetchone()[0], 16)))
            time.sleep(TICK_S if conn is not None and not conn.closed else RETRY_EVERY_S)

    def check_health(self, host: Host) -> None:
        conn = http.client.HTTPConnection(host.address, REST_PORT, timeout=2)
        while True:
            sent = time.monotonic()
            try:
                conn.request("GET", "/primary")
                response = conn.getresponse()
                response.read()
                self.health.append(Health(host.name, sent, time.monotonic(), response.status))
            except (OSError, http.client.HTTPException):
                conn.close()
            time.sleep(HEALTH_EVERY_S)

    def read_status(self, host: Host) -> None:
        while True:
            sent = time.monotonic()
            if health_of(host).get("writes", {}).get("ok"):
                self.writes_claimed.append(Span(sent, time.monotonic(), host.name))
            time.sleep(STATUS_EVERY_S)

    def measure_own_delay(self) -> None:
        due = time.monotonic() + TICK_S
        while True:
            time.sleep(TICK_S)
            now = time.monotonic()
            if now - due > LATE_S:
                self.delays.append(Span(due, now))
            due = now + TICK_S

    def measure_server_delay(self) -> None:
        """A thread that mostly sleeps is served first on a busy machine, and a server that starts is not. So during a stall or slow
        healing, the longest wait of any thread counts, too."""
        before: dict[str, float] = {}
        while True:
            time.sleep(SAMPLE_EVERY_S)
            waits = run_queue_waits() if self.slow_healing or self.commits and self.silent_s() > SAMPLE_EVERY_S else {}
            longest = max((wait - before.get(thread, 0.0) for thread, wait in waits.items()), default=0.0) if before else 0.0
            if longest > LATE_S:
                now = time.monotonic()
                self.delays.append(Span(now - longest, now))
            before = waits

    def silent_s(self) -> float:
        return time.monotonic() - self.commits[-1].got

    def expired(self, begin: float, bound_s: float) -> bool:
        """Scheduling delays extend a bound, to three times its length at most."""
        now = time.monotonic()
        return now - begin > min(3 * bound_s, bound_s + sum(delay_within(self.delays, begin, now)))

    def since(self, begin: float) -> Events:
        if not all(thread.is_alive() for thread in self.threads):
            raise RuntimeError("a client thread has exited, so the recorded events are incomplete")
        end = time.monotonic()
        return Events(end, [c for c in self.commits if begin <= c.got <= end], [r for r in self.refusals if begin <= r.got <= end],
                      [h for h in self.health if begin <= h.sent and h.got <= end], delays=[d for d in self.delays if d.end >= begin],
                      answers=[a for a in self.answers if begin <= a.got <= end],
                      writes_claimed=[c for c in self.writes_claimed if begin <= c.begin and c.end <= end])
