"""What docker/backup does with WAL-G: the settings that it derives as Spilo does, the schedule's survey, retention, and old paths."""
import glob
import json
import os
import subprocess
import time

import pytest

from basics.util import ROOT

DAY = 86400
MARK = '{"taken_by":"pgregent"}'
# Spilo's variables that WAL-G reads itself.
PASSED = """AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY AWS_REGION AWS_ENDPOINT AWS_ROLE_ARN AWS_WEB_IDENTITY_TOKEN_FILE AWS_STS_REGIONAL_ENDPOINTS
    GOOGLE_APPLICATION_CREDENTIALS SSH_USERNAME SSH_PORT SSH_PRIVATE_KEY_PATH AZURE_STORAGE_ACCOUNT AZURE_STORAGE_ACCESS_KEY
    AZURE_STORAGE_SAS_TOKEN AZURE_CLIENT_ID AZURE_CLIENT_SECRET AZURE_TENANT_ID AZURE_ENVIRONMENT_NAME WALG_AZURE_BUFFER_SIZE
    WALG_AZURE_MAX_BUFFERS WALG_DELTA_MAX_STEPS WALG_DELTA_ORIGIN WALG_DOWNLOAD_CONCURRENCY WALG_UPLOAD_CONCURRENCY
    WALG_UPLOAD_DISK_CONCURRENCY WALG_DISK_RATE_LIMIT WALG_NETWORK_RATE_LIMIT WALG_COMPRESSION_METHOD WALG_SENTINEL_USER_DATA
    WALG_PREVENT_WAL_OVERWRITE WALG_S3_CA_CERT_FILE WALG_LIBSODIUM_KEY WALG_LIBSODIUM_KEY_PATH WALG_LIBSODIUM_KEY_TRANSFORM WALG_PGP_KEY
    WALG_PGP_KEY_PATH WALG_PGP_KEY_PASSPHRASE http_proxy https_proxy no_proxy""".split()
# Records its environment. The double does all but the backup, which would need a server.
WAL_G = f"""#!/bin/sh
env >"$DOUBLE_S3_DIR/env.$1"
[ "$2" != hangs ] || exec sleep 60
[ "$1" != backup-push ] || [ -e "$DOUBLE_S3_DIR/fail.$1" ] || exit 0
exec {ROOT}/tests/docker/wal-g "$@"
"""


class Archive:
    def __init__(self, work):
        self.work = work
        self.write("wal-g", WAL_G)
        os.chmod(work + "/wal-g", 0o755)

    def write(self, path, text=""):
        os.makedirs(os.path.dirname(f"{self.work}/{path}"), exist_ok=True)
        with open(f"{self.work}/{path}", "w") as f:
            f.write(text)

    def add(self, age_s, timeline=1, path="b/spilo/shop/wal/15", version="15", user_data=MARK, copied=False):
        name = "base_%08X%016X" % (timeline, 10 ** 9 - age_s)
        ended, now = (time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(time.time() - age)) for age in (age_s, 0))
        self.write(f"{path}/basebackups_005/{name}.time", (now if copied else ended) + "Z")
        self.write(f"{path}/basebackups_005/{name}.meta", f'"finish_time":"{ended}.123456Z","is_permanent":false,"user_data":{user_data}')
        self.write(f"{path}/basebackups_005/{name}/name", name)
        self.write(f"{path}/basebackups_005/{name}/PG_VERSION", version)
        return name

    def names(self):
        return sorted((os.path.basename(p)[:-5] for p in glob.glob(self.work + "/b/spilo/shop/wal/15/basebackups_005/*.time")), reverse=True)

    def run(self, *args, cwd="", **env):
        env = {"PATH": f"{self.work}:/usr/bin:/bin", "DOUBLE_S3_DIR": self.work, "WAL_S3_BUCKET": "b", "SCOPE": "shop", "PGVERSION": "15", **env}
        return subprocess.run([ROOT + "/docker/backup", *args], cwd=self.work + cwd, env=env, text=True, capture_output=True, timeout=50)

    def environment(self, command):
        with open(f"{self.work}/env.{command}") as f:
            return dict(line.rstrip("\n").split("=", 1) for line in f)


@pytest.fixture
def archive(work):
    return Archive(work)


