"""pgBackRest's archive-async takes the lock that the creation of a stanza needs."""
import pathlib
import shutil

from basics.util import wait_until
from features.archive_rig import complete_segment, wait_archived
from features.backup_rig import BOUND

RECORDING = """#!/bin/sh
case " $* " in
*" stanza-create "*) [ -e {work}/may-create ] || exit 1 ;;
*" archive-push "*) echo "$*" >>{work}/pushes ;;
esac
exec {real} "$@"
"""


def test_wal_is_pushed_asynchronously_only_once_the_stanza_exists(backups, work):
    wrapper, pushes = pathlib.Path(work, "pgbackrest"), pathlib.Path(work, "pushes")
    wrapper.write_text(RECORDING.format(work=work, real=shutil.which("pgbackrest")))
    wrapper.chmod(0o755)
    b = backups(n=1, section={"program": str(wrapper), "options": {"archive-async": True}}).start()
    (m,) = b.c.members

    def asynchronous():
        return [line for line in pushes.read_text().splitlines() if "--no-archive-async" not in line]
    complete_segment(m)
    wait_until(lambda: pushes.exists() and "pg_wal/" in pushes.read_text(), BOUND, "the archiver has tried")
    assert asynchronous() == []

    pathlib.Path(work, "may-create").touch()
    b.back_up()
    wait_until(lambda: wait_archived(b, complete_segment(m)) or asynchronous(), BOUND, "an asynchronous push", 1)
