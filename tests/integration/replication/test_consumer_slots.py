"""A slot that its consumer has made gets the guards of a declared one: a refusal before a planned change of leader, slot_lost after a loss, and
an error instead of a gap."""
import contextlib
import os
import re
import shlex
import signal
import subprocess
import threading

import pytest

from basics import servers
from basics.util import give_to_pg_user, pg_bin, wait_until
from members.cluster import Cluster
from members.incidents import BOUND, CALM, FastMember, Operator, connect, frozen, power_off, settings, stop
from members.logical_slots import PLACEHOLDER_ERROR, PLUGIN, consume, has_placeholder, recorded, slots, use_postgresql_17


@pytest.fixture
def cluster(work):
    made = []

    def start(n, keep=True, **dcs):
        section = settings({"wal_level": "logical", "max_replication_slots": 20, "hot_standby_feedback": "on",
                            "max_prepared_transactions": 2}, keep_logical_slots=keep)
        made.append(Cluster(work, n, member=FastMember, postgresql=section, **{**CALM, **dcs}))
        made[0].start().wait_followed(made[0].members[0], BOUND)
        made[0].members[0].sql("CREATE TABLE t(v int)")
        return made[0]
    yield start
    for c in made:
        c.stop()


@contextlib.contextmanager
def repeating(command):
    """Starts the command again whenever it ends, and yields the list of its output lines."""
    lines, ended, running = [], threading.Event(), []

    def run():
        while not ended.wait(0.05):
            running[:] = [subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)]
            lines.extend(running[0].stdout)
            running[0].wait()
    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    try:
        yield lines
    finally:
        ended.set()
        wait_until(lambda: [p.kill() for p in running] is None or not thread.is_alive(), BOUND, "the consumer ends")


def consumer(members, name, role="primary"):
    """Like Debezium, it creates its slot whenever that is missing."""
    dsn = "host=%s port=%s user=postgres dbname=postgres" % (",".join("127.0.0.1" for _ in members), ",".join(str(m.pg) for m in members))
    return repeating([pg_bin("pg_recvlogical"), "-d", dsn + " target_session_attrs=" + role, "-S", name, "-P", PLUGIN, "--create-slot",
                      "--if-not-exists", "--start", "--no-loop", "-s", "1", "-F", "1", "-f", "-"])


def values(lines):
    return {int(v) for line in list(lines) for v in re.findall(r"INSERT: v\[integer\]:(\d+)", line)}


def receives(lines, m, value):
    m.sql("INSERT INTO t VALUES (%d)" % value)
    wait_until(lambda: value in values(lines), BOUND, lambda: "the consumer has %d: %s" % (value, lines[-5:]))


def fails(lines):
    seen = len(lines)
    wait_until(lambda: any(PLACEHOLDER_ERROR.search(line) for line in lines[seen:]), BOUND, lambda: "the consumer gets an error: %s" % lines[-5:])


def create(m, name):
    m.sql("SELECT pg_create_logical_replication_slot('%s', '%s')" % (name, PLUGIN))


def lost(op):
    return sorted(c["fields"]["slot"] for c in op.status().get("conditions", []) if c["name"] == "slot_lost")


def refused(op, *args):
    r = op.run(*args)
    text = " ".join((r.stdout + r.stderr).decode().split())
    assert r.returncode == 1 and "--allow-slot-loss" in text, text
    return text


def test_a_planned_change_of_leader_is_refused_until_the_slot_is_declared(cluster):
    c = cluster(2)
    n0, n1 = c.members
    op, postmasters = Operator(c, None), [m.postmaster() for m in c.members]
    with consumer(c.members, "connector") as lines:
        op.finds("slot_not_permanent", n0, "slot connector", "slots.connector.database=postgres")
        receives(lines, n0, 1)
        assert "exist only on n0: connector" in refused(op, "restart", "--rolling", "--all", "--force")
        assert "slot connector: it is not declared" in refused(op, "switchover", "--scheduled", "2099-01-01T00:00+00:00", "--force")
        text = refused(op, "switchover", "--force")
        assert "n1 has no usable copy of logical slot connector" in text
        assert [m.postmaster() for m in c.members] == postmasters

        op.edit(*re.search(r"edit-config it (-s slots.connector.type=logical -s \S+ -s \S+)\. ", text).group(1).split())
        wait_until(lambda: n0.sql("CHECKPOINT") or c.store.json("members/n1").get("slot_copies") == {"connector": "ready"}, BOUND, "n1 has a copy", 1)
        c.wait_followed(n0, BOUND)
        receives(lines, n0, 2)
        op.ok("switchover", "--force")
        receives(lines, n1, 3)
        assert values(lines) == {1, 2, 3} and lost(op) == []


