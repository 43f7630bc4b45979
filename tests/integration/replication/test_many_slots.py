"""Thousands of replication slots, and odd names: each costs only itself, and no slot is dropped on incomplete evidence."""
import json
import re
import subprocess

import psycopg2
import pytest

from basics.util import pg_bin, wait_until
from members.cluster import Cluster
from members.incidents import BOUND, CALM, FastMember, Operator, frozen, settings
from members.logical_slots import PLUGIN, slots

LIMIT = 2560
QUOTED = 'a "b", \n\\c\''


@pytest.fixture
def cluster(work):
    made = []

    def start(n, parameters, **dcs):
        made.append(Cluster(work, n, member=FastMember, postgresql=settings({"wal_level": "logical", **parameters}), **{**CALM, **dcs}))
        return made[0]
    yield start
    for c in made:
        c.stop()


def names(m):
    return {name for name, in m.try_sql("SELECT slot_name FROM pg_replication_slots") or []}


def create_physical(m, prefix, count):
    m.sql("SELECT count(pg_create_physical_replication_slot('%s' || i)) FROM generate_series(1, %d) i" % (prefix, count))


def patch(m, **changes):
    code, text = m.status("/config", "PATCH", changes, 60)
    assert code == 200, text


def sync_standby(m):
    return [name for name, in m.sql("SELECT application_name FROM pg_stat_replication WHERE sync_state = 'sync'")]


def test_a_lost_synchronous_standby_is_replaced_beside_300_slots(cluster):
    c = cluster(3, {"max_replication_slots": 310}, synchronous_mode=True, ignore_slots=[{"type": "logical"}]).start()
    n0 = c.members[0]
    n0.sql("SELECT count(pg_create_logical_replication_slot('s' || i, '%s')) FROM generate_series(1, 300) i" % PLUGIN)
    lost, = wait_until(lambda: sync_standby(n0), BOUND, "a synchronous standby")
    next(m for m in c.members if m.name == lost).kill_all()
    wait_until(lambda: sync_standby(n0) not in ([], [lost]), 60, "the other replica is synchronous")
    n0.sql("CREATE TABLE t()")
    assert len(names(n0)) == 302
    assert set(c.store.json("status")["slots"]) == {"n0", "n1", "n2"}, "no standby has a copy of the others"


@pytest.mark.alone
def test_2000_permanent_slots(cluster):
    """The names are so long that the LSNs of all slots would not fit into POST /failsafe. The test runs alone, because on a busy
    machine a leader with sanitizers creates only a few slots a second."""
    wanted = {"permanent_slot_of_the_tenant_with_the_number_%04d" % i: {"type": "physical"} for i in range(2000)}
    c = cluster(2, {"max_replication_slots": 2010}, failsafe_mode=True, ttl=20, retry_timeout=5).start()
    n0, n1 = c.members
    patch(n0, slots=wanted)
    wait_until(lambda: names(n0) == {"n1", *wanted} and names(n1) == {"n0", *wanted}, BOUND, "both members have all slots", 1)

    def advance_and_follow():
        n0.sql("SELECT pg_logical_emit_message(true, 'a', 'b'); SELECT txid_current(); CHECKPOINT")
        (lsn,), = n0.sql("SELECT pg_current_wal_flush_lsn()")
        n0.sql("SELECT count(pg_replication_slot_advance(slot_name, '%s')) FROM pg_replication_slots WHERE slot_name <> 'n1'" % lsn)
        wait_until(lambda: n1.sql("SELECT count(*) FROM pg_replication_slots WHERE slot_name <> 'n0' AND restart_lsn >= '%s'" % lsn) == [(2000,)],
                   BOUND, "all copies have advanced", 1)
    advance_and_follow()
    code, metrics = n0.status("/metrics", timeout=30)
    assert code == 200 and metrics.count("pgregent_slot_retained_wal_bytes{") == 2001

    patch(n0, slots={name: None for name in list(wanted)[:2]})
    wait_until(lambda: len(names(n0)) == len(names(n1)) == 1999, BOUND, "two slots are dropped", 1)
    assert re.search(r"_0000: it is not configured for this member slots=2001 slots_age_ms=\d+ members=2 config_version=\d+", n0.proc.text())
    patch(n0, slots=wanted)
    wait_until(lambda: len(names(n0)) == len(names(n1)) == 2001 and len(c.store.json("failsafe")) == 2, BOUND, "they are back", 1)

    postmaster = n0.postmaster()
    c.store.stop()
    wait_until(lambda: json.loads(n1.status()[1] or "{}").get("failsafe_mode_is_active"), BOUND, "n1 acknowledges the primary")
    advance_and_follow()
    assert n0.is_primary() and n0.postmaster() == postmaster


