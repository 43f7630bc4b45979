"""The clusters of the integration tests, for the programs that stand in front of one."""
import os
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from integration.conftest import pytest_configure, pytest_runtest_makereport, work, work_base  # noqa: E402,F401
from failures.faults import cluster, shared  # noqa: E402,F401
