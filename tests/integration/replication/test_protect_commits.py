"""protect_commits: no client is told of a commit, or sees one, that a failover then loses."""
import json
import os
import signal
import time

import psycopg2
import psycopg2.extras
import pytest

from basics.util import freeze, is_asleep, pg_bin, wait_until
from features.commit_module import finds_module
from features.protected_cluster import REFUSAL, ask, crash, cut_off, finish_login, own, protected, refusal, run_aside, settle, slow_login, waiting
from members.cluster import Cluster
from members.incidents import BOUND, connect, edit_file, frozen, pid_of, power_off, reconfigure, settings, start, stop
from members.sync_key import wait_promise


def test_an_interrupted_commit_waits_and_the_interruption_follows_it(make):
    c, _ = protected(make, 2)
    n0, n1 = c.members
    n0.sql("BEGIN; INSERT INTO t VALUES (4); PREPARE TRANSACTION 'four'")
    with cut_off(n0, [n1]):
        # PostgreSQL looks for a cancel request after each line that it logs.
        cancelled = [run_aside(n0, "SET log_duration = on", "SET log_min_messages = log", sql)
                     for sql in ("INSERT INTO t VALUES (1)", "COMMIT PREPARED 'four'")]
        timed_out = run_aside(n0, "SET statement_timeout = 500", "DO 'BEGIN INSERT INTO t VALUES (2); COMMIT; PERFORM pg_sleep(600); END'")
        terminated = run_aside(n0, "INSERT INTO t VALUES (3)", "SELECT pg_sleep(600)")
        pids = wait_until(lambda: len(waiting(n0)) == 4 and waiting(n0), BOUND, "four commits wait")
        own(n0, "SELECT CASE WHEN query ~ '[(]3' THEN pg_terminate_backend(pid) ELSE pg_cancel_backend(pid) END"
                " FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query !~ '^DO'")
        time.sleep(1.5)  # longer than the timeout, and than the grace of a shutdown
        assert sorted(waiting(n0)) == sorted(pids) and n0.sql("SELECT id FROM t") == []
    wait_until(lambda: all(cancelled) and timed_out and terminated, BOUND, "the standby ends all waits")
    assert cancelled == [["done"], ["done"]] and "statement timeout" in timed_out[0] and terminated != ["done"]
    assert n0.sql("SELECT count(*) FROM t") == [(4,)]


SLOW = """CREATE TABLE slow (seconds float); CREATE TABLE once (id int UNIQUE DEFERRABLE INITIALLY DEFERRED);
    CREATE FUNCTION sleeps() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(NEW.seconds); RETURN NULL; END';
    CREATE CONSTRAINT TRIGGER sleeps AFTER INSERT ON slow INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION sleeps()"""
SLEEP = "SELECT pg_sleep(600)"
# Each ends in a sleep. The statements with an exclamation mark fail.
NO_WAITING_COMMIT = [
    ["BEGIN", "SAVEPOINT s", "!COMMIT PREPARED 'x'", "ROLLBACK TO s", SLEEP],
    ["BEGIN", "SAVEPOINT s", "!ROLLBACK PREPARED 'x'", "ROLLBACK TO s", SLEEP],
    ["!COMMIT PREPARED 'x'", "BEGIN", SLEEP],
    ["INSERT INTO slow VALUES (600)"],
    ["BEGIN", "INSERT INTO slow VALUES (600)", "PREPARE TRANSACTION 'slow'"],
    ["!INSERT INTO once VALUES (1), (1)", SLEEP],
    ["BEGIN", "CREATE TEMP TABLE temporary ()", "SAVEPOINT s", "!PREPARE TRANSACTION 'temporary'", SLEEP],
    ["BEGIN", "INSERT INTO slow VALUES (0)", "DECLARE c CURSOR WITH HOLD FOR " + SLEEP, "COMMIT"],
    ["DO 'BEGIN INSERT INTO slow VALUES (0); COMMIT; PERFORM pg_sleep(600); END'"],
    ["DO 'BEGIN INSERT INTO slow VALUES (0); COMMIT; INSERT INTO slow VALUES (600); COMMIT; END'"],
    ["DO 'BEGIN INSERT INTO slow VALUES (0); COMMIT; EXCEPTION WHEN OTHERS THEN PERFORM pg_sleep(600); END'"],
]


