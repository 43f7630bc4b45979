"""From each released commit to this tree, with everything that it stored: in place under load, and by an ordinary restart."""
import json
import os
import re
import shutil
import signal

import pytest

from basics import util
from members.cluster import Cluster
from failures.faults import Writers
from members.installed import hold_a_callback, upgrade_while
from members.released import Released, require_release
from basics.util import ROOT, alive, program, wait_until

with open(ROOT + "/tests/fetch/fetch.mk") as makefile:
    RELEASED = re.search(r"^RELEASED := (.*)", makefile.read(), re.M)[1].split()


@pytest.fixture(params=RELEASED)
def cluster(request, work):
    name = request.param
    require_release(name)

    class Old(Cluster):
        commit = name
    c = Old(work, 3, member=Released, ttl=10, loop_wait=1, retry_timeout=3, synchronous_mode=True)
    yield c
    c.stop()


def test_upgrade_in_place(cluster):
    """Member by member while clients write: no server ends, nobody else leads, no acknowledged row is missing."""
    c = cluster
    c.start()
    leader = c.leader()
    leader.sql("CREATE TABLE probe(v bigint, who text)")
    c.wait_followed(leader)
    wait_until(lambda: (c.store.json("sync") or {}).get("sync_standby"), 20, "a synchronous standby is there")
    servers = {m.name: m.postmaster() for m in c.members}
    stored = {k: c.store.json(k) for k in ("config", "history")}
    timeline = leader.sql("SELECT timeline_id FROM pg_control_checkpoint()")
    with Writers(c) as w:
        for m in c.others(leader) + [leader]:
            release = hold_a_callback(m)
            m.new_programs()
            # The first release refuses while a job runs, and pgregentctl asks again. Later releases wait for the job.
            r = upgrade_while(m, release, "upgrade: jobs run" if c.commit == "ef0ced8" else "job ended name=upgrade check")
            assert r.returncode == 0 and b"Success" in r.stdout, r.stdout
            assert os.readlink("/proc/%d/exe" % m.helper("worker")) == os.path.realpath(m.bin + "/pgregent-worker")
            w.wait_ack(leader)
        c.wait_followed(leader)
        assert {m.name: m.postmaster() for m in c.members} == servers
        assert c.leader() is leader and leader.sql("SELECT timeline_id FROM pg_control_checkpoint()") == timeline
        assert {k: c.store.json(k) for k in stored} == stored
        # The lease went on: nobody was without a primary for longer than one attempt of a client.
        assert w.gap_of(leader.name) < 2
        # The released command line speaks to the new agents.

        def roles():
            code, text = leader.old_ctl("list", "-f", "json")
            assert code == 0, text
            return {r["Role"]: r["Member"] for r in json.loads(text)}
        wait_until(lambda: "Sync Standby" in roles(), 20, "it shows the synchronous standby", every=0.5)
        assert roles()["Leader"] == leader.name
        sync = roles()["Sync Standby"]
        code, text = leader.old_ctl("switchover", "--leader", leader.name, "--candidate", sync, "--force")
        assert code == 0 and "Successfully switched over" in text, text
        new = c.wait_leader(20, but=leader)
        w.wait_ack(new)
    assert w.overlaps() == [] and w.missing_on(new) == []


