"""The pgBackRest recipes of docs/by-hand/backup-tools.md, taken from the page, on a cluster without the section backup."""
import json
import os
import re
import subprocess
import textwrap
import time

import yaml

from features.backup_rig import BOUND
from members.cluster import Cluster
from members.incidents import FastMember, settings
from basics.util import ROOT, as_pg_user, give_to_pg_user, program, wait_until

with open(ROOT + "/docs/by-hand/backup-tools.md") as page:
    PAGE = page.read()


def block(first_line):
    """The indented block of the page that begins with this line."""
    return textwrap.dedent(re.search(r"(?m)^( +)%s\n(?:\1 .*\n)+" % first_line, PAGE).group(0))


def own_tool(m):
    """pgBackRest with this member's file, which is /etc/pgbackrest.conf on a real node."""
    return "pgbackrest --config=%s/pgbackrest.conf " % m.dir


def add(m, text):
    with open(m.yml) as f:
        tree = yaml.safe_load(f)
    for section, keys in yaml.safe_load(text.replace("pgbackrest ", own_tool(m))).items():
        for key, value in keys.items():
            tree[section][key] = {**tree[section].get(key, {}), **value} if isinstance(value, dict) else value
    with open(m.yml, "w") as f:
        yaml.safe_dump(tree, f)


def shell(m, command, text=None):
    command = command.replace("pgbackrest ", own_tool(m)).replace("pgregentctl ", "%s -c %s " % (program("pgregentctl"), m.yml))
    done = subprocess.run(command, shell=True, input=text, capture_output=True, text=True, timeout=BOUND, cwd=m.dir,
                          env=dict(os.environ, RUNTIME_DIRECTORY=m.run, HOME=m.dir), **as_pg_user())
    return done.returncode, done.stdout + done.stderr


def nightly_job(m):
    return shell(m, re.search(r"(?m)^    0 2 \* \* \* +(.*)$", PAGE).group(1))


def set_up(c, work):
    os.mkdir(work + "/repo")
    give_to_pg_user(work + "/repo")
    for m in c.members:
        with open(m.dir + "/pgbackrest.conf", "w") as f:
            f.write(f"[global]\nrepo1-path={work}/repo\nlock-path={m.dir}\nlog-level-file=off\nstart-fast=y\ncompress-type=lz4\n"
                    f"[shop]\npg1-path={m.dir}/data\npg1-port={m.pg}\npg1-socket-path={m.dir}\npg1-user=postgres\n")
        add(m, block("postgresql:"))


def test_replica_backup_and_point_in_time_recovery(work):
    c = Cluster(work, n=2, member=FastMember, ttl=10, retry_timeout=3, postgresql=settings())
    n0, n1 = c.members
    try:
        set_up(c, work)
        n0.start()
        c.wait_leader(BOUND)
        assert shell(n0, "pgbackrest --stanza=shop stanza-create")[0] == 0
        n0.sql("CREATE TABLE t AS SELECT 1 AS v")
        wait_until(lambda: n0.status("/primary")[0] == 200, BOUND, "n0 passes the health check")
        status, said = nightly_job(n0)
        assert status == 0, said
        n1.start()
        wait_until(n1.streams_from_somebody, BOUND, "n1 streams")
        assert re.findall(r"creating replica method=(\w+)", n1.proc.text()) == ["backup"]
        nightly_job(n1)
        backups = json.loads(shell(n1, "pgbackrest --stanza=shop --output=json info")[1])[0]["backup"]
        assert len(backups) == 1

        wait_until(lambda: time.time() > backups[0]["timestamp"]["stop"] + 1, BOUND, "the second after the backup")
        n0.sql("INSERT INTO t VALUES (2)")
        target = n0.sql("SELECT clock_timestamp()::text")[0][0]
        n0.sql("DROP TABLE t")
        for m in (n1, n0):
            m.proc.proc.terminate()
            m.proc.wait(BOUND)
        status, said = shell(n0, "pgregentctl remove it", "it\nYes I am aware\n")
        assert status == 0, said
        for m in c.members:
            os.rename(m.dir + "/data", m.dir + "/before")
        add(n0, block("bootstrap:").replace("2031-01-02 14:30:00+01", target))
        n0.start()
        assert c.wait_leader(BOUND).sql("SELECT v FROM t ORDER BY v") == [(1,), (2,)]
        wait_until(lambda: n0.status("/primary")[0] == 200, BOUND, "n0 passes the health check")
        status, said = nightly_job(n0)
        assert status == 0, said
        n1.start()
        wait_until(lambda: n1.streams_from_somebody() and n1.sql("SELECT count(*) FROM t") == [(2,)], BOUND, "n1 has the restored rows")
    finally:
        c.stop()
