"""Two sites that the last release has made with all its features are upgraded under load, one node at a time."""
import collections
import contextlib
import json
import os

import pytest

from basics.util import give_to_pg_user, wait_until
from doubles.webhook import Webhook
from features.one_address import BOUND, VIP, AddressLog, Application, holders, install_authorities, printed_string, switch_over
from namespaces.machines import create_application, machines_on_bridge, wait_cluster, wait_ok
from test_second_site import exchange, wait_standby_site
from test_site_contact import upgrade, use_release
from test_site_order import ask, status

pytestmark = pytest.mark.root
SECOND_VIP = "10.78.0.101"
CLIENTS = 3


def repository(work, name):
    os.mkdir(f"{work}/{name}")
    give_to_pg_user(f"{work}/{name}")
    return f"{work}/{name}"


def make_sites(work, first, second, webhook):
    for m in first + second:
        install_authorities(m)
    use_release("0e334254", first + second)
    token = first[0].init_cluster("--vip", VIP, "--pooler", "--backup", repository(work, "first"), "--notify", webhook.url)
    for m in first[1:]:
        m.join(token)
    create_application(wait_cluster(first, "Quorum Standby", BOUND))
    second[1].join(second[0].init_cluster("--standby-of", token))
    wait_standby_site(second)
    second[0].ok("pgregent", "set", "--vip", SECOND_VIP, "--pooler", "--backup", repository(work, "second"), "--notify", webhook.url)
    for m in second:
        wait_until(lambda: '"pending_restart": true' in m.ok("curl", "-sk", f"https://{m.address}:8008/patroni"), BOUND, lambda: status(m), every=1)
    second[0].ok("pgregentctl", "restart", "--pending", "--force")
    wait_standby_site(second)
    wait_until(lambda: holders(second, SECOND_VIP), BOUND, lambda: status(second[0]), every=1)
    wait_until(lambda: backups(first[0]), BOUND, lambda: status(first[0]), every=2)
    wait_ok(first[0])


def backups(m):
    done = m.run("pgregentctl", "backup", "list", "--format", "json")
    return len(json.loads(done.stdout)["backups"]) if done.returncode == 0 else 0


def servers(machines):
    """An upgrade may neither restart PostgreSQL nor change its role."""
    return [m.sql("SELECT pg_postmaster_start_time(), pg_is_in_recovery()") for m in machines]


def upgrade_site(site, clients):
    for m in sorted(site, key=lambda m: "Leader" in site[0].members()[m.name][0]):
        upgrade(m)
        for client in clients:
            client.wait_commit()
    members = json.loads(site[0].run("pgregentctl", "status", "--format", "json").stdout)["members"]
    assert len(members) == len(site) and not [m["name"] for m in members if m["version"].startswith("0.4")]


def wait_all_rows(machines, clients):
    """Each client counts from 0, so a number is there once for each client that has committed it."""
    query = "SELECT coalesce(json_object_agg(n, times), '{}') FROM (SELECT n, count(*) AS times FROM t GROUP BY n) counted"
    wanted = collections.Counter(str(n) for client in clients for n in client.written)
    for m in machines:
        wait_until(lambda: not wanted - collections.Counter(json.loads(ask(m, query) or "{}")), BOUND, lambda: status(m), every=1)


@pytest.mark.alone
@pytest.mark.parametrize("order", ["primary site first", "standby site first"])
def test_two_sites_of_the_last_release_are_upgraded_under_load(work, order):
    """A cluster of 0.4.0 has a ttl of 8 s, so the leader's new agent must renew the lease within 5 s. With sanitizers, and beside other
    tests with several machines, it can need longer. The leader then steps down, as it must."""
    with machines_on_bridge(work, 5) as machines, Webhook("10.78.0.254") as webhook:
        first, second = machines[:3], machines[3:]
        make_sites(work, first, second, webhook)
        addresses = AddressLog()
        for m in first:
            addresses.watch(m)
        string = printed_string(first[0])
        with contextlib.ExitStack() as stack:
            clients = [stack.enter_context(Application(string)) for _ in range(CLIENTS)]
            for client in clients:
                client.wait_commit()
            earlier, later = (first, second) if order == "primary site first" else (second, first)
            for site in (earlier, later):
                before, notified = servers(machines), len(webhook.got)
                upgrade_site(site, clients)
                wait_ok(first[0])
                assert servers(machines) == before
                assert [client.errors for client in clients] == [[]] * CLIENTS
                assert [doc for doc in webhook.got[notified:] if doc.get("level") == "critical" or doc["event"] not in ("status", "resolved")] == []

                # The sites are of different releases after the first round.
                successor = next(m for m in first if first[0].members()[m.name][0] != "Leader")
                switch_over(first, successor)
                wait_until(lambda: any(doc["event"] == "switchover" for doc in webhook.got[notified:]), BOUND, lambda: webhook.got)
                for client in clients:
                    client.wait_commit()
                wait_cluster(first, "Quorum Standby", BOUND)
                wait_standby_site(second)
                assert [client.errors for client in clients] == [[]] * CLIENTS
        assert addresses.overlaps() == []
        wait_all_rows(machines, clients)

        count = backups(first[0])
        first[0].ok("pgregentctl", "backup", "now")
        assert backups(first[0]) == count + 1
        first[0].ok("pgregentctl", "backup", "verify")
        exchange(first, second)
        wait_standby_site(first)
        with Application(printed_string(second[0])) as client:
            client.wait_commit()
        wait_all_rows(machines, clients + [client])
