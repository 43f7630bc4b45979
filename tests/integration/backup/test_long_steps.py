"""Backups and restores that take long: their progress, and the WAL that is written meanwhile."""
import json
import os
import re
import shutil
import time

from features.backup_rig import BOUND
from basics.terminal import OnTerminal
from basics.util import pg_bin, wait_until
from members.incidents import edit_file

# While the file "slow" exists, a backup or a restore first copies a megabyte each second. With "slow-fetch", n1 gets its WAL slowly.
# Without fetch.hurried it does not skip that slow archive for a new leader.
SLOW = """#!/bin/sh
case " $* " in *" backup "*|*" restore "*) while [ -e {work}/slow ]; do head -c 200000 /dev/zero >/dev/null; sleep 0.2; done ;; esac
case "$PWD $*" in */n1/data\\ *RECOVERYXLOG*) [ ! -e {work}/slow-fetch ] || {{ rm -f {work}/rn1/it.n1/fetch.hurried; sleep 10; }} ;; esac
exec {real} "$@"
"""
# If the file "slow" exists, the step that prepares a restore waits 7 s for the version, once.
SLOW_VERSION = """#!/bin/sh
[ "$1" = --version ] && grep -qa prepare /proc/$PPID/cmdline && rm {work}/slow 2>/dev/null && sleep 7
exec {real}/postgres "$@"
"""


def slow_program(work):
    with open(work + "/pgbackrest", "w") as f:
        f.write(SLOW.format(work=work, real=shutil.which("pgbackrest")))
    os.chmod(f.name, 0o755)
    return f.name


def test_time_left_and_wal_of_a_long_restore(backups, work):
    b = backups(n=1, section={"program": slow_program(work)}, ttl=60).start()
    (m,) = b.c.members
    (size,), = m.sql("SELECT sum(pg_database_size(oid))::bigint FROM pg_database")

    def progress():
        return json.loads(m.status("/pgregent/member")[1])["progress"]

    def run_slowly(operation, *command, meanwhile=lambda: None):
        pattern = r"n0: %s: copying files, .* MB of .* MB \(\d+%%\), .*B/s, .* left" % operation
        with open(work + "/slow", "w"), OnTerminal(b.c, *command) as run:
            wait_until(lambda: re.search(pattern, run.text()), BOUND, run.text, 0.2)
            assert abs(progress()["total_bytes"] - size) < size / 10
            wait_until(lambda: " n0: %s: copying files" % operation in b.ctl("list"), BOUND, "list shows it", 0.5)
            meanwhile()
            os.unlink(work + "/slow")
            out = run.finish()
            assert run.proc.returncode == 0 and run.screen() == [], out + run.text()
        wait_until(lambda: progress() is None, BOUND, progress)

    def write_segments():
        for n in range(4):
            b.insert(n)
            m.sql("CHECKPOINT")
            segments.append(m.sql("SELECT pg_walfile_name(pg_switch_wal())")[0][0])
        wait_until(lambda: m.sql("SELECT last_archived_wal FROM pg_stat_archiver")[0][0] >= segments[-1], BOUND, "they are archived")
    segments = []
    run_slowly("backup", "backup", "now")
    run_slowly("verification", "backup", "verify")
    run_slowly("restore", "restore", "--to", "latest", "--force", meanwhile=write_segments)
    b.wait_rows(range(4))
    with open("%s/it.n0/rst/postgres.log" % m.run) as f:
        during_pause = f.read()
    assert segments[-1] in during_pause and segments[0] not in during_pause, during_pause


def test_restore_waits_for_a_replica_that_still_replays(backups, work):
    """The command gives up after 120 s without progress, and the replica needs longer for the WAL that was written during its copy."""
    b = backups(section={"program": slow_program(work), "fetch_timeout": 60}, ttl=60).start()
    n0 = b.c.leader()
    b.back_up()
    with open(work + "/slow", "w"), open(work + "/slow-fetch", "w"), OnTerminal(b.c, "restore", "--to", "latest", "--force") as run:
        b.wait_phase("preparing")
        began = time.monotonic()
        for n in range(15):
            b.insert(n)
            n0.sql("SELECT pg_switch_wal()")
        wait_until(lambda: run.text() and time.monotonic() > began + 60, BOUND, "the copy has taken a minute", 1)
        os.unlink(work + "/slow")
        b.wait_phase("restored")
        began = time.monotonic()
        wait_until(lambda: run.text() and run.proc.poll() is not None or time.monotonic() > began + 140, 2 * BOUND, run.text, 1)
        assert run.proc.poll() is None, run.screen()
        os.unlink(work + "/slow-fetch")
        assert "The old data is kept" in run.finish(), run.screen()
    b.wait_rows(range(15))


def test_a_backup_outlasts_the_timeout_of_idle_sessions(backups):
    b = backups(n=1).start()
    b.back_up()
    b.c.leader().sql("ALTER DATABASE postgres SET idle_session_timeout = '300ms'")
    assert b.ctl("backup", "now", "--type", "full") and len(b.listed()["backups"]) == 2


def test_a_slow_start_of_postgres_does_not_abort_a_restore(backups, work):
    """On a busy machine, even `postgres --version` can take seconds."""
    real = os.path.dirname(pg_bin("postgres"))
    os.mkdir(work + "/bin")
    for name in set(os.listdir(real)) - {"postgres"}:
        os.symlink(f"{real}/{name}", f"{work}/bin/{name}")
    with open(work + "/bin/postgres", "w") as f:
        f.write(SLOW_VERSION.format(work=work, real=real))
    os.chmod(f.name, 0o755)
    b = backups(n=1)
    edit_file(b.c.members[0], "bin_dir: " + real, f"bin_dir: {work}/bin")
    b.start()
    b.insert(1)
    b.back_up()
    before = b.insert(2)
    b.insert(3)
    with open(work + "/slow", "w"):
        b.ctl("restore", "--to", before, "--force")
    b.wait_rows([1, 2])
    assert not os.path.exists(work + "/slow")
