"""The store that does not answer: for one member, for all, in part; and what others may have written into it."""
import base64
import json
import os
import shutil
import signal
import subprocess
import threading
import time
import urllib.request

import pytest

from dcs_servers import stores
from failures.faults import EtcdOfThree, LeaseWatch, Writers, pg_start, settled, through_proxies, wait_until

TTL = 6


@pytest.mark.parametrize("how", ["mute", "refuse"])
def test_primary_cut_off_from_the_store(make, work, how):
    c = make(store=through_proxies(stores.new(work)))
    n0 = c.leader()
    with Writers(c) as w:
        c.store.proxies[n0.name].cut(how)
        new = c.wait_leader(20, but=n0)
        w.wait_ack(new)
        c.store.proxies[n0.name].heal()
        assert settled(c) is new
        w.wait_ack(new)
    w.handed_over(n0, new)


@pytest.mark.parametrize("how", ["killed", "frozen"])
def test_store_away_for_all(make, how):
    c = make()
    n0 = c.leader()
    with Writers(c) as w:
        asked = time.monotonic()
        if how == "killed":
            c.store.proc.kill()
        else:
            c.store.proc.signal(signal.SIGSTOP)
        w.stalls.wait(lambda: not n0.is_primary(), TTL, "n0 gave up before its lease ended")
        wait_until(lambda: time.monotonic() > asked + TTL + 2, TTL + 3, "well past the lease")
        silent = time.monotonic()
        assert not any(m.is_primary() for m in c.members)
        if how == "killed":
            c.store.start()
        else:
            c.store.proc.signal(signal.SIGCONT)
        new = settled(c)
        w.wait_ack(new)
    assert w.overlaps() == []
    between = [got for rows in w.acks.values() for sent, got, _, _ in rows if asked + TTL < got < silent]
    assert between == []


def boot_ms():
    return time.clock_gettime(time.CLOCK_BOOTTIME) * 1000


class StoreWatch:
    """How long the store itself takes for what must be asked of its leader: its disk, or the machine, may be slow."""

    def __init__(self, etcd, frozen):
        self.nodes = [e for i, e in enumerate(etcd.nodes) if i != frozen]
        self.ended = threading.Event()
        self.took = []  # (asked, answered) ms
        self.thread = threading.Thread(target=self.ask)

    def ask(self):
        body = json.dumps({"key": base64.b64encode(b"/service/it/leader").decode()}).encode()
        while not self.ended.wait(0.05):
            for e in self.nodes:
                asked = boot_ms()
                try:
                    with urllib.request.urlopen("http://%s/v3/kv/range" % e.url, body, timeout=5):
                        pass
                except OSError:
                    pass
                self.took.append((asked, boot_ms()))

    def longest(self, since):
        """Of what was asked, or waited for an answer, after that time."""
        return max((answered - max(asked, since) for asked, answered in self.took if answered > since), default=0)

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *exc):
        self.ended.set()
        self.thread.join()


@pytest.mark.etcd3
def test_one_of_three_store_members_frozen(make, work, capsys):
    """A follower, then the one that leads: nobody is demoted, and the lease is renewed at most 500 ms after it was due, or after
    the store has a leader again; what the store itself takes for an answer comes on top. The ttl leaves room for an election
    that begins anew after a split vote (1 to 4 s)."""
    ttl = 8
    c = make(store=EtcdOfThree(work), ttl=ttl)
    n0 = c.leader()
    started = pg_start(n0)
    with Writers(c) as w:
        for which in ("follower", "leader"):
            wait_until(lambda: c.store.leader() is not None, 20, "the store has a leader")
            i = c.store.leader()
            i = i if which == "leader" else (i + 1) % 3
            with LeaseWatch(n0) as lease, StoreWatch(c.store, i) as store:
                frozen = boot_ms()
                c.store.freeze(i)
                wait_until(lambda: c.store.leader() not in (None, i), 10, "the store has another leader")
                elected = boot_ms() if which == "leader" else frozen
                # Longer than the lease, then until the next renewal, however late.
                wait_until(lambda: boot_ms() > frozen + ttl * 1000, ttl + 1, every=0.1)
                count = len(lease.rows())
                wait_until(lambda: len(lease.rows()) > count, ttl, "the lease is renewed", every=0.1)
                at = [r[0] for r in lease.rows()]
                late = max(b - max(elected, a + 1000 * c.dcs["loop_wait"]) for a, b in zip(at, at[1:]) if b > frozen)
                slow = store.longest(elected)
                with capsys.disabled():
                    print("\n%s of the store frozen: election %d ms, longest time between two renewals %d ms, %d ms late, least left "
                          "of the lease %d ms; the store took at most %d ms"
                          % (which, elected - frozen, lease.longest_wait(), late, lease.least_left(), slow))
            if which == "follower":
                c.store.thaw(i)
            else:
                # etcd without the fix of its issue 15247 (3.4.23): a leader that was frozen for longer than a lease revokes it when it goes on,
                # through its successor. No client can help that; one that begins anew does not do it.
                c.store.renew(i)
            assert late <= 500 + slow
            wait_until(lambda: c.leader() is n0, 10, "the store answers")
            w.wait_ack(n0)
    assert pg_start(n0) == started and w.overlaps() == [] and w.missing_on(n0) == []
    assert [name for name, rows in w.acks.items() if rows] == [n0.name]


