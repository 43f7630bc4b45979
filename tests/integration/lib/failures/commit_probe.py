"""Checks that commits wait whenever the cluster says that they do. A probe drops all that the primary sends to other hosts, and then commits.
No standby can have that WAL, whatever it reports. The life test and `make chaos-network` share it; tests/life/README.md describes it."""
import collections
import contextlib
import json
import random
import select
import threading
import time
import traceback
from collections.abc import Callable
from typing import Any, NamedTuple

import psycopg2
import psycopg2.extensions as pq

from failures.wal_network import WalNetwork

TICK_S, RANDOM_EVERY_S = 0.3, 6
AFTER_A_CHANGE_S = (0, 0.5, 1.2, 2.5, 5, 9)
# The agent ends a walsender whose standby has taken nothing for 2 s during a shutdown, and TCP sends again 1.4 s after the first loss.
DROP_S, WATCH_S, QUERY_S = 1.3, 1.0, 3
NAME = "commit_probe"
# The first column changes with each promotion and start, the second with each rewind and each standby that connects.
STATE = f"""SELECT CASE WHEN NOT pg_is_in_recovery() THEN substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8) || pg_postmaster_start_time() END,
    array(SELECT pid FROM pg_stat_activity WHERE backend_type = 'walsender' OR application_name ~ 'rewind' ORDER BY pid),
    EXISTS (SELECT FROM pg_stat_activity WHERE application_name = '{NAME}' AND wait_event = 'SyncRep')"""
EVIDENCE = """SELECT format('synchronous_standby_names is %L, the WAL ends at %s, and pg_stat_replication has (%s)',
    current_setting('synchronous_standby_names'), pg_current_wal_flush_lsn(),
    (SELECT string_agg(concat_ws(' ', application_name, sync_state, flush_lsn), ', ') FROM pg_stat_replication))"""
WAITED, ALLOWED, UNDECIDED, VIOLATION = "waited", "need not wait", "no verdict", "VIOLATION"


class Keys(NamedTuple):
    """What a majority of the DCS has, read without pgregent."""
    leader: str | None
    sync: tuple[str, ...] = ()  # the standbys in /sync
    synchronous: bool = True
    strict: bool = False

    @staticmethod
    def of(leader: str | None, sync: str | None, config: dict[str, Any]) -> "Keys":
        names = (json.loads(sync or "{}").get("sync_standby") or "").split(",")
        on = str(config.get("synchronous_mode")).lower() in ("true", "on", "quorum")
        return Keys(leader, tuple(sorted({name.strip() for name in names} - {"", "*"})), on,
                    on and str(config.get("synchronous_mode_strict")).lower() in ("true", "on"))

    def standbys_of(self, primary: str) -> list[str]:
        return [name for name in self.sync if name != primary and self.synchronous]


def broken_promise(primary: str, before: Keys | None, after: Keys | None, status_said_no_loss: bool) -> str | None:
    """Why a commit should have waited, given what was read before it was sent and after it had returned. A leader may take its
    standbys out of /sync in between, and then go on alone."""
    if before and after and before.strict and after.strict:
        return "synchronous_mode_strict is on"
    if before and after and before.standbys_of(primary) and after.standbys_of(primary):
        return "/sync names " + " and ".join(after.standbys_of(primary))
    return 'status says "Failover: yes" and "Could lose: no acknowledged commit"' if status_said_no_loss else None


def promises_no_loss(health: dict[str, Any]) -> bool:
    return bool(health) and health["failover"]["ok"] is True and health["data_loss"]["synchronous"] is True


class Connection:
    """A session that can leave a statement running, and never waits without a bound."""

    def __init__(self, bound_s: float = QUERY_S, **parameters: Any) -> None:
        self.conn, self.bound_s = psycopg2.connect(async_=True, **parameters), bound_s
        self.wait()

    def done(self, within_s: float) -> bool:
        deadline = time.monotonic() + within_s
        while (state := self.conn.poll()) != pq.POLL_OK:
            poller = select.poll()
            poller.register(self.conn.fileno(), select.POLLIN if state == pq.POLL_READ else select.POLLOUT)
            if not poller.poll(max(0, deadline - time.monotonic()) * 1000):
                return False
        return True

    def wait(self) -> None:
        if not self.done(self.bound_s):
            self.close()
            raise psycopg2.OperationalError("no response")

    def send(self, query: str) -> None:
        del self.conn.notices[:]
        self.cursor = self.conn.cursor()
        self.cursor.execute(query)

    def rows(self, query: str) -> list[tuple]:
        self.send(query)
        self.wait()
        return self.cursor.fetchall() if self.cursor.description else []

    def close(self) -> None:
        self.conn.close()


class Target:
    """The cluster, as each test reaches it."""

    def keys(self) -> Keys | None:
        """None: the DCS does not respond."""
        raise NotImplementedError

    def address(self, member: str) -> str | None:
        """None: its machine is off."""
        raise NotImplementedError

    def login(self, member: str, superuser: bool) -> dict[str, Any]:
        raise NotImplementedError

    def health(self, member: str) -> dict[str, Any]:
        """The answers of `status`; empty without a response."""
        raise NotImplementedError

    def write(self, member: str, session: Connection) -> Callable[[], None]:
        """Opens a transaction and writes. The result records that its commit was acknowledged."""
        raise NotImplementedError


