"""init --adopt takes over a running PostgreSQL with its rows, settings, logins and slots."""
import json
import os
import shutil

import pytest

from namespaces.machines import PASSWORD, STATE, connect, create_application, insert, machines_on_bridge, token_in, wait_cluster
from basics.util import PG_USER, give_to_pg_user, wait_until

pytestmark = pytest.mark.root
DATA = "/var/lib/postgresql/old"
SECRET = "hunter2hunter2"


def old_server(m, settings, debian):
    m.as_postgres("initdb", "-D", DATA, "-N", "--auth-local=peer", "--auth-host=scram-sha-256")
    m.write(DATA + "/postgresql.conf", "max_connections = 150\nwork_mem = '7MB'\nlog_line_prefix = '%m #: '\n" + settings)
    m.write(DATA + "/pg_hba.conf", "# mine\nlocal all all peer\nhost all all all scram-sha-256   # the application\n"
            f'host all nobody 127.0.0.1/32 radius radiusservers="127.0.0.1" radiussecrets="{SECRET}"\n')
    place = DATA
    if debian:
        place = "/etc/postgresql"
        os.makedirs(m.disk + place)
        give_to_pg_user(m.disk + place)
        for name in ("postgresql.conf", "pg_hba.conf", "pg_ident.conf"):
            os.rename(f"{m.disk}{DATA}/{name}", f"{m.disk}{place}/{name}")
        m.write(place + "/start.conf", "# auto: at boot\nauto\n")
    m.as_postgres("pg_ctl", "start", "-D", place, "-l", DATA + ".log")
    create_application(m)
    m.sql("INSERT INTO t SELECT generate_series(1, 1000); SELECT pg_create_physical_replication_slot('barman', true)")


def delay_etcd(m):
    """It starts later than the 5 s for which the fence tolerates a primary without a lease."""
    os.mkdir(m.disk + "/var/lib/slow")
    m.write("/var/lib/slow/etcd", f'#!/bin/sh\n[ "$1" = --version ] || sleep 7\nexec {shutil.which("etcd")} "$@"\n')
    os.chmod(m.disk + "/var/lib/slow/etcd", 0o755)
    m.env["PATH"] = "/var/lib/slow:" + m.env["PATH"]


def check_adopted(first, second):
    assert wait_cluster([first, second]) is first and insert([first], 1001)
    wait_until(lambda: second.sql("SELECT count(*) FROM t") == "1001", 30, "the replica has all rows")
    for m in (first, second):
        assert m.sql("SHOW max_connections; SHOW work_mem; SHOW log_line_prefix").split("\n") == ["150", "7MB", "%m #:"]
    assert first.sql("SELECT string_agg(slot_name, ' ' ORDER BY slot_name) FROM pg_replication_slots") == "barman node2"


def check_secrets(first, second):
    def get(path, *more):
        return second.ok("curl", "-s", "--cacert", STATE + "/rest-ca.crt", *more, f"https://{first.address}:8008{path}")
    wait_until(lambda: first.sql("SELECT failed_count > 0 FROM pg_stat_archiver") == "t", 60, "archive_command fails", every=0.3)
    assert get("/config") == get("//config/x") == "client certificate required"
    assert get("/config", "--cert", STATE + "/rest.crt", "--key", STATE + "/rest.key").count(SECRET) == 2
    assert json.loads(get("/pgregent/status"))
    for path in ("/", "/patroni", "/cluster", "/history", "/metrics", "/failsafe", "/pgregent/status", "/pgregent/member", "/pgregent/events", "/ui"):
        assert SECRET not in get(path), path
    for m in (first, second):
        assert SECRET in m.ok("pgregentctl", "show-config")


