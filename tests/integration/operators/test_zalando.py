"""The image in Spilo's place, with the variables, requests and statements of Zalando's operator 2.0. The operator itself does not run."""
import glob
import json
import os
import subprocess
import time

import psycopg2
import pytest

from basics.pki import pki  # noqa: F401
from namespaces.pods import AS_POSTGRES, Pod, write
from basics.util import BUILD, give_to_pg_user, wait_until

pytestmark = pytest.mark.root
ALL = "create delete deletecollection get list patch update watch"
RIGHTS = {"configmaps": ALL, "endpoints": ALL, "pods": "get list patch update watch", "services": "create"}
OPERATOR = {"password": "super", "sslmode": "require"}
FAST = {"ttl": 30, "loop_wait": 1, "retry_timeout": 10}
# What Spilo stores in the DCS for each cluster, without most settings of the log.
STORED = {**FAST, "postgresql": {"use_pg_rewind": True, "use_slots": True, "parameters": {
    "archive_mode": "on", "archive_timeout": "1800s", "wal_level": "hot_standby", "wal_log_hints": "on", "hot_standby": "on",
    "log_line_prefix": "%t [%p]: [%l-1] %c %x %d %u %a %h "}}}


def start(space, scope, number, dcs=FAST, **more):
    """A variable that is "" counts as not set."""
    pod = Pod(space, f"{scope}-{number}", {"application": "spilo", "cluster-name": scope})
    initdb = [{"auth-host": "scram-sha-256"}, {"auth-local": "trust"}, "no-sync"]
    return pod.start({
        "SCOPE": scope, "PGROOT": pod.dir + "/pgroot", "POD_IP": pod.address, "POD_NAMESPACE": space.name,
        "PGUSER_SUPERUSER": "postgres", "PGPASSWORD_SUPERUSER": "super", "PGUSER_STANDBY": "standby", "PGPASSWORD_STANDBY": "standby",
        "KUBERNETES_SCOPE_LABEL": "cluster-name", "KUBERNETES_ROLE_LABEL": "spilo-role", "KUBERNETES_LABELS": '{"application":"spilo"}',
        "KUBERNETES_BOOTSTRAP_LABELS": '{"critical-operation":"true"}', "KUBERNETES_USE_CONFIGMAPS": "true",
        "DCS_ENABLE_KUBERNETES_API": "true", "PAM_OAUTH2": "https://localhost/?access_token= uid", "HUMAN_ROLE": "zalandos",
        "SPILO_CONFIGURATION": json.dumps({"postgresql": {}, "bootstrap": {"initdb": initdb, "dcs": dcs}}),
        # This machine may lack en_US.
        "INITDB_LOCALE": "C", "DOUBLE_S3_DIR": space.work + "/s3", **more})


def bucket(uid):
    return {"WAL_S3_BUCKET": "all", "WAL_BUCKET_SCOPE_PREFIX": "", "WAL_BUCKET_SCOPE_SUFFIX": "/" + uid}


def backups(space, path):
    return sorted(os.path.basename(p) for p in glob.glob(f"{space.work}/s3/all/spilo/{path}/wal/*/basebackups_005/*.time"))


def archive_all(pod):
    (last,), = pod.sql("SELECT pg_walfile_name(pg_switch_wal())")
    pod.wait_sql(f"SELECT last_archived_wal >= '{last}' FROM pg_stat_archiver", [(True,)])


