"""restore --copy starts a temporary server beside the cluster, and the cluster never notices it."""
import glob
import json
import os
import re
import signal
import subprocess

import psycopg2
import pytest

from features.backup_rig import BOUND, aside, fetched, newer_pgbackrest, kill_node
from features.pg_upgrade_rig import Upgrade
from members.incidents import Operator, connect, frozen, settings, stop
from namespaces.mounts import SmallDisk
from basics.servers import use_installed
from basics.util import alive, as_pg_user, give_to_pg_user, program, wait_until


def copy_of(m):
    return json.loads(m.status("/pgregent/restore", "POST", {"action": "show"}, BOUND)[1])["copy"]


def copy_pid(m):
    with open(m.dir + "/data.restore/temporary/data/postmaster.pid") as f:
        return int(f.readline())


def run_in(conn, *statements):
    """Returns the rows of the last statement."""
    try:
        conn.autocommit = True
        cursor = conn.cursor()
        for statement in statements:
            cursor.execute(statement)
        return cursor.fetchall() if cursor.description else None
    finally:
        conn.close()


def in_copy(m, query, database="postgres"):
    copy = copy_of(m)
    return run_in(psycopg2.connect(host=copy["host"], port=copy["port"], user=copy["user"], dbname=database), query)


def wait_running(m, rows):
    def runs():
        code, text = m.status("/pgregent/restore", "POST", {"action": "show"}, BOUND)
        return code == 200 and (json.loads(text)["copy"] or {}).get("state") == "running"
    wait_until(runs, BOUND, "the copy on %s runs" % m.name, 0.3)
    assert in_copy(m, "SELECT v FROM probe ORDER BY v") == [(v,) for v in rows]


def printed(output, word):
    return next(line.strip() for line in output.splitlines() if line.startswith("  ") and word in line)


def environment(b):
    return {"PATH": os.path.dirname(program("pgregentctl")) + ":" + os.environ["PATH"], "HOME": b.base}


def shell(b, line, **user):
    done = subprocess.run(["bash", "-o", "pipefail", "-c", line], env=environment(b), cwd="/", stdin=subprocess.DEVNULL, capture_output=True,
                          text=True, timeout=BOUND, **user)
    assert done.returncode == 0, (line, done.stdout, done.stderr)
    return done.stdout


def test_a_dropped_table_comes_back(backups):
    b = backups(n=1).start()
    n0, = b.c.members
    n0.sql("CREATE DATABASE shop")
    b.back_up()
    run_in(connect(n0, dbname="shop"), "CREATE TABLE orders(id serial PRIMARY KEY)", "INSERT INTO orders SELECT generate_series(1, 100)")
    target = b.insert(1)
    run_in(connect(n0, dbname="shop"), "DROP TABLE orders")
    b.insert(2)
    postmaster = n0.postmaster()

    said = b.ctl("restore", "--to", target, "--copy")
    for user in ({}, as_pg_user()):
        assert shell(b, printed(said, " psql ") + " -- -Atc 'SELECT count(*) FROM orders'", **user) == "100\n"
        shell(b, printed(said, "--copy-back").replace("TABLE", "orders"), **user)
        assert run_in(connect(n0, dbname="shop"), "DELETE FROM orders WHERE id > 1", "SELECT max(id) FROM orders") == [(1,)]
        run_in(connect(n0, dbname="shop"), "DROP TABLE orders")
    wait_running(n0, [1])
    b.operator.finds("temporary_copy", n0, "is running in .*data.restore/temporary", "--remove-copy")
    assert "temporary copy" in b.ctl("status", status=None) and printed(b.ctl("restore"), " psql ") == printed(said, " psql ")
    assert json.loads(b.ctl("restore", "--format", "json"))["copies"]["n0"]["databases"] == ["shop", "postgres"]

    pid = copy_pid(n0)
    assert printed(b.ctl("restore", "--to", target, "--copy"), " psql ") and copy_pid(n0) == pid
    assert "Nothing was changed" in b.ctl("restore", "--to", "latest", "--copy", text="n\n", status=1) and copy_pid(n0) == pid

    with subprocess.Popen(["bash", "-c", printed(said, " psql ") + " -- -c 'DO $$BEGIN LOOP END LOOP; END$$'"], env=environment(b),
                          stderr=subprocess.DEVNULL) as busy:
        backend, = wait_until(lambda: in_copy(n0, "SELECT pid FROM pg_stat_activity WHERE query LIKE 'DO%'"), BOUND, "the loop runs", 0.2)[0]
        os.kill(pid, signal.SIGKILL)
        try:
            wait_until(lambda: not alive(backend), BOUND, "the orphan is killed")
        finally:
            if alive(backend):
                os.kill(backend, signal.SIGKILL)
    assert busy.returncode != 0
    b.operator.finds("temporary_copy", n0, "is stopped in .*its server has exited", "--remove-copy")
    assert "is running" in shell(b, printed(b.ctl("restore"), "--copy"))

    pid = copy_pid(n0)
    assert "Removed the temporary copy on n0" in shell(b, printed(said, "--remove-copy"))
    assert aside(n0) == [] and not alive(pid)
    assert "No running member" in b.ctl("restore", "--remove-copy")
    b.operator.gone("temporary_copy")
    assert b.wait_rows([1, 2]).postmaster() == postmaster and b.stored() == {}

    for words, error in ((["--copy"], "needs --to"), (["--to", "latest", "--database", "shop"], "needs --copy"),
                         (["--to", "latest", "--copy", "--check"], "Only one of"), (["--remove-copy", "--finish"], "cannot be given with"),
                         (["--to", "latest", "--copy", "--database", "x" * 64], "1 to 63 bytes"),
                         (["--copy-back", "orders", "--to", "latest"], "cannot be given with --to")):
        assert error in b.ctl("restore", *words, status=2)
    assert "had ended before the target" in b.ctl("restore", "--to", "2001-01-01 00:00", "--copy", status=1)
    for body in ({"target": "undo"}, {"target": "latest", "timeline": -1}, {"target": "latest", "database": 1}):
        assert n0.status("/pgregent/restore", "POST", {"action": "copy", **body})[0] == 400


