"""An agent is stopped during its bootstrap, at a moment when no marker file shows that. Its next start creates the cluster."""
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


def test_stop_during_the_base_backup_of_a_standby_cluster(work):
    with contextlib.ExitStack() as stack:
        def cluster(name, **dcs):
            os.mkdir(f"{work}/{name}")
            made = make(f"{work}/{name}", 1, **dcs)
            stack.callback(made.stop)
            return made

        primary = cluster("a")
        primary.start()
        standby = cluster("b", standby_cluster={"host": "127.0.0.1", "port": primary.members[0].pg})
        m = standby.members[0]
        m.shut("pg_basebackup.after")
        m.start()
        m.arrived("pg_basebackup.after", 60)
        m.proc.signal(signal.SIGTERM)
        assert m.proc.wait(60) == 0
        assert standby.store.get("initialize") is None and m.mark() is None
        m.open("pg_basebackup.after")
        m.start()
        wait_until(lambda: standby.store.get("leader") == m.name and m.streams_from_somebody(), 60, "the standby leader streams")
