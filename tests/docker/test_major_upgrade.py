"""pgregentctl pg-upgrade in containers of an image with two major versions, as docs/reference/major-upgrade.md describes it."""
import contextlib
import os

import psycopg2
import pytest

import rig
from test_backup import sql

NEXT = os.environ.get("PG_NEXT")


def major(box):
    with contextlib.suppress(psycopg2.Error):
        return sql(box, "SELECT (current_setting('server_version_num')::int / 10000)::text")[0]


def streaming(leader):
    with contextlib.suppress(psycopg2.Error):
        return sorted(sql(leader, "SELECT application_name FROM pg_stat_replication WHERE state = 'streaming'"))


@pytest.fixture
def volumes():
    yield {name: f"{name}:/home/postgres/pgdata" for name in ("up1", "up2", "up3")}
    rig.docker("volume", "rm", "up1", "up2", "up3", check=False)


def test_major_upgrade(volumes, box):
    def start(name):
        return box(name, "--shm-size", "256m", "-v", volumes[name], image="pgregent-next", SCOPE="up")
    first = start("up1")
    first.wait_leader()
    sql(first, "CREATE TABLE rows AS SELECT 1 AS n")
    second, kept = start("up2"), start("up3")
    rig.wait_for("two replicas", 120, lambda: first.execute("pgregentctl", "list").count("streaming") == 2, every=0.5)
    assert major(first) != NEXT

    first.execute("pgregentctl", "pg-upgrade", "--to", NEXT, "--keep", "up3", "--force")
    rig.wait_for("the replica follows", 120, lambda: major(second) == NEXT and streaming(first) == ["up2"], every=0.5)
    sql(first, "INSERT INTO rows VALUES (2)")

    # New containers on the old volumes, whose PGVERSION still names the old version.
    for old in (second, kept):
        rig.docker("stop", "-t", "60", old.name)
    second, kept = start("up2"), start("up3")
    rig.wait_for("up3 is kept again", 120, lambda: "staying stopped on PostgreSQL" in kept.logs(), every=0.5)
    rig.wait_for("up2 streams again", 120, lambda: streaming(first) == ["up2"], every=0.5)
    assert major(kept) is None and kept.state()["Status"] == "running"

    first.execute("pgregentctl", "pg-upgrade", "--finish", "--force")
    rig.wait_for("both replicas stream", 120, lambda: streaming(first) == ["up2", "up3"], every=0.5)
    for replica in (second, kept):
        rig.wait_for("all rows on " + replica.name, 60, lambda: major(replica) == NEXT and sql(replica, "SELECT sum(n) FROM rows") == [3])
        assert "pg_basebackup" not in replica.logs()
