"""Other PostgreSQL than Debian 12's: the life of a cluster on each version that tests/fetch/unpack-postgres.sh unpacked and PGREGENT_PG_VERSIONS
names (`make test`: the one of the next Debian, `make integration-versions`: all)."""
import contextlib
import json
import os
import socket
from concurrent.futures import ThreadPoolExecutor

import psycopg2
import pytest

from members.cluster import Cluster
from members.ctl_rig import Ctl
from failures.faults import Writers, frozen, kill, nobody_streams, thawed
from members.incidents import power_off
from members.logical_slots import PLUGIN, consume, in_sync, log_of, slots
from members.sync_key import promise, wait_promise
from basics.util import ROOT, freeze, wait_until

VERSIONS = os.environ.get("PGREGENT_PG_VERSIONS", "17").split()
# Known from that version on, or up to it; with a value that is not its default. Without a restart first.
NEW = {10: ("max_pred_locks_per_page", "3"), 11: ("enable_partition_pruning", "off"), 12: ("plan_cache_mode", "force_custom_plan"),
       13: ("hash_mem_multiplier", "2.5"), 14: ("idle_session_timeout", "1h"), 15: ("recursive_worktable_factor", "9"),
       16: ("vacuum_buffer_usage_limit", "512kB"), 17: ("event_triggers", "off"), 18: ("md5_password_warnings", "off"),
       19: ("enable_eager_aggregate", "off")}
GONE = {14: "operator_precedence_warning", 15: "stats_temp_directory", 16: "force_parallel_mode", 17: "db_user_namespace",
        18: "old_snapshot_threshold", 19: "escape_string_warning"}


@pytest.fixture
def version(request, monkeypatch):
    top = os.path.join(ROOT, "build/debs/pg" + request.param)
    if os.path.exists(top + ".unavailable"):
        with open(top + ".unavailable") as f:
            pytest.skip("PostgreSQL %s IS NOT TESTED: %s" % (request.param, f.read().strip()))
    monkeypatch.setenv("PGREGENT_PG_BIN", "%s/usr/lib/postgresql/%s/bin" % (top, request.param))
    return int(request.param)


@pytest.fixture
def make(work):
    made = []

    def build(**dcs):
        dcs.setdefault("postgresql", {"parameters": {"max_connections": 60}})
        dcs["postgresql"].update({"use_pg_rewind": True, "remove_data_directory_on_diverged_timelines": False})
        c = Cluster(work, **dcs)
        made.append(c)
        c.start()
        c.leader().sql("CREATE TABLE probe(v bigint, who text)")
        return c
    yield build
    for c in made:
        c.stop()


def patch(c, **what):
    code, text = c.leader().status("/config", "PATCH", what)
    assert code == 200, text


def switch(c, new):
    old = c.leader()
    c.wait_followed(old)
    code, text = old.status("/switchover", "POST", {"leader": old.name, "candidate": new.name}, 40)
    assert code == 200, text
    wait_until(lambda: c.leader() is new and new.is_primary(), 40, new.name + " leads")
    for m in c.others(new):
        wait_until(m.streams_from_somebody, 40, m.name + " follows " + new.name)
    return new


def shown(m, name):
    return m.sql("SELECT setting || coalesce(unit, '') FROM pg_settings WHERE name = '%s'" % name)


