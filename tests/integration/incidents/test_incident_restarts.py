"""Changes that wait for a restart: a minor update under running servers (X241), and settings with which PostgreSQL does not start (X242)."""
import datetime
import os
import subprocess

import pytest

from basics import servers
from members.incidents import BOUND, FastMember, disconnect, edit_file, start
from basics.util import ROOT, pg_bin, wait_until

OLD = os.path.join(ROOT, "build/debs/pg15.8")
NEW_BIN = f"/usr/lib/postgresql/{servers.INSTALLED_MAJOR}/bin"


class Updated(FastMember):
    """Runs PostgreSQL 15.8. install() replaces the programs and, as a package does, the library of the running server's WAL receiver."""

    def __init__(self, cluster, name):
        super().__init__(cluster, name)
        os.mkdir(self.dir + "/lib")
        os.symlink(OLD + "/env/bin", self.dir + "/bin")
        edit_file(self, "    logging_collector:", "    dynamic_library_path: '%s/lib:$libdir'\n    logging_collector:" % self.dir)
        edit_file(self, "bin_dir: " + NEW_BIN, "bin_dir: %s/bin" % self.dir)

    def install(self):
        for link, target in (("bin", NEW_BIN), ("lib/libpqwalreceiver.so", NEW_BIN + "/../lib/libpqwalreceiver.so")):
            os.symlink(target, self.dir + "/link")
            os.rename(self.dir + "/link", self.dir + "/" + link)


def test_a_replica_that_cannot_load_the_installed_wal_receiver_is_restarted(make):
    servers.use_installed()
    major, minor = subprocess.check_output([pg_bin("postgres"), "--version"], text=True).split()[2].split(".")
    if os.path.exists(OLD + ".unavailable") or major != "15" or int(minor) < 20:
        pytest.skip("a minor update under a running replica IS NOT TESTED: it needs PostgreSQL 15.8 from conda-forge, and 15.20 or later")
    c, op = start(make, 2, member=Updated)
    n0, n1 = c.members
    before = n0.postmaster(), n1.postmaster()
    op.ok("pause", "--wait")
    for m in c.members:
        m.install()
    disconnect(n0, n1)
    op.finds("not_streaming", n1, "the WAL receiver cannot start: could not load library .*undefined symbol", "pgregentctl restart it n1")
    assert (n0.postmaster(), n1.postmaster()) == before
    op.ok("resume", "--wait")
    wait_until(n1.streams_from_somebody, BOUND, "n1 streams again")
    assert n1.proc.text().count("installed version 15.%s rule=X241" % minor) == 1 and n0.postmaster() == before[0]


def with_settings_that_do_not_start(make):
    c, op = start(make, 2)
    # No machine has a terabyte of huge pages.
    op.edit("-p", "huge_pages=on", "-p", "shared_buffers=1TB")
    for m in c.members:
        op.finds("restart_pending", m, "huge_pages", "--pending")
    return c, op


def test_repeated_restarts_do_not_stop_the_last_server(make):
    c, op = with_settings_that_do_not_start(make)
    n0, n1 = c.members
    postmaster = n0.postmaster()
    assert op.run("restart", "it", "n1", "--force").returncode == 1
    for _ in range(2):
        r = op.run("restart", "it", "--pending", "--force")
        assert r.returncode == 1 and b"restart refused: PostgreSQL does not start on n1" in r.stdout, r.stdout
    assert "restart refused" in n0.status("/restart", "POST", {}, BOUND)[1]
    assert n0.postmaster() == postmaster and n0.is_primary()
    op.edit("-p", "huge_pages=null", "-p", "shared_buffers=9MB")
    wait_until(n1.streams_from_somebody, BOUND, "n1 starts")
    op.finds("restart_pending", n0, "restart: shared_buffers from 8MB to 9MB$", "--pending")
    assert "Success: restart on member n0" in op.ok("restart", "it", "--pending", "--force")


def test_restarts_that_are_scheduled_together_do_not_stop_the_last_server(make):
    c, op = with_settings_that_do_not_start(make)
    n0, n1 = c.members
    postmaster = n0.postmaster()
    at = datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(seconds=8)
    for m in (n1, n0):
        assert m.status("/restart", "POST", {"schedule": at.isoformat()})[0] == 202
    wait_until(lambda: "Scheduled restart refused" in n0.proc.text() or n0.postmaster() != postmaster, BOUND, "the leader's turn")
    assert n0.postmaster() == postmaster and n0.is_primary()
    wait_until(lambda: "scheduled_restart" not in n0.status()[1], BOUND, "the schedule is dropped")
