"""Servers that write WAL without the leader key, and what the archive of a Backups rig has."""
import glob
import json
import os
import shutil
import subprocess

from basics.util import as_pg_user, program, wait_until
from features.backup_rig import BOUND, Backups
from members.cluster import Member
from members.incidents import power_off


def complete_files(pattern: str) -> list[str]:
    """pgBackRest writes each file under a temporary name that begins like its final one."""
    return [path for path in glob.glob(pattern, recursive=True) if not path.endswith(".tmp")]


def archived(b: Backups, prefix: str) -> list[str]:
    """The history files and segments whose names begin like this."""
    top = b.base + "/repo/archive/*/*/"
    paths = complete_files(top + prefix + "*.history") + complete_files(top + "*/" + prefix + "*")
    return sorted(os.path.basename(path).split("-")[0] for path in paths if not path.endswith(".backup"))


def complete_segment(m: Member) -> str:
    m.sql("SELECT txid_current()", timeout=BOUND)
    return m.sql("SELECT pg_walfile_name(pg_switch_wal() - 1)", timeout=BOUND)[0][0]


def wait_archived(b: Backups, name: str) -> None:
    wait_until(lambda: name in archived(b, name[:8]), BOUND, "the archive has " + name, 0.2)


def wait_noted(b: Backups, **wanted) -> None:
    """Until the leader's note in the archive has these values."""
    def has() -> bool:
        for path in glob.glob(b.base + "/repo/archive/it/*/pgregent-leader.json"):
            with open(path) as f:
                return wanted.items() <= json.load(f).items()
        return False
    wait_until(has, BOUND, "the leader notes %s" % wanted, 0.2)


def promote_by_hand(m: Member) -> None:
    m.sql("SELECT pg_promote(false)")
    wait_until(m.is_primary, BOUND, m.name + " is promoted")


def runtime_dir(m: Member) -> str:
    return os.path.dirname(glob.glob(m.run + "/**/backup.json", recursive=True)[0])


def push(m: Member, path: str, gated: bool = True) -> subprocess.CompletedProcess:
    """Runs the member's archive_command. Without the gate it is pgBackRest alone, as in 0.3.0."""
    command = ([program("pgregent-backup"), "pgbackrest-archive-push", runtime_dir(m)] if gated else
               ["pgbackrest", "--config", runtime_dir(m) + "/pgbackrest.conf", "--stanza", "it", "archive-push", "--no-archive-async"])
    return subprocess.run([*command, path], cwd=m.dir + "/data", text=True, capture_output=True, timeout=BOUND, **as_pg_user())


def spoil_with_a_timeline(b: Backups, stray: Member) -> str:
    """Leaves the member stopped and without data. Returns the history file, as it is in the archive now."""
    b.ctl("pause", "--wait")
    promote_by_hand(stray)
    stray.sql("INSERT INTO probe VALUES (99)")
    segment = complete_segment(stray)
    for name in ("00000002.history", segment):
        assert push(stray, "pg_wal/" + name, gated=False).returncode == 0
    with open(stray.dir + "/data/pg_wal/00000002.history") as f:
        text = f.read()
    power_off(stray)
    shutil.rmtree(stray.dir + "/data")
    b.ctl("resume", "--wait")
    return text
