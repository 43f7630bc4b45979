"""A major upgrade as Patroni's manual describes it: pg_upgrade on the primary, and only /initialize is deleted."""
import shutil
import signal

from members.cluster import Cluster
from features.major_upgrade import pg_upgrade
from basics.util import wait_until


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