def check_leave_and_return(first, second):
    """The old rules ask the superuser for a password. The removed machine returns under another name, with the same key."""
    first.sql(f"ALTER ROLE postgres PASSWORD '{PASSWORD}'")
    with connect([first], user="postgres"):
        pass
    whoami = ("pgregentctl", "psql", "--", "-Atc", "SELECT current_user")
    assert (first.ok(*whoami), second.ok(*whoami)) == ("postgres\n", "pgregent_admin\n")
    key = second.read(STATE + "/identity.key")
    assert "The access of node2 has ended" in first.ok("pgregent", "leave", "node2", "--force")
    assert first.sql("SELECT count(*) FROM pg_stat_replication") == "0"
    second.power_off()
    second.power_on()
    second.ok("find", STATE, "/etc/pgregent", "/var/lib/postgresql", "-mindepth", "1", "-delete")
    second.ok("install", "-o", PG_USER, "-m", "600", "/dev/stdin", STATE + "/identity.key", stdin=key)
    second.join(token_in(first.ok("pgregent", "token")), "--name", "again")
    assert second.read(STATE + "/identity.key") == key
    wait_until(lambda: first.members().get("again") == ("Replica", "streaming"), 90, "the machine streams again", every=0.3)


def test_adopt_without_a_restart(work):
    with machines_on_bridge(work, 2) as (first, second):
        old_server(first, f"listen_addresses = '*'\narchive_mode = on\narchive_command = 'false {SECRET}'\n", debian=False)
        started = first.sql("SELECT pg_postmaster_start_time()")
        assert "take it over with --adopt" in first.run("pgregent", "init").stderr
        assert "sets archive_command, which --backup must set" in first.run("pgregent", "init", "--adopt", "--backup", "/tmp").stderr
        first.sql("ALTER SYSTEM SET ssl = off")
        assert "run ALTER SYSTEM RESET ssl" in first.run("pgregent", "init", "--adopt").stderr
        first.sql("ALTER SYSTEM RESET ssl")
        rules = first.read(DATA + "/pg_hba.conf")
        first.write(DATA + "/pg_hba.conf", rules + "host all alice,@staff 10.0.0.0/8 scram-sha-256\n")
        assert "includes another file" in first.run("pgregent", "init", "--adopt").stderr
        first.write(DATA + "/pg_hba.conf", rules)
        second.ok("install", "-d", "-o", PG_USER, "-m", "755", "/var/lib/postgresql/mine")
        delay_etcd(first)
        second.join(first.init_cluster("--adopt"), "--data-dir", "/var/lib/postgresql/mine")
        check_adopted(first, second)
        assert not os.path.exists(f"{first.disk}{STATE}/adopt-running") and "Maintenance" not in first.ok("pgregentctl", "list")
        assert first.sql("SELECT pg_postmaster_start_time()") == started
        assert "pgregent join" not in first.ok("pgregent", "init")
        assert "--backup would have no effect" in first.run("pgregent", "init", "--backup", "/tmp").stderr
        first.sql("SELECT pg_switch_wal()")
        check_secrets(first, second)
        check_leave_and_return(first, second)


def test_adopt_with_debians_layout(work):
    with machines_on_bridge(work, 2) as (first, second):
        old_server(first, f"data_directory = '{DATA}'\n", debian=True)
        before = first.read("/etc/postgresql/postgresql.conf"), first.read("/etc/postgresql/pg_hba.conf")
        assert "sed -i s/^auto/manual/ /etc/postgresql/start.conf" in first.run("pgregent", "init", "--adopt").stderr
        first.write("/etc/postgresql/start.conf", "manual\n")
        assert "--restart allows that" in first.run("pgregent", "init", "--adopt").stderr
        assert not os.path.exists(first.disk + "/etc/pgregent") and first.sql("SELECT count(*) FROM pg_roles WHERE rolname ~ 'pgregent'") == "0"
        # Each run gets further, and the last one is killed with the configuration written and the old server still running.
        for step in (30, *range(2, 60)):
            assert first.odd("init", "--adopt", "--restart", "--no-start", kill=step).returncode == -9
            if os.path.exists(first.disk + "/etc/pgregent/pgregent.yml"):
                break
        assert first.sql("SHOW config_file") == "/etc/postgresql/postgresql.conf"
        second.join(first.init_cluster("--adopt", "--restart"))
        check_adopted(first, second)
        assert (first.read("/etc/postgresql/postgresql.conf"), first.read("/etc/postgresql/pg_hba.conf")) == before
