"""Incidents of a database that moves in: its subscription, and the passwords of its roles."""
import contextlib
import hashlib
import json
import os
import re
import subprocess
import tarfile

import psycopg2
import pytest

from basics import servers
from basics.util import as_pg_user, free_port, give_to_pg_user, pg_bin, wait_until
from features import poolers
from members.incidents import BOUND, FastMember, Operator, connect, edit_file, frozen, power_off, settings, start

PASSWORD = "s3cret-of-the-publisher"
# Quotes, a backslash, markup and a format: each must stay text.
NAME, DATABASE = 'mo"ve\' <b>%s\\', 'sh"op; x'


def quoted(name):
    return '"%s"' % name.replace('"', '""')


def execute(session, *statements):
    with contextlib.closing(session):
        session.autocommit = True
        cursor = session.cursor()
        for statement in statements:
            cursor.execute(statement)
        return cursor.fetchall() if cursor.description else None


class Publisher:
    """A server outside of the cluster, on which the role mover needs a password."""

    def __init__(self, work):
        self.data, self.port = os.path.join(work, "publisher"), free_port()
        os.mkdir(self.data, 0o700)
        give_to_pg_user(self.data)
        self.run("initdb", "-N", "-U", "postgres", "-E", "UTF8", "--locale=C")
        with open(self.data + "/pg_hba.conf", "w") as f:
            f.write("host all postgres 127.0.0.1/32 trust\nhost all mover 127.0.0.1/32 md5\n")
        self.start()
        self.sql("CREATE ROLE mover LOGIN REPLICATION PASSWORD '%s'" % PASSWORD, "CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (1)",
                 "ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO mover", "GRANT SELECT ON t TO mover", "CREATE PUBLICATION p FOR ALL TABLES")

    def run(self, program, *words):
        subprocess.run([pg_bin(program), "-D", self.data, *words], check=True, timeout=BOUND, stdout=subprocess.DEVNULL, cwd="/", **as_pg_user())

    def start(self):
        self.run("pg_ctl", "start", "-w", "-l", self.data + "/log", "-o", "-p %d -h 127.0.0.1 -k '' -c wal_level=logical -c fsync=off "
                 "-c shared_buffers=8MB -c autovacuum=off -c max_replication_slots=30 -c max_wal_senders=20 "
                 "-c max_prepared_transactions=5 -c logical_decoding_work_mem=64kB -c wal_sender_timeout=4s" % self.port)

    def stop(self):
        if os.path.exists(self.data + "/postmaster.pid"):
            self.run("pg_ctl", "stop", "-w", "-m", "fast")

    def sql(self, *statements):
        return execute(psycopg2.connect(host="127.0.0.1", port=self.port, user="postgres"), *statements)

    def connection(self, password=PASSWORD):
        return "CONNECTION 'host=127.0.0.1 port=%d dbname=postgres user=mover password=%s'" % (self.port, password)


@pytest.fixture
def publisher(work):
    server = Publisher(work)
    yield server
    server.stop()


class Move:
    """The subscription NAME in DATABASE of the leader."""

    def __init__(self, cluster, op, publisher):
        self.leader, self.op, self.publisher = cluster.leader(), op, publisher
        self.leader.sql("CREATE DATABASE " + quoted(DATABASE))
        self.sql("CREATE TABLE t (id int PRIMARY KEY)")

    def sql(self, *statements):
        return execute(connect(self.leader, dbname=DATABASE), *statements)

    def create(self, *options):
        self.sql("CREATE SUBSCRIPTION %s %s PUBLICATION p WITH (%s)"
                 % (quoted(NAME), self.publisher.connection(), ", ".join(["slot_name = move", *options])))

    def alter(self, how):
        self.sql("ALTER SUBSCRIPTION %s %s" % (quoted(NAME), how))

    def shown(self):
        members = self.op.status().get("members", [])
        return next((s for m in members for s in m.get("subscriptions", []) if (s["name"], s["database"]) == (NAME, DATABASE)), {})

    def shows(self, **wanted):
        wait_until(lambda: wanted.items() <= self.shown().items(), BOUND, lambda: "%s in %s" % (wanted, self.shown()), 0.5)

    def follows(self):
        self.shows(state="following", lag_bytes=0, reason=None)
        self.op.gone("subscription_stuck")
        wait_until(lambda: self.sql("TABLE t ORDER BY 1") == self.publisher.sql("TABLE t ORDER BY 1"), BOUND, "both sides have the same rows")

    def is_stuck(self, error, advice):
        finding = self.op.finds("subscription_stuck", self.leader, error, advice)
        assert self.op.status()["health"]["level"] == "warning"
        everything = [self.leader.status(path)[1] for path in ("/pgregent/status", "/pgregent/events", "/metrics")]
        assert PASSWORD not in "".join(everything) + self.op.last + str(self.op.status())
        assert PASSWORD not in self.leader.cluster.store.get("members/" + self.leader.name)
        return finding

    def follow(self, hint):
        """Runs the statement of a hint, in the database that it names."""
        statement, database = re.search(r'(ALTER SUBSCRIPTION .*) in database "((?:[^"]|"")*)"', hint).groups()
        execute(connect(self.leader, dbname=database.replace('""', '"')), statement)


