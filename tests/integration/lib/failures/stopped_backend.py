"""A PostgreSQL backend that is stopped by a signal, so that it outlives its postmaster."""
import contextlib
import os
import re
import signal
import subprocess

import pytest

from basics import util
from doubles.sup import Supervisor


@pytest.fixture
def sup(work, postgres):
    s = Supervisor(work, postgres)
    yield s
    s.kill_all()


@contextlib.contextmanager
def stopped_backend(sup, postmaster):
    """A client's backend, stopped: it lives on when its postmaster dies, and its client believes in it."""
    client = subprocess.Popen([util.pg_bin("psql"), "-X", "-h", sup.pg.base, "-p", str(sup.pg.port), "-U", util.PG_USER,
                               "-c", "select pg_sleep(7205)", "postgres"],
                              stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def backend():
        for p in util.descendants(postmaster):
            with contextlib.suppress(OSError), open(f"/proc/{p}/cmdline", "rb") as f:
                if re.search(rb"\bSELECT\b", f.read()):
                    return p
        return None
    try:
        pid = util.wait_until(backend, 10, "the client's backend")
        util.freeze(pid)
        yield pid
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
        client.kill()
        client.wait()
