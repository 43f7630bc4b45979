"""Switchovers and restarts that clients of the poolers do not notice, with Debian's PgBouncer and with the newest one."""
import json
import os
import signal
import threading

import psycopg2
import pytest

from features import poolers
from members.ctl_rig import Ctl
from features.poolers import BOUND, Load, ask, ask_once, connect, switch_over, wait_settled
from basics.util import wait_until


@pytest.fixture(params=["debian", "newest"])
def section(request):
    if request.param == "debian":
        return {"drain_timeout": 20}
    assert os.path.exists(poolers.NEWEST), "make integration-debs-full unpacks the newest PgBouncer"
    return {"drain_timeout": 20, "program": poolers.NEWEST}


@pytest.fixture
def build(work):
    clusters = []

    def of(**kw):
        clusters.append(poolers.new_cluster(work, **kw))
        return poolers.started(clusters[-1])
    yield of
    for cluster in clusters:
        cluster.stop()


def test_pooler_clients_notice_no_planned_change(build, section):
    cluster = build(section=section)
    ports = [m.write_port for m in cluster.members]
    with Load(ports) as writers, Load([m.read_port for m in cluster.members], 6, 10, sql="SELECT %s") as readers:
        for _ in range(2):
            code, text = switch_over(cluster)
            assert code == 200, text
            writers.wait_more()
        leader = wait_settled(cluster)
        for member in (leader, cluster.others(leader)[0]):
            assert member.post_when_free("/restart") == (200, "restarted successfully")
            writers.wait_more()
            readers.wait_more()
    assert not writers.errors() and not readers.errors()
    assert writers.lost_and_repeated(leader) == ([], [])
    for m in cluster.members:
        assert [e["fields"]["member"] for e in m.events("pooler_moved") if e["fields"]["pool"] == "write"] == ["n0", "n1", "n2"]
        assert len([e for e in m.events("pooler_resumed") if e["fields"]["pool"] == "write"]) == 3
        assert not m.events("pooler_pause_expired") and not m.events("pooler_not_paused")


def test_pooler_long_transaction_refuses_or_is_terminated(build):
    cluster = build(n=2, section={"drain_timeout": 3}, synchronous_mode=True)
    leader, replica = cluster.members
    wait_until(lambda: json.loads(cluster.store.get("sync") or "{}").get("sync_standby") == replica.name, BOUND, "a synchronous standby")
    ctl, postmaster = Ctl(cluster), leader.postmaster()
    report = connect(replica.write_port, application_name="monthly report")
    pid = ask(report, "BEGIN; INSERT INTO written VALUES (-1); SELECT pg_backend_pid()")[0][0]
    named = "pid %d, user app, database postgres, application monthly report, idle in transaction" % pid
    with Load([leader.write_port, replica.write_port]) as load:
        code, text = replica.status("/switchover", "POST", {"leader": leader.name, "candidate": replica.name}, BOUND)
        assert code == 412 and named in text and "terminate_transactions" in text, text
        load.wait_more()
        for command in (("switchover", "--candidate", replica.name), ("restart", "it", leader.name)):
            result = ctl.run(*command, "--force")
            assert named in result.stdout.decode() and "--terminate-transactions" in result.stdout.decode(), result
            load.wait_more()
        assert leader.postmaster() == postmaster and leader.is_primary() and leader.status("/primary")[0] == 200
        assert ask(report, "SELECT pg_backend_pid()") == [(pid,)]
        assert [named in e["message"] for e in leader.events("switchover_refused")] == [True, True]
        assert "Successfully switched over" in ctl.ok("switchover", "--candidate", replica.name, "--force", "--terminate-transactions")
        load.wait_more()
        with pytest.raises(psycopg2.Error):
            ask(report, "COMMIT")
        assert named in leader.events("transactions_terminated")[0]["message"]
        wait_settled(cluster)
        ask(second := connect(leader.write_port), "BEGIN; INSERT INTO written VALUES (-2)")
        assert "Success" in ctl.ok("restart", "it", replica.name, "--force", "--terminate-transactions")
        load.wait_more()
        second.close()
    assert not load.errors()
    assert load.lost_and_repeated(replica) == ([], []) and replica.sql("SELECT count(*) FROM written WHERE id < 0") == [(0,)]


def test_pooler_waits_for_a_short_transaction_and_survives_the_leaders_agent(build):
    cluster = build(section={"drain_timeout": 60})
    old, new, third = cluster.members
    short = connect(third.write_port)
    ask(short, "BEGIN; INSERT INTO written VALUES (-1)")
    responses = []
    request = threading.Thread(target=lambda: responses.append(switch_over(cluster, new)))
    request.start()
    wait_until(lambda: all(m.pool().get("state") == "paused" for m in cluster.members), BOUND, "all write ports pause")
    assert old.is_primary()
    ask(short, "COMMIT")
    request.join()
    assert responses[0][0] == 200, responses
    assert ask(short, "SELECT id, inet_server_port() FROM written") == [(-1, new.pg)]
    wait_settled(cluster)
    with Load([old.write_port, third.write_port]) as load:
        new.proc.signal(signal.SIGTERM)
        assert new.proc.wait(BOUND) == 0 and new.pgbouncer() is None and new.pgbouncer("read") is None
        load.wait_more()
    assert not load.errors()


