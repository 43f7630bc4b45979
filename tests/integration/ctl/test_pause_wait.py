"""pause --wait, when a member needs longer than loop_wait."""
import json
import subprocess

import pytest

from basics.util import free_port, program


def test_a_busy_member_is_awaited(make):
    c = make(n=1, ttl=30, loop_wait=1)
    key = {"api_url": "http://127.0.0.1:%d/patroni" % free_port(), "role": "replica", "state": "stopped"}
    c.store.put("members/busy", json.dumps(key))
    with subprocess.Popen([program("pgregentctl"), "-c", c.members[0].yml, "pause", "--wait"], stdout=subprocess.PIPE, text=True) as command:
        assert "request sent" in command.stdout.readline()
        c.store.put("members/busy", json.dumps({**key, "state": "starting"}))
        with pytest.raises(subprocess.TimeoutExpired):
            command.wait(5)
        c.store.put("members/busy", json.dumps({**key, "pause": True}))
        assert "Success" in command.communicate(timeout=60)[0] and command.returncode == 0
