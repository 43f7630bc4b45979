"""Backups that need more than PostgreSQL's default settings to be recovered and verified."""
import contextlib
import os

import pytest

from features.backup_rig import BOUND, newer_pgbackrest
from members.incidents import connect
from features.pg_upgrade_rig import programs_of
from basics.util import wait_until

ORIGINS = """SELECT pg_replication_origin_create('o' || n), pg_replication_origin_advance('o' || n, '0/1') FROM generate_series(%d, %d) n"""


def restart_with(b, **parameters):
    n0, = b.c.members
    b.operator.edit(*[word for name, value in parameters.items() for word in ("-p", "%s=%s" % (name, value))])
    wait_until(lambda: n0.try_sql("SELECT count(*) FROM pg_settings WHERE pending_restart") == [(len(parameters),)], BOUND, "a restart is pending")
    assert n0.post_when_free("/restart", bound=BOUND)[0] == 200
    wait_until(n0.is_primary, BOUND, "the primary is back")


@pytest.mark.parametrize("major", [13, 18])
def test_wal_that_needs_higher_settings_than_the_backup_and_today(backups, monkeypatch, major):
    monkeypatch.setenv("PGREGENT_PG_BIN", programs_of(major))
    origins = "max_active_replication_origins" if major >= 18 else "max_replication_slots"
    b = backups(n=1, section={"program": newer_pgbackrest()}).start()
    n0, = b.c.members
    b.back_up()
    restart_with(b, max_prepared_transactions=3, **{origins: 20})
    n0.sql(ORIGINS % (1, 15))
    n0.sql("BEGIN; INSERT INTO probe VALUES (1); PREPARE TRANSACTION 'one'")
    n0.sql("COMMIT PREPARED 'one'")
    n0.sql("SELECT pg_replication_origin_drop(roname) FROM pg_replication_origin")
    restart_with(b, max_prepared_transactions=0, **{origins: 10})
    target = b.insert(2)
    b.insert(3)
    b.ctl("restore", "--to", target, "--force")
    b.wait_rows([1, 2])
    assert "is good" in b.ctl("backup", "verify")


def test_verify_with_20000_tables_and_many_databases(backups):
    b = backups(n=1).start()
    n0, = b.c.members
    with contextlib.closing(connect(n0)) as conn:
        for first in range(0, 20000, 500):
            conn.cursor().execute(";".join("CREATE TABLE t%d(v int)" % n for n in range(first, first + 500)))
        for name in ("plain", "it's", "host=elsewhere", "closed"):
            conn.cursor().execute('CREATE DATABASE "%s"' % name)
        conn.cursor().execute("ALTER DATABASE closed ALLOW_CONNECTIONS false")
        conn.cursor().execute("ALTER DATABASE plain SET session_preload_libraries = 'absent'")
    b.back_up()
    assert "all pages match their checksums" in b.ctl("backup", "verify")


def test_verify_finds_a_table_without_its_file(backups):
    b = backups(n=1).start()
    n0, = b.c.members
    n0.sql("CREATE TABLE gone(v int)")
    file = n0.sql("SELECT pg_relation_filepath('gone')")[0][0]
    n0.sql("CHECKPOINT")  # A later one would crash the server when it cannot sync the new file.
    os.unlink("%s/data/%s" % (n0.dir, file))
    b.back_up()
    assert "lacks the file %s of public.gone" % file in b.ctl("backup", "verify", status=1)


def test_no_setting_of_a_database_fails_a_verification(backups):
    b = backups(n=1).start()
    n0, = b.c.members
    n0.sql("CREATE DATABASE app", timeout=60)
    for setting in ("idle_session_timeout = 1", "idle_in_transaction_session_timeout = 1", "statement_timeout = 1", "lock_timeout = 1",
                    "default_transaction_isolation = serializable", "client_encoding = LATIN1", "force_parallel_mode = on",
                    "jit_above_cost = 0", "standard_conforming_strings = off", "max_stack_depth = 100", "temp_file_limit = 0", "work_mem = 64"):
        if n0.sql("SELECT 1 FROM pg_settings WHERE name = '%s'" % setting.split()[0]):
            n0.sql("ALTER DATABASE app SET " + setting)
    b.back_up()
    assert "is good" in b.ctl("backup", "verify")
