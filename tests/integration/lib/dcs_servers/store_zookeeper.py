"""ZooKeeper: Debian's server, unpacked (tests/fetch/unpack-zookeeper.sh)."""
import glob
import os
import signal
import socket
import sys
import time

import pytest

from dcs_servers.stores import SCOPE, KeyStore
from basics.util import ROOT, Process, as_pg_user, free_port, freeze, give_to_pg_user, wait_until

DEBS = os.path.join(ROOT, "build/debs/zookeeper")
JARS = ("commons-cli commons-io jackson-annotations jackson-core jackson-databind metrics-core netty-buffer netty-common netty-handler "
        "netty-transport netty-transport-native-unix-common netty-transport-native-epoll netty-codec netty-resolver slf4j-api slf4j-simple "
        "snappy-java").split()


def available():
    if os.path.exists(DEBS + ".unavailable"):
        with open(DEBS + ".unavailable") as f:
            pytest.skip("zookeeper store IS NOT TESTED: " + f.read().strip())
    assert os.path.exists(DEBS + ".ready"), "make integration-debs unpacks ZooKeeper"


def java():
    own = glob.glob(DEBS + "/usr/lib/jvm/*/bin/java")
    return own[0] if own else "java"


def command(config, options):
    jars = sorted(glob.glob(DEBS + "/usr/share/java/zookeeper*-3*.jar")) + ["%s/usr/share/java/%s.jar" % (DEBS, j) for j in JARS]
    return [java(), "-Xmx64m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dzookeeper.forceSync=no", *options,
            "-cp", ":".join(j for j in jars if os.path.exists(j)), "org.apache.zookeeper.server.quorum.QuorumPeerMain", config]


def client(hosts):
    """Debian's Python client; it connects again by itself."""
    if DEBS + "/usr/lib/python3/dist-packages" not in sys.path:
        sys.path.append(DEBS + "/usr/lib/python3/dist-packages")
    from kazoo.client import KazooClient
    from kazoo.retry import KazooRetry
    return KazooClient(hosts=hosts, timeout=10, connection_retry=KazooRetry(max_tries=-1, delay=0.05, max_delay=0.2))


class Store(KeyStore):
    kind = "zookeeper"

    def __init__(self, base, number=None, peers=()):
        available()
        super().__init__(base)
        self.number, self.peers, self.asker = number, peers, None
        self.longest = 60000  # maxSessionTimeout
        self.quorum, self.election = free_port(), free_port()
        self.dir = "%s/zookeeper%s" % (base, number or "")

    def configure(self):
        """Small ticks: a session may be as short as two of them, and ends at the next one."""
        if os.path.exists(self.dir):
            return
        for d in (self.dir, self.dir + "/data"):
            os.mkdir(d)
            give_to_pg_user(d)
        with open(self.dir + "/zoo.cfg", "w") as f:
            f.write("tickTime=200\ninitLimit=50\nsyncLimit=15\ndataDir=%s/data\nadmin.enableServer=false\nminSessionTimeout=2000\n"
                    "maxSessionTimeout=%d\n4lw.commands.whitelist=srvr\nmaxClientCnxns=0\n" % (self.dir, self.longest))
            if self.number is None:
                f.write("clientPort=%d\nclientPortAddress=127.0.0.1\n" % self.client)
            for s in self.peers:
                f.write("server.%d=127.0.0.1:%d:%d:participant;127.0.0.1:%d\n" % (s.number, s.quorum, s.election, s.client))
        if self.number is not None:
            with open(self.dir + "/data/myid", "w") as f:
                f.write("%d\n" % self.number)

    def run(self):
        self.configure()
        self.proc = Process(command(self.dir + "/zoo.cfg", ["-Dorg.slf4j.simpleLogger.defaultLogLevel=error"]), self.dir + ".log", **as_pg_user())

    def mode(self):
        """leader, follower, standalone; None: it does not serve."""
        try:
            with socket.create_connection(("127.0.0.1", self.client), 1) as s:
                s.settimeout(1)
                s.sendall(b"srvr")
                text = s.makefile().read()
        except OSError:
            return None
        return next((line.split()[1] for line in text.splitlines() if line.startswith("Mode: ")), None)

    def start(self):
        self.run()
        wait_until(self.mode, 120, "ZooKeeper serves", every=0.1)  # on a busy machine Java takes long to start

    def away(self):
        """Java may take longer than that to start on a busy machine."""
        freeze(self.proc.pid)
        time.sleep(3)
        self.proc.signal(signal.SIGCONT)

    def stop(self):
        if self.asker is not None:
            self.asker.stop()
            self.asker.close()
            self.asker = None
        super().stop()

    def section_at(self, port):
        return {"hosts": ["127.0.0.1:%d" % port]}

    def ask(self):
        if self.asker is None:
            self.asker = client(self.url)
            self.asker.start_async().wait(5)
        return self.asker

    def value(self, path):
        from_store = self.ask()
        if not from_store.connected:
            return None
        try:
            return from_store.get_async(path).get(timeout=5)[0].decode(errors="replace")
        except Exception:  # no such node, or no answer
            return None

    def put(self, key, text):
        path = SCOPE + key
        wait_until(lambda: self.ask().connected, 10, "ZooKeeper is connected")
        if self.ask().exists(path):
            self.ask().set(path, text.encode())
        else:
            self.ask().create(path, text.encode(), makepath=True)

    def delete(self, key):
        wait_until(lambda: self.ask().connected, 10, "ZooKeeper is connected")
        self.ask().delete(SCOPE + key)
