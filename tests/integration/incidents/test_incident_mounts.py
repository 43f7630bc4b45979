"""A data disk that is mounted after the agent has started. Its data is kept. Run as root: it takes mounts."""
import contextlib
import os
import shutil

import pytest

from basics.util import give_to_pg_user, wait_until
from members.incidents import BOUND, FastMember, edit_file, start, stop
from namespaces import mounts

pytestmark = pytest.mark.root
PROOF = "only-on-this-disk"


class MemberOnDisk(FastMember):
    def __init__(self, cluster, name, **kw):
        super().__init__(cluster, name, **kw)
        self.mount_point = self.dir + "/mnt"
        self.data = self.mount_point + "/data"
        self.disk = self.dir + "/disk"
        edit_file(self, self.dir + "/data", self.data)


@pytest.fixture
def mounted():
    """Gives a function that mounts, and unmounts when the test ends."""
    mounts.private()
    with contextlib.ExitStack() as stack:
        def mount(what, path):
            mounts.bind(what, path)
            stack.callback(mounts.unmount, path)
        yield mount


def unplug(m, path, writable):
    """Stops the member, and leaves an empty mount point at the path."""
    stop(m)
    open(os.path.join(m.data, PROOF), "w").close()
    give_to_pg_user(os.path.join(m.data, PROOF))
    os.rename(path, m.disk)
    os.mkdir(path, 0o755)
    if writable:
        give_to_pg_user(path)


def files_below(path):
    return {os.path.join(top, name): os.stat(os.path.join(top, name)).st_mtime_ns for top, _, names in os.walk(path) for name in names}


def assert_returns_with_its_data(m):
    wait_until(m.streams_from_somebody, BOUND, "the replica streams")
    assert os.path.exists(os.path.join(m.data, PROOF)), "the data directory was erased"


@pytest.mark.parametrize("layout", ["below the mount point", "the mount point itself", "listed in fstab"])
def test_a_data_disk_that_is_mounted_late(make, work, mounted, layout):
    c, op = start(make, 2, member=MemberOnDisk)
    n1 = c.members[1]
    path = n1.data if layout == "the mount point itself" else n1.mount_point
    unplug(n1, path, writable=layout == "listed in fstab")
    if layout == "listed in fstab":
        with open(work + "/fstab", "w") as f:
            f.write("/dev/vdb %s ext4 nofail 0 2\n" % path)
        mounted(work + "/fstab", "/etc/fstab")
    n1.start()
    op.finds("disk_not_mounted", n1, "not mounted", "Mount the disk on n1")
    assert os.listdir(path) == []
    mounted(n1.disk, path)
    assert_returns_with_its_data(n1)
    op.gone("disk_not_mounted")


def test_a_wal_disk_that_is_mounted_late(make, work, mounted):
    """Without its WAL the replica looks damaged, and would be cloned."""
    c, op = start(make, 2, member=MemberOnDisk)
    n1 = c.members[1]
    op.edit("-s", "postgresql.reinit_broken_replica=true")
    unplug(n1, n1.data + "/pg_wal", writable=True)
    os.rename(n1.data + "/pg_wal", n1.dir + "/wal")
    os.symlink(n1.dir + "/wal", n1.data + "/pg_wal")
    with open(work + "/fstab", "w") as f:
        f.write("/dev/vdb %s/wal ext4 nofail 0 2\n" % n1.dir)
    mounted(work + "/fstab", "/etc/fstab")
    n1.start()
    op.finds("disk_not_mounted", n1, "not mounted", "Mount the disk on n1")
    assert os.listdir(n1.dir + "/wal") == []
    mounted(n1.disk, n1.dir + "/wal")
    assert_returns_with_its_data(n1)
    op.gone("disk_not_mounted")


@pytest.mark.parametrize("how", ["mounted above", "mounted on it", "moved back"])
def test_data_that_returns_during_the_base_backup(make, mounted, how):
    """pg_basebackup opens each file by its path, and empties that path when it fails."""
    c, _ = start(make, 2, member=MemberOnDisk)
    n1 = c.members[1]
    path = n1.mount_point if how == "mounted above" else n1.data
    unplug(n1, path, writable=True)
    tables = files_below(n1.disk + n1.data[len(path):] + "/base/1")
    edit_file(n1, "  basebackup:\n", "  basebackup:\n  - max-rate: 2M\n")
    n1.start()
    wait_until(lambda: os.path.isdir(n1.data + "/base"), BOUND, "the base backup writes files")
    if how == "moved back":
        os.rename(path, path + ".partial")
        os.rename(n1.disk, path)
        os.symlink(path, n1.disk)
    else:
        mounted(n1.disk, path)
    assert_returns_with_its_data(n1)
    assert files_below(n1.disk + n1.data[len(path):] + "/base/1") == tables


def test_data_that_is_copied_in_after_an_interrupted_base_backup(make):
    c, _ = start(make, 2, member=MemberOnDisk)
    n1 = c.members[1]
    unplug(n1, n1.data, writable=True)
    edit_file(n1, "  basebackup:\n", "  basebackup:\n  - max-rate: 64k\n")
    n1.start()
    wait_until(lambda: os.path.exists(n1.data + "/backup_label"), BOUND, "the base backup writes files")
    n1.kill_all()
    n1.proc.wait(BOUND)
    for name in os.listdir(n1.data):
        (shutil.rmtree if os.path.isdir(os.path.join(n1.data, name)) else os.unlink)(os.path.join(n1.data, name))
    for name in os.listdir(n1.disk):
        os.rename(os.path.join(n1.disk, name), os.path.join(n1.data, name))
    n1.start()
    assert_returns_with_its_data(n1)
