"""The check starts the new version as the agent will, and the command succeeds only if that version serves."""
import concurrent.futures
import contextlib
import os
import re
import subprocess
import time

import psycopg2.errors
import pytest

from features.backup_rig import Backups, newer_pgbackrest
from members.incidents import connect, reconfigure, settings
from features.pg_upgrade_rig import BOUND, programs_of
from basics.util import as_pg_user, wait_until


def append(path: str, line: str) -> str:
    """Returns the former text."""
    with open(path, "r+") as f:
        text = f.read()
        f.write(line + "\n")
    return text


def put(path: str, text: str) -> None:
    with open(path, "w") as f:
        f.write(text)


def test_check_uses_the_real_configuration(upgrade, monkeypatch):
    monkeypatch.setenv("PGREGENT_PG_BIN", programs_of(13))
    u = upgrade(n=1, postgresql=settings({"vacuum_defer_cleanup_age": 5, "external_pid_file": "live.pid"})).start(
        "CREATE TABLE parted(id int) PARTITION BY RANGE (id); CREATE TABLE part PARTITION OF parted DEFAULT; INSERT INTO parted VALUES (1), (2);")
    n0, = u.c.members
    data = n0.dir + "/data/"
    subprocess.run(["openssl", "req", "-new", "-x509", "-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-subj", "/CN=n0",
                    "-keyout", data + "server.key", "-out", data + "server.crt"], check=True, capture_output=True, **as_pg_user())
    for setting in ("ssl = on", "ssl_ca_file = 'server.crt'", "data_directory = '%s'" % data):
        append(data + "postgresql.base.conf", setting)
    postmaster = n0.postmaster()

    rules = append(data + "pg_hba.conf", "hostssl all all 192.0.2.0/24 md5 clientcert=1")
    said = u.command("--keep", "none", "--force", status=1)
    assert f"n0: error: PostgreSQL {u.to} does not start" in said and 'invalid value for clientcert: "1"' in said, said
    assert "n0: warning: parameter vacuum_defer_cleanup_age will have no effect" in said, said
    put(data + "pg_hba.conf", rules)

    mappings = append(data + "pg_ident.conf", "incomplete")
    said = u.command("--check", "--keep", "none", status=1)
    assert re.search(rf"n0: error: PostgreSQL {u.to} refuses line \d+ of \S+/pg_ident.conf", said) and said.count("error:") == 1, said
    put(data + "pg_ident.conf", mappings)
    assert n0.postmaster() == postmaster and os.path.exists(data + "live.pid")

    # The rule comes after the check.
    u.hold("pg_upgrade")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        command = pool.submit(u.command, "--keep", "none", "--force", status=1)
        u.wait_held("pg_upgrade")
        append(data + "pg_hba.conf", "hostssl all all 192.0.2.0/24 md5 clientcert=1")
        u.release("pg_upgrade")
        assert f"PostgreSQL {u.to} ACCEPTS NO COMMITS" in command.result()
    put(data + "pg_hba.conf", rules)
    wait_until(lambda: u.stored()["analyzed"], BOUND, "ANALYZE has run")
    assert n0.sql("SELECT inherited FROM pg_stats WHERE tablename = 'parted'") == [(True,)]


def test_subscriptions_need_origins_in_18(upgrade, monkeypatch):
    monkeypatch.setenv("PGREGENT_PG_BIN", programs_of(17))
    u = upgrade(to=18, n=1, postgresql=settings({"max_replication_slots": 20})).start()
    n0, = u.c.members
    # An older minor release of 18 cannot restore the tables of the newest one of 17.
    n0.sql("DROP SCHEMA public CASCADE", BOUND)
    for n in range(11):
        n0.sql("CREATE SUBSCRIPTION s%d CONNECTION 'host=/nowhere' PUBLICATION p WITH (connect = false)" % n)
    n0.sql("SELECT pg_replication_origin_advance(roname, '0/1000') FROM pg_replication_origin")
    said = u.command("--keep", "none", "--force", status=1)
    advice = re.search(r"n0: error: there are 11 subscriptions.* run pgregentctl (edit-config -p \S+),", said)
    assert advice, said
    u.ctl(*advice[1].split(), "--force")
    wait_until(lambda: "max_active_replication_origins" in n0.proc.text(), BOUND, "the agent has the setting")
    u.command("--keep", "none", "--force", "--skip-trial")
    assert n0.serves(18) and n0.sql("SELECT count(*) FROM pg_replication_origin_status") == [(11,)]


