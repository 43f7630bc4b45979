"""Backups are verified by a real restore without anybody asking, and that never gets in the way."""
import contextlib
import glob
import os
import re
import signal

import pytest

from features.backup_rig import BOUND, aside, fetched, newer_pgbackrest, kill_node, set_section
from members.incidents import Operator, power_off, stop
from namespaces.mounts import SmallDisk
from features.pg_upgrade_rig import Upgrade
from basics.util import wait_until

WEEKLY = {"verify_interval": "7d"}
BEGINS = "verification of the backup begins"


def reload_all(b, **changes):
    for m in b.c.members:
        set_section(m, {**b.section, **changes})
        m.proc.signal(signal.SIGHUP)


def verified_at(m):
    found = re.search(r"(?m)^pgregent_backup_verified_timestamp_seconds\S* (\d+)", m.status("/metrics")[1])
    return int(found[1]) if found else None


def wait_verified(b, leader, after=0):
    """Returns the record of `backup list`, once the leader's metric agrees with it."""
    at = wait_until(lambda: (verified_at(leader) or 0) > after and verified_at(leader), BOUND, "a verification succeeds", 0.3)
    record = b.listed()["verification"]
    assert record["succeeded_ms"] // 1000 == at
    return record


def test_a_replica_verifies_each_new_repository_and_the_result_lasts(backups, work):
    b = backups(section={"cipher_pass": "kept-secret", "program": fetched("pgbackrest-newest", "usr/bin/pgbackrest")}).start()
    n0, n1 = b.c.members
    b.back_up()
    assert "No backup has been verified" in b.ctl("backup", "list")
    assert "backups_not_verified" in b.ctl("doctor", "--format", "json", status=None)
    reload_all(b, **WEEKLY)
    first = wait_verified(b, n0)
    assert first["member"] == "n1" and first["backup"] == b.listed()["backups"][0]["label"] and aside(n1) == []
    assert "A restore last succeeded at" in b.ctl("backup", "list")
    assert "backups_not_verified" not in b.ctl("doctor", "--format", "json", status=None)
    b.back_up()

    power_off(n0)
    b.wait_rows([], [n1])
    stop(n1)
    n1.start()
    n0.start()
    leader = b.wait_rows([])
    replica = n0 if leader is n1 else n1
    assert wait_verified(b, leader) == first
    assert re.search(r"Verified: +a restore last succeeded at .*backup\s+%s\s+on\s+n1" % first["backup"], b.ctl("status", status=None), re.S)

    reload_all(b, repository=work + "/second", **WEEKLY)
    wait_until(lambda: verified_at(leader) == 0, BOUND, "the new repository is not verified")
    wait_until(lambda: "is complete" in b.ctl("backup", "new-repository", "--force", status=None), BOUND, "a backup into the new repository", 1)
    assert wait_verified(b, leader, first["succeeded_ms"] // 1000)["member"] == replica.name
    assert (n0.proc.text() + n1.proc.text()).count(BEGINS) == 2, "one for each repository"


@pytest.mark.root
def test_failures_and_lack_of_room_are_conditions(backups, work):
    b = backups(n=1, section={"options": {"job-retry": 0}, **WEEKLY})
    n0, = b.c.members
    volume = SmallDisk(n0.dir + "/volume", 600 << 20)
    try:
        os.symlink(volume.path + "/data", n0.dir + "/data")
        os.mkdir(volume.path + "/data", 0o700)
        os.chown(volume.path + "/data", os.stat(volume.path).st_uid, -1)
        b.start()
        volume.fill_until(200 << 20)
        b.back_up()
        b.operator.finds("backup_verify_impossible", n0, "no room for a second copy", "Free disk space")
        reload_all(b, verify_interval=1)
        b.operator.finds("backup_verify_overdue", n0, "backup.verify_interval is 1 s", "backup verify")

        bundle, = glob.glob(work + "/repo/backup/it/2*/bundle/1")
        with open(bundle, "r+b") as f:
            f.write(b"damaged" * 100)
        volume.free()
        b.operator.finds("backup_verify_failed", n0, "pgbackrest restore failed", "--type full")
        reload_all(b, verify_interval=0)
        stop(n0)
        n0.start()
        b.operator.finds("backup_verify_failed", n0, "the log of n0 has the cause", "--type full")
        assert "The last verification FAILED" in b.ctl("backup", "list")

        reload_all(b, **WEEKLY)
        b.back_up("--type", "full")
        wait_verified(b, n0)
        b.operator.gone("backup_verify_failed", "backup_verify_impossible", "backup_verify_overdue")
        assert sorted(os.listdir(volume.path)) == ["data"]
    finally:
        b.c.stop()
        volume.close()


# The verification of the newest backup waits in WAL replay while the file hold-replay exists.
HOLD_REPLAY = """case "$*" in *data.restore/verify*archive-get*) while [ -e {0}/hold-replay ]; do
    touch {0}/held-replay; sleep 0.2; done;; esac
exec """


def test_an_automatic_verification_gives_way(backups):
    b = backups(holds=True, section=WEEKLY)
    with open(b.section["program"], "r+") as f:
        script = f.read().replace("exec ", HOLD_REPLAY.format(b.holds))
        f.seek(0)
        f.write(script)
    n0, n1 = b.start().c.members
    b.hold("replay")

    def replays(m):
        wait_until(lambda: os.path.exists(m.dir + "/data.restore/verify/recovery.signal"), BOUND, "%s replays its copy" % m.name)
        with contextlib.suppress(FileNotFoundError):
            os.unlink(b.holds + "/held-replay")
        b.wait_held("replay")

    def leaves_nothing(m):
        wait_until(lambda: "verify" not in aside(m), BOUND, "%s removes its copy" % m.name)

    b.back_up()
    target = b.insert(1)
    replays(n1)
    b.back_up()
    assert "Success" in Operator(b.c, n1).ok("upgrade")
    leaves_nothing(n1)

    replays(n1)
    b.ctl("reinit", "it", "n1", "--force")
    wait_until(lambda: "restored backup" in n1.proc.text(), BOUND, "n1 is cloned from the repository")
    leaves_nothing(n1)

    replays(n1)
    b.insert(2)
    b.ctl("restore", "--to", target, "--force")
    b.wait_rows([1])
    leaves_nothing(n1)

    replays(n1)
    stop(n1)
    assert "verify" not in aside(n1)
    n1.start()
    replays(n1)
    kill_node(n1)
    assert "verify" in aside(n1)
    n1.start()
    leaves_nothing(n1)

    replays(n1)
    power_off(n0)
    b.wait_rows([1], [n1])
    leaves_nothing(n1)

    replays(n1)
    with b.spawn("backup", "verify") as command:
        wait_until(lambda: "job started name=pgregent-backup verify id" in n1.proc.text(), BOUND, "the user's verification starts")
        b.release("replay")
        assert "is good" in command.communicate(timeout=BOUND)[0]
    assert wait_verified(b, n1)["member"] == "n1"
    assert "result=failed" not in n0.proc.text() + n1.proc.text()


def test_a_new_version_is_verified_and_other_volumes_stay_clean(backups, work):
    u = Upgrade(work, n=2)
    b = backups(cluster=u.c, section={"program": newer_pgbackrest(), "interval": "1d", **WEEKLY})
    n0, n1 = u.start().c.members
    wait_until(lambda: os.path.exists(n1.tablespace + "/pgregent.verify"), BOUND, "n1 restores the tablespace", 0.05)
    u.command("--keep", "n1", "--force")
    record = wait_verified(b, n0)
    assert record["member"] == "n0", "the kept replica runs the old version"
    assert [row["label"] for row in b.listed()["backups"]] == [record["backup"]]
    for m in (n0, n1):
        assert aside(m) == [] and "pgregent.verify" not in os.listdir(m.tablespace) + os.listdir(m.wal)
