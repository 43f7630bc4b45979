"""Incidents of a leader's PostgreSQL, its configuration and its disk: answered by `pgregentctl why`, cured as its hint says."""
import contextlib
import os
import signal

import psycopg2
import pytest

from failures import faults
from members.incidents import BOUND, CALM, FastMember, Operator, aside, connect, edit_file, frozen, reconfigure, settings, start
from namespaces.mounts import SmallDisk
from basics.util import run_pg, wait_until
from failures.wal_space import MB, SEGMENT, set_config, write_segment

HBA = ["local all all trust", "host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"]
NEVER_MATCHES = "hostssl all all 10.0.0.0/8 md5"  # ssl is off; PostgreSQL shows an error for the rule, and loads the file
ARCHIVE = {"archive_mode": "on", "archive_command": "while [ -e ../archive.hangs ]; do sleep 0.1; done"}
FUTURE = "2099-01-01T03:00:00+00:00"


def mistakes_in_the_configuration(c, op):
    n0, n1 = c.members
    # A rule was right when it was stored, and its file is removed later.
    for m in c.members:
        m.put("data/admins", "anna\n")
    set_config(c, postgresql={"pg_hba": HBA + [NEVER_MATCHES, "host all @admins 10.0.0.0/8 md5"]})
    wait_until(lambda: n0.sql("SELECT 1 FROM pg_hba_file_rules WHERE user_name = '{anna}'"), BOUND, "the rule is in the file")
    n0.remove("data/admins")
    n0.sql("SELECT pg_reload_conf()")
    op.finds("hba_invalid", n0, r'line \d+: could not open .*admins', "Do not restart")
    started = n0.sql("SELECT pg_postmaster_start_time()")
    assert "PostgreSQL would not start" in op.run("restart", "it", "n0", "--force").stdout.decode()
    assert n0.sql("SELECT pg_postmaster_start_time()") == started
    set_config(c, postgresql={"pg_hba": HBA + [NEVER_MATCHES]})
    op.gone("hba_invalid")

    with open(n1.dir + "/data/postgresql.auto.conf", "a") as f:
        f.write("work_mem = 'plenty'\n")
    line = op.finds("settings_file_invalid", n1, r"work_mem = 'plenty' in .*postgresql.auto.conf line \d+", "Do not restart")
    n1.sql(line.advised("ALTER SYSTEM RESET") + " work_mem")
    op.gone("settings_file_invalid")

    set_config(c, postgresql={"parameters": {"work_mem": "8mb"}})
    op.finds("setting_rejected", n0, "work_mem.*8mb", "null").run("pgregentctl edit-config it -p work_mem=VALUE", VALUE="8MB")
    op.gone("setting_rejected")

    reconfigure(n1, "scope: it", "scope: [it")
    broken = op.finds("config_file_invalid", n1, r"line \d+|:\d+:", "pgregent --validate-config")
    edit_file(n1, "scope: [it", "scope: it")
    broken.run("pgregentctl reload it n1")
    op.gone("config_file_invalid")

    set_config(c, primary_start_timeout="soon")
    op.finds("dynamic_config_ignored", None, "primary_start_timeout", "pgregentctl edit-config it")
    op.edit("-s", "primary_start_timeout=null")
    op.gone("dynamic_config_ignored")

    op.edit("-p", "default_transaction_read_only=on")
    read_only = op.finds("primary_read_only", n0, "default_transaction_read_only is on", "ALTER SYSTEM RESET")
    assert "Writes:     not for all clients" in op.last
    read_only.run("pgregentctl edit-config it -p default_transaction_read_only=null")
    op.gone("primary_read_only")


def commits_that_wait_for_a_standby_that_is_gone(c, op):
    n0 = c.members[0]
    op.edit("-p", "synchronous_standby_names=retired")
    wait_until(lambda: n0.sql("SHOW synchronous_standby_names") == [("retired",)], BOUND, "the setting applies")
    commit = aside(n0.try_sql, "INSERT INTO probe VALUES (1)")
    waits = op.finds("commits_wait", n0, r"sessions: 1\).*'retired'", "Bring that standby back")
    waits.run("pgregentctl edit-config it -p synchronous_standby_names=null")
    commit.join(BOUND)
    assert not commit.is_alive()
    op.gone("commits_wait")