def test_copy_back_names_what_the_table_has_lost(backups):
    b = backups(n=1, postgresql=settings({"track_commit_timestamp": "on", "wal_level": "logical"})).start()
    n0, = b.c.members
    for name in ("source", "shop"):
        n0.sql("CREATE DATABASE " + name)
        run_in(connect(n0, dbname=name), "CREATE TABLE orders(id int PRIMARY KEY)", "CREATE PUBLICATION feed FOR TABLE orders")
    run_in(connect(n0, dbname="source"), "SELECT pg_create_logical_replication_slot('move', 'pgoutput')")
    port = n0.sql("SHOW port")[0][0]
    run_in(connect(n0, dbname="shop"), "CREATE TABLE old_orders() INHERITS (orders)", "CREATE TABLE plain()",
           "CREATE PUBLICATION everything FOR ALL TABLES",
           f"CREATE SUBSCRIPTION move CONNECTION 'host=127.0.0.1 port={port} user=postgres dbname=source' PUBLICATION feed "
           "WITH (create_slot = off, copy_data = off)")
    b.back_up()
    target = b.insert(1)
    run_in(connect(n0, dbname="shop"), "DROP TABLE orders, plain CASCADE")
    command = printed(b.ctl("restore", "--to", target, "--copy", "--database", "shop"), "--copy-back")
    assert len(shell(b, command.replace("TABLE", "plain")).splitlines()) == 1
    said = shell(b, command.replace("TABLE", "orders"))
    for advice in ("ALTER PUBLICATION feed ADD TABLE public.orders", "ALTER SUBSCRIPTION move REFRESH PUBLICATION", "public.old_orders inherited"):
        assert advice in said, said
    assert "everything" not in said


