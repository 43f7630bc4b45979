"""make demo as somebody sees it who has just cloned the tree: three members come up, what is printed works, and the end leaves nothing."""
import os
import random
import re
import signal
import socket
import subprocess

import pytest

from dcs_servers import store_consul
from dcs_servers import store_kubernetes
from dcs_servers import store_zookeeper
from basics.util import Process, alive, as_pg_user, pg_bin, processes_with, program, wait_until

DEMO = os.path.join(os.path.dirname(os.path.abspath(__file__)), "../../../conf/demo/demo.sh")


def free_row(count):
    """This many free ports in a row, out of the range of free_port()."""
    while True:
        first = random.randrange(6000, 9900)
        try:
            for port in range(first, first + count):
                with socket.socket() as s:
                    s.bind(("127.0.0.1", port))
            return first
        except OSError:
            continue


SERVERS = {"consul": store_consul.needs_consul, "zookeeper": store_zookeeper.available, "kubernetes": store_kubernetes.apiserver}


@pytest.mark.parametrize("store", ["", "etcd3", "etcd", *SERVERS])
def test_demo(work, store):
    if store in SERVERS:
        SERVERS[store]()
    first = free_row(15)
    env = dict(os.environ, STORE=store, DEMO_DIR=work + "/demo", DEMO_BIN=os.path.dirname(program("pgregent")), DEMO_ETCD_PORT=str(first),
               DEMO_REST_PORT=str(first + 3), DEMO_PG_PORT=str(first + 6), DEMO_POOLER_PORT=str(first + 9))
    demo = Process(["bash", DEMO], work + "/demo.log", env=env, cwd="/", **as_pg_user())
    pids = []
    try:
        wait_until(lambda: "Ctrl-C stops all." in demo.text() or demo.proc.poll() is not None, 120, "the demo is up")
        text = demo.text()
        tables = text.split("+ Cluster: demo (")[1:]
        # The list was shown while they came up, and the last one is complete.
        assert len(tables) > 1 and tables[-1].count("| streaming |") == 2 and tables[-1].count("| Leader  | running ") == 1
        assert re.search(r"^[1-9][0-9]* transactions, 0 errors", text, re.M) and "Successfully switched over" in text, text
        uri = re.search(r"psql '(postgresql://\S+)'", text).group(1)
        assert uri.count("127.0.0.1") == 3 and uri.endswith("target_session_attrs=read-write")
        r = subprocess.run([pg_bin("psql"), "-XAtqc", "SELECT pg_is_in_recovery()", uri], stdout=subprocess.PIPE, timeout=10)
        assert r.stdout == b"f\n"
        supervisors = dict(re.findall(r"(pgregent[012])=([0-9]+)", text))
        server = store.rstrip("3")
        servers = re.search(r"^Supervisors: .* %s: (.+)" % server, text, re.M).group(1).split() if store else []
        breaks = {int(pid) for pid in re.findall(r"kill -(?:9|STOP) ([0-9]+)", text)}
        pids = [int(pid) for pid in supervisors.values()] + [int(pid) for pid in servers]
        assert len(supervisors) == 3 and len(breaks) == 4 and all(map(alive, breaks | set(pids)))
        assert all(os.path.getsize("%s/demo/%s.log" % (work, n)) for n in ["pgregent0", "pgregent1", "pgregent2"] + [server] * bool(store))
        # A supervisor that is killed is started again, as an init system would.
        leader = re.search(r"\((pgregent[012]) leads", text).group(1)
        postmaster = int(re.search(r"kill -9 ([0-9]+) +its PostgreSQL", text).group(1))
        os.kill(int(supervisors[leader]), signal.SIGKILL)
        again = wait_until(lambda: re.search(r"and was started again \(pid ([0-9]+)\)", demo.text()), 20, "the supervisor is started again")
        pids.append(int(again.group(1)))
        listing = re.search(r"ctl='(.+)'", text).group(1).split() + ["list"]
        wait_until(lambda: b"| Leader  | running " in subprocess.run(listing, stdout=subprocess.PIPE, timeout=20).stdout, 20, "it leads")
        assert alive(postmaster)
        pids.append(postmaster)
        if store == "etcd3":
            # The list still shows the killed agent's key, while the new one may refuse requests until its worker runs.
            wait_until(lambda: subprocess.run([*listing[:-1], "pause", "--wait"], timeout=60).returncode == 0, 60, "the pause", every=0.5)
        # The terminal is closed while one supervisor is frozen, as the demo suggests, and a second signal follows.
        os.kill(next(int(pid) for name, pid in supervisors.items() if name != leader), signal.SIGSTOP)
        demo.signal(signal.SIGHUP)
        wait_until(lambda: "\nstopping\n" in demo.text(), 20, "the demo begins to stop")
    finally:
        demo.signal(signal.SIGTERM)
        try:
            code = demo.wait(80)
        finally:
            demo.kill()
    assert code == 0 and "stopped; logs: " in demo.text()
    assert [pid for pid in pids if alive(pid)] == []
    wait_until(lambda: not processes_with(work + "/demo/"), 5, lambda: "no process is left: %s" % processes_with(work + "/demo/"))


@pytest.mark.parametrize("store, words", [("exhibitor", "STORE=zookeeper"), ("redis", "raft, etcd3, etcd, consul, zookeeper or kubernetes")])
def test_a_store_that_it_does_not_have(store, words):
    r = subprocess.run(["bash", DEMO], env=dict(os.environ, STORE=store), capture_output=True, text=True, timeout=20)
    assert r.returncode == 1 and words in r.stderr
