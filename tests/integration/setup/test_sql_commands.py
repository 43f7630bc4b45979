"""pgregentctl psql, query and create-app on a cluster of init, from the leader and from a replica, as root and as postgres."""
import contextlib
import json
import os
import pty
import re
import select
import subprocess

import psycopg2
import pytest

from basics.util import PG_USER, wait_until
from namespaces.machines import CONFIG, machines_on_bridge, wait_cluster

pytestmark = pytest.mark.root
AS_POSTGRES = ("setpriv", "--reuid", PG_USER, "--regid", PG_USER, "--init-groups")
PATIENT = ("pgregentctl", "edit-config", "--force", "-s", "ttl=60", "-s", "retry_timeout=20")
ODD_ROLE, ODD_DATABASE = "O'Neil\"; DROP ROLE shop; --", "host=x \\é/?&%41"


def create_app(m, *words):
    done = m.run("pgregentctl", "create-app", "--format", "json", *words)
    assert (done.returncode, done.stderr) == (0, ""), done
    return json.loads(done.stdout)


def libpq_strings(app):
    return [app["strings"][0][use] for use in ("application", "read", "direct")]


def log_in_with_each_string(work, app):
    """At the first attempt, and with nothing but what the command has printed."""
    with open(work + "/postgres-ca.crt", "w") as f:
        f.write(app["ca"])
    for string in libpq_strings(app):
        with contextlib.closing(psycopg2.connect(string, sslrootcert=work + "/postgres-ca.crt")) as conn, conn.cursor() as cursor:
            cursor.execute("SELECT current_user, current_database()")
            assert cursor.fetchone() == (app["role"], app["database"])


def converse(m, dialogue):
    """Types each line into psql on root's terminal, once the text before it has appeared."""
    master, slave = pty.openpty()
    command = subprocess.Popen(m.inside(["setsid", "--ctty", "--wait", "pgregentctl", "psql", "--", "-n", "-P", "pager=off"]),
                               stdin=slave, stdout=slave, stderr=slave, env=m.env)
    m.children.append(command)
    seen = b""

    def shows(text):
        nonlocal seen
        while select.select([master], [], [], 0)[0]:
            seen += os.read(master, 65536)
        return text in seen
    for awaited, typed in dialogue:
        wait_until(lambda: shows(awaited), 60, lambda: seen)
        os.write(master, typed() if callable(typed) else typed)
    assert command.wait(60) == 0
    terminal = os.ttyname(slave)
    os.close(master)
    os.close(slave)
    return seen.decode(), terminal