@pytest.mark.parametrize("how", ["switchover", "rolling_restart", "agent_stops", "power_cut"])
def test_a_consumer_that_creates_its_lost_slot_again_gets_an_error(cluster, how):
    c = cluster(2, ignore_slots=[{"name": "ignored"}])
    n0, n1 = c.members
    op = Operator(c, n1)
    with consumer(c.members, "connector") as lines:
        create(n0, "ignored")
        create(n0, "retired")
        wait_until(lambda: all(recorded(c, name) for name in ("connector", "ignored", "retired")), BOUND, "the slots are recorded")
        receives(lines, n0, 1)
        n0.sql("SELECT pg_drop_replication_slot('retired')")
        if how == "switchover":
            op.ok("switchover", "--force", "--allow-slot-loss")
        elif how == "rolling_restart":
            wait_until(lambda: not recorded(c, "retired"), BOUND, "a slot that was dropped on purpose is forgotten")
            said = op.ok("restart", "--rolling", "--all", "--force", "--allow-slot-loss")
            assert "The switchover loses these logical replication slots: connector, ignored." in " ".join(said.split())
        elif how == "agent_stops":
            stop(n0)
        else:
            wait_until(lambda: not recorded(c, "retired"), BOUND, "a slot that was dropped on purpose is forgotten")
            power_off(n0)
        c.wait_leader(BOUND, but=n0)
        n1.sql("INSERT INTO t VALUES (2)")
        fails(lines)
        wait_until(lambda: lost(op) == ["connector", "ignored"], BOUND, lambda: lost(op), 0.5)

        # The loss outlasts the agent, and the next change of leader.
        if how == "switchover":
            c.wait_followed(n1, BOUND)
            op.ok("switchover", "--force")
            wait_until(lambda: lost(op) == ["connector"] and not has_placeholder(n1, "connector"), BOUND, lambda: lost(op), 0.5)
            assert len(consume(n0, "ignored")) == 2, "the former leader has kept this slot, and it has no gap"
        elif how != "rolling_restart":
            stop(n1)
            n1.start()
        leader = c.wait_leader(BOUND)
        fails(lines)
        finding = op.finds("slot_lost", leader, "logical replication slot connector was lost in a change of leader", "pg_drop_replication_slot")
        assert values(lines) == {1}

    leader.sql(finding.advised("SELECT pg_drop_replication_slot('connector')"))
    with consumer(c.members, "connector") as lines:
        wait_until(lambda: slots(leader).get("connector") and "connector" not in lost(op), BOUND, "the consumer has a new slot", 0.5)
        receives(lines, leader, 3)


def test_without_keep_logical_slots_only_a_slot_that_was_read_holds_a_switchover(cluster):
    """Patroni's acceptance suite switches over beside unused slots of ignore_slots."""
    c = cluster(2, keep=False, ignore_slots=[{"name": "polled"}])
    n0, n1 = c.members
    create(n0, "polled")
    wait_until(lambda: recorded(c, "polled").get("unread"), BOUND, "the slot is recorded")
    assert n0.status("/switchover", "POST", {"leader": "n0"}, BOUND)[0] == 200
    Operator(c, n1).finds("slot_lost", n1, "slot polled was lost in a change of leader", "pg_drop_replication_slot")
    c.wait_followed(n1, BOUND)
    assert n1.status("/switchover", "POST", {"leader": "n1"}, BOUND)[0] == 200
    c.wait_followed(n0, BOUND)
    wait_until(lambda: "missing_on" not in recorded(c, "polled"), BOUND, "n0 still has the slot")
    n0.sql("INSERT INTO t VALUES (1)")
    assert len(consume(n0, "polled")) == 1
    wait_until(lambda: "unread" not in recorded(c, "polled"), BOUND, "the leader notices the consumer")
    code, text = n0.status("/switchover", "POST", {"leader": "n0"}, BOUND)
    assert code == 412 and "logical slot polled" in text, text


