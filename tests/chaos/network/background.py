"""How the commit probe and the busy database, which tests/integration/lib/failures has, reach a cluster."""
import time
from typing import Any, Callable

from basics import util
from failures.busy_database import Server
from failures.commit_probe import Connection, Keys, Target

from .clients import INSERT, PG_PORT, health_of
from .dcs import NoResponse
from .hosts import Host
from .judge import Commit
from .members import MODES, Cluster


class Probed(Target):
    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.hosts = cluster, {host.name: host for host in cluster.members}
        self.asked = 0  # the server of the DCS that has responded last

    def keys(self) -> Keys | None:
        dcs = self.cluster.dcs
        host = dcs.servers[self.asked % len(dcs.servers)]
        try:
            return Keys.of(dcs.read(host, "leader"), dcs.read(host, "sync"), MODES[self.cluster.setup.mode])
        except NoResponse:
            self.asked += 1
            return None

    def address(self, member: str) -> str | None:
        return self.hosts[member].address if self.hosts[member].unshare else None

    def login(self, member: str, superuser: bool) -> dict[str, Any]:
        return {"host": self.hosts[member].runtime, "port": PG_PORT, "user": "postgres", "dbname": "postgres",
                "options": "-c log_min_messages=fatal"}

    def health(self, member: str) -> dict[str, Any]:
        return health_of(self.hosts[member])

    def write(self, member: str, session: Connection) -> Callable[[], None]:
        """The value is judged like those of the writers."""
        clients = self.cluster.clients
        value, sent = next(clients.values), time.monotonic()
        timeline = int(session.rows("BEGIN; " + INSERT % value)[0][0], 16)
        return lambda: clients.commits.append(Commit(member, sent, time.monotonic(), value, timeline))

    def server(self, host: Host) -> Server:
        return Server(host.name, host.address, lambda: util.descendants(host.init) if host.unshare else (), self.login(host.name, True))

    def servers(self) -> list[Server]:
        return [self.server(host) for host in self.cluster.members if host.unshare]

    def leader(self) -> str:
        return self.cluster.clients.commits[-1].host
