"""Incidents in which the server is healthy and the application fails: `status` must not say "Writes: yes", and `why` gives the cure."""
import contextlib
import itertools
import json
import os
import re
import shutil
import signal
import time

import psycopg2
import pytest

from members.incidents import BOUND, aside, connect, pid_of, settings, start
from basics.pki import pki  # noqa: F401
from basics.util import wait_until


def health(op):
    return op.status()["health"]


def assert_writes_are_limited(op, condition):
    seen = health(op)
    assert seen["level"] == "warning" and seen["writes"]["ok"] is None and condition in seen["writes"]["text"], seen


def run_advised_sql(finding, member, pattern):
    member.sql(re.search(pattern, finding.hint)[0])


@contextlib.contextmanager
def a_queue_behind_an_idle_transaction(c, op):
    n0 = c.members[0]
    n0.sql("CREATE TABLE orders (secret_column int)")
    with contextlib.ExitStack() as stack:
        holder, change, reader = (stack.enter_context(contextlib.closing(connect(n0))) for _ in range(3))
        holder.cursor().execute("BEGIN; SELECT * FROM orders")
        threads = [aside(change.cursor().execute, "ALTER TABLE orders ADD other_secret int")]
        wait_until(lambda: n0.sql("SELECT 1 FROM pg_locks WHERE NOT granted"), BOUND, "ALTER TABLE waits")
        threads.append(aside(reader.cursor().execute, "SELECT secret_column FROM orders"))
        yield
        queue = op.finds("lock_queue", n0, r"sessions: 2\), behind process %d \(idle in transaction\) of role postgres" % holder.get_backend_pid(),
                         "pg_terminate_backend")
        assert_writes_are_limited(op, "lock_queue")
        assert "secret" not in n0.status("/pgregent/member")[1] + n0.status("/pgregent/events")[1]
        run_advised_sql(queue, n0, r"SELECT pg_terminate_backend\(\d+\)")
        for thread in threads:
            thread.join(BOUND)
    op.gone("lock_queue")


def a_read_only_database(c, op):
    n0 = c.members[0]
    n0.sql('CREATE DATABASE "Sh""op"')
    n0.sql('ALTER DATABASE "Sh""op" SET default_transaction_read_only = true')
    database = op.finds("database_read_only", n0, 'database Sh"op has', "ignore_conditions")
    assert_writes_are_limited(op, "database_read_only")
    op.edit("-s", "ignore_conditions=[database_read_only, leader_down]")
    op.finds("condition_not_ignorable", None, "the entry leader_down", "docs/reference/service-checks.md")
    op.gone("database_read_only")
    op.edit("-s", "ignore_conditions=null")
    op.finds("database_read_only", n0, "refuses writes", "ALTER DATABASE")
    run_advised_sql(database, n0, "ALTER DATABASE .* RESET default_transaction_read_only")
    op.gone("database_read_only", "condition_not_ignorable")


def passwords_that_expire(c, op):
    n0 = c.members[0]

    def valid_for(span):
        n0.sql("ALTER ROLE app VALID UNTIL '%s'" % n0.sql("SELECT now() + interval '%s'" % span)[0][0])
    n0.sql("CREATE ROLE app LOGIN PASSWORD 'x'")
    valid_for("50 hours")
    op.finds("password_expires", n0, "role app expires in 2 days", "VALID UNTIL")
    assert health(op)["writes"]["ok"] is True
    valid_for("-1 hour")
    expired = op.finds("password_expired", n0, "role app expired", "VALID UNTIL")
    assert_writes_are_limited(op, "password_expired")
    run_advised_sql(expired, n0, "ALTER ROLE .* 'infinity'")
    op.gone("password_expired")