def test_a_two_phase_slot_delivers_a_transaction_that_is_prepared_during_a_switchover(cluster):
    if servers.major() < 14:
        pytest.skip("two_phase needs PostgreSQL 14")
    c = cluster(2)
    n0, n1 = c.members
    op = Operator(c, None)
    n0.sql("SELECT pg_create_logical_replication_slot('phases', '%s', false, true)" % PLUGIN)
    assert "logical slot phases" in refused(op, "switchover", "--force")
    op.edit("-s", "slots.phases={type: logical, database: postgres, plugin: %s}" % PLUGIN)
    wait_until(lambda: n0.sql("CHECKPOINT") or consume(n0, "phases") or c.store.json("members/n1").get("slot_copies") == {"phases": "ready"},
               BOUND, "n1 has a copy", 1)
    c.wait_followed(n0, BOUND)
    n0.sql("BEGIN; INSERT INTO t VALUES (1); PREPARE TRANSACTION 'p'")
    op.ok("switchover", "--force")
    assert len(consume(n1, "phases")) == 1, "only a two-phase slot has the row before its commit"
    n1.sql("COMMIT PREPARED 'p'")
    assert any("COMMIT PREPARED 'p'" in row for row, in n1.sql("SELECT data FROM pg_logical_slot_get_changes('phases', NULL, NULL)"))
    assert lost(op) == []


def test_a_failover_slot_that_is_not_synchronized_is_guarded_too(cluster, monkeypatch):
    use_postgresql_17(monkeypatch)
    c = cluster(2, keep=False)
    n0, n1 = c.members
    op = Operator(c, n1)
    n0.sql("SELECT pg_create_logical_replication_slot('connector', '%s', failover => true)" % PLUGIN)
    assert "PostgreSQL has not synchronized it" in refused(op, "switchover", "--force")
    power_off(n0)
    op.finds("slot_lost", n1, "slot connector was lost in a change of leader", "pg_drop_replication_slot")
    with consumer([n1], "connector") as lines:
        fails(lines)


def test_a_slot_that_is_created_again_before_its_placeholder_is_replaced(cluster):
    c = cluster(2)
    n0, n1 = c.members
    op = Operator(c, n1)
    create(n0, "connector")
    wait_until(lambda: recorded(c, "connector"), BOUND, "the slot is recorded")
    # Without a free slot, n1 cannot create the placeholder.
    op.edit("-s", "ignore_slots=[{type: physical}]")
    wait_until(lambda: "ignore_slots" in n1.status("/config")[1], BOUND, "n1 has the setting")
    n1.sql("SELECT pg_create_physical_replication_slot('filler' || i) FROM generate_series(1, 20 - (SELECT count(*) FROM pg_replication_slots)) i")
    op.ok("switchover", "--force", "--allow-slot-loss")
    op.finds("slot_lost", n1, "slot connector was lost", "new snapshot")
    with frozen(n1.helper("worker")):
        n1.sql("SELECT pg_drop_replication_slot('filler1')")
        create(n1, "connector")
    wait_until(lambda: has_placeholder(n1, "connector"), BOUND, "the agent replaces the new slot")
    assert lost(op) == ["connector"]


def test_a_slot_that_the_agent_drops_is_reported(cluster):
    c = cluster(1, keep=False)
    n0, = c.members
    op = Operator(c, n0)
    create(n0, "unused")
    op.finds("slot_lost", n0, "slot unused was lost when the agent dropped it", "keep_logical_slots")
    assert not n0.sql("SELECT 1 FROM pg_replication_slots"), "as with Patroni, nothing is left of a slot that no client has read"

    with contextlib.ExitStack() as stack:
        with frozen(n0.helper("worker")):
            lines = stack.enter_context(consumer([n0], "connector"))
            wait_until(lambda: n0.sql("SELECT 1 FROM pg_stat_replication WHERE state = 'streaming'"), BOUND, "the consumer streams")
        wait_until(lambda: recorded(c, "connector"), BOUND, "the slot is recorded")
        receives(lines, n0, 1)
    wait_until(lambda: has_placeholder(n0, "connector"), BOUND, "the inactive slot is replaced")
    with consumer([n0], "connector") as lines:
        fails(lines)
    assert lost(op) == ["connector", "unused"]
    n0.sql("SELECT pg_drop_replication_slot('connector')")
    wait_until(lambda: lost(op) == ["unused"], BOUND, lambda: lost(op), 0.5)


