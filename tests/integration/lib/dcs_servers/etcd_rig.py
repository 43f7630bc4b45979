"""Real etcd servers, and one DCS backend that a test drives against them."""
import json
import os
import signal
import subprocess
import urllib.request

import pytest
from basics import util
from dcs_servers.storetool import Tool


class Etcd:
    def __init__(self, work, name="e1", cluster=None, extra=(), scheme="http"):
        self.port, self.peer = util.free_port(), util.free_port()
        self.work, self.name, self.extra, self.scheme = work, name, list(extra), scheme
        self.url = f"{scheme}://127.0.0.1:{self.port}"
        self.peer_url = f"http://127.0.0.1:{self.peer}"
        self.p = None

    def start(self, cluster=None, wait=True):
        cluster = cluster or f"{self.name}={self.peer_url}"
        self.log = open(os.path.join(self.work, self.name + ".log"), "ab")
        self.p = subprocess.Popen(
            ["etcd", "--name", self.name, "--data-dir", os.path.join(self.work, self.name + ".d"),
             "--listen-client-urls", self.url, "--advertise-client-urls", self.url,
             "--listen-peer-urls", self.peer_url, "--initial-advertise-peer-urls", self.peer_url,
             "--initial-cluster", cluster, "--heartbeat-interval", "50", "--election-timeout", "300"] + self.extra,
            stdout=self.log, stderr=self.log)
        if wait:
            self.wait()
        return self

    def wait(self):
        def ready():
            assert self.p.poll() is None, "etcd ended"
            try:
                self.call("/kv/range", {"key": "AA=="})
                with urllib.request.urlopen(self.url + "/version", timeout=10) as r:
                    return json.load(r)["etcdcluster"] != "not_decided"
            except OSError:
                return False
        if self.scheme == "http":
            util.wait_until(ready, 30, "etcd answers")

    def call(self, path, body, token=None):
        req = urllib.request.Request(self.url + "/v3" + path, json.dumps(body).encode(),
                                     {"authorization": token} if token else {})
        with urllib.request.urlopen(req, timeout=10) as r:
            return json.load(r)

    def signal(self, sig):
        self.p.send_signal(sig)
        if sig == signal.SIGSTOP:  # all its threads: one that still ran would answer
            os.waitid(os.P_PID, self.p.pid, os.WSTOPPED | os.WNOWAIT)

    def stop(self):
        if self.p is not None and self.p.poll() is None:
            self.p.send_signal(signal.SIGCONT)
            self.p.kill()
            self.p.wait()
            self.log.close()


@pytest.fixture
def world(work):
    things = []
    yield things.append
    failed = None
    for t in reversed(things):
        try:
            t.close() if isinstance(t, Tool) else t.stop()
        except (AssertionError, subprocess.TimeoutExpired) as e:
            failed = e
    if failed:
        raise failed


@pytest.fixture
def etcd(work, world):
    e = Etcd(work)
    world(e)
    return e.start()


@pytest.fixture
def tool(work, world):
    def make(section, name="pg1", **kw):
        if isinstance(section, Etcd):
            section = {"host": f"127.0.0.1:{section.port}"}
        t = Tool(work, section, name, **kw)
        world(t)
        return t
    return make


@pytest.fixture
def three(work, world):
    nodes = [Etcd(work, f"e{i}") for i in range(3)]
    cluster = ",".join(f"{n.name}={n.peer_url}" for n in nodes)
    for n in nodes:
        world(n)
        n.start(cluster, wait=False)
    for n in nodes:
        n.wait()
    return nodes


def openssl(*args):
    subprocess.run(["openssl", *args], check=True, capture_output=True, timeout=180)