@pytest.mark.parametrize("given, derived", [
    ({}, {"WALG_S3_SSE": "AES256", "AWS_ENDPOINT": None, "AWS_S3_FORCE_PATH_STYLE": None, "AWS_REGION": None}),
    ({"WAL_S3_BUCKET": "acme-eu-central-1-wal"}, {"AWS_REGION": "eu-central-1"}),
    ({"WAL_S3_BUCKET": "acme-eu-central-1-wal", "AWS_REGION": "us-east-2"}, {"AWS_REGION": "us-east-2"}),
    ({"WALG_S3_SSE": "aws:kms"}, {"WALG_S3_SSE": "aws:kms"}),
    ({"WALE_DISABLE_S3_SSE": "true"}, {"WALG_S3_SSE": None}),
    ({"WALG_DISABLE_S3_SSE": "true"}, {"WALG_S3_SSE": None}),
    ({"AWS_ENDPOINT": "http://s3:9000"}, {"AWS_ENDPOINT": "http://s3:9000", "AWS_S3_FORCE_PATH_STYLE": "true", "WALG_S3_SSE": None}),
    ({"AWS_ENDPOINT": "http://s3", "WALG_DISABLE_S3_SSE": "false"}, {"WALG_S3_SSE": "AES256"}),
    ({"AWS_ENDPOINT": "http://s3", "AWS_S3_FORCE_PATH_STYLE": "false"}, {"AWS_S3_FORCE_PATH_STYLE": "false"}),
    ({"WALE_S3_ENDPOINT": "https+path://s3:443"}, {"AWS_ENDPOINT": "https://s3:443", "AWS_S3_FORCE_PATH_STYLE": "true"}),
    ({"WALE_S3_ENDPOINT": "https+virtualhost://s3"}, {"AWS_ENDPOINT": "https://s3", "AWS_S3_FORCE_PATH_STYLE": "false"}),
    ({"WALE_S3_ENDPOINT": "https://s3"}, {"AWS_ENDPOINT": "https://s3", "AWS_S3_FORCE_PATH_STYLE": "true"}),
    ({"WALE_S3_PREFIX": "s3://other/path"}, {"WALG_S3_PREFIX": "s3://other/path"}),
    ({"WAL_S3_BUCKET": "", "WALE_GS_PREFIX": "gs://g"}, {"WALG_GS_PREFIX": "gs://g", "WALG_S3_SSE": None}),
    ({"WALG_COMPRESSION_METHOD": "lz4", "WALG_BACKUP_COMPRESSION_METHOD": "brotli"}, {"WALG_COMPRESSION_METHOD": "brotli"}),
    ({}, {"WALG_SENTINEL_USER_DATA": MARK}),
    ({"WALE_TMPDIR": "scratch"}, {"TMPDIR": "scratch"}),
    (dict.fromkeys(PASSED, "given"), dict.fromkeys(PASSED, "given")),
])
def test_settings(archive, given, derived):
    archive.run("scheduled", **given)
    seen = archive.environment("backup-push")
    assert {name: seen.get(name) for name in derived} == derived


def test_path_has_the_version_of_the_data(archive):
    archive.write("PG_VERSION", "13\n")
    archive.run("push", "PG_VERSION")
    assert archive.environment("wal-push")["WALG_S3_PREFIX"] == "s3://b/spilo/shop/wal/13"


def test_survey(archive):
    def ages(timeline):
        found = json.loads(archive.run("survey", f"--timeline={timeline}", f"--system-id={int(time.time() - 5 * DAY) << 32}").stdout)
        return [found[key] and round((time.time() - found[key]) / DAY) for key in ("last", "last_start")]
    assert ages(1) == [0, 0]
    archive.add(6 * DAY)  # of a former cluster
    assert ages(1) == [0, 0]
    archive.add(3 * DAY)
    archive.add(2 * DAY)
    assert ages(1) == [2, 2] and ages(10) == [2, 0]
    archive.add(DAY, timeline=10)
    assert ages(10) == [1, 1]
    archive.write("fail.backup-list")
    done = archive.run("survey")
    assert done.returncode != 0 and done.stdout == "" and "AccessDenied" in done.stderr


@pytest.mark.parametrize("retain, hours, kept", [
    ("", [0, 25, 49, 73, 97, 121, 145, 169], 6),
    ("", [0, 1, 2, 3, 4, 5, 6], 7),
    ("3", [0, 200, 400, 600, 800], 3),
    ("0", [0, 200, 400], 2),
    ("08", [0, 900], 2),
])
def test_retention(archive, retain, hours, kept):
    names = [archive.add(h * 3600) for h in hours]
    done = archive.run("scheduled", BACKUP_NUM_TO_RETAIN=retain)
    assert json.loads(done.stdout)["backup"] == {"label": names[0]}, done
    assert archive.names() == names[:kept]


@pytest.mark.parametrize("oldest", ["of Spilo", "of WAL-E", "of a former cluster"])
def test_only_the_variable_expires_backups_of_others(archive, oldest):
    names = [archive.add(n * 10 * DAY) for n in range(7)] + [archive.add(100 * DAY, user_data=MARK if "former" in oldest else "null")]
    if oldest == "of WAL-E":
        os.unlink(f"{archive.work}/b/spilo/shop/wal/15/basebackups_005/{names[-1]}.meta")
    system = f"--system-id={int(time.time() - (90 if 'former' in oldest else 200) * DAY) << 32}"
    assert "set BACKUP_NUM_TO_RETAIN" in json.loads(archive.run("scheduled", system).stdout)["not_expired"]
    assert archive.names() == names
    assert "not_expired" not in json.loads(archive.run("scheduled", system, BACKUP_NUM_TO_RETAIN="3").stdout)
    assert archive.names() == names[:3]