@pytest.mark.parametrize("cluster", ["ef0ced8"], indirect=True)
def test_upgrade_to_a_store_of_its_own(cluster):
    """Its file names the store that the nodes bring along, which the released agent did not know: the new supervisor starts it. That it
    has to ask for that, however long, holds nothing up: it has the lease in its hands before."""
    m = cluster.members[0]
    m.start()
    wait_until(lambda: "the leader with the lock" in m.proc.text(), 40, "its bootstrap has ended")
    files = m.use_embedded_etcd()
    m.new_programs()
    shutil.copy(program("pgregent-store"), m.bin)
    os.mkdir(m.bin + "/real")
    os.rename(m.bin + "/pgregent-worker", m.bin + "/real/pgregent-worker")
    with open(m.bin + "/pgregent-worker", "w") as f:
        f.write("""#!/bin/sh
            [ "$1" != --launch ] || until [ -e %s/answer ]; do sleep 0.1; done
            exec %s/real/pgregent-worker "$@"\n""" % (m.dir, m.bin))
        os.fchmod(f.fileno(), 0o755)
    r = m.upgrade()
    assert r.returncode == 0 and b"Success" in r.stdout, r.stdout
    assert util.processes_with("pgregent-worker --launch " + m.yml), "nobody asks"
    open(m.dir + "/answer", "w").close()
    wait_until(lambda: files.value("/service/it/leader") == m.name and m.is_primary(), 60, "it leads in the new store")


@pytest.mark.parametrize("cluster", [name for name in RELEASED if name != "ef0ced8"], indirect=True)
def test_the_embedded_etcd_of_a_release(cluster):
    """Its data and certificates serve the new programs, after an upgrade in place and after a restart."""
    m = cluster.members[0]
    files = m.use_embedded_etcd()
    m.programs += ("pgregent-store",)
    m.start()
    identifier = wait_until(lambda: m.is_primary() and files.value("/service/it/initialize"), 60, "the cluster is bootstrapped")
    assert m.status("/config", "PATCH", {"note": "kept"})[0] == 200
    server = m.postmaster()
    m.new_programs()
    r = m.upgrade()
    assert r.returncode == 0 and b"Success" in r.stdout, r.stdout
    wait_until(lambda: "took over the running etcd pid=" in m.proc.text() and m.status("/primary")[0] == 200, 30, "the new programs lead")
    assert m.postmaster() == server
    m.proc.signal(signal.SIGTERM)
    assert m.proc.wait(60) == 0
    # Without this file the configuration can only come from the etcd.
    os.remove(m.dir + "/data/patroni.dynamic.json")
    m.start_installed()
    wait_until(lambda: files.value("/service/it/leader") == m.name and m.is_primary(), 60, "it leads again")
    assert files.value("/service/it/initialize") == identifier
    assert json.loads(files.value("/service/it/config"))["note"] == "kept"


def test_restart_with_the_new_programs(cluster):
    """Stopped as the released commit, started as this one: the same cluster, its configuration and its rows; also where the store has
    lost the configuration, so that it comes from the file in the data directory."""
    c = cluster
    c.start()
    leader = c.leader()
    leader.sql("CREATE TABLE probe(v bigint, who text); INSERT INTO probe VALUES (1, 'released')")
    code, text = leader.status("/config", "PATCH", {"maximum_lag_on_failover": 4242424, "postgresql": {"parameters": {"work_mem": "5MB"}}})
    assert code == 200, text
    wait_until(lambda: all(m.try_sql("SHOW work_mem") == [("5MB",)] for m in c.members), 20, "the setting is everywhere")
    wait_until(lambda: all("4242424" in open(m.dir + "/data/patroni.dynamic.json").read() for m in c.members), 20, "and in each file")
    c.wait_followed(leader)
    identifier = c.store.get("initialize")
    for m in c.others(leader) + [leader]:
        m.proc.signal(signal.SIGTERM)
        m.proc.wait(30)
        assert not alive(m.proc.pid)
    c.store.delete("config")
    for m in c.members:
        m.new_programs()
        m.start_installed()
    new = c.wait_leader(40)
    for m in c.others(new):
        wait_until(m.streams_from_somebody, 40, m.name + " streams")
    assert c.store.get("initialize") == identifier
    wait_until(lambda: (c.store.json("config") or {}).get("maximum_lag_on_failover") == 4242424, 20, "the configuration is back")
    assert new.sql("SELECT v, who FROM probe") == [(1, "released")] and new.sql("SHOW work_mem") == [("5MB",)]
