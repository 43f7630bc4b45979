"""A running cluster changes from etcd's API v2 to v3 as docs/by-hand/migrate.md says, and its primary goes on."""
import re
import subprocess

from dcs_servers import store_etcd3, stores
from failures.faults import Cluster, Writers, made, pg_start, settled
from basics.util import as_pg_user, program, wait_until


def ctl(m, *args):
    r = subprocess.run([program("pgregentctl"), "-c", m.yml, *args], capture_output=True, text=True, timeout=60, **as_pg_user())
    assert r.returncode == 0, r.stdout + r.stderr
    return r.stdout


def test_from_etcd_to_etcd3(work):
    c = Cluster(work, n=2, store=stores.new(work, "etcd"), ttl=8)
    v3 = store_etcd3.Store(work)
    v3.client, v3.url = c.store.client, c.store.url  # the same server, seen by the other API
    old = c.store
    try:
        made(c)
        began = [pg_start(m) for m in c.members]
        ctl(c.members[0], "edit-config", "--force", "-s", "postgresql.parameters.work_mem=7MB")
        wait_until(lambda: c.members[1].sql("SHOW work_mem") == [("7MB",)], 20, "the configuration is everywhere")
        with Writers(c) as w:
            assert "is paused" in ctl(c.members[0], "pause", "--wait")
            c.store = v3
            for m in c.members:
                with open(m.yml) as f:
                    text = f.read()
                with open(m.yml, "w") as f:
                    f.write(re.sub("^etcd:", "etcd3:", text, flags=re.M))
                m.proc.signal(15)
                m.proc.wait(30)
                m.start()
                wait_until(lambda: v3.get("leader") == "n0" and (v3.json("members/" + m.name) or {}).get("state") == "running", 30,
                           m.name + " is in the new store")
            assert "is resumed" in ctl(c.members[0], "resume", "--wait")
            assert settled(c) is c.members[0]
            w.wait_ack(c.members[0])
            assert w.gap_of("n0") < 2
        assert [pg_start(m) for m in c.members] == began, "PostgreSQL was not touched"
        assert v3.get("initialize") == old.get("initialize") and v3.json("config")["postgresql"]["parameters"]["work_mem"] == "7MB"
        # And it is a cluster that fails over.
        c.members[0].kill_all()
        c.wait_leader(40, but=c.members[0])
    finally:
        c.stop()
