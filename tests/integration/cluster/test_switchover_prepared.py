"""What members prepare for a switchover, and what they postpone during it. The time that this saves is measured in tests/bench."""
import json

from members.cluster import WriteProbe
from members.incidents import BOUND, FastMember, aside, edit_file, start
from basics.util import wait_until

PREPARED = "SELECT pid FROM pg_stat_activity WHERE application_name = 'Patroni heartbeat'"
IDENTITY = "SELECT pid FROM pg_stat_activity WHERE application_name = 'Patroni replication'"


class Held(FastMember):
    def __init__(self, cluster, name):
        super().__init__(cluster, name)
        edit_file(self, "  basebackup:\n", "  before_stop: sh -c 'while [ -e %s/hold ]; do sleep 0.05; done'\n  basebackup:\n" % self.dir)


def test_a_switchover_survives_the_loss_of_prepared_connections(make):
    c, _ = start(make, 3, member=Held)
    old = c.leader()
    new, other = c.others(old)
    assert new.sql(IDENTITY) == []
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
        wait_until(lambda: m.sql(IDENTITY) == [], BOUND, m.name + " has released its walsender")


def test_postponed_work_is_done_although_the_promotion_lasts(make):
    """The next regular HA cycle would come too late."""
    c, _ = start(make, 3, ttl=6 * BOUND, loop_wait=3 * BOUND)
    old = c.leader()
    new, other = c.others(old)
    new.put("hold")
    new.put("pre_promote", "while [ -e %s/hold ]; do sleep 0.05; done" % new.dir)
    request = aside(old.status, "/switchover", "POST", {"leader": old.name, "candidate": new.name}, BOUND)

    def published(m, field):
        return json.loads(c.store.get("members/" + m.name)).get(field)
    wait_until(lambda: "port=%d" % new.pg in other.sql("SHOW primary_conninfo")[0][0], BOUND, other.name + " follows the new leader")
    wait_until(lambda: published(old, "role") != "primary", BOUND, old.name + " has published its demotion")
    wait_until(lambda: published(new, "switchover_seen") is False, BOUND, new.name + " has published the end of the request")
    assert c.leader() is new and not new.is_primary()
    new.remove("hold")
    request.join(BOUND)
    c.wait_followed(c.wait_leader(BOUND, but=old), BOUND)
