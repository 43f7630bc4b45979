"""A standby whose upstream changes without a restart."""
from members.cluster import Cluster
from basics.util import wait_until


def test_the_postmaster_is_woken_only_where_it_can_miss_the_new_walreceiver(work):
    """The race cannot be provoked without a debugger, so this checks the connections that end it (worker/postgres/operations/lifecycle/wake.h)."""
    c = Cluster(work, postgresql={"parameters": {"log_statement": "all"}})
    try:
        c.start()
        n0, n1, n2 = c.members
        c.wait_followed(n0)
        postmaster, begin = n2.postmaster(), len(n2.proc.text())
        code, text = n0.status("/switchover", "POST", {"leader": "n0", "candidate": "n1"}, 60)
        assert code == 200, text
        c.wait_followed(n1)
        if 130000 <= int(n2.sql("SHOW server_version_num")[0][0]) < 160000:
            assert n2.postmaster() == postmaster
            wait_until(lambda: n2.proc.text()[begin:].count("wake the postmaster") >= 2, 30, "n2 connects to its postmaster twice")
            wait_until(lambda: not n2.sql("SELECT 1 FROM pg_stat_activity WHERE query LIKE 'SELECT ''wake%'"), 10, "the connection is closed")
        else:
            assert "wake the postmaster" not in n2.proc.text()
    finally:
        c.stop()
