"""Clients of the poolers wait during a major upgrade, and get no error."""
import poolers
from pg_upgrade_rig import with_poolers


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
            u.request("", terminate_transactions=True)
            u.wait_serving(17, c.members)
            load.wait_more()
        assert not load.errors() and load.lost_and_repeated(leader) == ([], [])
    finally:
        u.c.stop()
