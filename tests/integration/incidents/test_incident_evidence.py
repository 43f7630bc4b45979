"""What the lines Writes, Failover and Could lose of `status` rest on, and what they say without it."""
import contextlib
import json
import os
import pathlib
import shutil
import signal

import psycopg2
import pytest

from features.pg_upgrade_rig import programs_of
from members.incidents import BOUND, FastMember, aside, connect, edit_file, frozen, pid_of, power_off, settings, start
from basics.pki import pki  # noqa: F401
from basics.util import pg_bin, wait_until


def health(op):
    return op.status()["health"]


def a_commit_whose_wait_was_cancelled(c, op):
    n0, n1 = c.members
    wait_until(lambda: health(op)["data_loss"]["synchronous"], BOUND, "a standby is synchronous")
    with frozen(pid_of(n1, "walreceiver")), contextlib.closing(connect(n0)) as session:
        commit = aside(session.cursor().execute, "CREATE TABLE cancelled ()")
        wait_until(lambda: n0.sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query ~ '^CREATE'"), BOUND, "the commit waits")
        os.kill(session.get_backend_pid(), signal.SIGINT)
        commit.join(BOUND)
        op.finds("wal_unconfirmed", n0, "no synchronous standby has confirmed", "a failover would lose it")
        loss = health(op)["data_loss"]
        assert not loss["synchronous"] and "whose wait was cancelled" in loss["text"], loss
    op.all_clear()


def a_standby_that_cannot_write(c, op):
    n1 = c.members[1]
    os.chmod(n1.dir + "/data", 0o500)
    try:
        op.finds("standby_cannot_write", n1, "Permission denied", "df -i")
        assert not health(op)["failover"]["ok"]
    finally:
        os.chmod(n1.dir + "/data", 0o700)
    op.all_clear()


def a_database_that_takes_no_session(c, op):
    n0 = c.members[0]
    n0.sql("CREATE DATABASE shop")
    for change, fact in (("ALLOW_CONNECTIONS false", "ALLOW_CONNECTIONS is false"), ("CONNECTION LIMIT 0", "LIMIT of 0 is reached")):
        n0.sql("ALTER DATABASE shop " + change)
        closed = op.finds("database_refuses_sessions", n0, "database shop accepts no new session: .*" + fact, "ignore_conditions")
        assert health(op)["writes"]["ok"] is None
        n0.sql(closed.advised('ALTER DATABASE "shop" ALLOW_CONNECTIONS true CONNECTION LIMIT -1'))
        op.all_clear()
    n0.sql("ALTER DATABASE shop SET session_preload_libraries = auto_explian")
    op.finds("database_lacks_software", n0, "database shop needs: .*auto_explian", "Install the package")
    assert health(op)["writes"]["ok"] is None
    n0.sql("DROP DATABASE shop WITH (FORCE)")
    op.all_clear()


def all_roles_read_only(c, op):
    n0 = c.members[0]
    n0.sql("ALTER ROLE ALL SET default_transaction_read_only = t")
    read_only = op.finds("primary_read_only", n0, "default_transaction_read_only is on", "BEGIN READ WRITE")
    assert health(op)["writes"]["ok"] is None
    n0.sql("BEGIN READ WRITE; %s; COMMIT" % read_only.advised("ALTER ROLE ALL RESET default_transaction_read_only"))
    op.all_clear()


def statistics_that_cannot_be_read(c, op):
    for view in ("pg_stat_archiver", "pg_prepared_xacts"):
        with contextlib.closing(connect(c.members[0])) as session:
            session.cursor().execute("BEGIN; ALTER VIEW %s OWNER TO postgres" % view)
            writes = wait_until(lambda: "the query for locks" in (w := health(op)["writes"])["text"] and w, BOUND, "no claim", 0.5)
            assert writes["ok"] is None
        op.all_clear()


def asynchronous_commits_in_maintenance_mode(c, op):
    op.ok("pause", "--wait")
    op.edit("-p", "synchronous_commit=off")
    op.finds("commits_not_synchronous", c.members[0], "synchronous_commit is off", "can lose acknowledged commits")
    assert not health(op)["data_loss"]["synchronous"]
    op.edit("-p", "synchronous_commit=on")
    op.gone("commits_not_synchronous")
    op.ok("resume", "--wait")
    op.all_clear()


def a_slot_that_was_made_by_hand(c, op):
    c.members[0].sql("SELECT pg_create_physical_replication_slot('by_hand')")
    wait_until(lambda: any(e["name"] == "slot_dropped" and "by_hand" in e["message"] for e in op.events()), BOUND, "the event", 0.5)


def a_rule_that_was_added_by_hand(c, op):
    n1 = c.members[1]
    rules = ["local all all trust", "host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"]
    op.edit("-s", "postgresql.pg_hba=" + json.dumps(rules))
    hba, by_hand = pathlib.Path(n1.dir, "data/pg_hba.conf"), "host all all 10.9.8.7/32 reject\n"
    wait_until(lambda: hba.read_text().endswith(rules[-1] + "\n"), BOUND, "the agent writes the rules", 0.5)
    hba.write_text(hba.read_text() + by_hand)
    op.edit("-p", "work_mem=5MB")
    wait_until(lambda: any("kept as pg_hba.conf.edited" in e["message"] for e in op.events()), BOUND, "the event", 0.5)
    assert hba.with_name("pg_hba.conf.edited").read_text().endswith(by_hand)
    assert not os.path.exists(c.members[0].dir + "/data/pg_hba.conf.edited")


def checks_that_are_turned_off(c, op):
    n1 = c.members[1]
    op.edit("-s", "service_check_interval=0")
    wait_until(lambda: all(m["service_checks"] is None for m in op.status()["members"]), BOUND, "no member runs checks", 0.5)
    os.chmod(n1.dir + "/data", 0o500)
    try:
        assert health(op)["level"] == "ok"
        op.edit("-s", "service_check_interval=null")
        op.finds("standby_cannot_write", n1, "Permission denied", "df -i")
    finally:
        os.chmod(n1.dir + "/data", 0o700)


def test_each_claim_follows_its_evidence(make):
    c, op = start(make, 2, synchronous_mode=True)
    for incident in (a_commit_whose_wait_was_cancelled, a_standby_that_cannot_write, a_database_that_takes_no_session,
                     a_slot_that_was_made_by_hand, a_rule_that_was_added_by_hand, checks_that_are_turned_off):
        incident(c, op)


@pytest.mark.parametrize("incident", [all_roles_read_only, statistics_that_cannot_be_read, asynchronous_commits_in_maintenance_mode])
def test_a_claim_is_withdrawn(make, incident):
    incident(*start(make, 2, synchronous_mode=True))


def lose_a_tablespace(op, standby):
    """The standby keeps streaming and can be promoted, because nothing is stored in the tablespace."""
    os.symlink(standby.dir + "/unmounted", standby.dir + "/data/pg_tblspc/99999")
    op.finds("standby_cannot_write", standby, "No such file", "df -i")


def test_a_switchover_avoids_a_standby_that_cannot_write(make):
    c, op = start(make, 3)
    leader = c.leader()
    unfit, fit = c.others(leader)
    postmaster = leader.postmaster()
    lose_a_tablespace(op, unfit)
    claim = "unknown: the leader race could be won by %s; see the condition standby_cannot_write" % unfit.name
    wait_until(lambda: health(op)["failover"]["text"] == claim, BOUND, lambda: str(health(op)), 0.5)
    refused = op.run("switchover", "it", "--candidate", unfit.name, "--force")
    assert b"Switchover failed" in refused.stdout and b"a volume takes no new file" in refused.stderr, refused
    assert leader.postmaster() == postmaster and leader.is_primary()
    assert 'Successfully switched over to "%s"' % fit.name in op.ok("switchover", "it", "--force")


def test_the_only_standby_takes_over_although_it_cannot_write(make):
    c, op = start(make, 2)
    n0, n1 = c.members
    lose_a_tablespace(op, n1)
    power_off(n0)
    assert c.wait_leader(BOUND, but=n0) is n1
    assert "rule=X204" in n1.proc.text()


def test_a_claim_is_unknown_while_its_check_cannot_run(make):
    c, op = start(make, 2)
    n0, n1 = c.members
    wait_until(lambda: all(m.status("/patroni")[0] == 200 for m in c.members), BOUND, "both have a session")
    wait_until(lambda: health(op)["level"] == "ok", BOUND, "the checks have passed", 0.5)
    # The agents keep their open sessions, but can open no new one.
    op.edit("-s", 'postgresql.pg_hba=["local all postgres reject", "host all postgres all reject", "host replication all all trust"]')
    seen = wait_until(lambda: (h := health(op))["writes"]["ok"] is None and h["failover"]["ok"] is None and h, BOUND, "no claim", 0.5)
    assert seen["level"] == "warning" and seen["failover"]["candidate"] is None
    assert seen["writes"]["text"].startswith("unknown: the primary is n0, and its agent could not check it")
    assert seen["failover"]["text"].startswith("unknown: the candidate is n1, and its agent could not check it")
    assert c.leader() is n0 and n1.postmaster()


def test_writes_need_the_synchronous_standby_before_a_commit_waits(make):
    c, op = start(make, 2)
    n0 = c.members[0]

    def claim_with(names, level):
        op.edit("-p", "synchronous_standby_names=" + names, "-p", "synchronous_commit=" + level)
        in_effect = "SELECT 1 WHERE current_setting('synchronous_standby_names') = '%s' AND current_setting('synchronous_commit') = '%s'"
        wait_until(lambda: n0.sql(in_effect % (names, level)), BOUND, "the settings are in effect")
        return lambda: health(op)["writes"]["text"]

    for names, level, expected in (("absent", "on", "unknown: the primary is n0, and commits wait"), ("absent", "local", "yes, on n0"),
                                   ("ANY 2 (n1, absent)", "remote_write", "unknown: the primary is n0, and commits wait"),
                                   ("ANY 1 (n1, absent)", "remote_write", "yes, on n0")):
        claim = claim_with(names, level)
        wait_until(lambda claim=claim, expected=expected: claim().startswith(expected), BOUND, claim, 0.5)


def test_a_leader_whose_address_opens_no_session(make, pki, work):  # noqa: F811
    class WithTls(FastMember):
        def __init__(self, cluster, name):
            super().__init__(cluster, name)
            edit_file(self, "password: repl-pass}", "password: repl-pass, sslmode: verify-ca, sslrootcert: %s/ca.crt}" % pki)

    key, certificate = (shutil.copy(pki + "/server" + suffix, work) for suffix in (".key", ".crt"))
    os.chmod(key, 0o600)
    c, op = start(make, 2, member=WithTls, postgresql=settings({"ssl": "on", "ssl_key_file": key, "ssl_cert_file": certificate}))
    n0, n1 = c.members

    def install(name):
        shutil.copyfile("%s/%s.key" % (pki, name), key)
        shutil.copyfile("%s/%s.crt" % (pki, name), certificate)
        n0.sql("SELECT pg_reload_conf()")

    install("stranger")
    op.finds("cannot_log_in_to_leader", n1, "leader n0 .*certificate verify failed", "TLS certificate of n0")
    assert health(op)["writes"]["ok"] is None and c.leader() is n0
    install("server")
    op.all_clear()


def test_a_forgotten_transaction(make):
    c, op = start(make, 1)
    n0, = c.members
    with contextlib.closing(connect(n0)) as session:
        session.cursor().execute("BEGIN; SELECT 1")
        wait_until(lambda: n0.sql("SELECT 1 FROM pg_stat_activity WHERE now() - xact_start > '2 min'"), 2 * BOUND, "two minutes", 2)
        op.finds("idle_transaction", n0, "process %d of role postgres" % session.get_backend_pid(), "pg_terminate_backend")


def test_a_switchover_ends_the_queries_that_block_the_candidate(make):
    c, op = start(make, 2, postgresql=settings({"max_standby_streaming_delay": -1}))
    n0, n1 = c.members
    n0.sql("CREATE TABLE t AS SELECT 1 n")
    wait_until(lambda: n1.try_sql("SELECT 1 FROM t"), BOUND, "the table is replayed")
    with contextlib.closing(connect(n1)) as reader:
        reader.cursor().execute("BEGIN; SELECT * FROM t")
        n0.sql("TRUNCATE t; INSERT INTO t VALUES (2)")
        op.finds("replay_blocked", n1, "waits for a query", "pg_terminate_backend")
        assert health(op)["failover"]["text"] == "yes, n1 would take over, after ending the queries that block its replay"
        assert "Successfully switched over" in op.ok("switchover", "it", "--candidate", "n1", "--force")
        with contextlib.suppress(psycopg2.OperationalError):
            reader.cursor().execute("SELECT 1")
        assert reader.closed
    assert n1.is_primary() and n1.sql("SELECT n FROM t") == [(2,)]


def test_restart_keeps_a_server_that_the_installed_programs_cannot_start(make):
    usual = os.path.dirname(pg_bin("postgres"))

    class Linked(FastMember):
        def __init__(self, cluster, name):
            super().__init__(cluster, name)
            os.symlink(usual, self.dir + "/bin")
            edit_file(self, "bin_dir: " + usual, "bin_dir: %s/bin" % self.dir)

    c, op = start(make, 1, member=Linked)
    n0, = c.members
    postmaster = n0.postmaster()
    os.unlink(n0.dir + "/bin")
    os.symlink(programs_of(17 if int(n0.sql("SHOW server_version_num")[0][0]) // 10000 == 13 else 13), n0.dir + "/bin")
    assert b"the program postgres is version 1" in op.run("restart", "--force", "it", "n0").stdout
    assert n0.postmaster() == postmaster and n0.is_primary()
    refused = op.run("status", "--interval", "soon")
    assert refused.returncode != 0 and b"a duration such as 90s" in refused.stderr
    assert b"from 1 to" in op.run("restart", "it", "--rolling", "--force", "--step-timeout", "500w").stderr
    os.unlink(n0.dir + "/bin")
    os.symlink(usual, n0.dir + "/bin")
    op.gone("other_major_installed")
    assert "No member needs a restart" in op.ok("restart", "it", "--rolling", "--force", "--step-timeout", "5m")


def test_stop_keeps_a_server_that_would_not_start_again(make):
    c, op = start(make, 2)
    n1 = c.members[1]
    hba = pathlib.Path(n1.dir, "data/pg_hba.conf")
    valid = hba.read_text()
    hba.write_text(valid + "host all all all trsut\n")
    op.finds("hba_invalid", n1, "trsut", "would not start")
    configuration = c.store.get("config")
    for members in ([], ["n1"]):
        refused = op.run("stop", "it", *members, "--force")
        assert refused.returncode == 1 and b"PostgreSQL on n1 would not start again: pg_hba.conf" in refused.stderr, refused
    assert c.store.get("config") == configuration
    hba.write_text(valid)
    op.gone("hba_invalid")
    assert "PostgreSQL is stopped on n1" in op.ok("stop", "it", "n1", "--force")