def test_check_tries_pgbackrest_and_finish_warns_without_a_backup(upgrade, work):
    outdated = "/usr/bin/pgbackrest"
    installed = subprocess.run([outdated, "version"], capture_output=True, text=True, check=True).stdout
    if tuple(map(int, re.search(r"(\d+)\.(\d+)", installed).groups())) >= (2, 52):
        pytest.skip("AN OUTDATED PGBACKREST IS NOT TESTED: %s reads PostgreSQL 17" % installed.strip())
    u = upgrade(n=1, postgresql=settings())
    b = Backups(work, cluster=u.c, section={"program": outdated})
    n0, = u.start().c.members
    b.back_up()
    said = u.command("--keep", "none", "--force", "--archive-ready", status=1)
    assert f"pgbackrest cannot read PostgreSQL {u.to}" in said and "control version" in said, said

    newer = newer_pgbackrest()
    reloads = n0.proc.text().count("received SIGHUP")
    reconfigure(n0, outdated, newer)
    wait_until(lambda: n0.proc.text().count("received SIGHUP") > reloads, BOUND, "the agent has reloaded")
    u.command("--keep", "none", "--force", "--skip-trial")
    assert f"NO BACKUP OF POSTGRESQL {u.to}" in u.ctl("pg-upgrade", "--finish", text="n\n", status=1)
    b.back_up()
    assert "NO BACKUP" not in u.ctl("pg-upgrade", "--finish", "--force")


def test_more_tables_than_locks(upgrade):
    u = upgrade(n=1, postgresql=settings({"max_locks_per_transaction": 32, "max_worker_processes": 2, "max_wal_senders": 3})).start()
    n0, = u.c.members
    with contextlib.closing(connect(n0)) as conn:
        conn.autocommit = True
        run = conn.cursor().execute
        run("CREATE DATABASE dropped")
        run("UPDATE pg_database SET datconnlimit = -2 WHERE datname = 'dropped'")
        assert "invalid: drop dropped again" in u.command("--check", "--keep", "none", status=1)
        run("DROP DATABASE dropped")
        for first in range(0, 3000, 250):
            run("".join("CREATE TABLE t%d();" % n for n in range(first, first + 250)))
        with pytest.raises(psycopg2.errors.OutOfMemory):
            run("DO $$ BEGIN FOR n IN 0..2999 LOOP EXECUTE 'LOCK t' || n || ' IN ACCESS SHARE MODE'; END LOOP; END $$")
    said = u.command("--keep", "none", "--force")
    assert "a dump of 3004 tables would use up the locks" in said and "Writes will pause" not in said, said
    assert n0.serves(u.to) and n0.sql("SELECT count(*) FROM t2999") == [(0,)]


def test_pause_counts_large_objects_and_findings_are_grouped(upgrade):
    u = upgrade(n=1, postgresql=settings()).start()
    n0, = u.c.members
    with contextlib.closing(connect(n0)) as conn:
        conn.autocommit = True
        for name in ("shop1", "shop2"):
            conn.cursor().execute("CREATE DATABASE " + name)
            with contextlib.closing(psycopg2.connect(host="127.0.0.1", port=n0.pg, user="postgres", dbname=name)) as other:
                other.cursor().execute("CREATE EXTENSION hstore VERSION '1.7'; COMMIT")
        for _ in range(300):
            conn.cursor().execute("SELECT count(lo_create(0)) FROM generate_series(1, 1000)")
    began = time.monotonic()
    said = u.command("--check", "--keep", "none")
    assert "extension hstore of database postgres (and 2 more) has an update" in said and said.count("hstore") == 1, said
    # Without the large objects, the prediction is less than twice the time of the trial, which is a small part of the check.
    assert int(re.search(r"pause for about (\d+) s", said)[1]) > 2 * (time.monotonic() - began), said
