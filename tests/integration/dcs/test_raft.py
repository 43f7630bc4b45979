"""The store that the nodes bring along: how its votes find each other, come back, change, and who is kept out. The last test has members
whose own votes are their store."""
import base64
import json
import os
import re
import shutil
import signal
import subprocess

import pytest

from namespaces import mounts
from dcs_servers import store_raft
from members.cluster import Cluster
from failures.faults import Writers, made, settled
from dcs_servers.store_raft import PASSWORD, Files, Node, Votes
from basics.util import alive, as_pg_user, below_named, give_to_pg_user, program, wait_until

pytestmark = pytest.mark.etcd3  # a store of its own


class Vote:
    """One node without PostgreSQL."""

    def __init__(self, base, port):
        self.base, self.port, self.proc = base, port, None
        self.addr = "127.0.0.1:%d" % port
        self.yml, self.log = "%s/%d.yml" % (base, port), "%s/%d.log" % (base, port)
        self.files = Files(base + "/raft", port)

    def write(self, votes, password=PASSWORD):
        section = {"self_addr": self.addr, "partner_addrs": [v.addr for v in votes if v is not self], "data_dir": self.base + "/raft",
                   "password": password}
        with open(self.yml, "w") as f:
            json.dump({"scope": "it", "raft": section}, f)

    def start(self, path=None):
        self.proc = Node(self.yml, self.log, path)

    def reload(self, votes, password=PASSWORD):
        self.write(votes, password)
        self.proc.signal(signal.SIGHUP)

    def says(self, text, bound=60):
        wait_until(lambda: text in self.proc.text(), bound, "%s says %s" % (self.addr, text))

    def members(self):
        """Addresses, in the order of the list, of those that run."""
        answer = self.files.ask("/v3/cluster/member/list", {"linearizable": True}) or {}
        return sorted(m["peerURLs"][0][len("https://"):] for m in answer.get("members", []) if m.get("clientURLs"))

    def cluster_id(self):
        return ((self.files.ask("/v3/kv/range", {"key": "eA=="}) or {}).get("header") or {}).get("cluster_id")

    def has(self, votes, bound=90):
        wanted = sorted(v.addr for v in votes)
        wait_until(lambda: self.cluster_id() and self.members() == wanted, bound, lambda: "%s has %s: %s" % (self.addr, wanted, self.members()))


@pytest.fixture
def votes(work):
    all_of_them = [Vote(work, store_raft.ports()) for _ in range(4)]
    yield all_of_them
    for v in all_of_them:
        if v.proc is not None:
            v.proc.kill()


def test_votes_come_and_go(votes):
    a, b, c, d = votes
    for v in (a, b, c):
        v.write([a, b, c])
    # In any order, with all the time between them: none begins before all are there, and then it is one cluster.
    c.start()
    c.says("INFO: raft: the first start needs all nodes: waiting for")
    c.says("INFO: raft: partner %s does not answer" % a.addr)
    a.start()
    a.says("partner %s is running and waits" % c.addr)
    assert a.cluster_id() is None and c.cluster_id() is None
    b.start()
    for v in (a, b, c):
        v.has([a, b, c])
    assert len({v.cluster_id() for v in (a, b, c)}) == 1
    assert a.files.ctl("put", "what", "stays") is not None
    # The disk of one is new: it comes back as another member, and has what the others have.
    old = b.members()
    b.proc.kill()
    shutil.rmtree(b.files.dir)
    b.start()
    b.says("rejoins as a new member")
    b.has([a, b, c])
    assert b.members() == old and b.files.ctl("get", "--print-value-only", "what") == "stays\n"
    # One more is named by the others before it may come; one that nobody names any more has to go.
    d.write([a, b, d])
    d.start()
    d.says("raft.partner_addrs")
    for v in (a, b):
        v.reload([a, b, d])
    a.has([a, b, d])
    c.says("the other nodes have removed this node")
    wait_until(lambda: d.files.ctl("get", "--print-value-only", "what") == "stays\n", 20, "the new one has what the others have")


