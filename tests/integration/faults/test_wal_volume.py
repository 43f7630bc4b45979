"""The primary's WAL volume fills because archiving fails. pg_wal is a link to a small file system, so the tests run as root."""
import os
import re
import subprocess

import pytest

from failures.divergence import diverge
from failures.faults import Cluster, WriteProbe, made, wait_until
from namespaces.mounts import SmallDisk
from basics.util import as_pg_user, give_to_pg_user, program
from failures.wal_space import MB, SEGMENT, metric, set_config, write_segment

pytestmark = pytest.mark.root
NO_SWITCHOVER = "no switchover although the WAL volume has only"


@pytest.fixture
def make(work):
    """Two members, of which n0 has its WAL on a volume of this size."""
    undo = []

    def of(size, **dcs):
        c = Cluster(work, n=2, postgresql={"use_pg_rewind": True, "remove_data_directory_on_rewind_failure": True,
                                           "parameters": {"archive_mode": "on", "archive_command": "false"}}, **dcs)
        n0 = c.members[0]
        disk = SmallDisk(n0.dir + "/volume", size)
        undo.extend((c.stop, disk.close))
        with open(n0.yml) as f:
            text = f.read().replace("  - data-checksums\n", "  - data-checksums\n  - waldir: %s/wal\n" % disk.path)
        with open(n0.yml, "w") as f:
            f.write(text)
        made(c).wait_followed(n0)
        return c, disk
    yield of
    for f in undo:
        f()


def listed(m):
    return subprocess.run([program("pgregentctl"), "-c", m.yml, "list"], capture_output=True, text=True, timeout=30, **as_pg_user()).stdout


def wait_listed(m, pattern):
    return wait_until(lambda: re.search(pattern, listed(m)), 90, lambda: "%s in:\n%s" % (pattern, listed(m)), every=0.3)


def test_switchover_before_the_volume_is_full(make):
    c, disk = make(320 * MB)
    n0, n1 = c.members
    wait_until(lambda: metric(n0, "pgregent_wal_volume_size_bytes") == 320 * MB, 30, "the volume behind the link is measured")
    assert metric(n0, "pgregent_wal_volume_low") == 0
    wait_until(lambda: c.store.json("members/n1").get("wal_room"), 30, "n1 publishes its room")

    set_config(c, pause=True)
    wait_until(lambda: metric(n0, "patroni_is_paused"), 30, "n0 is in maintenance mode")
    disk.fill_until(3 * SEGMENT)
    wait_listed(n0, r"n0: WAL volume is nearly full: 48 MB of 320 MB left")
    wait_until(lambda: "the cluster is in maintenance mode. PostgreSQL stops" in n0.proc.text(), 30, "n0 says why it stays")
    assert metric(n0, "pgregent_wal_volume_low") == 1 and metric(n0, "pgregent_wal_volume_free_bytes") == disk.free_bytes()
    disk.free()
    wait_until(lambda: metric(n0, "pgregent_wal_volume_low") == 0, 60, "the warning ends")
    assert n0.proc.text().count(NO_SWITCHOVER) == 1 and "requesting a switchover" not in n0.proc.text()
    set_config(c, pause=False)

    with WriteProbe(c) as w:
        w.first_ack()
        # The agent gets to see each segment, however slow the machine is.
        while disk.free_bytes() >= 4 * SEGMENT and "requesting a switchover" not in n0.proc.text() and write_segment(n0):
            free = disk.free_bytes()
            wait_until(lambda: not n0.is_primary() or (metric(n0, "pgregent_wal_volume_free_bytes") or free + 1) <= free, 30, "n0 measures")
        assert c.wait_leader(90, but=n0) is n1
        wait_until(lambda: w.acks["n1"], 30, "n1 takes writes")
        wait_until(n0.streams_from_somebody, 60, "n0 follows")
    log = n0.proc.text()
    assert w.overlaps() == [] and w.missing_on(n1) == []
    assert "PANIC:" not in log + n1.proc.text() and "job started name=pg_rewind" not in log
    assert "requesting a switchover to n1" in log and "WAL segments are not archived" in log
    c.wait_followed(n1)
    assert "wal_room" not in c.store.json("members/n0"), "n0 would be a candidate for the way back"