@pytest.mark.parametrize("owner", ["shop", "postgres"])
def test_copy_back_of_unusual_tables(backups, owner):
    b = backups(n=1).start()
    n0, = b.c.members
    n0.sql("CREATE ROLE shop; CREATE ROLE lead; CREATE ROLE analyst")
    n0.sql(f"CREATE DATABASE shop OWNER {owner} ENCODING 'LATIN1' LOCALE 'C' TEMPLATE template0")

    def in_shop(*statements):
        return run_in(connect(n0, dbname="shop"), "SET ROLE " + owner, *statements)
    in_shop("CREATE TABLE visits(day int PRIMARY KEY, note text) PARTITION BY LIST (day)", "CREATE INDEX ON visits(note)",
            "CREATE TABLE monday PARTITION OF visits FOR VALUES IN (1)", "CREATE TABLE tuesday PARTITION OF visits FOR VALUES IN (2)",
            "INSERT INTO visits VALUES (1, 'as it was'), (2, 'as it was')",
            "CREATE FUNCTION stamp() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.note = now(); RETURN NEW; END'",
            "CREATE TRIGGER stamp BEFORE INSERT ON visits FOR EACH ROW EXECUTE FUNCTION stamp()", "CREATE TABLE größe AS SELECT 'weiß' AS colour",
            "CREATE TABLE towns(zip int, town text)", "CREATE STATISTICS zip_town (dependencies) ON zip, town FROM towns",
            "CREATE TABLE cards(id int)", "GRANT SELECT ON cards TO lead WITH GRANT OPTION", "SET ROLE lead", "GRANT SELECT ON cards TO analyst")
    b.back_up()
    target = b.insert(1)
    in_shop("DROP TABLE monday, größe, towns, cards")
    command = printed(b.ctl("restore", "--to", target, "--copy", "--database", "shop"), "--copy-back")

    def copy_back(table):
        return shell(b, command.replace("TABLE", table))

    def refused(table):
        said = shell(b, "! %s 2>&1" % command.replace("TABLE", table))
        assert in_shop(f"SELECT to_regclass('{table}')") == [(None,)]
        in_copy(n0, re.search("run there: ([^,]*),", said)[1], "shop")
        return said
    assert "Copied the table größe" in copy_back("größe")
    assert in_shop("SELECT * FROM größe") == [("weiß",)]
    in_shop(re.search("(CREATE STATISTICS .*)", copy_back("towns"))[1])
    assert in_shop("SELECT stxname, stxkind::text FROM pg_statistic_ext") == [("zip_town", "{f}")]
    attach = re.search("in the cluster: (.*)", refused("monday"))[1]
    copy_back("monday")
    assert in_shop(attach, "SELECT day, note FROM visits ORDER BY day") == [(1, "as it was"), (2, "as it was")]
    assert in_shop("SELECT count(*) FROM pg_indexes WHERE tablename = 'monday'") == [(2,)]
    if owner == "shop":
        assert "lead has passed on a privilege" in refused("cards")
    copy_back("cards")
    assert in_shop("SELECT has_table_privilege('lead', 'cards', 'SELECT'), has_table_privilege('analyst', 'cards', 'SELECT')") == [
        (True, owner == "postgres")]


def test_copy_back_gives_no_role_more_than_it_had(backups):
    b = backups(n=1).start()
    n0, = b.c.members
    n0.sql("CREATE ROLE shop; CREATE ROLE analyst; CREATE ROLE migrator CREATEROLE")
    n0.sql("CREATE DATABASE shop OWNER shop")
    owners = {"shop": "shop", "postgres": "postgres"}
    for database, owner in owners.items():
        run_in(connect(n0, dbname=database), "SET ROLE " + owner, "ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO analyst",
               "CREATE TABLE cards(id serial, n int GENERATED ALWAYS AS IDENTITY)", "INSERT INTO cards DEFAULT VALUES",
               "REVOKE ALL ON cards FROM analyst", "CREATE TABLE prices()")
    run_in(connect(n0, dbname="shop"), "CREATE TABLE versions()", "ALTER TABLE versions OWNER TO migrator")
    b.back_up()
    target = b.insert(1)
    command = printed(b.ctl("restore", "--to", target, "--copy"), "--copy-back").split(" --copy-back")[0]
    for database, owner in owners.items():
        run_in(connect(n0, dbname=database), "DROP TABLE IF EXISTS cards, prices, versions")
        for table in ("cards", "prices"):
            shell(b, f"{command} --copy-back {table} --database {database}")
        assert run_in(connect(n0, dbname=database), "SET ROLE " + owner, "INSERT INTO cards DEFAULT VALUES",
                      "SELECT tablename, tableowner, has_table_privilege('analyst', tablename, 'SELECT'), (SELECT max(id + n) FROM cards) "
                      "FROM pg_tables WHERE tablename IN ('cards', 'prices') ORDER BY 1") == [("cards", owner, False, 4), ("prices", owner, True, 4)]
    assert "could run with the rights of migrator" in shell(b, f"! {command} --copy-back versions --database shop 2>&1")
    assert n0.sql("SELECT rolname FROM pg_roles WHERE rolname LIKE 'pgregent_copy_back%'") == []


