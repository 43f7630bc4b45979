"""The parts of tests/chaos/network_faults.py. It reuses the fixtures of the integration tests."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..", "integration", "lib"))
