"""A target gives the cluster as it was then: with what was dropped later, and also if no commit follows it."""
import datetime
import glob
import os
import re
import signal
import subprocess
import threading
import time

import psycopg2

from features.backup_rig import BOUND, newer_pgbackrest, kill_node
from members.cluster import Member
from features.pg_upgrade_rig import PlacedMember
from basics.util import give_to_pg_user, pg_bin, wait_until


def newest_pgbackrest() -> dict:
    return {"program": newer_pgbackrest()}


def in_database(m: Member, database: str, query: str) -> list | None:
    conn = psycopg2.connect(host="127.0.0.1", port=m.pg, user="postgres", dbname=database, connect_timeout=BOUND)
    try:
        conn.autocommit = True
        with conn.cursor() as cursor:
            cursor.execute(query)
            return cursor.fetchall() if cursor.description else None
    finally:
        conn.close()


def create_shop(m: Member, name: str = "shop") -> None:
    m.sql("CREATE DATABASE " + name)
    in_database(m, name, "CREATE TABLE orders AS SELECT generate_series(1, 100) AS id")


def orders(m: Member, name: str = "shop") -> int:
    return in_database(m, name, "SELECT count(*) FROM orders")[0][0]


def now(m: Member) -> str:
    return m.sql("SELECT clock_timestamp()::text")[0][0]


def last_commit_lsn(m: Member, start: str) -> str:
    dump = subprocess.run([pg_bin("pg_waldump"), "-p", m.dir + "/data/pg_wal", "-s", start, "-r", "Transaction"],
                          capture_output=True, text=True, timeout=BOUND)
    return re.findall(r"lsn: (\w+/\w+), prev .* COMMIT", dump.stdout)[-1]


def at_second(second: int) -> str:
    return datetime.datetime.fromtimestamp(second, datetime.timezone.utc).isoformat()


def archive_current_segment(m: Member) -> None:
    name = m.sql("SELECT pg_walfile_name(pg_switch_wal())")[0][0]
    wait_until(lambda: m.sql("SELECT last_archived_wal >= '%s' FROM pg_stat_archiver" % name) == [(True,)], BOUND, name + " is archived")


def wait_next_second() -> None:
    second = int(time.time())
    wait_until(lambda: time.time() > second + 1, BOUND, "the next second")


def test_what_was_dropped_after_the_target_is_back(backups):
    """All restores but the first are to an abandoned timeline, which pgBackRest 2.55 checks."""
    b = backups(n=1, member=PlacedMember, section=newest_pgbackrest()).start()
    n0, = b.c.members
    n0.sql("CREATE TABLESPACE far LOCATION '%s'" % n0.tablespace)
    create_shop(n0)
    create_shop(n0, "moved")
    b.back_up()
    before_drop = b.insert(1)
    n0.sql("DROP DATABASE shop")
    b.insert(2)
    n0.sql("ALTER DATABASE moved SET TABLESPACE far")
    between_moves = now(n0)
    n0.sql("ALTER DATABASE moved SET TABLESPACE pg_default")
    b.insert(3)
    start = n0.sql("SELECT pg_current_wal_lsn()::text")[0][0]
    n0.sql("DROP TABLESPACE far")
    drop_commit = last_commit_lsn(n0, start)
    b.back_up()
    label = b.listed()["backups"][-1]["label"]
    b.insert(4)
    n0.sql("CREATE TABLESPACE late LOCATION '%s'" % n0.tablespace)

    def restore(target, rows):
        out = b.ctl("restore", "--to", target, "--force")
        b.wait_rows(rows)
        b.ctl("restore", "--finish", "--force")
        return out

    restore(before_drop, [1])
    assert orders(n0) == 100
    restore(between_moves, [1, 2])
    # A directory that either move had left behind would refuse this.
    n0.sql("ALTER DATABASE moved SET TABLESPACE pg_default")
    assert orders(n0, "moved") == 100
    assert "the end of backup " + label in restore(label, [1, 2, 3])
    assert "has no backup 20010101-000000F" in b.ctl("restore", "--to", "20010101-000000F", status=1)
    b.ctl("restore", "--to", drop_commit, "--timeline", "1", "--force")
    b.wait_rows([1, 2, 3]).sql("CREATE TABLE there TABLESPACE far AS SELECT 1")
    # Until then the archive's newest timeline is the abandoned one, whose backup lacks that tablespace.
    wait_until(lambda: glob.glob(b.section["repository"] + "/archive/*/*/00000005.history"), BOUND, "the new timeline is archived")
    b.ctl("backup", "verify")


