"""etcd by its v3 API."""
import base64
import http.client
import json
import os
import subprocess
import urllib.request

from dcs_servers.stores import SCOPE, KeyStore
from basics.util import Process, as_pg_user, free_port, wait_until


class Store(KeyStore):
    kind = "etcd3"
    more = []  # options of the server

    def __init__(self, base):
        super().__init__(base)
        self.peer = free_port()

    def start(self):
        c, p = "http://" + self.url, "http://127.0.0.1:%d" % self.peer
        self.proc = Process(["etcd", "--name", "e0", "--data-dir", self.base + "/etcd", "--logger", "zap",
                             "--listen-client-urls", c, "--advertise-client-urls", c, "--listen-peer-urls", p,
                             "--initial-advertise-peer-urls", p, "--initial-cluster", "e0=" + p, *self.more],
                            self.base + "/etcd.log", **as_pg_user())
        wait_until(lambda: self.ctl("endpoint", "health") is not None, 20, "etcd is healthy")

    def section_at(self, port):
        section = {"hosts": ["127.0.0.1:%d" % port]}
        return section if port == self.client else dict(section, use_proxies=True)

    def ctl(self, *args):
        env = dict(os.environ, ETCDCTL_API="3")
        r = subprocess.run(["etcdctl", "--endpoints", self.url, *args], env=env, stdout=subprocess.PIPE,
                           stderr=subprocess.DEVNULL, timeout=10)
        return r.stdout.decode(errors="replace") if r.returncode == 0 else None

    def value(self, path):
        """By the gateway: a program for each question would take a fifth of the machine."""
        body = json.dumps({"key": base64.b64encode(path.encode()).decode()}).encode()
        try:
            with urllib.request.urlopen("http://%s/v3/kv/range" % self.url, body, timeout=5) as r:
                kvs = json.loads(r.read()).get("kvs")
        except (OSError, ValueError, http.client.HTTPException):
            return None
        return base64.b64decode(kvs[0].get("value", "")).decode(errors="replace") if kvs else None

    def leader_ttl(self):
        kvs = json.loads(self.ctl("get", SCOPE + "leader", "-w", "json") or "{}").get("kvs")
        text = self.ctl("lease", "timetolive", "%x" % kvs[0]["lease"], "-w", "json") if kvs else None
        return json.loads(text)["granted-ttl"] if text else 0

    def put(self, key, text):
        assert self.ctl("put", "--", SCOPE + key, text) is not None

    def delete(self, key):
        assert self.ctl("del", SCOPE + key) is not None
