"""A volume of the leader that is mounted read-only. Run as root: it takes mounts."""
import contextlib
import subprocess

import pytest

from members.incidents import start
from namespaces.mounts import SmallDisk

pytestmark = pytest.mark.root


def test_a_tablespace_that_has_become_read_only(make, work):
    with contextlib.closing(SmallDisk(work + "/space", 8 << 20)) as disk:
        c, op = start(make, 1)
        n0, = c.members
        n0.sql("CREATE TABLESPACE space LOCATION '%s'" % disk.path)
        subprocess.run(["mount", "-o", "remount,ro", disk.path], check=True, timeout=10)
        op.finds("leader_cannot_write", n0, "(space|pg_tblspc).*Read-only file system", "dmesg")
        assert "Writes:     no: n0" in op.last
        subprocess.run(["mount", "-o", "remount,rw", disk.path], check=True, timeout=10)
        op.gone("leader_cannot_write")
