"""The second site after a restore or a major upgrade of the first: both say so, and pgregentctl reinit --from-remote builds it again."""
import json
import os

import pytest

from basics.servers import UPGRADE_MAJOR, begin_below
from basics.util import give_to_pg_user, wait_until
from features.pg_upgrade_rig import programs_of
from namespaces.machines import create_application, insert, machines_on_bridge, wait_cluster
from test_site_order import cut

pytestmark = pytest.mark.root
REBUILD = ("pgregentctl", "reinit", "site2", "--from-remote", "--force")


def text(m):
    return m.run("pgregentctl", "status").stdout


def wait_status(m, *phrases):
    wait_until(lambda: all(phrase in said for said in [text(m)] for phrase in phrases), 120, lambda: text(m), every=1)


def sees_remote_primary(m):
    members = json.loads(m.run("pgregentctl", "status", "--format", "json").stdout)["members"]
    return any(member["site_replication"].get("primary") for member in members)


def rows(m):
    return m.run("setpriv", "--reuid", "postgres", "psql", "-XAtq", "-h", "/run/postgresql", "-c", "SELECT n FROM t ORDER BY 1").stdout.split()


def commit(primary, n, site):
    wait_until(lambda: insert([primary], n), 90, "a commit", every=0.5)
    for m in site:
        wait_until(lambda: rows(m) == rows(primary), 120, lambda: text(m), every=0.5)


def two_sites(first, site, *options, programs=()):
    token = first.init_cluster(*options, *programs)
    create_application(wait_cluster([first]))
    first.ok("pgregentctl", "edit-config", "--force", "-s", "ttl=30", "-s", "retry_timeout=10")
    own_token = site[0].init_cluster("--standby-of", token, *programs)
    for m in site[1:]:
        m.join(own_token)
    commit(first, 1, site)


def test_after_a_restore_and_its_undo(work):
    os.mkdir(work + "/repository")
    give_to_pg_user(work + "/repository")
    with machines_on_bridge(work, 3) as (first, *site):
        two_sites(first, site, "--backup", work + "/repository")
        wait_status(first, "site2 follows; a promotion there would lose no commit")
        wait_status(site[1], "this cluster follows main; a promotion here would lose no commit")
        assert "streams from the remote primary" in site[0].run(*REBUILD).stderr
        assert "not a standby cluster" in first.run("pgregentctl", "reinit", "main", "--from-remote", "--force").stderr
        wait_until(lambda: "Recoverable from" in first.run("pgregentctl", "backup", "list").stdout, 180, "the first backup", every=1)
        lsn = first.sql("SELECT pg_current_wal_insert_lsn()")
        commit(first, 2, site)
        first.sql("SELECT pg_switch_wal()")

        assert "reinit CLUSTER --from-remote" in first.ok("pgregentctl", "restore", "--to", lsn, "--force")
        commit(first, 3, [])
        wait_status(site[1], "condition=remote_data_replaced", "restored from a backup", "reinit site2 --from-remote", "WAL last arrived at")
        wait_status(first, "condition=site_not_following", "site2 does not follow")
        assert [rows(m) for m in site] == [["1", "2"]] * 2
        site[1].ok(*REBUILD)
        commit(first, 4, site)
        assert rows(first) == ["1", "3", "4"]

        first.ok("pgregentctl", "restore", "--undo", "--force")
        wait_status(site[0], "condition=remote_data_replaced")
        assert [rows(m) for m in site] == [["1", "3", "4"]] * 2
        wait_until(lambda: sees_remote_primary(site[0]), 60, "the site has reached the restored primary", every=1)
        first.power_off()
        wait_until(lambda: not sees_remote_primary(site[0]), 60, "the site has noticed the loss", every=1)
        said = site[0].run("pgregentctl", "promote-cluster", stdin="n\n").stdout
        assert "has received no WAL since" in said and "restored from a backup" in said
        assert "nothing was changed" in site[0].run(*REBUILD).stderr

        # The site can still be started, and promoted, with the data that it has kept.
        site[0].reboot()
        wait_until(lambda: rows(site[0]) == ["1", "3", "4"], 120, lambda: text(site[0]), every=1)
        first.reboot()
        commit(first, 5, [])
        wait_status(site[0], "condition=remote_data_replaced")
        site[0].ok(*REBUILD)
        commit(first, 6, site)
        assert rows(first) == ["1", "2", "5", "6"]


