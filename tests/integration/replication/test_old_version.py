"""PostgreSQL older than 10 is refused before anything is created. Only `postgres --version` is needed of it."""
import os
import subprocess

import pytest

from basics.util import as_pg_user, free_port, program

CONF = """
scope: it
name: n0
restapi: {{listen: '127.0.0.1:{0}', connect_address: '127.0.0.1:{0}'}}
etcd3: {{host: '127.0.0.1:{1}'}}
postgresql:
  listen: 127.0.0.1:{2}
  data_dir: {work}/data
  bin_dir: {work}
  pgpass: {work}/pgpass
  authentication: {{superuser: {{username: postgres}}, replication: {{username: replicator}}}}
"""


def run(work, version, *options):
    with open(work + "/postgres", "w") as f:
        f.write("#!/bin/sh\necho 'postgres (PostgreSQL) %s'\n" % version)
    os.chmod(work + "/postgres", 0o755)
    with open(work + "/n0.yml", "w") as f:
        f.write(CONF.format(free_port(), free_port(), free_port(), work=work))
    return subprocess.run([program("pgregent"), *options, work + "/n0.yml"], capture_output=True, text=True, timeout=30,
                          env=dict(os.environ, RUNTIME_DIRECTORY=work), **as_pg_user())


@pytest.mark.parametrize("options", [(), ("--validate-config",)])
def test_version_9_6_is_refused(work, options):
    r = run(work, "9.6.24", *options)
    line = "PostgreSQL 9.6 in %s is too old: set postgresql.bin_dir to a supported version, 10 to 19" % work
    assert r.returncode == 1 and (r.stdout + r.stderr).splitlines().count(line) == 1
    assert not os.path.exists(work + "/data")


def test_version_10_is_not(work):
    assert "too old" not in run(work, "10.23", "--validate-config").stderr