def test_pooler_read_port_follows_the_replicas(build):
    cluster = build()
    leader, first, second = cluster.members

    def server_of(member):
        try:
            return ask_once(member.read_port, "SELECT inet_server_port()")[0][0]
        except psycopg2.Error:
            return None

    def wait_for(*servers):
        ports = [m.pg for m in servers]
        wait_until(lambda: [server_of(m) for m in cluster.members[:len(ports)]] == ports, BOUND, lambda: [m.pool("read") for m in cluster.members])
    wait_until(lambda: server_of(leader) in (first.pg, second.pg) and (server_of(first), server_of(second)) == (first.pg, second.pg), BOUND)
    with open(first.yml) as f:
        text = f.read()
    with open(first.yml, "w") as f:
        f.write(text.replace("tags: {}", "tags: {noloadbalance: true}"))
    first.reload()
    wait_for(second, second, second)
    second.kill_all()
    wait_for(leader, leader)
    second.start()
    wait_for(second, second, second)


def test_pooler_read_port_avoids_a_replica_that_refuses_its_login(build):
    cluster = build(n=2)
    leader, replica = cluster.members
    wait_until(lambda: replica.leads_to("read") == replica.name, BOUND)
    hba = replica.dir + "/data/pg_hba.conf"
    with open(hba) as f:
        before = f.read()

    def set_hba(text):
        with open(hba, "w") as f:
            f.write(text)
        replica.sql("SELECT pg_reload_conf()")

    def refused():
        replica.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'pgregent_pooler'")
        return replica.condition("pooler_login_refused")
    set_hba("host all pgregent_pooler all reject\n" + before)
    assert "PostgreSQL on %s refuses" % replica.name in wait_until(refused, BOUND)["message"]
    wait_until(lambda: replica.leads_to("read") == leader.name, BOUND)
    assert ask_once(replica.read_port, "SELECT inet_server_port()") == [(leader.pg,)]
    set_hba(before)
    wait_until(lambda: replica.leads_to("read") == replica.name and not replica.condition("pooler_login_refused"), BOUND)


def test_pooler_read_port_avoids_an_old_replica_without_a_leader(build):
    cluster = build(section={"read_max_lag": "1MB"})
    leader, fresh, old = cluster.members
    old.sql("SELECT pg_wal_replay_pause()")
    leader.sql("SELECT pg_logical_emit_message(true, 'it', repeat('x', 4000000))")

    def server():
        return ask_once(old.read_port, "SELECT inet_server_port()")[0][0]
    wait_until(lambda: server() == fresh.pg, BOUND, "the read port leaves the replica that lags")
    assert leader.status("/restart", "POST", {}, 60)[0] == 200
    assert server() == fresh.pg
    # PostgreSQL starts no new walreceiver while replay is paused, so only the other replica streams again.
    wait_until(lambda: leader.sql("SELECT 1 FROM pg_stat_replication WHERE state = 'streaming' AND application_name = '%s'" % fresh.name),
               BOUND, "the other replica streams")
    cluster.wait_listed(leader, lambda row: row["name"] != fresh.name or row["state"] == "streaming")
    assert leader.status("/switchover", "POST", {"leader": leader.name, "candidate": fresh.name}, 60)[0] == 200
    assert server() != old.pg


@pytest.mark.parametrize("section", [{}, {"program": poolers.NEWEST}], ids=["debian", "newest"])
def test_pooler_does_not_wait_for_sessions(build, section):
    cluster = build(n=2, section={**section, "parameters": {"pool_mode": "session"}, "drain_timeout": 60})
    old, new = cluster.members
    # The next client of a server connection inherits nothing, and the server still notices a lost pooler.
    changes = "SET search_path = ''; CREATE TEMP TABLE left_over (); PREPARE p AS SELECT; SELECT pg_advisory_lock(1)"
    ((pid,),) = ask_once(new.write_port, changes + "; SELECT pg_backend_pid()")
    state = ("SELECT pg_backend_pid(), current_schema(), to_regclass('left_over'), (SELECT count(*) FROM pg_prepared_statements),"
             " (SELECT count(*) FROM pg_locks WHERE locktype = 'advisory'), current_setting('tcp_keepalives_idle')")
    wait_until(lambda: ask_once(new.write_port, state) == [(pid, "public", None, 0, 0, "2")], 30, lambda: ask_once(new.write_port, state))
    session = connect(new.write_port)
    ask(session, "BEGIN; SET application_name = 'kept'")
    assert switch_over(cluster)[0] == 200
    with pytest.raises(psycopg2.Error):
        ask(session, "SELECT 1")
    assert ask_once(old.write_port, "SELECT inet_server_port()") == [(new.pg,)]
