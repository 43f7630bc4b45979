"""fast_failover in a cluster of pgregent init."""
import json

from basics.util import wait_until
from namespaces.machines import Machine, etcdctl


def is_etcd_leader(m: Machine) -> bool:
    status = etcdctl(m, "endpoint", "status")[0]["Status"]
    return status["header"]["member_id"] == status.get("leader")


def granted_ttl(m: Machine) -> int:
    """The length of the DCS lease that the leader key has, or 0 without a key."""
    keys = etcdctl(m, "get", "/service/main/leader").get("kvs")
    return etcdctl(m, "lease", "timetolive", f"{keys[0]['lease']:x}")["granted-ttl"] if keys else 0


def short_lease_of(m: Machine) -> dict:
    members = json.loads(m.run("pgregentctl", "status", "--format", "json").stdout or "{}").get("members", [])
    return next((row.get("fast_failover") for row in members if row["name"] == m.name), None) or {}


def wait_short_lease(leader: Machine, voters: int, bound: float = 150) -> None:
    def armed() -> bool:
        state = short_lease_of(leader)
        return state.get("active", False) and len(state["voters"]) == voters
    wait_until(armed, bound, lambda: leader.run("pgregentctl", "status").stdout, every=0.5)