def test_copy_back_refuses_what_would_reach_another_role(backups):
    b = backups(n=1, section={"program": fetched("pgbackrest-newest", "usr/bin/pgbackrest")}).start()
    n0, = b.c.members
    n0.sql("CREATE ROLE tenant; CREATE TABLE visits(i int) PARTITION BY LIST (i); CREATE TABLE own PARTITION OF visits DEFAULT; "
           "ALTER TABLE own OWNER TO tenant")
    refusals = {"visits": "The partition public.own belongs to tenant"}
    if int(n0.sql("SHOW server_version_num")[0][0]) >= 190000:
        n0.sql("CREATE TABLE cards(); CREATE PUBLICATION feed FOR ALL TABLES EXCEPT (TABLE cards)")
        refusals["cards"] = "The publication feed excludes public.cards"
    b.back_up()
    target = b.insert(1)
    n0.sql("DROP TABLE " + ", ".join(refusals))
    command = printed(b.ctl("restore", "--to", target, "--copy", "--database", "postgres"), "--copy-back")
    for table, refusal in refusals.items():
        said = shell(b, "! %s 2>&1" % command.replace("TABLE", table))
        assert refusal in said and n0.sql("SELECT to_regclass('%s')" % table) == [(None,)], said
        in_copy(n0, re.search("run there: ([^,]*),", said)[1])
        shell(b, command.replace("TABLE", table))


def test_copy_back_refuses_a_table_whose_rows_an_extension_keeps(backups):
    """The table is built like a hypertable of TimescaleDB."""
    b = backups(n=1).start()
    n0, = b.c.members
    n0.sql("CREATE EXTENSION hstore; CREATE SCHEMA chunks; ALTER EXTENSION hstore ADD SCHEMA chunks;"
           "CREATE TABLE metrics(v int); CREATE TABLE chunks.first() INHERITS (metrics); INSERT INTO chunks.first VALUES (7)")
    b.back_up()
    target = b.insert(1)
    n0.sql("DROP TABLE metrics CASCADE")
    command = printed(b.ctl("restore", "--to", target, "--copy", "--database", "postgres"), "--copy-back")
    advice = "CREATE TABLE old_rows AS TABLE public.metrics"
    said = shell(b, "! " + command.replace("TABLE", "metrics") + " 2>&1")
    assert "extension hstore" in said and advice in said, said
    assert n0.sql("SELECT to_regclass('metrics')") == [(None,)]
    in_copy(n0, advice)
    shell(b, command.replace("TABLE", "old_rows"))
    assert n0.sql("TABLE old_rows") == [(7,)]


@pytest.mark.parametrize("newest", [False, True], ids=["installed", "newest_pgbackrest"])
def test_one_database(backups, newest):
    b = backups(n=1, section={"cipher_pass": "secret", **({"program": fetched("pgbackrest-newest", "usr/bin/pgbackrest")} if newest else {})})
    n0, = b.start().c.members
    odd = "it's a=b"
    for name, rows in (("big", 10000), (odd, 3)):
        n0.sql('CREATE DATABASE "%s"' % name)
        run_in(connect(n0, dbname=name), "CREATE TABLE t AS SELECT generate_series(1, %d) AS v, repeat('x', 1000)" % rows, "VACUUM FREEZE t")
    wait_until(lambda: not glob.glob(n0.dir + "/data/pg_wal/archive_status/*.ready"), BOUND, "the archiver catches up", 0.2)
    b.back_up()
    run_in(connect(n0, dbname="big"), "UPDATE t SET v = 0 WHERE v < 100")
    n0.sql("CREATE DATABASE later")
    run_in(connect(n0, dbname="later"), "CREATE TABLE t AS SELECT 1 AS v")

    def restores(database, rows):
        """Returns the size that it has announced."""
        said = b.ctl("restore", "--to", "latest", "--copy", "--database", database, "--force")
        assert shell(b, printed(said, " psql ") + " -- -Atc 'SELECT count(*) FROM t'") == "%d\n" % rows
        return copy_of(n0)["bytes"]

    small = restores(odd, 3)
    used = sum(os.stat(f).st_blocks * 512 for f in glob.glob(n0.dir + "/data.restore/temporary/data/base/*/*"))
    assert used < small + (13 << 20)
    with pytest.raises(psycopg2.OperationalError, match="does not exist"):
        in_copy(n0, "SELECT 1", "big")
    assert restores("later", 1) < small
    # The backup has its files under the earlier name.
    n0.sql("ALTER DATABASE big RENAME TO renamed")
    assert restores("renamed", 10000) > small + (13 << 20)
    assert re.search('no database "typo" at the target, but these: .*later', b.ctl(
        "restore", "--to", "latest", "--copy", "--database", "typo", "--force", status=1))
    wait_until(lambda: aside(n0) == [], BOUND, "the failed copy is removed")


