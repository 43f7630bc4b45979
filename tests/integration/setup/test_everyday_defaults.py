"""What a new cluster of pgregent init has for the first week: a locale, query statistics, extensions and change data capture."""
import json
import os
import re
import shlex
import subprocess

import pytest

from basics.servers import use_installed
from basics.util import PG_USER, pg_bin, wait_until
from features.one_address import install_authorities
from namespaces.machines import PASSWORD, STATE, connect, create_application, machines_on_bridge, three_commands, wait_cluster, wait_ok

pytestmark = pytest.mark.root
DEFAULTS = {"no_query_statistics", "log_without_client", "logical_slots_dropped", "cron_cannot_log_in"}


def libraries():
    return os.path.normpath(os.path.dirname(pg_bin("postgres")) + "/../lib")


def refusal(m, *words):
    done = m.run("pgregent", *words, "--no-start")
    assert done.returncode != 0, done.stdout
    return done.stderr


def hide_library(m, name):
    """Until the directory is unmounted."""
    m.ok("sh", "-ec", f"mount -m -t tmpfs hidden /run/hidden; mkdir /run/hidden/upper /run/hidden/work; mount -t overlay -o "
         f"lowerdir={libraries()},upperdir=/run/hidden/upper,workdir=/run/hidden/work overlay {libraries()}; rm {libraries()}/{name}.so")


def findings(m):
    return {f["name"]: f for f in json.loads(m.run("pgregentctl", "doctor", "--format", "json").stdout)["findings"] if f["name"] in DEFAULTS}


def conditions(m):
    return {c["name"]: c for c in json.loads(m.run("pgregentctl", "status", "--format", "json").stdout)["conditions"]}


def follow(m, advice):
    """Types the edit-config command that the advice begins with."""
    m.ok(*shlex.split(re.search(r"pgregentctl edit-config .*?(?=\. |\.$|, and)", advice)[0]), "--force")


def test_locale_statistics_and_log(work):
    use_installed()
    os.mkdir(work + "/locales")
    for name, charset in [("de_DE.utf8", "UTF-8"), ("de_DE", "ISO-8859-1")]:
        subprocess.run(["localedef", "-i", "de_DE", "-f", charset, f"{work}/locales/{name}"], check=True)
    with machines_on_bridge(work, 2) as machines:
        first, second = machines
        for m in machines:
            install_authorities(m)
        first.ok("mount", "--bind", work + "/locales", "/usr/lib/locale")
        assert "--locale fr_FR.UTF-8: this machine has no such locale" in refusal(first, "init", "--locale", "fr_FR.UTF-8")
        assert "the encoding UTF8" in refusal(first, "init", "--locale", "de_DE")
        assert "not possible with --adopt" in refusal(first, "init", "--locale", "C", "--adopt")
        token = first.init_cluster("--locale", "de_DE.UTF-8", "--pooler")
        assert "The locale of its databases is de_DE.UTF-8." in first.printed()
        assert "would have no effect" in refusal(first, "init", "--locale", "C")
        wait_cluster([first]).ok("pgregentctl", "edit-config", "--force", "-s", "ttl=30", "-s", "retry_timeout=10")
        assert first.sql("SELECT 'ä' < 'b', 'É' ILIKE 'é', current_setting('lc_messages')") == "t|t|C"

        assert "the locale de_DE.UTF-8, and this machine lacks it" in refusal(second, "join", token)
        assert "the locale de_DE.UTF-8, and this machine lacks it" in refusal(second, "init", "--standby-of", token)
        second.ok("mount", "--bind", work + "/locales", "/usr/lib/locale")
        hide_library(second, "pg_stat_statements")
        assert "pg_stat_statements in shared_preload_libraries" in refusal(second, "join", token)
        second.ok("umount", libraries())
        second.join(token)
        wait_cluster(machines)

        create_application(first)
        first.ok("pgregentctl", "edit-config", "--force", "-p", "log_min_duration_statement=1s")
        wait_until(lambda: first.sql("SHOW log_min_duration_statement") == "1s", 30, "the setting applies")
        first.sql("SELECT pg_stat_statements_reset()")
        with connect([first], application_name="monthly report") as conn:
            conn.cursor().execute("SELECT pg_sleep(3)")
        assert re.search(r"app@postgres monthly report LOG:  duration: .* SELECT pg_sleep\(3\)", first.logged())
        counted = first.sql("SELECT query FROM pg_stat_statements WHERE calls > 1 OR total_exec_time > 1000 ORDER BY total_exec_time DESC")
        assert counted == "SELECT pg_sleep($1)", "the agents' queries are not counted"
        first.sql("CREATE ROLE reader PASSWORD 'not-to-be-kept'")
        assert "not-to-be-kept" not in first.sql("SELECT query FROM pg_stat_statements")

        # This is the configuration of an earlier release, with pg_cron.
        assert findings(first) == {}
        edit = first.run("pgregentctl", "edit-config", "--force", "-p", "shared_preload_libraries=pg_cron", "-p", "log_line_prefix=null",
                         "-p", "cron.use_background_workers=null", "-s", "postgresql.keep_logical_slots=null")
        assert "set the list to pg_stat_statements,pg_cron" in edit.stderr
        wait_until(lambda: "shared_preload_libraries" in first.run("pgregentctl", "list").stdout, 30, "a restart is pending", every=0.5)
        first.ok("pgregentctl", "restart", "main", "node1", "--force")
        found = wait_until(lambda: set(now := findings(first)) == DEFAULTS and now, 60, lambda: findings(first), every=1)
        for name in ("log_without_client", "logical_slots_dropped"):
            follow(first, found[name]["fix"])
        wait_until(lambda: set(findings(first)) == {"no_query_statistics", "cron_cannot_log_in"}, 60, lambda: findings(first), every=1)
        assert first.sql("SELECT current_setting('log_line_prefix') || '|'") == "%m [%p] %q%u@%d %a |"