def parameters(c, version):
    """One that the next reload takes, one that needs a restart (standbys first, since it is raised), those of this version."""
    name, value = NEW[version]
    later = [n for v, (n, _) in NEW.items() if v > version]
    gone = [n for v, n in GONE.items() if v <= version]
    patch(c, postgresql={"parameters": {"work_mem": "7MB", "max_connections": 70, name: value,
                                        **{n: NEW[v][1] for v in NEW for n in [NEW[v][0]] if v > version},
                                        **{n: "off" for n in gone}}})
    leader = c.leader()
    for m in c.members:
        wait_until(lambda: m.sql("SHOW work_mem") == [("7MB",)], 20, "work_mem on " + m.name)
        assert m.sql("SHOW " + name) == [(value,)], m.name
        wait_until(lambda: "pending_restart" in m.status()[1], 20, m.name + " waits for a restart")
    for m in c.others(leader) + [leader]:
        code, text = m.post_when_free("/restart", {"restart_pending": True})
        assert code == 200, text
        wait_until(lambda: m.try_sql("SHOW max_connections") == [("70",)], 20, "max_connections on " + m.name)
        # What this version does not know is left out and named, and the server starts.
        for n in later + gone:
            assert n in log_of(m), "%s says nothing of %s" % (m.name, n)
            assert m.sql("SELECT count(*) FROM pg_settings WHERE name = '%s' AND source = 'configuration file'" % n) == [(0,)]
    for m in c.others(leader):
        wait_until(m.streams_from_somebody, 40, m.name + " streams again")


def diverge(c):
    """The leader's node goes off with rows that nobody else has; another one leads. Returns (old, new)."""
    old = c.leader()
    stopped = frozen(c.others(old))
    try:
        nobody_streams(old)
        old.sql("CREATE TABLE lost AS SELECT generate_series(1, 1000) AS v")
        old.kill_all()
        old.proc.wait(5)
    finally:
        thawed(stopped)
    new = c.wait_leader(40, but=old)
    new.sql("CREATE TABLE kept AS SELECT generate_series(1, 1000) AS v")
    return old, new


@pytest.mark.parametrize("version", VERSIONS, indirect=True)
def test_life(make, version):
    c = make()
    n0, n1, n2 = c.members
    assert n0.sql("SHOW server_version_num")[0][0].startswith(str(version))
    assert '"server_version": %d' % version in n0.status()[1]
    parameters(c, version)
    assert n0.sql("SHOW max_locks_per_transaction") == [("128" if version >= 19 else "64",)]
    assert ("is read by pg_controldata" in log_of(n0)) == (version < 12)
    with Writers(c) as w:
        switch(c, n1)
        w.wait_ack(n1)
        switch(c, n0)
        w.wait_ack(n0)
    assert w.overlaps() == [] and w.missing_on(n0) == []
    assert "checkpoint before the shutdown" not in log_of(n0)
    assert version < 19 or "flush-unlogged" in log_of(n0)
    with Writers(c) as w:
        old, new = diverge(c)
        w.wait_ack(new)
        old.start()
        wait_until(old.streams_from_somebody, 60, "the old primary streams")
        wait_until(lambda: old.try_sql("SELECT count(*) FROM kept") == [(1000,)], 20, "it has the new one's rows")
        assert old.sql("SELECT to_regclass('lost')") == [(None,)]
        assert "job started name=pg_rewind" in log_of(old)
        assert old.copies() == 0
    w.handed_over(old, new)
    # Crash of the server: the same primary again.
    pm = new.postmaster()
    kill(pm)
    wait_until(lambda: new.postmaster() != pm and new.is_primary(), 30, "the primary is back")
    assert c.leader() is new
    copies = old.copies()
    code, text = old.post_when_free("/reinitialize")
    assert code == 200, text
    wait_until(lambda: old.copies() > copies, 40, "it is made anew")
    wait_until(old.streams_from_somebody, 60, "and streams again")


