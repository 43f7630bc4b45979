"""Long operations show done of total, speed and time left (docs/reference/diagnose.md)."""
import contextlib
import json
import os
import re
import signal

import pytest

from members.cluster import Cluster
from members.ctl_rig import Ctl
from failures.divergence import diverge
from failures.faults import children, kill
from basics.terminal import OnTerminal
from basics.util import freeze, pg_bin, wait_until

FIELDS = {"operation", "text", "done_bytes", "total_bytes", "bytes_per_s", "remaining_s"}
MB = 1 << 20


@pytest.fixture
def pair(work):
    """The long ttl keeps the agents from ending the waits that the tests cause."""
    c = Cluster(work, 2, ttl=120, last_leader_timeout=0)
    try:
        c.start()
        c.wait_followed(c.members[0])
        yield c
    finally:
        c.stop()


def reported(m):
    code, text = m.status("/pgregent/member")
    return json.loads(text)["progress"] if code == 200 else {}


def in_key(c, m):
    return json.loads(c.store.get("members/" + m.name) or "{}").get("progress")


def wait_text(get, pattern):
    """The first progress whose text matches."""
    def found():
        progress = get()
        return progress and re.fullmatch(pattern, progress["text"]) and progress
    progress = wait_until(found, 60, lambda: "%s in %s" % (pattern, get()), every=0.2)
    assert set(progress) == FIELDS
    print(progress)
    return progress


def add_setting(m, old, new):
    with open(m.yml) as f:
        text = f.read()
    with open(m.yml, "w") as f:
        f.write(text.replace(old, old + new))


def gate_script(c, name, command):
    """A script that runs the command, and exits only when the file that is returned second exists."""
    path, gate = os.path.join(c.base, name), os.path.join(c.base, name + ".open")
    with open(path, "w") as f:
        f.write('#!/bin/sh\n%s || exit\ncase "$1" in --help | --version) exit ;; esac\nuntil [ -e %s ]; do sleep 0.2; done\n' % (command, gate))
    os.chmod(path, 0o755)
    return path, gate


@contextlib.contextmanager
def stopped(m, backend_type):
    (pid,), = m.sql("SELECT pid FROM pg_stat_activity WHERE backend_type = '%s'" % backend_type)
    freeze(pid)
    try:
        yield
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGCONT)


def test_base_backup(pair):
    c, ctl = pair, Ctl(pair)
    n0, n1 = c.members
    assert reported(n0) is None and in_key(c, n0) is None
    n1.proc.signal(signal.SIGTERM)
    n1.proc.wait(60)
    add_setting(n1, "  basebackup:\n", "  - max-rate: 2M\n  - checkpoint: fast\n")
    n1.start()
    c.wait_followed(n0)
    wait_until(lambda: json.loads(n1.status("/pgregent/member")[1] or "{}").get("state") == "streaming", 30, "n1 streams")
    (size,), = n0.sql("SELECT sum(pg_database_size(oid))::bigint FROM pg_database")
    with contextlib.ExitStack() as stack:
        with stopped(n0, "checkpointer"):
            run = stack.enter_context(OnTerminal(c, "reinit", "it", "n1", "--force", "--wait"))
            waiting = wait_text(lambda: in_key(c, n1), r"base backup: waiting for a checkpoint on the source \(.* so far\)")
            assert waiting["done_bytes"] is None and waiting["remaining_s"] is None
            assert "\n n1: base backup: waiting for a checkpoint" in ctl.ok("list")
            assert "base backup" not in ctl.ok("list", "-f", "json") + ctl.ok("list", "-f", "tsv")
            c.wait_listed(n0, lambda row: ("progress" in row) == (row["name"] == "n1"))
            wait_until(lambda: reported(n1).get("total_bytes"), 60, "the size of the source is known")
            busy = ctl.run("restart", "it", "n1", "--force")
            assert b"Reason: n1: another operation is running: base backup: waiting" in busy.stderr
        copying = wait_text(lambda: reported(n1), r"base backup: .*B of .* MB \(\d+%\), .*B/s, .* left")
        assert abs(copying["total_bytes"] - size) < MB and 0 < copying["done_bytes"] < size and copying["remaining_s"] > 0
        out = run.finish()
        print(repr(run.text()))
        assert out.endswith("Success: reinitialize for member n1\nWaiting for reinitialize to complete on: n1\nReinitialize is completed on: n1\n")
        assert re.search(r"\r\[\033\[32m#+-+\033\[0m\] n1: base backup: .* left", run.text()) and run.screen() == []
    assert re.search("progress of base backup: |pg_basebackup has copied nothing yet after", n1.proc.text())
    wait_until(lambda: reported(n1) is None and in_key(c, n1) is None, 30, "the progress is withdrawn")