@pytest.mark.parametrize("wrong", ["database: postgres, plugin: pgoutput", "database: postgers, plugin: " + PLUGIN], ids=["plugin", "database"])
def test_a_slot_outlasts_a_wrong_declaration(cluster, wrong):
    c = cluster(1, keep=False)
    n0, = c.members
    op = Operator(c, n0)
    op.edit("-s", "ignore_slots=[{name: connector}]")
    wait_until(lambda: "ignore_slots" in n0.status("/config")[1], BOUND, "the member has read the setting")
    create(n0, "connector")
    wait_until(lambda: recorded(c, "connector"), BOUND, "the slot is recorded")
    n0.sql("INSERT INTO t VALUES (1)")
    op.edit("-s", "slots.connector={type: logical, %s}" % wrong, "-s", "ignore_slots=null", "-s", "slots.later.type=physical")
    wait_until(lambda: n0.sql("SELECT 1 FROM pg_replication_slots WHERE slot_name = 'later'"), BOUND, "the member has applied the change")
    op.finds("slot_not_permanent", n0, "slot connector", "database=postgres -s slots.connector.plugin=" + PLUGIN)
    assert consume(n0, "connector") and lost(op) == []


def test_a_declared_slot_outlasts_the_renaming_of_its_database(cluster):
    c = cluster(2)
    n0, n1 = c.members
    op = Operator(c, None)

    def has_copy():
        return n0.sql("CHECKPOINT") or c.store.json("members/n1").get("slot_copies") == {"feed": "ready"}
    n0.sql("CREATE DATABASE shop")
    op.edit("-s", "slots.feed={type: logical, database: shop, plugin: %s}" % PLUGIN)
    wait_until(has_copy, BOUND, "n1 has a copy", 1)
    position = "SELECT confirmed_flush_lsn FROM pg_replication_slots WHERE slot_name = 'feed'"
    before = n0.sql(position)

    n0.sql('ALTER DATABASE shop RENAME TO "on"')
    action = op.finds("slot_not_permanent", n0, "slot feed", "edit-config").hint
    assert "n1 has no usable copy of logical slot feed" in refused(op, "switchover", "--force")
    op.edit(*shlex.split(re.search(r"edit-config it (.*?)\. ", action).group(1)))
    wait_until(has_copy, BOUND, "n1 has a copy again", 1)
    assert n0.sql(position) == before and lost(op) == []


def test_short_lived_slots_cause_no_refusal_and_no_alarm(cluster):
    c = cluster(2)
    n0, n1 = c.members
    op, table_sync = Operator(c, n1), "pg_16391_sync_16386_7725239132527916084"
    op.edit("-s", "ignore_slots=[{name: %s}]" % table_sync)
    wait_until(lambda: "ignore_slots" in n0.status("/config")[1], BOUND, "n0 has the setting")
    with contextlib.closing(connect(n0)) as session:
        session.cursor().execute("SELECT pg_create_logical_replication_slot('temporary', '%s', true)" % PLUGIN)
        create(n0, table_sync)
        create(n0, "retired")
        wait_until(lambda: recorded(c, "retired"), BOUND, "the slot is recorded")
        with frozen(n0.helper("worker")):
            n0.sql("SELECT pg_drop_replication_slot('retired')")
            os.kill(n0.helper("worker"), signal.SIGKILL)
        wait_until(lambda: not recorded(c, "retired"), BOUND, "the next worker forgets a slot that was dropped on purpose")
        c.wait_followed(n0, BOUND)
        assert set(slots(n0)) == {"temporary", table_sync}
        op.ok("switchover", "--force")
    create(n1, "later")
    wait_until(lambda: recorded(c, "later"), BOUND, "the new leader has written its records")
    assert list(c.store.json("status")["logical_slots"]) == ["later"] and lost(op) == []


