"""Poolers on three hosts in network namespaces: a switchover, a cut, lost machines, and statements that wait on a healthy server."""
import os
import subprocess
import sys

import pytest

from basics import util
from features import poolers

sys.path.insert(0, os.path.join(util.ROOT, "tests", "chaos"))
from network.hosts import UNSHARE  # noqa: E402


@pytest.mark.root
@pytest.mark.parametrize("story, newest", [("faults", False), ("faults", True), ("healthy_work", False), ("old_kernel", False)],
                         ids=["faults", "faults-newest", "healthy_work", "old_kernel"])
def test_pooler_on_three_hosts(work, story, newest):
    program = os.path.join(os.path.dirname(os.path.abspath(__file__)), "on_three_hosts.py")
    result = subprocess.run([*UNSHARE, sys.executable, "-B", program, work, story, poolers.NEWEST if newest else "pgbouncer"],
                            capture_output=True, text=True, timeout=600)
    assert result.returncode == 0, result.stdout + result.stderr
