"""One short life of a cluster on every store: everything that a member says to it, and the store away. The long ones: make
integration-stores."""
import json
import os
import socket
import subprocess
import time

import pytest

from dcs_servers import stores
from failures.faults import Cluster, Writers, made, settled
from basics.util import as_pg_user, pg_bin, program, wait_until


@pytest.mark.parametrize("kind", stores.kinds())
def test_short_life(work, kind):
    # On a busy machine the embedded etcd and the API server of Kubernetes need several seconds for a restart and the TLS handshakes.
    timings = {"ttl": 16, "retry_timeout": 5} if kind in ("raft", "kubernetes") else {"ttl": 8}
    c = Cluster(work, n=2, store=stores.new(work, kind), synchronous_mode=True, **timings)

    def ctl(*args):
        r = subprocess.run([program("pgregentctl"), "-c", c.members[0].yml, *args], capture_output=True, text=True, timeout=60, **as_pg_user())
        assert r.returncode == 0, r.stdout + r.stderr
        return r.stdout
    try:
        made(c)
        n0, n1 = c.members
        assert c.store.get("initialize") == str(n0.sql("SELECT system_identifier FROM pg_control_system()")[0][0])
        wait_until(lambda: (c.store.json("sync") or {}).get("sync_standby") == "n1", 20, "n1 is synchronous")
        with Writers(c) as w:
            # A command through the store; the members hear of it by their watch.
            ctl("edit-config", "--force", "-s", "postgresql.parameters.work_mem=7MB")
            for m in c.members:
                wait_until(lambda: m.sql("SHOW work_mem") == [("7MB",)], 20, "work_mem on " + m.name)
            ctl("switchover", "--force", "--candidate", "n1")
            assert c.wait_leader(20, but=n0) is n1
            settled(c)
            wait_until(lambda: (c.store.json("sync") or {}).get("sync_standby") == "n0", 20, "n0 is synchronous")
            began = time.monotonic()
            c.store.away()
            outage = time.monotonic() - began
            assert settled(c) is n1
            w.wait_ack(n1)
            wait_until(lambda: (c.store.json("sync") or {}).get("sync_standby") == "n0", 20, "n0 is synchronous still")
            n1.kill_all()
            assert c.wait_leader(40, but=n1) is n0
            n1.start()
            assert settled(c) is n0
            w.wait_ack(n0)
        assert w.overlaps() == [] and w.missing_on(n0) == []
        # A store that is slow to start outlasts the lease. Only then may n1 have demoted itself and been promoted again.
        timeline = int(n0.sql("SELECT pg_walfile_name(pg_current_wal_lsn())")[0][0][:8], 16)
        assert timeline == 3 or outage > timings["ttl"] / 2 - 0.5, f"n1 was promoted again after {outage:.1f} s without the store"
        promoted = ["n1"] * (timeline - 2) + ["n0"]
        wait_until(lambda: [row[4] for row in c.store.json("history") or []] == promoted, 20, f"the history has the promotions {promoted}")
        wait_until(lambda: (c.store.json("sync") or {}).get("sync_standby") == "n1", 20, "n1 is synchronous again")
        rows = json.loads(ctl("list", "-f", "json"))
        assert {(r["Member"], r["Role"]) for r in rows} == {("n0", "Leader"), ("n1", "Sync Standby")}
    finally:
        c.stop()


@pytest.mark.parametrize("kind, good, bad, words", [
    ("consul", {"host": "HERE"}, {"scheme": "grpc"}, "consul.scheme"),
    ("etcd", {"host": "HERE"}, {"protocol": "grpc"}, "etcd.protocol"),
    ("etcd3", {"host": "HERE"}, {"protocol": "grpc"}, "etcd3.protocol"),
    ("exhibitor", {"hosts": ["127.0.0.1"], "port": "PORT"}, {"poll_interval": 0}, "exhibitor.poll_interval"),
    ("kubernetes", {"labels": {"a": "b"}}, {"role_label": "x" * 2000}, "kubernetes.role_label"),
    ("zookeeper", {"hosts": ["HERE"]}, {"auth_data": {"sasl": "u:p"}}, "zookeeper.auth_data.sasl")])
def test_validation_refuses_what_the_start_does(work, kind, good, bad, words):
    """And not what only this machine lacks: it has no account of Kubernetes."""
    def validated(section):
        port = anybody.getsockname()[1]
        text = json.dumps({"scope": "it", "name": "n0", kind: section, "restapi": {"listen": "127.0.0.1:8008", "connect_address": "10.0.0.1:8008"},
                           "postgresql": {"listen": "127.0.0.1:5432", "connect_address": "10.0.0.1:5432", "data_dir": work + "/data",
                                          "bin_dir": os.path.dirname(pg_bin("postgres")),
                                          "authentication": {"superuser": {"username": "s"}, "replication": {"username": "r"}}}})
        with open(work + "/n0.yml", "w") as f:
            f.write(text.replace("HERE", "127.0.0.1:%d" % port).replace('"PORT"', str(port)))
        r = subprocess.run([program("pgregent"), "--validate-config", "-i", f.name], capture_output=True, text=True, timeout=60,
                           env=dict(os.environ, KUBECONFIG=work + "/none"), **as_pg_user())
        return r.returncode, r.stderr
    with socket.create_server(("127.0.0.1", 0)) as anybody:
        assert validated(good) == (0, "")
        code, text = validated(dict(good, **bad))
        assert code == 1 and words in text, text
