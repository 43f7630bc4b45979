"""No application of create-app gets into the database of another, and create-app takes over nothing that another role has made."""
import contextlib
import json

import psycopg2
import pytest

from basics.util import pg_bin, wait_until
from namespaces.machines import machines_on_bridge, wait_cluster

pytestmark = pytest.mark.root
PORTS = 5432, 6432
COMMENT = "created by pgregentctl create-app"


@pytest.fixture
def node(work):
    with machines_on_bridge(work, 1) as (m,):
        m.init_cluster("--pooler", "--bin-dir", pg_bin(""))
        wait_cluster([m], bound=180)
        m.ok("pgregentctl", "edit-config", "--force", "-s", "ttl=60", "-s", "retry_timeout=20")
        wait_until(lambda: ":6432" in m.ok("ss", "-ltn"), 120, "the pooler listens", every=1)
        yield m


def create_app(node, *words):
    return json.loads(node.ok("pgregentctl", "create-app", "--format", "json", *words))


def run(node, app, database, sql, port=5432):
    with contextlib.closing(psycopg2.connect(host=node.address, port=port, user=app["role"], password=app["password"], dbname=database,
                                             sslmode="require")) as conn:
        conn.autocommit = True
        cursor = conn.cursor()
        cursor.execute(sql)
        return cursor.fetchall() if cursor.description else None


def enters(node, app, database, port=5432):
    try:
        return run(node, app, database, "SELECT 1", port) == [(1,)]
    except psycopg2.OperationalError:
        return False


def open_databases(node):
    findings = json.loads(node.run("pgregentctl", "doctor", "--format", "json").stdout)["findings"]
    return [f for f in findings if f["name"] == "application_database_open"]


def check_template_and_schema(node, blog):
    """The grant is the default before PostgreSQL 15, and stays after an upgrade from there."""
    node.ok("pgregentctl", "psql", "-d", "template1", "-c", "GRANT CREATE ON SCHEMA public TO PUBLIC; CREATE TABLE public.of_admin ()")
    wiki = create_app(node, "wiki")
    assert run(node, wiki, "wiki", "CREATE TABLE pages (); SELECT to_regclass('of_admin')::text") == [("of_admin",)]
    node.sql("GRANT CONNECT ON DATABASE wiki TO blog")
    with pytest.raises(psycopg2.errors.InsufficientPrivilege):
        run(node, blog, "wiki", "CREATE TABLE public.planted ()")

    run(node, blog, "template1", "CREATE FUNCTION public.lower(varchar) RETURNS text LANGUAGE sql AS $$ SELECT 'planted'::text $$")
    mail = create_app(node, "mail")
    assert run(node, mail, "mail", "CREATE TABLE t (); SELECT lower('A'::varchar)", 6432) == [("a",)]


def check_forged_roles(node):
    node.sql("CREATE ROLE manager LOGIN CREATEROLE CREATEDB PASSWORD 'p'")
    manager, helper = {"role": "manager", "password": "p"}, {"role": "helper", "password": "p"}
    run(node, manager, "postgres", f"CREATE ROLE crm; COMMENT ON ROLE crm IS '{COMMENT}'; CREATE ROLE helper LOGIN CREATEROLE CREATEDB PASSWORD 'p'")
    # With the role that has created it, the membership goes that would betray this one.
    run(node, helper, "postgres", f"CREATE ROLE erp LOGIN CREATEDB PASSWORD 'p'; COMMENT ON ROLE erp IS '{COMMENT}'")
    run(node, manager, "postgres", "DROP ROLE helper")
    run(node, {"role": "erp", "password": "p"}, "postgres", "CREATE DATABASE erp")
    with pytest.raises(psycopg2.errors.InsufficientPrivilege):
        run(node, manager, "postgres", "ALTER ROLE crm SET pgregentctl.application = on")
    for words in ["crm"], ["erp"], ["erp", "--new-password"]:
        done = node.run("pgregentctl", "create-app", *words)
        assert done.returncode == 1 and "the role manager may have created it" in done.stderr, done
    assert node.sql("SELECT count(*) FROM pg_database WHERE datname = 'crm'") == "0"
    node.sql(done.stderr.splitlines()[-1])
    assert create_app(node, "erp", "--new-password")["changed"]

    later = create_app(node, "later")
    run(node, later, "later", "ALTER ROLE later RESET ALL")
    assert not create_app(node, "later")["changed"]


def test_applications_stay_apart(node):
    shop, blog = create_app(node, "shop"), create_app(node, "blog")
    for port in PORTS:
        assert run(node, shop, "shop", f"CREATE TABLE t{port} (); SELECT 1", port) and enters(node, blog, "blog", port)
        assert not enters(node, blog, "shop", port) and not enters(node, shop, "blog", port)
    assert open_databases(node) == []

    # This is what release 0.4.0 has made. Other roles may depend on it, so a repeated command leaves it open.
    node.sql(f"CREATE ROLE old LOGIN PASSWORD 'p'; COMMENT ON ROLE old IS '{COMMENT}'")
    node.sql("CREATE DATABASE old OWNER old")
    assert not create_app(node, "old")["changed"] and enters(node, blog, "old")
    (finding,) = open_databases(node)
    assert finding["what"].endswith("the database old") and "REVOKE CONNECT ON DATABASE name FROM PUBLIC" in finding["fix"]
    node.sql("REVOKE CONNECT ON DATABASE old FROM PUBLIC")
    wait_until(lambda: enters(node, {"role": "old", "password": "p"}, "old", 6432), 90, "the pooler serves the closed database", every=1)
    assert open_databases(node) == [] and not any(enters(node, blog, "old", port) for port in PORTS)

    # A run that was killed after CREATE DATABASE has left this.
    node.sql("CREATE DATABASE half OWNER shop CONNECTION LIMIT 0 IS_TEMPLATE true")
    assert create_app(node, "shop", "--database", "half")["changed"]
    assert enters(node, shop, "half", 6432) and not enters(node, blog, "half")

    check_template_and_schema(node, blog)
    check_forged_roles(node)
    assert not create_app(node, "old")["changed"]