def test_the_way_back_from_a_restore_to_the_data_of_the_standby_site(work):
    os.mkdir(work + "/repository")
    give_to_pg_user(work + "/repository")
    with machines_on_bridge(work, 3) as (first, second, third):
        two_sites(first, [second], "--backup", work + "/repository")
        wait_until(lambda: "Recoverable from" in first.run("pgregentctl", "backup", "list").stdout, 180, "the first backup", every=1)
        lsn = first.sql("SELECT pg_current_wal_insert_lsn()")
        commit(first, 2, [second])
        first.sql("SELECT pg_switch_wal()")
        first.ok("pgregentctl", "restore", "--to", lsn, "--force")
        commit(first, 3, [])
        wait_status(second, "condition=remote_data_replaced")
        for m, command in ((first, "demote-cluster"), (second, "promote-cluster")):
            refused = m.run("pgregentctl", command, "--force")
            assert refused.returncode == 1 and "To go back to the data of site2, run pgregentctl stop at main" in refused.stderr, refused

        first.ok("pgregentctl", "stop", "main", "--force")
        second.ok("pgregentctl", "promote-cluster", "--force")
        assert "was promoted later" in first.run("pgregentctl", "start", "main").stderr
        first.ok("pgregentctl", "demote-cluster", "--force")
        commit(second, 4, [first])
        assert rows(first) == ["1", "2", "4"]

        # A cluster that is made from the first site's backups does not know the second site.
        first.power_off()
        said = third.ok("pgregent", "init", "--from-backup", work + "/repository", "--no-start")
        assert "the original is linked to the site site2, and this cluster is not" in said, said


def test_after_a_major_upgrade(work):
    begin_below(UPGRADE_MAJOR)
    new_bin = programs_of(UPGRADE_MAJOR)
    with machines_on_bridge(work, 3) as (first, *site):
        two_sites(first, site)
        leader, replica = site
        registry = leader.registry()["nodes"].keys()
        first.ok("pgregentctl", "pg-upgrade", "--to", UPGRADE_MAJOR, "--bin-dir", new_bin, "--keep", "none", "--force")
        commit(first, 2, [])
        wait_status(leader, f"it runs PostgreSQL {UPGRADE_MAJOR}", "reinit site2 --from-remote")
        health = json.loads(first.run("pgregentctl", "status", "--format", "json").stdout)["health"]["other_site"]
        assert health["ok"] is False and health["lag_bytes"] is None

        # One node is down, and the other lacks the new version at first.
        replica.power_off()
        wait_until(lambda: len(leader.members()) == 1, 90, "the member key expires", every=1)
        refused = leader.run(*REBUILD)
        assert refused.returncode == 1 and f"PostgreSQL {UPGRADE_MAJOR} was not found" in refused.stderr and rows(leader) == ["1"]
        replica.power_on()
        for m in site:
            m.ok("sh", "-c", "mount -t tmpfs none /usr/libexec && ln -s %s /usr/libexec/postgresql17" % new_bin)
        leader.ok("pgregentctl", "reload", "site2", "--force")
        commit(first, 3, [leader])
        leader.ok(*REBUILD)
        replica.start("pgregent", "/etc/pgregent/pgregent.yml")
        commit(first, 4, site)
        assert leader.registry()["nodes"].keys() == registry

        # The version is still known after the promotion.
        first.ok("pgregentctl", "pg-upgrade", "--finish", "--force")
        exchange(first, leader)
        leader.ok("pgregentctl", "reinit", "site2", replica.name, "--force", "--wait")
        commit(leader, 5, [first, replica])


