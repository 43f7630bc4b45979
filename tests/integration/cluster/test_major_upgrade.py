"""A major upgrade as Patroni's manual describes it: pg_upgrade on the primary, and only /initialize is deleted."""
import os
import shutil
import signal
import subprocess

from cluster import Cluster
from util import as_pg_user, free_port, pg_bin, wait_until


def pg_upgrade(m):
    """To the same version, which gives a new system identifier and timeline 1 like any other."""
    old, new, bins = m.dir + "/data", m.dir + "/new", os.path.dirname(pg_bin("postgres"))
    port = str(free_port())
    for argv in ([pg_bin("initdb"), "-D", new, "-U", "postgres", "-E", "UTF8", "-A", "trust", "--data-checksums", "--no-sync"],
                 [pg_bin("pg_upgrade"), "-b", bins, "-B", bins, "-d", old, "-D", new, "-U", "postgres", "-p", port, "-P", port,
                  "--link", "--no-sync"]):
        done = subprocess.run(argv, cwd=m.dir, capture_output=True, text=True, timeout=180, **as_pg_user())
        assert done.returncode == 0, done.stdout + done.stderr
    shutil.rmtree(old)
    os.rename(new, old)


def test_the_upgraded_primary_leads_despite_the_old_history(work):
    c = Cluster(work, n=2)
    try:
        c.start()
        n0, n1 = c.members
        n0.sql("CREATE TABLE t AS SELECT 1 AS v")
        c.wait_followed(n0)
        n0.proc.signal(signal.SIGTERM)
        n0.proc.wait(30)
        c.wait_leader(30, but=n0)
        wait_until(lambda: c.store.json("history"), 20, "the promotion is in /history")
        old_id = c.store.get("initialize")
        n1.proc.signal(signal.SIGTERM)
        n1.proc.wait(30)

        pg_upgrade(n1)
        shutil.rmtree(n0.dir + "/data")
        c.store.delete("initialize")
        n1.start()
        assert c.wait_leader(40) is n1
        assert c.store.get("initialize") not in (None, "", old_id)
        n0.start()
        wait_until(n0.streams_from_somebody, 40, "n0 streams")
        assert n0.sql("SELECT v FROM t") == [(1,)]
    finally:
        c.stop()