def retrying(member=FastMember):
    """Like a real server's, these workers do not start again at once."""
    class Retrying(member):
        def __init__(self, *args, **kw):
            super().__init__(*args, **kw)
            edit_file(self, "wal_retrieve_retry_interval: 100ms", "wal_retrieve_retry_interval: 2s")
    return Retrying


def test_a_subscription_that_does_not_wait_for_a_standby_counts_under_could_lose(make, publisher):
    c, op = start(make, 2, synchronous_mode=True)
    move = Move(c, op, publisher)

    def loss_has(words):
        return wait_until(lambda: words in (loss := op.status()["health"]["data_loss"])["text"] and loss, BOUND, "Could lose: " + words, 0.5)
    loss_has("no acknowledged commit")
    # The subscription's own setting overrides this one.
    move.leader.sql("ALTER DATABASE %s SET synchronous_commit = on" % quoted(DATABASE))
    move.create()
    move.follows()
    assert "%s in database %s: following, lag " % (NAME, DATABASE) in op.run("status").stdout.decode()
    labels = r'database="sh\"op; x",subscription="mo\"ve' + "' <b>%s" + r'\\"'
    wait_until(lambda: labels + "} 0\n" in move.leader.status("/metrics")[1], BOUND, "the metric of the lag")
    assert labels + ',state="following"} 1\n' in move.leader.status("/metrics")[1]
    for level in ("off", "'FALSE'", "LOCAL"):
        move.alter("SET (synchronous_commit = %s)" % level)
        finding = op.finds("subscription_not_synchronous", move.leader, r"confirms rows before a standby has them.*: 1\)", "ALTER SUBSCRIPTION")
        assert not loss_has("rows of subscription " + NAME)["synchronous"]
        move.follow(finding.hint)
        assert loss_has("no acknowledged commit")["synchronous"]
        op.gone("subscription_not_synchronous")
    move.alter("SET (synchronous_commit = remote_write)")
    loss_has("if the standby loses power too")
    move.alter("SET (synchronous_commit = off)")
    op.edit("-s", "ignore_conditions=[subscription_not_synchronous]")
    op.gone("subscription_not_synchronous")
    advice = loss_has("until you run")["text"]
    move.alter("DISABLE")
    move.shows(state="disabled", lag_bytes=None)
    loss_has("no acknowledged commit")
    move.follow(advice)
    move.alter("ENABLE")
    move.shows(state="following", synchronous_commit="on")
    op.edit("-s", "synchronous_mode=off")
    loss_has("a subscription does not get such rows again")


def fail_over_without(move, work, has_arrived):
    """The standbys get none of the WAL that the subscription writes for `work`, and then the leader is lost."""
    old, cluster = move.leader, move.leader.cluster
    wait_until(lambda: move.op.status()["health"]["failover"]["ok"], BOUND, "Failover: yes", 0.5)
    with contextlib.ExitStack() as stack:
        for (pid,) in old.sql("SELECT pid FROM pg_stat_replication"):
            stack.enter_context(frozen(pid))
        work()
        wait_until(has_arrived, BOUND, "the leader has written the rows")
        # A power cut ends all processes at once. A worker that outlives its postmaster would stop waiting.
        for (pid,) in old.sql("SELECT pid FROM pg_stat_subscription WHERE pid IS NOT NULL"):
            stack.enter_context(frozen(pid))
        power_off(old)
    move.leader = move.op.at = cluster.wait_leader(BOUND, but=old)
    old.start()
    cluster.wait_followed(move.leader, BOUND)


def strict_cluster(make, publisher):
    c, op = start(make, 2, synchronous_mode=True, synchronous_mode_strict=True, postgresql=settings({"max_prepared_transactions": 5}))
    return Move(c, op, publisher)


def a_worker_waits(move):
    return lambda: move.leader.sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND backend_type LIKE 'logical%'")


