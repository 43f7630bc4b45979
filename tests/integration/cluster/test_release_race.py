"""A leader that is stopped releases its key, even if its own last write of that key arrives after it has decided to release it."""
import base64
import signal
import threading
from types import SimpleNamespace

import pytest

from basics.util import wait_until
from dcs_servers import stores
from dcs_servers.gate import Gate
from members.cluster import Cluster

LEADER_KEY = b'"%s"' % base64.b64encode((stores.SCOPE + "leader").encode())
OLD_TTL, NEW_TTL = 120, 150


class DelayedWrite:
    """Holds back each write of the leader key until the release arrives, and then lets the write pass first."""

    def __init__(self, store):
        self.store, self.armed = store, False
        self.write_waits, self.release_arrived = threading.Event(), threading.Event()

    def __call__(self, path, body):
        if not self.armed or not path.endswith("/txn"):
            return
        if b'"request_delete_range":{"key":' + LEADER_KEY in body and not self.release_arrived.is_set():
            self.release_arrived.set()
            wait_until(lambda: self.store.leader_ttl() == NEW_TTL, 20, "the key has moved to the new lease", every=0.1)
        elif b'"request_put":{"key":' + LEADER_KEY in body:
            self.write_waits.set()
            self.release_arrived.wait(60)


@pytest.mark.etcd3
def test_the_key_moves_to_a_lease_with_a_new_ttl_during_the_release(work):
    store = stores.new(work)
    delay = DelayedWrite(store)
    gate = Gate(SimpleNamespace(port=store.client), delay)
    store.section = lambda name: store.section_at(gate.port)
    c = Cluster(work, n=1, store=store, ttl=OLD_TTL, retry_timeout=30)
    try:
        leader = c.start().leader()
        delay.armed = True
        assert leader.status("/config", "PATCH", {"ttl": NEW_TTL})[0] == 200
        assert delay.write_waits.wait(20)
        leader.proc.signal(signal.SIGTERM)
        assert leader.proc.wait(60) == 0
        assert "DCS release leader: conflict" in leader.proc.text()
        assert store.get("leader") is None
    finally:
        c.stop()
        gate.stop()
