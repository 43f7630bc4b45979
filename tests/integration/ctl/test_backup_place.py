"""Where docker/backup has WAL-G put and look for things, when only a bucket is named. A double of WAL-G prints it."""
import os
import subprocess

import pytest

SCRIPT = os.path.join(os.path.dirname(__file__), "../../../docker/backup")
NEW = {"WAL_S3_BUCKET": "all", "WAL_BUCKET_SCOPE_PREFIX": "new-", "WAL_BUCKET_SCOPE_SUFFIX": "/new", "WAL_GCS_BUCKET": "all", "SCOPE": "new"}


@pytest.fixture
def backup(work):
    with open(os.path.join(work, "wal-g"), "w") as f:
        f.write('#!/bin/sh\necho "$WALG_S3_PREFIX $WALG_GS_PREFIX"\n')
    os.chmod(f.name, 0o755)
    with open(os.path.join(work, "postmaster.opts"), "w") as f:
        f.write('/usr/lib/postgresql/15/bin/postgres "-D" "/data" "--port=5432" "--cluster_name=shop" "--wal_level=replica"\n')

    def run(*args, cwd=work, **env):
        r = subprocess.run(["bash", SCRIPT, *args], cwd=cwd, env={"PATH": f"{work}:{os.environ['PATH']}", **env}, text=True,
                           capture_output=True, timeout=20)
        return r.stdout.strip().rsplit("/wal/", 1)[0] if r.returncode == 0 else r.stderr
    return run


@pytest.mark.parametrize("args, env, place", [
    # The scope of the agent, whichever way it was named.
    (["push", "x"], {}, "s3://all/spilo/shop"),
    (["push", "x"], {"SCOPE": "other"}, "s3://all/spilo/shop"),
    (["copy", "--scope=shop", "--datadir=/none"], {}, "s3://all/spilo/shop"),
    (["push", "x"], {"WAL_BUCKET_SCOPE_SUFFIX": "/1"}, "s3://all/spilo/shop/1"),
    # Spilo's place for clusters outside of the namespace default.
    (["push", "x"], {"NAMESPACE": "blue"}, "s3://all/spilo/blue-shop"),
    (["push", "x"], {"NAMESPACE": "blue", "WAL_BUCKET_SCOPE_PREFIX": ""}, "s3://all/spilo/shop"),
    (["push", "x"], {"DCS_ENABLE_KUBERNETES_API": "true", "POD_NAMESPACE": "blue"}, "s3://all/spilo/blue-shop"),
    (["push", "x"], {"DCS_ENABLE_KUBERNETES_API": "true", "POD_NAMESPACE": "default"}, "s3://all/spilo/shop"),
    (["push", "x"], {"POD_NAMESPACE": "blue"}, "s3://all/spilo/shop"),
    # A clone reads at the source, and nothing of its own counts there.
    (["clone-fetch", "x", "y", "--scope=new"], {**NEW, "CLONE_WAL_S3_BUCKET": "old", "CLONE_SCOPE": "shop", "NAMESPACE": "blue"},
     "s3://old/spilo/shop"),
    (["clone-fetch", "x", "y"], {**NEW, "CLONE_WAL_S3_BUCKET": "old", "CLONE_SCOPE": "shop", "CLONE_WAL_BUCKET_SCOPE_PREFIX": "old-"},
     "s3://old/spilo/old-shop"),
])
def test_place_in_a_bucket(backup, args, env, place):
    assert backup(*args, **{"WAL_S3_BUCKET": "all", **env}) == place


def test_no_place_without_a_name(backup):
    for args in (["push", "x"], ["clone", "--scope=new", "--datadir=/none"]):
        said = backup(*args, cwd="/", WAL_S3_BUCKET="all", CLONE_WAL_S3_BUCKET="all")
        assert "the name of this one is not known" in said, args
