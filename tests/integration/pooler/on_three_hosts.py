"""The program of test_pooler_hosts.py. It runs as PID 1 in namespaces of its own. usage: on_three_hosts.py DIRECTORY STORY PGBOUNCER"""
import concurrent.futures
import io
import json
import os
import re
import signal
import sys
import time
import traceback
import urllib.request

import psycopg2
import psycopg2.extras

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path[:0] = [HERE + "/../lib", HERE + "/../../chaos"]
from features import poolers  # noqa: E402
from network import dcs, members  # noqa: E402
from network.clients import PG_PORT, REST_PORT  # noqa: E402
from network.hosts import Drop  # noqa: E402
from features.poolers import BOUND, Load  # noqa: E402
from basics.util import descendants, program, wait_until  # noqa: E402

PORT, READ_PORT = 6432, 6433
# The TCP timeouts end the connections of a lost machine after 65 s, so what happens sooner is the agents' work.
SOONER_S = 50
SYS_PIDFD_GETFD = 438
background = concurrent.futures.ThreadPoolExecutor(8)


class Cluster(members.Cluster):
    def __init__(self, setup, pgbouncer):
        self.pgbouncer = pgbouncer
        super().__init__(setup)

    def configuration(self, host):
        pooler = {"listen": "*:%d" % PORT, "read_listen": "*:%d" % READ_PORT, "program": self.pgbouncer, "drain_timeout": 20,
                  "authentication": {"password": "pooler-pass"}, "parameters": {"default_pool_size": 3}}
        return {**super().configuration(host), "pooler": pooler}

    def healthy(self):
        problem = self.wait_healthy(time.monotonic(), members.HEAL_S)
        assert not problem, problem
        for host in self.members:
            wait_until(lambda: pool_of(host).get("leads_to") == self.roles[0].name and not poolers.refusal((host.address, PORT)), BOUND, host.name)
        return self.roles


def pool_of(host, port="write"):
    status, report = dcs.request(host, REST_PORT, "/pgregent/member", timeout=5)
    return report["pooler"][port] if status == 200 else {}


def events_of(host, name):
    return [e["fields"] for e in dcs.request(host, REST_PORT, "/pgregent/events", timeout=BOUND)[1]["events"] if e["name"] == name]


def start_sleeping(host, port, server):
    """A statement that the server has received, so that nothing is left to retransmit."""
    statement = background.submit(poolers.ask, poolers.connect((host.address, port)), "SELECT pg_sleep(600)")
    wait_until(lambda: members.sql(server, "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'"), BOUND, "the statement runs")
    return statement


def load_on(*hosts):
    return Load([(host.address, PORT) for host in hosts], 3 * len(hosts), 0, 0.05)


def lose_a_replica_with_its_pooler(cluster):
    """The leader waits for the client of one transaction, and has an unacknowledged result for the other. Both sessions have lost their
    keepalives. The leader's read port has a statement on the lost machine."""
    leader, *replicas = cluster.healthy()
    lost = wait_until(lambda: next((h for h in replicas if h.name == pool_of(leader, "read").get("leads_to")), None), BOUND, "a replica serves reads")
    reading = start_sleeping(leader, READ_PORT, lost)
    idle, busy, survivor = (poolers.connect((host.address, PORT)) for host in (lost, lost, leader))
    poolers.ask(idle, "BEGIN; RESET ALL; SELECT pg_advisory_xact_lock(1)")
    poolers.ask(survivor, "BEGIN; SELECT pg_advisory_xact_lock(2)")
    background.submit(poolers.ask, busy, "BEGIN; RESET ALL; SELECT pg_advisory_xact_lock(2)")
    wait_until(lambda: members.sql(leader, "SELECT 1 FROM pg_locks WHERE locktype = 'advisory' AND NOT granted"), BOUND, "a waiting statement")
    lost.power_off()
    poolers.ask(survivor, "SELECT 1; COMMIT; SELECT 1")
    wait_until(lambda: reading.done() and not members.sql(leader, "SELECT 1 FROM pg_locks WHERE locktype = 'advisory'"), SOONER_S,
               lambda: f"the end of the lost pooler's locks, and of the statement {reading}")
    assert isinstance(reading.exception(), psycopg2.Error) and poolers.ask(survivor, "SELECT 1") == [(1,)]
    wait_until(lambda: {e["client"] for e in events_of(leader, "pooler_sessions_terminated")} == {lost.address}, BOUND, "the event")
    lost.power_on()


