"""A leader that stays, and a replica that tests break again and again."""
import glob
import json
import os
import re
import shutil
import signal
import tempfile

import pytest

from members.cluster import Cluster
from members.ctl_rig import Ctl
from failures.killrig import GatedMember
from basics.util import give_to_pg_user, run_pg, wait_until

BOUND = 50  # below the 60 s after which a start stops waiting for PostgreSQL
RESTORE = """#!/bin/sh
cd '{base}' || exit 1
[ -e hang ] && exec sleep 600
[ -e unreachable ] && exit 3
cd "$OLDPWD" && exec cp '{base}/archive/'"$1" "$2" 2>/dev/null
"""


class SmallWalMember(GatedMember):
    """With segments of 1 MB, removing WAL costs little."""

    def __init__(self, cluster, name):
        super().__init__(cluster, name)
        with open(self.yml) as f:
            self.conf = f.read().replace("  basebackup:\n  - no-sync\n", "")
        if major() >= 11:
            self.conf = self.conf.replace("  - data-checksums\n", "  - data-checksums\n  - wal-segsize: '1'\n")
        self.configure()

    def configure(self, tags=None, **postgresql):
        """These keys are added to the file that the member had at first."""
        postgresql.setdefault("basebackup", ["no-sync", {"checkpoint": "fast"}])
        more = "".join("  %s: %s\n" % (key, json.dumps(value)) for key, value in postgresql.items())
        with open(self.yml, "w") as f:
            f.write(self.conf.replace("tags: {}", more + "tags: " + json.dumps(tags or {})))


def major():
    return int(re.search(r"\) (\d+)", run_pg(["postgres", "--version"]).stdout).group(1))


