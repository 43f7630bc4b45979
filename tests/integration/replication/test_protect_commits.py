"""protect_commits: no client is told of a commit, or sees one, that a failover then loses.
PGREGENT_ROUNDS is the number of failovers in the first test."""
import contextlib
import itertools
import os
import signal
import threading
import time

import psycopg2
import pytest

from basics.util import freeze, pg_bin, wait_until
from features.commit_module import finds_module
from members.cluster import Cluster
from members.incidents import BOUND, aside, connect, disconnect, edit_file, pid_of, power_off, reconfigure, settings, start, stop
from members.sync_key import wait_promise

ROUNDS = int(os.environ.get("PGREGENT_ROUNDS", "2"))
REFUSAL = "the database system is not yet accepting connections"
PARAMETERS = {"max_prepared_transactions": 25, "max_connections": 40, "log_min_messages": "error"}


def protected(make, n, protect=True, strict=True):
    c, op = start(make, n, protect_commits=protect, synchronous_mode="quorum", postgresql=settings({**PARAMETERS, **finds_module()}))
    op.edit("--set", f"synchronous_mode_strict={strict}")
    settle(c).sql("CREATE TABLE t (id bigint PRIMARY KEY)", timeout=30)
    return c, op


def settle(c):
    leader = c.wait_leader(BOUND)
    c.wait_followed(leader, BOUND)
    wait_promise(c, [m.name for m in c.others(leader)], len(c.members) - 2, bound=BOUND)
    return leader


@contextlib.contextmanager
def cut_off(leader, standbys):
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


def own(m, sql):
    with contextlib.closing(connect(m, application_name="pgregent test")) as session, session.cursor() as cursor:
        cursor.execute(sql)
        return cursor.fetchall()


def ask(m, sql):
    """One value; None while the server does not answer."""
    with contextlib.suppress(psycopg2.OperationalError, IndexError):
        return own(m, sql)[0][0]


def refusal(m):
    try:
        connect(m).close()
        return ""
    except psycopg2.OperationalError as e:
        return str(e)


def crash(m, kind):
    """Returns when the server is a primary again."""
    checkpointer = ask(m, "SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'")
    os.kill(m.postmaster() if kind == "postmaster" else checkpointer, signal.SIGKILL)
    wait_until(lambda: ask(m, f"SELECT NOT pg_is_in_recovery() FROM pg_stat_activity WHERE backend_type = 'checkpointer' AND pid <> {checkpointer}"),
               BOUND, "the primary has restarted", 0.1)


class Application:
    """Writers that give each attempt 100 ms and retry, and a reader."""

    def __init__(self, m, ids):
        self.m, self.ids, self.acknowledged, self.seen, self.interrupted = m, ids, set(), set(), 0
        self.ended = threading.Event()
        self.threads = [aside(self.write, how, two_phase) for how in ("cancel", "terminate") for two_phase in (False, True)] + [aside(self.read)]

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

    def read(self):
        while not self.ended.wait(0.02):
            with contextlib.suppress(psycopg2.Error), contextlib.closing(connect(self.m)) as session, session.cursor() as cursor:
                while not self.ended.is_set():
                    cursor.execute("SELECT id FROM t ORDER BY id DESC LIMIT 50")
                    self.seen.update(row for row, in cursor)
                    time.sleep(0.002)

    def end(self):
        self.ended.set()
        for thread in self.threads:
            thread.join(BOUND)


def lose_leader(c, ids, kind):
    """The acknowledged and the seen rows that the next leader lacks."""
    old = settle(c)
    app = Application(old, ids)
    wait_until(lambda: len(app.acknowledged) >= 8 and app.seen, BOUND, "the application works")
    before = app.interrupted
    with cut_off(old, c.others(old)):
        wait_until(lambda: app.interrupted >= before + 3, BOUND, "the writers have given up")
        time.sleep(0.3)  # for the retries and the reader
        crash(old, kind)
        time.sleep(0.5)
        power_off(old)
    app.end()
    new = c.wait_leader(BOUND, but=old)
    kept = {row for row, in own(new, "SELECT id FROM t")}
    old.start()
    settle(c)
    for gid, in own(new, "SELECT gid FROM pg_prepared_xacts"):
        new.sql(f"ROLLBACK PREPARED '{gid}'", timeout=30)
    return app.acknowledged - kept, app.seen - kept


