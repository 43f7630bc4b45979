"""on_stop runs when PostgreSQL stops outside of a demotion: the callback may be what removes a virtual IP address."""
import os
import signal

from members.callbacks import CallbackMember, Called
from members.cluster import Cluster
from basics.util import wait_until


def test_on_stop_runs_when_the_data_directory_is_lost(work):
    c = Cluster(work, n=1, member=CallbackMember)
    n0 = c.members[0]
    try:
        c.start()
        wait_until(n0.called, 20, "on_start has run")
        calls = Called(n0)
        os.chmod(n0.dir + "/data", 0)
        calls.are("on_stop primary")
        wait_until(lambda: (c.store.json("members/n0") or {}).get("state") == "stopped", 20, "the member key says stopped")
        wait_until(lambda: c.leader() is None, 20, "the leader key is released")
        assert calls.rows() == []
    finally:
        if os.path.isdir(n0.dir + "/data"):
            os.chmod(n0.dir + "/data", 0o700)
        c.stop()


def test_on_stop_runs_when_a_crashed_primary_gives_up_the_leader_key(work):
    c = Cluster(work, n=2, member=CallbackMember, primary_start_timeout=0)
    n0 = c.members[0]
    try:
        c.start()
        c.wait_followed(n0)
        wait_until(n0.called, 20, "on_start has run")
        os.kill(n0.postmaster(), signal.SIGKILL)
        c.wait_leader(30, but=n0)
        wait_until(lambda: "on_stop" in str(n0.called()), 20, "on_stop has run")
    finally:
        c.stop()
