"""pgregentctl upgrade: the new program in the same process, PostgreSQL untouched; and the way back."""
import json
import os
import socket
import subprocess
import threading

import pytest

from basics import util
from members.cluster import Cluster
from basics.util import program, wait_until
from members.installed import HELPERS, Installed, hold_a_callback, upgrade_while


def helpers(m):
    """The names of all processes that it has started, PostgreSQL's left out."""
    found = [util.processes_with(name) for name in HELPERS[1:]]
    return [name for name, pids in zip(HELPERS[1:], found) for pid in pids if pid in util.descendants(m.proc.pid)]


@pytest.fixture
def one(work):
    c = Cluster(work, 1, member=Installed, ttl=20, loop_wait=2, retry_timeout=3)
    yield c
    c.stop()


def test_upgrade(one):
    one.start()
    m = one.members[0]
    postmaster, pid = m.postmaster(), m.proc.pid
    started = m.sql("SELECT pg_postmaster_start_time()")

    # A program that does not even start is refused, nothing changes.
    m.replace("/bin/true")
    r = m.upgrade()
    assert r.returncode == 1 and b"is refused" in r.stdout and b"failed the start check" in r.stdout, r.stdout
    # One that passes its check and then hangs is left again.
    m.replace(program("tests/integration/tools/hangsup"))
    r = m.upgrade()
    assert r.returncode == 1 and b"did not start" in r.stdout and b"(pid %d)" % pid in r.stdout, r.stdout
    # And a good one.
    since = len(m.proc.text())
    m.replace(program("pgregent"))
    r = m.upgrade()
    assert r.returncode == 0 and b"Success: n0 of cluster it runs pgregent " in r.stdout, r.stdout
    assert b"(pid %d)" % pid in r.stdout
    assert os.readlink("/proc/%d/exe" % pid) == os.path.realpath(m.bin + "/pgregent")
    # All of the node, as a package does it: one that was killed has left a socket, and is no failure.
    os.mkdir(m.run + "/gone.n9")
    with socket.socket(socket.AF_UNIX) as left:
        left.bind(m.run + "/gone.n9/api.sock")
    r = m.upgrade("--all")
    assert r.returncode == 0 and r.stdout.count(b"\n") == 1 and b"Success: n0 of cluster it runs" in r.stdout, r.stdout
    assert m.upgrade("--all", "it").returncode == 2
    # The same server, the same leader, and a lease that goes on.
    assert m.postmaster() == postmaster and m.sql("SELECT pg_postmaster_start_time()") == started
    assert one.store.get("leader") == "n0" and m.is_primary()
    wait_until(lambda: m.status("/primary")[0] == 200, 10, "n0 is primary by its lease")
    assert util.alive(postmaster)
    # Whoever served the program of before is relieved by now: it would take the end of this one for that of all enforcers.
    wait_until(lambda: sorted(helpers(m)) == sorted(HELPERS[1:]), 10, lambda: "one of each: %s" % helpers(m))
    # What it takes is no fault.
    for words in ("upgrade: executing", "connection to the supervisor was closed", "supervisor is gone", "worker of a previous supervisor"):
        assert all(" INFO: " in line for line in m.proc.text()[since:].splitlines() if words in line), words
    assert "INFO: deadman: supervisor is gone" in m.proc.text()[since:]


def test_upgrade_waits_for_a_job(one):
    one.start()
    m = one.members[0]
    release = hold_a_callback(m)
    r = m.upgrade()
    assert r.returncode == 1 and b"jobs run: their output and end would be lost (on_reload)" in r.stdout, r.stdout
    r = upgrade_while(m, release, "job ended name=upgrade check")
    assert r.returncode == 0 and b"Success" in r.stdout, r.stdout
    log = m.proc.text()
    assert log.index("job ended name=on_reload") < log.index("upgrade: executing")


@pytest.mark.parametrize("without_worker", [0, 3])
def test_the_old_api_ends_before_it_has_the_answer(work, without_worker):
    """It says that it ends. Whether the new program runs, that one tells."""
    os.mkdir(work + "/it.n0")
    answers = [(200, {"supervisor_started_ms": 1, "supervisor_pid": 7}), (503, "the API is shutting down"),
               (200, {"supervisor_started_ms": 2, "supervisor_pid": 7, "upgrade": "done", "name": "n0", "scope": "it"})]

    def serve(listener):
        for code, body in [(503, "the worker is restarting")] * without_worker + answers:
            with listener.accept()[0] as c:
                c.recv(65536)
                body = body if isinstance(body, str) else json.dumps(body)
                c.sendall(b"HTTP/1.1 %d x\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s" % (code, len(body), body.encode()))
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(work + "/it.n0/api.sock")
        listener.listen(8)
        threading.Thread(target=serve, args=(listener,), daemon=True).start()
        env = dict(os.environ, RUNTIME_DIRECTORY=work, HOME=work, XDG_RUNTIME_DIR=work)
        r = subprocess.run([program("pgregentctl"), "upgrade"], env=env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=60)
    assert r.returncode == 0 and b"Success: n0 of cluster it" in r.stdout, r.stdout


def test_without_an_agent(work):
    env = {k: v for k, v in os.environ.items() if not k.startswith("PATRONI")}
    env.update(RUNTIME_DIRECTORY=work, HOME=work, XDG_RUNTIME_DIR=work)
    r = subprocess.run([program("pgregentctl"), "upgrade", "nobody"], env=env, stdout=subprocess.PIPE,
                       stderr=subprocess.STDOUT, timeout=20)
    assert r.returncode == 1 and b"No agent of cluster nobody was found on this host" in r.stdout
