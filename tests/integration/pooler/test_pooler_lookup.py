"""The lookup of passwords gives nobody a privilege, stays out of dumps, and replaces the function of release 0.3.0."""
import os
import subprocess

import psycopg2
import pytest

from features import poolers
from features.poolers import BOUND, ask, ask_once, connect, refusal
from members.released import Released, require_release
from basics.util import ROOT, pg_bin, wait_until

ROLE = {"user": "pgregent_pooler", "password": poolers.ROLE_PASSWORD}
HASHES = "SELECT * FROM pg_pgregent.pooler_logins"
# The planner runs an immutable function before it checks any condition of the query.
TRAP = """CREATE SCHEMA pgregent; GRANT USAGE ON SCHEMA pgregent TO PUBLIC;
    CREATE TABLE public.ran (who text); GRANT ALL ON public.ran TO PUBLIC;
    CREATE FUNCTION public.note() RETURNS void LANGUAGE sql AS 'INSERT INTO public.ran VALUES (current_user)';
    CREATE TYPE public.login AS (username name, password text);
    CREATE FUNCTION pgregent.pooler_login(text) RETURNS public.login IMMUTABLE LANGUAGE plpgsql AS 'BEGIN PERFORM public.note(); RETURN NULL; END';
    CREATE FUNCTION public.same(name, name) RETURNS bool IMMUTABLE LANGUAGE plpgsql AS 'BEGIN PERFORM public.note(); RETURN true; END';
    CREATE OPERATOR public.= (LEFTARG = name, RIGHTARG = name, FUNCTION = public.same)"""


@pytest.fixture
def build(work):
    clusters = []

    def of(n=1, **kw):
        clusters.append(poolers.new_cluster(work, n, **kw))
        return poolers.started(clusters[-1])
    yield of
    for cluster in clusters:
        cluster.stop()


def client(program, member, *args, **options):
    words = ["-h", "127.0.0.1", "-p", str(member.pg), "-U", "app"]
    env = dict(os.environ, PGPASSWORD=poolers.PASSWORD)
    return subprocess.run([pg_bin(program), *words, *args], env=env, capture_output=True, timeout=BOUND, **options)


def wait_login(member, **words):
    wait_until(lambda: refusal(member.write_port, **words) is None, BOUND, lambda: refusal(member.write_port, **words), 0.2)


def test_no_login_trigger_fires_for_the_lookup(build, monkeypatch):
    monkeypatch.setenv("PGREGENT_PG_BIN", ROOT + "/build/debs/pg17/usr/lib/postgresql/17/bin")
    member = build().members[0]
    member.sql("CREATE DATABASE shop")
    ask_once(member.pg, """CREATE TABLE logins (who name); GRANT INSERT ON logins TO app;
        CREATE FUNCTION audit() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO public.logins VALUES (session_user); END';
        CREATE EVENT TRIGGER audit ON login EXECUTE FUNCTION audit()""", user="postgres", dbname="shop")
    wait_login(member, dbname="shop")
    assert ask_once(member.pg, "SELECT DISTINCT who FROM logins ORDER BY 1", user="postgres", dbname="shop") == [("app",), ("postgres",)]


@pytest.mark.parametrize("section", [{}, {"program": poolers.NEWEST}], ids=["debian", "newest"])
def test_pooler_runs_no_code_of_an_owner(build, section):
    member = build(section=section).members[0]
    member.sql("ALTER ROLE app CREATEDB")
    ask_once(member.pg, "CREATE DATABASE own TEMPLATE template0")
    wait_login(member, dbname="own")
    # This brings back the moment after CREATE DATABASE, in which the owner can come before the agent.
    ask_once(member.pg, "DROP SCHEMA IF EXISTS pgregent, pg_pgregent CASCADE", user="postgres", dbname="own")
    ask_once(member.pg, TRAP + "; ALTER DATABASE own SET search_path = public, pg_catalog", dbname="own")
    assert refusal(member.write_port, dbname="own")
    member.reload()
    wait_login(member, dbname="own")
    assert ask_once(member.pg, "SELECT who FROM public.ran", dbname="own") == []
    for sql in ("CREATE SCHEMA pg_pgregent2", "DROP SCHEMA pg_pgregent CASCADE", "ALTER SCHEMA pg_pgregent RENAME TO mine", HASHES):
        with pytest.raises((psycopg2.errors.InsufficientPrivilege, psycopg2.errors.ReservedName)):
            ask_once(member.pg, sql, dbname="own")

    # Each login asks the server, so no change of a role has to wait.
    member.sql("CREATE ROLE fresh LOGIN PASSWORD 'one'")
    assert refusal(member.write_port, user="fresh", password="one", dbname="own") is None
    member.sql("ALTER ROLE fresh PASSWORD 'two'")
    assert refusal(member.write_port, user="fresh", password="one") and refusal(member.write_port, user="fresh", password="two") is None
    member.sql("REVOKE CONNECT ON DATABASE own FROM PUBLIC")
    assert refusal(member.write_port, user="fresh", password="two", dbname="own")
    for change in ("VALID UNTIL '2001-01-01'", "VALID UNTIL 'infinity' REPLICATION", "NOREPLICATION SUPERUSER", "NOSUPERUSER NOLOGIN"):
        member.sql("ALTER ROLE fresh " + change)
        assert refusal(member.write_port, user="fresh", password="two"), change


