"""A cluster with protect_commits, and the clients and faults of its tests."""
import contextlib
import os
import signal
from typing import Any, Callable, Iterator, Optional

import psycopg2
import psycopg2.extras
from psycopg2.extensions import connection

from basics.util import freeze, wait_until
from features.commit_module import finds_module
from members.cluster import Cluster, Member
from members.incidents import BOUND, Operator, aside, connect, disconnect, settings, start
from members.sync_key import wait_promise

REFUSAL = "the database system is not yet accepting connections"
PARAMETERS = {"max_prepared_transactions": 25, "max_connections": 40, "log_min_messages": "error"}


def protected(make: Callable[..., Cluster], n: int, protect: bool = True, strict: bool = True, count: int = 1) -> tuple[Cluster, Operator]:
    """Commits wait for `count` standbys."""
    c, op = start(make, n, protect_commits=protect, synchronous_mode="quorum", synchronous_node_count=count,
                  postgresql=settings({**PARAMETERS, **finds_module()}))
    op.edit("--set", f"synchronous_mode_strict={strict}")
    settle(c).sql("CREATE TABLE t (id bigint PRIMARY KEY)", timeout=30)
    return c, op


def settle(c: Cluster) -> Member:
    leader = c.wait_leader(BOUND)
    c.wait_followed(leader, BOUND)
    quorum = len(c.members) - 1 - c.store.json("config")["synchronous_node_count"]
    wait_promise(c, [m.name for m in c.others(leader)], quorum, bound=BOUND)
    return leader


@contextlib.contextmanager
def cut_off(leader: Member, standbys: list[Member]) -> Iterator[None]:
    """A stopped postmaster starts no new WAL receiver."""
    postmasters = [m.postmaster() for m in standbys]
    for m, pid in zip(standbys, postmasters):
        freeze(pid)
        disconnect(leader, m)
    try:
        yield
    finally:
        for pid in postmasters:
            os.kill(pid, signal.SIGCONT)


def own(m: Member, sql: str) -> list[tuple]:
    with contextlib.closing(connect(m, application_name="pgregent test")) as session, session.cursor() as cursor:
        cursor.execute(sql)
        return cursor.fetchall()


def ask(m: Member, sql: str) -> Any:
    """One value; None while the server does not answer."""
    with contextlib.suppress(psycopg2.OperationalError, IndexError):
        return own(m, sql)[0][0]


def refusal(m: Member, **options: Any) -> str:
    try:
        connect(m, **options).close()
        return ""
    except psycopg2.OperationalError as e:
        return str(e)


def slow_login(m: Member, **options: Any) -> connection:
    """The server forks a backend now, and gets the startup packet in finish_login()."""
    return psycopg2.connect(host="127.0.0.1", port=m.pg, user="postgres", dbname="postgres", async_=True, **options)


def finish_login(session: connection) -> str:
    """The refusal, if there is one."""
    try:
        psycopg2.extras.wait_select(session)
        return ""
    except psycopg2.OperationalError as e:
        return str(e)
    finally:
        session.close()


def crash(m: Member, kind: str) -> None:
    """Returns when the server is a primary again."""
    checkpointer = ask(m, "SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'")
    os.kill(m.postmaster() if kind == "postmaster" else checkpointer, signal.SIGKILL)
    wait_until(lambda: ask(m, f"SELECT NOT pg_is_in_recovery() FROM pg_stat_activity WHERE backend_type = 'checkpointer' AND pid <> {checkpointer}"),
               BOUND, "the primary has restarted", 0.1)


def waiting(m: Member) -> list[int]:
    """The backends whose commits wait, without that of the agent's own test commit."""
    return [pid for pid, in own(m, "SELECT pid FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query !~ 'pg_logical_emit_message'")]


def run_aside(m: Member, *statements: str, session: Optional[connection] = None, **options: Any) -> list[str]:
    """The list gets "done" or the error. The error of a statement that begins with an exclamation mark is expected."""
    used, outcome = session or connect(m, **options), []

    def run() -> None:
        try:
            for statement in statements:
                with contextlib.suppress(*[psycopg2.Error] if statement[0] == "!" else []):
                    used.cursor().execute(statement.lstrip("!"))
            outcome.append("done")
        except psycopg2.Error as e:
            outcome.append(str(e))
    aside(run)
    return outcome
