"""Where a copy goes besides the data directory: tablespace locations and the WAL directory, which others use, too, and which a copy that
failed, or a data directory that was emptied by hand, leaves behind."""
import os
import shutil
import signal

from members.cluster import Cluster, Member
from basics.util import give_to_pg_user, wait_until


class PlacesMember(Member):
    """n1 has its WAL and the tablespace in places of its own."""

    def __init__(self, cluster, name):
        super().__init__(cluster, name)
        self.ts, self.wal = (os.path.join(cluster.base, what + name) for what in ("ts", "wal"))
        os.mkdir(self.ts)
        give_to_pg_user(self.ts)
        if name == "n0":
            return
        with open(self.yml) as f:
            text = f.read()
        options = "  basebackup:\n  - no-sync\n  - waldir: %s\n  - tablespace-mapping: %s=%s\n  - max-rate: 8M\n  - checkpoint: fast\n" % (
            self.wal, cluster.members[0].ts, self.ts)
        with open(self.yml, "w") as f:
            f.write(text.replace("  basebackup:\n  - no-sync\n", options, 1))


def empty(directory):
    for name in os.listdir(directory):
        path = os.path.join(directory, name)
        shutil.rmtree(path) if os.path.isdir(path) and not os.path.islink(path) else os.unlink(path)


def test_places_of_a_copy(work):
    c = Cluster(work, n=0)
    n0 = PlacesMember(c, "n0")
    c.members.append(n0)
    n1 = PlacesMember(c, "n1")
    c.members.append(n1)
    try:
        n0.start()
        wait_until(n0.is_primary, 40, "n0 leads")
        n0.sql("CREATE TABLESPACE far LOCATION '%s'" % n0.ts)
        n0.sql("CREATE TABLE t TABLESPACE far AS SELECT repeat('x', 500) FROM generate_series(1, 30000)")
        n0.sql("CHECKPOINT")
        version = os.listdir(n0.ts)[0]
        n1.start()
        # Any fault of the network does that: the tablespace is half copied.
        wait_until(lambda: os.path.isdir(os.path.join(n1.ts, version)), 40, "the tablespace is being copied")
        wait_until(lambda: n0.sql("SELECT count(pg_terminate_backend(pid)) FROM pg_stat_progress_basebackup") == [(1,)], 5, "it is cut off")

        def whole():
            return n1.streams_from_somebody() and n1.try_sql("SELECT count(*) FROM t") == [(30000,)]
        wait_until(whole, 60, "the next copy succeeds")
        assert "replica method basebackup failed" in n1.proc.text()
        assert os.path.realpath(n1.dir + "/data/pg_wal") == n1.wal
        # Emptied by hand, in its data directory alone: so it looks, too, while its disk is not mounted, and then the rest is still needed.
        n1.proc.signal(signal.SIGTERM)
        n1.proc.wait(30)
        empty(n1.dir + "/data")
        segments = os.listdir(n1.wal)
        n1.start()
        wait_until(lambda: "WAL directory %s is not empty" % n1.wal in n1.proc.text(), 60, "the WAL is in the way")
        assert sorted(os.listdir(n1.wal)) == sorted(segments) and os.listdir(os.path.join(n1.ts, version))
        empty(n1.wal)
        wait_until(lambda: "tablespace location %s has a directory" % n1.ts in n1.proc.text(), 60, "the tablespace is in the way")
        assert os.listdir(os.path.join(n1.ts, version))
        empty(n1.ts)
        wait_until(whole, 60, "copied once both are empty")
        # Others have files there: an older cluster its own tablespace.
        older = os.path.join(n1.ts, "PG_12_201909212")
        os.mkdir(older)
        with open(os.path.join(older, "keep"), "w") as f:
            f.write("mine")
        os.mkdir(os.path.join(n1.wal, "lost+found"))
        # The WAL stays on its disk, also when the configuration does not say it any more.
        with open(n1.yml) as f:
            text = f.read()
        with open(n1.yml, "w") as f:
            f.write(text.replace("  - waldir: %s\n" % n1.wal, ""))
        n1.proc.signal(signal.SIGHUP)
        wait_until(lambda: "reload" in n1.proc.text(), 10, "the file is read again")
        assert n1.post_when_free("/reinitialize") == (200, "reinitialize started")
        wait_until(lambda: "contains unrelated files" in n1.proc.text(), 30, "they are seen")
        wait_until(whole, 60, "copied beside them")
        assert os.path.realpath(n1.dir + "/data/pg_wal") == n1.wal + "/pg_wal" and "lost+found" in os.listdir(n1.wal)
        assert sorted(os.listdir(n1.ts)) == ["PG_12_201909212", version] and os.listdir(older) == ["keep"]
        assert os.path.realpath(n1.dir + "/data/pg_tblspc/" + os.listdir(n1.dir + "/data/pg_tblspc")[0]) == n1.ts
        # The configuration names the directory again, and a restore has meanwhile kept old WAL in its subdirectory.
        os.mkdir(n1.wal + "/pg_wal/pgregent.before-1")
        with open(n1.yml, "w") as f:
            f.write(text)
        reloads = n1.proc.text().count("reload")
        n1.proc.signal(signal.SIGHUP)
        wait_until(lambda: n1.proc.text().count("reload") > reloads, 10, "the file is read again")
        assert n1.post_when_free("/reinitialize") == (200, "reinitialize started")
        wait_until(lambda: os.path.realpath(n1.dir + "/data/pg_wal") == n1.wal + "/pg_wal/pg_wal" and whole(), 60, "copied one level deeper")
        assert sorted(os.listdir(n1.wal + "/pg_wal")) == ["pg_wal", "pgregent.before-1"]
    finally:
        c.stop()