def test_nothing_that_was_acknowledged_or_seen_is_lost(make):
    (c, _), ids = protected(make, 3), itertools.count()
    for number in range(ROUNDS):
        assert lose_leader(c, ids, ("postmaster", "backend")[number % 2]) == (set(), set()), f"in round {number}"


def test_without_the_option_such_rows_are_lost(make):
    c, _ = protected(make, 3, protect=False)
    acknowledged, seen = lose_leader(c, itertools.count(), "postmaster")
    assert acknowledged and seen


def waiting(m):
    return [pid for pid, in own(m, "SELECT pid FROM pg_stat_activity WHERE wait_event = 'SyncRep'")]


def run_aside(m, *statements):
    """The list gets "done" or the error."""
    session, outcome = connect(m), []

    def run():
        try:
            for statement in statements:
                session.cursor().execute(statement)
            outcome.append("done")
        except psycopg2.Error as e:
            outcome.append(str(e))
    aside(run)
    return outcome


def test_an_interrupted_commit_waits_and_the_interruption_follows_it(make):
    c, _ = protected(make, 2)
    n0, n1 = c.members
    n0.sql("BEGIN; INSERT INTO t VALUES (4); PREPARE TRANSACTION 'four'")
    with cut_off(n0, [n1]):
        # PostgreSQL looks for a cancel request after each line that it logs.
        cancelled = [run_aside(n0, "SET log_duration = on", "SET log_min_messages = log", sql)
                     for sql in ("INSERT INTO t VALUES (1)", "COMMIT PREPARED 'four'")]
        timed_out = run_aside(n0, "SET statement_timeout = 500", "DO 'BEGIN INSERT INTO t VALUES (2); COMMIT; PERFORM pg_sleep(600); END'")
        terminated = run_aside(n0, "INSERT INTO t VALUES (3)", "SELECT pg_sleep(600)")
        pids = wait_until(lambda: len(waiting(n0)) == 4 and waiting(n0), BOUND, "four commits wait")
        own(n0, "SELECT CASE WHEN query ~ '[(]3' THEN pg_terminate_backend(pid) ELSE pg_cancel_backend(pid) END"
                " FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query !~ '^DO'")
        time.sleep(1.5)  # longer than the timeout, and than the grace of a shutdown
        assert sorted(waiting(n0)) == sorted(pids) and n0.sql("SELECT id FROM t") == []
    wait_until(lambda: all(cancelled) and timed_out and terminated, BOUND, "the standby ends all waits")
    assert cancelled == [["done"], ["done"]] and "statement timeout" in timed_out[0] and terminated != ["done"]
    assert n0.sql("SELECT count(*) FROM t") == [(4,)]


def test_a_waiting_commit_does_not_hold_up_a_shutdown(make):
    c, _ = protected(make, 2)
    n0, n1 = c.members
    with cut_off(n0, [n1]):
        outcome = run_aside(n0, "INSERT INTO t VALUES (1)")
        pid, = wait_until(lambda: waiting(n0), BOUND, "the commit waits")
        own(n0, f"SELECT pg_terminate_backend({pid})")
        stop(n0)
    assert outcome != ["done"]
    with open(n0.dir + "/data/global/pg_control", "rb") as f:
        assert f.read(20)[16] == 1  # DB_SHUTDOWNED


