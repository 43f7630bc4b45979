"""The program etcd of the section raft: its environment and its version. A script before the real etcd reports a version of the test's
choice."""
import os
import shutil
import signal

import pytest

from dcs_servers import store_raft
from basics.util import wait_until

pytestmark = pytest.mark.etcd3  # a store of its own


class Witness:
    def __init__(self, work):
        self.work, self.node = work, None
        self.store = store_raft.Store(work)
        os.mkdir(work + "/bin")
        with open(work + "/bin/etcd", "w") as f:
            f.write('#!/bin/sh\n[ "$1" = --version ] && exec cat %s/version\nexec %s "$@"\n' % (work, shutil.which("etcd")))
        os.chmod(work + "/bin/etcd", 0o755)

    def install(self, version):
        with open(self.work + "/version.new", "w") as f:
            f.write("etcd Version: %s\n" % version)
        os.rename(f.name, self.work + "/version")

    def start(self):
        self.node = store_raft.Node(self.store.yml, self.work + "/witness.log", self.work + "/bin")

    def logs(self, text):
        wait_until(lambda: text in self.node.text(), 60, "the log has: " + text)

    def serves(self):
        wait_until(lambda: self.store.files.read("x")[0], 60, "etcd serves", every=0.2)


@pytest.fixture
def witness(work):
    w = Witness(work)
    yield w
    if w.node is not None:
        w.node.kill()


def test_environment_of_etcd(witness, monkeypatch):
    withheld = ["http_proxy", "HTTP_PROXY", "https_proxy", "HTTPS_PROXY", "ALL_PROXY", "ETCD_NAME"]
    for name in withheld:
        monkeypatch.setenv(name, "http://127.0.0.1:%d" % store_raft.ports())
    monkeypatch.setenv("ETCD_UNSUPPORTED_ARCH", "arm64")
    witness.install("3.5.26")
    witness.start()
    monkeypatch.undo()
    witness.serves()
    with open("/proc/%d/environ" % witness.node.etcd()) as f:
        names = {entry.split("=")[0] for entry in f.read().split("\0")}
    assert "ETCD_UNSUPPORTED_ARCH" in names and not names & set(withheld)


def test_version_is_read_before_each_start(witness):
    witness.install("3.5.26")
    witness.start()
    witness.serves()
    witness.install("3.5.27")
    os.kill(witness.node.etcd(), signal.SIGKILL)
    witness.logs("etcd 3.5.27 started")
    witness.logs("upgrade to 3.5.28 or later")


def test_unsafe_version_creates_no_cluster_and_keeps_one_running(witness):
    witness.install("3.5.5")
    witness.start()
    witness.logs("could not create the embedded etcd cluster: etcd 3.5.5")
    assert "started pid" not in witness.node.text()
    witness.install("3.5.28")
    witness.serves()
    assert "known bug" not in witness.node.text()
    witness.node.kill()
    witness.install("3.5.5")
    witness.start()
    witness.serves()
    for fixed in ("3.5.6", "3.5.13", "3.5.23"):
        witness.logs("starting it anyway, upgrade to %s or later" % fixed)