def test_rows_are_lost_in_a_failover_only_until_the_cure(make, publisher):
    def is_confirmed():
        return publisher.sql("SELECT 1 FROM pg_replication_slots WHERE confirmed_flush_lsn >= pg_current_wal_flush_lsn()")
    move = strict_cluster(make, publisher)
    move.create()
    move.follows()
    fail_over_without(move, lambda: publisher.sql("INSERT INTO t VALUES (2)"), is_confirmed)
    publisher.sql("INSERT INTO t VALUES (3)")
    wait_until(lambda: move.sql("TABLE t ORDER BY 1") == [(1,), (3,)], BOUND, "the subscription goes on without the second row")
    move.sql("INSERT INTO t VALUES (2)")

    # The running worker has to take the change.
    move.follow(move.op.finds("subscription_not_synchronous", move.leader, "off", "ALTER SUBSCRIPTION").hint)
    fail_over_without(move, lambda: publisher.sql("INSERT INTO t VALUES (4)"), a_worker_waits(move))
    move.follows()


@pytest.mark.parametrize("kind", ["copy", "streamed", "prepared"])
def test_a_synchronous_subscription_loses_no_row(make, publisher, kind):
    move, major = strict_cluster(make, publisher), servers.major()
    options = {"streamed": ["streaming = " + ("parallel" if major >= 16 else "on")] * (major >= 14), "prepared": ["two_phase"] * (major >= 15)}
    rows = "INSERT INTO t SELECT generate_series(2, 5000)"
    if kind == "copy":
        publisher.sql(rows)
        with contextlib.closing(connect(move.leader, dbname=DATABASE)) as holder:
            holder.cursor().execute("BEGIN; LOCK t IN SHARE MODE")
            move.create("synchronous_commit = on")
            wait_until(lambda: move.sql("SELECT 1 FROM pg_locks WHERE relation = 't'::regclass AND NOT granted"), BOUND, "the copy begins")
            publisher.sql("INSERT INTO t VALUES (0)")
            fail_over_without(move, lambda: holder.cursor().execute("ROLLBACK"), a_worker_waits(move))
    else:
        move.create("synchronous_commit = on", *options[kind])
        move.follows()
        wait_until(lambda: not move.sql("SELECT 1 FROM pg_subscription s WHERE to_jsonb(s)->>'subtwophasestate' = 'p'"), BOUND, "two_phase is on")
        statements = [rows] if kind == "streamed" else ["BEGIN", rows, "PREPARE TRANSACTION 'x'", "COMMIT PREPARED 'x'"]
        fail_over_without(move, lambda: publisher.sql(*statements), a_worker_waits(move))
    move.follows()
    assert move.op.status()["health"]["data_loss"]["synchronous"]


def test_one_unsafe_subscription_is_found_among_more_than_status_lists(make, publisher):
    c, op = start(make, 2, synchronous_mode=True)
    move = Move(c, op, publisher)
    statement = "CREATE SUBSCRIPTION a%d %s PUBLICATION p WITH (connect = false)"
    execute(connect(move.leader), *[statement % (i, publisher.connection()) for i in range(120)])
    move.create()
    op.finds("subscription_not_synchronous", move.leader, r": 1\)", quoted(NAME))
    move.follows()
    assert "and 90 more" in op.run("status").stdout.decode()


def a_duplicate_key(move):
    move.sql("INSERT INTO t VALUES (2)")
    move.publisher.sql("INSERT INTO t VALUES (2), (3)")
    move.is_stuck("is stuck: (duplicate key value violates unique constraint|conflict detected)", "Delete or change the row")
    wait_until(lambda: move.shown().get("lag_bytes"), BOUND, "a lag")
    move.sql("DELETE FROM t WHERE id = 2")


def a_missing_table(move):
    move.publisher.sql("CREATE TABLE late (id int PRIMARY KEY)", "INSERT INTO late VALUES (1)")
    move.is_stuck('target relation "public.late" does not exist', "REFRESH PUBLICATION")
    move.sql("CREATE TABLE late (id int PRIMARY KEY)")


def a_missing_column(move):
    move.publisher.sql("ALTER TABLE t ADD note text", "INSERT INTO t VALUES (6, 'new')")
    move.is_stuck('is missing (some )?replicated column', "its missing columns")
    move.sql("ALTER TABLE t ADD note text")


def a_copy_that_fails(move):
    move.sql("INSERT INTO late VALUES (1)")
    move.alter("REFRESH PUBLICATION")
    move.is_stuck('duplicate key value violates unique constraint "late_pkey"', "Delete or change the row")
    move.shows(state="stuck", tables=2, tables_ready=1)
    with contextlib.closing(connect(move.leader, dbname=DATABASE)) as holder:
        holder.cursor().execute("BEGIN; DELETE FROM late")
        move.shows(state="copying", tables_ready=1)
        holder.cursor().execute("COMMIT")


