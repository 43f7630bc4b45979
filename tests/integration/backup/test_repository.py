"""A repository that vanishes, refuses a file, or has grown for a year."""
import datetime
import glob
import json
import os
import shutil
import signal
import subprocess
import time

import pytest

from features.archive_rig import complete_files
from features.backup_rig import BOUND, set_section
from members.incidents import edit_file, settings
from features.repository_rig import backup_entries, full_backup, labels, reload_section
from basics.util import give_to_pg_user, wait_until


def write_segment(b, value):
    b.insert(value)
    return b.c.leader().sql("SELECT pg_walfile_name(pg_switch_wal() - 1)")[0][0]


def wait_archived(pattern):
    wait_until(lambda: complete_files(pattern), BOUND, "the archive has " + pattern, 0.2)


def remembered(b):
    return json.loads(b.c.store.get("repository") or "{}").get("backup")


def test_a_repository_that_vanishes_is_replaced_only_by_the_command(backups, work):
    b = backups().start()
    (n0, n1), op, repo = b.c.members, b.operator, work + "/repo"
    first = full_backup(b)
    wait_until(lambda: remembered(b) == first, BOUND, "the cluster remembers its backup")
    assert "is not lost" in b.ctl("backup", "new-repository", "--force", status=1)

    # The share is unmounted, and its mount point is writable. The next leader knows of it too.
    os.rename(repo, work + "/share")
    os.mkdir(repo)
    give_to_pg_user(repo)
    write_segment(b, 1)
    op.finds("backup_repository_lost", n0, "stanza it in %s is missing or empty" % repo, "pgregentctl backup new-repository")
    b.ctl("switchover", "--candidate", "n1", "--force")
    b.wait_rows([1])
    reload_section(b)
    op.finds("backup_repository_lost", n1, "is missing or empty", "Mount the repository")
    assert "new-repository" in b.ctl("backup", "now", status=1) and "new-repository" in b.ctl("backup", "list", status=1)
    assert "Aborted" in b.ctl("backup", "new-repository", text="n\n", status=1)
    segment = write_segment(b, 2)
    assert os.listdir(repo) == []

    # It has moved with its content.
    b.section["repository"] = repo = work + "/share"
    reload_section(b)
    op.gone("backup_repository_lost")
    wait_archived("%s/archive/it/*/*/%s-*" % (repo, segment))
    wait_until(lambda: b.listed()["recoverable"] and "missing" not in b.listed(), BOUND, "the archive has no gap", 0.5)

    # It is emptied, and replaced.
    os.rename(repo, work + "/old")
    assert "is complete" in b.ctl("backup", "new-repository", "--force")
    second, = labels(b)
    wait_until(lambda: remembered(b) == second, BOUND, "the cluster remembers the new repository")
    op.gone("backup_repository_lost", "backup_failed")

    # An older copy in its place gets no WAL.
    os.rename(repo, work + "/new")
    os.rename(work + "/old", repo)
    segment = write_segment(b, 3)
    op.finds("backup_repository_lost", n1, "lacks the last backup, " + second, "new-repository")
    assert glob.glob("%s/archive/it/*/*/%s-*" % (repo, segment)) == []
    shutil.rmtree(repo)
    os.rename(work + "/new", repo)
    op.gone("backup_repository_lost")
    wait_archived("%s/archive/it/*/*/%s-*" % (repo, segment))


def first_segment_of_timeline_2(m):
    with open(m.dir + "/data/pg_wal/00000002.history") as f:
        return m.sql("SELECT pg_walfile_name('%s'::pg_lsn + 1)" % f.read().split()[1])[0][0]


def queue_other_version(m):
    """What a standby keeps of timeline 1 if it did not stream up to its end, and queues once it is the primary. Returns the name."""
    wal, own = m.dir + "/data/pg_wal", first_segment_of_timeline_2(m)
    name = "00000001" + own[8:]
    shutil.copy("%s/%s" % (wal, own), wal + "/other")
    with open(wal + "/other", "r+b") as f:
        f.seek(-8, os.SEEK_END)
        f.write(b"diverged")
    give_to_pg_user(wal + "/other")
    os.rename(wal + "/other", "%s/%s" % (wal, name))
    for done in glob.glob("%s/archive_status/%s.done" % (wal, name)):
        os.unlink(done)
    with open("%s/archive_status/%s.ready" % (wal, name), "w"):
        return name


def switch_over(b):
    n1 = b.c.members[1]
    n1.sql("SELECT pg_create_physical_replication_slot('keeps_wal', true)")
    b.ctl("switchover", "--candidate", "n1", "--force")
    b.wait_rows([])
    n1.sql("CHECKPOINT")
    return n1


def test_archiving_names_its_fault_and_passes_a_file_of_an_earlier_timeline(backups, work):
    b = backups(ignore_slots=[{"name": "keeps_wal"}]).start()
    b.back_up()
    n1 = switch_over(b)
    archive, = glob.glob(work + "/repo/archive/it/*-1")
    wait_archived("%s/*/%s-*" % (archive, write_segment(b, 1)))
    own = first_segment_of_timeline_2(n1)
    # The version of the former primary.
    theirs = "%s/00000001%s/00000001%s-%s.zst" % (archive, own[8:16], own[8:], "0" * 40)
    for earlier in glob.glob("%s/*/00000001%s-*" % (archive, own[8:])):
        os.unlink(earlier)
    shutil.copy(glob.glob("%s/*/%s-*" % (archive, own))[0], theirs)
    name = queue_other_version(n1)
    wait_archived("%s/*/%s-*" % (archive, write_segment(b, 2)))
    wait_until(lambda: not os.path.exists("%s/data/pg_wal/archive_status/%s.ready" % (n1.dir, name)), BOUND, "the file leaves the queue")
    assert glob.glob("%s/*/%s-*" % (archive, name)) == [theirs]

    directory = max(glob.glob(archive + "/00000002????????"))
    os.chmod(directory, 0o500)
    write_segment(b, 3)
    found = b.operator.finds("archiving_fails", n1, "pgbackrest archive-push failed: .*Permission denied", "Remove that cause")
    assert "edit-config" not in found.hint
    os.chmod(directory, 0o750)
    b.operator.gone("archiving_fails")


