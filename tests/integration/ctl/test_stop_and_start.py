"""pgregentctl stop and start on real servers: one member, the whole cluster, reboots, and what is refused meanwhile."""
import json
import re

import pytest

from members.cluster import WriteProbe
from members.incidents import BOUND, Operator, start
from basics.util import wait_until


def refused(op, words, text, status=1):
    r = op.run(*words.split())
    assert r.returncode == status and text in r.stderr.decode(), (r.stdout, r.stderr)


def power_off(m):
    m.kill_all()
    m.proc.wait(BOUND)


def reboot(op, *members):
    for m in members:
        power_off(m)
    for m in members:
        m.start()
    for m in members:
        op.reads("the stop after a reboot", r"Decision: .*was stopped by pgregentctl stop", args=[m.name])
        assert m.try_sql("SELECT 1") is None


def synchronous(leader):
    return leader.sql("SELECT application_name FROM pg_stat_replication WHERE sync_state = 'sync'")


@pytest.mark.etcd3
def test_stop_with_synchronous_replication(make):
    c, op = start(make, 3, synchronous_mode=True, synchronous_mode_strict=True)
    leader = c.leader()
    name = wait_until(lambda: synchronous(leader), BOUND, "a synchronous standby")[0][0]
    standby, other = sorted(c.others(leader), key=lambda m: m.name != name)
    c.wait_listed(leader, lambda row: row["state"] == "streaming" or row["role"] == "leader")
    refused(op, f"stop it {leader.name} --force", "switchover it` first")
    refused(op, "stop it n9 --force", "n9 is not a member")
    refused(op, f"stop it {name} --timeout soon", "is not a number of seconds", 2)
    refused(op, f"stop it {name} {other.name} --force", "all commits would wait")
    op.ok("pause", "--wait")
    refused(op, f"stop it {name} --force", "maintenance mode")
    assert leader.status("/config", "PATCH", {"stopped_cluster": {}})[0] == 409
    op.ok("resume", "--wait")
    c.store.put("members/old", json.dumps({"conn_url": "postgres://127.0.0.1:%d/postgres" % other.pg, "state": "stopped", "role": "replica"}))
    wait_until(lambda: "old" in op.ok("list"), BOUND, "the member of Patroni is listed")
    refused(op, "stop it --force", "old, or the agent that reports on it, runs Patroni")
    c.store.delete("members/old")
    assert not [key for key in c.store.json("config") if key.startswith("stopped")]

    assert f"Success: PostgreSQL is stopped on {name}" in op.ok("stop", "it", name, "--force")
    assert standby.try_sql("SELECT 1") is None and synchronous(leader) == [(other.name,)]
    leader.sql("CREATE TABLE meanwhile AS SELECT 1")
    reboot(op, standby)
    assert leader.sql(f"SELECT active FROM pg_replication_slots WHERE slot_name = '{name}'") == [(False,)]
    for words in (f"restart it {name} --force", f"reinit it {name} --force", f"switchover --candidate {name} --force"):
        refused(op, words, f"{name} was stopped by pgregentctl stop")
    assert "Success" in op.finds("member_stopped", standby, "was stopped by pgregentctl stop", "start").run(f"pgregentctl start it {name}")
    wait_until(lambda: standby.try_sql("SELECT * FROM meanwhile") == [(1,)], BOUND, "the member has caught up")
    assert "stopped_members" not in c.store.json("config") and c.leader() is leader
    op.gone("member_stopped")

    # Synchronous replication is in effect again after a stop of the whole cluster.
    op.ok("stop", "--force")
    reboot(op, leader)
    assert f"{leader.name} is the leader" in op.ok("start")
    leader.sql("INSERT INTO meanwhile VALUES (2)")
    assert synchronous(leader)


def test_stop_of_the_whole_cluster(make):
    c, _ = start(make, 3, ttl=10, loop_wait=2, retry_timeout=3)
    leader, op = c.leader(), Operator(c, None)
    leader.sql("CREATE UNLOGGED TABLE unlogged AS SELECT 1")
    with WriteProbe(c) as probe:
        probe.first_ack()
        assert "Success: PostgreSQL is stopped on n0, n1, n2" in op.ok("stop", "--force")
    assert c.store.get("leader") is None and not c.store.json("history")
    assert "Success" in op.ok("stop") and c.store.json("config")["stopped_cluster"]["leader"] == leader.name
    reboot(op, *c.members)
    op.finds("cluster_stopped", None, "was stopped by pgregentctl stop", "pgregentctl start it")
    assert re.search(r"^Writes: +no: the cluster was stopped", op.last, re.M) and "no_leader" not in op.last, op.last
    refused(op, "restart it --force", "the cluster was stopped")
    refused(op, "start it n1", "one by one")
    failover = op.run("failover", "--candidate", c.others(leader)[0].name, "--force")
    assert b"Success" not in failover.stdout and not c.store.json("failover")
    assert f"{leader.name} is the leader" in op.ok("start")
    assert leader.is_primary() and not probe.missing_on(leader)
    assert leader.sql("SELECT * FROM unlogged") == [(1,)] and not c.store.json("history")
    op.gone("cluster_stopped")

    # The replication is asynchronous, so only the order of the stop gives the replicas the last commits.
    leader.sql("CREATE TABLE last AS SELECT generate_series(1, 100000)", timeout=BOUND)
    op.ok("stop", "--force")
    power_off(leader)
    refused(op, "start", "--without-leader")
    assert f"Before the stop the leader was {leader.name}" in op.ok("start", "--without-leader")
    successor = c.wait_leader(BOUND, but=leader)
    assert successor.sql("SELECT count(*) FROM last") == [(100000,)]

    # The members remember the stop if the DCS loses the dynamic configuration.
    config = c.store.json("config")
    op.ok("stop", "--force")
    c.store.delete("config")
    reboot(op, successor)
    assert f"{successor.name} is the leader" in op.ok("start")
    assert c.store.json("config") == config
