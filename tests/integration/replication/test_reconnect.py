"""A standby connects again as soon as the leader's PostgreSQL has restarted."""
import os
import signal

from basics.util import wait_until
from members.cluster import WriteProbe
from members.incidents import BOUND, reconfigure, start


def test_commits_do_not_wait_for_wal_retrieve_retry_interval(make):
    c, _ = start(make, 2, synchronous_mode="quorum", synchronous_mode_strict=True)
    leader = c.leader()
    (standby,) = c.others(leader)
    reconfigure(standby, "wal_retrieve_retry_interval: 100ms", "wal_retrieve_retry_interval: 1h")
    wait_until(lambda: standby.sql("SHOW wal_retrieve_retry_interval") == [("1h",)], BOUND, "the standby has the setting")
    with WriteProbe(c) as probe:
        probe.first_ack()
        postmaster = leader.postmaster()
        os.kill(postmaster, signal.SIGKILL)
        wait_until(lambda: leader.postmaster() not in (None, 0, postmaster) and leader.is_primary(), BOUND, "the primary runs again")
        before = len(probe.acks[leader.name])
        wait_until(lambda: len(probe.acks[leader.name]) > before, BOUND, "a commit is acknowledged")
    assert not probe.missing_on(leader)