def test_a_segment_that_vanishes_is_archived_again_from_pg_wal(backups, work):
    b = backups(n=1, ignore_slots=[{"name": "keeps_wal"}]).start()
    n0, = b.c.members
    n0.sql("SELECT pg_create_physical_replication_slot('keeps_wal', true)")
    b.back_up()
    lost, last = ("%s/repo/archive/it/*/*/%s-*" % (work, write_segment(b, value)) for value in (1, 2))
    wait_archived(last)
    os.unlink(glob.glob(lost)[0])
    # A restart makes the primary read the repository before its ten minutes are over.
    assert n0.post_when_free("/restart", bound=BOUND)[0] == 200
    wait_archived(lost)
    assert len(b.listed()["backups"]) == 1 and "archive_incomplete" not in b.ctl("events")


def test_an_own_archive_command_is_not_blocked_by_an_earlier_timeline(backups, work):
    archive = work + "/archive"
    os.mkdir(archive)
    give_to_pg_user(archive)
    command = "test ! -e {0}/%f && cp %p {0}/%f".format(archive)
    b = backups(ignore_slots=[{"name": "keeps_wal"}], postgresql=settings({"archive_mode": "on", "archive_command": command}))
    for m in b.c.members:
        set_section(m, None)
    n1 = switch_over(b.start())
    own = first_segment_of_timeline_2(n1)
    with open("%s/00000001%s" % (archive, own[8:]), "a"):
        name = queue_other_version(n1)
    segment = write_segment(b, 1)
    wait_until(lambda: "skipped a WAL segment" in n1.proc.text(), BOUND, "the agent takes %s out of the queue" % name)
    write_segment(b, 2)
    wait_archived("%s/%s" % (archive, segment))


def test_a_cause_in_a_warning_of_pgbackrest_is_shown(backups, work):
    b = backups(n=1).start()
    b.back_up()
    with open(work + "/pgbackrest", "w") as f:
        f.write('#!/bin/sh\nPGSSLMODE=nonsense exec %s "$@"\n' % shutil.which("pgbackrest"))
    os.chmod(work + "/pgbackrest", 0o755)
    reload_section(b, program=work + "/pgbackrest")
    out = b.ctl("backup", "now", status=1)
    assert "unable to find primary cluster" in out and "nonsense" in out


def test_a_year_of_hourly_backups(backups, work):
    b = backups(n=1, section={"retention": "400d"}).start()
    full = full_backup(b)
    b.back_up("--type", "incr")
    stanza, hours = work + "/repo/backup/it", 365 * 24
    with backup_entries(b) as entries:
        model, chain = entries[max(entries)], []
        for hour in range(hours):
            at = int(time.time()) - (hours + 48 - hour) * 3600
            stamp = datetime.datetime.fromtimestamp(at).strftime("%Y%m%d-%H%M%S")
            chain = chain if hour % (7 * 24) else []
            label = "%s_%sI" % (chain[0], stamp) if chain else stamp + "F"
            entry = {**model, "backup-prior": chain[-1], "backup-reference": list(chain)} if chain else dict(entries[full])
            entries[label] = {**entry, "backup-timestamp-start": at, "backup-timestamp-stop": at + 1}
            os.mkdir("%s/%s" % (stanza, label))
            give_to_pg_user("%s/%s" % (stanza, label))
            os.link("%s/%s/backup.manifest" % (stanza, full), "%s/%s/backup.manifest" % (stanza, label))
            chain.append(label)
    listed = b.listed()
    assert len(listed["backups"]) == hours + 2 and listed["older_backups"] == 0
    b.insert(1)
    assert "WARNING" not in b.ctl("backup", "now")
    assert b.ctl("backup", "list").count("| incr ") > 8000
    b.ctl("restore", "--to", "latest", "--check")


@pytest.mark.parametrize("first, in_use", [("01234567", "01234567"), ("'342391'", "342391")], ids=["as typed", "as 0.2.0 read it"])
def test_a_numeric_cipher_pass_opens_its_repository_and_is_not_published(backups, work, first, in_use):
    b = backups(n=1, section={"cipher_pass": "NUMBER"})
    n0, = b.c.members
    edit_file(n0, '"NUMBER"', first)
    b.start().back_up()
    edit_file(n0, '"cipher_pass": ' + first, '"cipher_pass": 01234567')
    n0.proc.signal(signal.SIGHUP)
    wait_until(lambda: os.path.exists(n0.run + "/it.n0/pgbackrest.conf.misread"), BOUND, "the reload")
    b.back_up()
    b.ctl("restore", "--to", "latest", "--check")
    shown = n0.proc.text() + n0.status("/pgregent/events")[1]
    assert "342391" not in shown and "01234567" not in shown
    info = subprocess.run(["pgbackrest", "--no-config", "--repo1-path", work + "/repo", "--repo1-cipher-type=aes-256-cbc", "--stanza=it", "info"],
                          env={**os.environ, "PGBACKREST_REPO1_CIPHER_PASS": in_use}, capture_output=True, text=True, timeout=BOUND)
    assert "status: ok" in info.stdout and info.stdout.count(" backup: ") == 2, info
