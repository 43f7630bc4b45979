"""The straight path of the commands of pgregent-setup, for `make test`. Several commands share a cluster, because its start takes longest."""
import contextlib

import psycopg2
import pytest

from basics.util import wait_until
from features.one_address import VIP, AddressLog, Application, holders, printed_string, wait_holder
from namespaces.machines import STATE, connect, create_application, insert, machines_on_bridge, token_in, wait_cluster, wait_voters

pytestmark = pytest.mark.root
DATA, NAME = "/var/lib/postgresql/old", "db.example.org"


def lengthen_lease(m):
    """No step waits for a lease, and a long one keeps other tests on this machine from causing a failover."""
    m.ok("pgregentctl", "edit-config", "--force", "-s", "ttl=40", "-s", "retry_timeout=15")


def verifies_name(m):
    with contextlib.suppress(psycopg2.OperationalError), connect([m], host=NAME, hostaddr=VIP):
        return True
    return False


def test_a_virtual_ip_set_move_and_leave(work):
    with machines_on_bridge(work, 3) as machines:
        first, second, third = machines
        log = AddressLog()
        for m in (first, second):
            log.watch(m)
        token = first.init_cluster("--vip", VIP)
        create_application(wait_cluster([first]))
        lengthen_lease(first)
        for m in (second, third):
            m.join(token)
        assert wait_cluster(machines, "Quorum Standby") is first
        encrypted = "pg_stat_replication JOIN pg_stat_ssl USING (pid) WHERE ssl"
        assert first.sql(f"SELECT count(*) FROM {encrypted} AND state <> 'startup'") == "2"
        wait_voters(first, machines)

        wait_holder(machines, first)
        third.ok("pgregent", "set", "--hostname", NAME)
        wait_until(lambda: verifies_name(first), 60, f"the certificate has the name {NAME}", every=0.5)
        assert NAME in (string := printed_string(first))
        with Application(string) as app:
            app.wait_commit()
            assert "Successfully" in first.ok("pgregentctl", "switchover", "--candidate", "node2", "--force")
            wait_holder(machines, second)
            app.wait_commit()

            third.power_off()
            third.address = "10.78.0.13"
            third.power_on()
            third.start("pgregent", "move")
            assert "now has the address 10.78.0.13" in third.printed()
            wait_until(lambda: second.sql("SELECT count(*) FROM pg_stat_replication WHERE client_addr = '10.78.0.13' AND state = 'streaming'") == "1",
                       90, "node3 streams at its new address", every=0.5)
            wait_voters(second, machines)

            assert "The access of node1 has ended" in second.ok("pgregent", "leave", "node1", "--force")
            assert sorted(second.registry()["nodes"]) == ["node2", "node3"]
            app.wait_commit()
        assert holders(machines) == [second] and {span[0] for span in log.spans} == {"node1", "node2"} and log.overlaps() == []
        assert set(app.written) <= set(map(int, second.sql("SELECT n FROM t").split()))


def test_an_adopted_server_and_a_second_site(work):
    def has_rows(m, count):
        query = "SELECT count(*) FROM t"
        wait_until(lambda: m.run("setpriv", "--reuid", "postgres", "psql", "-XAth", "/run/postgresql", "-c", query).stdout == f"{count}\n", 90,
                   lambda: m.run("pgregentctl", "status").stdout, every=0.5)

    with machines_on_bridge(work, 2) as (first, second):
        first.as_postgres("initdb", "-D", DATA, "-N", "--auth-local=peer", "--auth-host=scram-sha-256")
        first.write(DATA + "/postgresql.conf", "work_mem = '7MB'\n")
        first.write(DATA + "/pg_hba.conf", "local all all peer\nhost all all all scram-sha-256\n")
        first.as_postgres("pg_ctl", "start", "-D", DATA, "-l", DATA + ".log")
        create_application(first)
        first.sql("INSERT INTO t SELECT generate_series(1, 1000)")
        first.init_cluster("--adopt", "--restart")
        wait_cluster([first])
        lengthen_lease(first)
        assert first.sql("SHOW data_directory; SHOW work_mem").split() == [DATA, "7MB"]

        second.init_cluster("--standby-of", token_in(first.ok("pgregent", "token")))
        assert second.read(STATE + "/postgres-ca.crt") == first.read(STATE + "/postgres-ca.crt") and insert([first], 1001)
        has_rows(second, 1001)
        wait_until(lambda: second.members() == {"node2": ("Standby Leader", "streaming")}, 60, "the second site streams", every=0.5)
        assert "split brain" in second.run("pgregentctl", "promote-cluster", "--force").stderr

        first.ok("pgregentctl", "demote-cluster", "--force")
        second.ok("pgregentctl", "promote-cluster", "--force")
        wait_until(lambda: insert([second], 1002), 60, "a commit at the second site", every=0.5)
        has_rows(first, 1002)
        assert not insert([first], 0)
