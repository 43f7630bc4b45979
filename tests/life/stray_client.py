"""Clients that nobody has told of a promotion: they keep trying to commit at a site that must not accept writes."""
import contextlib
import threading
import time

import psycopg2
import psycopg2.errors

from life import application
from life.application import DATABASE, DIRECT, POOLER, Session
from life.cluster_site import Site
from life.ledger import Violation

# The table is outside of the ledger, which describes one history. No row of it may reach the other site.
SCHEMA = "CREATE TABLE stray (at float); GRANT ALL ON stray TO app"
PERIOD_S = 0.2


class StrayClients:
    """One for each server, and one for a pooler. They keep their sessions open, also on a standby."""

    def __init__(self, site: Site) -> None:
        self.site, self.stopping = site, threading.Event()
        self.commits: list[tuple[float, str]] = []  # when each acknowledged commit was sent, and to where
        addresses = [h.address for h in site.nodes if not h.witness]
        targets = [(address, DIRECT) for address in addresses] + [(site.vip if site.variation.one_address else addresses[0], POOLER)]
        self.threads = [threading.Thread(target=self.run, args=target, daemon=True) for target in targets]

    def __enter__(self) -> "StrayClients":
        self.site.transcript.note(f"clients try to write at the site {self.site.name}")
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_) -> None:
        self.stopping.set()
        for thread in self.threads:
            thread.join(30)

    def run(self, address: str, port: int) -> None:
        application.bounds.seconds = 5
        while not self.stopping.wait(PERIOD_S):
            with contextlib.suppress(psycopg2.Error), Session(address, DATABASE, port, "app") as session:
                while not self.stopping.wait(PERIOD_S):
                    self.commit(session, f"{address}:{port}")

    def commit(self, session: Session, target: str) -> None:
        """A client can turn default_transaction_read_only off, so that setting does not count as a refusal."""
        sent = time.time()
        del session.conn.notices[:]
        try:
            session.rows(f"BEGIN READ WRITE; INSERT INTO stray VALUES ({sent}); COMMIT")
        except (psycopg2.errors.FeatureNotSupported, psycopg2.errors.ReadOnlySqlTransaction):
            session.rows("ROLLBACK")
            return
        if not session.conn.notices:
            self.commits.append((sent, target))

    def last_commit(self) -> float:
        return max((sent for sent, _ in self.commits), default=0)

    def forbid_since(self, since: float, reason: str) -> None:
        if late := [(sent, target) for sent, target in self.commits if sent >= since]:
            raise Violation(f"the site {self.site.name} acknowledged {len(late)} commits {reason}, "
                            f"the first at {time.strftime('%H:%M:%S', time.localtime(late[0][0]))} on {late[0][1]}")
