"""What a change of the schema or of a role's settings needs of the pooler."""
import contextlib
import subprocess

import psycopg2
import pytest

from basics.util import pg_bin, wait_until
from features import poolers
from features.poolers import BOUND, NEWEST, PASSWORD, ask, ask_once, connect, refusal

both_versions = pytest.mark.parametrize("program", [{}, {"program": NEWEST}], ids=["installed", "newest"])


@contextlib.contextmanager
def running(work, n, section):
    cluster = poolers.new_cluster(work, n=n, section=section)
    try:
        yield poolers.started(cluster)
    finally:
        cluster.stop()


def prepared_error(port, query):
    """Of a new process that prepares the query; "" if there is none."""
    string = f"host=127.0.0.1 port={port} user=app password={PASSWORD} dbname='a \"shop\"'"
    done = subprocess.run([pg_bin("pgbench"), "-n", "-M", "prepared", "-t", "1", "-f", "-", string],
                          input=query, capture_output=True, text=True, timeout=BOUND)
    return done.stderr if done.returncode else ""


def test_prepared_statements_work_again_after_a_migration(work):
    changes = [("SELECT name FROM item", "ALTER TABLE item ALTER name TYPE varchar(50)"),
               ("SELECT * FROM item", "ALTER TABLE item ADD price int"),
               ("SELECT * FROM item", "ALTER TABLE item RENAME TO old; ALTER TABLE successor RENAME TO item"),
               ("SELECT total()", "DROP FUNCTION total; CREATE FUNCTION total() RETURNS bigint LANGUAGE sql AS 'SELECT 1::bigint'")]
    with running(work, 2, {"program": NEWEST}) as cluster:
        leader = cluster.wait_leader(BOUND)
        ports = [leader.write_port, leader.read_port]
        leader.sql('CREATE DATABASE "a ""shop""" OWNER app')
        wait_until(lambda: not any(refusal(port, dbname='a "shop"') for port in ports), BOUND, "logins to the new database", 0.5)

        def change(sql):
            ask_once(leader.write_port, sql, dbname='a "shop"')
            (lsn,), = leader.sql("SELECT pg_current_wal_lsn()")
            wait_until(lambda: ask_once(leader.read_port, f"SELECT coalesce(pg_last_wal_replay_lsn() >= '{lsn}', true)") == [(True,)],
                       BOUND, "replay")

        def wait_works(query):
            for port in ports:
                wait_until(lambda: not prepared_error(port, query), BOUND, lambda: prepared_error(port, query), 0.5)
        change("CREATE TABLE item (name varchar(20)); CREATE TABLE successor (id int);"
               " CREATE FUNCTION total() RETURNS int LANGUAGE sql AS 'SELECT 1'")
        with poolers.Load([leader.write_port], standing=2, arrivals=1, think_s=0.1) as load, \
                contextlib.closing(connect(leader.write_port, dbname='a "shop"')) as in_transaction:
            ask(in_transaction, "BEGIN; SELECT 1")
            for query, migration in changes:
                wait_works(query)
                change(migration)
                wait_works(query)
            ask(in_transaction, "COMMIT")
        assert load.errors() == {}


@both_versions
def test_a_statement_timeout_is_that_of_the_role_or_is_refused(work, program):
    with running(work, 1, program) as cluster:
        member = cluster.members[0]
        member.sql(f"CREATE ROLE other LOGIN PASSWORD '{PASSWORD}'")
        assert "unsupported startup parameter" in refusal(member.write_port, options="-c statement_timeout=100")
        with contextlib.closing(connect(member.write_port)) as standing:
            ask(standing, "ALTER ROLE CURRENT_USER SET statement_timeout = '2s'")
            wait_until(lambda: ask(standing, "SHOW statement_timeout") == [("2s",)], BOUND, "the pooled connections have the limit", 0.5)
            with pytest.raises(psycopg2.errors.QueryCanceled):
                ask(standing, "SELECT pg_sleep(600)")
        assert ask_once(member.write_port, "SHOW statement_timeout", user="other") == [("0",)]


@both_versions
def test_a_session_keeps_its_lock_and_holds_no_switchover_back(work, program):
    with running(work, 2, {**program, "list_databases": True, "use_pg_hba": True}) as cluster:
        leader = cluster.wait_leader(BOUND)
        port = next(m for m in cluster.members if m is not leader).write_port
        with poolers.Load([port], standing=2, arrivals=1, think_s=0.1) as load, \
                contextlib.closing(connect(port, dbname="postgres.session")) as session:
            ask(session, "SELECT pg_advisory_lock(7); SET search_path = ''")
            # A new database makes the agent pause and reload PgBouncer.
            leader.sql("CREATE DATABASE shop")
            wait_until(lambda: not refusal(port, dbname="shop.session"), BOUND, "a session in the new database", 0.5)
            assert ask_once(port, "SELECT pg_try_advisory_lock(7), current_schema()", dbname="postgres.session") == [(False, "public")]
            assert ask(session, "SELECT pg_advisory_unlock(7)") == [(True,)]
            ask(session, "BEGIN; SELECT 1")
            assert poolers.switch_over(cluster)[0] == 200
            load.wait_more()
            with pytest.raises(psycopg2.OperationalError):
                ask(session, "COMMIT")
        assert load.errors() == {}
        assert ask_once(port, "SELECT pg_is_in_recovery()", dbname="postgres.session") == [(False,)]
