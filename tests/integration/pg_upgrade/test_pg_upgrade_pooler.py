"""Clients of the poolers wait during a major upgrade, and get no error."""
import time

from features import poolers
from failures.faults import kill
from features.pg_upgrade_rig import BOUND, with_poolers
from basics.util import wait_until


def test_no_error_through_the_poolers(work):
    u = with_poolers(work, n=2, synchronous_mode=True)
    try:
        c = u.start().c
        poolers.create_application(c.leader())
        leader = poolers.wait_settled(c)
        postmaster, blocker = leader.postmaster(), poolers.connect(c.members[1].write_port)
        poolers.ask(blocker, "BEGIN; INSERT INTO written VALUES (0)")
        with poolers.Load([m.write_port for m in c.members], standing=6, arrivals=5, think_s=0.1) as load:
            u.request("")
            assert "longer than drain_timeout" in u.wait_phase("aborted")["reason"] and leader.postmaster() == postmaster
            load.wait_more()
            u.hold("pg_upgrade")
            u.request("", terminate_transactions=True)
            u.wait_held("pg_upgrade")
            worker = leader.helper("worker")
            kill(worker)
            wait_until(lambda: leader.helper("worker") not in (None, worker), BOUND, "the worker is replaced")
            time.sleep(6)  # The pause that the old worker asked for ends after 5 s, and nothing shows that.
            u.release("pg_upgrade")
            u.wait_serving(u.to, c.members)
            load.wait_more()
        assert not load.errors() and load.lost_and_repeated(leader) == ([], [])
    finally:
        u.c.stop()
