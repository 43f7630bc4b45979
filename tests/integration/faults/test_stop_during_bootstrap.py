"""An agent is stopped or killed during its bootstrap. Its next start creates the cluster that it had begun."""
import base64
import contextlib
import json
import os
import pathlib
import signal
import threading
import types

import pytest

from basics.util import wait_until
from dcs_servers.gate import Gate
from failures.killrig import make

# A marker file that links to itself stands for any error of the disk.
UNREADABLE = "Too many levels of symbolic links"


@pytest.mark.etcd3
def test_stop_while_the_initialize_key_is_created(work):
    creates, may_answer = threading.Event(), threading.Event()

    def delay(path, body):
        if path.endswith("/txn") and base64.b64encode(b"/service/it/initialize") in body and not creates.is_set():
            creates.set()
            may_answer.wait(60)

    with contextlib.ExitStack() as stack:
        c = make(work, 1, ttl=60, retry_timeout=25)
        stack.callback(c.stop)
        gate = Gate(types.SimpleNamespace(port=c.store.client), delay)
        stack.callback(gate.stop)
        m = c.members[0]
        yml = pathlib.Path(m.yml)
        yml.write_text(yml.read_text().replace(json.dumps(c.store.section(m.name)), json.dumps(c.store.section_at(gate.port))))
        m.start()
        assert creates.wait(60)
        m.proc.signal(signal.SIGTERM)
        m.logged("shutdown requested")
        may_answer.set()
        assert m.proc.wait(60) == 0
        assert c.store.get("initialize") is None and m.count("job started name=initdb") == 0
        c.start()


@pytest.fixture
def copying(work):
    """A standby cluster whose first base backup has copied all files, among them the primary's patroni.dynamic.json."""
    with contextlib.ExitStack() as stack:
        def cluster(name, **dcs):
            os.mkdir(f"{work}/{name}")
            made = make(f"{work}/{name}", 1, **dcs)
            stack.callback(made.stop)
            return made

        primary = cluster("a")
        primary.start()
        wait_until(lambda: os.path.exists(primary.members[0].dir + "/data/patroni.dynamic.json"), 30, "the primary saves its configuration")
        standby = cluster("b", standby_cluster={"host": "127.0.0.1", "port": primary.members[0].pg})
        m = standby.members[0]
        m.shut("pg_basebackup.after")
        m.start()
        m.arrived("pg_basebackup.after", 60)
        assert "standby_cluster" not in json.loads(pathlib.Path(m.dir, "data/patroni.dynamic.json").read_text())
        yield standby


def becomes_a_standby_cluster(c):
    m = c.members[0]
    wait_until(lambda: c.store.get("initialize") and c.store.get("config"), 60, "the bootstrap ends")
    assert "standby_cluster" in json.loads(c.store.get("config"))
    wait_until(lambda: c.store.get("leader") == m.name and m.streams_from_somebody(), 60, "the standby leader streams")
    assert m.count("job started name=initdb") == 0


def test_stop_during_the_base_backup_of_a_standby_cluster(copying):
    m = copying.members[0]
    # The removal of the copy must outlast several HA cycles.
    for n in range(30000):
        pathlib.Path(m.dir, f"data/base/1/{100000 + n}").touch()
    m.proc.signal(signal.SIGTERM)
    assert m.proc.wait(60) == 0
    assert m.count("job cancelled name=pg_basebackup") == 1
    assert (copying.store.get("initialize"), m.mark()) == (None, None)
    m.open("pg_basebackup.after")
    m.start()
    becomes_a_standby_cluster(copying)


@pytest.mark.parametrize("what", ["worker", "node"])
def test_a_standby_cluster_does_not_take_the_configuration_in_its_unfinished_copy(copying, what):
    copying.members[0].hit(what, "pg_basebackup.after")
    becomes_a_standby_cluster(copying)


def test_the_finished_copy_of_a_standby_cluster_does_not_start_as_a_primary(copying):
    m = copying.members[0]
    m.node_off()
    # This is the agent's next step after the base backup, and no program runs between it and the start of PostgreSQL.
    pathlib.Path(m.dir, "data.unfinished").write_text("roles\n")
    m.open("pg_basebackup.after")
    m.start()
    becomes_a_standby_cluster(copying)


def test_the_configuration_in_a_copy_is_not_taken_while_the_marker_file_is_unreadable(copying):
    m = copying.members[0]
    m.node_off()
    marker = pathlib.Path(m.dir, "data.unfinished")
    kept = marker.rename(marker.with_suffix(".kept"))
    marker.symlink_to(marker)
    m.open("pg_basebackup.after")
    m.start()
    m.logged(UNREADABLE)
    kept.rename(marker)
    becomes_a_standby_cluster(copying)


def test_the_saved_configuration_is_taken_once_the_marker_file_is_readable(work):
    with contextlib.ExitStack() as stack:
        c = make(work, 1)
        stack.callback(c.stop)
        c.start()
        m = c.members[0]
        saved = pathlib.Path(m.dir, "data/patroni.dynamic.json")
        wait_until(lambda: saved.exists() and m.mark() is None, 30, "the bootstrap ends, and the primary saves its configuration")
        m.proc.signal(signal.SIGTERM)
        assert m.proc.wait(60) == 0
        saved.write_text(json.dumps({**json.loads(saved.read_text()), "maximum_lag_on_failover": 4711}))
        c.store.delete("config")
        marker = pathlib.Path(m.dir, "data.unfinished")
        marker.symlink_to(marker)
        m.start()
        m.logged(UNREADABLE)
        marker.unlink()
        wait_until(lambda: c.store.get("config"), 60, "the leader writes /config again")
        assert json.loads(c.store.get("config"))["maximum_lag_on_failover"] == 4711


def test_an_unfinished_copy_whose_marker_file_is_lost_stays_down(copying):
    m = copying.members[0]
    m.node_off()
    pathlib.Path(m.dir, "data.unfinished").unlink()
    m.open("pg_basebackup.after")
    m.start()
    wait_until(lambda: m.count("initialize key is empty: a bootstrap was interrupted") >= 3, 30, "three HA cycles wait")
    assert (m.postmaster(), copying.store.get("leader"), m.count("job started name=initdb")) == (None, None, 0)