def connections_that_run_out(c, op):
    n1 = c.members[1]
    with contextlib.ExitStack() as sessions:
        for _ in range(20):
            sessions.callback(connect(n1).close)
        op.finds("connections_nearly_exhausted", n1, r"2\d of the 22 connections.* by role postgres .* from 127.0.0.1", "End idle sessions")
    op.gone("connections_nearly_exhausted")
    n0 = c.members[0]
    n0.sql("CREATE ROLE crowd LOGIN")
    with contextlib.ExitStack() as sessions:
        def is_refused():
            try:
                sessions.callback(connect(n0, user="crowd").close)
            except psycopg2.OperationalError as e:
                return "reserved" in str(e) and any(found["name"] == "clients_refused" for found in op.status()["conditions"])
        wait_until(is_refused, BOUND, "an ordinary role is refused, and status says so")
        assert "clients_refused" in op.status()["health"]["writes"]["text"]
    op.gone("connections_nearly_exhausted", "clients_refused")


def a_database_near_wraparound(c, op):
    """The catalog is edited, because using up that many transaction IDs takes days."""
    n0 = c.members[0]
    n0.sql("UPDATE pg_database SET datfrozenxid = ((txid_current() + 4294967296 - 1700000000) % 4294967296)::text::xid WHERE datname = 'postgres'")
    old = op.finds("wraparound_near", n0, r"17000\d{5} transactions old", "End old transactions")
    run_pg(old.advised("vacuumdb --all").split() + ["-h", "127.0.0.1", "-p", str(n0.pg), "-U", "postgres"])
    op.gone("wraparound_near")
    n0.sql("UPDATE pg_database SET datminmxid = (4294967296 - 1800000000)::text::xid WHERE datname = 'postgres'")
    op.finds("wraparound_near", n0, r"multixact ID, in database postgres, is 18000\d{5} ", "vacuumdb --all")
    n0.sql("UPDATE pg_database SET datminmxid = '1' WHERE datname = 'postgres'")
    op.gone("wraparound_near")


def a_scheduled_restart(c, op):
    op.ok("restart", "it", "n1", "--scheduled", FUTURE, "--force")
    op.finds("restart_scheduled", c.members[1], "2099-01-01", "cancels").run("pgregentctl flush it n1 restart")
    op.gone("restart_scheduled")


def a_replica_that_stays_down_in_maintenance_mode(c, op):
    n1 = c.members[1]
    op.edit("-s", "synchronous_mode=false")
    op.ok("pause", "--wait")
    paused = op.finds("maintenance_mode", None, "a stopped PostgreSQL is not started", "resume")
    run_pg(["pg_ctl", "stop", "-D", n1.dir + "/data", "-m", "fast"], cwd="/")
    op.finds("postgres_down", n1, "PAUSE: postgres is not running", "pgregentctl")
    op.recorded("postgres_stopped")
    paused.run("pgregentctl resume it")
    op.gone("postgres_down", "maintenance_mode")


