"""New clusters from the S3 repository of a cluster with configuration files of its own get its settings and its pg_hba.conf."""
import contextlib
import json
import os
import subprocess

import psycopg2
import pytest

from dcs_servers import store_raft
from features.backup_rig import BOUND
from members.incidents import power_off, settings
from features.s3_server import SECRETS, S3Server
from basics.util import Process, free_port, give_to_pg_user, pg_bin, program, wait_until


def query(**words) -> list:
    with contextlib.closing(psycopg2.connect(dbname="postgres", **words)) as conn, conn.cursor() as cursor:
        cursor.execute("SELECT current_setting('work_mem'), count(*) FROM probe")
        return cursor.fetchall()


@pytest.fixture
def s3(work: str):
    server = S3Server(work)
    server.start()
    yield server
    server.stop()


def test_settings_come_back_from_s3(s3, backups, work):
    section = {"repository": "s3://bucket/path", "s3": s3.settings()}
    b = backups(n=1, section=section, postgresql=settings({"work_mem": "66MB", "temp_buffers": "9MB"})).start()
    n0, = b.c.members
    n0.sql("CREATE ROLE outsider LOGIN; CREATE ROLE app LOGIN; GRANT SELECT ON probe TO app")
    b.back_up()
    with open(n0.dir + "/data/pg_hba.conf", "r+") as f:
        rules = f.read()
        f.seek(0)
        f.write("host all outsider all reject\n" + rules)
    b.ctl("edit-config", "--force", "-p", "work_mem=77MB")
    get = ["pgbackrest", "--config", n0.run + "/it.n0/pgbackrest.conf", "repo-get", f"archive/it/{n0.sql('SHOW server_version_num')[0][0][:2]}-1/"]
    wait_until(lambda: b"77MB" in subprocess.run([*get[:-1], get[-1] + "pgregent.json"], capture_output=True).stdout, BOUND, "the settings", 0.5)
    b.insert(1)
    b.ctl("backup", "now")
    power_off(n0)

    os.mkdir(work + "/copy")
    give_to_pg_user(work + "/copy")
    copy = backups(work + "/copy", n=1, section={**section, "stanza": "it-20310101-000000", "bootstrap_from": {"stanza": "it"}},
                   postgresql=settings({"temp_buffers": "10MB"})).start()
    m = copy.wait_rows([1])
    assert m.sql("SELECT current_setting('work_mem'), current_setting('temp_buffers')") == [("77MB", "10MB")]
    with pytest.raises(psycopg2.OperationalError, match="rejects connection"):
        query(host="127.0.0.1", port=m.pg, user="outsider")
    copy.back_up()
    copy.c.stop()

    port, file = free_port(), work + "/original.yml"
    init = [program("pgregent"), "init", "--dir", work + "/new", "--cluster", "it", "--address", "127.0.0.1", "--port", str(port),
            "--rest-port", str(free_port()), "--raft-port", str(store_raft.ports()), "--bin-dir", os.path.dirname(pg_bin("postgres")),
            "--from-backup", file]
    for keys, cause in (({"secret_key": "wrong-secret-9"}, "403"), ({}, "the later stanza it-20310101-000000")):
        with open(file, "w") as f:
            json.dump({"backup": {**section, "s3": {**s3.settings(), **keys}}}, f)
        done = subprocess.run(init, capture_output=True, text=True, timeout=BOUND)
        assert done.returncode == 1 and cause in done.stderr and not os.path.exists(work + "/new"), done.stderr
        assert "wrong-secret-9" not in done.stderr and SECRETS["secret_key"] not in done.stderr
    agent = Process([*init, "--from-stanza", "it"], work + "/new.log", env={**os.environ, "RUNTIME_DIRECTORY": work + "/new"})
    try:
        wait_until(lambda: "initialized a new cluster" in agent.text(), 2 * BOUND, agent.text, 0.5)
        assert "rules for the new nodes come first in pg_hba" in agent.text()
        assert query(host="127.0.0.1", port=port, user="app") == [("77MB", 1)]
        with pytest.raises(psycopg2.OperationalError, match="rejects connection"):
            query(host="127.0.0.1", port=port, user="outsider")
    finally:
        agent.proc.terminate()
        agent.wait(BOUND)
