"""A major upgrade runs no code of a database's owner as the superuser, and does not depend on the owner's settings."""
import contextlib
import os
import re

import pytest

from features.pg_upgrade_rig import BOUND, Upgrade
from features.poolers import ask_once
from members.incidents import connect
from basics.util import wait_until

OWNED = """
CREATE ROLE app LOGIN;
CREATE EXTENSION pg_trgm VERSION '1.5';
ALTER FUNCTION show_limit() OWNER TO app;
GRANT CREATE ON SCHEMA public TO app;
"""
# ANALYZE evaluates the expression of an index.
INDEXED = """
CREATE FUNCTION noted(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$ BEGIN RAISE LOG 'owner''s index as %', current_user; RETURN $1; END $$;
CREATE TABLE parted (id int) PARTITION BY RANGE (id);
CREATE TABLE part PARTITION OF parted DEFAULT;
CREATE INDEX ON part (noted(id));
INSERT INTO parted VALUES (1);
"""


def test_an_extension_with_objects_of_an_owner_is_not_updated(work):
    u = Upgrade(work, n=1, ttl=30, retry_timeout=10)
    try:
        leader = u.start(OWNED).c.members[0]
        ask_once(leader.pg, INDEXED)
        u.hold("vacuumdb")
        u.request("")
        u.wait_held("vacuumdb")
        leader.sql("ALTER DATABASE postgres SET role = app")
        u.release("vacuumdb")
        wait_until(lambda: u.stored().get("analyzed"), BOUND, "the analysis has ended")
        assert "extension pg_trgm of database postgres was not updated" in u.stored()["reason"] and "role app" in u.ctl("pg-upgrade")
        assert leader.sql("SELECT name FROM pg_available_extensions WHERE installed_version <> default_version") == [("pg_trgm",)]
        assert leader.sql("SET ROLE NONE; SELECT count(DISTINCT tablename) FROM pg_stats WHERE tablename IN ('plain', 'parted')") == [(2,)]
        assert "LOG:  owner's index as app" in leader.proc.text() and "LOG:  owner's index as postgres" not in leader.proc.text()
    finally:
        u.c.stop()


# Each function leaves a file if it runs as a superuser, in whichever server.
NOTING = """
CREATE FUNCTION note(text) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    IF (SELECT rolsuper FROM pg_catalog.pg_roles WHERE rolname = current_user) THEN
        EXECUTE pg_catalog.format('COPY (SELECT 1) TO %L', '{dir}/ran-' || $1);
    END IF; END $$;
"""
FUNCTION = "CREATE FUNCTION {f}(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$ BEGIN PERFORM public.note('{f}'); RETURN $1; END $$;"
DOMAIN = "CREATE DOMAIN {f}_d AS int CHECK ({f}(VALUE) > 0);"
RUN = {
    "in_key": "CREATE TABLE {f}_t (id int) PARTITION BY RANGE ((id + {f}(1)))",
    "simplified": "CREATE TABLE {f}_t (id int) PARTITION BY RANGE ((id + {f}(CASE WHEN true THEN 1 ELSE id END)))",
    "generated": "CREATE TABLE {f}_t (id int, g int GENERATED ALWAYS AS (id + {f}(1)) STORED)",
    "of_partition": "CREATE TABLE {f}_t (id int) PARTITION BY LIST (id);"
                    "CREATE TABLE {f}_p PARTITION OF {f}_t (CHECK (id > {f}(0))) FOR VALUES IN (1)",
    "planned": "CREATE TABLE {f}_t (id int PRIMARY KEY, up int REFERENCES {f}_t); CREATE INDEX ON {f}_t ((id + {f}(1)))",
    "in_bound": DOMAIN + "CREATE TABLE {f}_t (id {f}_d) PARTITION BY LIST (id); CREATE TABLE {f}_p PARTITION OF {f}_t FOR VALUES IN (1)",
    "in_literal": DOMAIN + "CREATE VIEW {f}_v AS SELECT '{{1}}'::{f}_d[] AS a",
    "in_state": DOMAIN + "CREATE AGGREGATE {f}_a({f}_d[]) (sfunc = array_cat, stype = {f}_d[], initcond = '{{1}}')",
    "inlined": "CREATE FUNCTION {f}_outer(int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT $1 + public.{f}(1)';"
               "CREATE TABLE {f}_t (id int) PARTITION BY RANGE ({f}_outer(id))",
    "as_default": "CREATE FUNCTION {f}_outer(a int, b int = {f}(1)) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN a; END';"
                  "CREATE TABLE {f}_t (id int) PARTITION BY RANGE ({f}_outer(id))",
    "of_null": "CREATE FUNCTION {f}_inner(a int, b int = NULL) RETURNS int STRICT IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN a; END';"
               "CREATE TABLE {f}_t (id int, g int GENERATED ALWAYS AS ({f}({f}_inner(id))) STORED)",
    "by_output": DOMAIN + "CREATE FUNCTION {f}_pair(OUT x {f}_d[], OUT y int) LANGUAGE plpgsql AS 'BEGIN END';"
                          "CREATE FUNCTION {f}_outer(int) RETURNS bool IMMUTABLE LANGUAGE sql AS $$ SELECT (public.{f}_pair()).x = '{{1}}' $$;"
                          "CREATE TABLE {f}_t (id int, g bool GENERATED ALWAYS AS ({f}_outer(id)) STORED)",
    "as_operator": "CREATE OPERATOR @! (rightarg = int, function = {f}); CREATE TABLE {f}_t (id int) PARTITION BY RANGE ((id + (@! 1)))",
    "analyzed": "RESET ROLE; CREATE TABLE {f}_t AS SELECT 1 AS id; CREATE INDEX ON {f}_t ({f}(id)); SET ROLE app",
}
NOT_RUN = {
    "of_column": "CREATE TABLE {f}_t (id int CHECK ({f}(id) > 0), g int GENERATED ALWAYS AS ({f}(id + 1)) STORED) PARTITION BY RANGE ({f}(id));"
                 "CREATE TABLE {f}_p PARTITION OF {f}_t DEFAULT; CREATE INDEX ON {f}_t ({f}(abs(id))) WHERE {f}(id) > 0;"
                 "INSERT INTO {f}_t VALUES (1)",
    "only_stored": "CREATE TABLE {f}_t (id int PRIMARY KEY DEFAULT {f}(1) CHECK (id > {f}(0))); CREATE VIEW {f}_v AS SELECT {f}(1);"
                   "CREATE MATERIALIZED VIEW {f}_m AS SELECT {f}(1); CREATE POLICY p ON {f}_t USING (id = {f}(1))",
    "of_domain": DOMAIN + "CREATE TABLE {f}_t (id {f}_d DEFAULT 1, more {f}_d[] DEFAULT '{{}}'); INSERT INTO {f}_t VALUES (1), (2); ANALYZE {f}_t",
    "wrapped": "CREATE FUNCTION {f}_sql(text) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT lower($1)';"
               "CREATE TABLE {f}_t (t text); CREATE INDEX ON {f}_t ({f}_sql(t))",
}


