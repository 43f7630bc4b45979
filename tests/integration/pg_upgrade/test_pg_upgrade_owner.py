"""What follows a major upgrade runs no code of a database's owner as the superuser, and does not depend on the owner's settings."""
from features.pg_upgrade_rig import BOUND, Upgrade
from features.poolers import ask_once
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
