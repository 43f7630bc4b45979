"""A restore or a major upgrade that a release has left unfinished is finished or undone by this tree, beside members of that release."""
import contextlib
import subprocess
from collections.abc import Iterator

from features.backup_rig import BOUND, Backups, aside, kill_node
from members.cluster import WriteProbe
from members.incidents import FastMember
from members.installed import HELPERS
from features.pg_upgrade_rig import PlacedMember, Upgrade
from members.released import Released, require_release
from basics.util import wait_until

COMMIT = "2c97f47"  # the first release with these operations
PROGRAMS = HELPERS + ("pgregent-backup", "pgregent-pgupgrade")


class Restoring(Released, FastMember):
    programs = PROGRAMS


class Upgrading(Released, PlacedMember):
    programs = PROGRAMS


@contextlib.contextmanager
def interrupted(m: Released, *args: str) -> Iterator[None]:
    """The command of the release runs until the block ends."""
    with m.spawn_old_ctl(*args, stdin=subprocess.PIPE) as command:
        try:
            yield
        finally:
            command.kill()


def run_old(m: Released, *args: str) -> None:
    code, text = m.old_ctl(*args, timeout=3 * BOUND)
    assert code == 0, text


def update_in_place(m: Released) -> None:
    m.new_programs()
    wait_until(lambda: b"Success" in m.upgrade().stdout, BOUND, m.name + " runs the programs of this tree", 0.5)


def test_a_restore_of_the_release(work):
    require_release(COMMIT)
    b = Backups(work, n=3, member=Restoring, holds=True, ttl=20, retry_timeout=5)
    b.c.commit = COMMIT
    try:
        n0, n1, n2 = b.start().c.members
        b.back_up()
        first, second = b.insert(1), b.insert(2)
        b.insert(3)

        # The primary of the release has stopped, and this tree cancels the restore.
        update_in_place(n1)
        b.hold("promote")
        with interrupted(n0, "restore", "--to", first, "--force"):
            b.wait_held("promote")
        assert b.stored()["phase"] == "switching"
        b.ctl("restore", "--undo")
        b.release("promote")
        leader = b.wait_rows([1, 2, 3])
        if leader is not n0:
            b.ctl("switchover", "--candidate", "n0", "--force")
            assert b.wait_rows([1, 2, 3]) is n0

        # The release restores. Its next restore is only prepared, and the leader switches with the programs of this tree.
        run_old(n0, "restore", "--to", second, "--force")
        assert b.wait_rows([1, 2]) is n0
        b.insert(4)
        with interrupted(n0, "restore", "--to", first):
            wait_until(lambda: b.stored()["phase"] == "preparing" and all('"ready"' in b.c.store.get("members/" + m.name) for m in b.c.members),
                       BOUND, "the copies are ready", 0.2)
        prepared = b.stored()["id"]
        update_in_place(n0)
        b.ctl("restore", "--to", first, "--force")
        b.wait_rows([1])
        assert b.stored()["data_id"] == prepared and [m.copies() for m in (n1, n2)] == [1, 1]

        # n2 still runs the release.
        b.ctl("restore", "--undo", "--force")
        b.wait_rows([1, 2, 4])
        b.ctl("restore", "--finish", "--force")
        wait_until(lambda: not any(aside(m) for m in b.c.members), BOUND, "the old data is removed")
    finally:
        b.c.stop()


def test_a_major_upgrade_of_the_release(work):
    require_release(COMMIT)
    u = Upgrade(work, member=Upgrading, ttl=20, retry_timeout=5)
    u.c.commit = COMMIT
    try:
        n0, n1, n2 = u.start().c.members

        # The leader is lost while pg_upgrade has linked its files, and returns with the programs of this tree.
        with WriteProbe(u.c) as writers:
            writers.first_ack()
            u.hold("pg_upgrade")
            u.request("n2")
            u.wait_held("pg_upgrade")
            kill_node(n0)
            u.release("pg_upgrade")
            n0.new_programs()
            n0.start_installed()
            u.wait_phase("aborted")
            leader = u.wait_serving(u.old, u.c.members)
        assert writers.missing_on(leader) == [] and writers.overlaps() == []

        # The release upgrades, and this tree goes back.
        u.switch_to(n1)
        before = n1.content()
        u.request("n0")
        u.wait_serving(u.to, [n1, n2]).sql("INSERT INTO probe VALUES (-1, 'on the new version')")
        wait_until(lambda: '"kept"' in u.c.store.get("members/n0"), BOUND, "n0 is kept")
        u.ctl("pg-upgrade", "--back", "--force")
        assert u.wait_serving(u.old, u.c.members) is n0 and n0.content() == before

        # The release upgrades, and this tree finishes. The kept replica still runs the release.
        u.switch_to(n1)
        u.request("n2")
        u.wait_serving(u.to, [n0, n1])
        update_in_place(n1)
        # The new worker refuses until it has connected to PostgreSQL.
        wait_until(lambda: "not the running primary" not in u.ctl("pg-upgrade", "--finish", "--force", status=None), BOUND, "--finish", 0.5)
        u.wait_phase("finished")
        assert u.wait_serving(u.to, u.c.members).content() == before
        u.assert_alike(u.c.members)
        for m in u.c.members:
            wait_until(lambda: not m.leftovers(), BOUND, lambda: "%s removes %s" % (m.name, m.leftovers()))
    finally:
        u.c.stop()