def test_only_a_waiting_commit_is_protected(make):
    c, _ = protected(make, 2)
    n0, n1 = c.members
    n0.sql(SLOW, timeout=30)

    def interrupt(statements, wait, function):
        outcome = run_aside(n0, *statements)
        pid = wait_until(lambda: ask(n0, f"SELECT pid FROM pg_stat_activity WHERE {wait}"), BOUND, lambda: f"{wait} in {statements}: {outcome}")
        own(n0, f"SELECT {function}({pid})")
        wait_until(lambda: outcome, 30, f"{function} ends {statements}")
        assert outcome != ["done"]
    for function in ("pg_cancel_backend", "pg_terminate_backend"):
        for statements in NO_WAITING_COMMIT:
            interrupt(statements, "wait_event = 'PgSleep'", function)
    # A commit with NOTIFY first takes a lock, which another such commit keeps while it waits.
    with cut_off(n0, [n1]):
        first = run_aside(n0, "INSERT INTO t VALUES (1); NOTIFY changed")
        wait_until(lambda: waiting(n0), BOUND, "the first commit waits")
        for function in ("pg_cancel_backend", "pg_terminate_backend"):
            interrupt(["INSERT INTO t VALUES (2); NOTIFY changed"], "wait_event_type = 'Lock'", function)
    assert wait_until(lambda: first, BOUND, "the standby ends the wait") == ["done"]
    assert n0.sql("SELECT id FROM t") == [(1,)]


def has_pending_sigterm(pid):
    with open(f"/proc/{pid}/status") as status:
        return any(int(line.split()[1], 16) >> (signal.SIGTERM - 1) & 1 for line in status if line.startswith(("SigPnd", "ShdPnd")))


def test_a_waiting_commit_does_not_hold_up_a_shutdown(make):
    """The postmaster's SIGTERM arrives while the module's repetition of an earlier one is pending."""
    c, _ = protected(make, 2)
    n0, n1 = c.members
    with cut_off(n0, [n1]):
        outcome = run_aside(n0, "INSERT INTO t VALUES (1)")
        pid, = wait_until(lambda: waiting(n0), BOUND, "the commit waits")
        own(n0, f"SELECT pg_terminate_backend({pid})")
        wait_until(lambda: not has_pending_sigterm(pid) and is_asleep(pid), BOUND, "the backend has taken the signal")
        freeze(pid)
        try:
            wait_until(lambda: has_pending_sigterm(pid), BOUND, "the module repeats the signal")
            before = len(n0.proc.text())
            n0.proc.signal(signal.SIGTERM)
            wait_until(lambda: "logical replication launcher" in n0.proc.text()[before:], BOUND, "the postmaster has signalled its children")
        finally:
            os.kill(pid, signal.SIGCONT)
        n0.proc.wait(BOUND)
    assert outcome != ["done"]
    with open(n0.dir + "/data/global/pg_control", "rb") as f:
        assert f.read(20)[16] == 1  # DB_SHUTDOWNED


@pytest.mark.parametrize("kind", ["postmaster", "backend"])
def test_a_restarted_primary_refuses_clients_until_the_standby_has_its_wal(make, kind):
    c, op = protected(make, 2)
    n0, n1 = c.members
    with cut_off(n0, [n1]):
        crash(n0, kind)
        assert REFUSAL in refusal(n0)
        op.finds("leader_awaits_standbys", n0, "admits no applications", "Bring a standby back")
        assert op.status()["health"]["writes"]["ok"] is False
        # The same server as the next host gives a second error.
        with pytest.raises(psycopg2.OperationalError, match=f"(?s){REFUSAL}.*{REFUSAL}"):
            psycopg2.connect(host="127.0.0.1,127.0.0.1", port=n0.pg, user="postgres")
    wait_until(lambda: not refusal(n0), BOUND, "clients are admitted")
    op.gone("leader_awaits_standbys")