def a_role_that_is_shut_out(c, op):
    n0 = c.members[0]
    n0.sql("CREATE ROLE shop LOGIN CONNECTION LIMIT 0")
    limit = op.finds("role_cannot_log_in", n0, "role shop .* CONNECTION LIMIT of 0", "ALTER ROLE")
    assert_writes_are_limited(op, "role_cannot_log_in")
    run_advised_sql(limit, n0, "ALTER ROLE .* LIMIT -1")
    op.gone("role_cannot_log_in")
    with contextlib.closing(connect(n0, user="shop")):
        n0.sql("REVOKE CONNECT ON DATABASE postgres FROM PUBLIC")
        op.finds("role_cannot_log_in", n0, "lacks the privilege CONNECT", "GRANT CONNECT")
        n0.sql("GRANT CONNECT ON DATABASE postgres TO PUBLIC; ALTER ROLE shop NOLOGIN")
        op.finds("role_cannot_log_in", n0, "role shop .* NOLOGIN", "ALTER ROLE")
    op.gone("role_cannot_log_in")


def a_replication_role_that_could_not_connect_again(c, op):
    n0 = c.members[0]
    n0.sql("ALTER ROLE replicator NOREPLICATION")
    op.finds("replication_login_fails", n0, "role replicator .* has lost REPLICATION", "ALTER ROLE")
    n0.sql("ALTER ROLE replicator REPLICATION")
    op.gone("replication_login_fails")


def a_line_of_pg_hba_that_rejects(c, op):
    n0 = c.members[0]
    n0.sql("CREATE ROLE till LOGIN")
    others = ["local all all trust", "host replication all 127.0.0.1/32 trust", "host all postgres 127.0.0.0/8 trust"]

    def set_hba(*lines):
        op.edit("-s", "postgresql.pg_hba=" + json.dumps([*others, *lines]))
    with contextlib.closing(connect(n0, user="till")):
        set_hba("host all till ::1/128 trust", "host all till 10.0.0.0/8 trust", "host postgres till 127.0.0.0/24 reject", "host all all all trust")
        op.finds("hba_rejects_clients", n0, r"role till .* database postgres from 127.0.0.1, .* line \d+ of pg_hba.conf rejects", "edit-config")
        assert_writes_are_limited(op, "hba_rejects_clients")
        set_hba("host all +till samehost trust", "host all all all reject")
        op.gone("hba_rejects_clients")
        set_hba("host other till all trust", "hostssl all till all trust")
        op.finds("hba_rejects_clients", n0, "no line of pg_hba.conf admits it", "edit-config")
        set_hba("host all all 127.0.0.1/32 trust")
        op.gone("hba_rejects_clients")


def a_changed_password(c, op):
    n0 = c.members[0]
    with contextlib.closing(connect(n0, user="till")):
        changes = itertools.count()

        def noticed():
            n0.sql("ALTER ROLE till PASSWORD 'secret-%d'" % next(changes))
            return "password_changed" in json.dumps(op.status())
        wait_until(noticed, BOUND, "the change is noticed", 0.5)
        op.finds("password_changed", n0, "role till is in use", "give it the new password")

        def ends_with_a_login():
            with contextlib.closing(connect(n0, user="till")):
                return "password_changed" not in json.dumps(op.status()["conditions"])
        wait_until(ends_with_a_login, BOUND, "the condition ends", 0.5)


def a_sequence_that_has_run_out(c, op):
    n0 = c.members[0]
    n0.sql("CREATE DATABASE tickets")
    with contextlib.closing(connect(n0, dbname="tickets")) as session:
        session.cursor().execute("CREATE SEQUENCE s MAXVALUE 2")

        def fails_visibly():
            for _ in range(10):
                with contextlib.suppress(psycopg2.Error):
                    session.cursor().execute("SELECT nextval('s')")
            return "transactions_fail" in health(op)["writes"]["text"]
        with contextlib.closing(connect(n0, dbname="tickets")) as earlier:
            for _ in range(4000):
                earlier.cursor().execute("SELECT 1")
        wait_until(lambda: n0.sql("SELECT 1 FROM pg_stat_database WHERE datname = 'tickets' AND xact_commit >= 4000"), BOUND, "the statistics")
        op.all_clear()
        wait_until(fails_visibly, BOUND, "status shows the failures", 0.3)
        op.finds("transactions_fail", n0, "transactions in database tickets were rolled back", "a sequence that has run out")
    op.gone("transactions_fail")


