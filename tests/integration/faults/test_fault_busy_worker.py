"""On a busy machine, a new connection to the DCS occupies the worker for longer than the interval between two repeats of a renewal."""
import os
import re
import signal
import time
from datetime import datetime
from pathlib import Path
from unittest import mock

import pytest

from basics.util import program, wait_until
from dcs_servers import stores
from failures.faults import kill, through_proxies
from members.cluster import Member

pytestmark = pytest.mark.etcd3
CONNECTIONS = 20


class SlowToConnect(Member):
    COST_MS = 300

    def slow_ports(self):
        return [self.cluster.store.proxies[self.name].port]

    def start(self):
        with mock.patch.dict(os.environ, LD_PRELOAD=program("tests/integration/tools/slowconnect.so"),
                             ASAN_OPTIONS=os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0",
                             SLOW_PORTS=" ".join(map(str, self.slow_ports())), SLOW_MS=str(self.COST_MS), SLOW_LOG=self.dir + "/connections"):
            super().start()

    def slow_down(self):
        Path(self.dir, "connections").touch()

    def connections(self):
        """The start and the end of each."""
        return [tuple(map(float, line.split())) for line in Path(self.dir, "connections").read_text().splitlines()]


class SlowToCheckEtcd(SlowToConnect):
    def slow_ports(self):
        return [self.cluster.store.votes[self.name]]


class SlowToReachEtcd(SlowToConnect):
    COST_MS = 500

    def slow_ports(self):
        """etcd's port for clients is 100 above that for its peers."""
        return [port + offset for port in self.cluster.store.votes.values() for offset in (0, 100)]


def test_repeats_leave_the_worker_time_for_responses(make, work):
    """A worker that opens connections without a pause reads no response in time, and loses the lease although the DCS is back."""
    c = make(n=1, store=through_proxies(stores.new(work)), member=SlowToConnect, ttl=90, loop_wait=5, retry_timeout=10)
    n0, = c.members
    wait_until(lambda: "initialized a new cluster" in n0.proc.text(), 30, "the end of the bootstrap")
    proxy = c.store.proxies[n0.name]
    since = len(n0.proc.text())
    n0.slow_down()
    proxy.cut("mute")
    wait_until(lambda: "DCS is not accessible" in n0.proc.text()[since:], 30, "a renewal is overdue")
    before = len(n0.connections())
    wait_until(lambda: len(n0.connections()) > before + CONNECTIONS, 30, "the renewal is repeated")
    opened = n0.connections()[before:]
    proxy.heal()
    pauses = [began - ended for (_, ended), (began, _) in zip(opened, opened[1:])]
    assert sum(pauses) > 0.3, pauses
    wait_until(lambda: "the DCS responds again" in n0.proc.text()[since:], 30, "the lease is renewed")
    assert "demoting" not in n0.proc.text()[since:]


def test_a_new_worker_renews_the_lease_before_it_checks_etcd(make, work):
    c = make(store=stores.new(work, "votes"), member=SlowToCheckEtcd, ttl=30, retry_timeout=10)
    leader = c.leader()
    leader.slow_down()
    since = len(leader.proc.text())
    kill(leader.helper("worker"))

    def logged_at(text):
        line = wait_until(lambda: re.search(r"(?m)^(\S+ \S+) INFO: " + text, leader.proc.text()[since:]), 30, text)
        return datetime.strptime(line[1], "%Y-%m-%d %H:%M:%S,%f").timestamp()

    started = logged_at("supervisor: worker started")
    checks = wait_until(lambda: [began for began, _ in leader.connections() if began > started], 30, "the new worker's check")
    assert logged_at("lease (held|uncertain)") <= checks[0]


def test_handshakes_do_not_outlast_a_stall_of_etcd(make, work):
    """Concurrent TLS handshakes would all time out, and their retries would occupy the worker until the lease expires."""
    c = make(store=stores.new(work, "votes"), member=SlowToReachEtcd, ttl=45, loop_wait=1, retry_timeout=5)
    leader = c.leader()

    def needs_no_new_connection():
        assert "demoting" not in leader.proc.text()
        return time.time() - leader.connections()[-1][1] > 5

    leader.slow_down()
    c.store.proc.signal(signal.SIGSTOP)
    try:
        wait_until(lambda: len(leader.connections()) >= 8, 30, "the requests are repeated")
    finally:
        c.store.proc.signal(signal.SIGCONT)
    wait_until(needs_no_new_connection, 90, "the worker has its connections again")