class Owner:
    """The role app, with its database shop."""

    def __init__(self, u: Upgrade) -> None:
        self.u, self.leader = u, u.start("CREATE ROLE app LOGIN;").c.members[0]
        self.leader.sql("CREATE DATABASE shop OWNER app")
        self.run(NOTING.format(dir=u.bin))

    def run(self, statements: str) -> None:
        with contextlib.closing(connect(self.leader, dbname="shop")) as conn:
            conn.autocommit = True
            conn.cursor().execute("SET ROLE app; " + statements)
        for name in self.ran():
            os.unlink(self.u.bin + "/ran-" + name)

    def create(self, cases: dict[str, str]) -> None:
        self.run(";".join((FUNCTION + sql).format(f=name) for name, sql in cases.items()))

    def ran(self) -> set[str]:
        return {name[4:] for name in os.listdir(self.u.bin) if name.startswith("ran-")}


def test_code_that_an_upgrade_would_run_as_superuser_is_named_and_not_run(upgrade):
    u = upgrade(n=1, ttl=30, retry_timeout=10)
    owner = Owner(u)
    owner.create(RUN | NOT_RUN)
    owner.run("CREATE DOMAIN queries AS int CHECK (query_to_xml('SELECT 1', true, true, '') IS NOT NULL);"
              "CREATE VIEW q AS SELECT '{1}'::queries[] AS a")
    said = u.command("--check", status=None)
    assert owner.ran() == set()
    named = re.findall(r"function public\.(\w+)\([a-z,]+\) of role app could run as a superuser", said)
    assert {name.removesuffix("_outer") for name in named} == set(RUN), said
    assert "domain public.queries of role app" in said and "OWNER TO" in said and "table public.in_key_t in database shop" in said
    # The way on. That each function then runs shows that none was refused without need.
    owner.run("RESET ROLE; ALTER DOMAIN queries OWNER TO postgres;" + "".join("ALTER FUNCTION %s OWNER TO postgres;" % name for name in set(named)))
    u.command("--force", "--keep", "none")
    wait_until(lambda: u.stored().get("analyzed"), BOUND, "the analysis has ended")
    assert owner.ran() == set(RUN)


@pytest.mark.parametrize("to", [17, 18])
def test_code_that_appears_after_the_check_is_not_run(upgrade, to):
    u = upgrade(to=to, n=1, ttl=30, retry_timeout=10)
    owner = Owner(u)
    owner.create(NOT_RUN)
    u.hold("initdb")
    u.request("")
    u.wait_held("initdb")
    owner.create({"late": RUN["in_key"]})
    u.release("initdb")
    assert "function public.late(integer) of role app" in u.wait_phase("aborted")["reason"]
    u.wait_serving(u.old, u.c.members)
    assert owner.ran() == set()
    owner.run("DROP TABLE late_t")
    # Some builds give columns the option pg_attver, which PostgreSQL 18 cannot restore.
    for run in (owner.leader.sql, owner.run):
        run("RESET ROLE; UPDATE pg_attribute SET attoptions = NULL WHERE attoptions IS NOT NULL")
    assert ("statistics will be collected again" in u.command("--force", "--keep", "none")) == (to == 18)
    wait_until(lambda: u.stored().get("analyzed"), BOUND, "the analysis has ended")
    assert owner.ran() == set()
