"""What pgregentctl pg-upgrade --check finds, and that it changes nothing."""
import json
import os
import shutil
import signal

import pytest

from namespaces import mounts
from features.pg_upgrade_rig import BOUND, programs_of
from basics.util import give_to_pg_user, processes_with, wait_until


def test_check_names_each_obstacle(upgrade):
    parameters = {"max_connections": 60, "wal_level": "logical", "archive_mode": "on", "archive_command": "test -e %p"}
    u = upgrade(n=2, postgresql={"parameters": parameters}, ignore_slots=[{"name": "consumer"}, {"name": "other_site"}]).start()
    c, (n0, n1) = u.c, u.c.members
    postmasters = [m.postmaster() for m in c.members]
    library = os.path.join(c.base, "only_old.so")
    shutil.copy(os.path.join(u.old_bin, "../lib/autoinc.so"), library)
    n0.sql("CREATE FUNCTION only_old() RETURNS trigger LANGUAGE c AS '%s', 'autoinc'" % library)
    n0.sql("SELECT pg_create_logical_replication_slot('consumer', 'test_decoding'), pg_create_physical_replication_slot('other_site')")
    n1.sql("ALTER SYSTEM SET vacuum_defer_cleanup_age = 5")
    wait_until(lambda: n1.try_sql("SELECT 'only_old'::regproc"), BOUND, "n1 has the function")
    said = u.command("--force", status=1)
    for text in ("n0: error: database postgres needs a library", "n1: error: database postgres needs a library",
                 "n0: error: pg_upgrade --check: could not load library", "n0: error: archive_command would use one WAL archive",
                 "n0: warning: logical slot consumer will be lost", "n0: warning: physical slot other_site will be lost",
                 f"n1: error: PostgreSQL {u.to} refuses a configuration file", "vacuum_defer_cleanup_age", "choose --keep MEMBER"):
        assert text in said, said

    # The members refuse it too if the check is left out, and the primary is not stopped.
    u.request("")
    assert "only_old.so" in u.wait_phase("aborted")["reason"]

    # pg_upgrade --check does not notice a view on a column that the new version lacks.
    n0.sql("DROP FUNCTION only_old(); CREATE VIEW outdated AS SELECT checkpoints_timed FROM pg_stat_bgwriter")
    n1.sql("ALTER SYSTEM RESET vacuum_defer_cleanup_age")
    said = u.command("--check", "--archive-ready", status=1)
    assert "n0: error: the trial restore of the schema failed" in said and "checkpoints_timed" in said and "n1: error" not in said, said

    assert "could not find the programs of PostgreSQL 77" in u.ctl("pg-upgrade", "--to", "77", "--check", status=1)
    assert "a major version from %d on" % (u.old + 1) in u.ctl("pg-upgrade", "--to", str(u.old), "--check", status=1)
    assert "--keep n0: a streaming replica" in u.command("--check", "--keep", "n0", status=1)
    assert "no major upgrade is in progress" in u.ctl("pg-upgrade", "--back", status=1)
    c.store.put("members/other", json.dumps({"conn_url": "postgres://127.0.0.1:%d/postgres" % n1.pg, "state": "running", "role": "replica"}))
    wait_until(lambda: all("other" in m.status("/cluster")[1] for m in c.members), BOUND, "the members see it")
    assert "other runs Patroni" in u.command("--check", status=1)
    c.store.delete("members/other")
    assert [m.postmaster() for m in c.members] == postmasters
    wait_until(lambda: not n0.leftovers() + n1.leftovers(), BOUND, lambda: "nothing is left: %s" % (n0.leftovers() + n1.leftovers()))
    assert processes_with(n0.dir + "/data.pg_upgrade") == []

    # Without the trial the view fails pg_upgrade itself, and the old version serves again.
    u.request("")
    assert "checkpoints_timed" in u.wait_phase("aborted")["reason"]
    assert u.wait_serving(u.old, c.members) is n0


@pytest.mark.parametrize("tag, warning", [("nofailover", "no standby can take over"), ("nosync", "no standby is synchronous")])
def test_check_warns_if_the_kept_replica_is_the_last_standby(upgrade, tag, warning):
    u = upgrade(n=3, synchronous_mode="quorum").start()
    n0, _, n2 = u.c.members

    def roles():
        return [m["role"] for m in json.loads(n0.status("/cluster")[1])["members"]]
    wait_until(lambda: roles() == ["leader", "quorum_standby", "quorum_standby"], BOUND, roles)
    assert "without this replica" not in u.command("--check", "--skip-trial", "--keep", "n1")
    with open(n2.yml, "a") as f:
        f.write(f"tags: {{{tag}: true}}\n")
    n2.proc.signal(signal.SIGHUP)
    wait_until(lambda: tag in u.c.store.get("members/n2"), BOUND, "n2 has the tag")
    wait_until(lambda: tag in n0.status("/cluster")[1], BOUND, "n0 sees the tag")
    assert "n1: warning: without this replica, " + warning in u.command("--check", "--skip-trial", "--keep", "n1")


