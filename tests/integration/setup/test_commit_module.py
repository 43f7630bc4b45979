"""protect_commits in a cluster of pgregent init: it is on where the module is installed, and works with the pooler, a restore and an upgrade."""
import os
import threading

import pytest

from features.backup_rig import newer_pgbackrest
from basics.servers import UPGRADE_MAJOR, begin_below
from basics.util import give_to_pg_user, pg_bin, wait_until
from features.commit_module import install, module_file
from features.pg_upgrade_rig import programs_of
from namespaces.machines import connect, create_application, insert, machines_on_bridge, wait_cluster

pytestmark = pytest.mark.root


def is_protected(m):
    return m.sql("SHOW pgregent_commits.admits_clients") == "on"


def test_init_join_a_restart_a_restore_and_an_upgrade(work):
    begin_below(UPGRADE_MAJOR)
    old_bin, new_bin = os.path.dirname(pg_bin("postgres")), programs_of(UPGRADE_MAJOR)
    os.mkdir(work + "/repository")
    give_to_pg_user(work + "/repository")
    with machines_on_bridge(work, 3) as machines:
        first, second, third = machines
        install(first, old_bin, module_file())
        token = first.init_cluster("--pooler", "--backup", work + "/repository")
        assert "lacks the module pgregent_commits" in second.run("pgregent", "join", token).stderr
        for m in (second, third):
            install(m, old_bin, module_file())
            m.join(token)
        create_application(wait_cluster(machines, "Quorum Standby"))
        assert all(is_protected(m) for m in machines)

        # The pooler holds its clients until a standby has reconnected.
        restart = threading.Thread(target=first.ok, args=("pgregentctl", "restart", "main", "node1", "--force"))
        started = first.sql("SELECT pg_postmaster_start_time()")
        with connect([second], port=6432) as pooled:
            restart.start()
            while restart.is_alive():
                pooled.cursor().execute("INSERT INTO t VALUES (1)")
            pooled.cursor().execute("INSERT INTO t VALUES (2)")
        assert first.sql("SELECT pg_postmaster_start_time()") != started

        wait_until(lambda: "Recoverable from" in first.run("pgregentctl", "backup", "list").stdout, 120, "the first backup", every=1)
        first.ok("pgregentctl", "restore", "--to", "latest", "--force")
        leader = wait_cluster(machines, "Quorum Standby")
        wait_until(lambda: insert(machines, 3) and all(is_protected(m) for m in machines), 60, "the restored cluster serves", every=0.5)
        leader.ok("pgregentctl", "restore", "--finish", "--force")
        # The installed pgBackRest does not know the new version.
        leader.ok("pgregent", "set", "backup.program=" + newer_pgbackrest())

        upgrade = ("pgregentctl", "pg-upgrade", "--to", UPGRADE_MAJOR, "--bin-dir", new_bin, "--keep", "none", "--force")
        refused = leader.run(*upgrade)
        assert refused.returncode == 1 and "pgregent_commits" in refused.stdout + refused.stderr
        for m in machines:
            install(m, new_bin, module_file(UPGRADE_MAJOR))
        leader.ok(*upgrade)
        wait_cluster(machines, "Quorum Standby")
        wait_until(lambda: insert(machines, 4) and all(is_protected(m) for m in machines), 60, "the new version serves", every=0.5)
        assert leader.sql("SELECT current_setting('server_version_num')::int / 10000, count(DISTINCT n) FROM t") == f"{UPGRADE_MAJOR}|4"


def test_a_demoted_site_does_not_keep_the_other_from_its_promotion(work):
    with machines_on_bridge(work, 2) as (first, second):
        for m in (first, second):
            install(m, os.path.dirname(pg_bin("postgres")), module_file())
        token = first.init_cluster()
        create_application(wait_cluster([first]))
        second.init_cluster("--standby-of", token)
        for old, new in [(first, second), (second, first)]:
            wait_until(lambda: list(new.members().values()) == [("Standby Leader", "streaming")], 120, "the other site streams", every=1)
            old.ok("pgregentctl", "demote-cluster", "--force")
            new.ok("pgregentctl", "promote-cluster", "--force")
            wait_until(lambda: insert([new], 1), 60, "a commit", every=0.5)
            assert is_protected(new)


def test_from_backup_needs_the_module_of_the_original(work):
    programs, repository = os.path.dirname(pg_bin("postgres")), work + "/repository"
    os.mkdir(repository)
    give_to_pg_user(repository)
    with machines_on_bridge(work, 2) as (original, new):
        install(original, programs, module_file())
        original.init_cluster("--backup", repository)
        wait_until(lambda: "Recoverable from" in original.run("pgregentctl", "backup", "list").stdout, 120, "the first backup", every=1)
        original.ok("pgregentctl", "backup", "now")
        original.power_off()
        refused = new.run("pgregent", "init", "--no-start", "--from-backup", repository)
        assert refused.returncode == 1 and "lacks the module pgregent_commits" in refused.stderr
        install(new, programs, module_file())
        new.init_cluster("--from-backup", repository)
        assert "protect_commits: true" in wait_cluster([new]).ok("pgregentctl", "show-config")
        assert is_protected(new)
