"""The source of pg_basebackup or pg_rewind loses power or is frozen, so that no packet ends the connection: the job ends after about ttl, and
is repeated from the new leader."""
import contextlib
import os
import signal

import pytest

from members.cluster import Cluster
from failures.divergence import diverge
from namespaces.own_network import own_network
from basics.util import descendants, freeze, wait_until

pytestmark = pytest.mark.root
# Holds the first directory listing of one client, on the server with this port alone. The divergence check, which looks for the oldest
# segment, passes.
SLOW_LISTING = """
ALTER FUNCTION pg_ls_dir(text, boolean, boolean) RENAME TO real_ls_dir;
CREATE FUNCTION pg_catalog.pg_ls_dir(text, boolean, boolean) RETURNS SETOF text LANGUAGE sql AS
    $$SELECT pg_sleep(600) WHERE inet_server_port() = %d AND (current_setting('application_name') = 'Patroni leader') = %s
          AND strpos(current_query(), 'oldest') = 0;
      SELECT real_ls_dir($1, $2, $3)$$
"""


@pytest.fixture
def network():
    with own_network() as n:
        yield n


@pytest.fixture
def three(work, network):
    c = Cluster(work, 3, last_leader_timeout=0, maximum_lag_on_failover=1 << 30)
    yield c
    c.stop()


@pytest.fixture
def lose(three, network):
    frozen = []

    def lose_node(m, how):
        if how == "power":
            network.drop(m.pg)
            m.kill_all()
            m.proc.wait(10)
            return
        # The kernel still answers keepalives.
        frozen.append(m)
        for pid in [m.proc.pid, *descendants(m.proc.pid)]:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGSTOP)
    yield lose_node
    for m in frozen:
        m.kill_all()


@pytest.mark.parametrize("how", ["power", "freeze"])
def test_pg_basebackup(three, lose, how):
    n0, n1, n2 = three.members
    three.members = [n0, n1]
    three.start().wait_followed(n0)
    three.members = [n0, n1, n2]
    freeze(n0.sql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'")[0][0])
    n2.start()
    wait_until(lambda: n0.sql("SELECT 1 FROM pg_stat_activity WHERE backend_type = 'walsender' AND wait_event ILIKE 'checkpoint%'"), 60,
               "the base backup waits for its checkpoint")
    lose(n0, how)
    wait_until(lambda: "job ended name=pg_basebackup" in n2.proc.text(), 30, "pg_basebackup fails")
    wait_until(n2.streams_from_somebody, 90, "n2 streams")
    assert three.leader() is n1


@pytest.mark.parametrize("how, during_the_estimate, failure", [
    ("power", False, "job ended name=pg_rewind"),
    ("power", True, "pg_rewind is postponed: lost the connection"),
    ("freeze", False, "has left the cluster, and has sent nothing")], ids=["copy", "estimate", "freeze"])
def test_pg_rewind(three, lose, how, during_the_estimate, failure):
    n0 = three.members[0]
    source = diverge(three.start())
    third = next(m for m in three.members[1:] if m is not source)
    source.sql(SLOW_LISTING % (source.pg, during_the_estimate))
    wait_until(lambda: third.try_sql("SELECT to_regproc('real_ls_dir') IS NOT NULL") == [(True,)], 60, "the third member follows")
    n0.start()
    wait_until(lambda: source.sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'"), 60, "pg_rewind waits for its source")
    lose(source, how)
    wait_until(lambda: failure in n0.proc.text(), 25, "pg_rewind fails")
    wait_until(n0.streams_from_somebody, 90, "n0 streams")
    assert three.leader() is third and n0.copies() == 0
    assert n0.sql("SELECT to_regclass('lost')") == [(None,)]
