"""What keeps the agent's queries cheap on a large or busy server must hide no fault. Their cost is measured in tests/bench."""
import contextlib

from members.incidents import BOUND, connect, start
from basics.util import wait_until


def test_a_slow_query_makes_writes_unknown_only_when_it_lasts(make):
    c, op = start(make, 2)
    n0 = c.members[0]
    op.all_clear()

    def writes():
        return op.status()["health"]["writes"]
    with contextlib.closing(connect(n0)) as holder:
        # ALTER VIEW locks only the view, which no other query of the agent reads.
        holder.cursor().execute("BEGIN; SET allow_system_table_mods = on; ALTER VIEW pg_prepared_xacts SET (security_barrier)")
        wait_until(lambda: "due to statement timeout" in n0.proc.text(), BOUND, "the query times out")
        assert writes()["ok"] is True
        wait_until(lambda: "locks and settings has failed or timed out" in writes()["text"], 2 * BOUND, "the last sample is too old", 2)
    op.all_clear()


def test_a_database_that_differs_from_the_others_is_checked(make):
    c, op = start(make, 1)
    n0 = c.members[0]
    for name, statement in {
            "plain": "SELECT",
            "unlogged": "CREATE UNLOGGED TABLE t ()",
            "library": "CREATE EXTENSION hstore",
            "lacking": "CREATE EXTENSION hstore; UPDATE pg_proc SET probin = 'gone' WHERE proname = 'akeys'",
            "outdated": "CREATE COLLATION old (provider = icu, locale = 'de', version = '1'); CREATE TABLE t (name text COLLATE old)"}.items():
        n0.sql(f'CREATE DATABASE "{name}" TEMPLATE template0 ENCODING utf8')
        with contextlib.closing(connect(n0, dbname=name)) as session:
            session.cursor().execute(statement)
    op.finds("unlogged_tables", n0, "database unlogged", "SET LOGGED")
    op.finds("database_lacks_software", n0, "database lacking needs: .* gone", "Install the package")
    op.finds("collation_version_mismatch", n0, "outdated", "REINDEX")


def test_tenants_with_private_databases(make):
    c, op = start(make, 1)
    n0 = c.members[0]
    n0.sql("CREATE DATABASE shop CONNECTION LIMIT 10")
    n0.sql("REVOKE CONNECT ON DATABASE postgres, shop FROM PUBLIC; CREATE ROLE direct LOGIN; GRANT CONNECT ON DATABASE shop TO direct, rewind_user;"
           "CREATE ROLE inheriting LOGIN IN ROLE direct; CREATE ROLE stranger LOGIN")
    op.finds("role_cannot_log_in", n0, "role stranger .* lacks the privilege CONNECT", "GRANT CONNECT")
    with contextlib.ExitStack() as stack:
        for _ in range(10):
            stack.enter_context(contextlib.closing(connect(n0, user="inheriting", dbname="shop")))
        op.finds("database_refuses_sessions", n0, "shop.* CONNECTION LIMIT of 10", "ALTER DATABASE")
    op.gone("database_refuses_sessions")