def test_what_the_operator_does(namespace):
    space = namespace(RIGHTS)
    first = start(space, "acid", 0)
    first.wait_label("spilo-role", "master")
    second = start(space, "acid", 1)
    second.wait_label("spilo-role", "replica")
    assert "critical-operation" not in first.metadata("labels")
    assert "PAM_OAUTH2 is ignored" in first.proc.text()
    assert isinstance(json.loads(first.rest("/config")[1])["postgresql"]["parameters"], dict)

    first.sql("""BEGIN; SET LOCAL synchronous_commit = 'local'; CREATE ROLE "app" LOGIN ADMIN "admin" ENCRYPTED PASSWORD 'app';
                 CREATE ROLE "person" LOGIN IN ROLE "zalandos"; GRANT "robot_zmon" TO "app"; COMMIT""", **OPERATOR)
    first.sql('CREATE DATABASE "shop" OWNER "app"', **OPERATOR)
    assert first.sql("SELECT pg_has_role('admin', 'cron_admin', 'member'), rolcreatedb, rolcanlogin FROM pg_roles WHERE rolname = 'admin'") == [
        (True, True, False)]
    assert first.sql("SELECT datcollate FROM pg_database WHERE datname = 'shop'", user="app", password="app") == [("C.UTF-8",)]
    with pytest.raises(psycopg2.OperationalError, match="rejects connection"):
        first.sql("SELECT 1", password="super", sslmode="disable")

    assert first.rest("/config", "PATCH", {"postgresql": {"parameters": {"max_connections": "1100"}}})[0] == 200
    for pod in (second, first):
        wait_until(lambda: json.loads(pod.rest("/patroni")[1]).get("pending_restart"), 60, "a restart is pending", every=0.2)
        wait_until(lambda: pod.rest("/restart", "POST", {"restart_pending": True})[0] == 200, 60, "the restart is accepted", every=0.5)
        pod.wait_sql("SHOW max_connections", [("1100",)])

    def candidates():
        return [m["name"] for m in json.loads(first.rest("/cluster")[1])["members"] if m["state"] == "streaming" and m["lag"] == 0]
    wait_until(lambda: candidates() == [second.name] and second.rest("/readiness")[0] == 200, 60, "a candidate", every=0.2)
    status, text = first.rest("/switchover", "POST", {"leader": first.name, "member": second.name, "scheduled_at": ""})
    assert status == 200, text
    second.wait_label("spilo-role", "master")
    first.wait_label("spilo-role", "replica")
    second.wait_sql("SELECT pg_is_in_recovery()", [(False,)], **OPERATOR)


def test_backups_clone_and_standby(namespace):
    space = namespace(RIGHTS)
    refusal = space.work + "/s3/fail.backup-push"
    write(refusal, "")
    give_to_pg_user(space.work + "/s3")
    # The next scheduled time is half a day away.
    source = start(space, "acid", 0, BACKUP_SCHEDULE="0 %d * * *" % ((time.gmtime().tm_hour + 12) % 24), **bucket("1"))
    source.wait_label("spilo-role", "master")
    wait_until(lambda: "AccessDenied" in source.run("pgregentctl", "status").stdout, 60, "status shows the failure", every=0.5)
    wait_until(lambda: "result=failed" in source.proc.text(), 30, "the log shows the failure")
    os.unlink(refusal)
    wait_until(lambda: backups(space, "acid/1"), 120, "the first backup")
    wait_until(lambda: "AccessDenied" not in source.run("pgregentctl", "status").stdout, 60, "status is clear", every=0.5)
    assert len(backups(space, "acid/1")) == 1
    done = source.run("pgregentctl", "backup", "now")
    assert "is complete" in done.stdout and len(backups(space, "acid/1")) == 2, done

    source.sql("SELECT pg_sleep(1); CREATE TABLE rows AS SELECT 1 AS n")
    (moment,), = source.sql("SELECT now()::text")
    source.sql("INSERT INTO rows VALUES (2)")
    archive_all(source)
    clone = start(space, "clone", 0, BACKUP_SCHEDULE="* * * * *", CLONE_METHOD="CLONE_WITH_WALE", CLONE_SCOPE="acid", CLONE_TARGET_TIME=moment,
                  **bucket("2"), **{"CLONE_" + name: value for name, value in bucket("1").items()})
    clone.wait_label("spilo-role", "master")
    clone.wait_sql("SELECT n FROM rows", [(1,)], **OPERATOR)

    # One standby cluster is new, and the other has the section that Spilo stores.
    path, = glob.glob(space.work + "/s3/all/spilo/acid/1/wal/*")
    archive = {"STANDBY_WALE_S3_PREFIX": "s3://" + os.path.relpath(path, space.work + "/s3"), "STANDBY_METHOD": "STANDBY_WITH_WALE"}
    stored = {"create_replica_methods": ["bootstrap_standby_with_wale", "basebackup_fast_xlog"],
              "restore_command": 'envdir "/run/etc/wal-e.d/env-standby" timeout "0" /scripts/restore_command.sh "%f" "%p"'}
    for scope, dcs in (("new", FAST), ("old", {**STORED, "standby_cluster": stored})):
        standby = start(space, scope, 0, dcs, **archive)
        standby.wait_sql("SELECT count(*), pg_is_in_recovery() FROM rows", [(2, True)])
        standby.wait_label("spilo-role", "master")
        standby.kill()
    wait_until(lambda: len(backups(space, "clone/2")) >= 2, 150, "the clone's first backup, and a scheduled one")
    assert len(backups(space, "acid/1")) == 2


