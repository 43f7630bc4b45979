"""Restores with many tablespaces, and with a member whose data directory cannot be renamed."""
import json
import os

import pytest

from features.backup_rig import BOUND, kill_node
from members.incidents import stop
from namespaces.mounts import SmallDisk
from basics.util import give_to_pg_user, wait_until


def test_seventy_tablespaces(backups):
    b = backups(n=1).start()
    n0, = b.c.members
    for number in range(70):
        place = "%s/space%d" % (n0.dir, number)
        os.mkdir(place)
        give_to_pg_user(place)
        n0.sql("CREATE TABLESPACE s%d LOCATION '%s'" % (number, place))
        n0.sql("CREATE TABLE t{0} TABLESPACE s{0} AS SELECT {0} AS v".format(number))
    b.back_up()
    target = b.insert(1)
    n0.sql("DROP TABLE " + ", ".join("t%d" % number for number in range(70)))
    b.ctl("backup", "verify")
    b.ctl("restore", "--to", target, "--force")
    assert b.wait_rows([1]).sql(" UNION ALL ".join("SELECT v FROM t%d" % number for number in range(70))) == [(v,) for v in range(70)]


@pytest.mark.root
def test_a_member_on_a_mount_point(backups):
    b = backups()
    n0, n1 = b.c.members
    disk = SmallDisk(n1.dir + "/data", 300 << 20)

    def leave(how):
        b.c.wait_followed(n0, BOUND)
        how(n1)
        b.c.store.delete("members/n1")

    try:
        b.start().back_up()
        findings = json.loads(b.ctl("doctor", "--format", "json", status=None))["findings"]
        assert [(f["member"], "is a mount point" in f["what"]) for f in findings if f["name"] == "restore_not_possible"] == [("n1", True)]
        target = b.insert(1)
        b.insert(2)
        assert "n1: error: the data directory" in b.ctl("restore", "--to", target, "--force", status=1)

        # The repository has all of its data, so nothing is lost by a clone.
        b.wait_rows([1, 2])
        leave(stop)
        b.ctl("restore", "--to", target, "--force")
        n1.start()
        b.wait_rows([1])

        # Now it alone has a commit, because the last segment of its timeline is lost.
        b.back_up()
        target = b.insert(3)
        n0.sql("SELECT txid_current()")
        name = n0.sql("SELECT pg_walfile_name(pg_switch_wal())")[0][0]
        wait_until(lambda: n0.sql("SELECT last_archived_wal FROM pg_stat_archiver") == [(name,)], BOUND, name + " is archived")
        n0.sql("ALTER SYSTEM SET archive_command = '/bin/true'")
        n0.sql("SELECT pg_reload_conf()")
        wait_until(lambda: n0.sql("SHOW archive_command") == [("/bin/true",)], BOUND, "the command is in effect")
        n0.sql("ALTER SYSTEM RESET archive_command")
        b.insert(4)
        b.wait_rows([1, 3, 4])
        leave(kill_node)
        b.ctl("restore", "--to", target, "--force")
        n1.start()
        wait_until(lambda: "pgregentctl reinit deletes it" in " ".join(b.ctl("why", "n1", status=None).split()), BOUND, "why names the way out", 0.5)
        assert os.path.exists(n1.dir + "/data/global/pg_control")
        assert "Success" in b.ctl("reinit", "it", "n1", "--force")
        b.wait_rows([1, 3])
    finally:
        stop(n1)
        disk.close()
