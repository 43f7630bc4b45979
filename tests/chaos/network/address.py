"""Records who has the virtual IP, who answers a client on it, and when each PostgreSQL became a primary. Nothing here asks pgregent."""
import datetime
import json
import re
import select
import subprocess
import threading
import time
from typing import Any

import psycopg2
from psycopg2.extensions import POLL_OK, POLL_READ

from .clients import PG_PORT
from .hosts import Host
from .judge import AddressChange, AddressEvents, Moment

VIP = "10.77.0.100"
ASK_EVERY_S = 0.05
# The client gives up early, so that TCP's retransmission timers are not measured.
CONNECT_S, LOGIN_S, QUERY_S = 0.05, 1.0, 0.3
PRIMARY_IS_READY = re.compile(r"^(\S+ \S+) UTC \[\d+\] LOG:  database system is ready to accept connections", re.M)


def finish(conn: Any, bound_s: float) -> None:
    end = time.monotonic() + bound_s
    while (state := conn.poll()) != POLL_OK:
        waits = ([conn], []) if state == POLL_READ else ([], [conn])
        if not any(select.select(*waits, [], max(0.0, end - time.monotonic()))):
            raise TimeoutError


class AddressWatch:
    """One netlink socket gets the notifications of all hosts' namespaces, so their order is the kernel's however late they are read.
    A power cut removes the link, and with it the address. The threads run until the process exits."""

    def __init__(self, hosts: list[Host]) -> None:
        self.hosts = hosts
        self.changes: list[AddressChange] = []
        self.answers: list[Moment] = []
        self.names: dict[int, str] = {}
        self.monitor = subprocess.Popen(["ip", "-o", "-4", "monitor", "address", "all-nsid"], stdout=subprocess.PIPE, text=True)
        for host in hosts:
            host.on_boot = self.register
        self.threads = [threading.Thread(target=job, daemon=True) for job in (self.read_changes, self.ask)]
        for thread in self.threads:
            thread.start()

    def register(self, host: Host) -> None:
        """Showing the link gives the namespace of its peer an ID, without which the kernel sends no notifications."""
        (link,) = json.loads(subprocess.check_output(["ip", "-json", "link", "show", "dev", host.name], timeout=120))
        self.names[link["link_netnsid"]] = host.name

    def read_changes(self) -> None:
        holders: list[str] = []
        assert self.monitor.stdout
        for line in self.monitor.stdout:
            if not (found := re.match(rf"\[nsid (\d+)\] ?(Deleted)?.* {re.escape(VIP)}/", line)):
                continue
            name, added = self.names[int(found[1])], not found[2]
            if added != (name in holders):
                holders = [h for h in holders if h != name] + [name] * added
                self.changes.append(AddressChange(name, time.monotonic(), holders))

    def ask(self) -> None:
        conn = None
        while True:
            try:
                if conn is None:
                    conn = psycopg2.connect(host=VIP, port=PG_PORT, user="postgres", dbname="postgres", sslmode="disable", gssencmode="disable",
                                            options="-c log_min_messages=fatal", async_=True)
                    if not select.select([], [conn], [], CONNECT_S)[1]:
                        raise TimeoutError
                    finish(conn, LOGIN_S)
                cursor = conn.cursor()
                cursor.execute("SELECT pg_is_in_recovery(), current_setting('unix_socket_directories')")
                finish(conn, QUERY_S)
                standby, directory = cursor.fetchone()
                if not standby:
                    self.answers.append(Moment(next(h.name for h in self.hosts if h.runtime == directory), time.monotonic()))
            except (psycopg2.Error, TimeoutError):
                conn = conn and conn.close()
            time.sleep(ASK_EVERY_S if conn else ASK_EVERY_S / 2)

    def served_by(self) -> str:
        """The primary that has answered within the last second, or ""."""
        return next((a.host for a in self.answers[-1:] if time.monotonic() - a.at < 1), "")

    def promotions(self) -> list[Moment]:
        """From PostgreSQL's log. The start of a primary counts too."""
        found, offset = [], time.time() - time.monotonic()
        for host in self.hosts:
            with open(f"{host.logs}/{host.name}-pgregent.log", errors="replace") as log:
                found += [Moment(host.name, datetime.datetime.fromisoformat(stamp + "+00:00").timestamp() - offset)
                          for stamp in PRIMARY_IS_READY.findall(log.read())]
        return found

    def since(self, begin: float, must_stay: bool) -> AddressEvents:
        if not all(thread.is_alive() for thread in self.threads):
            raise RuntimeError("a thread that watches the virtual IP has exited, so the recorded events are incomplete")
        if self.served_by() and not any(self.served_by() in c.holders for c in self.changes[-1:]):
            raise RuntimeError(f"{self.served_by()} answers for the virtual IP, and the kernel has not reported that it has it")
        return AddressEvents([c for c in self.changes if c.at >= begin], [a for a in self.answers if a.at >= begin],
                             [p for p in self.promotions() if p.at >= begin], must_stay)