def check_psql_and_query(leader, replica):
    where = "SELECT pg_is_in_recovery(), current_user, current_database()"
    for m in leader, replica:
        for user in (), AS_POSTGRES:
            assert m.ok(*user, "pgregentctl", "psql", "--", "-Atc", where) == "f|postgres|postgres\n"
            assert m.ok(*user, "pgregentctl", "query", "-c", where).splitlines()[1] == "False\tpostgres\tpostgres"
    assert leader.ok("pgregentctl", "-c", CONFIG, "psql", "main", "-m", replica.name, "-d", "template1", "--", "-At",
                     stdin=where) == "t|postgres|template1\n"
    assert "42" in replica.ok("pgregentctl", "query", "-U", "postgres", "-c", "SELECT 6 * 7")
    failed = replica.run("pgregentctl", "psql", "-c", "SELECT 1 / 0")
    assert failed.returncode == 1 and "division by zero" in failed.stderr
    failed = replica.run("pgregentctl", "query", "-c", "SELECT 1 / 0")
    assert failed.returncode == 1 and "division by zero" in failed.stderr
    assert replica.run("pgregentctl", "query", "-U", "nobody", "-c", "SELECT 1").returncode == 1
    assert replica.ok("pgregentctl", "query", "-c", "CREATE TABLE t ()").endswith("\tCREATE TABLE\n")
    assert "has no member node9" in replica.run("pgregentctl", "psql", "-m", "node9").stderr
    assert replica.ok("pgregentctl", "psql", "-c", r"\! id -run; id -un; echo ${TOKEN:-unset}", env={"TOKEN": "of root"}).split() == \
        [PG_USER, PG_USER, "unset"]

    def interrupt():
        wait_until(lambda: leader.sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'") == "1", 60, "the query runs")
        return b"\x03"
    seen, terminal = converse(replica, [(b"postgres=#", b"\\! echo on $(tty) $((40 + 2))\n"), (b" 42\r\n", b"SELECT pg_sleep(600);\n"),
                                        (b"pg_sleep", interrupt), (b"canceling statement", b"\\q\n")])
    assert re.search(r"on (/dev/pts/\d+) 42", seen)[1] != terminal, seen


def check_refusals(leader, replica):
    leader.sql("CREATE ROLE theirs LOGIN PASSWORD 'kept'")
    leader.sql("CREATE DATABASE their_data OWNER theirs")
    state = "SELECT (SELECT array_agg((rolname, rolpassword) ORDER BY oid) FROM pg_authid), (SELECT array_agg(datname ORDER BY oid) FROM pg_database)"
    before = leader.sql(state)
    for words, status, reason in ((["theirs", "--new-password"], 1, "create-app has not created it"), (["postgres"], 1, "has not created it"),
                                  (["new", "--database", "their_data"], 1, "belongs to the role theirs"), (["pg_x"], 1, "reserved"),
                                  (["pgbouncer"], 2, "reserved"), (["x" * 64], 2, "1 to 63 bytes"), (["a\nb"], 2, "control characters"),
                                  (["a\x85b"], 2, "control characters"), (["*"], 2, "all databases"), (["a.session"], 2, "for a session"),
                                  ([""], 2, "1 to 63 bytes"), ([], 2, "Missing argument 'NAME'")):
        done = replica.run("pgregentctl", "create-app", *words)
        assert done.returncode == status and reason in done.stderr, (words, done)
    assert "Nothing was changed" in leader.ok("pgregentctl", "create-app", "shop")
    again = create_app(replica, "shop")
    assert (again["changed"], again["password"]) == (False, None) and leader.sql(state) == before


def test_psql_query_and_create_app(work):
    with machines_on_bridge(work, 2) as machines:
        token = machines[0].init_cluster("--pooler")
        wait_cluster(machines[:1], bound=180)
        machines[0].ok(*PATIENT, "-p", "log_statement=all", "-p", "log_min_duration_statement=0",
                       "-p", "shared_preload_libraries=pg_stat_statements", "-p", "pg_stat_statements.track_utility=on")
        wait_until(lambda: machines[0].run("pgregentctl", "restart", "node1", "--force") and "pg_stat_statements" in
                   machines[0].sql("SHOW shared_preload_libraries"), 180, "pg_stat_statements is loaded", every=1)
        machines[1].join(token)
        wait_until(lambda: machines[0].members().get("node2", ("", ""))[1] == "streaming", 180, machines[1].logged, every=1)
        leader, replica = machines
        wait_until(lambda: all(":6432" in m.ok("ss", "-ltn") for m in machines), 120, "the poolers listen", every=1)
        check_psql_and_query(leader, replica)

        shop = create_app(replica, "shop")
        log_in_with_each_string(work, shop)
        odd = create_app(leader, "--database", ODD_DATABASE, "--", ODD_ROLE)
        assert (odd["role"], odd["database"]) == (ODD_ROLE, ODD_DATABASE)
        log_in_with_each_string(work, odd)
        check_refusals(leader, replica)

        renewed = create_app(leader, "shop", "--new-password")
        log_in_with_each_string(work, renewed)
        with pytest.raises(psycopg2.OperationalError, match="authentication failed"):
            log_in_with_each_string(work, shop)

        # One run ends before its database exists, and the next before anybody has seen the password.
        leader.sql("ALTER DATABASE template1 RENAME TO away")
        assert "safely repeat" in replica.run("pgregentctl", "create-app", "late").stderr
        leader.sql("ALTER DATABASE away RENAME TO template1")
        assert "Could not print the password" in replica.run("sh", "-c", "pgregentctl create-app late >/dev/full").stderr
        late = create_app(replica, "late")
        log_in_with_each_string(work, late)

        statistics = leader.sql("CREATE EXTENSION IF NOT EXISTS pg_stat_statements; SELECT query FROM pg_stat_statements")
        assert 'CREATE ROLE "shop"' in statistics
        log = leader.logged() + replica.logged() + statistics
        assert 'CREATE ROLE "shop"' in log and "SCRAM-SHA-256$" not in log
        assert [app["password"] for app in (shop, odd, renewed, late) if app["password"] in log] == []
