"""The store that pgregent brings along. Store is one witness, and the members ask it without a vote of their own: so its faults are
faults of the store. Votes are members that are their store."""
import base64
import contextlib
import http.client
import json
import os
import signal
import ssl
import subprocess
import urllib.request

from dcs_servers.stores import SCOPE, KeyStore
from basics.util import Process, alive, as_pg_user, below_named, free_port, processes_with, program, wait_until

CLIENT = 100  # the port for clients above that of self_addr
JOIN = 200  # the same for pgregent join
PASSWORD = "a-password-of-tests"


def ports():
    """A port for self_addr, whose other ones are free as well."""
    return free_port(CLIENT, JOIN)


class Node(Process):
    """pgregent --witness. `path`: a directory where its etcd is looked for first."""

    def __init__(self, yml, log, path=None):
        env = dict(os.environ, PATH=path + ":" + os.environ["PATH"]) if path else None
        super().__init__([program("pgregent"), "--witness", yml], log, env=env, **as_pg_user())

    def etcd(self):
        return below_named(self.proc.pid, "etcd")

    def kill(self):
        below = self.etcd() if self.proc.poll() is None else None
        super().kill()
        if below:
            wait_until(lambda: not alive(below), 10, "etcd has ended with its parent")


class Witness(Node):
    """`pid` is that of its etcd: who stops or freezes the store means the process that answers."""

    def signal(self, signo):
        self.pid = self.etcd() or self.pid  # it may have been started again, and its old number be somebody else's
        super().signal(signo)


class Files:
    """What a client of the store needs, of one node."""

    def __init__(self, directory, port):
        self.dir = "%s/127.0.0.1_%d.etcd" % (directory, port)
        self.url = "https://127.0.0.1:%d" % (port + CLIENT)

    def ctl(self, *args):
        env = dict(os.environ, ETCDCTL_API="3")
        r = subprocess.run(["etcdctl", "--endpoints", self.url, "--cacert", self.dir + "/ca.crt", "--cert", self.dir + "/client.crt",
                            "--key", self.dir + "/client.key", *args], env=env, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, timeout=10)
        return r.stdout.decode(errors="replace") if r.returncode == 0 else None

    def ask(self, path, body, timeout=5):
        """The gateway's answer; None: there was none."""
        try:
            tls = ssl.create_default_context(cafile=self.dir + "/ca.crt")
            # Certificates that derive from raft.password are the same in all releases, so they lack the key IDs that Python 3.13 asks for.
            tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
            tls.load_cert_chain(self.dir + "/client.crt", self.dir + "/client.key")
            with urllib.request.urlopen(self.url + path, json.dumps(body).encode(), timeout=timeout, context=tls) as r:
                return json.loads(r.read())
        except (OSError, ValueError, http.client.HTTPException):
            return None

    def read(self, path, timeout=5):
        """An answer, and the text of this key; None: there is no such key."""
        answer = self.ask("/v3/kv/range", {"key": base64.b64encode(path.encode()).decode()}, timeout)
        kvs = (answer or {}).get("kvs")
        return answer is not None, base64.b64decode(kvs[0].get("value", "")).decode(errors="replace") if kvs else None

    def value(self, path):
        return self.read(path)[1]


class Store(KeyStore):
    kind = "raft"
    url_alone = False  # the password stands in the file

    def __init__(self, base):
        super().__init__(base)
        self.port = ports()
        self.client = self.port + CLIENT
        self.url = "127.0.0.1:%d" % self.client
        self.dir = base + "/raft"
        self.files = Files(self.dir, self.port)
        self.yml = base + "/witness.yml"
        with open(self.yml, "w") as f:
            json.dump({"scope": "it", "raft": {"self_addr": "127.0.0.1:%d" % self.port, "data_dir": self.dir, "password": PASSWORD}}, f)

    def start(self):
        self.proc = Witness(self.yml, self.base + "/witness.log")
        wait_until(lambda: self.ctl("endpoint", "health") is not None, 30, "the witness answers")
        self.proc.pid = self.proc.etcd()

    def section_at(self, port):
        return {"partner_addrs": ["127.0.0.1:%d" % (port - CLIENT)], "data_dir": self.dir, "password": PASSWORD}

    def dcs_url(self):
        return "raft://127.0.0.1:%d/service" % self.port

    def ctl(self, *args):
        return self.files.ctl(*args)

    def value(self, path):
        return self.files.value(path)

    def put(self, key, text):
        assert self.ctl("put", "--", SCOPE + key, text) is not None

    def delete(self, key):
        assert self.ctl("del", SCOPE + key) is not None


class Etcds:
    """The etcd of each node, as the one process that Store has: its faults are those of all of them. Their nodes start them again."""

    def __init__(self, store):
        self.store = store

    def signal(self, signo, name=None):
        """To all of them, or to that of one node."""
        for port in [p for n, p in self.store.votes.items() if name in (None, n)]:
            for pid in processes_with("--name=127.0.0.1:%d --data-dir=%s/" % (port, self.store.dir)):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signo)

    def kill(self, name=None):
        self.signal(signal.SIGKILL, name)


class Votes(Store):
    """Each of `names` has a vote. "witness" is a node without PostgreSQL, which runs here; the others are members of the cluster."""
    needs_all = True  # at its first start

    def __init__(self, base, names=("n0", "n1", "n2")):
        super().__init__(base)
        self.votes = {n: self.port if n == "witness" else ports() for n in names}
        self.nodes = {n: Files(self.dir, port) for n, port in self.votes.items()}
        self.proc = Etcds(self)
        self.witness = None

    def start(self):
        """The witness answers when the members are there, too."""
        if "witness" in self.votes and self.witness is None:
            with open(self.yml, "w") as f:
                json.dump({"scope": "it", "raft": self.section("witness")}, f)
            self.witness = Node(self.yml, self.base + "/witness.log")

    def stop(self):
        if self.witness is not None:
            self.witness.kill()

    def section(self, name):
        addrs = {n: "127.0.0.1:%d" % p for n, p in self.votes.items()}
        return {"self_addr": addrs[name], "partner_addrs": [a for n, a in addrs.items() if n != name], "data_dir": self.dir, "password": PASSWORD}

    def value(self, path):
        """Of whoever answers first."""
        for files in self.nodes.values():
            answered, text = files.read(path, 2)
            if answered:
                return text
        return None

    def ctl(self, *args):
        return next((text for text in (files.ctl(*args) for files in self.nodes.values()) if text is not None), None)