@pytest.mark.parametrize("version", [v for v in VERSIONS if int(v) >= 11], indirect=True)
def test_slots_and_quorum(make, version):
    """PostgreSQL 10 cannot advance a slot, so it has no permanent logical slots."""
    c = make(synchronous_mode="quorum", postgresql={"parameters": {"wal_level": "logical"}},
             slots={"one": {"type": "logical", "database": "postgres", "plugin": PLUGIN}, "other": {"type": "physical"}})
    n0, n1, n2 = c.members
    wait_promise(c, ["n1", "n2"], 1)
    for m in (n1, n2):
        wait_until(lambda: "one" in slots(m), 30, "the slot is copied to " + m.name)
        wait_until(lambda: "Logical slot one is safe to be used after a failover" in log_of(m), 30, "the copy is proven")
        wait_until(lambda: m.sql("SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'other'") == [(1,)], 20, "other")
    n0.sql("CREATE TABLE t(v text)")
    n0.sql("INSERT INTO t VALUES ('taken')")
    assert len(consume(n0, "one")) == 1
    for m in (n1, n2):
        in_sync(n0, m, "one")
    n0.sql("INSERT INTO t VALUES ('left')")
    # A copy whose WAL is gone is made again, and its standby starts anew for it.
    wait_promise(c, ["n1", "n2"], 1)
    wait_until(n1.streams_from_somebody, 40, "n1 streams")
    switch(c, n1)
    assert len(consume(n1, "one")) == 1
    wait_promise(c, ["n0", "n2"], 1)
    with Writers(c) as w:
        n1.kill_all()
        n1.proc.wait(5)
        new = c.wait_leader(40, but=n1)
        w.wait_ack(new)
        n1.start()
        wait_until(n1.streams_from_somebody, 60, "n1 streams again")
        wait_until(lambda: len(promise(c)[1]) == 2, 30, "two voters again")
    w.handed_over(n1, new)
    assert w.missing_on(new) == []
    wait_until(lambda: "one" in slots(n1), 30, "n1 has the slot")


@pytest.mark.parametrize("version", [v for v in VERSIONS if int(v) >= 17], indirect=True)
def test_failover_slots(make, version):
    """From 17 on PostgreSQL syncs slots itself; what a former primary has of them is in its way."""
    c = make(postgresql={"parameters": {"wal_level": "logical", "sync_replication_slots": "on", "hot_standby_feedback": "on"}})
    n0, n1, n2 = c.members
    n0.sql("SELECT pg_create_logical_replication_slot('fs', '%s', failover => true)" % PLUGIN)
    patch(c, slots={"fs": {"type": "logical", "database": "postgres", "plugin": PLUGIN}})

    def synced(m):
        # An idle slot begins before what a standby still has: the consumer moves it on.
        c.leader().sql("SELECT pg_log_standby_snapshot()")
        consume(c.leader(), "fs")
        return m.try_sql("SELECT synced FROM pg_replication_slots WHERE slot_name = 'fs' AND NOT temporary") == [(True,)]
    for m in (n1, n2):
        wait_until(lambda: synced(m), 40, "fs is synced to " + m.name, every=0.2)
    n0.sql("CREATE TABLE t(v text)")
    n0.sql("INSERT INTO t VALUES ('a')")
    switch(c, n1)
    assert [x for x in consume(n1, "fs") if "'a'" in x]
    for m in (n0, n2):
        wait_until(lambda: synced(m), 40, "fs is synced to " + m.name, every=0.2)
    assert "dropping replication slot fs" in log_of(n0)
    assert "dropping replication slot fs" not in log_of(n2)
    # It stays marked as synced on the new primary, and counts there all the same.
    assert "creating logical replication slot fs" not in log_of(n1)


@pytest.mark.parametrize("version", [v for v in VERSIONS if int(v) >= 17], indirect=True)
def test_a_login_trigger_that_writes_does_not_stop_the_agents(make, version):
    """The new leader has no standby until the old one is rewound, so the trigger's commits would wait for ever."""
    c = make(n=2, synchronous_mode=True, synchronous_mode_strict=True, ttl=10, retry_timeout=3)
    n0, n1 = c.members
    wait_until(lambda: n1.name in promise(c)[1], 40, "n1 is synchronous")
    n0.sql("""CREATE FUNCTION audit() RETURNS event_trigger SECURITY DEFINER LANGUAGE plpgsql AS $$ BEGIN
        IF NOT pg_is_in_recovery() AND current_setting('application_name') <> '' THEN INSERT INTO public.probe VALUES (0, session_user); END IF;
        END $$; CREATE EVENT TRIGGER audit ON login EXECUTE FUNCTION audit()""")
    power_off(n0)
    wait_until(n1.is_primary, 60, "n1 is promoted")
    n1.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name LIKE 'Patroni%'")
    n0.start()
    c.wait_followed(n1, 60)
    assert n1.sql("SELECT DISTINCT who FROM probe") == [("rewind_user",)]