def test_a_machine_without_contrib_or_lang(work):
    with machines_on_bridge(work, 1) as (m,):
        hide_library(m, "pg_stat_statements")
        m.init_cluster()
        assert "The locale of its databases is C.UTF-8." in m.printed()
        wait_cluster([m])
        assert set(findings(m)) == {"no_query_statistics"}


def test_pg_cron_and_a_cdc_tool_through_a_failover(work):
    use_installed()
    with machines_on_bridge(work, 3) as machines:
        first = three_commands(machines)
        first.ok("pgregentctl", "edit-config", "--force", "-s", "ttl=20", "-s", "retry_timeout=8")
        create_application(first)

        first.ok("pgregentctl", "edit-config", "--force", "-p", "shared_preload_libraries=pg_stat_statements,pg_cron")
        first.ok("pgregentctl", "restart", "main", "--rolling", "--force")
        leader = wait_cluster(machines, "Quorum Standby")
        leader.sql("CREATE EXTENSION pg_cron; CREATE TABLE ticks (at timestamptz); "
                   "SELECT cron.schedule('tick', '* * * * *', $$INSERT INTO ticks VALUES (now())$$)")

        leader.sql("ALTER ROLE app REPLICATION")
        if leader.sql("SELECT setting FROM pg_settings WHERE name = 'output_plugin_libraries'"):
            leader.ok("pgregentctl", "edit-config", "--force", "-p", "output_plugin_libraries=pgoutput,wal2json")
            wait_until(lambda: "wal2json" in leader.sql("SHOW output_plugin_libraries"), 30, "the plugin is admitted")
        direct = f"postgresql://app:{PASSWORD}@{','.join(m.address for m in machines)}/postgres?target_session_attrs=read-write" \
            f"&connect_timeout=5&sslmode=verify-full&sslrootcert={first.disk}{STATE}/postgres-ca.crt"
        tool = [pg_bin("pg_recvlogical"), "-d", direct, "-S", "orders"]

        def captured(primary, *values):
            primary.sql(f"INSERT INTO t SELECT unnest(ARRAY{list(values)})")
            changes = subprocess.check_output([*tool, "--start", "-n", "-f", "-", "-E", primary.sql("SELECT pg_current_wal_lsn()")], timeout=60)
            return {c["columnvalues"][0] for line in changes.splitlines() for c in json.loads(line)["change"] if c["table"] == "t"}

        subprocess.run([*tool, "--create-slot", "-P", "wal2json"], check=True, timeout=60)
        advice = wait_until(lambda: conditions(leader).get("slot_not_permanent"), 60, lambda: conditions(leader), every=1)["hint"]
        assert captured(leader, 1) == {1}
        follow(leader, advice)
        leader.sql("SELECT pg_create_logical_replication_slot('forgotten', 'pgoutput')")
        # The standbys restart to copy the slot, and libpq does not try the next host when a shutdown interrupts its login.
        wait_until(lambda: all(m is leader or "logical slot orders: copied from the primary" in m.logged() for m in machines),
                   120, "the standbys have copied the slot", every=1)
        for m in machines:
            wait_until(lambda: m is leader or "Logical slot orders is safe to be used after a failover" in m.logged() or not captured(leader, 2),
                       120, m.name + " has a usable copy", every=1)
        wait_cluster(machines, "Quorum Standby")
        wait_until(lambda: leader.sql("SELECT count(*) > 0 FROM ticks") == "t", 90,
                   lambda: leader.sql("SELECT status, return_message FROM cron.job_run_details"), every=2)

        wait_until(lambda: conditions(leader).get("slot_not_permanent", {}).get("fields", {}).get("slot") == "forgotten", 60,
                   lambda: conditions(leader), every=1)
        leader.sql("INSERT INTO t VALUES (3)")
        leader.power_off()
        others = [m for m in machines if m is not leader]
        successor = wait_cluster(others, "Quorum Standby")
        wait_until(lambda: successor.sql("SELECT pg_is_in_recovery()") == "f", 30, "the promotion has ended", every=0.2)
        ticks = successor.sql("SELECT count(*) FROM ticks")
        assert captured(successor, 4) >= {3, 4}
        wait_until(lambda: successor.sql("SELECT count(*) FROM ticks") != ticks, 90, "the job runs on the new leader", every=2)

        # Nothing could advance that slot on the former leader.
        leader.reboot()
        wait_cluster(machines, "Quorum Standby")
        # After a rewind it restarts once more to copy the permanent slot, so a query may fail meanwhile.
        count = ["setpriv", "--reuid", PG_USER, "psql", "-XAtq", "-h", "/run/postgresql", "-c",
                 "SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'forgotten'"]
        wait_until(lambda: leader.run(*count).stdout == "0\n", 60, "the slot is dropped")
        lost = conditions(successor)["slot_lost"]
        assert lost["fields"]["slot"] == "forgotten" and "SELECT pg_drop_replication_slot('forgotten')" in lost["hint"], lost
        successor.sql("SELECT pg_drop_replication_slot('forgotten')")
        wait_ok(successor)
