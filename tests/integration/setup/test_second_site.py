"""pgregent init --standby-of: a second site that streams through changes at both sites, and exchanges roles with the first."""
import os
import re
import subprocess

import pytest

from basics.util import give_to_pg_user, wait_until
from namespaces.machines import CONFIG, STATE, connect, create_application, insert, machines_on_bridge, token_in, wait_cluster

pytestmark = pytest.mark.root


def wait_standby_site(site):
    wanted = sorted([("Standby Leader", "streaming")] + [("Replica", "streaming")] * (len(site) - 1))
    wait_until(lambda: sorted(site[0].members().values()) == wanted, 120, lambda: site[0].run("pgregentctl", "status").stdout, every=1)


def wait_single_node_ok(m):
    def status():
        return m.run("pgregentctl", "status").stdout
    wait_until(lambda: re.findall(r"condition=(\w+)", status()) == ["no_automatic_failover"], 60, status, every=1)


class Writes:
    def __init__(self):
        self.count = 0

    def reach(self, primary_site, standby_site):
        self.count += 1
        wait_until(lambda: insert(primary_site, self.count), 60, "a commit", every=0.5)
        for m in standby_site:
            wait_until(lambda: rows(m) == self.count, 90,
                       lambda: m.run("pgregentctl", "status").stdout, every=0.5)


def rows(m):
    done = m.run("setpriv", "--reuid", "postgres", "psql", "-XAtq", "-h", "/run/postgresql", "-c", "SELECT count(DISTINCT n) FROM t")
    return done.returncode == 0 and int(done.stdout)


def reconnect(site):
    """Replication that goes on proves nothing about the certificates."""
    for m in site:
        m.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_replication WHERE application_name NOT IN ('%s')" % "','".join(n.name for n in site))


def switch_to(m):
    wait_until(lambda: "Successfully" in m.run("pgregentctl", "switchover", "--candidate", m.name, "--force").stdout
               or "Leader" in m.members()[m.name][0], 60, lambda: m.run("pgregentctl", "status").stdout, every=2)


def exchange(primary_site, standby_site):
    assert "successfully demoted" in primary_site[0].ok("pgregentctl", "demote-cluster", "--force")
    said = standby_site[0].ok("pgregentctl", "promote-cluster", "--force")
    assert "has all of its WAL" in said and "successfully promoted" in said


def test_two_sites(work):
    with machines_on_bridge(work, 6) as (a1, a2, a3, b1, b2, b3):
        token, writes = a1.init_cluster(), Writes()
        a2.join(token)
        create_application(wait_cluster([a1, a2]))
        a1.ok("pgregentctl", "edit-config", "--force", "--pg", "max_connections=120")
        for words, reason in [(("--cluster", "main"), "another with --cluster"), (("--name", "node2"), "in use at the first site")]:
            assert reason in b1.run("pgregent", "init", "--standby-of", token, *words).stderr
        assert "site" not in a1.registry()

        own_token = b1.init_cluster("--standby-of", token)
        assert "one is the limit" in b3.run("pgregent", "init", "--standby-of", token, "--cluster", "third").stderr
        b2.join(own_token)
        wait_standby_site([b1, b2])
        writes.reach([a1], [b1, b2])
        assert b1.read(STATE + "/postgres-ca.crt") == a1.read(STATE + "/postgres-ca.crt")
        assert "split brain" in b1.run("pgregentctl", "promote-cluster", "--force").stderr

        # A node that joins the first site later becomes its primary, and both sites replace their authorities.
        a3.join(token)
        b3.join(own_token, "--witness")
        wait_cluster([a1, a2, a3], "Quorum Standby")
        switch_to(a3)
        switch_to(b2)
        writes.reach([a3], [b1, b2])
        a3.ok("pgregent", "leave", "node2", "--force")
        b2.ok("pgregent", "leave", "node6", "--force")
        for m in (a2, b3):
            m.power_off()
        first, second = [a3, a1], [b2, b1]
        reconnect(first)
        writes.reach(first, second)
        wait_until(lambda: "host: 10.78.0.1,10.78.0.3\n" in b1.ok("pgregentctl", "show-config"), 30, "the hosts follow", every=1)

        for primary_site, standby_site in [(first, second), (second, first)]:
            writes.reach(primary_site, [])
            exchange(primary_site, standby_site)
            wait_standby_site(primary_site)
            writes.reach(standby_site, primary_site)
            assert not insert(primary_site, 0)

        assert "The access of the site site2 has ended" in a1.ok("pgregent", "leave", "--site", "site2", "--force")
        wait_until(lambda: a3.sql("SELECT count(*) FROM pg_replication_slots WHERE slot_name LIKE 'site%'") == "0", 30, "the slot is dropped")
        assert insert(first, 100) and rows(b2) == writes.count


