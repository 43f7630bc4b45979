"""A cluster that pgregent init and join have made."""
import contextlib
import re
import time

from basics.util import wait_until
from features import stall_history
from features.drivers import default_timeout_s, printed_strings
from features.haproxy import PROXY_HOST, running_haproxy
from features.one_address import VIP, install_authorities, printed_string
from features.short_lease import short_lease_of, wait_short_lease
from namespaces.machines import CONFIG, STATE, Machine, wait_cluster

from .application import Access
from .cluster import BOUND_S, Cluster


class InitCluster(Cluster):
    def create(self) -> None:
        row, began = self.row, time.monotonic()
        for m in self.machines:
            install_authorities(m)
            self.addresses.watch(m)
        token = self.machines[0].init_cluster(*["--vip", VIP] * row.vip, *["--pooler"] * row.pooler,
                                              *["--fast-failover", row.fast_failover] * bool(row.fast_failover))
        for m in self.machines[1:]:
            m.join(token)
        leader = wait_cluster(self.machines, "Quorum Standby", BOUND_S)
        self.notes.append(f"from init to a leader with two quorum standbys: {time.monotonic() - began:.1f} s")
        if row.ttl:
            leader.ok("pgregentctl", "edit-config", "--force", "--set", f"ttl={row.ttl}")

    def access(self, stack: contextlib.ExitStack, work: str) -> Access:
        row, m = self.row, self.machines[0]
        if row.proxy:
            stack.enter_context(running_haproxy(m, work))
        strings = printed_strings(m, row.timeout_s, proxy=PROXY_HOST if row.proxy else None)
        timeout_s = row.timeout_s or default_timeout_s(m)
        poolers = {}
        if row.pooler and not row.vip:
            string = printed_string(m, "--timeout", str(timeout_s))
            poolers = {other: re.sub("@[^/]*", f"@{other.address}:6432", string) for other in self.machines}
        return Access(strings, m.disk + STATE, timeout_s, poolers)

    def start_agent(self, m: Machine) -> None:
        m.start("pgregent", CONFIG)

    def etcdctl(self, m: Machine, *words: str) -> str:
        files = f"{STATE}/{m.address}_2222.etcd"
        return m.run("etcdctl", "--endpoints", f"https://{m.address}:2322", "--cacert", files + "/ca.crt", "--cert", files + "/client.crt",
                     "--key", files + "/client.key", "--dial-timeout", "1s", "-w", "json", *words).stdout

    def request_switchover(self, leader: Machine, successor: Machine) -> str:
        done = leader.run("pgregentctl", "switchover", "--candidate", successor.name, "--force")
        return done.stdout + done.stderr

    def wait_whole(self) -> Machine:
        super().wait_whole()
        return wait_cluster(self.machines, "Quorum Standby", BOUND_S)

    def arm(self, leader: Machine) -> int | None:
        """Earlier faults may have moved the value of auto, and each fault must find the one that its row names."""
        history = stall_history.QUIET if self.row.quiet else stall_history.NEW

        def has_value() -> bool:
            state = short_lease_of(leader)
            if state.get("auto") and state["lease_ms"] != history.lease_ms:
                self.etcdctl(leader, "put", "/service/main/" + stall_history.KEY, history.text())
                self.histories_written += 1
                return False
            return bool(state)
        if self.row.fast_failover in ("off", "observe"):
            return None
        wait_until(has_value, BOUND_S, lambda: f"the value of a {history.name} cluster: {short_lease_of(leader)}", every=0.5)
        wait_short_lease(leader, 2, BOUND_S)
        return short_lease_of(leader)["lease_ms"]