def test_2000_logical_slots_are_created(cluster):
    wanted = {"s%d" % i: {"database": "postgres", "plugin": PLUGIN} for i in range(2000)}
    n0, = cluster(1, {"max_replication_slots": 2010}).start().members
    patch(n0, slots=wanted)
    wait_until(lambda: n0.sql("SELECT count(confirmed_flush_lsn) FROM pg_replication_slots", 30) == [(2000,)], BOUND,
               lambda: "all slots, not %d" % len(names(n0)), 2)


def test_slots_beyond_the_limit_are_left_alone(cluster):
    """The foreign slots sort before those of the agent, and are created before them."""
    c = cluster(2, {"max_replication_slots": LIMIT + 60}, ignore_slots=[{"type": "physical"}])
    n0, n1 = c.members
    n0.start()
    wait_until(lambda: n0.is_primary() and c.store.get("initialize"), BOUND, "n0 leads")
    op = Operator(c, n0)
    create_physical(n0, "a", LIMIT + 40)
    op.finds("limit_exceeded", n0, "there are %d replication slots, and the limit is %d" % (LIMIT + 40, LIMIT), "Size limits")
    patch(n0, ignore_slots=None, slots={"zz": {"type": "logical", "database": "postgres", "plugin": PLUGIN}})
    n1.start()
    wait_until(n1.streams_from_somebody, BOUND, "a new member gets its slot")
    wait_until(lambda: {"n1", "zz"} <= set(c.store.json("status")["slots"]), BOUND, "the agent sees its own slots")
    wait_until(lambda: "for now: the list of the slots is incomplete rule=X220" in n0.proc.text(), BOUND, "the drop is withheld")
    assert len(names(n0)) == LIMIT + 42 and "dropping" not in n0.proc.text()
    assert n0.proc.text().count("creating replication slot n1") == 1

    n0.sql("SELECT count(pg_drop_replication_slot('a' || i)) FROM generate_series(1, 42) i")
    wait_until(lambda: names(n0) == {"n1", "zz"}, BOUND, "at the limit, unknown slots are dropped again", 1)
    op.gone("limit_exceeded")


def test_many_logical_slots_survive_a_switchover_and_lost_ones_stay_lost(cluster):
    count = 300
    wanted = {"s%d" % i: {"database": "postgres", "plugin": PLUGIN} for i in range(count - 1)}
    wanted["null"] = wanted["s0"]
    c = cluster(2, {"max_replication_slots": count + 20}).start()
    n0, n1 = c.members
    patch(n0, slots={"a_failing_one": {"database": "absent", "plugin": PLUGIN}, **wanted})
    wait_until(lambda: names(n0) == {"n1", *wanted}, BOUND, "a slot that cannot be created holds up no other", 1)

    def copied():
        return list(c.store.json("members/n1").get("slot_copies", {}).values()) == ["ready"] * count
    wait_until(copied, BOUND, "n1 has a usable copy of each slot", 1)
    assert 1 <= len(re.findall("task copy.* begins", n1.proc.text())) <= 3, "each copy restarts n1"
    assert len(json.dumps(c.store.json("status")["logical_slots"])) < 200, "healthy slots share one record"

    # A paused replay keeps n1 from restarting to copy the new slots.
    n1.sql("SELECT pg_wal_replay_pause()")
    late = {"late%d" % i: wanted["s0"] for i in range(10)}
    patch(n0, slots=late)
    wait_until(lambda: set(late) <= set(c.store.json("status")["slots"]), BOUND, "the last slots are published")
    n0.proc.signal(15)
    n0.proc.wait(BOUND)
    n1.try_sql("SELECT pg_wal_replay_resume()")
    assert c.wait_leader(BOUND, but=n0) is n1
    op = Operator(c, n1)
    op.finds("slot_lost", n1, r"slot late\d was lost in a change of leader \(one of 10 lost slots\)", "new snapshot")
    wait_until(lambda: len(c.store.json("status")["logical_slots"]["*"]) == 2, BOUND, "the loss is stored")
    wait_until(lambda: names(n1) == {"n0", *wanted, *late}, BOUND, "the lost slots have placeholders")
    assert set(slots(n1)) == set(wanted)