def test_renewal_a_lagging_site_and_a_lost_site(work):
    with machines_on_bridge(work, 2) as (first, second):
        first.init_cluster()
        create_application(wait_cluster([first]))
        second.init_cluster("--standby-of", token_in(first.ok("pgregent", "token")))
        wait_standby_site([second])
        writes, old = Writes(), [m.read(STATE + "/postgres-client.crt") for m in (first, second)]
        for m in (first, second):
            m.write(CONFIG, m.read(CONFIG).replace("# certificate_lifetime: 90d", "certificate_lifetime: 1h"))
            m.ok("sh", "-c", "kill -HUP $(pgrep -xo pgregent)")
        wait_until(lambda: not {m.read(STATE + "/postgres-client.crt") for m in (first, second)} & set(old), 60, "both sites renew")
        reconnect([first])
        writes.reach([first], [second])

        second.power_off()
        writes.reach([first], [])
        first.ok("pgregentctl", "demote-cluster", "--force")
        second.reboot()
        wait_until(lambda: second.members().get("node2", [""])[0] == "Standby Leader" and rows(second), 90, "the second site is back", every=1)
        assert "Promote main again" in second.run("pgregentctl", "promote-cluster", "--force").stderr
        first.ok("pgregentctl", "promote-cluster", "--force")
        writes.reach([first], [second])

        # The agent would complete a list of edit-config.
        first.write(first.sql("SHOW hba_file"), "local all all peer\n")
        first.sql("SELECT pg_reload_conf()")
        assert "Could not ask a running server" in second.run("pgregentctl", "promote-cluster", "--force").stderr

        first.power_off()
        assert "Warning: could not ask 10.78.0.1" in second.ok("pgregentctl", "promote-cluster", "--force")
        writes.reach([second], [])
        assert rows(second) == writes.count


def test_a_lost_site_with_backups_and_poolers_returns_and_moves(work):
    repositories = [work + "/first-repository", work + "/second-repository"]
    for repository in repositories:
        os.mkdir(repository)
        give_to_pg_user(repository)
    with machines_on_bridge(work, 2) as (first, second):
        token, writes = first.init_cluster("--pooler", "--backup", repositories[0]), Writes()
        create_application(wait_cluster([first]))
        second.init_cluster("--standby-of", token, "--pooler")
        wait_standby_site([second])
        second.ok("pgregent", "set", "--backup", repositories[1])
        wait_until(lambda: "archive_mode" in second.run("pgregentctl", "status").stdout, 30, "a restart is pending", every=0.5)
        second.ok("pgregentctl", "restart", "site2", "--pending", "--force")
        writes.reach([first], [second])
        wait_single_node_ok(second)

        # Only the first site gets this commit.
        second.power_off()
        assert insert([first], 100)
        first.power_off()
        second.reboot()
        wait_until(lambda: second.members().get("node2", [""])[0] == "Standby Leader" and rows(second), 90, "the second site is back", every=1)
        second.ok("pgregentctl", "promote-cluster", "--force")
        writes.reach([second], [])
        second.ok("pgregentctl", "backup", "now")
        assert "Recoverable from" in second.ok("pgregentctl", "backup", "list")

        first.reboot()
        wait_until(lambda: "rule=X261" in first.logged() and rows(first), 120, "the lost site is back, without a primary", every=0.5)
        assert second.sql("SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8)") == "0000000C"
        first.ok("pgregentctl", "demote-cluster", "--force")
        wait_standby_site([first])
        writes.reach([second], [first])
        assert first.sql("SELECT count(*) FROM t WHERE n = 100") == "0"

        first.power_off()
        first.address = "10.78.0.11"
        first.power_on()
        first.start("pgregent", "move")
        writes.reach([second], [first])
        wait_standby_site([first])
        exchange([second], [first])
        writes.reach([first], [second])
        with connect([first], port=6432) as pooled:
            pooled.cursor().execute("INSERT INTO t VALUES (1)")
        first.ok("pgregentctl", "backup", "now")
        for m in (first, second):
            wait_single_node_ok(m)


def test_a_site_without_its_dcs_is_not_a_standby(work):
    with machines_on_bridge(work, 3) as (voter, primary, second):
        token = voter.init_cluster()
        primary.join(token)
        wait_cluster([voter, primary])
        switch_to(primary)
        second.init_cluster("--standby-of", token)
        wait_standby_site([second])
        # Only the startup process starts a new walreceiver, and in maintenance mode the agent does not restart the standby.
        second.ok("pgregentctl", "pause", "--wait")
        startup = second.sql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'startup'")
        second.ok("sh", "-c", "kill -STOP %s && kill -TERM %s" % (startup, second.sql("SELECT pid FROM pg_stat_wal_receiver")))
        wait_until(lambda: primary.sql("SELECT active FROM pg_replication_slots WHERE slot_name = 'site_site2'") == "f", 30, "streaming ends")
        assert "does not stream" in primary.run("pgregentctl", "demote-cluster", "--force").stderr
        second.ok("sh", "-c", "kill -CONT " + startup)
        second.ok("pgregentctl", "resume", "--wait")
        wait_standby_site([second])

        voter.power_off()
        wait_until(lambda: primary.run("setpriv", "--reuid", "postgres", "psql", "-XAth", "/run/postgresql", "-c",
                                       "SELECT pg_is_in_recovery()").stdout == "t\n", 60, "the primary is read-only", every=0.5)
        assert "does not follow this one" in second.run("pgregentctl", "promote-cluster", "--force").stderr


def test_the_other_site_is_promoted_while_the_prompt_is_open(work):
    with machines_on_bridge(work, 2) as (first, second):
        token = first.init_cluster()
        wait_cluster([first])
        second.init_cluster("--standby-of", token)
        wait_standby_site([second])
        first.ok("pgregentctl", "demote-cluster", "--force")
        with open(second.disk + "/prompt", "w") as out:
            waiting = subprocess.Popen(second.inside(["pgregentctl", "promote-cluster"]), env=second.env, stdin=subprocess.PIPE, stdout=out,
                                       stderr=subprocess.STDOUT, text=True)
        second.children.append(waiting)
        wait_until(lambda: "Are you sure" in second.read("/prompt"), 60, lambda: second.read("/prompt"))
        first.ok("pgregentctl", "promote-cluster", "--force")
        waiting.communicate("y\n", timeout=60)
        assert waiting.returncode == 1 and "has a primary at 10.78.0.1" in second.read("/prompt")
        assert second.sql("SELECT pg_is_in_recovery()") == "t"