def test_without_strict_mode_it_admits_them_once_sync_is_reduced(make):
    c, _ = protected(make, 2, strict=False)
    n0, n1 = c.members
    with cut_off(n0, [n1]):
        crash(n0, "backend")
        wait_until(lambda: not refusal(n0), BOUND, "clients are admitted")
        assert not c.store.json("sync").get("sync_standby")


def test_a_former_primary_refuses_clients_as_a_standby_and_a_replica_does_not(make):
    c, op = protected(make, 2)
    n0, n1 = c.members
    for m in (n1, n0):
        reconfigure(m, "tags: {}", "tags: {nofailover: true}")
        stop(m)
    for attempt in range(2):
        n0.start()
        op.finds("former_primary_awaits_leader", n0, "admits no applications", "follows a leader")
        assert REFUSAL in refusal(n0) and ask(n0, "SELECT pg_is_in_recovery()")
        assert n0.status("/replica")[0] == 503
        stop(n0)
    n1.start()
    wait_until(lambda: not refusal(n1), BOUND, "the replica serves without a primary")
    reconfigure(n1, "{nofailover: true}", "{}")
    n0.start()
    assert settle(c) is n1
    wait_until(lambda: not refusal(n0) and n0.status("/replica")[0] == 200, BOUND, "the former primary serves as a replica")
    assert pid_of(n0, "walreceiver") and not os.path.exists(n0.dir + "/data/pgregent_commits.unconfirmed")


def test_a_process_with_old_settings_does_not_open_admission(make):
    c, _ = protected(make, 2)
    n0, n1 = c.members
    for m in (n1, n0):
        reconfigure(m, "tags: {}", "tags: {nofailover: true}")
        stop(m)
    n0.start()
    wait_until(lambda: ask(n0, "SELECT pg_is_in_recovery()"), BOUND, "the former primary runs as a standby")
    logins = [slow_login(n0), slow_login(n0, application_name="pgregent test")]
    long_statement = run_aside(n0, """DO $$ BEGIN WHILE pg_is_in_recovery() LOOP PERFORM pg_sleep(0.05); END LOOP;
        ASSERT current_setting('synchronous_standby_names') NOT LIKE '%n1%' AND current_setting('pgregent_commits.admits_clients') = 'off'; END $$""",
                               application_name="pgregent test")
    wait_until(lambda: ask(n0, "SELECT pid FROM pg_stat_activity WHERE wait_event = 'PgSleep'"), BOUND, "the statement runs")
    reconfigure(n0, "{nofailover: true}", "{}")
    wait_until(lambda: ask(n0, "SELECT NOT pg_is_in_recovery()"), BOUND, "it is promoted")
    assert REFUSAL in finish_login(logins[0]) and not finish_login(logins[1])
    assert wait_until(lambda: long_statement, BOUND, "the statement ends") == ["done"] and REFUSAL in refusal(n0)
    n1.start()
    wait_until(lambda: not refusal(n0), BOUND, "clients are admitted")