def a_publisher_that_is_down(move):
    move.publisher.stop()
    move.is_stuck("could not connect to the publisher", "Start the publisher")
    move.shows(state="stuck", lag_bytes=None)
    move.publisher.start()


def a_wrong_password(move):
    move.alter(move.publisher.connection(PASSWORD + "-2"))
    move.is_stuck("password authentication failed", "ALTER SUBSCRIPTION and CONNECTION")
    move.alter(move.publisher.connection())


def a_slot_that_is_gone(move):
    move.alter("DISABLE")
    wait_until(lambda: move.publisher.sql("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE NOT active"),
               BOUND, "an idle slot")
    move.publisher.sql("INSERT INTO t VALUES (4)")
    move.alter("ENABLE")
    move.is_stuck("replication slot .?move", "set its slot_name to NONE, drop it, empty its tables, and create it again")
    move.alter("DISABLE")
    move.alter("SET (slot_name = NONE)")
    move.sql("DROP SUBSCRIPTION " + quoted(NAME), "TRUNCATE t", "DROP TABLE IF EXISTS late")
    move.publisher.sql("DROP TABLE IF EXISTS late")
    move.create()


def an_error_that_disables(move):
    move.alter("SET (disable_on_error = on)")
    move.sql("INSERT INTO t VALUES (5)")
    move.publisher.sql("INSERT INTO t VALUES (5)")
    finding = move.is_stuck("is disabled after an error: (duplicate key|conflict detected)", "ENABLE")
    move.sql("DELETE FROM t WHERE id = 5")
    move.follow(finding.hint)
    move.follows()
    move.alter("DISABLE")
    move.shows(state="disabled", reason=None)
    move.alter("ENABLE")


def go_through(move, *incidents):
    move.create()
    move.follows()
    for incident in incidents:
        incident(move)
        move.follows()


def test_a_stuck_subscription_is_named_with_the_error_of_the_server(make, publisher):
    c, op = start(make, 1, retrying())
    go_through(Move(c, op, publisher), a_duplicate_key, a_missing_table, a_copy_that_fails, a_missing_column, a_wrong_password,
               *[an_error_that_disables] * (servers.major() >= 15))


class CollectingMember(FastMember):
    def __init__(self, *args, **kw):
        super().__init__(*args, **kw)
        edit_file(self, "logging_collector: 'off'", "logging_collector: 'on'\n    log_destination: csvlog")


@pytest.mark.parametrize("destination", ["stderr", "csvlog"])
def test_a_bug_report_has_no_value_of_a_row(make, publisher, work, destination):
    class Logging(FastMember):
        def __init__(self, cluster, name, **kw):
            super().__init__(cluster, name, **kw)
            edit_file(self, "logging_collector: 'off'", "logging_collector: 'on'\n    log_destination: " + destination)
            edit_file(self, "restapi:\n", "log: {dir: %s}\nrestapi:\n" % self.dir)

    c, op = start(make, 1, retrying(Logging))
    move = Move(c, op, publisher)
    move.leader.sql("CREATE TABLE customers (email text PRIMARY KEY, note text, age int CHECK (age > 0))")
    move.leader.sql("INSERT INTO customers VALUES ('private-key')")
    for values in ("'private-key'", "'a', 'private-row\nprivate \"line\", too', -987654321", "'b', '', 'private-input'"):
        assert move.leader.try_sql("INSERT INTO customers VALUES (%s)" % values) is None
    move.create()
    move.follows()
    move.sql("CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN RAISE 'bad customer %', NEW.id; END$$",
             "CREATE TRIGGER refuse BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION refuse()", "ALTER TABLE t ENABLE ALWAYS TRIGGER refuse")
    publisher.sql("INSERT INTO t VALUES (987654321)")
    move.is_stuck("is stuck: bad customer 987654321", "Correct what the error")
    op.ok("report", "-o", work + "/report.tar")
    with tarfile.open(work + "/report.tar") as tar:
        files = {os.path.basename(f.name): tar.extractfile(f).read().decode() for f in tar}
    assert [name for name, text in files.items() if re.search('private[- ]|987654321', text)] == []
    assert all("subscription_stuck" in files[name] for name in ("status.json", "events.json"))
    assert "is stuck: " in files["agent.log"]
    for kept in ('unique constraint "customers_pkey"', "INSERT INTO customers VALUES", "ready to accept connections"):
        assert kept in files["postgresql.log"]


