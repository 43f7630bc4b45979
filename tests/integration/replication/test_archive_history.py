"""A restore to the latest timeline is complete although a timeline ID was skipped: the primary closes the gap among the archive's history
files, keeps a real file of that ID, and never blocks PostgreSQL's archiver."""
import os
import pathlib
import shutil
import signal
import subprocess

import pytest

from features.archive_rig import complete_files
from members.cluster import Cluster
from basics.util import Postgres, Process, as_pg_user, give_to_pg_user, run_pg, wait_until

# Both run in the data directory. A member with a file "cut" cannot reach the archive, and one with "picky" cannot archive timeline 2's history.
COPY = "test ! -e ../cut && test ! -e ../picky -o %f != 00000002.history && cp %p ../../archive/%f"
# Two promotions from one segment archive a .partial file of the same name, which is another matter.
NO_OVERWRITE = "case %f in *.partial) exit 0;; esac; test ! -e ../../archive/%f && " + COPY
RESTORE = "cp ../../archive/%f %p 2>/dev/null"
GAP = "00000002.history"


class Archive:
    def __init__(self, work, archive_command, restore_command=None):
        self.work, self.dir = work, work + "/archive"
        os.mkdir(self.dir)
        give_to_pg_user(self.dir)
        parameters = {"archive_mode": "on", "archive_command": archive_command}
        if restore_command:
            parameters["restore_command"] = restore_command
        self.cluster = Cluster(work, 2, last_leader_timeout=0, maximum_lag_on_failover=1 << 30, postgresql={"parameters": parameters})
        self.n0, self.n1 = self.cluster.members

    def skip_timeline_2(self, archived):
        """After a base backup n1 begins timeline 2 and stops; n0, which never saw it, begins timeline 3."""
        c, n0, n1 = self.cluster.start(), self.n0, self.n1
        n0.sql("CREATE TABLE t(v int)")
        self.back_up()
        c.wait_followed(n0)
        if not archived:
            touch(n1, "cut")
        stop(n0)
        c.wait_leader(60, but=n0)
        wait_until(lambda: c.store.json("history"), 30, "timeline 2 is in /history")
        if archived:
            self.wait_for(GAP)
        stop(n1)
        touch(n0, "cut")
        self.lead(n0, 3)

    def back_up(self):
        run_pg(["pg_basebackup", "-D", self.work + "/backup", "-h", "127.0.0.1", "-p", str(self.n0.pg), "-U", "replicator", "-c", "fast", "-N"])

    def has(self, name):
        return os.path.exists(self.dir + "/" + name)

    def restore_settings(self):
        return "restore_command = '%s'\n" % RESTORE

    def lead(self, m, timeline):
        """The archive is unreachable meanwhile, or restore_command would make the member follow the other timeline."""
        hidden = self.dir + ".hidden"
        os.rename(self.dir, hidden)
        m.start()
        wait_until(m.is_primary, 60, m.name + " leads")
        os.rename(hidden, self.dir)
        assert m.sql("SELECT substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8)") == [("%08X" % timeline,)]

    def wait_for(self, name, primary=None):
        """A reload or a WAL switch wakes the archiver, which otherwise looks for work once a minute."""
        def there():
            if primary:
                primary.sql("SELECT pg_reload_conf()" if primary.sql("SHOW server_version_num")[0][0] >= "14" else "SELECT pg_switch_wal()")
            return self.has(name)
        wait_until(there, 90, name + " is archived", every=0.2)

    def write(self, primary):
        """Adds a row, and waits until its WAL is archived."""
        primary.sql("INSERT INTO t VALUES (1)")
        self.wait_for(primary.sql("SELECT pg_walfile_name(pg_switch_wal())")[0][0], primary)

    def text(self, name):
        with open(self.dir + "/" + name) as f:
            return f.read()

    def restored_rows(self):
        """A restore without the agent, with PostgreSQL's default recovery target."""
        os.mkdir(self.work + "/restored")
        give_to_pg_user(self.work + "/restored")
        settings = self.restore_settings()
        pg = Postgres(self.work + "/backup", self.work + "/restored")
        with open(pg.data + "/postgresql.conf", "a") as f:
            f.write("archive_mode = off\nhba_file = 'pg_hba.conf'\n" + settings)
        subprocess.run(["touch", pg.data + "/recovery.signal"], check=True, **as_pg_user())
        server = Process(pg.argv(), self.work + "/restored.log", cwd=pg.data, **as_pg_user())
        try:
            wait_until(lambda: pg.up() and pg.sql("SELECT pg_is_in_recovery()") == "f", 60, "the restore has finished", every=0.2)
            return int(pg.sql("SELECT count(*) FROM t"))
        finally:
            pg.kill_leftovers()
            server.kill()


