"""pgregentctl pg-upgrade from the check to --finish, and --back."""
import json
import os
import subprocess

import pytest

from basics import servers
from members.cluster import WriteProbe
from members.incidents import stop
from features.pg_upgrade_rig import BOUND, programs_of
from basics.util import as_pg_user, wait_until

# Pairs of versions, such as "15:18 17:18"; 0 is the version of the other tests.
PAIRS = [tuple(map(int, pair.split(":"))) for pair in os.environ.get("PGREGENT_PG_UPGRADES", f"0:{servers.UPGRADE_MAJOR}").split()]


@pytest.mark.parametrize("old,new", PAIRS)
def test_upgrade_under_load_and_finish(upgrade, monkeypatch, old, new):
    if old:
        monkeypatch.setenv("PGREGENT_PG_BIN", programs_of(old))
    # initdb of 18 turns checksums on, and pg_upgrade demands them alike.
    u = upgrade(to=new, checksums=new < 18, synchronous_mode="quorum", synchronous_mode_strict=True,
                postgresql={"use_pg_rewind": True, "parameters": {"max_connections": 60, "wal_log_hints": "on"}}).start()
    c, (n0, n1, n2) = u.c, u.c.members
    u.switch_to(n1)  # The old version has a timeline history.
    n1.sql("INSERT INTO unlogged SELECT FROM generate_series(1, 1000)")
    old_id, before = c.store.get("initialize"), n1.content()
    copies = [m.copies() for m in c.members]
    for m in c.members:
        os.symlink("/etc/ssl/private/db.key", m.dir + "/data/db.key")
    with WriteProbe(c) as writers:
        writers.first_ack()
        said = u.command("--keep", "n2", text="y\n")
        assert u.wait_serving(new, [n0, n1]) is n1
        acknowledged = len(writers.acks["n1"])
        wait_until(lambda: len(writers.acks["n1"]) > acknowledged, BOUND, "the new version acknowledges commits")
    assert "Writes will pause for about" in said and "n2 stays stopped on the old version" in said and "new base backup" in said, said
    assert writers.missing_on(n1) == []
    assert {**n1.content(), "probe": None} == before
    assert n1.sql("SELECT count(*) FROM unlogged") == [(1000,)]
    wait_until(lambda: u.stored()["analyzed"], BOUND, "ANALYZE has run")
    u.assert_alike([n0, n1])
    assert (n2.major(), n2.postmaster()) == (u.old, None)

    new_id = str(n1.sql("SELECT system_identifier FROM pg_control_system()")[0][0])
    assert c.store.get("initialize") == new_id != old_id
    assert json.loads(c.store.get("history")) == [] and "timeline" not in json.loads(c.store.get("status"))
    wait_until(lambda: json.loads(c.store.get("sync"))["sync_standby"] == "n0", BOUND, "n0 is the synchronous standby")
    wait_until(lambda: n1.sql("SELECT slot_name FROM pg_replication_slots") == [("n0",)], BOUND, "no slot retains WAL for n2")
    assert n1.sql("SELECT count(*) > 0 FROM pg_stats WHERE tablename = 'far'") == [(True,)] or new >= 18
    assert n1.sql("SELECT name FROM pg_available_extensions WHERE installed_version <> default_version") == []
    assert "is not finished; the replica kept on the old version is n2" in u.ctl("status", status=None)
    assert "is in phase upgrading" in u.ctl("events")

    u.ctl("pause", "--wait")
    assert "finishes by itself after `pgregentctl resume`" in u.ctl("pg-upgrade", "--finish", "--force", status=1)
    u.ctl("resume", "--wait")
    wait_until(lambda: u.stored()["phase"] == "finished", BOUND, "the upgrade finishes after the end of maintenance mode")
    u.wait_serving(new, c.members)
    for m in c.members:
        wait_until(lambda: not m.leftovers(), BOUND, lambda: "%s removes %s" % (m.name, m.leftovers()))
    assert [m.copies() for m in c.members] == copies
    assert {os.readlink(m.dir + "/data/db.key") for m in c.members} == {"/etc/ssl/private/db.key"}
    assert not os.path.exists(n2.dir + "/data/pgregent.kept")
    for m in (n0, n2):
        u.switch_to(m)
        assert m.sql("SELECT count(*) FROM unlogged") == [(0,)]
        m.sql("INSERT INTO plain(attributes) VALUES ('a=>b'); INSERT INTO unlogged DEFAULT VALUES; UPDATE far SET filler = '%s'" % m.name)
        m.sql("VACUUM")
        u.assert_alike(c.members)

    # The configuration file still names the old programs, and now the DCS does not name the new ones either.
    stop(n1)
    c.store.delete("pg_upgrade")
    n1.start()
    u.wait_serving(new, c.members)


