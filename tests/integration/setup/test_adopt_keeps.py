"""init --adopt keeps the rows of unlogged tables, and old ALTER SYSTEM settings leave no restart pending."""
import json

import pytest

from namespaces.machines import CONFIG, Machine, machines_on_bridge, wait_cluster
from test_adopt import DATA, old_server
from basics.util import wait_until

pytestmark = pytest.mark.root


def with_unlogged_rows(m: Machine, settings: str, debian: bool) -> None:
    old_server(m, settings, debian)
    m.sql("CREATE UNLOGGED TABLE cache AS SELECT generate_series(1, 1000)")


def pending(m: Machine) -> dict:
    (row,) = json.loads(m.ok("pgregentctl", "list", "-f", "json"))
    return {key: value for key, value in row.items() if key.startswith("Pending") and value}


def test_a_restart_keeps_unlogged_tables(work):
    with machines_on_bridge(work, 2) as (m, second):
        with_unlogged_rows(m, f"data_directory = '{DATA}'\n", debian=True)
        m.write("/etc/postgresql/start.conf", "manual\n")
        m.sql("ALTER SYSTEM SET max_connections = 160")
        m.sql("ALTER SYSTEM SET lock_timeout = '77s'")
        token = m.init_cluster("--adopt", "--restart")
        wait_cluster([m])
        assert m.sql("SELECT count(*) FROM cache; SHOW max_connections; SHOW lock_timeout").split() == ["1000", "160", "77s"]
        assert "Unlogged tables are not replicated" in m.printed() and "precedence over pgregentctl edit-config: lock_timeout" in m.printed()
        assert "max_connections" not in m.read(DATA + "/postgresql.auto.conf")

        # The command line takes precedence over this, also in a cluster that an earlier release has adopted.
        m.sql("ALTER SYSTEM SET max_connections = 150")
        m.ok("pgregentctl", "edit-config", "--force", "-p", "max_connections=300")
        wait_until(lambda: "160->300" in str(pending(m)), 60, lambda: f"the new value is pending: {pending(m)}", every=0.5)
        m.ok("pgregentctl", "restart", "main", "--force")
        m.ok("pgregentctl", "edit-config", "--force", "-p", "work_mem=8MB", "-p", "max_files_per_process=999")
        wait_until(lambda: "max_files_per_process" in str(pending(m)), 60, "the settings are reloaded", every=0.5)
        assert "max_connections" not in str(pending(m))
        assert m.sql("SELECT count(*) FROM cache; SHOW max_connections").split() == ["1000", "300"]
        second.join(token)
        assert wait_cluster([m, second]) is m


def test_a_stop_and_a_failed_start_keep_unlogged_tables(work):
    with machines_on_bridge(work, 1) as (m,):
        with_unlogged_rows(m, "listen_addresses = '*'\n", debian=False)
        m.ok("pgregent", "init", "--adopt", "--no-start")
        m.as_postgres("pg_ctl", "stop", "-D", DATA)
        good = m.read(CONFIG)
        m.write(CONFIG, good.replace("/postgres.key", "/missing.key"))
        m.reboot()
        wait_until(lambda: "failing to start postgres" in m.logged(), 90, "the start fails")
        m.write(CONFIG, good)
        m.reboot()
        wait_cluster([m])
        assert m.sql("SELECT count(*) FROM cache") == "1000"


def test_adopt_grants_nothing_to_a_role_that_somebody_else_has_made(work):
    with machines_on_bridge(work, 1) as (m,):
        old_server(m, "listen_addresses = '*'\n", False)
        m.sql("CREATE ROLE pgregent_rewind ROLE app")
        refused = m.run("pgregent", "init", "--adopt", "--no-start")
        assert refused.returncode != 0 and "app is a member of pgregent_rewind" in refused.stderr, refused.stderr
        assert m.sql("SELECT has_function_privilege('app', 'pg_read_binary_file(text)', 'EXECUTE')") == "f"
        m.sql("DROP ROLE pgregent_rewind")
        m.ok("pgregent", "init", "--adopt", "--no-start")
