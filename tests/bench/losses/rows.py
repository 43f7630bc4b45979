"""What make bench-node-loss can measure. Each row gets a cluster of its own."""
from dataclasses import dataclass, replace


@dataclass(frozen=True)
class Row:
    title: str
    fault: str  # a function of faults.py
    patroni: bool = False
    vip: bool = False
    pooler: bool = False
    proxy: bool = False
    quiet: bool = False  # fast_failover has tuned itself down before each fault
    etcd_leader: bool = False  # the lost machine is made the leader of etcd
    aim_s: tuple[float, float] | None = None  # for the median and the worst time without writes
    failovers_max: int = 0  # false ones, in one run
    runs: int = 30
    fast_failover: str | None = None  # None, here and below: the default of init
    ttl: int | None = None
    timeout_s: int | None = None
    driver: str | None = None  # None: all
    rest_s: int | None = None


NEW_S, QUIET_S = (4, 6), (2.2, 3.5)
PROXY_S = 1
VIP = Row("", "lose_leader", vip=True)
POOLER = replace(VIP, pooler=True)
PROXY = Row("", "lose_leader", proxy=True)
PATRONI = replace(PROXY, patroni=True)


def with_proxy(aim_s: tuple[float, float]) -> tuple[float, float]:
    return aim_s[0] + PROXY_S, aim_s[1] + PROXY_S


TABLE = {
    "vip": replace(VIP, title="a new cluster, virtual IP", aim_s=NEW_S),
    "pooler": replace(POOLER, title="a new cluster, virtual IP and pooler", aim_s=NEW_S),
    "proxy": replace(PROXY, title="a new cluster, HAProxy", aim_s=with_proxy(NEW_S)),
    "quiet-vip": replace(VIP, title="after the quiet time, virtual IP", quiet=True, aim_s=QUIET_S),
    "quiet-pooler": replace(POOLER, title="after the quiet time, virtual IP and pooler", quiet=True, aim_s=QUIET_S),
    "quiet-holder": replace(POOLER, title="the same, a replica with the address is lost", fault="lose_holder", quiet=True, aim_s=QUIET_S),
    "patroni": replace(PATRONI, title="Patroni, HAProxy"),
    "switchover": replace(POOLER, title="a switchover, virtual IP and pooler", fault="switch_over", runs=15),
    "patroni-switchover": replace(PATRONI, title="a switchover, Patroni", fault="switch_over", runs=15),
    "crash": replace(POOLER, title="a killed postmaster, virtual IP and pooler", fault="kill_postmaster", runs=15),
    "patroni-crash": replace(PATRONI, title="a killed postmaster, Patroni", fault="kill_postmaster", runs=15),
}
ON_REQUEST = {
    "quiet-proxy": replace(PROXY, title="after the quiet time, HAProxy", quiet=True, aim_s=with_proxy(QUIET_S)),
    "quiet-etcd": replace(POOLER, title="after the quiet time, the leader also leads etcd", quiet=True, etcd_leader=True),
    "hosts": Row("a new cluster, all nodes in the string", "lose_leader", runs=2),
    "pause": replace(POOLER, title="a new cluster, the leader pauses for 2 s", fault="pause_leader", runs=10),
    "stalls": replace(POOLER, title="after the quiet time, a series of stalls of 1 to 5 s", fault="stall_repeatedly", quiet=True,
                      failovers_max=1, runs=3),
}
ROWS = TABLE | ON_REQUEST