def test_errors_are_found_in_a_csv_log_and_without_any_log(make, publisher):
    c, op = start(make, 1, retrying(CollectingMember))
    move = Move(c, op, publisher)
    go_through(move, a_duplicate_key)
    execute(connect(move.leader), "ALTER SYSTEM SET log_min_messages = panic", "SELECT pg_reload_conf()",
            "ALTER SYSTEM SET log_filename = 'silent.log'", "SELECT pg_reload_conf()")
    for incident in (a_publisher_that_is_down, a_slot_that_is_gone):
        incident(move)
        move.follows()


def test_roles_whose_md5_password_is_rejected_are_named(make):
    def rules(*lines):
        op.edit("-s", "postgresql.pg_hba=[%s]" % ", ".join(["host all postgres 127.0.0.1/32 trust", *lines]))

    def logs_in(role, password):
        with contextlib.suppress(psycopg2.OperationalError):
            return execute(connect(n0, role, password=password), "SELECT 1")
    c, op = start(make, 1, postgresql=settings({"password_encryption": "scram-sha-256"}))
    n0 = c.members[0]
    hashes = {role: "md5" + hashlib.md5(("old" + role).encode()).hexdigest() for role in ("reports", "shop", "wiki")}
    for role, hashed in hashes.items():
        n0.sql("CREATE ROLE %s LOGIN PASSWORD '%s'" % (role, hashed))
    n0.sql("CREATE ROLE legacy ROLE reports; CREATE ROLE retired PASSWORD '%s'" % hashes["shop"])
    rules("host all +legacy all md5", "host all all all scram-sha-256", "host all wiki all md5")
    finding = op.finds("old_password_rejected", n0, r"role shop cannot log in .* line \d+ of pg_hba.conf .*: 2; also wiki\)", '\\password "shop"')
    assert logs_in("reports", "old") and not logs_in("shop", "old") and not logs_in("wiki", "old")
    assert not any(hashed[3:] in op.last + n0.status("/pgregent/status")[1] + n0.proc.text() for hashed in hashes.values())
    assert b"--new-password" in op.run("create-app", "shop").stderr
    printed = finding.run("pgregentctl create-app shop --database DATABASE --new-password", DATABASE="shop")
    assert logs_in("shop", re.search(r"Password: (\S+)", printed)[1])
    finding = op.finds("old_password_rejected", n0, r"role wiki .*: 1\)", '\\password "wiki"')
    subprocess.run([pg_bin("psql"), "-XU", "postgres", "-h", "127.0.0.1", "-p", str(n0.pg),
                    "-c", finding.advised("SET password_encryption = 'scram-sha-256';"),
                    "-c", finding.advised('\\password "wiki"')], input=b"old\nold\n", check=True, timeout=BOUND, start_new_session=True)
    assert logs_in("wiki", "old")
    op.gone("old_password_rejected")


def test_roles_whose_md5_password_fails_only_at_the_pooler_are_named(work):
    def admit(*rules):
        op.edit("-s", "postgresql.pg_hba=" + json.dumps(poolers.HBA[:-1] + [*rules, poolers.HBA[-1]]))

    def refusal(port):
        return poolers.refusal(port, user="shop", password="old")
    cluster = poolers.new_cluster(work, n=2, section={"use_pg_hba": True})
    try:
        leader = poolers.started(cluster).leader()
        op = Operator(cluster, leader)
        leader.sql("CREATE ROLE shop LOGIN PASSWORD 'md5%s'; CREATE ROLE legacy ROLE shop" % hashlib.md5(b"oldshop").hexdigest())
        for rule, works_directly in (("host all +legacy 127.0.0.1/32 md5", True), ("host all shop 127.0.0.9/32 md5", False)):
            admit(rule)
            op.finds("old_password_rejected", leader, r"role shop .* through the pooler line \d+", '\\password "shop"')
            wait_until(lambda: refusal(leader.write_port) and bool(refusal(leader.pg)) != works_directly, BOUND, "the pooler refuses the role")
            admit("host all shop 127.0.0.0/8 md5")
            op.gone("old_password_rejected")
            wait_until(lambda: not refusal(leader.write_port), BOUND, "the pooler admits the role")
        create = "EXECUTE format('CREATE ROLE r%s LOGIN PASSWORD %L', i, 'md5' || md5('x'))"
        leader.sql("DO $$BEGIN FOR i IN 1..3000 LOOP %s; END LOOP; END$$" % create, BOUND)
        op.finds("old_password_rejected", leader, r"role r1 .*: 1000; also r10, ", "password")
    finally:
        cluster.stop()
