"""The strings of pgregentctl connect with the real drivers, on a fourth host. make bench-node-loss measures the times."""
import contextlib
import os
import re
import time

import pytest

from basics.pki import openssl
from basics.util import wait_until
from features.drivers import BUILT, PROGRAMS, lost_commits, printed_strings, running_clients, wait_commits
from features.one_address import VIP, install_authorities, wait_holder
from namespaces.machines import STATE, create_application, machines_on_bridge, wait_cluster, wait_voters
from namespaces.own_network import ip

pytestmark = [pytest.mark.root,
              pytest.mark.skipif(os.path.exists(BUILT + ".unavailable"), reason="the drivers ARE NOT TESTED: there was no network to fetch them")]
UNTRUSTED = {"libpq": "certificate verify failed", "jdbc": "PKIX path", "pgx": "unknown authority",
             "node-postgres": "UNABLE_TO_VERIFY_LEAF_SIGNATURE|SELF_SIGNED_CERT_IN_CHAIN"}
# JDBC prepares a statement on the server at its fifth execution, which PgBouncer 1.18 could not serve.
COMMITS = 20
# With the default, JDBC would wait for the lost machine for over two minutes.
TIMEOUT_S = 8


@pytest.fixture
def machines(work):
    with machines_on_bridge(work, 3) as all_three:
        ip("address", "add", "fd00:78::254/64", "dev", "switch", "nodad")
        for m in all_three:
            install_authorities(m)
            m.ok("ip", "address", "add", f"fd00:78::{m.number}/64", "dev", "eth0", "nodad")
        yield all_three


def strings_after_set(leader, vip):
    """Only a cluster without a virtual IP prints the strings with all nodes. They stay valid when it gets one."""
    leader.ok("pgregent", "set", "--vip", vip)
    return wait_until(lambda: ("node-postgres" in (strings := printed_strings(leader, TIMEOUT_S))) == (vip != "none") and strings, 30,
                      lambda: f"the strings for --vip {vip}: {printed_strings(leader)}", every=0.5)


def check_other_authority_is_refused(strings, work):
    openssl("req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=other", "-keyout", work + "/other.key",
            "-out", work + "/postgres-ca.crt")
    with running_clients(strings, work, TIMEOUT_S) as clients:
        for c in clients:
            wait_until(lambda: c.commits or re.search(UNTRUSTED[c.driver], " ".join(c.errors)), 60, lambda: f"a refusal of the certificate by {c}")
            c.stop()
            assert not c.commits, c


def check_reads_reach_a_replica(strings, trusted):
    with running_clients(strings, trusted, TIMEOUT_S) as clients:
        for c in clients:
            wait_until(lambda: "read-only transaction" in " ".join(c.errors), 60, lambda: f"a replica refuses the INSERT of {c}")
            c.stop()


def switch_over(leader, successor):
    wait_until(lambda: leader.run("pgregentctl", "status").returncode == 0, 90, lambda: leader.run("pgregentctl", "status").stdout, every=1)
    assert "Successfully" in leader.ok("pgregentctl", "switchover", "--candidate", successor.name, "--force")


@pytest.mark.parametrize("vip, pooler", [("fd00:78::100", False), (VIP, True)], ids=["direct", "pooler"])
def test_each_driver_survives_the_loss_of_the_leader(machines, work, vip, pooler):
    first, second, third = machines
    token = first.init_cluster("--vip", vip, *["--pooler"] * pooler)
    # The drivers take much CPU time, which must not cost the leader its key.
    wait_cluster([first]).ok("pgregentctl", "edit-config", "--force", "--set", "ttl=24", "--set", "retry_timeout=10")
    for m in (second, third):
        m.join(token)
    assert wait_cluster(machines, "Quorum Standby") is first
    wait_voters(first, machines)
    create_application(first)
    to_all_nodes, to_vip = strings_after_set(first, "none"), strings_after_set(first, vip)
    assert to_vip.keys() == PROGRAMS.keys() and to_all_nodes.keys() == PROGRAMS.keys() - {"node-postgres"}
    assert all(("6432" in string) == pooler for string in [*to_vip.values(), *to_all_nodes.values()])
    wait_holder(machines, first, vip)
    trusted, reading, direct = second.disk + STATE, printed_strings(first, use="read"), printed_strings(first, TIMEOUT_S, "direct")
    assert ("node-postgres" in reading, ":6432/postgres.session" in direct["node-postgres"]) == (pooler, pooler)
    assert all("6433" in string for string in reading.values()) == pooler and not any("643" in direct[d] for d in direct.keys() - {"node-postgres"})
    check_reads_reach_a_replica(reading, trusted)

    with contextlib.ExitStack() as stack:
        clients = [c for strings in (to_all_nodes, to_vip) for c in stack.enter_context(running_clients(strings, trusted, TIMEOUT_S))]
        wait_commits(clients, COMMITS)
        check_other_authority_is_refused(to_vip, work)
        if pooler:
            for leader, successor in ((first, second), (second, first)):
                switch_over(leader, successor)
                wait_commits(clients, COMMITS)
                wait_cluster(machines, "Quorum Standby")
        # Whether a busy machine reaches a timeout of the string is a matter of time, which the benchmark judges.
        assert [(c, e) for c in clients for e in c.errors if not re.search("timeout|timed out|deadline exceeded", e)] == []

        # Without a pooler, the direct strings are those of the application.
        if pooler:
            clients += stack.enter_context(running_clients(direct, trusted, TIMEOUT_S))
            wait_commits(clients)
        else:
            assert direct == to_vip

        # This machine has the leader, the virtual IP and each open connection, and is the first host of each list.
        lost_at = time.time()
        first.power_off()
        wait_commits(clients, COMMITS)
        for c in clients:
            print(f"{c.longest_gap(lost_at)[0]:.1f} s without writes: {c}")
    assert lost_commits(clients, wait_cluster([second, third], "Quorum Standby")) == set()
