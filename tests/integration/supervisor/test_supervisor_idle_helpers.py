"""Helpers sleep while they have no work, and are missed all the same when they hang."""
import contextlib
import ctypes
import os
import signal
import time

import pytest

from basics import util

TTL_MS = 9000
PTRACE_SEIZE, PTRACE_INTERRUPT = 0x4206, 0x4207


def sleeps(pid):
    with open("/proc/%d/status" % pid) as f:
        return next(int(line.split()[1]) for line in f if line.startswith("voluntary_ctxt_switches"))


def wait_for_rest(pid):
    """Asleep for longer than a helper may be silent."""
    seen = {}
    util.wait_until(lambda: time.monotonic() - seen.setdefault(sleeps(pid), time.monotonic()) > TTL_MS / 4000, 30, "it sleeps on", every=0.1)


def test_a_takeover_waits_for_the_new_dead_man_without_spinning(sup):
    """Supervisor and dead-man have real-time priority, so a busy exchange between them would starve everything else on their processor."""
    sup.start()
    sup.start_pg(ttl=60000)
    old = sup.wait_status(deadman_acked=1)["deadman"]
    link = os.path.join(sup.libexec, "pgregent-deadman")
    os.unlink(link)
    os.symlink("/bin/false", link)
    sup.proc.signal(signal.SIGKILL)
    sup.proc.wait()
    seen = len(sup.worker.seen)
    sup.start(wait=False)
    sup.worker.wait("WELCOME .* in_handover=1", 10, since=seen)
    wait_for_rest(old)
    assert util.alive(old)
    os.unlink(link)
    os.symlink(util.program("pgregent-deadman"), link)
    util.wait_until(lambda: "takeover finished" in sup.proc.text(), 15, "the new dead-man has taken over")
    assert "FENCE" not in sup.proc.text()


def test_one_that_hangs_without_a_signal(sup):
    """Under a debugger: its parent hears nothing of that."""
    sup.start()
    sup.start_pg(ttl=TTL_MS)
    files = sup.status()["files"]
    wait_for_rest(files)
    assert sup.status()["files"] == files
    ptrace = ctypes.CDLL(None, use_errno=True).ptrace
    if ptrace(PTRACE_SEIZE, files, None, None) != 0:
        pytest.skip("a traced helper IS NOT TESTED: " + os.strerror(ctypes.get_errno()))
    assert ptrace(PTRACE_INTERRUPT, files, None, None) == 0

    def replaced():
        with contextlib.suppress(ChildProcessError):
            os.waitpid(files, os.WNOHANG)  # the debugger hears of its end first
        return sup.status()["files"] not in (0, files)
    util.wait_until(replaced, TTL_MS / 1000 + 20, "another files runs", every=0.1)
    assert "files killed pid=%d: it does not respond" % files in sup.proc.text()
