"""Consul: one server that is its own agent, and client agents of other nodes.
The program comes from an older Debian (tests/tests.mk): newer ones have none."""
import http.client
import json
import os
import signal
import urllib.error
import urllib.parse
import urllib.request

import pytest

from dcs_servers.stores import SCOPE, KeyStore
from basics.util import ROOT, Process, as_pg_user, free_port, give_to_pg_user, wait_until

DEBS = os.path.join(ROOT, "build/debs")
PROGRAM = os.environ.get("PGREGENT_CONSUL") or DEBS + "/consul/usr/bin/consul"


def needs_consul():
    if os.path.exists(DEBS + "/consul.unavailable"):
        pytest.skip("Consul IS NOT TESTED: there was no network to fetch it")
    assert os.path.exists(PROGRAM), PROGRAM + " is not there: make build/debs/consul.ready fetches it"


class Agent:
    """The client agent of a node of its own."""

    def __init__(self, store, name):
        self.store, self.name, self.client = store, name, free_port()
        self.conf = "%s/%s.json" % (store.dir, name)
        with open(self.conf, "w") as f:
            json.dump({"data_dir": "%s/%s" % (store.dir, name), "node_name": name, "bind_addr": "127.0.0.1", "client_addr": "127.0.0.1",
                       "disable_update_check": True, "retry_join": ["127.0.0.1:%d" % store.serf], "retry_interval": "1s",
                       "ports": {"http": self.client, "server": free_port(), "serf_lan": free_port(), "dns": -1, "grpc": -1}}, f)
        self.start()

    def known(self):
        got = self.store.json_of("GET", "/catalog/node/%s?consistent=1" % self.name)
        return bool(got and got["Node"])

    def start(self):
        self.proc = Process([PROGRAM, "agent", "-config-file=" + self.conf], "%s/%s.log" % (self.store.base, self.name), **as_pg_user())
        wait_until(self.known, 20, "Consul knows the node " + self.name)
        # An agent whose first synchronization comes while it leaves registers its node again, after the servers have removed it.
        wait_until(lambda: self.proc.text().rpartition("Starting Consul agent")[2].count("Synced node info"), 30, self.name + " has synchronized")

    def leave(self):
        """As SIGTERM does it, unless leave_on_terminate is off. Returns when the servers have forgotten the node."""
        self.proc.signal(signal.SIGTERM)
        wait_until(lambda: not self.known(), 15, "the node %s has left" % self.name)


class Store(KeyStore):
    kind = "consul"
    promise = 0.5
    token = None
    tls = None  # an ssl.SSLContext for a server with cert_file, which speaks nothing else

    def __init__(self, base, **settings):
        needs_consul()
        super().__init__(base)
        self.dir = base + "/consul"
        self.serf, self.agents = free_port(), []
        os.makedirs(self.dir, exist_ok=True)
        give_to_pg_user(self.dir)
        conf = {"server": True, "bootstrap": True, "data_dir": self.dir + "/data", "node_name": "c0", "bind_addr": "127.0.0.1",
                "client_addr": "127.0.0.1", "session_ttl_min": "1s", "disable_update_check": True, "log_level": "info",
                "performance": {"raft_multiplier": 1},
                "ports": {"http": self.client, "server": free_port(), "serf_lan": self.serf, "serf_wan": -1, "dns": -1, "grpc": -1}}
        if "cert_file" in settings:
            conf["ports"].update(http=-1, https=self.client)
        conf["ports"].update(settings.pop("ports", {}))
        conf.update(settings)
        self.node = conf["node_name"]
        with open(self.dir + "/consul.json", "w") as f:
            json.dump(conf, f)

    def start(self):
        self.proc = Process([PROGRAM, "agent", "-config-file=" + self.dir + "/consul.json"], self.base + "/consul.log", **as_pg_user())
        wait_until(lambda: self.ask("GET", "/status/leader")[1] not in (None, b'""'), 30, "Consul has a leader")
        # The server knows itself a moment later; before that it gives no session.
        wait_until(lambda: self.json_of("GET", "/catalog/node/%s?consistent=1" % self.node), 20, "Consul knows its node")

    def agent(self, name):
        self.agents.append(Agent(self, name))
        return self.agents[-1]

    def stop(self):
        for agent in self.agents:
            agent.proc.kill()
        super().stop()

    def ask(self, method, path, body=None):
        """Status and bytes; 0 and None: no answer."""
        req = urllib.request.Request("%s://%s/v1%s" % ("https" if self.tls else "http", self.url, path), method=method, data=body,
                                     headers={"X-Consul-Token": self.token} if self.token else {})
        try:
            with urllib.request.urlopen(req, timeout=5, context=self.tls) as r:
                return r.status, r.read()
        except urllib.error.HTTPError as e:
            return e.code, e.read()
        except (OSError, http.client.HTTPException):
            return 0, None

    def json_of(self, method, path, body=None):
        status, text = self.ask(method, path, None if body is None else json.dumps(body).encode())
        return json.loads(text) if status == 200 and text else None

    def section_at(self, port):
        return {"host": "127.0.0.1:%d" % port}

    def value(self, path):
        status, text = self.ask("GET", "/kv%s?raw=1&consistent=1" % urllib.parse.quote(path))
        return text.decode(errors="replace") if status == 200 else None

    def put(self, key, text):
        assert self.ask("PUT", "/kv" + SCOPE + urllib.parse.quote(key), text.encode()) == (200, b"true")

    def delete(self, key):
        assert self.ask("DELETE", "/kv" + SCOPE + urllib.parse.quote(key)) == (200, b"true")
