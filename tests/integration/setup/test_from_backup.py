"""pgregent init --backup, and a new cluster from that repository after all machines are lost."""
import glob
import os

import pytest

from machines import CONFIG, connect, create_application, machines_on_bridge, wait_cluster
from util import give_to_pg_user, wait_until

pytestmark = pytest.mark.root


def files_of(repository, stanza):
    paths = glob.glob(f"{repository}/*/{stanza}/**", recursive=True)
    return {path: os.stat(path).st_mtime_ns for path in paths}


def test_all_machines_are_lost(work):
    repository = work + "/repository"
    os.mkdir(repository)
    give_to_pg_user(repository)
    with machines_on_bridge(work, 3) as (original, first, second):
        original.write("/etc/backup.yml", f"backup: {{repository: {repository}, cipher_pass: 'repo: secret'}}\n")
        original.init_cluster("--backup", "/etc/backup.yml")
        create_application(wait_cluster([original]))
        wait_until(lambda: "Recoverable from" in original.run("pgregentctl", "backup", "list").stdout, 120, "the first backup", every=0.5)
        original.sql("INSERT INTO t VALUES (1)")
        target = original.sql("SELECT pg_current_wal_insert_lsn()")
        original.sql("INSERT INTO t VALUES (2)")
        segment = original.sql("SELECT pg_walfile_name(pg_switch_wal())")
        wait_until(lambda: original.sql("SELECT last_archived_wal FROM pg_stat_archiver") >= segment, 60, "the rows are archived")
        first.write("/etc/original.yml", original.read(CONFIG))
        original.power_off()
        before = files_of(repository, "main")

        token = first.init_cluster("--from-backup", "/etc/original.yml", "--to", target)
        second.join(token)
        assert wait_cluster([first, second], bound=180) is first
        with connect([first, second]) as conn, conn.cursor() as cursor:
            cursor.execute("SELECT n FROM t")
            assert cursor.fetchall() == [(1,)]

        # The node that joined archives into the new cluster's stanza when it leads.
        assert "bootstrap_from" not in second.read(CONFIG) and "repo: secret" not in first.logged() + second.logged()
        first.ok("pgregentctl", "switchover", "--candidate", second.name, "--force")
        timeline = second.sql("SELECT left(pg_walfile_name(pg_switch_wal()), 8)")
        wait_until(lambda: glob.glob(f"{repository}/archive/main-2*/*/{timeline}*/*"), 60, "the new leader archives")
        assert files_of(repository, "main") == before
