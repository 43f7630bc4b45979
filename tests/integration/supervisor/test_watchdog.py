"""A watchdog that is required, on the real thing: whoever has one takes the lead, whoever has none does not."""
import os
import signal

import pytest

from dcs_servers import stores
from members.cluster import Cluster, Member
from basics.util import give_to_pg_user, wait_until

WATCHDOG = "watchdog:\n  mode: required\n  driver: testing\n  device: %s\n"


def device(base, name):
    return os.path.join(base, name + ".watchdog")


def member(cluster, name):
    return Member(cluster, name, extra=WATCHDOG % device(cluster.base, name))


@pytest.fixture
def cluster(work):
    readers = []
    for name in ("n0", "n1"):
        os.mkfifo(device(work, name))
        give_to_pg_user(device(work, name))
        readers.append(os.open(device(work, name), os.O_RDWR | os.O_NONBLOCK))
    c = Cluster(work, n=2, member=member)
    try:
        yield c.start()
    finally:
        c.stop()
        for fd in readers:
            os.close(fd)


def test_member_with_data_takes_the_lead(cluster):
    """A replica was never asked for its watchdog: that is no failure, neither to itself nor to its peers. The same holds for a
    member that starts with data, alone."""
    n0, n1 = cluster.members
    assert "watchdog_failed" not in n1.status()[1]
    n0.proc.signal(signal.SIGTERM)
    n0.proc.wait(20)
    assert cluster.wait_leader(15, but=n0) is n1
    n1.proc.signal(signal.SIGTERM)
    n1.proc.wait(20)
    n1.start()
    assert cluster.wait_leader(25) is n1
    wait_until(lambda: n1.status("/primary")[0] == 200, 15, "n1 answers as primary")


@pytest.mark.parametrize("kind", ["etcd3", "consul"])
def test_timeout_follows_the_lease(work, kind):
    """Consul's is half of the ttl. A device with a longer timeout is never opened, and an open one is not fed: it resets the machine."""
    os.mkfifo(device(work, "n0"))
    give_to_pg_user(device(work, "n0"))
    c = Cluster(work, n=1, member=member, store=stores.new(work, kind), ttl=15)
    m, heard = c.members[0], bytearray()

    def fed_with(seconds):
        def there():
            heard.extend(reader.read() or b"")
            return heard.rpartition(b"Ctimeout=")[2].startswith(b"%d\n11" % seconds)
        wait_until(there, 30, lambda: "it is fed with a timeout of %d s: %s" % (seconds, heard))

    def lease(seconds):
        assert m.status("/config", "PATCH", {"ttl": round(seconds / c.store.promise)})[0] == 200
    with open(os.open(device(work, "n0"), os.O_RDWR | os.O_NONBLOCK), "rb", buffering=0) as reader:
        try:
            c.start()
            fed_with(10)
            lease(25)
            fed_with(20)
            since = len(m.proc.text())
            os.kill(m.helper("worker"), signal.SIGKILL)
            wait_until(lambda: "no action" in m.proc.text()[since:].partition("INFO: pgregent-worker")[2], 20, "another worker leads")
            lease(12)
            fed_with(7)
            assert b"V" not in heard, "it was closed in between"
        finally:
            c.stop()
