"""A former leader that was absent while the DCS was restored must not discard its successor's commits."""
import os
import shutil
import subprocess

import pytest

from dcs_servers import stores
from failures.faults import settled, through_proxies, wait_until


@pytest.mark.etcd3
def test_a_restored_leader_key_promotes_nobody(make, work):
    c = make(store=through_proxies(stores.new(work)), ttl=12)
    n0, etcd, saved = c.leader(), c.store, work + "/snapshot"
    etcd.proxies[n0.name].cut("refuse")
    # It has the key of n0, and nothing that is older than what n0 has read.
    assert etcd.ctl("snapshot", "save", saved) is not None
    new = c.wait_leader(60, but=n0)
    new.sql("CREATE TABLE later AS SELECT 1")
    wait_until(lambda: all(m.try_sql("TABLE later") for m in c.members if m is not n0), 60, "the other replica has the commit")

    etcd.proc.kill()
    data, peer = work + "/etcd", "http://127.0.0.1:%d" % etcd.peer
    shutil.rmtree(data)
    subprocess.run(["etcdctl", "snapshot", "restore", saved, "--name", "e0", "--data-dir", data, "--initial-cluster", "e0=" + peer,
                    "--initial-advertise-peer-urls", peer], check=True, capture_output=True, timeout=30, env=dict(os.environ, ETCDCTL_API="3"))
    subprocess.run(["chown", "-R", "--reference", work, data], check=True)
    etcd.start()
    etcd.proxies[n0.name].heal()
    wait_until(lambda: n0.is_primary() or n0.try_sql("TABLE later"), 120, "n0 leads or follows")
    assert settled(c).sql("TABLE later") == [(1,)]
