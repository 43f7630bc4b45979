"""What members prepare for a switchover while commits are still accepted. The time that this saves is measured in tests/bench."""
from cluster import WriteProbe
from incidents import BOUND, FastMember, aside, edit_file, start
from util import wait_until

PREPARED = "SELECT pid FROM pg_stat_activity WHERE application_name = 'Patroni heartbeat' AND query LIKE '%PREPARE pgregent_facts%'"
IDENTITY = "SELECT pid FROM pg_stat_activity WHERE application_name = 'Patroni replication'"


class Held(FastMember):
    def __init__(self, cluster, name):
        super().__init__(cluster, name)
        edit_file(self, "  basebackup:\n", "  before_stop: sh -c 'while [ -e %s/hold ]; do sleep 0.05; done'\n  basebackup:\n" % self.dir)


def test_a_switchover_survives_the_loss_of_prepared_connections(make):
    c, _ = start(make, 3, member=Held)
    old = c.leader()
    new, other = c.others(old)
    assert new.sql(IDENTITY) == [] and new.sql(PREPARED) == []
    old.put("hold")
    with WriteProbe(c) as w:
        w.first_ack()
        request = aside(old.status, "/switchover", "POST", {"leader": old.name, "candidate": new.name}, BOUND)
        for m in (new, other):
            wait_until(lambda: m.sql(IDENTITY) and m.sql(PREPARED), BOUND, m.name + " is prepared")
        for query in (IDENTITY, PREPARED):
            new.sql("SELECT pg_terminate_backend(pid) FROM (%s) a" % query)
        old.remove("hold")
        request.join(BOUND)
        assert c.wait_leader(BOUND, but=old) is new
    assert w.overlaps() == [] and w.missing_on(new) == []
    for m in (new, other):
        wait_until(lambda: m.sql(IDENTITY) == [] and m.sql(PREPARED) == [], BOUND, m.name + " has released its walsender")