def test_password_and_lost_majority(votes):
    a, b, c, _ = votes
    for v in (a, b, c):
        v.write([a, b, c])
    c.write([a, b, c], "another-password")
    for v in (a, b, c):
        v.start()
    # Whoever has another password is no partner, and cannot read.
    a.says("partner %s is running, but its raft.password or scope differs" % c.addr)
    c.reload([a, b, c])
    a.has([a, b, c])
    assert a.files.ctl("put", "what", "stays") is not None
    stranger = ["etcdctl", "--endpoints", a.files.url, "--dial-timeout=2s", "--command-timeout=3s"]
    for more in ([], ["--insecure-skip-tls-verify"]):
        r = subprocess.run(stranger + more + ["get", "what"], env=dict(os.environ, ETCDCTL_API="3"), capture_output=True, timeout=20)
        assert r.returncode != 0 and b"stays" not in r.stdout
    # Two of three are gone for good: one command, and the third goes on with what was stored.
    b.proc.kill()
    c.proc.kill()
    wait_until(lambda: a.cluster_id() is None, 30, "no majority")
    r = subprocess.run([program("pgregent"), "--recover-store", a.yml], capture_output=True, text=True, timeout=90, **as_pg_user())
    assert r.returncode == 0 and "The embedded etcd responds again" in r.stdout, r.stdout + r.stderr
    assert "Keep the lost machines off" in r.stdout
    assert a.files.ctl("get", "--print-value-only", "what") == "stays\n"
    # One with its old data, one without: both come back by themselves.
    shutil.rmtree(c.files.dir)
    b.start()
    c.start()
    a.has([a, b, c])
    # A learner is listed as a member, and serves no reads until it has its vote.
    assert wait_until(lambda: c.files.ctl("get", "--print-value-only", "what"), 60, "the third node serves reads") == "stays\n"


def test_members_that_join_after_a_recovery_have_the_same_revisions(votes):
    """A killed etcd has its last write in its database, and not as committed in its log."""
    a, b, c, _ = votes
    for v in (a, b, c):
        v.write([a, b, c])
        v.start()
    a.has([a, b, c])
    assert a.files.ctl("put", "last", "before the power cut") is not None

    def is_in_database():
        with open(a.files.dir + "/data/member/snap/db", "rb") as f:
            return b"before the power cut" in f.read()
    wait_until(is_in_database, 30, "etcd has flushed its database")
    for v in (a, b, c):
        v.proc.kill()
    subprocess.run([program("pgregent"), "--recover-store", a.yml], check=True, capture_output=True, timeout=90, **as_pg_user())
    a.start()
    wait_until(a.cluster_id, 90, "the recovered etcd responds")
    for v in (b, c):
        shutil.rmtree(v.files.dir)
        v.start()
    a.has([a, b, c])
    assert a.files.ctl("put", "next", "after the recovery") is not None

    def stored(v, key):
        return json.loads(wait_until(lambda: v.files.ctl("get", key, "-w", "json"), 90, v.addr + " serves reads", 0.5)).get("kvs")
    seen = [[stored(v, key) for key in ("last", "next")] for v in (a, b, c)]
    assert seen[0][0] and seen[0] == seen[1] == seen[2]


def test_space_is_given_back(votes):
    """What old revisions took, at the start."""
    a = votes[0]
    a.write([a])
    a.start()
    a.has([a])

    def put(size):
        value = base64.b64encode(b"x" * size).decode()
        return a.files.ask("/v3/kv/put", {"key": "eA==", "value": value}, 30)

    def status():
        return a.files.ask("/v3/maintenance/status", {})
    for _ in range(48):
        revision = put(1 << 20)["header"]["revision"]
    assert a.files.ask("/v3/kv/compaction", {"revision": revision, "physical": True}, 60) is not None
    full = int(status()["dbSize"])
    assert full > 40 << 20
    a.proc.kill()
    a.start()
    a.says("MiB freed")
    wait_until(lambda: int((status() or {"dbSize": full})["dbSize"]) < full / 4, 20, "the file is smaller")


def small_etcd(base, size):
    """A directory with an etcd whose space ends at this size."""
    path = base + "/bin"
    os.mkdir(path)
    with open(path + "/etcd", "w") as f:
        f.write('#!/bin/sh\nexec %s "$@" --quota-backend-bytes=%d\n' % (shutil.which("etcd"), size))
    os.chmod(path + "/etcd", 0o755)
    return path


def test_space_is_used_up(votes):
    """Old revisions fill it, on each of three: etcd itself raises the alarm, and all write again."""
    three = votes[:3]
    path = small_etcd(three[0].base, 20 << 20)
    for v in three:
        v.write(three)
        v.start(path)
    for v in three:
        v.has(three)
    value = base64.b64encode(b"x" * (1 << 20)).decode()

    def put(v, what):
        return v.files.ask("/v3/kv/put", {"key": "eA==", "value": what}, 30) is not None
    written = 0
    while written < 30 and all(put(v, value) for v in three):
        written += 3
    assert written > 6

    # At each write etcd compares its quota with the size at the last commit of its database, which can be 5 s old.
    def alarm_is_handled():
        put(three[0], "eA==")
        return any("disk quota is exceeded: compacting old revisions" in v.proc.text() for v in three)
    wait_until(alarm_is_handled, 30, "a node ends the alarm", every=0.2)

    def all_write():
        return all(put(v, "eA==") for v in three) and not three[0].files.ask("/v3/maintenance/alarm", {"action": "GET"}).get("alarms")
    wait_until(all_write, 60, "all write again", every=0.2)
    # One after the other, or there would be no majority meanwhile: the node whose etcd leads does it for all.
    given = [re.findall(r"(127[.0-9]+:\d+): (\d+) MiB freed", v.proc.text()) for v in three]
    assert max(len(dict(lines)) for lines in given) > 1 and max(int(mib) for lines in given for _, mib in lines) > 10, given


