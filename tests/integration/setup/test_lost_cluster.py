"""init --from-backup returns the cluster that was lost: its newest data, its settings and pg_hba, and its certificate authority."""
import glob
import json
import os
import shutil

import psycopg2
import pytest

from basics import servers
from features.backup_rig import newer_pgbackrest
from namespaces.machines import CONFIG, PASSWORD, STATE, Machine, connect, create_application, machines_on_bridge, wait_cluster
from features.pg_upgrade_rig import programs_of
from basics.util import give_to_pg_user, wait_until

pytestmark = pytest.mark.root
SHOWN = "SHOW work_mem; SHOW timezone; SHOW max_connections; SHOW shared_preload_libraries; SHOW lock_timeout; SHOW temp_buffers"


@pytest.fixture
def repository(work: str) -> str:
    os.mkdir(work + "/repository")
    give_to_pg_user(work + "/repository")
    return work + "/repository"


def wait_for_a_backup(m: Machine) -> None:
    wait_until(lambda: "Recoverable from" in m.run("pgregentctl", "backup", "list").stdout, 180, "a backup", every=1)


def commit_and_archive(m: Machine, n: int) -> str:
    """Returns a time before the commit, and in a later second than the end of the last backup."""
    before = m.sql("SELECT clock_timestamp() FROM pg_sleep(1)")
    m.sql(f"INSERT INTO t VALUES ({n})")
    segment = m.sql("SELECT pg_walfile_name(pg_switch_wal())")
    wait_until(lambda: m.sql("SELECT last_archived_wal FROM pg_stat_archiver")[:24] >= segment, 120, "the row is archived", every=0.5)
    return before


def refusal(m: Machine, *options: str) -> str:
    done = m.run("pgregent", "init", "--no-start", *options)
    assert done.returncode == 1 and not os.path.exists(m.disk + CONFIG), done.stdout + done.stderr
    return done.stderr


def restored(m: Machine, *options: str) -> str:
    m.init_cluster("--from-backup", *options)
    wait_cluster([m], bound=240)
    wait_until(lambda: "initialized a new cluster" in m.logged(), 120, "the end of the bootstrap")
    return m.printed()


def config_of(m: Machine) -> dict:
    return json.loads(m.ok("curl", "-s", "--cacert", STATE + "/rest-ca.crt", "--cert", STATE + "/rest.crt", "--key", STATE + "/rest.key",
                           f"https://{m.address}:8008/config"))


def test_settings_rules_and_authority_come_back(work, repository):
    with machines_on_bridge(work, 3) as (original, new, third):
        original.write("/etc/backup.yml", f"backup: {{repository: {repository}, retention: 7}}\n")
        original.init_cluster("--backup", "/etc/backup.yml")
        create_application(wait_cluster([original]))
        original.sql(f"CREATE ROLE outsider LOGIN PASSWORD '{PASSWORD}'")
        rules = config_of(original)["postgresql"]["pg_hba"][:-1] + ["hostssl all app all scram-sha-256"]
        original.ok("pgregentctl", "edit-config", "--force", "-p", "work_mem=66MB", "-s", "postgresql.pg_hba=" + json.dumps(rules))
        wait_until(lambda: original.sql("SHOW work_mem") == "66MB", 60, "the reload", every=0.5)
        wait_for_a_backup(original)
        original.ok("pgregentctl", "backup", "now")

        # None of this is in a backup.
        original.sql("ALTER SYSTEM SET lock_timeout = '77s'")
        base_conf = original.sql("SHOW data_directory") + "/postgresql.base.conf"
        original.ok("sh", "-c", f"(yes '# filler' | head -n 20000; printf '# caf\\351\\ndeadlock_timeout = 7s\\n') >>{base_conf}")
        original.write(CONFIG, original.read(CONFIG).replace("    ssl: on\n", "    ssl: on\n    temp_buffers: 9MB\n") + "tags: {clonefrom: true}\n")
        original.ok("pgregentctl", "reload", "main", "--force")
        original.ok("pgregentctl", "edit-config", "--force", "-p", "work_mem=77MB", "-p", "timezone=Asia/Tokyo", "-p", "max_connections=150",
                    "-p", "shared_preload_libraries=pg_stat_statements", "-s", "ttl=12", "-s", "slots.reader.type=physical")
        (saved,) = glob.glob(repository + "/archive/main/*/pgregent.json")
        wait_until(lambda: all(word in open(saved).read() for word in ("77MB", "9MB", "77s")), 120, "the settings are saved", every=0.5)
        commit_and_archive(original, 1)
        expected = {k: v for k, v in config_of(original).items() if k != "slots"}
        expected["postgresql"]["parameters"]["temp_buffers"] = "9MB"
        original.ok("pgregent", "authority", "/etc/authority.pem")
        assert "File exists" in original.run("pgregent", "authority", "/etc/authority.pem").stderr
        assert os.stat(original.disk + "/etc/authority.pem").st_mode & 0o777 == 0o600
        original.power_off()
        assert "PRIVATE KEY" not in open(saved).read()

        new.write("/etc/authority.pem", original.read(STATE + "/postgres-ca.crt"))
        assert "no certificate authority with its private key" in refusal(new, "--from-backup", repository, "--authority", "/etc/authority.pem")
        assert "no backup in the history" in refusal(new, "--from-backup", repository, "--to", "2020-01-01 00:00:00+00")
        new.write("/etc/authority.pem", original.read("/etc/authority.pem"))
        said = restored(new, repository, "--authority", "/etc/authority.pem")
        assert "keeps the original's postgres-ca.crt" in said and "  - slots: " in said and "  - tags: " in said, said
        assert new.sql(SHOWN).split() == ["77MB", "Asia/Tokyo", "150", "pg_stat_statements", "77s", "9MB"]
        assert new.sql("SHOW deadlock_timeout") == "7s", "the end of a large file with a Latin-1 comment"
        assert config_of(new) == expected and "retention: 7" in new.read(CONFIG)
        trusted = original.disk + STATE + "/postgres-ca.crt"
        with connect([new], sslrootcert=trusted) as conn, conn.cursor() as cursor:
            cursor.execute("SELECT n FROM t")
            assert cursor.fetchall() == [(1,)]
        with pytest.raises(psycopg2.OperationalError, match="no pg_hba.conf entry"):
            connect([new], user="outsider")
        new.ok("pgregent", "set", "backup.hold=false")
        wait_until(lambda: glob.glob(repository + "/backup/main-2*/backup.info"), 120, "the new stanza")
        new.power_off()

        # Earlier releases saved no settings, so those of the backup apply.
        os.unlink(saved)
        third.write("/etc/original.yml", original.read(CONFIG))
        assert "the later stanza main-2" in refusal(third, "--from-backup", "/etc/original.yml")
        said = restored(third, repository, "--from-stanza", "main")
        assert "changes of settings and pg_hba after that backup" in said and "the original's certificate authority" in said, said
        assert third.sql("SHOW work_mem") == "66MB" and config_of(third)["postgresql"]["pg_hba"] == rules