def exchange(old, new):
    wait_until(lambda: old.run("pgregentctl", "demote-cluster", "--force").returncode == 0, 90, lambda: text(old), every=2)
    new.ok("pgregentctl", "promote-cluster", "--force")


def test_a_site_archives_again_after_it_was_built_with_another_version(work):
    old_bin = ("--bin-dir", programs_of(13))
    os.mkdir(work + "/repository")
    give_to_pg_user(work + "/repository")
    with machines_on_bridge(work, 2) as (first, second):
        two_sites(first, [second], "--backup", work + "/repository", programs=old_bin)
        wait_until(lambda: "Recoverable from" in first.run("pgregentctl", "backup", "list").stdout, 180, "the first backup", every=1)
        exchange(first, second)
        commit(second, 2, [first])
        second.ok("pgregentctl", "pg-upgrade", "--to", "15", "--bin-dir", programs_of(15), "--keep", "none", "--force")
        second.ok("pgregentctl", "pg-upgrade", "--finish", "--force")
        wait_status(first, "it runs PostgreSQL 15")
        first.ok("pgregentctl", "reinit", "main", "--from-remote", "--force")
        commit(second, 3, [first])
        exchange(second, first)
        commit(first, 4, [second])
        wait_until(lambda: first.run("pgregentctl", "backup", "now").returncode == 0, 90, lambda: text(first), every=2)


def test_a_site_is_lost_before_its_major_upgrade_is_finished(work):
    begin_below(UPGRADE_MAJOR)
    new_bin = programs_of(UPGRADE_MAJOR)
    with machines_on_bridge(work, 2) as (first, second):
        two_sites(first, [second])
        first.ok("pgregentctl", "pg-upgrade", "--to", UPGRADE_MAJOR, "--bin-dir", new_bin, "--keep", "none", "--force")
        commit(first, 2, [])
        first.power_off()
        second.ok("pgregentctl", "promote-cluster", "--force")
        commit(second, 3, [])
        first.reboot()
        wait_status(first, "condition=site_superseded")
        assert "pg-upgrade --finish" in first.run("pgregentctl", "demote-cluster", "--force").stderr
        finish = ("pgregentctl", "pg-upgrade", "--finish", "--force")
        wait_until(lambda: first.run(*finish).returncode == 0, 90, lambda: first.run(*finish).stderr, every=2)
        first.ok("pgregentctl", "demote-cluster", "--force")
        first.ok("pgregentctl", "reinit", "main", "--from-remote", "--force")
        commit(second, 4, [first])
        assert rows(first) == ["1", "3", "4"]


def test_a_superseded_site_goes_back_to_the_old_version(work):
    begin_below(UPGRADE_MAJOR)
    new_bin = programs_of(UPGRADE_MAJOR)
    with machines_on_bridge(work, 3) as (first, kept, second):
        token = first.init_cluster()
        create_application(wait_cluster([first]))
        first.ok("pgregentctl", "edit-config", "--force", "-s", "ttl=30", "-s", "retry_timeout=10")
        kept.join(token)
        second.init_cluster("--standby-of", token)
        commit(first, 1, [kept, second])
        first.ok("pgregentctl", "pg-upgrade", "--to", UPGRADE_MAJOR, "--bin-dir", new_bin, "--keep", kept.name, "--force")
        cut(second, True)
        second.ok("pgregentctl", "promote-cluster", "--force")
        cut(second, False)
        wait_status(first, "condition=site_superseded")
        assert "after `pgregentctl demote-cluster`" in first.ok("pgregentctl", "pg-upgrade", "--back", "--force")
        first.ok("pgregentctl", "demote-cluster", "--force")
        commit(second, 2, [first, kept])
