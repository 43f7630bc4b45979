"""When the virtual IP moves, the new holder makes the clients of the previous one notice that at once.
The clients here send no keepalives and retransmit only after two minutes, so nothing else ends their wait."""
import contextlib
import json
import os
import resource
import select
import socket
import subprocess
import threading
from base64 import b64decode

import psycopg2
import pytest

from basics.util import BUILD, wait_until
from features.one_address import VIP, break_pooler, holders, install_authorities, kill_program, switch_over, wait_holder, wait_other_holder
from members.released import BUILT, install, require_release
from namespaces.machines import PASSWORD, STATE, create_application, etcdctl, machines_on_bridge, wait_cluster
from namespaces.own_network import ip

pytestmark = pytest.mark.root
VIP6, CLIENT = "fd00:78::100", "10.78.0.254"
BOUND = 120
WOKEN_S = 20  # after the move
RELEASE = "0e334254"
# Only these packets have the sequence number 0 and no reset.
WAKING = "tcp sequence 0 tcp flags & rst == 0"
STATEFUL = "ct state invalid drop"


@pytest.fixture
def machines(work):
    with machines_on_bridge(work, 3) as all_three:
        ip("address", "add", "fd00:78::254/64", "dev", "switch", "nodad")
        for address in (VIP, VIP6):
            ip("route", "add", address, "dev", "switch", "rto_min", "120s")
        for m in all_three:
            install_authorities(m)
            m.ok("ip", "address", "add", f"fd00:78::{m.number}/64", "dev", "eth0", "nodad")
        yield all_three


def start_cluster(machines, address, *options):
    token = machines[0].init_cluster("--vip", address, *options)
    wait_cluster(machines[:1], bound=BOUND)
    machines[0].ok("pgregentctl", "edit-config", "--force", "--set", "ttl=15", "--set", "loop_wait=5", "--set", "retry_timeout=5")
    for m in machines[1:]:
        m.join(token)
    create_application(wait_cluster(machines, "Quorum Standby" if len(machines) > 2 else "Replica", bound=2 * BOUND))
    wait_holder(machines, machines[0], address, BOUND)


def chain(hook, *rules):
    return f"add table inet test; add chain inet test {hook} {{ type filter hook {hook} priority 0; }}; " + \
        "".join(f"add rule inet test {hook} {rule}; " for rule in rules)


def nft_at_client(*words):
    return subprocess.run(["nft", *words], capture_output=True, text=True, check=True, timeout=BOUND).stdout


def known_connections(m):
    done = m.run("curl", "-sk", f"https://{m.address}:8008/pgregent/member")
    return (json.loads(done.stdout or "{}").get("vip") or {}).get("connections")


def wait_known(machines, count):
    wait_until(lambda: all(known_connections(m) == count for m in machines), BOUND, lambda: [known_connections(m) for m in machines], every=0.3)


class Session:
    def __init__(self, address, port):
        self.conn = psycopg2.connect(host=address, port=port, user="app", password=PASSWORD, dbname="postgres", keepalives=0, connect_timeout=BOUND)
        self.conn.autocommit = True
        self.socket = socket.socket(fileno=os.dup(self.conn.fileno()))
        self.thread, self.error = None, None

    def begin(self, query):
        def run():
            try:
                self.conn.cursor().execute(query)
            except psycopg2.Error as e:
                self.error = e
        self.thread = threading.Thread(target=run, daemon=True)
        self.thread.start()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        with self.socket, contextlib.suppress(OSError):
            self.socket.shutdown(socket.SHUT_RDWR)
        if self.thread:
            self.thread.join(BOUND)
        self.conn.close()


def lose_holder(machines, address, ports):
    """Each port has a client that waits for a result, and one that sends after the loss."""
    with contextlib.ExitStack() as stack:
        waiting, sending = ([stack.enter_context(Session(address, port)) for port in ports] for _ in range(2))
        for s in waiting:
            s.begin("SELECT pg_sleep(600)")
        sleepers = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'"
        wait_until(lambda: sum(int(m.sql(sleepers)) for m in machines) == len(ports), BOUND, "the statements run", every=0.3)
        wait_known(machines, 2 * len(ports))
        assert [s.error for s in waiting] == [None] * len(ports)
        machines[0].power_off()
        for s in sending:
            s.begin("SELECT 1")
        holder = wait_other_holder(machines, machines[0], address)
        wait_until(lambda: all(s.error for s in waiting + sending), WOKEN_S, lambda: [s.error for s in waiting + sending])
    assert "waking the clients of the virtual IP's previous holder" in holder.logged()
    assert "vip-clients" not in holder.logged(), "each request is logged"


@pytest.mark.parametrize("address, rule", [(VIP, f"{WAKING} tcp flags & syn != 0 drop"), (VIP6, f"{WAKING} numgen inc mod 1000 < 4 drop")],
                         ids=["ipv4_with_the_ack_alone", "ipv6_after_lost_packets"])
def test_the_clients_of_a_lost_leader_are_woken(machines, address, rule):
    nft_at_client(chain("input", rule))
    start_cluster(machines, address)
    lose_holder(machines, address, [5432])


@pytest.mark.parametrize("address, leader", [(VIP, 0), (VIP6, 1)], ids=["ipv4_on_the_leader", "ipv6_on_a_replica"])
def test_the_clients_of_a_lost_pooler_are_woken(machines, address, leader):
    start_cluster(machines, address, "--pooler")
    if leader != 0:
        switch_over(machines, machines[leader])
        wait_cluster(machines, "Quorum Standby", BOUND)
    lose_holder(machines, address, [6432, 6433])


