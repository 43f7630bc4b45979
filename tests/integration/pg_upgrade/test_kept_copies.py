"""pg_rewind, reinit and base backups leave alone what an upgrade or a restore keeps beside the live files."""
import glob
import hashlib
import os
import subprocess

from features.backup_rig import Backups
from failures.divergence import diverge
from members.incidents import settings
from features.pg_upgrade_rig import BOUND, PlacedMember
from basics.util import as_pg_user, wait_until


def digests(*patterns: str) -> dict[str, str]:
    found = {}
    for top in (path for pattern in patterns for path in glob.glob(pattern)):
        for directory, _, names in os.walk(top) if os.path.isdir(top) else [("", [], [top])]:
            for name in names:
                if not os.path.islink(os.path.join(directory, name)):
                    with open(os.path.join(directory, name), "rb") as f:
                        found[f.name] = hashlib.md5(f.read()).hexdigest()
    assert found, patterns
    return found


def links(m: PlacedMember) -> list[str]:
    return [os.readlink(path) for path in [m.dir + "/data/pg_wal"] + glob.glob(m.dir + "/data/pg_tblspc/*")]


def rewind(m: PlacedMember) -> None:
    m.start()
    wait_until(lambda: "pg_rewind succeeded" in m.proc.text() and m.streams_from_somebody(), BOUND, m.name + " is rewound")


def test_rewind_before_finish_keeps_the_rows_of_a_tablespace(upgrade):
    u = upgrade(n=2, last_leader_timeout=0, postgresql=settings()).start()
    c, (n0, n1) = u.c, u.c.members
    old_dir, = os.listdir(n0.tablespace)
    u.request("")
    u.wait_serving(u.to, c.members)
    for m in c.members:
        wait_until(lambda: old_dir not in os.listdir(m.tablespace), BOUND, m.name + " removes the old version's hard links")
    # The WAL directory of n1 still has the old version's segments.
    u.ctl("reinit", "it", "n1", "--force")
    wait_until(lambda: n1.copies() == 2 and n1.streams_from_somebody(), BOUND, "n1 is cloned")
    n0.sql("CHECKPOINT")

    # An earlier release has left hard links on n0, and files that no longer change on a member that it has cloned.
    for m, how in ((n0, "-al"), (n1, "-a")):
        subprocess.run(["cp", how, *glob.glob(m.tablespace + f"/PG_{u.to}_*"), m.tablespace + "/PG_14_202107181"], check=True, **as_pg_user())
    n0.sql("UPDATE far SET filler = 'updated'")
    n0.sql("CHECKPOINT")
    u.assert_alike(c.members)
    unshared = [n0.dir + "/data.pg_upgrade/new/" + name for name in ("pg_wal/", "global", "*.conf")]
    before, kept = links(n0), digests(*unshared)
    assert diverge(c) is n1
    n1.sql("ALTER SYSTEM SET work_mem = '5MB'")
    rewind(n0)
    assert n0.sql("SELECT DISTINCT filler FROM far") == [("updated",)]
    u.assert_alike(c.members)
    assert links(n0) == before and sorted(os.listdir(n0.wal)) == ["pg_wal_%d" % u.old, "pg_wal_17"]
    assert digests(*unshared) == kept

    u.ctl("pg-upgrade", "--finish", "--force")
    for m in c.members:
        wait_until(lambda: m.leftovers() == ["PG_14_202107181"] and len(os.listdir(m.wal)) == 1, BOUND,
                   lambda: "%s removes %s" % (m.name, m.leftovers() + os.listdir(m.wal)))


def test_rewind_and_reinit_leave_the_data_from_before_a_restore(work):
    b = Backups(work, member=PlacedMember, last_leader_timeout=0)
    c, (n0, n1) = b.c, b.c.members
    try:
        n0.start()
        wait_until(lambda: n0.is_primary() and c.store.get("initialize"), BOUND, "n0 leads")
        n0.sql("CREATE TABLESPACE far LOCATION '%s'" % n0.tablespace)
        n0.sql("CREATE TABLE probe(v bigint, who text) TABLESPACE far")
        b.start().back_up()
        target = b.insert(1)
        b.insert(2)
        b.ctl("restore", "--to", target, "--force")
        assert b.wait_rows([1]) is n0

        def kept(m: PlacedMember) -> dict[str, str]:
            return digests(m.dir + "/data.restore/before-*", m.tablespace + "/pgregent.before-*", m.wal + "/pgregent.before-*")
        before, names = [kept(m) for m in c.members], sorted(os.listdir(n0.tablespace))
        assert diverge(c) is n1
        # pg_rewind would fail if it tried to copy this file.
        os.close(os.open(glob.glob(n1.tablespace + "/pgregent.before-*/*")[0] + "/unreadable", os.O_CREAT, 0))
        n1.sql("ALTER SYSTEM SET work_mem = '5MB'")
        rewind(n0)
        os.unlink(*glob.glob(n1.tablespace + "/pgregent.before-*/*/unreadable"))
        b.wait_rows([1])
        assert [kept(m) for m in c.members] == before and sorted(os.listdir(n0.tablespace)) == names
        b.ctl("reinit", "it", "n0", "--force")
        wait_until(lambda: n0.copies() == 1 and n0.streams_from_somebody(), BOUND, "n0 is cloned")
        b.back_up()
        assert [kept(m) for m in c.members] == before
        b.ctl("restore", "--undo", "--force")
        b.wait_rows([1, 2])
    finally:
        c.stop()