@pytest.mark.parametrize("version", [v for v in VERSIONS if int(v) >= 18], indirect=True)
def test_an_oauth_rule_is_stored_and_applied(make, version):
    n0, = make(n=1).members
    rule = 'host all %s all oauth issuer="https://login.invalid" scope=openid'
    rules = ["local all all trust", "host all all 127.0.0.1/32 trust", rule % "anna", rule % "bert" + ' validator="checker"']
    change = {"parameters": {"oauth_validator_libraries": "checker"}, "pg_hba": rules}
    code, body = n0.status("/config", "PATCH", {"postgresql": change})
    assert code == 200, body
    wait_until(lambda: n0.try_sql("SELECT count(*) FROM pg_hba_file_rules WHERE auth_method = 'oauth' AND error IS NULL") == [(2,)], 40,
               "both rules apply")
    code, body = n0.status("/config", "PATCH", {"postgresql": {"pg_hba": [*rules, "host all carl all oauth"]}})
    assert code == 400 and "carl" in body, body


@pytest.mark.parametrize("version", VERSIONS, indirect=True)
def test_doctor_finds_a_short_idle_timeout_of_slots(make, version):
    """Before 18 the parameter is left out, so there is nothing to find."""
    c = make(n=1)
    for timeout, short in (("10min", True), ("1h", False)):
        patch(c, postgresql={"parameters": {"idle_replication_slot_timeout": timeout, "lock_timeout": timeout}})
        wait_until(lambda t=timeout: c.leader().sql("SHOW lock_timeout") == [(t,)], 20, "the reload")
        findings = json.loads(Ctl(c).run("doctor", "-f", "json").stdout)["findings"]
        assert [f["what"] for f in findings if f["name"] == "slot_idle_timeout"] == (
            ["idle_replication_slot_timeout is 600 s, and member_slots_ttl is 1800 s"] if short and version >= 18 else [])


@pytest.mark.parametrize("version", VERSIONS, indirect=True)
def test_a_restart_ends_a_process_that_outlives_the_shutdown_checkpoint(make, version):
    """From 18 on that is an I/O worker. Earlier postmasters wait for a client that connects during the shutdown and sends nothing."""
    # Hang detection (X91) would end the same shutdown, at about the same time.
    n0 = make(n=1, primary_hang_timeout=0, postgresql={"parameters": {"authentication_timeout": "10min"}}).members[0]
    io_workers = [pid for pid, in n0.sql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'io worker'")]
    assert bool(io_workers) == (version >= 18)
    session = psycopg2.connect(host="127.0.0.1", port=n0.pg, user="postgres", dbname="postgres")
    with contextlib.closing(session), socket.socket() as client, ThreadPoolExecutor(1) as pool:
        backend, postmaster = session.get_backend_pid(), n0.postmaster()
        freeze(backend)  # The shutdown checkpoint waits until the obstacle is in place.
        restart = pool.submit(n0.status, "/restart", "POST", {}, 60)
        wait_until(lambda: "received fast shutdown request" in n0.proc.text(), 30, "the shutdown begins")
        if io_workers:
            freeze(io_workers[-1])
        else:
            client.connect(("127.0.0.1", n0.pg))
            wait_until(lambda: n0.try_sql("SELECT 1") is None, 10, "a later connection is refused, so this one was accepted")
        thawed([backend])
        code, text = restart.result()
    assert code == 200 and n0.postmaster() != postmaster, text
    assert "rule=X99" in n0.proc.text() and "automatic recovery in progress" not in n0.proc.text()
