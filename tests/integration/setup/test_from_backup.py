"""pgregent init --backup, and a new cluster from that repository after all machines are lost."""
import glob
import json
import os

import pytest

from namespaces.machines import CONFIG, connect, create_application, etcdctl, machines_on_bridge, token_in, wait_cluster
from features.archive_rig import complete_files
from features.pg_upgrade_rig import programs_of
from basics.util import give_to_pg_user, wait_until

pytestmark = pytest.mark.root


def files_of(repository, stanza):
    paths = glob.glob(f"{repository}/*/{stanza}/**", recursive=True)
    return {path: os.stat(path).st_mtime_ns for path in paths}


@pytest.fixture
def repository(work):
    os.mkdir(work + "/repository")
    give_to_pg_user(work + "/repository")
    return work + "/repository"


def wait_for_a_backup(m):
    wait_until(lambda: "Recoverable from" in m.run("pgregentctl", "backup", "list").stdout, 120, "the first backup", every=0.5)


def test_a_dropped_table_in_a_cluster_of_init(work, repository):
    with machines_on_bridge(work, 2) as machines:
        first, second = machines
        second.join(first.init_cluster("--backup", repository))
        create_application(wait_cluster(machines))
        wait_for_a_backup(first)
        wait_until(lambda: "verified on %s" % second.name in first.ok("pgregentctl", "backup", "list"), 180,
                   "the node that has joined verifies the first backup by itself", every=1)
        first.ok("pgregentctl", "backup", "verify")
        first.sql("INSERT INTO t VALUES (1)")
        target = first.sql("SELECT pg_current_wal_insert_lsn()")
        first.sql("DROP TABLE t")
        first.ok("pgregentctl", "restore", "--to", target, "--force")
        wait_cluster(machines)
        assert [m.sql("SELECT n FROM t") for m in machines] == ["1", "1"]
        first.ok("pgregentctl", "restore", "--undo", "--force")
        assert wait_cluster(machines).sql("SELECT to_regclass('t') IS NULL") == "t"


def test_set_turns_the_backups_off_and_on_again(work, repository):
    with machines_on_bridge(work, 1) as (m,):
        def restart_to(mode):
            wait_until(lambda: "archive_mode" in m.run("pgregentctl", "status").stdout, 60, "a restart is pending", every=0.5)
            m.ok("pgregentctl", "restart", "main", "--force")
            assert wait_cluster([m]).sql("SHOW archive_mode") == mode
        m.write("/etc/backup.yml", f"backup: {{repository: {repository}, stanza: shop}}\n")
        m.init_cluster("--backup", "/etc/backup.yml")
        wait_for_a_backup(m)
        assert "--backup none" in m.run("pgregent", "set", "backup.repository=").stderr
        assert "Backups are off" in m.ok("pgregent", "set", "--backup", "none")
        restart_to("off")
        assert "has no section backup" in m.run("pgregentctl", "backup", "now").stderr
        with open(glob.glob(repository + "/archive/shop/*/pgregent-leader.json")[0]) as f:
            assert json.load(f)["ended"]["by"] == "removal"
        said = m.ok("pgregent", "set", "--backup", repository)
        assert "restart --rolling" in said and "new-repository" not in said
        restart_to("on")
        wait_until(lambda: m.run("pgregentctl", "backup", "now").returncode == 0, 120, "a backup", every=1)
        assert os.listdir(repository + "/backup") == ["shop"]


def test_init_refuses_the_wrong_stanza(work, repository):
    with machines_on_bridge(work, 2) as (original, m):
        def refusal(*options):
            done = m.run("pgregent", "init", "--no-start", *options)
            assert done.returncode == 1, done.stdout
            return done.stderr
        original.init_cluster("--backup", repository)
        wait_for_a_backup(original)
        original.power_off()
        os.makedirs(f"{repository}/backup/main-20310101-000000")
        open(f"{repository}/backup/main-20310101-000000/backup.info", "w").close()
        assert "has the stanza main of another cluster" in refusal("--backup", repository)
        assert "the later stanza main-20310101-000000" in refusal("--from-backup", repository)
        assert "could not read the repository" in refusal("--from-backup", repository, "--from-stanza", "main-20310101-000000")
        assert not os.path.exists(m.disk + CONFIG)
        chosen = ("--from-backup", repository, "--from-stanza", "main")
        assert "restored from the stanza main:" in m.ok("pgregent", "init", "--no-start", *chosen)
        assert "already" in m.ok("pgregent", "init", "--no-start", *chosen)
        assert "--to would have no effect" in refusal(*chosen, "--to", "0/3000000")
        assert "--from-version would have no effect" in refusal(*chosen, "--from-version", "15")
        assert "--from-stanza would have no effect" in refusal("--from-backup", repository, "--from-stanza", "other")


def test_init_refuses_a_stanza_of_another_version(work, repository):
    with machines_on_bridge(work, 2) as (original, m):
        original.init_cluster("--backup", repository)
        wait_for_a_backup(original)
        original.power_off()
        m.write("/etc/backup.yml", f"backup: {{repository: {repository}, cipher_pass: secret}}\n")
        assert "the stanza main is not encrypted" in m.run("pgregent", "init", "--no-start", "--from-backup", "/etc/backup.yml").stderr
        done = m.run("pgregent", "init", "--no-start", "--from-backup", repository, "--bin-dir", programs_of(17))
        assert done.returncode == 1 and "has 17: give the programs of that version with --bin-dir" in done.stderr, done.stderr
        assert not os.path.exists(m.disk + CONFIG)
        m.ok("pgregent", "init", "--no-start", "--from-backup", repository)


