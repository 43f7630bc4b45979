"""Poolers on three hosts in network namespaces: a switchover, a node that is cut from the leader, and a power cut of the leader."""
import os
import subprocess
import sys

import pytest

from basics import util

sys.path.insert(0, os.path.join(util.ROOT, "tests", "chaos"))
from network.hosts import UNSHARE  # noqa: E402


@pytest.mark.root
def test_pooler_on_three_hosts(work):
    program = os.path.join(os.path.dirname(os.path.abspath(__file__)), "on_three_hosts.py")
    result = subprocess.run([*UNSHARE, sys.executable, "-B", program, work], capture_output=True, text=True, timeout=600)
    assert result.returncode == 0, result.stdout + result.stderr