def test_lagging_replica_is_cloned_and_back_loses_only_later_writes(upgrade):
    u = upgrade().start()
    c, (n0, n1, n2) = u.c, u.c.members
    old_id = c.store.get("initialize")
    n1.sql("SELECT pg_wal_replay_pause()")
    wait_until(lambda: n1.sql("SELECT pg_get_wal_replay_pause_state()") == [("paused",)], BOUND, "n1 lags")
    # No file changes its size, so a comparison of sizes would miss it.
    n0.sql("DELETE FROM plain WHERE id = 7")
    before = n0.content()
    u.request("n2")
    u.wait_serving(u.to, [n0, n1])
    assert n1.copies() == 2 and "not at the shutdown checkpoint" in n1.proc.text()
    u.assert_alike([n0, n1])
    assert n1.content() == before

    n0.sql("INSERT INTO probe VALUES (1, 'on the new version')")
    said = u.ctl("pg-upgrade", "--back", text="n\n", status=1)
    assert "WILL BE LOST" in said and u.stored()["phase"] == "upgraded", said
    assert n0.status("/pgregent/pg-upgrade", "POST", {"action": "back"})[0] == 409
    u.ctl("pause", "--wait")
    assert "maintenance mode" in u.ctl("pg-upgrade", "--back", "--force", status=1)
    u.ctl("resume", "--wait")
    u.ctl("pg-upgrade", "--back", text="y\n")
    assert n2.is_primary() and n2.content() == before and c.store.get("initialize") == old_id
    n2.sql("INSERT INTO probe VALUES (2, 'on the old version')")
    assert u.wait_serving(u.old, c.members) is n2
    # A second --back finds nothing to undo, and keeps what was written since the first.
    assert "no major upgrade is in progress" in u.ctl("pg-upgrade", "--back", "--force", status=1)
    assert n2.sql("SELECT v FROM probe") == [(2,)]
    u.assert_alike(c.members)
    for m in c.members:
        wait_until(lambda: not m.leftovers(), BOUND, lambda: "%s removes %s" % (m.name, m.leftovers()))


def test_replica_with_a_short_file_is_cloned(upgrade):
    """Its pg_control is beyond doubt, so only the comparison with the leader's files can tell."""
    u = upgrade(n=2).start()
    n0, n1 = u.c.members
    os.truncate(n1.dir + "/data/" + n1.sql("SELECT pg_relation_filepath('far')")[0][0], 8192)
    u.request("")
    u.wait_serving(u.to, [n0, n1])
    assert n1.copies() == 2 and "has 8192 bytes, and the leader's file" in n1.proc.text()
    u.assert_alike([n0, n1])
    assert "no replica was kept" in u.ctl("pg-upgrade", "--back", "--force", status=1)


def test_replica_without_the_checksums_of_the_leader_is_cloned(upgrade):
    u = upgrade(n=2).start()
    n0, n1 = u.c.members
    stop(n1)
    subprocess.run([u.old_bin + "/pg_checksums", "--disable", "--no-sync", n1.dir + "/data"], check=True, **as_pg_user())
    n1.start()
    u.c.wait_followed(n0, BOUND)
    u.request("")
    u.wait_serving(u.to, [n0, n1])
    assert n1.copies() == 2 and "the leader has data checksums, and this replica has none" in n1.proc.text()