@contextlib.contextmanager
def many_connections(count):
    """PgBouncer accepts a connection at its first byte, and then waits for the rest. Yields a function that counts those that have ended."""
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (limits[1], limits[1]))
    with contextlib.ExitStack() as stack:
        stack.callback(resource.setrlimit, resource.RLIMIT_NOFILE, limits)
        ended = select.poll()
        for _ in range(count):
            conn = stack.enter_context(socket.create_connection((VIP, 6432), BOUND))
            conn.send(b"\0")
            ended.register(conn, select.POLLIN)
        yield lambda: len(ended.poll(0))


def test_ten_thousand_clients_behind_firewalls_after_two_moves(machines):
    """The holders stay alive, but no packet of the first two reaches the clients."""
    count, first = 10000, machines[0]
    nft_at_client(chain("input", STATEFUL))
    for m in machines:
        m.ok("nft", chain("input", STATEFUL))
    start_cluster(machines, VIP, "--pooler")
    first.ok("pgregent", "set", "pooler.parameters.max_client_conn=12000", "pooler.parameters.client_login_timeout=900",
             "pooler.parameters.tcp_keepidle=900")
    wait_until(lambda: first.run("grep", "-rsq", "keepidle = 900", "--include=*.ini", "/run").returncode == 0, BOUND, "the new limits", every=0.3)
    with many_connections(count) as ended:
        wait_known(machines, count)
        for m in machines:
            m.ok("nft", chain("output", f"ip daddr {CLIENT} drop"))
        break_pooler(first)
        second = wait_other_holder(machines, first)
        (third,) = (m for m in machines if m not in (first, second))
        third.ok("nft", "flush chain inet test output")
        wait_until(lambda: "could not wake some clients of the virtual IP" in second.logged(), BOUND, second.logged, every=0.3)
        assert ended() == 0
        break_pooler(second)
        wait_holder(machines, third, bound=BOUND)
        wait_until(lambda: ended() == count, WOKEN_S, ended, every=0.3)


def post(m, holder_id, opened, *login):
    body = json.dumps({"holder": holder_id, "base": 0, "version": 1, "opened": opened, "closed": []})
    return int(m.ok("curl", "-sk", *login, "-o", "/dev/null", "-w", "%{http_code}", "-d", body, f"https://{m.address}:8008/pgregent/vip-clients"))


def test_packets_go_only_from_the_holder_to_its_dead_connections(machines):
    holder, other = machines = machines[:2]
    start_cluster(machines, VIP)
    holder_id = json.loads(b64decode(etcdctl(holder, "get", "/service/main/vip")["kvs"][0]["value"]))["id"]
    member = ("--cert", STATE + "/rest.crt", "--key", STATE + "/rest.key")
    dead = [CLIENT, 1001, 5432]
    assert post(holder, holder_id, [[CLIENT, 1002, 5432]]) == 403
    assert post(holder, holder_id + 1, [[CLIENT, 1002, 5432]], *member) == 412
    assert post(holder, holder_id, [["224.0.0.1", 1002, 5432]], *member) == 400
    nft_at_client(chain("input", f"{WAKING} tcp dport 1001 counter accept", f"{WAKING} counter"))

    def packets():
        rules = [item["rule"] for item in json.loads(nft_at_client("-j", "list", "ruleset"))["nftables"] if "rule" in item]
        return [part["counter"]["packets"] for rule in rules for part in rule["expr"] if "counter" in part]

    with Session(VIP, 5432) as alive:
        # A member's new worker gets the list again.
        wait_known(machines, 1)
        kill_program(other, "pgregent-worker")
        wait_known(machines, 1)
        assert CLIENT not in holder.ok("curl", "-sk", f"https://{holder.address}:8008/pgregent/member")

        # The address counts as lost until a new pgregent-vip responds, so the holder then wakes what it has been told.
        assert post(other, holder_id, [[CLIENT, 1003, 5432]], *member) == 200
        assert post(holder, holder_id, [dead, [CLIENT, 1004, 22], [CLIENT, alive.socket.getsockname()[1], 5432]], *member) == 200
        kill_program(holder, "pgregent-vip")
        wait_until(lambda: packets()[0] >= 8, BOUND, packets, every=0.3)
        assert packets() == [8, 0] and holders(machines) == [holder]
        alive.conn.cursor().execute("SELECT 1")
    wait_known(machines, 0)


def test_an_upgrade_in_place_covers_the_open_connections(machines):
    require_release(RELEASE)
    for m in machines:
        os.mkdir(m.disk + "/var/lib/programs")
        install(f"{BUILT}/{RELEASE}/build/release", m.disk + "/var/lib/programs")
        m.env["PATH"] = "/var/lib/programs:" + m.env["PATH"]
    start_cluster(machines, VIP)

    def upgrade(m):
        install(BUILD, m.disk + "/var/lib/programs")
        m.ok("pgregentctl", "upgrade")

    with Session(VIP, 5432) as waiting:
        waiting.begin("SELECT pg_sleep(600)")
        upgrade(machines[0])
        wait_until(lambda: "it runs an earlier release member=node2" in machines[0].logged(), BOUND, machines[0].logged, every=0.3)
        for m in machines[1:]:
            upgrade(m)
        wait_known(machines, 1)
        assert waiting.error is None and machines[0].logged().count("it runs an earlier release member=node2") == 1
        machines[0].power_off()
        wait_other_holder(machines, machines[0])
        wait_until(lambda: waiting.error, WOKEN_S, "the client's error")
