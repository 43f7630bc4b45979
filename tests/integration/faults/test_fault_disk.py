"""The primary's disk stalls, and fills up. Run as root: it takes mounts."""
import threading
import time

import pytest

from failures.faults import Cluster, LeaseWatch, Writers, made, pg_start, psycopg2, settled, wait_until
from namespaces.mounts import SmallDisk, StallingDisk

pytestmark = pytest.mark.root
TTL = 6
STALL_S = 20


@pytest.fixture
def make(work):
    """A cluster whose first member has its data directory on what `mount(path)` makes; it has `close` and is handed out too."""
    undo = []

    def of(mount, n=3, **dcs):
        c = Cluster(work, n=n, switchover_on_low_wal_space=False, **dcs)
        disk = mount(c.members[0].dir + "/data")
        undo.extend((c.stop, disk.close))
        # On the disk that can stall, each system call of initdb waits for another process. That takes 40 s on a busy machine.
        c.bootstrap_bound_s = 180
        return made(c), disk
    yield of
    for f in undo:
        f()


def test_disk_stalled(make):
    """Whatever asks the disk hangs in the kernel, the file helper too; what renews the lease asks nothing of it."""
    c, disk = make(StallingDisk)
    n0 = c.leader()
    with Writers(c) as w, LeaseWatch(n0) as lease:
        started = pg_start(n0)
        begin = time.monotonic()
        try:
            disk.stall()
            while time.monotonic() < begin + STALL_S:
                asked = time.monotonic()
                assert n0.status("/primary", timeout=5)[0] == 200 and w.stalls.took(asked) < 1
                assert c.store.get("leader") == n0.name
                threading.Event().wait(0.5)
            last = [max(r[1] for r in rows) for rows in (w.acks[n0.name], w.pipelined(n0.name))]
        finally:
            disk.resume()
        assert max(last) < begin + STALL_S - 2 * TTL, "the disk did not stall"
        w.wait_ack(n0)
        assert lease.least_left(w.stalls) > TTL / 2 * 1000
        assert settled(c) is n0 and pg_start(n0) == started
        w.wait_ack(n0)
    assert w.overlaps() == [] and w.missing_on(n0) == []
    assert [name for name, rows in w.acks.items() if rows] == [n0.name]


@pytest.mark.etcd3
def test_disk_stalled_under_the_short_lease(make):
    c, disk = make(StallingDisk, n=2, ttl=60, fast_failover="8s", synchronous_mode="quorum")
    n0 = c.leader()
    wait_until(lambda: "short lease begins" in n0.proc.text(), 60, "the short lease")
    postmaster = n0.postmaster()
    with Writers(c) as w:
        try:
            disk.stall()
            wait_until(lambda: time.monotonic() - w.acks[n0.name][-1][1] > STALL_S, 3 * STALL_S, "no commit for over two short leases", 0.5)
            assert c.leader() is n0 and n0.proc.text().rfind("short lease begins") > n0.proc.text().rfind("short lease ends")
        finally:
            disk.resume()
        w.wait_ack(n0)
    assert n0.postmaster() == postmaster and "FENCE" not in n0.proc.text()


def grows(m, text):
    """What this statement needs more space for is not there."""
    with pytest.raises(psycopg2.Error):
        m.sql(text, 10)


def test_disk_full(make):
    """No space for data: writes are refused, the primary stays. No space for WAL: PostgreSQL dies and cannot come up, so another takes over.
    With space again everything goes on by itself."""
    c, disk = make(lambda path: SmallDisk(path, 160 << 20))
    n0 = c.leader()
    with Writers(c) as w:
        started = pg_start(n0)
        disk.fill()
        grows(n0, "CREATE TABLE big AS SELECT repeat('x', 1000) FROM generate_series(1, 100000)")
        full = time.monotonic()
        wait_until(lambda: time.monotonic() > full + TTL + 1, TTL + 2, "longer than the lease", every=0.2)
        assert c.leader() is n0 and n0.status("/primary")[0] == 200 and pg_start(n0) == started
        disk.free()
        w.wait_ack(n0)
        disk.fill()
        grows(n0, "SELECT count(pg_logical_emit_message(false, 'x', repeat('x', 1000000))) FROM generate_series(1, 300)")
        new = c.wait_leader(40, but=n0)
        w.wait_ack(new)
        assert "No space left on device" in n0.proc.text()
        disk.free()
        disk.grow(160 << 20)  # pg_rewind copies the new leader's WAL beside the old
        assert settled(c) is new
        w.wait_ack(new)
    w.handed_over(n0, new)
