"""A leader whose PostgreSQL runs, and that new clients cannot use, steps down for a standby that they can use (V17)."""
import os

import pytest

from members.incidents import BOUND, start
from basics.util import wait_until


def lose_write_permission(member):
    os.chmod(member.dir + "/data", 0o500)


def lose_a_catalog(member):
    """Sessions that are open have read this file already."""
    ((oid,),) = member.sql("SELECT oid FROM pg_database WHERE datname = 'postgres'")
    os.chmod("%s/data/base/%d/pg_filenode.map" % (member.dir, oid), 0)


@pytest.mark.parametrize("fault, condition, cause", [(lose_write_permission, "leader_cannot_write", "a volume of PostgreSQL takes no new file"),
                                                     (lose_a_catalog, "leader_sessions_fail", "new sessions fail")], ids=["volume", "sessions"])
def test_an_idle_leader_steps_down(make, fault, condition, cause):
    c, op = start(make, 2, primary_outage_timeout=10, service_check_interval=5)
    n0, n1 = c.members
    n0.sql("CREATE TABLE t AS SELECT generate_series(1, 100) n")
    fault(n0)
    try:
        op.finds(condition, n0, "Permission denied", "primary_outage_timeout (10 s)")
        assert "Writes:     no: n0" in op.last
        wait_until(n1.is_primary, BOUND, "n1 takes over")
    finally:
        os.chmod(n0.dir + "/data", 0o700)
    assert cause in n0.proc.text() and "rule=X196" in n0.proc.text()
    assert n1.sql("SELECT count(*) FROM t") == [(100,)]
