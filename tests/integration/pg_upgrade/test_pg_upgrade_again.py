"""A second upgrade after --back."""
import os
import shutil

from members.incidents import power_off, settings
from features.pg_upgrade_rig import BOUND
from basics.util import give_to_pg_user, wait_until


def test_member_that_was_down_across_back_and_a_second_upgrade_returns(upgrade, work):
    archive = work + "/archive"
    parameters = {"archive_mode": "on", "archive_command": "mkdir -p {0}/$(cat PG_VERSION) && cp %p {0}/$(cat PG_VERSION)/%f".format(archive)}
    os.mkdir(archive)
    give_to_pg_user(archive)
    u = upgrade(postgresql=settings(parameters, recovery_conf={"restore_command": "cp %s/$(cat PG_VERSION)/%%f %%p" % archive})).start()
    c, (n0, n1, n2) = u.c, u.c.members
    u.request("n2")
    u.wait_serving(u.to, [n0, n1])
    n0.sql("INSERT INTO probe VALUES (1, 'taken back'); SELECT pg_switch_wal()")
    wait_until(lambda: os.path.isdir(archive + f"/{u.to}") and os.listdir(archive + f"/{u.to}"), BOUND, "the new version archives")
    power_off(n1)
    u.ctl("pg-upgrade", "--back", "--force")
    assert u.wait_serving(u.old, [n0, n2]) is n2
    n2.sql("INSERT INTO probe VALUES (2, 'kept')")

    said = u.command("--check", "--keep", "none", "--skip-trial", status=1)
    assert f"n2: error: the WAL archive of PostgreSQL {u.to} already has 00000001" in said, said
    shutil.move(archive + f"/{u.to}", archive + f"/{u.to}.first")
    u.command("--keep", "none", "--skip-trial", "--force")
    u.wait_serving(u.to, [n0, n2])
    n1.start()
    u.wait_serving(u.to, c.members)
    assert n1.sql("SELECT v FROM probe") == [(2,)]
    u.assert_alike(c.members)