def test_everyday_mistakes(make):
    """The conditions with the longest delays are provoked first and asked for last."""
    c, op = start(make, 2, postgresql=settings(ARCHIVE, pg_hba=HBA))
    n0, n1 = c.members
    op.ok("switchover", "--candidate", "n1", "--scheduled", FUTURE, "--force")
    op.finds("switchover_scheduled", None, "2099-01-01", "cancels").run("pgregentctl flush it switchover")
    op.gone("switchover_scheduled")

    n0.put("archive.hangs")
    assert write_segment(n0)
    reconfigure(n1, "tags: {}", "tags: {nofailover: true, nosync: true}")
    commits_that_wait_for_a_standby_that_is_gone(c, op)
    op.edit("-s", "synchronous_mode=true")
    for incidents in (mistakes_in_the_configuration, connections_that_run_out, a_database_near_wraparound, a_scheduled_restart):
        incidents(c, op)

    op.finds("no_synchronous_standby", n0, "only the leader has the new commits", "Bring back a replica")
    op.finds("no_failover_candidate", None, "no replica could take over", "pgregentctl why MEMBER")
    assert "n1: cannot be promoted: it has the tag nofailover" in op.last
    reconfigure(n1, "{nofailover: true, nosync: true}", "{}")
    op.gone("no_synchronous_standby", "no_failover_candidate")
    a_replica_that_stays_down_in_maintenance_mode(c, op)
    op.finds("archiving_stalls", n0, "files waiting in pg_wal: [1-9]", "archive_command")
    n0.remove("archive.hangs")
    op.all_clear()


def test_wal_that_is_kept(make):
    c, op = start(make, 1, slots={"reports": {"type": "physical"}}, postgresql=settings({**ARCHIVE, "wal_level": "logical", "wal_keep_size": "16MB"}))
    n0 = c.members[0]
    op.edit("-p", "archive_command=/bin/false")
    wait_until(lambda: n0.sql("SHOW archive_command") == [("/bin/false",)], BOUND, "the setting applies")
    assert write_segment(n0)
    archiving = op.finds("archiving_fails", n0, "fails for [0-9A-F]{24}; files waiting in pg_wal: [1-9]", "Run archive_command by hand")
    archiving.run("pgregentctl edit-config it -p archive_command=COMMAND", COMMAND="/bin/true")
    wait_until(lambda: n0.sql("SELECT 1 FROM pg_replication_slots WHERE slot_name = 'reports'"), BOUND, "the slot exists")
    for _ in range(17):
        assert write_segment(n0)
    op.gone("archiving_fails")

    inactive = op.finds("slot_inactive", n0, r"slot reports has no consumer and retains 2\d\d(\.\d)? MB of WAL, more than 256", "Start its consumer")
    op.reads("the WAL that a member keeps", r"^WAL kept: +2\d\d(\.\d)? MB for replication slot reports", args=["n0"])
    op.edit("-s", "slot_wal_budget=400MB")
    op.finds("slot_near_limit", n0, r"slot reports retains 2\d\d(\.\d)? MB .* 200(\.0)? MB", "pg_drop_replication_slot('reports')")
    inactive.run("pgregentctl edit-config it -s slots.reports=null")
    n0.try_sql(inactive.advised("SELECT pg_drop_replication_slot('reports')"))
    op.gone("slot_inactive", "slot_near_limit")

    if n0.sql("SHOW server_version_num")[0][0] >= "130000":
        op.edit("-s", "slot_wal_budget=null", "-s", "ignore_slots=[{name: feed}]", "-p", "max_slot_wal_keep_size=16MB")
        wait_until(lambda: n0.sql("SHOW max_slot_wal_keep_size") == [("16MB",)], BOUND, "the setting applies")
        n0.sql("SELECT pg_create_logical_replication_slot('feed', 'test_decoding')")
        for _ in range(4):
            assert write_segment(n0)
        n0.sql("CHECKPOINT")
        invalid = op.finds("slot_invalidated", n0, "slot feed is invalid", "new snapshot")
        n0.sql(invalid.advised("SELECT pg_drop_replication_slot('feed')"))
    op.all_clear()