@pytest.mark.root
def test_mount_is_refused_and_symbolic_link_of_root_is_carried(upgrade):
    mounts.private()
    u = upgrade(n=1).start()
    disk = mounts.SmallDisk(u.c.members[0].dir + "/data/the logs", 1 << 20)
    try:
        assert "/the logs is a mount point inside" in u.command("--check", "--keep", "none", status=1)
        u.request("")
        assert "/the logs is a mount point inside" in u.wait_phase("aborted")["reason"]
    finally:
        disk.close()
    os.rmdir(disk.path)
    os.symlink("/var/log/db", disk.path)
    u.request("")
    u.wait_serving(u.to, u.c.members)
    assert os.readlink(disk.path) == "/var/log/db"


def test_data_directory_with_the_reserved_name_is_not_removed(upgrade):
    u = upgrade(n=1).start()
    own = u.c.members[0].dir + "/data.pg_upgrade"
    os.mkdir(own)
    shutil.copy(u.c.members[0].dir + "/data/PG_VERSION", own)
    for path in (own, own + "/PG_VERSION"):
        give_to_pg_user(path)
    u.request("")
    assert "which is a data directory" in u.wait_phase("aborted")["reason"]
    assert os.listdir(own) == ["PG_VERSION"]


def test_aborted_upgrade_does_not_undo_a_later_one_by_hand(upgrade):
    """pg_upgrade --link renames pg_control, because the old version must not start on files that the new one has used."""
    u = upgrade(n=1).start()
    n0 = u.c.members[0]
    u.hold("initdb")
    u.request("")
    u.wait_held("initdb")
    u.ctl("pg-upgrade", "--back")
    u.release("initdb")
    u.wait_phase("aborted")
    wait_until(lambda: not n0.leftovers(), BOUND, "the unused data directory is removed")
    n0.proc.signal(signal.SIGTERM)
    n0.proc.wait(BOUND)
    control = n0.dir + "/data/global/pg_control"
    os.rename(control, control + ".old")
    n0.start()
    wait_until(lambda: "pg_upgrade was probably run by hand" in n0.proc.text(), BOUND, "the agent refuses")
    assert not os.path.exists(control)


def test_check_warns_of_what_the_upgrade_endangers(upgrade, work, monkeypatch):
    monkeypatch.setenv("PG_CLUSTER_CONF_ROOT", work + "/etc")
    u = upgrade(n=1, postgresql={"parameters": {"archive_mode": "on", "archive_command": "false $(cat PG_VERSION)", "max_replication_slots": 210}},
                ignore_slots=[{"type": "physical"}]).start()
    n0, = u.c.members
    n0.sql("SELECT count(pg_create_physical_replication_slot('s' || i)) FROM generate_series(1, 200) i")
    os.makedirs("%s/etc/%d/main" % (work, u.old))
    with open("%s/etc/%d/main/postgresql.conf" % (work, u.old), "w") as f:
        f.write("data_directory = '%s/data'\n" % n0.dir)
    n0.sql("SELECT pg_switch_wal()")
    wait_until(lambda: n0.sql("SELECT failed_count > 0 FROM pg_stat_archiver") == [(True,)], BOUND, "archiving fails")
    said = u.command("--check", "--keep", "none", "--skip-trial")
    for text in ("main names this data directory, so purging", "archiving fails at 0000",
                 "physical slot s1 will be lost", "findings are left out"):
        assert text in said, said


def test_a_slot_may_use_a_plugin_that_the_cluster_has_allowed(upgrade, monkeypatch):
    """With its file's suffix, test_decoding is not among the plugins that PostgreSQL allows by default."""
    monkeypatch.setenv("PGREGENT_PG_BIN", programs_of(17))
    parameters = {"wal_level": "logical", "output_plugin_libraries": "test_decoding.so"}
    u = upgrade(to=18, n=1, postgresql={"keep_logical_slots": True, "parameters": parameters}).start()
    u.c.leader().sql("SELECT pg_create_logical_replication_slot('orders', 'test_decoding.so')")
    said = u.command("--check", status=1)
    assert said.count(": error: ") == 1 and "logical slot orders has no consumer" in said, said