@pytest.mark.root
def test_a_disk_that_is_mounted_late(votes):
    """Nothing is begun on the empty directory below it. Whoever started the node starts it again."""
    a = votes[0]
    a.write([a])
    disk, fstab = a.base + "/raft", a.base + "/fstab"
    os.mkdir(disk)
    give_to_pg_user(disk)
    with open(fstab, "w") as f:
        f.write("UUID=1 %s ext4 nofail 0 2\n" % disk)
    mounts.private()
    mounts.bind(fstab, "/etc/fstab")
    try:
        a.start()
        assert a.proc.wait(30) == 1 and "%s is not mounted yet" % disk in a.proc.text()
        assert os.listdir(disk) == []
        mounted = mounts.SmallDisk(disk, 300 << 20)
        a.start()
        a.has([a])
        a.proc.kill()
        mounted.close()
    finally:
        mounts.unmount("/etc/fstab")


def etcd_of(m):
    return below_named(m.proc.pid, "etcd")


def lead_store(store, name):
    """The vote of this node leads the store."""
    def led():
        states = {n: f.ask("/v3/maintenance/status", {}) or {"header": {}} for n, f in store.nodes.items()}
        ids = {n: s["header"].get("member_id") for n, s in states.items()}
        now = next((n for n, s in states.items() if ids[n] and s.get("leader") == ids[n]), None)
        if now not in (None, name) and ids[name]:
            store.nodes[now].ask("/v3/maintenance/transfer-leadership", {"targetID": ids[name]})
        return now == name
    wait_until(led, 30, name + " leads the store")


def test_members_are_their_store(work):
    c = Cluster(work, n=2, store=Votes(work, ("n0", "n1", "witness")), ttl=15)
    try:
        # Nobody starts all nodes in the same moment, and the first one finds no fault in that.
        first = c.members[0]
        first.start()
        wait_until(lambda: "needs its other nodes" in first.proc.text(), 30, "it waits")
        assert re.findall(".*(?:WARNING|ERROR)(?!.*known bug in etcd).*(?:DCS|etcd|store).*", first.proc.text()) == []
        made(c)
        old, other = c.leader(), c.others(c.leader())[0]
        # A store whose leader is lost together with the primary would make all wait longer: it gives the lead away.
        lead_store(c.store, old.name)
        wait_until(lambda: "is now the etcd leader, because the primary runs on this node" in old.proc.text(), 90, "it is given away")
        settled(c)
        server = old.postmaster()
        # One that is stopped is found by the supervisor, as it has no alarm then. Its etcd goes on.
        stopped = other.helper("store")
        os.kill(stopped, signal.SIGSTOP)
        with Writers(c) as w:
            # The leader's own etcd is killed: the others are asked, and it starts again.
            before = etcd_of(old)
            os.kill(before, signal.SIGKILL)
            wait_until(lambda: (etcd_of(old) or before) != before, 30, "etcd runs again")
            w.wait_ack(old)
            assert "etcd exited unexpectedly" in old.proc.text()
            # An upgrade leaves it alone.
            before = etcd_of(old)
            r = subprocess.run([program("pgregentctl"), "-c", old.yml, "upgrade"], capture_output=True, text=True, timeout=60,
                               env=dict(os.environ, RUNTIME_DIRECTORY=old.run), **as_pg_user())
            assert r.returncode == 0, r.stdout + r.stderr
            wait_until(lambda: "took over the running etcd pid=%d" % before in old.proc.text(), 30, "the store goes on with its etcd")
            w.wait_ack(old)
            # Between two leaders of its own the store gives no answer.
            wait_until(lambda: c.leader() is old, 20, "the store answers")
            assert old.postmaster() == server and etcd_of(old) == before
            # The machine of the leader, with its vote.
            old.kill_all()
            assert c.wait_leader(60, but=old) is other
            w.wait_ack(other)
            old.start()
            assert settled(c) is other
        assert w.overlaps() == []
        wait_until(lambda: other.helper("store") not in (None, stopped) and etcd_of(other), 60, "another has taken its place")
        assert "pgregent-store has been stopped for" in other.proc.text()
        assert alive(c.store.witness.pid)
    finally:
        c.stop()