@pytest.mark.etcd3
@pytest.mark.parametrize("what", ["lease", "key"])
def test_leader_key_vanishes(make, what):
    """The store revokes the leader's lease early (as etcd 3.4 does when a frozen leader of its own goes on), or somebody deletes
    the key: the primary that runs takes it again, nobody is demoted."""
    c = make()
    n0 = c.leader()
    started = pg_start(n0)
    with Writers(c) as w:
        for _ in range(3):
            wait_until(lambda: n0.status("/leader")[0] == 200 and c.leader() is n0, 10, "n0 holds the key")
            found = json.loads(c.store.ctl("get", "/service/it/leader", "-w", "json"))["kvs"][0]
            if what == "lease":
                c.store.ctl("lease", "revoke", "%x" % found["lease"])
            else:
                c.store.delete("leader")

            def again():
                kvs = json.loads(c.store.ctl("get", "/service/it/leader", "-w", "json")).get("kvs")
                return kvs and kvs[0]["create_revision"] > found["create_revision"]
            wait_until(again, 10, "the key is there again", every=0.02)
            assert c.leader() is n0
            w.wait_ack(n0)
        wait_until(lambda: all('"%s"' % m.name in n0.status("/cluster")[1] for m in c.members), 20, "all members are listed")
    assert pg_start(n0) == started and w.overlaps() == [] and w.missing_on(n0) == []
    assert [name for name, rows in w.acks.items() if rows] == [n0.name]


@pytest.mark.etcd3
@pytest.mark.parametrize("how", ["restored", "wiped"])
def test_store_begins_anew(make, work, how):
    """The same cluster id, the terms from the start: the primary goes on within its lease, and nobody leads beside it."""
    c = make(ttl=60, retry_timeout=20)
    n0, e, saved = c.leader(), c.store, work + "/snapshot"
    for _ in range(2):  # the term grows with each start
        e.proc.kill()
        e.start()
    data, peer = work + "/etcd", "http://127.0.0.1:%d" % c.store.peer
    with Writers(c) as w:
        started = pg_start(n0)
        if how == "restored":
            assert e.ctl("snapshot", "save", saved) is not None
        e.proc.kill()
        shutil.rmtree(data)
        if how == "restored":
            subprocess.run(["etcdctl", "snapshot", "restore", saved, "--name", "e0", "--data-dir", data, "--initial-cluster", "e0=" + peer,
                            "--initial-advertise-peer-urls", peer], check=True, capture_output=True, timeout=30,
                           env=dict(os.environ, ETCDCTL_API="3"))
            subprocess.run(["chown", "-R", "--reference", work, data], check=True)
        e.start()
        wait_until(lambda: "etcd was restored" in n0.proc.text(), 20, "n0 notices")
        assert settled(c) is n0
        w.wait_ack(n0)
        assert pg_start(n0) == started
        patch = {"postgresql": {"parameters": {"work_mem": "7MB"}}}  # there is nothing to change before the leader has put it back
        wait_until(lambda: n0.status("/config", "PATCH", patch)[0] == 200, 20, "the configuration is back")
        for m in c.members:
            wait_until(lambda: m.try_sql("SHOW work_mem") == [("7MB",)], 20, "work_mem on " + m.name)
    assert w.overlaps() == []