class Repository(Archive):
    """The same with pgBackRest as the user's own tool."""

    def __init__(self, work):
        self.program = ["pgbackrest", "--config=%s/pgbackrest.conf" % work, "--stanza=shop"]
        super().__init__(work, "test ! -e ../cut && %s --pg1-path=$PWD archive-push %%p" % " ".join(self.program))
        with open(work + "/pgbackrest.conf", "w") as f:
            f.write(f"[global]\nrepo1-path={self.dir}\nlock-path={self.n0.dir}\nlog-level-file=off\nstart-fast=y\ncompress-type=lz4\n")

    def run(self, *args):
        subprocess.run(self.program + list(args), check=True, cwd="/", timeout=120, **as_pg_user())

    def back_up(self):
        n0 = self.n0
        for command in ("stanza-create", "backup"):
            self.run(f"--pg1-path={n0.dir}/data", f"--pg1-port={n0.pg}", f"--pg1-socket-path={n0.dir}", "--pg1-user=postgres", command)

    def has(self, name):
        return bool(complete_files(f"{self.dir}/archive/shop/**/{name}*"))

    def restore_settings(self):
        """pgBackRest writes restore_command itself, with the path of the directory. The server runs in a copy of it."""
        self.run(f"--pg1-path={self.work}/backup", "restore")
        auto_conf = pathlib.Path(self.work, "backup/postgresql.auto.conf")
        auto_conf.write_text(auto_conf.read_text().replace(self.work + "/backup", self.work + "/restored/data"))
        return ""


def touch(m, name):
    open(m.dir + "/" + name, "w").close()


def reconnect(m):
    os.unlink(m.dir + "/cut")


def stop(m):
    m.proc.signal(signal.SIGTERM)
    m.proc.wait(60)


@pytest.fixture
def archive(work):
    made = []
    yield lambda *commands: made.append(Archive(work, *commands)) or made[-1]
    for a in made:
        a.cluster.stop()


def test_a_restore_is_complete_without_restore_command_in_the_cluster(archive):
    a = archive(COPY)
    a.skip_timeline_2(archived=False)
    reconnect(a.n0)
    a.write(a.n0)
    a.wait_for(GAP)
    assert a.restored_rows() == 1


def test_a_plain_pgbackrest_restore_is_complete(work):
    a = Repository(work)
    try:
        a.skip_timeline_2(archived=False)
        reconnect(a.n0)
        a.write(a.n0)
        a.wait_for(GAP)
        assert a.restored_rows() == 1
    finally:
        a.cluster.stop()


def test_a_real_history_file_is_kept_and_an_old_gap_is_closed(archive):
    a = archive(COPY, RESTORE)
    a.skip_timeline_2(archived=True)
    n0, real = a.n0, a.text(GAP)
    reconnect(n0)
    a.write(n0)
    wait_until(lambda: n0.proc.text().count("job ended name=history lookup") >= 2, 60, "the archive is checked")
    assert a.text(GAP) == real and "no recovery target specified" in real

    # The gap of an earlier version, on a primary that was cloned later and so has no such file itself.
    os.unlink(a.dir + "/" + GAP)
    os.unlink(n0.dir + "/data/pg_wal/" + GAP)
    touch(n0, "picky")
    os.kill(n0.helper("worker"), signal.SIGKILL)
    wait_until(lambda: "queuing it for PostgreSQL's archiver" in n0.proc.text(), 60, "the gap is found")
    a.write(n0)
    wait_until(lambda: "could not archive timeline history file " + GAP in n0.proc.text(), 60, "a warning names the file")
    os.unlink(n0.dir + "/picky")
    a.wait_for(GAP, n0)
    assert a.restored_rows() == 2


def test_a_command_that_refuses_to_overwrite_never_blocks_the_archiver(archive):
    a = archive(NO_OVERWRITE)
    a.skip_timeline_2(archived=False)
    n0, n1 = a.n0, a.n1
    reconnect(n0)
    a.write(n0)
    a.wait_for(GAP)
    # n0 is lost for good, and n1 is all that is left. Its real file of timeline 2 is still queued, and the archive has the placeholder.
    stop(n0)
    shutil.rmtree(n0.dir + "/data")
    reconnect(n1)
    assert os.path.exists(n1.dir + "/data/pg_wal/archive_status/" + GAP + ".ready")
    a.cluster.store.delete("history")
    n1.start()
    a.cluster.wait_leader(60, but=n0)
    a.write(n1)
    wait_until(lambda: "could not archive timeline history file " + GAP in n1.proc.text(), 60, "a warning names the file")
    assert a.restored_rows() == 1