def test_a_promoted_standby_shows_nothing_until_the_required_standbys_have_its_wal(make):
    c, _ = protected(make, 3, count=2)
    n0, n1, n2 = c.members
    script = f"{pg_bin('psql')} -h 127.0.0.1 -p {n1.pg} -U postgres -Atc 'SELECT pg_is_in_recovery()' -o {n1.dir}/called"
    n1.put("callback", script)
    reconfigure(n1, "  basebackup:\n", f"  callbacks:\n    on_role_change: sh {n1.dir}/callback\n  basebackup:\n")
    impatient, copying, patient = (connect(n1) for _ in range(3))
    with cut_off(n0, [n2]):
        run_aside(n0, "INSERT INTO t VALUES (1)")
        wait_until(lambda: ask(n1, "SELECT count(*) FROM t"), BOUND, "only one standby has the commit")
        power_off(n0)
        wait_until(lambda: ask(n1, "SELECT NOT pg_is_in_recovery()"), BOUND, "that standby is promoted")
        assert REFUSAL in refusal(n1)
        assert REFUSAL in refusal(n1, connection_factory=psycopg2.extras.LogicalReplicationConnection)
        assert not refusal(n1, connection_factory=psycopg2.extras.PhysicalReplicationConnection)
        with pytest.raises(psycopg2.errors.QueryCanceled):
            copying.cursor().execute("SET statement_timeout = 300; COPY t TO '/dev/null'")
        with pytest.raises(psycopg2.errors.CannotConnectNow, match="not yet accepting statements"):
            impatient.cursor().execute("SELECT * FROM t")
        wait_until(lambda: os.path.exists(n1.dir + "/called") and open(n1.dir + "/called").read() == "f\n", BOUND, "the callback is admitted")
        outcome = run_aside(n1, "SELECT * FROM t", session=patient)
        wait_until(lambda: ask(n1, "SELECT pid FROM pg_stat_activity WHERE wait_event = 'Extension'"), BOUND, "the statement waits")
    assert wait_until(lambda: outcome, BOUND, "the other standby ends the wait") == ["done"]
    assert not refusal(n1)
    impatient.cursor().execute("SELECT * FROM t")


def test_a_promoted_standby_admits_no_writer_before_its_commits_wait(make):
    c, _ = protected(make, 3)
    n0, n1, n2 = c.members
    reconfigure(n2, "tags: {}", "tags: {nofailover: true}")
    wait_promise(c, ["n1"], bound=BOUND)
    with frozen(pid_of(n1, "checkpointer")):
        power_off(n0)
        wait_until(lambda: ask(n1, "SELECT NOT pg_is_in_recovery()"), BOUND, "n1 is promoted")
        (end,), = own(n1, "SELECT pg_current_wal_flush_lsn()")
        caught_up = f"SELECT pid FROM pg_stat_replication WHERE sync_state = 'quorum' AND flush_lsn >= '{end}'"
        wait_until(lambda: ask(n1, caught_up), BOUND, "n2 has its WAL")
        # As a standby, n1 has had a placeholder in synchronous_standby_names, so it needs no word from its checkpointer now.
        wait_until(lambda: not refusal(n1), BOUND, "clients are admitted")
        with frozen(pid_of(n2, "walreceiver")):
            insert = run_aside(n1, "INSERT INTO t VALUES (1)")
            wait_until(lambda: insert or ask(n1, "SELECT pid FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query LIKE 'INSERT%'"),
                       BOUND, "the commit returns or waits")
            assert not insert
    assert wait_until(lambda: insert, BOUND, "the commit returns") == ["done"]


def test_post_bootstrap_is_admitted_in_strict_mode(work):
    c = Cluster(work, 1, protect_commits=True, synchronous_mode=True, synchronous_mode_strict=True, postgresql=settings(finds_module()))
    try:
        n0, = c.members
        edit_file(n0, "bootstrap:\n", "bootstrap:\n  post_bootstrap: %s -c 'CREATE TABLE made ()'\n" % pg_bin("psql"))
        n0.start()
        wait_until(lambda: c.store.get("initialize"), BOUND, "the bootstrap has ended")
        assert ask(n0, "SELECT count(*) FROM made") == 0 and REFUSAL in refusal(n0)
    finally:
        c.stop()


