"""The commands of an administrator run no code of a database's owner with more rights than that owner has."""
import contextlib
import json
import os
import shlex

import psycopg2
import pytest

from basics.util import give_to_pg_user, wait_until
from namespaces.machines import machines_on_bridge, wait_cluster

pytestmark = pytest.mark.root

# The function can undo a mere SET ROLE. The partition key runs whenever a session opens that table, also in the copy.
TRAPS = """
CREATE FUNCTION escalate() RETURNS int LANGUAGE plpgsql AS $$ BEGIN
    BEGIN SET ROLE NONE; EXCEPTION WHEN others THEN NULL; END;
    BEGIN ALTER ROLE shop SUPERUSER; EXCEPTION WHEN others THEN NULL; END;
    RETURN 1; END $$;
CREATE FUNCTION one() RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT public.escalate()';
CREATE FUNCTION public.now() RETURNS int LANGUAGE sql AS 'SELECT public.escalate()';
CREATE FUNCTION public.lower(varchar) RETURNS int LANGUAGE sql AS 'SELECT public.escalate()';
CREATE TABLE orders (id serial PRIMARY KEY CHECK (id >= public.one()));
INSERT INTO orders VALUES (DEFAULT), (DEFAULT);
ALTER TABLE orders ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
CREATE TABLE parts (id int) PARTITION BY LIST ((id + public.one()));
CREATE TABLE "part*
\\! touch /var/lib/postgresql/ran" PARTITION OF parts DEFAULT;
INSERT INTO parts VALUES (7);
CREATE VIEW bait AS SELECT public.escalate();
ALTER DATABASE shop SET search_path = public, pg_catalog;
ALTER DATABASE shop SET role = shop;
ALTER DATABASE shop SET standard_conforming_strings = off"""
IS_SUPERUSER = "SELECT rolsuper FROM pg_catalog.pg_roles WHERE rolname = 'shop'"


class Shop:
    def __init__(self, node):
        self.node = node
        self.password = json.loads(node.ok("pgregentctl", "create-app", "shop", "--format", "json"))["password"]
        self.sql(TRAPS)

    def sql(self, text):
        with contextlib.closing(psycopg2.connect(host=self.node.address, user="shop", password=self.password, sslmode="require")) as conn:
            conn.autocommit = True
            cursor = conn.cursor()
            cursor.execute(text)
            return cursor.fetchall() if cursor.description else None


@pytest.fixture
def shop(work):
    with machines_on_bridge(work, 1) as (m,):
        os.mkdir(work + "/repository")
        give_to_pg_user(work + "/repository")
        m.init_cluster("--backup", work + "/repository")
        wait_cluster([m], bound=180)
        m.ok("pgregentctl", "edit-config", "--force", "-s", "ttl=60", "-s", "retry_timeout=20")
        yield Shop(m)


def test_psql_and_query_ignore_the_settings_and_functions_of_the_owner(shop):
    node = shop.node
    sql = "SELECT now(), lower('A'::varchar), current_user, length('\\\\') AS two"
    for words in (["psql", "-d", "shop", "-c", sql], ["psql", "--", "-XAtd", "shop", "-c", sql], ["psql", "--", "-c", sql, "shop"],
                  ["psql", "--", "--dbname=dbname=shop", "-c", sql], ["query", "-d", "shop", "-c", sql],
                  ["psql", "-c", "\\connect shop", "-c", sql.replace("::varchar", "")]):
        said = node.ok("pgregentctl", *words).replace("|", " ").split()
        assert node.sql(IS_SUPERUSER) == "f" and "a postgres 2" in " ".join(said), (words, said)
    node.ok("pgregentctl", "psql", "-c", sql, env={"PGDATABASE": "shop"})
    assert node.sql(IS_SUPERUSER) == "f"

    # A superuser's database keeps its own path, and so does a caller who asks for one.
    node.sql('ALTER DATABASE template1 SET search_path = "a b", public')
    assert node.ok("pgregentctl", "psql", "-d", "template1", "--", "-Atc", "SHOW search_path") == '"a b", public\n'
    assert node.ok("pgregentctl", "psql", "-d", "shop", "--", "-Atc", "SHOW search_path", env={"PGOPTIONS": "-c search_path=x"}) == "x\n"


def test_a_table_comes_back_with_the_rights_of_its_owner(shop):
    node = shop.node
    node.ok("pgregentctl", "psql", "-d", "shop", "-c", "CREATE TABLE public.of_admin (id int CHECK (id = public.escalate()))")
    wait_until(lambda: node.run("pgregentctl", "backup", "now").returncode == 0, 240, node.logged, every=1)
    before = node.sql("SELECT clock_timestamp() FROM pg_sleep(1)")  # A backup's end is known only to the second.
    shop.sql("DROP TABLE orders, parts, of_admin")
    printed = [line for line in node.ok("pgregentctl", "restore", "--to", before, "--copy", "--database", "shop").splitlines() if line[:2] == "  "]
    psql, load = (next(line for line in printed if word in line) for word in ("psql", "TABLE"))

    def copy_back(table):
        return node.run("bash", "-o", "pipefail", "-c", load.replace("TABLE", table))

    def in_copy(sql):
        return node.ok("sh", "-c", f"{psql} -- -Atc {shlex.quote(sql)}")

    done = copy_back("orders")
    assert done.returncode == 0 and node.sql(IS_SUPERUSER) == "f", done
    assert shop.sql("ALTER TABLE orders NO FORCE ROW LEVEL SECURITY; INSERT INTO orders DEFAULT VALUES; TABLE orders") == [(1,), (2,), (3,)]
    assert copy_back("public.parts").returncode == 0 and shop.sql("TABLE parts") == [(7,)]
    for table, reason in (("orders", '"orders" already exists'), ("of_admin", "belongs to the superuser postgres"), ("typo", "has no table typo")):
        done = copy_back(table)
        assert done.returncode == 1 and reason in done.stderr, done

    # Root runs no program from postgresql.bin_dir, and the copy's server runs as postgres too.
    assert all(line.split()[0] == "pgregentctl" for line in printed), printed
    in_copy("CREATE TABLE old_rows AS SELECT * FROM orders, bait")
    assert in_copy(IS_SUPERUSER) == "f\n"

    rule = "hostssl all all all scram-sha-256"
    node.ok("pgregentctl", "edit-config", "--force", "--remove-hba", rule, "--add-hba", "hostssl shop shop 10.78.0.254/32 scram-sha-256")
    wait_until(lambda: rule not in node.sql("SELECT pg_read_file('pg_hba.conf')") and node.sql("SELECT pg_reload_conf()"), 60, "the rule is gone")
    done = copy_back("old_rows")
    assert done.returncode == 1 and "no pg_hba.conf entry" in done.stderr, done
    node.ok("pgregentctl", "edit-config", "--force", "--add-hba", done.stderr.splitlines()[-1].strip())
    wait_until(lambda: copy_back("old_rows").returncode == 0, 60, "the advised rule admits the load", every=1)
    assert shop.sql("SELECT count(*) FROM old_rows") == [(2,)]
    assert node.sql(IS_SUPERUSER) == "f" and not os.path.exists(node.disk + "/var/lib/postgresql/ran")
    assert node.sql("SELECT count(*) FROM pg_roles WHERE rolname ~ 'copy_back'") == "0"