def test_the_copy_touches_nothing_of_the_cluster(backups, work):
    use_installed()
    b = backups(n=1, postgresql=settings(
        {"shared_preload_libraries": "pg_cron", "wal_level": "logical", "max_prepared_transactions": 5, "cron.use_background_workers": "on"}))
    n0, = b.start().c.members
    places = [n0.dir + "/space", n0.dir + "/short_lived"]
    for place in places:
        os.mkdir(place)
        give_to_pg_user(place)
    with open(n0.dir + "/notes", "w") as f:
        f.write("at the backup")
    give_to_pg_user(f.name)
    os.symlink(f.name, n0.dir + "/data/notes")
    run_in(connect(n0), "CREATE TABLESPACE s LOCATION '%s'" % places[0], "CREATE TABLE spaced TABLESPACE s AS SELECT 7 AS v",
           "CREATE EXTENSION pg_cron", "SELECT cron.schedule('* * * * *', 'SELECT 1')",
           "CREATE SUBSCRIPTION sub CONNECTION 'host=%s' PUBLICATION p WITH (connect = false)" % n0.dir, "ALTER SUBSCRIPTION sub ENABLE",
           "ALTER SYSTEM SET external_pid_file = '%s/external.pid'" % n0.dir, "ALTER SYSTEM SET listen_addresses = '127.0.0.1'")
    b.back_up()
    with open(n0.dir + "/notes", "w") as f:
        f.write("now")
    run_in(connect(n0), "BEGIN; LOCK spaced; INSERT INTO spaced VALUES (8); PREPARE TRANSACTION 'p'")
    target = b.insert(1)
    run_in(connect(n0), "COMMIT PREPARED 'p'", "CREATE TABLESPACE gone LOCATION '%s'" % places[1], "DROP TABLESPACE gone")

    assert "a tablespace was created after backup" in b.ctl("restore", "--to", "latest", "--copy", status=1)
    assert os.listdir(places[1]) == []
    b.ctl("restore", "--to", target, "--copy")
    assert in_copy(n0, "SET lock_timeout = '10s'; TABLE spaced") == [(7,)]
    in_copy(n0, "INSERT INTO spaced VALUES (9); SELECT pg_switch_wal()")
    assert n0.sql("TABLE spaced") == [(7,), (8,)] and len(os.listdir(places[0])) == 1
    kinds = {kind for kind, in in_copy(n0, "SELECT backend_type FROM pg_stat_activity")}
    assert kinds == {"client backend", "checkpointer", "background writer", "walwriter"}
    assert in_copy(n0, "SELECT current_setting('archive_mode'), current_setting('listen_addresses')") == [("off", "")]
    assert os.stat(copy_of(n0)["host"]).st_mode & 0o077 == 0
    assert not os.path.exists(n0.dir + "/external.pid")
    assert n0.sql("SELECT slot_name FROM pg_replication_slots") == n0.sql("SELECT pid FROM pg_stat_replication") == []
    b.ctl("restore", "--remove-copy")
    assert glob.glob(work + "/repo/archive/**/00000002*", recursive=True) == []
    assert n0.sql("TABLE spaced") == [(7,), (8,)]
    with open(n0.dir + "/notes") as f:
        assert f.read() == "now"