def test_all_machines_are_lost(work, repository):
    with machines_on_bridge(work, 3) as (original, first, second):
        original.write("/etc/backup.yml", f"backup: {{repository: {repository}, cipher_pass: 'repo: secret'}}\n")
        original.init_cluster("--backup", "/etc/backup.yml")
        create_application(wait_cluster([original]))
        wait_for_a_backup(original)
        original.sql("INSERT INTO t VALUES (1)")
        target = original.sql("SELECT pg_current_wal_insert_lsn()")
        original.sql("INSERT INTO t VALUES (2)")
        segment = original.sql("SELECT pg_walfile_name(pg_switch_wal())")
        wait_until(lambda: original.sql("SELECT last_archived_wal FROM pg_stat_archiver") >= segment, 60, "the rows are archived")
        first.write("/etc/original.yml", original.read(CONFIG))
        original.power_off()
        before = files_of(repository, "main")

        assert "the stanza main is encrypted" in first.run("pgregent", "init", "--no-start", "--from-backup", repository).stderr
        token = first.init_cluster("--from-backup", "/etc/original.yml", "--to", target)
        second.join(token)
        assert wait_cluster([first, second], bound=180) is first
        with connect([first, second]) as conn, conn.cursor() as cursor:
            cursor.execute("SELECT n FROM t")
            assert cursor.fetchall() == [(1,)]

        # It could be a staging copy, so it writes nothing into the repository until the user says so.
        wait_until(lambda: "condition=backups_held" in first.run("pgregentctl", "status").stdout, 60, "status names the hold", every=0.5)
        assert "pgregent set backup.hold=false" in first.run("pgregentctl", "status").stdout
        assert "backup.hold" in first.run("pgregentctl", "backup", "now").stderr
        segment = first.sql("SELECT pg_walfile_name(pg_switch_wal())")
        wait_until(lambda: first.sql("SELECT last_archived_wal FROM pg_stat_archiver") >= segment, 60, "no WAL piles up")
        assert os.listdir(repository + "/archive") == os.listdir(repository + "/backup") == ["main"]
        second.ok("pgregent", "set", "backup.hold=false")
        wait_for_a_backup(first)
        assert "backups_held" not in first.run("pgregentctl", "status").stdout

        # The node that joined archives into the new cluster's stanza when it leads.
        assert "bootstrap_from" not in second.read(CONFIG) and "repo: secret" not in first.logged() + second.logged()
        first.ok("pgregentctl", "switchover", "--candidate", second.name, "--force")
        timeline = second.sql("SELECT left(pg_walfile_name(pg_switch_wal()), 8)")
        wait_until(lambda: complete_files(f"{repository}/archive/main-2*/*/{timeline}*/*"), 60, "the new leader archives")
        assert files_of(repository, "main") == before


def test_a_staging_copy_gets_a_repository_of_its_own(work, repository):
    os.mkdir(own := work + "/own")
    give_to_pg_user(own)
    with machines_on_bridge(work, 2) as (original, copy):
        original.init_cluster("--backup", repository)
        wait_for_a_backup(original)
        copy.init_cluster("--from-backup", repository)
        assert "pgregent set --backup DIRECTORY" in copy.printed()
        wait_until(lambda: "condition=backups_held" in copy.run("pgregentctl", "status").stdout, 180, copy.logged, every=0.5)
        said = copy.ok("pgregent", "set", "--backup", own)
        assert "new-repository" not in said and "restart" not in said, said
        wait_for_a_backup(copy)
        assert os.listdir(repository + "/archive") == ["main"] and len(os.listdir(own + "/archive")) == 1


def test_a_file_that_names_the_stanza_of_the_original(work, repository):
    with machines_on_bridge(work, 3) as (original, copy, heir):
        original.init_cluster("--backup", repository)
        wait_for_a_backup(original)
        for m in (copy, heir):
            m.write("/etc/backup.yml", f"backup: {{repository: {repository}, stanza: main}}\n")
        copy.init_cluster("--from-backup", "/etc/backup.yml")
        wait_until(lambda: "condition=backups_held" in copy.run("pgregentctl", "status").stdout, 180, copy.logged, every=0.5)
        before = copy.ok("pgregent", "set")
        done = copy.run("pgregent", "set", "--backup", "/etc/backup.yml")
        assert done.returncode == 1 and "main is that of the cluster from which this one was restored" in done.stderr, done
        assert copy.ok("pgregent", "set") == before
        said = heir.ok("pgregent", "init", "--no-start", "--from-backup", "/etc/backup.yml", "--backup", "/etc/backup.yml")
        assert "Its backups go to the stanza main-2" in said and "Its backups go" not in copy.printed()


@pytest.mark.parametrize("evidence", ["init", "the key repository"])
def test_a_witness_admits_no_node_without_the_section_backup(work, evidence):
    """This repository never responds, so the leader writes no key. In a cluster of an earlier release, that key is the only evidence."""
    with machines_on_bridge(work, 3) as (first, witness, new):
        first.write("/etc/backup.yml", "backup: {repository: 's3://bucket/path', s3: {endpoint: '127.0.0.1:1', access_key: a, secret_key: b}}\n")
        witness.join(first.init_cluster(*(["--backup", "/etc/backup.yml"] if evidence == "init" else [])), "--witness")
        token = token_in(wait_until(lambda: witness.run("pgregent", "token").stdout, 60, "the witness prints a token", every=0.5))
        if evidence != "init":
            etcdctl(first, "put", "/service/main/repository", '{"place": "stanza main in /mnt"}')
        done = new.run("pgregent", "join", token, "--no-start")
        assert done.returncode == 1 and "has no section backup to give" in done.stderr, done
        assert not os.path.exists(new.disk + CONFIG)
        first.ok("pgregent", "set", "--backup", "/etc/backup.yml", "backup.retention=30d")
        new.ok("pgregent", "join", token, "--no-start")