@pytest.mark.root
def test_volumes_that_fill_up(work):
    c = faults.Cluster(work, n=1, member=FastMember, postgresql=settings(), **CALM)
    n0 = c.members[0]
    with contextlib.ExitStack() as undo:
        wal = undo.enter_context(contextlib.closing(SmallDisk(n0.dir + "/wal", 160 * MB)))
        data = undo.enter_context(contextlib.closing(SmallDisk(n0.dir + "/data", 400 * MB)))
        undo.callback(c.stop)
        edit_file(n0, "  - data-checksums\n", "  - data-checksums\n  - waldir: %s/wal\n" % wal.path)
        c.start()
        op = Operator(c, n0)
        wal.fill_until(3 * SEGMENT)
        op.finds("wal_volume_low", n0, "48 MB of 160 MB left", "never delete files in pg_wal")
        data.fill_until(200 * MB)
        op.finds("data_volume_low", n0, r"has (199|200)(\.\d)? MB left, less than 256", "Free space")
        wal.free()
        data.free()
        op.all_clear()
        data.leave_inodes(20)
        op.finds("inodes_low", n0, r"has \d+ of its \d+ inodes left", "df -i")
        data.leave_inodes(100000)
        op.all_clear()


def test_a_restart_that_does_not_finish(make):
    c, op = start(make, 1, primary_outage_timeout=600, postgresql=settings(ARCHIVE))
    n0 = c.members[0]
    n0.put("archive.hangs")
    assert write_segment(n0)
    with contextlib.closing(connect(n0)) as session, frozen(session.get_backend_pid()):
        restart = aside(n0.status, "/restart", "POST", {}, 600)
        op.finds("shutdown_waits_for_backends", n0, "waits for a backend", "primary_outage_timeout (10 min")
    op.finds("shutdown_waits_for_wal", n0, "waits for the archiver or a replica", "Check archive_command")
    n0.remove("archive.hangs")
    restart.join(BOUND)
    op.all_clear()


def test_a_leader_that_hangs_or_does_not_start(make):
    c, op = start(make, 1, primary_hang_timeout=5, postgresql=settings(pg_hba=HBA))
    n0 = c.members[0]
    pids = [p for p in faults.frozen([n0]) if p != n0.proc.pid]
    n0.proc.signal(signal.SIGCONT)
    try:
        op.finds("leader_hangs", n0, "its processes are stopped", "primary_hang_timeout (5")
    finally:
        faults.thawed(pids)
    op.all_clear()

    op.ok("pause", "--wait")
    paused = op.finds("maintenance_mode", None, "no automatic failover", "resume")
    run_pg(["pg_ctl", "stop", "-D", n0.dir + "/data", "-m", "fast"], cwd="/")
    op.finds("rule_waits", n0, "PAUSE: postgres is not running", "pgregentctl resume")
    with open(n0.dir + "/data/postgresql.auto.conf", "w") as f:
        f.write("shared_preload_libraries = 'not_installed'\n")
    paused.run("pgregentctl resume it")
    op.finds("start_fails", n0, '"not_installed": No such file', "Correct")
    op.finds("ineligible_down", n0, "not a running standby", "pgregentctl why n0")
    os.truncate(n0.dir + "/data/postgresql.auto.conf", 0)
    op.all_clear()


def try_connect(m):
    with contextlib.suppress(psycopg2.OperationalError):
        return connect(m)


def test_an_agent_that_cannot_log_in(make):
    c, op = start(make, 1, postgresql=settings(pg_hba=HBA))
    n0 = c.members[0]
    others = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()"
    with contextlib.closing(connect(n0)) as session:
        reconfigure(n0, "username: postgres", "username: nobody")
        wait_until(lambda: "nobody" in n0.proc.text() or session.cursor().execute(others), BOUND, "the agent logs in again", 0.5)
        login = op.finds("agent_login_fails", n0, 'role "nobody" does not exist', "postgresql.authentication.superuser")
        edit_file(n0, "username: nobody", "username: postgres")
        login.run("pgregentctl reload it n0")
        op.all_clear()
    with contextlib.ExitStack() as sessions:
        with frozen(n0.helper("worker")):
            wait_until(lambda: n0.sql(others) == [], BOUND, "the agent's sessions have ended")
            for _ in range(settings()["parameters"]["max_connections"]):
                sessions.callback(wait_until(lambda: try_connect(n0), BOUND, "a free connection").close)
        op.finds("connections_exhausted", n0, "too many clients already", "End idle sessions")
    op.all_clear()