def test_odd_names_cost_nothing_else(cluster):
    c = cluster(1, {}, ignore_slots=[{"database": QUOTED}]).start()
    n0, = c.members
    op = Operator(c, n0)
    n0.sql("CREATE DATABASE latin ENCODING 'LATIN1' TEMPLATE template0 LC_COLLATE 'C' LC_CTYPE 'C'")
    n0.sql('CREATE DATABASE "%s"' % QUOTED.replace('"', '""'))
    for database, sql in (("latin", 'CREATE DATABASE "café"'), ("café", "SELECT pg_create_logical_replication_slot('foreign_name', '%s')" % PLUGIN)):
        subprocess.run([pg_bin("psql"), "-X", "-h", "127.0.0.1", "-p", str(n0.pg), "-U", "postgres", "-d", database.encode("latin1"),
                        "-c", sql.encode("latin1")], check=True, timeout=BOUND)
    quoted = psycopg2.connect(host="127.0.0.1", port=n0.pg, user="postgres", dbname=QUOTED)
    quoted.cursor().execute("SELECT pg_create_logical_replication_slot('%s', '%s')" % ("q" * 63, PLUGIN))
    quoted.close()
    n0.sql("SELECT pg_create_physical_replication_slot('unwanted')")
    wait_until(lambda: names(n0) == {"foreign_name", "q" * 63}, BOUND, "the agent still manages the slots")
    op.wait(lambda found: re.search(r"^Writes: +yes", op.last, re.M), "the agent's checks work")

    patch(n0, postgresql={"parameters": {"synchronous_standby_names": "ANY 2 (%s)" % ",".join("standby_%d" % i for i in range(900))}})
    op.finds("limit_exceeded", n0, r"\d+ bytes of synchronous_standby_names, and the limit is 8703", "Size limits")
    assert "commits wait" in op.last
    patch(n0, synchronous_mode=True)
    wait_until(lambda: n0.sql("SHOW synchronous_standby_names") == [("",)], BOUND, "the agent takes the setting over")


def test_no_slot_is_dropped_without_the_configuration(cluster):
    c = cluster(2, {}, synchronous_mode=True).start()
    n0, n1 = c.members
    op = Operator(c, n1)
    wait_until(lambda: sync_standby(n0) == ["n1"], BOUND, "n1 is synchronous")
    c.store.put("sync", '{"leader": "n0", "sync_st')
    wait_until(lambda: c.store.get("sync").endswith("}") and c.store.json("sync")["sync_standby"] == "n1", BOUND, "the leader repairs /sync")
    n0.sql("CREATE TABLE t()")

    # The leader would write its own copy of the configuration back.
    config = c.store.get("config")
    with frozen(n0.helper("worker")):
        c.store.put("config", config[:-1])
        n1.sql("SELECT pg_create_physical_replication_slot('unknown')")
        wait_until(lambda: "slot unknown for now: the dynamic configuration could not be read" in n1.proc.text(), BOUND, "it is kept")
    c.store.put("config", config)
    wait_until(lambda: "unknown" not in names(n1), BOUND, "it is dropped once the configuration is readable")
    c.store.put("members/stray", "{")
    op.finds("dcs_key_unreadable", None, "members/stray is malformed", "delete any other key")
    c.store.delete("members/stray")
    op.gone("dcs_key_unreadable")


def test_writes_are_unknown_while_the_state_cannot_be_read(cluster):
    c = cluster(1, {}, service_check_interval=0, primary_hang_timeout=0).start()
    n0, = c.members
    op = Operator(c, n0)
    op.wait(lambda found: re.search(r"^Writes: +yes", op.last, re.M), "a healthy primary")
    n0.sql("ALTER FUNCTION pg_catalog.pg_last_xact_replay_timestamp RENAME TO gone")
    # A statement that is already prepared would still work.
    n0.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name LIKE 'Patroni%'")
    op.reads("state unreadable", r"^Writes: +unknown: .*the query for the server's state has failed")
