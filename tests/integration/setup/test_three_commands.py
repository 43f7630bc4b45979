"""pgregent init and join on three empty machines: the cluster that they make, how it is protected, and the loss of a node."""
import os
import re
import ssl
import stat
import urllib.error
import urllib.request

import psycopg2
import pytest

from namespaces.machines import CONFIG, STATE, connect, create_application, insert, machines_on_bridge, three_commands, token_in, wait_cluster
from basics.util import descendants, wait_until

pytestmark = pytest.mark.root


def test_three_commands(work):
    with machines_on_bridge(work, 3) as machines:
        leader = three_commands(machines)
        assert leader is machines[0] and leader.voters() == {"node1", "node2", "node3"}
        assert leader.sql("SELECT count(*) FROM pg_stat_replication JOIN pg_stat_ssl USING (pid) WHERE ssl AND sync_state = 'quorum'") == "2"
        assert leader.sql("SHOW data_checksums") == "on"
        assert "postgresql://USER@10.78.0.1:5432,10.78.0.2:5432,10.78.0.3:5432/" in machines[2].printed()


def rest(m, method, path, identity=None):
    context = ssl.create_default_context(cafile=m.disk + STATE + "/rest-ca.crt")
    if identity:
        context.load_cert_chain(identity + ".crt", identity + ".key")
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context))
    request = urllib.request.Request(f"https://{m.address}:8008{path}", b"{}" if method != "GET" else None, method=method)
    try:
        with opener.open(request, timeout=30) as response:
            return response.status
    except urllib.error.HTTPError as e:
        return e.code
    except OSError:
        return None


def check_logins(leader):
    files = leader.disk + STATE
    assert rest(leader, "GET", "/primary") == 200
    for method, path in (("POST", "/switchover"), ("POST", "/failover"), ("PATCH", "/config"), ("PUT", "/config"), ("POST", "/reload"),
                         ("POST", "/restart"), ("DELETE", "/restart"), ("DELETE", "/switchover"), ("POST", "/reinitialize")):
        assert rest(leader, method, path) == 403, path
    assert rest(leader, "POST", "/reload", files + "/rest") == 202
    assert rest(leader, "POST", "/reload", files + "/postgres-client") is None
    etcd = ["curl", "-sf", "--cacert", f"{STATE}/{leader.address}_2222.etcd/ca.crt", f"https://{leader.address}:2322/version"]
    for name, accepted in ((f"{leader.address}_2222.etcd/client", True), ("rest", False), ("postgres-client", False)):
        assert (leader.run(*etcd, "--cert", f"{STATE}/{name}.crt", "--key", f"{STATE}/{name}.key").returncode == 0) == accepted, name
    assert leader.run(*etcd).returncode != 0
    for login, refusal in (({"sslmode": "disable"}, "no pg_hba.conf entry"), ({"password": "wrong"}, "password authentication failed"),
                           ({"user": "postgres"}, "requires a valid client certificate"),
                           ({"user": "pgregent_replication", "replication": "true"}, "requires a valid client certificate"),
                           ({"user": "pgregent_replication", "replication": "true", "sslmode": "disable"}, "no pg_hba.conf entry")):
        with pytest.raises(psycopg2.OperationalError, match=refusal):
            connect([leader], **login)
    with connect([leader], channel_binding="require"):
        pass


def check_secrets(m, token):
    for path in m.files():
        if os.path.isfile(path) and "/pgregent/" in path:
            assert not stat.S_IMODE(os.stat(path).st_mode) & 0o077, path
    assert not re.search(token + "|PRIVATE KEY", m.logged())
    for pid in descendants(m.agent.pid):
        try:
            with open(f"/proc/{pid}/cmdline") as f:
                assert token not in f.read()
        except (FileNotFoundError, ProcessLookupError):
            pass


def test_secure_by_default_and_any_node_may_be_lost(work):
    with machines_on_bridge(work, 3) as machines:
        leader = three_commands(machines)
        create_application(leader)
        check_logins(leader)
        for m in machines:
            check_secrets(m, token_in(machines[0].printed()))
            assert m.ok("pgregent", "--validate-config", "-i", CONFIG) == ""
        wait_until(lambda: re.search(r"Failover: +yes", leader.run("pgregentctl", "status").stdout), 30,
                   lambda: leader.run("pgregentctl", "status").stdout, every=0.3)
        # First the machine that made the cluster and leads it, then a replica that has joined.
        first, second, third = machines
        assert insert(machines, 1)
        first.power_off()
        wait_until(lambda: insert([second, third], 2), 90, "a write without the first machine", every=0.3)
        first.reboot()
        leader = wait_cluster(machines, "Quorum Standby")
        wait_until(lambda: first.run("pgregent", "nodes").stdout.count("yes   runs") == 3, 60, "all etcd members run", every=0.3)
        lost = third if leader is second else second
        lost.power_off()
        wait_until(lambda: lost.name not in (seen := first.members()) and len(seen) == 2, 60, "the DCS lets its member key expire", every=0.3)
        wait_until(lambda: insert([first, leader], 3), 90, "a write without the replica", every=0.3)
        with connect([first, leader]) as conn, conn.cursor() as rows:
            rows.execute("SELECT count(DISTINCT n) FROM t")
            assert rows.fetchone() == (3,)
