"""The backup repository is a directory on a share that hangs: every wait for it has a bound and a message."""
import contextlib
import os
import select
import subprocess
import sys

import pytest

from namespaces.machines import CONFIG, machines_on_bridge, wait_cluster
from namespaces.mounts import StallingDisk
from basics.util import wait_until

pytestmark = pytest.mark.root
BOUND = 170
# A FUSE daemon that never reads a request.
DAEMON = """import ctypes, os, sys
libc, where = ctypes.CDLL(None, use_errno=True), sys.argv[1].encode()
options = b"fd=%d,rootmode=40000,user_id=0,group_id=0,allow_other" % os.open("/dev/fuse", os.O_RDWR)
assert libc.mount(b"share", where, b"fuse", 0, options) == 0, os.strerror(ctypes.get_errno())
print("mounted", flush=True)
sys.stdin.read()
libc.umount2(where, 2)
"""


@pytest.fixture
def share(work):
    with contextlib.closing(StallingDisk(work + "/repository")) as disk:
        yield disk


@contextlib.contextmanager
def hanging(share):
    """Not even SIGKILL ends a call into it."""
    share.stall()
    try:
        yield
    finally:
        share.resume()


@contextlib.contextmanager
def hanging_like_nfs(m, directory):
    """Only SIGKILL ends a call into it. The mount is in the machine's own namespace."""
    with subprocess.Popen(m.inside([sys.executable, "-c", DAEMON, directory]), stdin=subprocess.PIPE, stdout=subprocess.PIPE) as daemon:
        assert select.select([daemon.stdout], [], [], BOUND)[0] and daemon.stdout.readline() == b"mounted\n"
        yield


def wait_for_a_backup(m):
    wait_until(lambda: "Recoverable from" in m.run("pgregentctl", "backup", "list").stdout, BOUND, "the first backup", every=0.5)


def test_init_and_join_refuse_the_share(work, share):
    def refuses(m, *command):
        before = m.files()
        with hanging(share):
            done = m.run("pgregent", *command)
        assert done.returncode == 1 and share.path + " has not responded within" in done.stderr, done.stdout + done.stderr
        assert m.files() == before

    with machines_on_bridge(work, 2) as machines:
        first, second = machines
        token = first.init_cluster("--backup", share.path)
        refuses(second, "join", token)
        refuses(second, "init", "--backup", share.path)
        second.join(token)
        wait_cluster(machines)


def test_the_agent_stops_and_archives_the_rest_after_its_start(work, share):
    with machines_on_bridge(work, 1) as (m,):
        m.init_cluster("--backup", share.path)
        wait_for_a_backup(m)
        with hanging_like_nfs(m, share.path):
            m.sql("CREATE TABLE t AS SELECT 1 n")
            segment = m.sql("SELECT pg_walfile_name(pg_switch_wal())")
            m.terminate_agent()
            wait_until(lambda: m.agent.poll() is not None, BOUND, m.logged, every=0.5)
        assert m.agent.returncode == 0
        assert "the shutdown waits for the backup repository" in m.logged() and "giving up on the backup repository" in m.logged(), m.logged()
        m.start("pgregent", CONFIG)
        assert wait_cluster([m]).sql("SELECT n FROM t") == "1"
        assert "was not properly shut down" not in m.logged()
        wait_until(lambda: any(name.startswith(segment) for _, _, names in os.walk(share.path + "/archive") for name in names), BOUND,
                   segment + " is archived", every=0.5)


def test_backup_list_says_what_it_waits_for(work, share):
    with machines_on_bridge(work, 1) as (m,):
        m.init_cluster("--backup", share.path)
        wait_for_a_backup(m)
        with hanging(share):
            done = m.run("pgregentctl", "backup", "list")
        assert done.returncode == 1 and "Waiting for node1 to read the backup repository" in done.stderr, done.stderr
        assert "pgbackrest info has not finished within 120 s" in done.stderr and done.stdout == ""
        wait_for_a_backup(m)