def test_a_target_during_drop_database_and_a_damaged_copy(backups):
    b = backups().start()
    n0, n1 = b.c.members
    create_shop(n0)
    # As an interrupted DROP DATABASE leaves it.
    n0.sql("CREATE DATABASE invalid")
    n0.sql("UPDATE pg_database SET datconnlimit = -2 WHERE datname = 'invalid'")
    b.back_up()
    in_database(n0, "shop", "INSERT INTO orders VALUES (101)")
    checkpointer = n0.sql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'")[0][0]
    drop = threading.Thread(target=in_database, args=(n0, "postgres", "DROP DATABASE shop"))
    os.kill(checkpointer, signal.SIGSTOP)
    try:
        drop.start()
        wait_until(lambda: n0.sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'CheckpointStart'"), BOUND, "the drop waits")
        target = b.insert(1)
    finally:
        os.kill(checkpointer, signal.SIGCONT)
    drop.join(BOUND)
    b.insert(2)
    b.ctl("restore", "--to", target, "--force")
    b.wait_rows([1])
    assert orders(n0) == orders(n1) == 101 and n1.copies() == 1
    assert n0.sql("SELECT datname FROM pg_database WHERE datconnlimit = -2") == [("invalid",)]

    file = "%s/data/base/%d/pg_filenode.map" % (n0.dir, n0.sql("SELECT oid FROM pg_database WHERE datname = 'shop'")[0][0])
    os.rename(file, n0.dir + "/away")
    b.back_up("--type", "full")
    os.rename(n0.dir + "/away", file)
    target = b.insert(3)
    b.insert(4)
    out = b.ctl("restore", "--to", target, "--force", status=1)
    assert 'database "shop" does not open' in out and "the cluster keeps its data" in out, out
    assert orders(b.wait_rows([1, 3, 4])) == 101


def test_the_end_of_the_recoverable_span(backups, work):
    b = backups(n=1, section=newest_pgbackrest()).start()
    n0, = b.c.members
    create_shop(n0)
    b.insert(1)
    b.back_up()
    label = b.listed()["backups"][-1]["label"]
    before_drop = b.insert(2)
    n0.sql("DROP DATABASE shop")
    b.insert(3)
    wait_next_second()
    archive_current_segment(n0)
    end = b.listed()["recoverable"][-1]["to"]

    # The archiver lags: it stores a segment seconds after a commit in the next one.
    archiver = n0.sql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'archiver'")[0][0]
    os.kill(archiver, signal.SIGSTOP)
    try:
        wait_next_second()
        b.insert(4)
        wait_next_second()
        lagging = n0.sql("SELECT pg_walfile_name(pg_switch_wal())")[0][0]
        unarchived = b.insert(5)
        wait_next_second()
    finally:
        os.kill(archiver, signal.SIGCONT)
    wait_until(lambda: n0.sql("SELECT last_archived_wal FROM pg_stat_archiver") == [(lagging,)], BOUND, "the segment is archived")
    last = b.listed()["recoverable"][-1]["to"]
    assert end < last and n0.sql("SELECT '%s'::timestamptz < '%s'" % (at_second(last), unarchived)) == [(True,)]
    kill_node(n0)

    for name, target, rows in (("end", at_second(last), [1, 2, 3, 4]), ("drop", before_drop, [1, 2]), ("label", label, [1])):
        os.mkdir(work + "/" + name)
        give_to_pg_user(work + "/" + name)
        source = {"repository": work + "/repo", "stanza": name, "bootstrap_from": {"stanza": "it", "to": target}}
        new = backups(work + "/" + name, n=1, section={**source, **newest_pgbackrest()}).start()
        leader = new.wait_rows(rows)
        assert 3 in rows or orders(leader) == 100
        assert "recovery" not in open(leader.dir + "/data/postgresql.auto.conf").read()
        new.c.stop()
