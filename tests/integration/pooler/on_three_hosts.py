"""The program of test_pooler_hosts.py. It runs as PID 1 in namespaces of its own. usage: on_three_hosts.py DIRECTORY"""
import contextlib
import json
import os
import sys
import threading
import time
import urllib.request

import psycopg2

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path[:0] = [HERE + "/../lib", HERE + "/../../chaos"]
from features import poolers  # noqa: E402
from network import dcs, members  # noqa: E402
from network.clients import PG_PORT, REST_PORT  # noqa: E402
from network.hosts import Drop  # noqa: E402
from features.poolers import BOUND, Load  # noqa: E402
from basics.util import wait_until  # noqa: E402

PORT = 6432


class Cluster(members.Cluster):
    def configuration(self, host):
        return {**super().configuration(host), "pooler": {"listen": "*:%d" % PORT, "drain_timeout": 20, "authentication": {"password": "pooler-pass"},
                                                          "parameters": {"default_pool_size": 3}}}

    def healthy(self):
        problem = self.wait_healthy(time.monotonic(), members.HEAL_S)
        assert not problem, problem
        for host in self.members:
            wait_until(lambda: pool_of(host).get("leads_to") == self.roles[0].name and not poolers.refusal((host.address, PORT)), BOUND, host.name)
        return self.roles


def pool_of(host):
    status, report = dcs.request(host, REST_PORT, "/pgregent/member", timeout=5)
    return report["pooler"]["write"] if status == 200 else {}


def load_on(*hosts):
    return Load([(host.address, PORT) for host in hosts], 3 * len(hosts), 0, 0.05)


def lose_a_pooler_in_a_transaction(cluster):
    """The server waits for the client of one transaction, and has an unacknowledged result for the other."""
    leader, _, other = cluster.healthy()
    idle, busy, survivor = (poolers.connect((host.address, PORT)) for host in (other, other, leader))
    poolers.ask(idle, "BEGIN; SELECT pg_advisory_xact_lock(1)")
    poolers.ask(survivor, "BEGIN; SELECT pg_advisory_xact_lock(2)")
    threading.Thread(target=ask_in_vain, args=(busy, "BEGIN; SELECT pg_advisory_xact_lock(2)"), daemon=True).start()
    wait_until(lambda: members.sql(leader, "SELECT 1 FROM pg_locks WHERE locktype = 'advisory' AND NOT granted"), BOUND, "a waiting statement")
    other.power_off()
    poolers.ask(survivor, "SELECT 1; COMMIT; SELECT 1")
    wait_until(lambda: not members.sql(leader, "SELECT 1 FROM pg_locks WHERE locktype = 'advisory'"), BOUND, "the end of the lost pooler's locks")
    other.power_on()


def ask_in_vain(connection, statement):
    with contextlib.suppress(psycopg2.Error):
        poolers.ask(connection, statement)


def main(directory):
    cluster = Cluster(members.Setup("etcd3", "strict", False, 12, 0, [], 0, 0, logs=directory))
    members.sql(cluster.roles[0], "CREATE ROLE app LOGIN PASSWORD '%s'" % poolers.PASSWORD)
    members.sql(cluster.roles[0], "CREATE TABLE written (id bigint); GRANT ALL ON written TO app")
    leader, standby, other = cluster.healthy()
    with load_on(*cluster.members) as planned:
        body = json.dumps({"leader": leader.name, "candidate": standby.name}).encode()
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        direct.open("http://%s:%d/switchover" % (leader.address, REST_PORT), body, BOUND).close()
        planned.wait_more()
    assert not planned.errors(), planned.errors()

    # A node that cannot reach the leader makes its own clients wait, and no others.
    leader, standby, other = cluster.healthy()
    idle = poolers.connect((other.address, PORT))
    with load_on(leader, standby) as beside_the_cut:
        cluster.switch.drop([Drop(other, leader, (PG_PORT,)), Drop(leader, other, (PG_PORT,))])
        wait_until(lambda: pool_of(other).get("state") == "paused", BOUND, "the pooler that is cut off pauses")
        beside_the_cut.wait_more()
        cluster.switch.drop([])
        assert poolers.ask(idle, "SELECT host(inet_server_addr())") == [(leader.address,)]
    assert not beside_the_cut.errors(), beside_the_cut.errors()

    lose_a_pooler_in_a_transaction(cluster)

    leader, standby, other = cluster.healthy()
    with load_on(standby, other) as through_the_loss:
        leader.power_off()
        wait_until(lambda: pool_of(other).get("leads_to") not in (None, leader.name), BOUND, "a new leader")
        through_the_loss.wait_more()
    # Only the statements that were sent to the lost node fail: one for each of the pools' connections at most.
    assert sum(through_the_loss.errors().values()) <= 2 * 3, through_the_loss.errors()
    leader.power_on()
    rows = [number for number, in members.sql(cluster.healthy()[0], "SELECT id FROM written")]
    acknowledged = {s.id for load in (planned, beside_the_cut, through_the_loss) for s in load.statements if not s.error}
    assert acknowledged <= set(rows) and len(rows) == len(set(rows))


if __name__ == "__main__":
    main(sys.argv[1])
