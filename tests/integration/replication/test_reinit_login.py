"""reinit deletes nothing before a replication login to the source has succeeded, unless a method needs no leader."""
import os
import shutil

from members.cluster import Cluster
from basics.util import wait_until


def test_reinit_is_refused_while_the_source_refuses_the_login(work):
    c = Cluster(work, 2)
    n0, n1 = c.members
    try:
        c.start().wait_followed(n0)
        postmaster = n1.postmaster()
        n0.sql("ALTER ROLE replicator NOLOGIN")
        code, text = n1.post_when_free("/reinitialize", {"force": True})
        assert code == 503 and "to n0" in text and '"replicator" is not permitted to log in' in text
        assert n1.postmaster() == postmaster and n1.streams_from_somebody() and n1.copies() == 1

        method = {"create_replica_methods": ["archive", "basebackup"],
                  "archive": {"command": "%s %s/restored" % (shutil.which("touch"), n1.dir), "no_params": True, "no_leader": True, "keep_data": True}}
        assert n1.status("/config", "PATCH", {"postgresql": method})[0] == 200
        wait_until(lambda: n1.post_when_free("/reinitialize")[0] == 200, 30, "a method without a leader is not held back", every=0.2)
        wait_until(lambda: os.path.exists(n1.dir + "/restored"), 30, "the method runs")
        assert n1.post_when_free("/reinitialize", {"from-leader": True})[0] == 503

        n0.sql("ALTER ROLE replicator LOGIN")
        assert n1.post_when_free("/reinitialize", {"from-leader": True}) == (200, "reinitialize started")
        wait_until(lambda: n1.copies() == 2 and n1.streams_from_somebody(), 60, "n1 is reinitialized")
    finally:
        c.stop()