def test_full_volume_waits_for_space_with_its_wal(make):
    c, disk = make(128 * MB, switchover_on_low_wal_space=False)
    n0, n1 = c.members

    def segments():
        return {name for name in os.listdir(disk.path + "/wal") if len(name) == 24}
    wait_until(lambda: write_segment(n0) and disk.free_bytes() < 4 * SEGMENT, 60, "the volume fills")
    wait_until(lambda: "switchover_on_low_wal_space is off" in n0.proc.text(), 30, "n0 says why it stays")
    wait_until(lambda: not write_segment(n0) and "PANIC:" in n0.proc.text(), 60, "the volume is full")
    unarchived = segments()
    assert c.wait_leader(90, but=n0) is n1
    n1.sql("INSERT INTO probe VALUES (1, 'n1')")
    for _ in range(3):
        assert write_segment(n1)

    for operation in ("crash recovery", "pg_rewind"):
        found = wait_listed(n0, r"n0: waiting for disk space before %s: the WAL volume .* free_bytes=(\d+) needed_bytes=(\d+)" % operation)
        free, needed = int(found.group(1)), int(found.group(2))
        assert free == disk.free_bytes() < needed
        assert operation != "pg_rewind" or needed >= (3 + 2) * SEGMENT, "the new segments of the leader count"
        assert unarchived <= segments() and "job started name=" + operation not in n0.proc.text()
        # The leader may add a segment to what pg_rewind has to copy.
        disk.grow(needed - free + (4 * SEGMENT if operation == "pg_rewind" else 0))
    wait_until(lambda: n0.try_sql("SELECT count(*) FROM probe") == [(1,)] and n0.streams_from_somebody(), 120, "n0 is rewound and follows")
    assert n0.copies() == 0 and "pg_rewind failed" not in n0.proc.text()


def test_rewind_that_runs_out_of_space_deletes_nothing(work):
    """An unlogged table is copied without having written WAL, so the estimate misses it."""
    c = Cluster(work, n=2, last_leader_timeout=0, postgresql={"use_pg_rewind": True, "remove_data_directory_on_rewind_failure": True})
    n0, n1 = c.members
    disk = SmallDisk(n0.dir + "/data", 400 * MB)
    try:
        diverge(made(c))
        n1.sql("CREATE UNLOGGED TABLE big(v text); ALTER TABLE big ALTER v SET STORAGE PLAIN")
        n1.sql("INSERT INTO big SELECT repeat('x', 8000) FROM generate_series(1, 25000); CHECKPOINT", 60)
        disk.grow(160 * MB - disk.free_bytes())
        n0.start()
        wait_until(lambda: "pg_rewind ran out of disk space" in n0.proc.text(), 120, "pg_rewind fills the volume")
        wait_listed(n0, r"n0: waiting for disk space before pg_rewind")
        assert os.path.exists(n0.dir + "/data/global/pg_control") and n0.copies() == 0
        disk.grow(400 * MB)
        wait_until(n0.streams_from_somebody, 120, "n0 follows")
    finally:
        c.stop()
        disk.close()


def test_the_agents_own_switchover_names_temporary_files(work):
    c = Cluster(work, n=2, ttl=60)
    n0, n1 = c.members
    disk = SmallDisk(n0.dir + "/data", 480 * MB)
    try:
        os.chmod(disk.path, 0o700)
        made(c).wait_followed(n0)
        wait_until(lambda: c.store.json("members/n1").get("wal_room"), 30, "n1 publishes its room")
        os.makedirs(n0.dir + "/data/base/pgsql_tmp/pgsql_tmp7.0.fileset")
        give_to_pg_user(n0.dir + "/data/base/pgsql_tmp")
        with open(n0.dir + "/data/base/pgsql_tmp/pgsql_tmp7.0.fileset/i1of2.p0.0", "wb") as f:
            os.posix_fallocate(f.fileno(), 0, disk.free_bytes() - 3 * SEGMENT - 8 * MB)
        assert c.wait_leader(120, but=n0) is n1
        cause = r"its WAL volume is filling up, with \d+ MB left, temporary files of queries take [1-9]\d\d MB"
        wait_until(lambda: re.search("automatic switchover from n0: " + cause, str(c.store.json("history"))), 60, "/history has the cause")
        why = subprocess.run([program("pgregentctl"), "-c", n1.yml, "why"], capture_output=True, text=True, timeout=60, **as_pg_user()).stdout
        assert re.search("agent requested a switchover to n1: " + cause, why) and "manual" not in why and "asked for" not in why, why
    finally:
        c.stop()
        disk.close()