def faults(cluster):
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

    lose_a_replica_with_its_pooler(cluster)

    leader, standby, other = cluster.healthy()
    sent, idle = start_sleeping(other, PORT, leader), poolers.connect((other.address, PORT))
    with load_on(standby, other) as through_the_loss:
        leader.power_off()
        assert isinstance(sent.exception(SOONER_S), psycopg2.Error)
        wait_until(lambda: pool_of(other).get("leads_to") not in (None, leader.name), BOUND, "a new leader")
        through_the_loss.wait_more()
    # Only the statements that were sent to the lost node fail: one for each of the pools' connections at most.
    assert sum(through_the_loss.errors().values()) <= 2 * 3, through_the_loss.errors()
    assert poolers.ask(idle, "SELECT pg_is_in_recovery()") == [(False,)] and events_of(other, "pooler_connections_ended")
    leader.power_on()
    rows = [number for number, in members.sql(cluster.healthy()[0], "SELECT id FROM written")]
    acknowledged = {s.id for load in (planned, beside_the_cut, through_the_loss) for s in load.statements if not s.error}
    assert acknowledged <= set(rows) and len(rows) == len(set(rows))


def stop_agent(host):
    def supervisors():
        return [pid for pid in descendants(host.init) if os.path.realpath(f"/proc/{pid}/exe") == os.path.realpath(program("pgregent"))]
    os.kill(min(supervisors()), signal.SIGTERM)
    wait_until(lambda: not pool_of(host), BOUND, "the agent has stopped")


def healthy_work(cluster):
    """For a minute, one client's COPY waits for a lock, one does not read its result, and one is idle in a transaction. They use the
    printed string, and a pooler whose agent is stopped in maintenance mode."""
    leader, _, other = cluster.healthy()
    members.sql(leader, "CREATE TABLE loaded (id int PRIMARY KEY, filler text); GRANT ALL ON loaded TO app")
    printed = dcs.request(leader, REST_PORT, "/pgregent/member", timeout=BOUND)[1]["connection"]["strings"][0]["application"]
    holder, loader, reader = (psycopg2.connect(re.sub("USER@[^/]*", f"app@{other.address}:{PORT}", printed), password=poolers.PASSWORD, async_=n == 2)
                              for n in range(3))
    psycopg2.extras.wait_select(reader)
    assert dcs.request(leader, REST_PORT, "/config", {"pause": True}, "PATCH", BOUND)[0] == 200
    wait_until(lambda: dcs.request(other, REST_PORT, "/patroni", timeout=5)[1].get("pause"), BOUND, "maintenance mode")
    poolers.ask(holder, "INSERT INTO loaded VALUES (0)")
    rows = io.StringIO("".join(f"{n}\t{'x' * 1000}\n" for n in range(30000)))
    copy = background.submit(loader.cursor().copy_expert, "COPY loaded FROM STDIN", rows)
    result = reader.cursor()
    result.execute("SELECT repeat('x', 1000) FROM generate_series(1, 30000)")
    waits = "SELECT count(*) FROM pg_stat_activity WHERE usename = 'app' AND wait_event IN ('transactionid', 'ClientWrite')"
    began = time.monotonic()
    wait_until(lambda: members.sql(leader, waits) == [(2,)], BOUND, "both statements wait")
    stop_agent(other)
    assert not concurrent.futures.wait([copy], began + 60 - time.monotonic()).done, copy.exception()
    holder.rollback()
    psycopg2.extras.wait_select(reader)
    copy.result(BOUND)
    assert result.rowcount == 30000 and poolers.ask(loader, "SELECT count(*) FROM loaded") == [(30000,)]


def old_kernel(cluster):
    """Without pidfd_getfd(), as in most containers, only a restart of PgBouncer ends its connections."""
    other = cluster.healthy()[2]
    other.power_off()
    other.services["pgregent"][:0] = [program("tests/integration/tools/oldkernel"), str(SYS_PIDFD_GETFD)]
    other.power_on()
    leader = cluster.healthy()[0]
    sent = start_sleeping(other, PORT, leader)
    leader.power_off()
    assert isinstance(sent.exception(SOONER_S), psycopg2.Error)
    wait_until(lambda: not poolers.refusal((other.address, PORT)), BOUND, "the pooler serves again")
    assert ["pidfd_getfd" in e["reason"] for e in events_of(other, "pooler_exited")] == [True]


def main(directory, story, pgbouncer):
    cluster = Cluster(members.Setup("etcd3", "strict", False, 12, 0, [], 0, 0, logs=directory), pgbouncer)
    members.sql(cluster.roles[0], "CREATE ROLE app LOGIN PASSWORD '%s'" % poolers.PASSWORD)
    members.sql(cluster.roles[0], "CREATE TABLE written (id bigint); GRANT ALL ON written TO app")
    {"faults": faults, "healthy_work": healthy_work, "old_kernel": old_kernel}[story](cluster)


if __name__ == "__main__":
    # A statement that was sent to a lost machine would keep its thread, and so this process, alive.
    try:
        main(*sys.argv[1:])
    except BaseException:
        traceback.print_exc()
        os._exit(1)
    os._exit(0)