def a_role_that_waits_for_no_standby(c, op):
    n0 = c.members[0]
    wait_until(lambda: health(op)["data_loss"]["synchronous"], BOUND, "a standby is synchronous")
    n0.sql("ALTER ROLE app SET synchronous_commit = local")
    op.finds("some_commits_not_synchronous", n0, "commits of role app do not wait", "RESET synchronous_commit")
    loss = health(op)["data_loss"]
    assert not loss["synchronous"] and "role app" in loss["text"], loss
    n0.sql("ALTER ROLE app RESET synchronous_commit")
    op.gone("some_commits_not_synchronous")
    n0.sql("ALTER ROLE app SET synchronous_commit = remote_write")
    wait_until(lambda: "the last ones of role app if" in health(op)["data_loss"]["text"], BOUND, "Could lose names the role")
    n0.sql("ALTER ROLE app RESET synchronous_commit")
    wait_until(lambda: "remote_write" not in health(op)["data_loss"]["text"], BOUND, "the role's setting is gone")
    n0.sql("ALTER SYSTEM SET synchronous_commit = remote_write")
    n0.sql("SELECT pg_reload_conf()")
    wait_until(lambda: "if the standby loses power too" in health(op)["data_loss"]["text"], BOUND, "Could lose names remote_write")
    n0.sql("ALTER SYSTEM RESET synchronous_commit")
    n0.sql("SELECT pg_reload_conf()")


def the_wraparound_limit(c, op):
    """The catalog is edited, because using up that many transaction IDs takes days."""
    n0 = c.members[0]
    frozen_at = "UPDATE pg_database SET datfrozenxid = ((txid_current() + 4294967296 - %d) %% 4294967296)::text::xid WHERE datname = 'template1'"
    n0.sql(frozen_at % 2146600000)
    op.finds("wraparound_stop", n0, "in database template1", "A failover does not help")
    assert health(op)["writes"]["ok"] is False
    n0.sql(frozen_at % 100)
    op.gone("wraparound_stop")


def backends_that_crash(c, op):
    n0 = c.members[0]
    for crashes in (1, 2):
        os.kill(pid_of(n0, "walwriter"), signal.SIGKILL)
        wait_until(lambda: sum(e["name"] == "backend_crashed" and e["member"] == "n0" for e in op.events()) == crashes, BOUND, "the event", 0.5)
    op.finds("backends_crash", n0, "crashed 2 times", "out-of-memory killer")


def test_what_makes_an_application_fail(make):
    c, op = start(make, 2, synchronous_mode=True)
    with a_queue_behind_an_idle_transaction(c, op):
        a_read_only_database(c, op)
    for incident in (passwords_that_expire, a_role_that_is_shut_out, a_line_of_pg_hba_that_rejects, a_changed_password,
                     a_sequence_that_has_run_out, a_role_that_waits_for_no_standby,
                     a_replication_role_that_could_not_connect_again, the_wraparound_limit):
        incident(c, op)
    op.all_clear()
    backends_that_crash(c, op)