def test_pooler_view_serves_only_the_sessions_of_its_role(build):
    member = build().members[0]
    assert [name for name, _ in ask_once(member.pg, HASHES + " ORDER BY 1", **ROLE)] == ["app", "pgregent_pooler", "rewind_user"]
    # A condition of the reader must not see the rows that the view leaves out.
    conn = connect(member.pg, **ROLE)
    ask(conn, "CREATE FUNCTION pg_temp.peek(name) RETURNS bool COST 0.0001 LANGUAGE plpgsql AS $$BEGIN RAISE NOTICE 'saw %', $1; RETURN true; END$$")
    ask(conn, HASHES + " WHERE pg_temp.peek(username)")
    assert "saw app" in str(conn.notices) and "saw postgres" not in str(conn.notices)
    conn.close()

    member.sql("CREATE FUNCTION public.left_behind() RETURNS bigint SECURITY DEFINER LANGUAGE sql"
               " AS 'SELECT count(*) FROM pg_pgregent.pooler_logins';"
               "ALTER FUNCTION public.left_behind() OWNER TO pgregent_pooler")
    assert ask_once(member.pg, "SELECT public.left_behind()") == [(0,)]
    member.sql("GRANT pgregent_pooler TO app; GRANT ALL ON pg_pgregent.pooler_logins TO app")
    assert ask_once(member.pg, "SET ROLE pgregent_pooler; " + HASHES) == []
    with pytest.raises(psycopg2.Error, match="cannot insert into view"):
        ask_once(member.pg, "INSERT INTO pg_pgregent.pooler_logins (username) VALUES ('x')")

    member.sql("GRANT pgregent_pooler TO app WITH ADMIN OPTION")
    member.reload()
    assert "the role app has the ADMIN option" in wait_until(lambda: member.condition("pooler_setup_fails"), BOUND)["message"]


def test_pooler_leaves_nothing_in_a_dump(build):
    member = build().members[0]
    member.sql("ALTER ROLE app CREATEDB")
    for name in ("shop", "copy"):
        ask_once(member.pg, "CREATE DATABASE " + name)
    ask_once(member.write_port, "CREATE TABLE orders AS SELECT 7 AS id", dbname="shop")
    plain, custom = (client("pg_dump", member, "-F", kind, "shop") for kind in "pc")
    assert plain.returncode == 0 and b"pgregent" not in plain.stdout, plain.stderr
    for options in ([], ["--clean"]):
        restored = client("pg_restore", member, "-d", "copy", *options, input=custom.stdout)
        assert (restored.returncode, restored.stderr) == (0, b"")
    assert ask_once(member.write_port, "SELECT id FROM orders", dbname="copy") == [(7,)]


class OfRelease(Released, poolers.PoolerMember):
    pass


def test_pooler_function_of_the_release_goes_after_its_last_member(work):
    require_release("3bb1fa84")
    cluster = poolers.new_cluster(work, 2, member=OfRelease, ttl=20, retry_timeout=5)
    cluster.commit = "3bb1fa84"
    databases = ("postgres", "plain", "shared", "trapped")

    def in_database(name, sql):
        return ask_once(leader.pg, sql, user="postgres", dbname=name)

    def left_in(name):
        return in_database(name, "SELECT (SELECT count(*) FROM pg_namespace WHERE nspname = 'pgregent'),"
                                 " count(*) FROM pg_proc WHERE proname = 'pooler_login'")

    def all_log_in():
        for m in cluster.members:
            for name in databases[:3]:
                assert refusal(m.write_port, dbname=name) is None, (m.name, name)
        return True

    def console(command):
        return ask_once(("%s/it.%s" % (leader.run, leader.name), leader.write_port), command, user="pgbouncer", dbname="pgbouncer")

    def update(m):
        m.new_programs()
        wait_until(lambda: b"Success" in m.upgrade().stdout, BOUND, m.name + " runs the programs of this tree", 0.5)
        poolers.wait_settled(cluster)
    try:
        old_leader, leader = poolers.started(cluster).members
        for name in databases[1:3]:
            old_leader.sql("CREATE DATABASE %s OWNER app" % name)
        ask_once(old_leader.pg, "CREATE TABLE pgregent.kept (id int); ALTER TABLE pgregent.kept OWNER TO app", user="postgres", dbname="shared")

        update(leader)
        all_log_in()
        assert poolers.switch_over(cluster, leader)[0] == 200 and poolers.wait_settled(cluster) is leader
        wait_until(lambda: "pooler_logins" in str(console("SHOW CONFIG")), BOUND, "PgBouncer uses the views", 0.2)
        leader.sql("CREATE DATABASE trapped TEMPLATE template0 OWNER app")
        ask_once(leader.pg, TRAP, dbname="trapped")
        wait_login(leader, dbname="trapped")
        # The function would be gone after one ttl.
        until = leader.sql("SELECT (now() + '25 s')::text")[0][0]
        wait_until(lambda: all_log_in() and leader.sql("SELECT now() > '%s'" % until)[0][0], BOUND, "", 2)
        assert left_in("plain") == [(1, 1)]

        update(old_leader)
        wait_until(lambda: all_log_in() and left_in("postgres") == [(0, 0)], 2 * BOUND, "the function is dropped", 2)
        assert [left_in(name) for name in ("template1", *databases[1:])] == [[(0, 0)], [(0, 0)], [(1, 0)], [(1, 1)]]
        assert in_database("shared", "TABLE pgregent.kept") == [] and in_database("trapped", "TABLE public.ran") == []
        assert all_log_in() and not leader.condition("pooler_setup_fails")
    finally:
        cluster.stop()
