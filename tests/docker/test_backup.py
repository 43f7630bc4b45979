"""Backups and clones, with the variables of docs/by-hand/container.md."""
import pytest

import rig

BACKUP = "/usr/local/lib/pgregent/backup"
DISK = "/var/lib/pgbackrest"
# Of a cluster, and of another one that begins as its copy.
PROGRAMS = {
    "pgbackrest": ({"PGBACKREST_STANZA": "shop", "PGBACKREST_REPO1_RETENTION_FULL": "2"},
                   {"PGBACKREST_STANZA": "clone", "CLONE_METHOD": "CLONE_WITH_PGBACKREST", "CLONE_PGBACKREST_STANZA": "shop"}),
    "walg": ({"WALG_FILE_PREFIX": DISK + "/shop", "BACKUP_SCHEDULE": "off"},
             {"WALG_FILE_PREFIX": DISK + "/clone", "BACKUP_SCHEDULE": "off",
              "CLONE_METHOD": "CLONE_WITH_WALG", "CLONE_WALG_FILE_PREFIX": DISK + "/shop"}),
}


def sql(box, statement):
    with rig.connect(rig.address(box.name)) as db, db.cursor() as cursor:
        cursor.execute(statement)
        return [row[0] for row in cursor.fetchall()] if cursor.description else None


def back_up(box, **more):
    return rig.docker("exec", "--user", "postgres", box.name, BACKUP, "base", **more)


@pytest.fixture
def disk():
    """A volume for all backups. It outlives the containers."""
    rig.docker("volume", "create", "backups")
    yield ["-v", f"backups:{DISK}", "-v", f"{rig.REPO}/tests/docker/wal-g:/usr/local/bin/wal-g:ro", "--shm-size", "256m"]
    rig.docker("volume", "rm", "backups")


@pytest.fixture
def member(disk, box):
    """Makes members of an image with pgBackRest."""
    return lambda name, **env: box(name, *disk, image="pgregent-backup", **env)


@pytest.mark.parametrize("program", PROGRAMS)
def test_backup_and_clone(member, program):
    shop, clone = PROGRAMS[program]
    first = member(f"{program}1", SCOPE=program, **shop)
    first.wait_leader()
    sql(first, "CREATE TABLE rows AS SELECT 1 AS n")
    back_up(first)
    done, = sql(first, "SELECT date_trunc('second', now())::text")
    # WAL-G knows the second in which a backup ended.
    rig.wait_for("the next second", 5, lambda: sql(first, f"SELECT now() >= '{done}'::timestamptz + interval '1 second'")[0])
    sql(first, "INSERT INTO rows VALUES (2)")
    moment, = sql(first, "SELECT now()::text")
    sql(first, "INSERT INTO rows VALUES (3)")
    last, = sql(first, "SELECT pg_walfile_name(pg_switch_wal())")
    rig.wait_for("the archive has all", 60, lambda: (sql(first, "SELECT last_archived_wal FROM pg_stat_archiver")[0] or "") >= last)
    rig.docker("kill", first.name)
    # A member without data, and nobody to copy from but the backup.
    second = member(f"{program}2", SCOPE=program, **shop)
    second.wait_leader()
    assert sql(second, "SELECT n FROM rows ORDER BY n") == [1, 2, 3]
    # Another cluster, with an archive of its own, as the first one was at that moment.
    copy = member(f"{program}3", CLONE_TARGET_TIME=moment, **clone)
    copy.wait_leader()
    assert sql(copy, "SELECT n FROM rows ORDER BY n") == [1, 2]
    back_up(copy)


def test_clone_of_a_running_cluster(box):
    source = box("source", "--shm-size", "256m")
    source.wait_leader()
    sql(source, "CREATE TABLE rows AS SELECT 1 AS n")
    copy = box("copy", "--shm-size", "256m", CLONE_METHOD="CLONE_WITH_BASEBACKUP", CLONE_HOST="source", CLONE_USER="standby",
               CLONE_PASSWORD=rig.PASSWORDS["PGPASSWORD_STANDBY"])
    copy.wait_leader()
    assert sql(copy, "SELECT n FROM rows") == [1]