def test_a_privilege_that_was_revoked(make):
    """The session stays open and runs nothing else, so PostgreSQL 15 and later count none of its rollbacks."""
    c, op = start(make, 1)
    n0, = c.members
    if int(n0.sql("SHOW server_version_num")[0][0]) < 150000:
        pytest.skip("inserts_fail needs PostgreSQL 15")
    n0.sql("CREATE ROLE app LOGIN")
    n0.sql("CREATE DATABASE forum")
    with contextlib.closing(connect(n0, dbname="forum")) as owner, contextlib.closing(connect(n0, user="app", dbname="forum")) as session:
        def status_after_an_insert():
            with contextlib.suppress(psycopg2.errors.InsufficientPrivilege):
                session.cursor().execute("INSERT INTO posts VALUES ('a secret')")
            return op.status()
        owner.cursor().execute("CREATE TABLE posts (body text); GRANT INSERT ON posts TO app")
        # The condition needs 15 s, so only a longer run of successful inserts can show a false alarm.
        until = time.monotonic() + 20

        def stays_quiet():
            assert "inserts_fail" not in json.dumps(status_after_an_insert())
            return time.monotonic() > until
        wait_until(stays_quiet, BOUND, "20 s of successful inserts", 0.5)
        owner.cursor().execute("REVOKE INSERT ON posts FROM app")
        wait_until(lambda: "inserts_fail" in status_after_an_insert()["health"]["writes"]["text"], BOUND, "status shows the failures", 0.5)
        op.finds("inserts_fail", n0, "role app keeps running INSERT in database forum", "a privilege")
        assert "secret" not in n0.status("/pgregent/member")[1]
        owner.cursor().execute("GRANT INSERT ON posts TO app")
        wait_until(lambda: status_after_an_insert()["health"]["writes"]["ok"], BOUND, "the condition ends", 0.5)


def test_a_standby_whose_walreceiver_is_frozen_is_named(make):
    c, op = start(make, 2, synchronous_mode=True)
    n0, n1 = c.members
    wait_until(lambda: health(op)["data_loss"]["synchronous"], BOUND, "a standby is synchronous")
    walreceiver = pid_of(n1, "walreceiver")
    os.kill(walreceiver, signal.SIGSTOP)
    try:
        n0.sql("SET synchronous_commit = local; CREATE TABLE t ()")
        op.finds("standby_stalled", n0, "n1 is connected, but has confirmed no WAL", "restart it n1")
    finally:
        os.kill(walreceiver, signal.SIGCONT)
    op.all_clear()


def test_a_standby_that_lacks_a_library_is_no_candidate(make):
    c, op = start(make, 3)
    n0, n1, n2 = c.members
    # A relative path is looked for in the data directory, so each member can have its own files.
    library = n0.sql("SELECT setting || '/plpgsql.so' FROM pg_config WHERE name = 'PKGLIBDIR'")[0][0]
    own = [m.sql("SHOW data_directory")[0][0] + "/special.so" for m in c.members]
    os.symlink(library, own[0])
    n0.sql('CREATE DATABASE "host=shop"')
    with contextlib.closing(connect(n0, dbname="host=shop")) as session:
        session.cursor().execute("CREATE EXTENSION hstore; CREATE TABLE t (name text COLLATE ucs_basic);"
                                 "CREATE FUNCTION f() RETURNS language_handler LANGUAGE c AS './special', 'plpgsql_call_handler'")
    op.finds("database_lacks_software", n1, "database host=shop needs: its functions need the library ./special", "Install the package")
    op.finds("database_lacks_software", n2, "./special", "nofailover")
    seen = health(op)
    assert (seen["level"], seen["writes"]["ok"], seen["failover"]["ok"]) == ("warning", True, False), seen
    os.symlink(library, own[2])
    wait_until(lambda: "could be won by n1" in health(op)["failover"]["text"], BOUND, "n2 is fit, and n1 still races", 0.5)
    assert health(op)["failover"]["ok"] is None
    os.symlink(library, own[1])
    op.all_clear()
    # All machines lack this locale, so a standby is as good as the leader.
    n0.sql('CREATE COLLATION gone FROM "C"; CREATE TABLE t (name text COLLATE gone);'
           "UPDATE pg_collation SET collcollate = 'xx_XX', collctype = 'xx_XX' WHERE collname = 'gone'")
    for m in c.members:
        op.finds("database_lacks_software", m, "database postgres needs: .*xx_XX", "locale")
    assert health(op)["failover"]["ok"]