def test_the_physical_slot_of_another_client_is_reported_until_it_exists_again(cluster, work):
    c = cluster(2, ignore_slots=[{"name": "barman"}], slots={"declared": {"type": "physical"}})
    n0, n1 = c.members
    op = Operator(c, n1)

    def receivewal(m, *options):
        return [pg_bin("pg_receivewal"), "-h", "127.0.0.1", "-p", str(m.pg), "-U", "replicator", "-S", "barman", *options]
    subprocess.run(receivewal(n0, "--create-slot"), check=True, timeout=BOUND)
    os.mkdir(work + "/wal")
    with repeating(receivewal(n0, "-n", "--synchronous", "-D", work + "/wal")):
        wait_until(lambda: recorded(c, "barman"), BOUND, "the slot is recorded")
        op.ok("switchover", "--force")
    op.finds("slot_lost", n1, "physical replication slot barman was lost in a change of leader", "type physical")
    assert lost(op) == ["barman"]
    assert b"does not exist" in subprocess.run(receivewal(n1, "-n", "-D", work + "/wal"), stderr=subprocess.PIPE, timeout=BOUND).stderr
    subprocess.run(receivewal(n1, "--create-slot"), check=True, timeout=BOUND)
    op.gone("slot_lost")


@pytest.mark.parametrize("how", ["reinit", "dropped"])
def test_a_consumer_that_reads_from_a_standby(cluster, monkeypatch, how):
    use_postgresql_17(monkeypatch)
    c = cluster(2, keep=how == "reinit")
    n0, n1 = c.members
    op = Operator(c, n0)

    def listed():
        # A standby can create a slot only when the primary has logged its running transactions.
        n0.sql("SELECT pg_log_standby_snapshot()")
        return recorded(c, "@").get("n1")
    with consumer([n1], "reader", "standby") as lines:
        wait_until(listed, BOUND, "the leader stores the slot's name", 0.5)
        receives(lines, n0, 1)
    if how == "reinit":
        n0.sql("INSERT INTO t VALUES (2)")
        stop(n1)
        n1.start()
        c.wait_followed(n0, BOUND)
        with consumer([n1], "reader", "standby") as lines:
            wait_until(lambda: 2 in values(lines), BOUND, "the slot has outlasted its connection and the agent")
        op.ok("reinit", "it", "n1", "--force", "--wait")
    wait_until(lambda: has_placeholder(n1, "reader"), BOUND, "the placeholder")
    with consumer([n1], "reader", "standby") as lines:
        fails(lines)
    finding = op.finds("slot_lost", n1, "slot reader was lost on this member", "on n1")
    n1.sql(finding.advised("SELECT pg_drop_replication_slot('reader')"))
    op.gone("slot_lost")
    wait_until(lambda: not listed(), BOUND, "the slot is forgotten", 0.5)


def test_a_promoted_standby_cluster_reports_the_physical_slots_of_others(cluster, work):
    c = cluster(2, ignore_slots=[{"name": "barman"}])
    n0, n1 = c.members
    os.mkdir(work + "/site")
    give_to_pg_user(work + "/site")
    site = Cluster(work + "/site", 1, member=FastMember, standby_cluster={"host": "127.0.0.1", "port": n0.pg}, **CALM,
                   postgresql=settings({"wal_level": "logical", "max_replication_slots": 20, "max_prepared_transactions": 2}))
    n0.sql("SELECT pg_create_physical_replication_slot('barman')")
    os.mkdir(work + "/wal")
    with contextlib.ExitStack() as stack:
        stack.callback(site.stop)
        site.members[0].start()
        with repeating([pg_bin("pg_receivewal"), "-h", "127.0.0.1", "-p", str(n0.pg), "-U", "replicator", "-S", "barman", "-D", work + "/wal"]):
            wait_until(lambda: recorded(site, "barman"), BOUND, "the standby cluster knows the slot")
        op = Operator(site, site.members[0])
        op.ok("promote-cluster", "--force")
        op.finds("slot_lost", site.members[0], "physical replication slot barman was lost in the promotion", "type physical")
        assert lost(op) == ["barman"], "the slots of the other cluster's members are no loss"
        op.edit("-s", "ignore_slots=[{name: barman}]")
        wait_until(lambda: "ignore_slots" in site.members[0].status("/config")[1], BOUND, "the agent has the setting")
        site.members[0].sql("SELECT pg_create_physical_replication_slot('barman')")
        op.gone("slot_lost")