@pytest.mark.parametrize("retain", ["-1", "3d", " 3", "1-9", "2.5", "five", "18446744073709551618", '"'])
def test_an_invalid_retention_deletes_nothing(archive, retain):
    names = [archive.add(n * 10 * DAY) for n in range(7)]
    assert "is not a number" in json.loads(archive.run("scheduled", BACKUP_NUM_TO_RETAIN=retain).stdout)["not_expired"]
    assert archive.names() == names


def test_a_copied_bucket_keeps_the_times_of_its_backups(archive):
    names = [archive.add(n * DAY, path="b/spilo/old/wal/15", copied=True) for n in (1, 3, 5)]
    target = time.strftime("%Y-%m-%dT%H:%M:%S+00:00", time.gmtime(time.time() - 2 * DAY))
    done = archive.run("clone", f"--datadir={archive.work}/data", CLONE_WAL_S3_BUCKET="b", CLONE_SCOPE="old", CLONE_TARGET_TIME=target)
    assert done.returncode == 0, done.stderr
    with open(archive.work + "/data/name") as f:
        assert f.read() == names[1]


@pytest.mark.parametrize("version, refused", [("v1.1", True), ("v0.2.19", True), ("v2.0.0", False), ("v10.1", False), ("devel", False)])
def test_a_clone_needs_wal_g_2(archive, version, refused):
    archive.add(DAY, path="b/spilo/old/wal/15")
    done = archive.run("clone", f"--datadir={archive.work}/data", CLONE_WAL_S3_BUCKET="b", CLONE_SCOPE="old", DOUBLE_VERSION=version)
    assert (done.returncode, f"needs WAL-G 2.0.0 or later, and this image has {version}" in done.stderr) == (int(refused), refused)


def test_retention_keeps_a_cluster_on_a_lower_timeline_than_older_backups(archive):
    former = [archive.add(n * DAY + 60, timeline=3) for n in range(1, 8)]
    own = archive.add(0)
    for system_id in (int(time.time() - 3600) << 32, 0):
        assert archive.run("scheduled", f"--system-id={system_id}").returncode == 0
        assert archive.names() == former + [own]


def test_an_error_is_not_the_end_of_a_clone(archive):
    source = {"CLONE_WAL_S3_BUCKET": "b", "CLONE_SCOPE": "old"}
    assert archive.run("clone-fetch", "segment", "out", **source).returncode == 1
    archive.write("fail.wal-fetch")
    assert archive.run("clone-fetch", "segment", "out", **source).returncode == 255


def test_standby_cluster_can_stream_without_wal_g(archive):
    os.unlink(archive.work + "/wal-g")
    done = archive.run("standby-fetch", "segment", "out", STANDBY_WALE_S3_PREFIX="s3://b/c")
    assert done.returncode == 1 and "this image has no wal-g" in done.stderr


@pytest.mark.parametrize("command", ["backup-push", "backup-list", "delete"])
def test_failure_deletes_nothing(archive, command):
    names = [archive.add(n * 10 * DAY) for n in range(7)]
    archive.write("fail." + command)
    done = archive.run("scheduled")
    assert done.returncode != 0 and done.stdout == "" and "AccessDenied" in done.stderr
    assert archive.names() == names


def test_fetch(archive):
    archive.write("b/spilo/shop/wal/wal_005/segment")
    assert archive.run("fetch", "segment", "out").returncode == 74
    assert archive.run("fetch", "segment", "out", ENABLE_WAL_PATH_COMPAT="true").returncode == 0
    assert archive.run("fetch", "hangs", "out", WAL_RESTORE_TIMEOUT="1").returncode == 124


@pytest.mark.parametrize("source", [{"CLONE_WAL_S3_BUCKET": "b", "CLONE_SCOPE": "old"}, {"CLONE_WALE_S3_PREFIX": "s3://b/spilo/old/wal/"}])
@pytest.mark.parametrize("path", ["b/spilo/old/wal/15", "b/spilo/old/wal"])
def test_clone_finds_either_path(archive, source, path):
    clone = ("clone", f"--datadir={archive.work}/data")
    assert "has no backup of PostgreSQL 15" in archive.run(*clone, **source).stderr
    archive.add(DAY, path=path)
    archive.write(path + "/wal_005/segment")
    assert archive.run(*clone, **source).returncode == 0
    assert archive.run("clone-fetch", "segment", "out", cwd="/data", **source).returncode == 0
    archive.add(0, path=path, version="12")
    assert "is of PostgreSQL 12" in archive.run(*clone, **source).stderr