@pytest.mark.parametrize("kind", ["postmaster", "backend"])
def test_a_restarted_primary_refuses_clients_until_the_standby_has_its_wal(make, kind):
    c, op = protected(make, 2)
    n0, n1 = c.members
    with cut_off(n0, [n1]):
        crash(n0, kind)
        assert REFUSAL in refusal(n0)
        op.finds("leader_awaits_standbys", n0, "admits no applications", "Bring a standby back")
        assert op.status()["health"]["writes"]["ok"] is False
        # The same server as the next host gives a second error.
        with pytest.raises(psycopg2.OperationalError, match=f"(?s){REFUSAL}.*{REFUSAL}"):
            psycopg2.connect(host="127.0.0.1,127.0.0.1", port=n0.pg, user="postgres")
    wait_until(lambda: not refusal(n0), BOUND, "clients are admitted")
    op.gone("leader_awaits_standbys")


def test_without_strict_mode_it_admits_them_once_sync_is_reduced(make):
    c, _ = protected(make, 2, strict=False)
    n0, n1 = c.members
    with cut_off(n0, [n1]):
        crash(n0, "backend")
        wait_until(lambda: not refusal(n0), BOUND, "clients are admitted")
        assert not c.store.json("sync").get("sync_standby")


def test_a_former_primary_refuses_clients_as_a_standby_and_a_replica_does_not(make):
    c, op = protected(make, 2)
    n0, n1 = c.members
    for m in (n1, n0):
        reconfigure(m, "tags: {}", "tags: {nofailover: true}")
        stop(m)
    for attempt in range(2):
        n0.start()
        op.finds("former_primary_awaits_leader", n0, "admits no applications", "follows a leader")
        assert REFUSAL in refusal(n0) and ask(n0, "SELECT pg_is_in_recovery()")
        assert n0.status("/replica")[0] == 503
        stop(n0)
    n1.start()
    wait_until(lambda: not refusal(n1), BOUND, "the replica serves without a primary")
    reconfigure(n1, "{nofailover: true}", "{}")
    n0.start()
    assert settle(c) is n1
    wait_until(lambda: not refusal(n0) and n0.status("/replica")[0] == 200, BOUND, "the former primary serves as a replica")
    assert pid_of(n0, "walreceiver") and not os.path.exists(n0.dir + "/data/pgregent_commits.unconfirmed")


def test_post_bootstrap_is_admitted_in_strict_mode(work):
    c = Cluster(work, 1, protect_commits=True, synchronous_mode=True, synchronous_mode_strict=True, postgresql=settings(finds_module()))
    try:
        n0, = c.members
        edit_file(n0, "bootstrap:\n", "bootstrap:\n  post_bootstrap: %s -c 'CREATE TABLE made ()'\n" % pg_bin("psql"))
        n0.start()
        wait_until(lambda: c.store.get("initialize"), BOUND, "the bootstrap has ended")
        assert ask(n0, "SELECT count(*) FROM made") == 0 and REFUSAL in refusal(n0)
    finally:
        c.stop()


def test_it_is_turned_on_only_if_each_member_has_the_module(make):
    c, op = start(make, 2, synchronous_mode=True)
    n0, n1 = c.members
    path = "    dynamic_library_path: '%s'\n" % finds_module()["dynamic_library_path"]

    def install(m):
        reconfigure(m, "  parameters:\n", "  parameters:\n" + path)
        wait_until(lambda: op.status() and c.store.json("members/" + m.name).get("commit_module"), BOUND, m.name + " reports the module", 0.5)
    install(n0)
    code, text = n0.status("/config", "PATCH", {"protect_commits": "on"})
    assert code == 412 and "not reported by: n1" in text
    assert b"not reported by: n1" in op.ctl.run("edit-config", "--force", "--set", "protect_commits=on").stderr
    install(n1)
    op.edit("--set", "protect_commits=on")
    op.finds("restart_pending", n1, "shared_preload_libraries", "restart")
    op.ok("restart", "it", "--rolling", "--force", "--allow-fewer-standbys")
    assert [m.sql("SHOW pgregent_commits.admits_clients") for m in c.members] == [[("on",)]] * 2

    reconfigure(n1, path, "")
    op.finds("commit_module_missing", n1, "cannot load the module", "Install the module")
    op.edit("--set", "protect_commits=off")
    op.gone("commit_module_missing")
