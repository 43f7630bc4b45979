"""How the commit probe and the busy database, which tests/integration/lib/failures has, reach the cluster of a life."""
import base64
import contextlib
import http.client
import json
import ssl
import threading
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from life import application
from life.application import DATABASE, DIRECT
from life.hosts import Host
from failures.busy_database import Server
from failures.commit_probe import Connection, Keys, Target
from namespaces.machines import PASSWORD, STATE

if TYPE_CHECKING:
    from life.cluster_site import Site

ETCD_PORT = 2322


def login_at(address: str, database: str, user: str) -> dict[str, Any]:
    return {"host": address, "port": DIRECT, "dbname": database, "user": user, "password": PASSWORD, "sslmode": "require"}


def server_of(host: Host) -> Server:
    return Server(host.name, host.address, host.processes, login_at(host.address, "postgres", "dba"))


class Dcs:
    """Reads the embedded etcd as etcdctl does. The connection stays open, because a handshake costs more than many reads."""

    def __init__(self) -> None:
        self.lock, self.attempts = threading.Lock(), 0
        self.host: Host | None = None

    def connect(self, host: Host) -> None:
        files = host.path_of(f"{STATE}/{host.address}_2222.etcd")
        tls = ssl.create_default_context(cafile=files + "/ca.crt")
        tls.load_cert_chain(files + "/client.crt", files + "/client.key")
        self.host, self.conn = host, http.client.HTTPSConnection(host.address, ETCD_PORT, timeout=1, context=tls)

    def read(self, site: "Site", *names: str) -> list[str | None] | None:
        """The values at one revision, from a majority. None: this server did not respond, and the next call asks another."""
        ranges = [{"request_range": {"key": base64.b64encode(f"/service/{site.name}/{name}".encode()).decode()}} for name in names]
        with self.lock:
            hosts = site.data_nodes()
            with contextlib.suppress(OSError, http.client.HTTPException, KeyError, ValueError):
                if hosts and self.host not in hosts:
                    self.connect(hosts[self.attempts % len(hosts)])
                if hosts:
                    self.conn.request("POST", "/v3/kv/txn", json.dumps({"success": ranges}))
                    found = [r["response_range"].get("kvs") for r in json.load(self.conn.getresponse())["responses"]]
                    return [kvs and base64.b64decode(kvs[0].get("value", "")).decode() for kvs in found]
            if self.host:
                self.conn.close()
            self.host, self.attempts = None, self.attempts + 1
            return None


class Cluster(Target):
    def __init__(self, site: "Site") -> None:
        self.site: Callable[[], "Site"] = lambda: site  # the primary site
        self.dcs = Dcs()

    def keys(self) -> Keys | None:
        values = self.dcs.read(self.site(), "leader", "sync", "config")
        return values and Keys.of(values[0], values[1], json.loads(values[2] or "{}"))

    def host(self, member: str) -> Host | None:
        return next((h for h in self.site().data_nodes() if h.name == member), None)

    def address(self, member: str) -> str | None:
        return (host := self.host(member)) and host.address

    def login(self, member: str, superuser: bool) -> dict[str, Any]:
        address = next(h.address for h in self.site().machines if h.name == member)
        return login_at(address, "postgres", "dba") if superuser else login_at(address, DATABASE, "app") | {"options": "-c lock_timeout=1s"}

    def health(self, member: str) -> dict[str, Any]:
        return host.health() if (host := self.host(member)) else {}

    def write(self, member: str, session: Connection) -> Callable[[], None]:
        """It is a transaction of the application like any other."""
        site = self.site()
        t = application.begin(session, DATABASE, site.ledger, ("hot",), site.variation.large_objects)
        session.rows(application.statements(t))
        return lambda: site.ledger.acknowledge(DATABASE, t.number, time.time())

    def servers(self) -> list[Server]:
        return [server_of(host) for host in self.site().data_nodes()]

    def leader(self) -> str | None:
        return (keys := self.keys()) and keys.leader
