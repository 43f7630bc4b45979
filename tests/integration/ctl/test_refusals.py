"""A command that fails keeps Patroni's line, and adds the reason and the fix on standard error."""
import contextlib
import json
import os
import re
import signal

import pytest

from members.cluster import Cluster
from members.ctl_rig import Ctl
from basics.terminal import OnTerminal
from basics.util import freeze, wait_until

FAILED = "Switchover failed, details: 503, Switchover failed\n"


@pytest.fixture
def pair(work):
    c = Cluster(work, 2, ttl=60)
    try:
        c.start()
        c.wait_followed(c.members[0])
        yield c
    finally:
        c.stop()


@contextlib.contextmanager
def receiving_nothing(m):
    (pid,), = m.sql("SELECT pid FROM pg_stat_wal_receiver")
    freeze(pid)
    try:
        yield
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGCONT)


def run(c, *args, **kw):
    r = Ctl(c).run(*args, "--force", **kw)
    print(r.stdout.decode().splitlines()[-1], r.stderr.decode(), sep="\n")
    return r.returncode, r.stdout.decode(), r.stderr.decode()


def test_switchover(pair):
    c = pair
    n0, n1 = c.members
    # A standby reports that it streams before the primary has its first LSN, from which the bar counts.
    wait_until(lambda: n0.sql("SELECT 1 FROM pg_stat_replication WHERE state = 'streaming' AND flush_lsn IS NOT NULL"), 30, "n0 knows n1's LSN")
    with receiving_nothing(n1):
        n0.sql("CREATE TABLE t(v int)")
        with OnTerminal(c, "switchover", "it", "--candidate", "n1", "--force") as x50:
            assert x50.finish().endswith(FAILED) and x50.proc.returncode == 1
            print(repr(x50.text()))
            assert re.search(r"\] n0: switchover: .* of .*B \(\d+%\)", x50.text())
            lines = x50.screen()
        assert lines[0].startswith("Reason: n0: the switchover or failover was refused: ") and "rule=X50" in lines[0]
        assert lines[1].startswith("Reason: n1: does not stream from n0: ")
        assert lines[2].startswith("To do:  Correct what the message names. If no connection opens, check that PostgreSQL runs on n0")

        n0.sql("INSERT INTO t SELECT generate_series(1, 60000)")
        (lsn,), = n0.sql("SELECT (pg_current_wal_flush_lsn() - '0/0')::bigint")
        wait_until(lambda: json.loads(c.store.get("status"))["optime"] >= lsn, 30, "the DCS has the leader's LSN")
        # The agent of the candidate is asked this time, and the reason is still the leader's.
        code, out, err = run(c, "switchover", "it", "--candidate", "n1", store=False, env={"RUNTIME_DIRECTORY": n1.run})
        assert code == 1 and out.endswith(FAILED) and "X50" not in err and "Cleaning up" not in err and "\r" not in err
        assert re.search("Reason: n0: .* refused: .*Member n1 exceeds maximum replication lag", err)
        assert re.search(r"Reason: n1: has not received [\d.]+ MB of the leader's WAL, and maximum_lag_on_failover is 1 MB\nTo do:  Check", err)
    c.wait_listed(n0, lambda row: row.get("lag", 0) == 0, 60)
    code, out, err = run(c, "switchover", "it", "--candidate", "n1")
    assert (code, err) == (0, "") and "Successfully switched over" in out


def test_restart(pair):
    c = pair
    n1 = c.members[1]
    wait_until(lambda: json.loads(n1.status("/pgregent/member")[1])["operation"] is None, 30, "n1 has finished its start")
    unmet = "Failed: restart for member n1, status code=503, (restart conditions are not satisfied)\n"
    code, out, err = run(c, "restart", "it", "n1", "--pg-version", "9.6.1")
    assert code == 0 and out.endswith(unmet)
    assert re.fullmatch(r"Reason: n1: it runs PostgreSQL \d+\.\d+, and only versions below 9.6.1 were to be restarted\nTo do: .*--pg-version.\n", err)

    with open(n1.dir + "/data/pg_hba.conf", "a") as f:
        f.write("host all all 127.0.0.1/32 trusty\n")
    # A report may repeat a sample of the last half second.
    wait_until(lambda: "hba_invalid" in n1.status("/pgregent/member")[1], 30, "n1 has read the file")
    started = n1.postmaster()
    code, out, err = run(c, "restart", "it", "n1")
    assert code == 1 and re.search(r"Failed: restart for member n1, status code=503, \(restart failed: pg_hba.conf line \d+ has an error", out)
    assert re.search(r"Reason: n1: pg_hba.conf has an error in line \d+: .*trusty", err) and "\nTo do:  Correct" in err, err
    assert n1.postmaster() == started
