"""With the timings that people have, long seconds pass in which a standby's worker has nothing to say. Its supervisor goes by the last lease
that it was told of, or by 30 s before the first; neither need be the ttl of the configuration."""
import os
import signal
import time

from dcs_servers import stores
from failures.faults import settled, wait_until


def rests_in_peace(m, loop_wait):
    """From now to the first decision after half a cycle."""
    worker, began = m.helper("worker"), time.monotonic()
    wait_until(lambda: time.monotonic() > began + loop_wait / 2, loop_wait, "what the start left to do is done", every=0.5)
    since = len(m.proc.text())
    wait_until(lambda: "no action" in m.proc.text()[since:], loop_wait + 20, "the next cycle", every=0.5)
    assert m.helper("worker") == worker and "report that PostgreSQL is in recovery is overdue" not in m.proc.text()[since:]


def test_standby_that_never_led_with_a_long_ttl(make):
    c = make(n=2, ttl=90, loop_wait=20, retry_timeout=10)
    rests_in_peace(c.members[1], 20)


def test_former_leader_whose_lease_was_half_of_the_ttl(make, work):
    c = make(n=2, store=stores.new(work, "consul"), ttl=15, loop_wait=10, retry_timeout=10)
    n0, n1 = c.members
    c.wait_followed(n0)
    code, text = n0.status("/switchover", "POST", {"leader": "n0", "candidate": "n1"}, 60)
    assert code == 200, text
    assert settled(c) is n1
    since = len(n0.proc.text())
    os.kill(n0.helper("worker"), signal.SIGKILL)
    wait_until(lambda: "no action" in n0.proc.text()[since:].partition("INFO: pgregent-worker")[2], 30, "another worker decides")
    rests_in_peace(n0, 10)