def test_the_copy_outlasts_what_happens_to_its_member(backups):
    b = backups(holds=True).start()
    n0, n1 = b.c.members
    b.back_up()
    target = b.insert(1)
    b.insert(2)

    b.hold("copy-restore")
    with b.spawn("restore", "--to", target, "--copy", "--member", "n1") as command:
        b.wait_held("copy-restore")
        command.send_signal(signal.SIGINT)
        command.wait(BOUND)
    stop(n1)
    b.release("copy-restore")
    n1.start()
    b.wait_rows([1, 2])

    b.hold("copy-restore")
    with b.spawn("restore", "--to", target, "--copy") as command:
        b.wait_held("copy-restore")
        command.send_signal(signal.SIGINT)
        command.wait(BOUND)
    b.operator.finds("temporary_copy", n0, "is restoring", "--remove-copy")
    os.kill(n0.helper("worker"), signal.SIGKILL)
    b.release("copy-restore")
    wait_running(n0, [1])
    assert aside(n1) == []

    pid = copy_pid(n0)
    os.kill(n0.helper("worker"), signal.SIGKILL)
    wait_until(lambda: "previous worker name=pgregent-backup copy-serve" in n0.proc.text(), BOUND, "the new worker takes the job over")
    wait_running(n0, [1])

    # The supervisor kills the member's server, and no other.
    b.wait_rows([1, 2])
    postmaster = n0.postmaster()
    with frozen(b.c.store.proc.pid):
        os.kill(postmaster, signal.SIGSTOP)
        wait_until(lambda: not alive(postmaster), BOUND, "the primary is fenced")
    b.wait_rows([1, 2])
    wait_running(n0, [1])
    assert copy_pid(n0) == pid

    assert "Success" in Operator(b.c, n0).ok("upgrade")
    wait_running(n0, [1])
    for end in (stop, kill_node):
        pid = copy_pid(n0)
        end(n0)
        wait_until(lambda: not alive(pid), BOUND, "the copy stops with its agent")
        n0.start()
        b.wait_rows([1, 2])
        wait_running(n0, [1])

    later = b.insert(3)
    b.insert(4)
    b.ctl("restore", "--to", later, "--force")
    b.wait_rows([1, 2, 3])
    b.ctl("restore", "--finish", "--force")
    wait_running(n0, [1])
    b.ctl("restore", "--remove-copy")
    assert aside(n0) == aside(n1) == []


@pytest.mark.root
def test_the_copy_never_fills_the_volume(backups):
    b = backups(n=1)
    n0, = b.c.members
    volume = SmallDisk(n0.dir + "/volume", 700 << 20)
    try:
        os.symlink(volume.path + "/data", n0.dir + "/data")
        os.mkdir(volume.path + "/data", 0o700)
        give_to_pg_user(volume.path + "/data")
        b.start().back_up()
        target = b.insert(1)
        volume.fill_until(300 << 20)
        assert re.search("no room for the copy .* are needed.*--database", b.ctl("restore", "--to", target, "--copy", status=1))
        volume.free()
        b.ctl("restore", "--to", target, "--copy")
        with pytest.raises(psycopg2.Error) as ended:
            in_copy(n0, "CREATE TABLE large AS SELECT repeat('x', 500) FROM generate_series(1, 2000000)")
        assert "No space left" not in str(ended.value)
        wait_until(lambda: "it was removed, because there is no room" in b.ctl("restore"), BOUND, "the copy gives way", 0.5)
        assert os.listdir(volume.path) == ["data"]
        b.insert(2)
        b.wait_rows([1, 2])
    finally:
        b.c.stop()
        volume.close()


def test_the_copy_keeps_its_version_in_a_major_upgrade(backups, work):
    u = Upgrade(work, n=1)
    b = backups(cluster=u.c, section={"program": newer_pgbackrest()})
    n0, = u.start().c.members
    b.back_up()
    b.ctl("restore", "--to", "latest", "--copy")
    version = in_copy(n0, "SHOW server_version")
    assert not [name for name in os.listdir(n0.tablespace) + os.listdir(n0.wal) if name.startswith("pgregent.") and name != "pgregent.leader"]
    u.command("--keep", "none", "--force")
    pid = copy_pid(n0)
    assert "Success" in Operator(b.c, n0).ok("upgrade")
    wait_until(lambda: not alive(pid), BOUND, "the copy stops for the upgrade of the agent")
    b.operator.finds("temporary_copy", n0, "is running", "--remove-copy")
    assert in_copy(n0, "SHOW server_version") == version != n0.sql("SHOW server_version")
