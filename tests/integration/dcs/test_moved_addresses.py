"""Members and DCS servers that come back under the same name at another address, as pods do. Run as root: the processes see a
resolv.conf of their own."""
import signal

import pytest

from dcs_servers import store_zookeeper
from dcs_servers.etcd_rig import Tool, world  # noqa: F401: fixture
from failures.faults import Cluster, Member, Proxy, kill, made, thawed
from namespaces.names import serving
from basics.util import free_port, freeze, wait_until

pytestmark = pytest.mark.root
DOMAIN = ".it.test"


@pytest.fixture
def names(work):
    with serving(work, DOMAIN[1:]) as server:
        server.ttl = 600  # within the TTL, too, the new address has to count
        yield server


def test_leader_race_asks_a_member_at_its_new_address(work, names):
    """n2 last saw n1 at another address, and lacks rows that n1 has."""
    c = Cluster(work, member=lambda c, name: Member(c, name, host=name + DOMAIN), ttl=12, retry_timeout=4)
    n0, n1, n2 = c.members
    stopped = []
    try:
        made(c)
        c.wait_listed(n2, lambda row: row["name"] == "n0" or row["state"] == "streaming")
        names.hosts["n1" + DOMAIN] = "127.0.0.9"
        code, text = n2.status("/switchover", "POST", {"leader": "n0", "candidate": "n1"}, 30)
        assert code == 412 and "n1" + DOMAIN in names.asked, text
        del names.hosts["n1" + DOMAIN]

        stopped = [n2.sql("SELECT pid FROM pg_stat_wal_receiver")[0][0]]
        freeze(stopped[0])
        sender = "FROM pg_stat_replication WHERE application_name = 'n2'"
        kill(n0.sql("SELECT pid " + sender)[0][0], signo=signal.SIGTERM)
        wait_until(lambda: not n0.sql("SELECT 1 " + sender), 20, "n2 receives no WAL")
        n0.sql("INSERT INTO probe SELECT generate_series(1, 100), 'n0'")
        wait_until(lambda: n1.try_sql("SELECT count(*) FROM probe") == [(100,)], 20, "n1 has the rows")
        before = len(n2.proc.text())
        n0.kill_all()
        thawed(stopped)

        new = c.wait_leader(60, but=n0)
        assert "Connection refused" not in "".join(x for x in n2.proc.text()[before:].splitlines() if "member n1 does not answer" in x)
        assert new is n1 and n1.sql("SELECT count(*) FROM probe") == [(100,)]
    finally:
        thawed(stopped)
        c.stop()


def test_rolling_restart_of_zookeeper_with_new_addresses(work, names, world):  # noqa: F811
    """Three names lead to one server by a proxy each. An address that a name has left is silent."""
    server, port = store_zookeeper.Store(work), free_port()
    world(server)
    server.start()
    hosts = ["zk%d%s" % (i, DOMAIN) for i in range(3)]
    proxies = [Proxy(server.client, "127.0.0.%d" % (2 + i), port) for i in range(6)]
    try:
        names.hosts = {host: proxy.host for host, proxy in zip(hosts, proxies)}
        a = Tool(work, {"hosts": ["%s:%d" % (host, port) for host in hosts]}, "pg1", kind="zookeeper", ttl=30000, retry=9000)
        world(a)
        won = a.op("acquire")
        assert won["outcome"] == "ok", won
        for i, host in enumerate(hosts):
            proxies[i].cut("mute")
            names.hosts[host] = proxies[3 + i].host
            kept = a.op("renew")
            assert kept["outcome"] == "ok" and kept["session"] == won["session"], kept
        names.mute = True
        assert a.op("renew")["outcome"] == "ok"
    finally:
        for proxy in proxies:
            proxy.close()