def test_it_is_turned_on_only_if_each_member_has_the_module(make):
    c, op = start(make, 2, synchronous_mode=True)
    n0, n1 = c.members
    path = "    dynamic_library_path: '%s'\n" % finds_module()["dynamic_library_path"]

    def install(m):
        reconfigure(m, "  parameters:\n", "  parameters:\n" + path)
        wait_until(lambda: op.status() and c.store.json("members/" + m.name).get("commit_module"), BOUND, m.name + " reports the module", 0.5)
    install(n0)
    code, text = n0.status("/config", "PATCH", {"protect_commits": "on"})
    assert code == 412 and "not reported by: n1" in text
    assert b"not reported by: n1" in op.ctl.run("edit-config", "--force", "--set", "protect_commits=on").stderr
    install(n1)
    op.edit("--set", "protect_commits=on")
    op.finds("restart_pending", n1, "shared_preload_libraries", "restart")
    op.finds("commits_not_protected", n0, "has not loaded the module", "pgregentctl restart")
    assert "protect_commits is not in effect" in op.status()["health"]["data_loss"]["text"]
    assert [m["protects_commits"] for m in op.status()["members"]] == [False, False]
    op.ok("restart", "it", "--rolling", "--force", "--allow-fewer-standbys")
    assert [m.sql("SHOW pgregent_commits.admits_clients") for m in c.members] == [[("on",)]] * 2
    op.gone("commits_not_protected")
    assert [m["protects_commits"] for m in op.status()["members"]] == [True, True]

    reconfigure(n1, path, "")
    op.finds("commit_module_missing", n1, "cannot load the module", "Install the module")
    op.edit("--set", "protect_commits=off")
    op.gone("commit_module_missing")


def test_a_server_with_the_first_revision_of_the_module_is_not_protected(make):
    """That revision defines this setting, and no other."""
    c, op = start(make, 1, postgresql=settings({"pgregent_commits.admits_clients": "on", **finds_module()}))
    n0, = c.members
    wait_until(lambda: op.status() and c.store.json("members/n0").get("commit_module"), BOUND, "n0 reports the module", 0.5)
    op.edit("--set", "protect_commits=on")
    op.finds("commits_not_protected", n0, "outdated version", "Install the module of this release")


def test_the_module_is_loaded_in_addition_to_the_libraries_of_each_source(make):
    c, op = start(make, 1, protect_commits=True, postgresql=settings(finds_module()))
    n0, = c.members

    def pending():
        return json.loads(n0.status()[1]).get("pending_restart_reason", {}).get("shared_preload_libraries", {}).get("new_value")

    def restart_loads(libraries):
        op.ok("reload", "it", "--force")
        wait_until(lambda: pending() == libraries, BOUND, lambda: f"a restart is pending for {libraries}, not {pending()}")
        op.ok("restart", "it", "--force")
        assert wait_until(lambda: ask(n0, "SHOW shared_preload_libraries"), BOUND, "the server answers") == libraries
        loaded = ask(n0, "SELECT pg_conf_load_time()")
        op.ok("reload", "it", "--force")
        wait_until(lambda: ask(n0, "SELECT pg_conf_load_time()") != loaded and not op.status()["members"][0]["reloading"], BOUND, "the reload")
        assert pending() is None
    n0.put("data/included.conf", "shared_preload_libraries = 'auto_explain'\n")
    with open(n0.dir + "/data/postgresql.base.conf", "a") as f:
        f.write("include 'included.conf'\n")
    restart_loads("pgregent_commits,auto_explain")
    op.edit("-p", "shared_preload_libraries=passwordcheck")
    restart_loads("pgregent_commits,passwordcheck")
    reconfigure(n0, "  parameters:\n", "  parameters:\n    shared_preload_libraries: auth_delay\n")
    restart_loads("pgregent_commits,auth_delay")
    for own_list in ("pg_stat_statements", "auto_explain,pg_stat_statements"):
        n0.sql(f"ALTER SYSTEM SET shared_preload_libraries = {own_list}")
        restart_loads("pgregent_commits," + own_list)
    op.edit("--set", "protect_commits=off")
    restart_loads("auto_explain, pg_stat_statements")