class Prober(threading.Thread):
    """Probes the holder of the leader key: at random moments, and again and again after each change that it sees."""

    def __init__(self, target: Target, network: WalNetwork) -> None:
        super().__init__(daemon=True)
        self.target, self.network, self.rng = target, network, random.Random()
        self.turn, self.stopping = threading.RLock(), threading.Event()
        self.counts: collections.Counter[tuple[str, str]] = collections.Counter()  # by occasion and outcome
        self.violations: list[tuple[float, str]] = []  # with the monotonic time
        self.error: str | None = None  # of the test itself
        self.server: tuple[str, str] | None = None  # the name and the address of the leader
        self.sessions: dict[bool, Connection] = {}
        self.seen: dict[str, object] = {}
        self.occasion, self.due = "", [0.0]

    def run(self) -> None:
        try:
            while not self.stopping.wait(TICK_S):
                with self.turn:
                    self.attempt(self.tick)
        except Exception:
            self.error = traceback.format_exc()

    def stop(self) -> None:
        self.stopping.set()
        if self.is_alive():
            self.join(60)
        self.disconnect()

    def probe_now(self, occasion: str) -> str | None:
        """Returns the outcome, or None without a primary that takes a transaction."""
        with self.turn:
            return self.attempt(lambda keys: self.probe(occasion, keys, WATCH_S / 2))

    def attempt(self, action: Callable[[Keys], str | None]) -> str | None:
        keys = self.target.keys()
        address = keys and keys.leader and self.target.address(keys.leader)
        if not address or self.server != (keys.leader, address):
            self.disconnect()
        if not address:
            return None
        self.server = keys.leader, address
        try:
            return action(keys)
        except psycopg2.Error:
            self.disconnect()
            return None

    def disconnect(self) -> None:
        while self.sessions:
            self.sessions.popitem()[1].close()

    def session(self, superuser: bool) -> Connection:
        if superuser not in self.sessions:
            self.sessions[superuser] = Connection(application_name=NAME, **self.target.login(self.server[0], superuser))
        return self.sessions[superuser]

    def tick(self, keys: Keys) -> None:
        ((term, senders, earlier_probe_waits),) = self.session(True).rows(STATE)
        if term is None:
            return
        now, state = time.monotonic(), {"after a promotion or start": (keys.leader, term), "after a change of /sync": keys.sync,
                                        "after a rewind or reconnect": senders}
        if changed := [occasion for occasion in state if state[occasion] != self.seen.get(occasion)]:
            self.seen, self.occasion, self.due = state, changed[0], [now + delay for delay in AFTER_A_CHANGE_S]
        if now < self.due[0] or earlier_probe_waits:
            return
        self.probe(self.occasion, keys, self.rng.choice([0, 0, 0.1, 0.3]))
        if not (later := [at for at in self.due if at > now]):
            self.occasion, later = "at random", [time.monotonic() + self.rng.expovariate(1 / RANDOM_EVERY_S)]
        self.due = later

    def probe(self, occasion: str, before: Keys, linger_s: float) -> str:
        """`status` takes time, so it is asked only if the DCS promises nothing."""
        primary, address = self.server
        self.session(True)
        claimed = not broken_promise(primary, before, before, False) and promises_no_loss(self.target.health(primary))
        session, outcome = self.session(False), UNDECIDED
        acknowledge = self.target.write(primary, session)
        try:
            ends = time.monotonic() + DROP_S
            with self.network.streams_dropped(address, DROP_S):
                session.send("COMMIT")
                waits = self.watch(session, linger_s)
                # PostgreSQL warns of a commit whose wait was cancelled. That is no acknowledgement.
                if not session.done(0):
                    outcome = WAITED if waits else UNDECIDED
                elif time.monotonic() < ends and not session.conn.notices:
                    outcome = self.judge_return(occasion, before, claimed, ends)
            session.wait()
            if not session.conn.notices:
                acknowledge()
        finally:
            self.counts[occasion, outcome] += 1
        return outcome

    def watch(self, session: Connection, linger_s: float) -> bool:
        """Whether the commit was seen to wait for a standby. The drop ends soon after that, so that the cluster hardly notices it."""
        query = f"SELECT 1 FROM pg_stat_activity WHERE pid = {session.conn.get_backend_pid()} AND wait_event = 'SyncRep'"
        deadline = time.monotonic() + WATCH_S
        while not session.done(0.02) and time.monotonic() < deadline:
            if self.session(True).rows(query):
                session.done(max(0, min(linger_s, deadline - time.monotonic())))
                return True
        return False

    def judge_return(self, occasion: str, before: Keys, claimed: bool, drop_ends: float) -> str:
        """Once WAL flows again, a standby may catch up and enter /sync. So only what is read during the drop counts."""
        primary, at = self.server[0], time.monotonic()
        after = self.target.keys()
        if after is None or time.monotonic() > drop_ends:
            return UNDECIDED
        if not (reason := broken_promise(primary, before, after, False)) and claimed:
            reason = broken_promise(primary, before, after, promises_no_loss(self.target.health(primary)))
            if time.monotonic() > drop_ends:
                return UNDECIDED
        if not reason:
            return ALLOWED
        evidence = "it did not respond afterwards"
        with contextlib.suppress(psycopg2.Error):
            evidence = self.session(True).rows(EVIDENCE)[0][0]
        self.violations.append((at, f"{primary} acknowledged a commit that no standby has, although {reason} "
                                    f"(a probe {occasion}, at {time.strftime('%H:%M:%S')}; {evidence})"))
        return VIOLATION