def test_cluster_from_spilo_without_a_bucket(namespace, pki):  # noqa: F811
    space = namespace(RIGHTS)
    plain = {"HUMAN_ROLE": "", "KUBERNETES_USE_CONFIGMAPS": ""}
    pod = start(space, "old", 0, STORED, **plain)
    pod.wait_label("spilo-role", "master")
    wait_until(lambda: space.get("endpoints/old-config")["metadata"].get("annotations", {}).get("initialize"), 120, "the bootstrap has ended",
               every=0.2)
    pod.sql("CREATE TABLE rows AS SELECT 1 AS n", **OPERATOR)
    archive_all(pod)
    for line in ("WAL is not archived and no backup is taken", "pg_cron runs no jobs", "set ALLOW_NOSSL=false"):
        assert line in pod.proc.text()

    # A command of the user's replaces the empty one.
    assert pod.rest("/config", "PATCH", {"postgresql": {"parameters": {"archive_command": "true mine"}}})[0] == 200
    pod.wait_sql("SHOW archive_command", [("true mine",)])

    # Spilo's name for pg_basebackup, and certificates that are given as text.
    with open(pki + "/server.crt") as certificate, open(pki + "/server.key") as key:
        texts = {"SSL_CERTIFICATE": certificate.read(), "SSL_PRIVATE_KEY": key.read()}
    stored = {"host": pod.address, "port": 5432, "create_replica_methods": ["basebackup_fast_xlog"]}
    standby = start(space, "far", 0, {**STORED, "standby_cluster": stored}, **plain, **texts)
    standby.wait_sql("SELECT n FROM rows", [(1,)], password="super", sslmode="verify-ca", sslrootcert=pki + "/ca.crt")
    assert standby.run("sh", "-c", "grep -lz ^SSL_PRIVATE_KEY= /proc/$(head -n 1 $PGROOT/data/postmaster.pid)/environ").returncode == 1


def test_a_named_certificate_that_is_missing(namespace):
    space = namespace(RIGHTS)
    pod = start(space, "named", 0, SSL_CERTIFICATE_FILE="/run/certs/mine.crt", SSL_PRIVATE_KEY_FILE="/run/certs/mine.key")
    pod.wait_sql("SHOW ssl_cert_file", [("/run/certs/mine.crt",)], **OPERATOR)
    refused = start(space, "refused", 0, SSL_CERTIFICATE_FILE="/nowhere/mine.crt", SSL_PRIVATE_KEY_FILE="/nowhere/mine.key")
    assert refused.proc.wait(30) == 1 and "SSL_CERTIFICATE_FILE /nowhere/mine.crt does not exist" in refused.proc.text()


def test_pgroot_does_not_leave_the_data_behind():
    # The programs may be below /home themselves.
    script = ('mount -t tmpfs none /run && mkdir /run/build && mount --bind "$0" /run/build && mount -t tmpfs none /home && '
              'install -D /dev/null /home/postgres/pgdata/pgroot/data/PG_VERSION && cd / && exec "$@" /run/build/pgregent')
    env = {"PATH": os.environ["PATH"], "PGREGENT_CONTAINER": "1", "PGROOT": "/nowhere", "SCOPE": "old", "PGPASSWORD_SUPERUSER": "a",
           "PGPASSWORD_STANDBY": "b", "PATRONI_RAFT_SELF_ADDR": "127.0.0.1:2222"}
    done = subprocess.run(["unshare", "--mount", "--net", "sh", "-c", script, BUILD, *AS_POSTGRES], env=env, text=True, capture_output=True,
                          timeout=60)
    assert done.returncode == 1 and "Spilo's data is in /home/postgres/pgdata/pgroot/data: set PGDATA" in done.stderr, done
