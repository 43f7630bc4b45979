"""A pg_rewind that fails because of its source is repeated, and nobody is told to reinitialize the member."""
from members.cluster import Cluster
from failures.divergence import diverge
from basics.util import wait_until

FUNCTION = "EXECUTE ON FUNCTION pg_ls_dir(text, boolean, boolean)"


def test_a_missing_privilege_is_granted_later(work):
    c = Cluster(work, 2, last_leader_timeout=0, maximum_lag_on_failover=1 << 30)
    n0, n1 = c.members
    try:
        diverge(c.start())
        n1.sql("REVOKE %s FROM rewind_user" % FUNCTION)
        n0.start()
        wait_until(lambda: n0.proc.text().count("pg_rewind will be repeated") >= 2, 60, "pg_rewind fails twice")
        assert "permission denied" in n0.proc.text()
        n1.sql("GRANT %s TO rewind_user" % FUNCTION)
        wait_until(n0.streams_from_somebody, 60, "n0 streams")
        assert n0.sql("SELECT to_regclass('lost')") == [(None,)] and n0.copies() == 0
        assert "reinit" not in n0.proc.text() and "rule=X42" not in n0.proc.text()
    finally:
        c.stop()