def check_rewind(c, n0, n1):
    script, gate = gate_script(c, "rewind", pg_bin("pg_rewind") + ' "$@"')
    add_setting(n0, "\npostgresql:\n", "  bin_name: {pg_rewind: %s}\n" % os.path.relpath(script, os.path.dirname(pg_bin("pg_rewind"))))
    assert diverge(c) is n1
    n0.start()
    rewind = wait_text(lambda: in_key(c, n0), r"pg_rewind: syncing the files \(.* so far\)")
    assert rewind["total_bytes"] > MB
    open(gate, "w").close()
    wait_until(n0.streams_from_somebody, 60, "n0 streams")
    c.wait_followed(n1, 60)


def check_promotion(c, n0, n1):
    with contextlib.ExitStack() as stack:
        with stopped(n0, "startup"):
            n1.sql("CREATE TABLE t AS SELECT generate_series(1, 5000)")
            run = stack.enter_context(OnTerminal(c, "switchover", "it", "--candidate", "n0", "--force", columns=70, NO_COLOR="1"))
            promotion = wait_text(lambda: reported(n0), r"promotion: 0 bytes of .*B \(0%\).*")
            assert promotion["total_bytes"] > 100000
            wait_until(lambda: "-] n0: promotion: 0 bytes of " in run.text(), 30, run.text)
            assert "\033" not in run.text() and max(map(len, run.text().split("\r"))) < 70
        run.finish()
    assert c.wait_leader(60) is n0


def check_custom_method(c, n1):
    n1.proc.signal(signal.SIGTERM)
    n1.proc.wait(60)
    script, _ = gate_script(c, "restore", "true")
    add_setting(n1, "\npostgresql:\n", "  create_replica_methods: [restore]\n  restore: {command: %s}\n" % script)
    os.rename(n1.dir + "/data", n1.dir + "/old")
    n1.start()
    method = wait_text(lambda: in_key(c, n1), r"custom replica method: running, size unknown \(.* so far\)")
    assert [method[key] for key in FIELDS - {"operation", "text"}] == [None] * 4


def has_later_segment_open(pid, segment):
    with contextlib.suppress(OSError):
        names = [os.path.basename(os.readlink("/proc/%d/fd/%s" % (pid, fd))) for fd in os.listdir("/proc/%d/fd" % pid)]
        return any(re.fullmatch("[0-9A-F]{24}", name) and name > segment for name in names)
    return False


def check_crash_recovery(c, n0):
    n0.sql("CHECKPOINT")
    n0.sql("INSERT INTO t SELECT generate_series(1, 1200000)")
    (wal, first), = n0.sql("SELECT (pg_current_wal_flush_lsn() - redo_lsn)::bigint, redo_wal_file FROM pg_control_checkpoint()")
    old, log_start = n0.postmaster(), len(n0.proc.text())
    kill(old)

    def replaying():
        """The startup process, stopped in a later segment. It first opens every file for fsync, so it is checked again when stopped."""
        postmaster = n0.postmaster()
        for pid in children(postmaster) if postmaster not in (None, old) else []:
            if has_later_segment_open(pid, first):
                freeze(pid)
                if has_later_segment_open(pid, first) and "redo starts at" in n0.proc.text()[log_start:]:
                    return pid
                os.kill(pid, signal.SIGCONT)
        return None
    startup = wait_until(replaying, 60, "the startup process has left the first segment", every=0.002)
    try:
        recovery = wait_text(lambda: in_key(c, n0), r"WAL recovery: (?!0 bytes).*(B|bytes) of \d+ MB \(\d+%\).*")
    finally:
        os.kill(startup, signal.SIGCONT)
    assert abs(recovery["total_bytes"] - wal) < MB and 0 < recovery["done_bytes"] <= wal
    c.wait_leader(60)
    wait_until(lambda: reported(n0) is None and in_key(c, n0) is None, 30, "the progress is withdrawn")


def test_other_operations(pair):
    n0, n1 = pair.members
    check_rewind(pair, n0, n1)
    check_promotion(pair, n0, n1)
    check_custom_method(pair, n1)
    check_crash_recovery(pair, n0)
