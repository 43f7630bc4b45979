"""What happens to a backup repository and to archiving in the hands of a sysadmin."""
import contextlib
import os
import subprocess

import pytest

from basics.util import give_to_pg_user, wait_until
from features.backup_rig import BOUND, Backups
from features.repository_rig import full_backup, labels, reload_section
from namespaces.mounts import SmallDisk


@pytest.fixture
def backups(work):
    with contextlib.ExitStack() as stack:
        def started(**section):
            b = Backups(work, n=1, section={"verify_interval": 0, **section})
            stack.callback(b.c.stop)
            return b.start()
        yield started


def write_segment(b, value):
    b.insert(value)
    b.c.leader().sql("SELECT pg_switch_wal()")


def restores(b, values):
    b.insert(values[-1])
    b.ctl("restore", "--to", "latest", "--force")
    b.wait_rows(values)


@pytest.mark.root
def test_a_lower_retention_frees_a_full_repository(backups, work):
    with contextlib.closing(SmallDisk(work + "/repo", 48 << 20)) as disk:
        give_to_pg_user(disk.path)
        b = backups(retention=4)
        n0, = b.c.members
        taken = [full_backup(b) for _ in range(4)]
        disk.fill()
        write_segment(b, 1)
        b.operator.finds("backup_repository_full", n0, "the backup repository is full$", "backup.retention=2")
        wait_until(lambda: "expired=0" in n0.proc.text().partition("expire_for_room")[2], BOUND, "an expiry by the old retention")
        assert labels(b) == taken

        reload_section(b, retention=2)
        wait_until(lambda: labels(b) == taken[2:], BOUND, lambda: labels(b), 0.5)
        b.operator.all_clear()
        b.back_up()
        restores(b, [1, 2])
        b.c.stop()


@pytest.mark.parametrize("selection", [["."], [".", "-name", "*.info*"], ["archive"], ["backup"]], ids=" ".join)
def test_a_new_repository_after_find_delete(backups, work, selection):
    b = backups()
    n0, = b.c.members
    first = full_backup(b)
    wait_until(lambda: first in (b.c.store.get("repository") or ""), BOUND, "the cluster remembers its backup")
    subprocess.run(["find", *selection, "-type", "f", "-delete"], cwd=work + "/repo", check=True)
    left = {name for _, _, names in os.walk(work + "/repo") for name in names}
    write_segment(b, 1)
    # Archiving works without backup.info, so only the next reading of the repository notices that.
    if selection == ["backup"]:
        reload_section(b)
    b.operator.finds("backup_repository_lost", n0, "is missing or empty", "pgregentctl backup new-repository")
    said = b.ctl("backup", "new-repository", "--force")
    assert "is now in %s/repo/pgregent-foreign/" % work in said and "is complete" in said
    assert left <= {name for _, _, names in os.walk(work + "/repo") for name in names}
    b.operator.all_clear()
    restores(b, [1, 2])


@pytest.mark.parametrize("recycled", [False, True])
def test_status_is_not_ok_while_another_archive_command_has_left_a_gap(backups, recycled):
    b = backups()
    n0, = b.c.members
    b.back_up()
    b.operator.all_clear()
    n0.sql("ALTER SYSTEM SET archive_command = '/bin/true'")
    n0.sql("SELECT pg_reload_conf()")
    b.operator.finds("backup_archive_conflict", n0, "archive_command", "Remove that setting")
    b.insert(1)
    segment = n0.dir + "/data/pg_wal/" + n0.sql("SELECT pg_walfile_name(pg_switch_wal() - 1)")[0][0]
    wait_until(lambda: os.path.exists(segment.replace("pg_wal/", "pg_wal/archive_status/") + ".done"), BOUND, "/bin/true has archived it")
    if recycled:
        n0.sql("CHECKPOINT")
        os.unlink(segment)
    n0.sql("ALTER SYSTEM RESET archive_command")
    n0.sql("SELECT pg_reload_conf()")
    if recycled:
        def names_gap():
            status = b.operator.status()
            assert status["conditions"]
            return "archive_has_gap" in str(status)
        wait_until(names_gap, BOUND, "the gap is found")
        b.operator.finds("archive_has_gap", n0, os.path.basename(segment), "backup now").run("pgregentctl backup now it")
    wait_until(lambda: not b.operator.status()["conditions"], BOUND, "status has no condition")
    assert "Nothing can be recovered up to now" not in b.ctl("backup", "list")
    restores(b, [1, 2])