def test_the_newest_version_of_an_encrypted_repository(work, repository):
    servers.begin_below(17)
    with machines_on_bridge(work, 5) as (original, after_upgrade, after_back, older, replica):
        section = f"backup: {{repository: %s, cipher_pass: %s, program: {newer_pgbackrest()}}}\n"
        original.write("/etc/backup.yml", section % (repository, "repo-secret"))
        replica.join(original.init_cluster("--backup", "/etc/backup.yml"))
        create_application(wait_cluster([original, replica]))
        wait_for_a_backup(original)
        times = {commit_and_archive(original, 15): 15}
        original.ok("pgregentctl", "pg-upgrade", "--to", "17", "--bin-dir", programs_of(17), "--skip-trial", "--keep", replica.name, "--force")
        wait_for_a_backup(original)
        times[commit_and_archive(original, 17)] = 17
        upgraded = work + "/upgraded"
        shutil.copytree(repository, upgraded, symlinks=True, ignore=shutil.ignore_patterns("*.tmp"))
        original.ok("chown", "-R", "--reference", repository, upgraded)
        original.ok("pgregentctl", "pg-upgrade", "--back", "--force")
        wait_until(lambda: glob.glob(repository + "/archive/main/15-3/pgregent.json"), 180, "the stanza has returned to 15", every=0.5)
        (leader,) = [m for m in (original, replica) if original.members()[m.name][0] == "Leader"]
        times[commit_and_archive(leader, 1500)] = 15
        for m in (original, replica):
            m.power_off()

        m = after_upgrade
        m.write("/etc/backup.yml", section % (upgraded, "wrong-secret"))
        assert "wrong-secret" not in refusal(m, "--from-backup", "/etc/backup.yml")
        m.write("/etc/backup.yml", section % (upgraded, "repo-secret"))
        assert "is of PostgreSQL 17" in refusal(m, "--from-backup", "/etc/backup.yml", "--bin-dir", programs_of(15))
        assert "nothing of PostgreSQL 14" in refusal(m, "--from-backup", "/etc/backup.yml", "--from-version", "14")
        older.write("/etc/backup.yml", section % (upgraded, "repo-secret"))
        said = older.ok("pgregent", "init", "--no-start", "--from-backup", "/etc/backup.yml", "--from-version", "15")
        assert "ran PostgreSQL 17 afterwards: those commits are not restored" in said
        older.write(CONFIG, "".join(line for line in older.read(CONFIG).splitlines(True) if not line.strip().startswith("version:")))
        done = older.run("pgregent", CONFIG)
        assert done.returncode == 1 and "is of PostgreSQL 17, and postgresql.bin_dir has 15" in done.stderr, done.stderr
        m.env["PATH"] = programs_of(17) + ":" + m.env["PATH"]
        assert "keeps the original's postgres-ca.crt" in restored(m, "/etc/backup.yml")
        assert m.sql("SELECT n FROM t ORDER BY n").split() == ["15", "17"]
        assert m.read(STATE + "/postgres-ca.crt") == original.read(STATE + "/postgres-ca.crt")
        m.power_off()
        assert not any(b"PRIVATE KEY" in open(f, "rb").read() for f in glob.glob(upgraded + "/archive/*/*/pgregent.json"))

        m = after_back
        m.write("/etc/backup.yml", section % (repository, "repo-secret"))
        assert "is of PostgreSQL 15" in refusal(m, "--from-backup", "/etc/backup.yml", "--bin-dir", programs_of(17))
        for target, major in times.items():
            other = programs_of(15 if major == 17 else 17)
            assert f"is of PostgreSQL {major}" in refusal(m, "--from-backup", "/etc/backup.yml", "--to", target, "--bin-dir", other)
        restored(m, "/etc/backup.yml")
        assert m.sql("SELECT n FROM t ORDER BY n").split() == ["15", "1500"]
