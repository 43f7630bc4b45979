"""The remote primary of a standby cluster is replaced by one that lacks its last records (ha F5): the standby cluster
has them, so it cannot stream from the new one until it was rewound. A standby cluster that has lost all data copies the remote primary."""
import os
import shutil

import pytest

from members.cluster import Cluster
from members.ctl_rig import Ctl
from basics.util import wait_until


@pytest.fixture
def sites(work):
    made = []
    for sub in ("a", "b"):
        os.mkdir(os.path.join(work, sub))
    try:
        a = Cluster(os.path.join(work, "a"), n=2)
        made.append(a)
        a.start()
        a.members[0].sql("CREATE TABLE t(v int)")
        hosts = {"host": "127.0.0.1,127.0.0.1", "port": "%d,%d" % tuple(m.pg for m in a.members),
                 "create_replica_methods": ["basebackup"]}
        b = Cluster(os.path.join(work, "b"), n=2, standby_cluster=hosts)
        made.append(b)
        b.members[0].start()
        wait_until(lambda: b.store.get("leader") == "n0" and b.members[0].streams_from_somebody(), 60, "n0 leads")
        b.members[1].start()
        yield a, b
    finally:
        for c in made:
            c.stop()


def has(m, v):
    return (m.try_sql("SELECT v FROM t WHERE v = %d" % v) or []) == [(v,)]


def test_remote_primary_is_replaced_by_one_behind(sites):
    a, b = sites
    old, new = a.members
    wait_until(new.streams_from_somebody, 40, "the remote replica streams")
    wait_until(lambda: all(m.streams_from_somebody() for m in b.members), 60, "the standby cluster streams")
    new.kill_all()
    new.proc.wait(5)
    old.sql("INSERT INTO t VALUES (5)")
    wait_until(lambda: all(has(m, 5) for m in b.members), 20, "the standby cluster has the row")
    old.kill_all()
    old.proc.wait(5)
    new.start()
    wait_until(new.is_primary, 60, "the replica without the row is promoted")
    new.sql("INSERT INTO t VALUES (6)")
    wait_until(lambda: all(has(m, 6) and not has(m, 5) for m in b.members), 90,
               "the standby cluster is rewound and follows")
    assert not any(m.is_primary() for m in b.members)


def test_the_cause_of_not_streaming_comes_from_the_primary_among_several_hosts(sites):
    def status():
        return Ctl(b).run("status").stdout.decode()
    a, b = sites
    Ctl(a).ok("switchover", "--candidate", "n1", "--force")
    Ctl(b).ok("edit-config", "--force", "-s", "standby_cluster.primary_slot_name=mistyped")
    wait_until(lambda: 'replication slot "mistyped" does not exist' in status(), 90, status, every=1)


def test_the_advice_helps_when_the_remote_primary_has_removed_wal(sites):
    def status():
        return Ctl(b).run("status").stdout.decode()
    a, b = sites
    remote = a.members[0]
    wait_until(lambda: all(m.streams_from_somebody() for m in b.members), 60, "the standby cluster streams")
    Ctl(a).ok("edit-config", "--force", "-p", "wal_keep_size=16MB")
    wait_until(lambda: remote.sql("SHOW wal_keep_size") == [("16MB",)], 60, "the remote primary keeps little WAL")
    for m in b.members:
        m.kill_all()
        m.proc.wait(5)
    remote.sql("INSERT INTO t VALUES (7)")
    needed = remote.sql("SELECT pg_walfile_name(pg_current_wal_lsn())")[0][0]

    def removed():
        remote.sql("INSERT INTO t VALUES (8); SELECT pg_switch_wal(); CHECKPOINT")
        return remote.sql("SELECT min(name) FROM pg_ls_waldir()")[0][0] > needed
    wait_until(removed, 60, needed + " is removed", 0.5)
    for m in b.members:
        m.start()
    wait_until(lambda: "has already been removed" in (text := status()) and "pgregentctl reinit it --from-remote" in text, 90, status, every=1)
    assert "Success" in Ctl(b).ok("reinit", "it", "--from-remote", "--force")
    wait_until(lambda: all(has(m, 7) for m in b.members), 90, "both members have the row")


@pytest.mark.parametrize("at_once", [False, True])
def test_reinit_of_a_cluster_that_has_the_timeline_id_of_the_remote(sites, at_once):
    a, b = sites
    wait_until(lambda: all(m.streams_from_somebody() for m in b.members + a.members[1:]), 60, "all standbys stream")
    ctl, remote = Ctl(b), a.members[1]
    ctl.ok("promote-cluster", "--force")
    b.members[0].sql("INSERT INTO t VALUES (8)")
    b.members[0].sql("SELECT pg_switch_wal(); CHECKPOINT")
    wait_until(lambda: has(b.members[1], 8), 60, "both members are on timeline 2")
    a.members[0].sql("INSERT INTO t VALUES (9)")
    Ctl(a).ok("switchover", "--candidate", "n1", "--force")
    wait_until(remote.is_primary, 60, "the remote cluster has a timeline 2 of its own")
    done = ctl.run("demote-cluster", "--force", "--host", "127.0.0.1", "--port", str(remote.pg))
    assert done.returncode == 1 and b"standby_cluster was set, but no member has become the leader" in done.stderr
    wait_until(lambda: all("rule=X43" in m.proc.text() for m in b.members) and b.store.get("leader") is None, 90, "no member can lead", 0.5)
    if at_once:
        assert "Success" in ctl.ok("reinit", "it", "--from-remote", "--force")
    else:
        assert "Success" in ctl.ok("reinit", "it", "n1", "--force")
        wait_until(lambda: b.store.get("leader") == "n1" and has(b.members[1], 9) and "Standby Leader" in ctl.ok("list"), 90, "n1 leads", 0.5)
        assert "Success" in ctl.ok("reinit", "it", "n0", "--force")
    remote.sql("INSERT INTO t VALUES (10)")
    wait_until(lambda: all(has(m, 10) and not has(m, 8) for m in b.members), 90, "both members have the remote primary's data")


def test_every_member_has_lost_its_data(sites):
    a, b = sites
    wait_until(lambda: all(m.streams_from_somebody() for m in b.members), 60, "the standby cluster streams")
    for m in b.members:
        m.kill_all()
        m.proc.wait(5)
        shutil.rmtree(m.dir + "/data")
    for m in b.members:
        m.start()
    a.members[0].sql("INSERT INTO t VALUES (7)")
    wait_until(lambda: all(has(m, 7) for m in b.members) and b.store.get("leader"), 90, "the standby cluster has a leader and the row")
    assert any("from the remote primary" in m.proc.text() for m in b.members)
