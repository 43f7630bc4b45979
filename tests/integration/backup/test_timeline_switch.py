"""Up to 0.3.0 a former primary archived its own end of a timeline, which no replica may replay."""
import glob
import os
import shutil
import signal
import time

from features.archive_rig import push
from features.backup_rig import BOUND, kill_node
from members.incidents import power_off, settings
from basics.util import give_to_pg_user, wait_until


def keep_segment(m, name):
    """A copy that pg_rewind does not remove. Returns its path."""
    give_to_pg_user(shutil.copy("%s/data/pg_wal/%s" % (m.dir, name), m.dir))
    return "%s/%s" % (m.dir, name)


def test_a_replica_does_not_replay_the_archive_past_a_switch_point(backups):
    b = backups(n=3, postgresql={**settings({"archive_timeout": "1h"}), "use_pg_rewind": True}).start()
    old = b.c.leader()
    new, late = b.c.others(old)
    b.back_up()
    old.sql("SELECT pg_switch_wal()")
    b.insert(1)
    b.wait_rows([1])
    late.proc.signal(signal.SIGTERM)
    late.proc.wait(BOUND)
    b.insert(2)
    b.wait_rows([1, 2], [old, new])
    segment = old.sql("SELECT pg_walfile_name(pg_current_wal_lsn())")[0][0]

    kill_node(old)
    kept = keep_segment(old, segment)
    wait_until(new.is_primary, BOUND, "the replica is promoted")
    b.insert(3)
    old.start()
    b.wait_rows([1, 2, 3], [old, new])
    assert push(old, kept, gated=False).returncode == 0
    archived = [path.rpartition("/")[2][:8] for path in glob.glob(f"{b.base}/repo/archive/*/*/*/*{segment[8:]}-*")]
    assert archived == [segment[:8]], "only the ended timeline has this segment in the archive"

    late.start()
    b.insert(4)
    b.wait_rows([1, 2, 3, 4])
    assert "reinit" not in late.proc.text() and "pg_rewind" not in late.proc.text()


def test_a_former_primarys_late_segment_does_not_extend_the_recoverable_span(backups):
    b = backups(postgresql=settings({"archive_timeout": "1h"})).start()
    n0, n1 = b.c.members
    b.back_up()
    b.insert(1)
    b.wait_rows([1])
    segment = n0.sql("SELECT pg_walfile_name(pg_current_wal_lsn())")[0][0]
    power_off(n0)
    kept = keep_segment(n0, segment)
    wait_until(n1.is_primary, BOUND, "n1 takes over")
    b.insert(2)
    committed = time.time()
    wait_until(lambda: time.time() > committed + 2, BOUND, "two seconds")
    n0.start()
    b.wait_rows([1, 2])
    assert push(n0, kept, gated=False).returncode == 0
    archived = max(os.path.getmtime(path) for path in glob.glob(b.base + "/repo/archive/*/*/00000001*/" + "?" * 24 + "-*"))
    span, = b.listed()["recoverable"]
    assert span["timeline"] == 1 and span["to"] < committed < archived, (span, committed, archived)
