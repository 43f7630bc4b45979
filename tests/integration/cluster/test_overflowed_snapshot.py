"""Standbys that restart while a transaction with more than 64 subtransactions is open. They accept no connections until a primary ends it."""
import os
import subprocess

import psycopg2

from basics.util import as_pg_user, pg_bin, program, wait_until
from members.cluster import Cluster


def ctl(m, *args):
    done = subprocess.run([program("pgregentctl"), "-c", m.yml, *args], capture_output=True, text=True, timeout=90)
    assert done.returncode == 0, done.stdout + done.stderr


def test_promotion_by_hand_ends_the_wait(work):
    """The way out of docs/reference/leader-race.md, to which the member's condition leads."""
    c = Cluster(work, synchronous_mode="quorum")
    try:
        c.start()
        n0, n1, n2 = c.members
        wait_until(lambda: c.store.json("sync").get("quorum") == 1, 30, "both standbys are in /sync")
        n0.sql("CREATE TABLE t(i int)")
        session = psycopg2.connect(host="127.0.0.1", port=n0.pg, user="postgres", dbname="postgres")
        session.cursor().execute("SAVEPOINT s; INSERT INTO t VALUES (0);" * 100)
        n0.sql("CHECKPOINT")
        n0.sql("INSERT INTO t VALUES (1)")
        for m in (n1, n2):
            wait_until(lambda: m.sql("SELECT i FROM t") == [(1,)], 20, m.name + " has replayed the checkpoint")
            m.sql("CHECKPOINT")
        for m in c.members:
            m.kill_all()
        session.close()
        n1.start()
        n2.start()
        wait_until(lambda: c.leader() is None and "leader-race.md" in n1.status("/pgregent/status")[1], 60, "the hint names the page")
        assert n1.try_sql("SELECT 1") is None and n2.try_sql("SELECT 1") is None
        ctl(n1, "pause", "--wait")
        subprocess.run([pg_bin("pg_ctl"), "-D", os.path.join(n1.dir, "data"), "promote"], check=True, cwd="/", timeout=90, **as_pg_user())
        assert c.wait_leader(60) is n1
        ctl(n1, "resume", "--wait")
        assert n1.sql("SELECT i FROM t") == [(1,)]
        wait_until(n2.streams_from_somebody, 60, "n2 streams")
        assert c.leader() is n1
    finally:
        c.stop()