class Rig:
    def __init__(self, work_base, may_clone):
        self.base = tempfile.mkdtemp(prefix="t", dir=work_base)
        os.chmod(self.base, 0o755)
        give_to_pg_user(self.base)
        self.may_clone = may_clone
        parameters = {"max_connections": 25, "shared_buffers": "8MB", "autovacuum": "off", "wal_keep_size": "16MB",
                      "max_slot_wal_keep_size": "16MB", "archive_mode": "on",
                      "archive_command": "test ! -d {0}/archive || cp %p {0}/archive/%f".format(self.base)}
        self.cluster = Cluster(self.base, 2, member=SmallWalMember, last_leader_timeout=0, postgresql={
            "use_pg_rewind": True, "remove_data_directory_on_diverged_timelines": may_clone, "parameters": parameters})
        self.leader, self.replica = self.cluster.members
        self.data = self.replica.dir + "/data"
        self.ctl = Ctl(self.cluster)
        self.restore_command = self.base + "/restore %f %p"
        with open(self.base + "/restore", "w") as f:
            f.write(RESTORE.format(base=self.base))
        os.chmod(self.base + "/restore", 0o755)
        self.seen = 0

    def start_cluster(self):
        self.cluster.start()
        self.leader.sql("CREATE TABLE t(v serial)")

    # ---- the replica ----

    def begin(self):
        """The replica has everything, and its agent is stopped. Returns self."""
        self.streams()
        self.leader.sql("CHECKPOINT")
        self.catches_up()
        self.stop()
        self.seen = len(self.replica.proc.text())
        self.configure()
        for switch in ("hang", "unreachable"):
            self.switch(switch, False)
        shutil.rmtree(self.base + "/archive", ignore_errors=True)
        return self

    def configure(self, tags=None, **postgresql):
        """The replica never leads, so that a test may take the leader away."""
        self.replica.configure(dict(tags or {}, nofailover=True), **postgresql)

    def start(self):
        self.replica.start()

    def stop(self, member=None):
        member = member or self.replica
        member.proc.signal(signal.SIGTERM)
        member.proc.wait(BOUND)

    def log(self):
        """Of this test."""
        return self.replica.proc.text()[self.seen:]

    def logs(self, text, times=1):
        wait_until(lambda: self.log().count(text) >= times, BOUND, "the replica logs %r %d times" % (text, times))

    def cycles(self, count):
        """Waits until the replica has decided so often: what it has not done by then, it does not do."""
        self.logs("rule=E6", self.log().count("rule=E6") + count)

    def clones(self):
        return self.log().count("job started name=pg_basebackup")

    def catches_up(self):
        self.leader.sql("INSERT INTO t DEFAULT VALUES")
        rows = self.leader.sql("SELECT * FROM t ORDER BY v")
        wait_until(lambda: self.replica.try_sql("SELECT * FROM t ORDER BY v") == rows, BOUND, "the replica has the leader's rows", 0.05)

    def streams(self):
        self.catches_up()
        wait_until(lambda: self.replica.streams_from_somebody() and self.replica.status("/replica")[0] == 200, BOUND, "a healthy replica")

    def problem(self):
        found = re.search(r"^ %s: (.*)$" % self.replica.name, self.ctl.ok("list"), re.M)
        return found.group(1) if found else ""

    def listed(self, pattern):
        wait_until(lambda: re.search(pattern, self.ctl.ok("list")), BOUND, lambda: "%r in\n%s" % (pattern, self.ctl.ok("list")), 0.1)

    def unhealthy(self):
        for path in ("/replica", "/read-only", "/readiness"):
            wait_until(lambda: self.replica.status(path)[0] == 503, BOUND, path + " answers 503")

    def reinit(self):
        assert self.replica.post_when_free("/reinitialize", bound=BOUND)[0] == 200

    # ---- its files ----

    def path(self, name):
        return os.path.join(self.data, name)

    def remove(self, pattern):
        paths = glob.glob(self.path(pattern))
        assert paths, pattern
        for path in paths:
            shutil.rmtree(path) if os.path.isdir(path) else os.unlink(path)

    def write(self, name, content, mode="w"):
        with open(self.path(name), mode) as f:
            f.write(content)

    def overwrite(self, name, offset=0, length=64):
        with open(self.path(name), "r+b") as f:
            f.seek(offset)
            f.write(b"\xa5" * length)

    def diverge(self):
        """The stopped replica becomes a primary out of sight, and writes the table `lost`."""
        pg_ctl = ["pg_ctl", "-D", self.data, "-w", "-t", str(BOUND), "-s"]
        if major() >= 12:
            self.write("standby.signal", "")
        else:
            self.write("recovery.conf", "standby_mode = on\n")
        run_pg(pg_ctl + ["start", "-l", self.replica.dir + "/alone.log", "-o", "-c archive_mode=off"])
        try:
            run_pg(pg_ctl + ["promote"])
            self.replica.sql("CREATE TABLE IF NOT EXISTS lost()")
        finally:
            run_pg(pg_ctl + ["stop"])

    # ---- the leader ----

    def switch(self, name, on):
        """Files that the restore_command of this rig obeys."""
        path = os.path.join(self.base, name)
        if on:
            open(path, "w").close()
        elif os.path.exists(path):
            os.unlink(path)

    def archive(self):
        os.mkdir(self.base + "/archive")

    def next_segment(self):
        self.leader.sql("INSERT INTO t DEFAULT VALUES")
        self.leader.sql("SELECT pg_switch_wal()")

    def remove_wal(self, drop_slot=True):
        """The leader writes on until it has removed a segment that the replica does not have."""
        self.next_segment()
        self.next_segment()
        self.leader.sql("INSERT INTO t DEFAULT VALUES")
        segment = self.leader.dir + "/data/pg_wal/" + self.leader.sql("SELECT pg_walfile_name(pg_current_wal_lsn())")[0][0]

        def removed():
            for _ in range(6):
                self.next_segment()
            if drop_slot:
                self.leader.try_sql("SELECT pg_drop_replication_slot('%s')" % self.replica.name)
            self.leader.sql("CHECKPOINT")
            return not os.path.exists(segment)
        wait_until(removed, BOUND, "the leader removes " + segment)

    def set_on_leader(self, name, value):
        self.leader.sql("ALTER SYSTEM SET %s = %s" % (name, value))
        self.leader.sql("SELECT pg_reload_conf()")

    def start_leader(self):
        """It comes back on a new timeline."""
        self.leader.start()
        self.cluster.wait_leader(BOUND)


@pytest.fixture(scope="module")
def rigs(work_base):
    """By policy. A test that fails takes its rig out."""
    made = {}
    yield made
    for rig in made.values():
        rig.cluster.stop()
        shutil.rmtree(rig.base, ignore_errors=True)


@pytest.fixture
def rig(request, rigs, work_base):
    """The replica is stopped. An indirect parameter "never" forbids an automatic clone."""
    may_clone = getattr(request, "param", "may_clone") == "may_clone"
    r = rigs.pop(may_clone, None)
    new = r is None
    r = r or Rig(work_base, may_clone)
    try:
        if new:
            r.start_cluster()
        yield r.begin()
    finally:
        report = getattr(request.node, "report_call", None)
        if report is not None and not report.failed:
            rigs[may_clone] = r
        else:
            r.cluster.stop()
            print("\n---- %s\n%s" % (r.replica.log, r.log()[-30000:] if r.replica.proc else ""))
