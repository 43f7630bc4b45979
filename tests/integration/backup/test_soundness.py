"""backup list calls only that recoverable for which the repository has whole files."""
import glob
import os

import pytest

from features.archive_rig import complete_segment, wait_archived
from features.backup_rig import fetched
from features.repository_rig import full_backup
from members.incidents import settings


@pytest.mark.parametrize("newest", [False, True], ids=["as installed", "newest, encrypted, with block incremental"])
def test_truncated_wal_and_a_missing_bundle_end_the_span(backups, work, newest):
    section = {"program": fetched("pgbackrest-newest", "usr/bin/pgbackrest"), "cipher_pass": "x1", "options": {"repo1-block": True}} if newest else {}
    b = backups(n=1, section=section, postgresql=settings({"archive_timeout": "1h"}), ttl=30, retry_timeout=10).start()
    n0, = b.c.members
    first, second = full_backup(b), full_backup(b)
    b.insert(1)
    assert "(diff)" in b.ctl("backup", "now", "--type", "diff")
    segments = []
    for _ in range(3):
        segments.append(complete_segment(n0))
    wait_archived(b, segments[-1])
    listed = b.listed()
    assert not any("incomplete" in row for row in listed["backups"]) and listed["unreadable_segments"] == [], listed
    assert [span["before_gap"] for span in listed["recoverable"]] == [False]

    os.unlink(f"{work}/repo/backup/it/{second}/bundle/1")
    assert [row.get("incomplete", False) for row in b.listed()["backups"]] == [False, True, True]
    assert "starts from backup %s " % first in b.ctl("restore", "--to", "latest", "--check")

    path, = glob.glob(f"{work}/repo/archive/it/*/*/{segments[1]}-*")
    os.truncate(path, os.path.getsize(path) // 2)
    listed = b.listed()
    assert listed["unreadable_segments"] == [segments[1]] and listed["missing"] == segments[1], listed
    assert all(span["before_gap"] and span["last_segment"] < segments[1] for span in listed["recoverable"]), listed

    os.truncate(f"{work}/repo/backup/it/{first}/bundle/1", 100)
    said = b.ctl("backup", "list")
    assert "Recoverable from" not in said and f"Backup {first} cannot be restored" in said and segments[1] + " cannot be read" in said, said
    assert "(full)" in b.ctl("backup", "now")
    assert "Recoverable from" in b.ctl("backup", "list")