def test_unlogged_tables_that_a_switchover_has_emptied(make):
    c, op = start(make, 2)
    n0, n1 = c.members
    n0.sql("CREATE UNLOGGED TABLE carts (id serial); INSERT INTO carts DEFAULT VALUES; CREATE UNLOGGED SEQUENCE numbers")
    op.finds("unlogged_tables", n0, "database postgres", "SET LOGGED")
    op.gone("unlogged_tables_emptied")
    assert op.run("switchover", "--force").returncode == 0
    op.finds("unlogged_tables_emptied", n1, r"in database postgres .*: 2\)", "TRUNCATE")
    op.edit("-s", "ignore_conditions=[unlogged_tables]")
    op.gone("unlogged_tables_emptied")
    op.edit("-s", "ignore_conditions=null")
    op.finds("unlogged_tables_emptied", n1, "in database postgres", "TRUNCATE")
    # pg_stat_file() has whole seconds, so a table that is written in the second of the promotion counts as emptied by it.
    later = "SELECT now() > modification + '1.1 s' FROM pg_stat_file('pg_wal/00000002.history')"
    wait_until(lambda: n1.sql(later) == [(True,)], 10, "the second of the promotion is over")
    n1.sql("TRUNCATE carts; ALTER SEQUENCE numbers RESTART WITH 100; CREATE UNLOGGED TABLE later AS SELECT 1")
    op.gone("unlogged_tables_emptied")


def test_unlogged_tables_and_tls_files_are_named_before_they_do_harm(make, pki, work):  # noqa: F811
    key, certificate = (shutil.copy(pki + "/server" + suffix, work) for suffix in (".key", ".crt"))
    os.chmod(key, 0o600)
    c, op = start(make, 2, postgresql=settings({"ssl": "on", "ssl_key_file": key, "ssl_cert_file": certificate}))
    n0, n1 = c.members
    n0.sql("CREATE UNLOGGED TABLE carts (id int)")
    os.chmod(key, 0o644)
    op.finds("unlogged_tables", n0, r"database postgres has unlogged tables.*: 1\)", "SET LOGGED")
    assert health(op)["data_loss"]["text"].endswith("all rows of unlogged tables")
    op.finds("tls_file_unusable", n1, "the file of ssl_key_file has mode 0644", "chmod")
    postmaster = n1.postmaster()
    for how in (["n1"], ["--rolling"]):
        refused = op.run("restart", "--force", "it", *how)
        assert b"ssl_key_file has mode 0644" in refused.stdout + refused.stderr
    os.chmod(key, 0o640)
    assert b"ssl_key_file has mode 0640" in op.run("restart", "--force", "it", "n1").stdout
    os.chmod(key, 0)
    assert b"ssl_key_file cannot be opened: Permission denied" in op.run("restart", "--force", "it", "n1").stdout
    os.chmod(key, 0o600)
    os.rename(certificate, certificate + ".old")
    assert b"ssl_cert_file cannot be opened" in op.run("restart", "--force", "it", "n1").stdout
    assert n1.postmaster() == postmaster
    os.rename(certificate + ".old", certificate)
    n0.sql("ALTER TABLE carts SET LOGGED")
    op.all_clear()


def test_a_failure_that_the_standby_shares_causes_no_failover(make):
    c, op = start(make, 2, primary_outage_timeout=5)
    n0, n1 = c.members
    op.edit("-p", "session_preload_libraries=auto_explian")
    op.finds("leader_sessions_fail", n0, "auto_explian", "Correct what the message names")
    op.finds("standby_sessions_fail", n1, "auto_explian", "Correct what the message names")
    with pytest.raises(psycopg2.OperationalError):
        connect(n0)
    wait_until(lambda: "no other member has passed its service checks" in n0.proc.text(), BOUND, "the leader has looked for a successor")
    seen = health(op)
    assert (seen["level"], seen["writes"]["ok"], seen["failover"]["ok"]) == ("critical", False, False), seen
    op.edit("-p", "session_preload_libraries=null")
    op.all_clear()
    assert n0.is_primary() and "demoting" not in n0.proc.text()
