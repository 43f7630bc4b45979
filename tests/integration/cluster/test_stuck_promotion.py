"""A promotion that does not finish, because restore_command blocks as on a dead network mount."""
import concurrent.futures
import json
import os
import signal

import pytest

from failures.blocking_archive import ArchiveMember
from members.cluster import Cluster
from basics.util import give_to_pg_user, wait_until


class EndCommandMember(ArchiveMember):
    """PostgreSQL runs this command when it has already begun the new timeline."""
    setting, command = "recovery_end_command", "while [ -e {block} ]; do sleep 0.1; done"


class BusyArchiveMember(ArchiveMember):
    """While the file `block` exists, its restore_command computes for 0.1 s, and adds a line to that file."""
    command = "[ -e {block} ] && echo %f >>{block} && timeout 0.1 sh -c 'while :; do :; done'; exit 1"


def lose_the_leader(c):
    """n1 takes the leader key and cannot finish its promotion."""
    c.start()
    n0, n1, n2 = c.members
    c.wait_followed(n0)
    if "synchronous_mode" in c.dcs:
        wait_until(lambda: (c.store.json("sync") or {}).get("sync_standby") == "n1,n2", 30, "/sync names both replicas")
    n0.sql("CREATE TABLE t AS SELECT 1 AS v")
    for m in (n1, n2):
        wait_until(lambda: m.try_sql("SELECT v FROM t") == [(1,)], 20, m.name + " has the row")
    open(n1.block, "w").close()
    n0.kill_all()
    c.store.delete("leader")
    wait_until(lambda: "task promote begins" in n1.proc.text(), 40, "n1 begins its promotion")
    return n1, n2


def problem_of(m):
    code, text = m.status("/cluster")
    return next((r.get("problem", "") for r in json.loads(text)["members"] if r["name"] == m.name), "") if code == 200 else ""


@pytest.mark.parametrize("dcs", [{}, {"synchronous_mode": True, "synchronous_node_count": 2}], ids=["async", "sync"])
@pytest.mark.parametrize("member", [ArchiveMember, EndCommandMember], ids=["restore_command", "recovery_end_command"])
def test_a_stuck_promotion_gives_way(work, member, dcs):
    c = Cluster(work, member=member, **dcs)
    try:
        n1, n2 = lose_the_leader(c)
        assert c.wait_leader(60) is n2
        assert n2.sql("SELECT v FROM t") == [(1,)]
        assert "could not finish the promotion" in n1.proc.text()
        os.remove(n1.block)
        wait_until(n1.streams_from_somebody, 40, "n1 streams")
    finally:
        c.stop()


def test_a_promotion_with_many_prepared_transactions_is_not_abandoned(work):
    """PostgreSQL fetches the timeline history once for each of them, and replays no WAL meanwhile."""
    c = Cluster(work, member=BusyArchiveMember, postgresql={"parameters": {"max_prepared_transactions": 150}})
    try:
        c.start()
        n0, n1, n2 = c.members
        c.wait_followed(n0)
        assert n0.status("/switchover", "POST", {"leader": "n0", "candidate": "n2"}, 60)[0] == 200
        c.wait_followed(n2)
        n2.sql("CREATE TABLE t (v int)")
        for i in range(150):
            n2.sql("BEGIN; INSERT INTO t VALUES (1); PREPARE TRANSACTION 'p%d'" % i)
        n2.sql("INSERT INTO t VALUES (2)")
        for m in (n0, n1):
            wait_until(lambda: m.try_sql("SELECT v FROM t") == [(2,)], 20, m.name + " has the row")
        open(n1.block, "w").close()
        give_to_pg_user(n1.block)
        n2.kill_all()
        c.store.delete("leader")
        assert c.wait_leader(90, but=n2) is n1 and "could not finish the promotion" not in n1.proc.text()
        with open(n1.block) as f:
            assert f.read().count("00000002.history") >= 150
        assert n1.sql("SELECT count(*) FROM pg_prepared_xacts") == [(150,)]
    finally:
        c.stop()


def test_a_stuck_promotion_is_listed_and_obeys_a_failover(work):
    c = Cluster(work, member=ArchiveMember, ttl=120)
    try:
        n1, n2 = lose_the_leader(c)
        wait_until(lambda: problem_of(n1).startswith("promotion in progress since 2"), 30, "the member list shows the promotion")
        code, text = n1.status("/failover", "POST", {"candidate": "n2"}, 60)
        assert code in (200, 503), text  # 503: a busy machine needs longer than the request waits
        assert c.wait_leader(30) is n2
        assert "manual failover: demoting myself" in n1.proc.text()
    finally:
        c.stop()


def test_a_restart_in_a_stuck_promotion_begins_a_new_timeline(work):
    c = Cluster(work, member=ArchiveMember, ttl=120)
    try:
        n1, n2 = lose_the_leader(c)
        wait_until(lambda: problem_of(n1).startswith("promotion in progress since 2"), 30, "the promotion is stuck")
        old = n1.postmaster()
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            pool.submit(n1.status, "/restart", "POST", {}, 60)
            wait_until(lambda: n1.postmaster() not in (None, old), 40, "PostgreSQL starts again")
            os.remove(n1.block)
        assert c.wait_leader(60) is n1
        assert n1.sql("SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8)") != [("00000001",)]
        n1.sql("INSERT INTO t VALUES (2)")
        wait_until(lambda: n2.try_sql("SELECT count(*) FROM t") == [(2,)], 60, "n2 follows")
    finally:
        c.stop()


def test_maintenance_mode_keeps_the_key_of_a_promotion(work):
    """The promotion may still succeed, and without the leader key it would make a second primary."""
    c = Cluster(work, member=ArchiveMember, ttl=120)
    try:
        n1, n2 = lose_the_leader(c)
        assert n1.status("/config", "PATCH", {"pause": True})[0] == 200
        wait_until(lambda: "PAUSE: " in n1.proc.text(), 30, "n1 is in maintenance mode")
        os.kill(n1.helper("worker"), signal.SIGKILL)  # The next worker has no task that waits for the promotion.
        wait_until(lambda: "rule=E1" in n1.proc.text() or "rule=E2" in n1.proc.text(), 60, "n1 decides about its leader key")
        assert c.store.get("leader") == "n1" and "rule=E2" not in n1.proc.text()
        os.remove(n1.block)
        assert c.wait_leader(60) is n1 and not n2.is_primary()
    finally:
        c.stop()


def test_a_promotion_that_loses_its_key_is_stopped_in_maintenance_mode(work):
    c = Cluster(work, member=ArchiveMember, ttl=120)
    try:
        n1, n2 = lose_the_leader(c)
        assert n1.status("/config", "PATCH", {"pause": True})[0] == 200
        wait_until(lambda: "PAUSE: " in n1.proc.text(), 30, "n1 is in maintenance mode")
        os.kill(n1.helper("worker"), signal.SIGKILL)  # The next worker has no task that waits for the promotion.
        wait_until(lambda: "rule=E1" in n1.proc.text(), 60, "n1 waits for its promotion")
        c.store.put("leader", "n2")
        wait_until(lambda: "the lease has ended before the promotion finished" in n1.proc.text(), 60, "n1 stops PostgreSQL")
        os.remove(n1.block)
        wait_until(lambda: n1.try_sql("SELECT pg_is_in_recovery()") == [(True,)], 60, "n1 runs as a standby again")
        assert not os.path.exists(os.path.join(n1.dir, "data", "pg_wal", "00000002.history"))
    finally:
        c.stop()
