"""Two linked sites of which neither is a standby cluster: the one promoted earlier accepts no writes, and a demotion says what it discards."""
import contextlib
import json
import os
import re
import threading

import psycopg2
import pytest

from basics.util import BUILD, give_to_pg_user, wait_until
from members.released import BUILT, install, require_release
from namespaces.machines import CONFIG, create_application, insert, machines_on_bridge, token_in, wait_cluster
from namespaces.own_network import ip

pytestmark = pytest.mark.root
DISCARDS = (r"The demotion discards [1-9]\d* bytes of WAL that only this site has \(after \S+ on timeline \d+\): "
            r"its commits since 2\d{3}-\S+ \S+ UTC are lost")


def status(m):
    return m.run("pgregentctl", "status").stdout


def other_site(m):
    done = m.run("pgregentctl", "status", "--format", "json")
    return next((member.get("other_site") or {} for member in json.loads(done.stdout or "{}").get("members", []) if member["name"] == m.name), {})


def ask(m, query):
    return m.run("setpriv", "--reuid", "postgres", "psql", "-XAtq", "-h", "/run/postgresql", "-c", query).stdout.strip()


def wait_rows(site, wanted):
    for m in site:
        wait_until(lambda: ask(m, "SELECT string_agg(DISTINCT n::text, ',') FROM t") == wanted, 150, lambda: f"rows {wanted}: {status(m)}", every=0.5)


def commit(site, n):
    wait_until(lambda: insert(site, n), 120, lambda: status(site[0]), every=0.5)


def wait_condition(m, name):
    wait_until(lambda: f"condition={name}" in status(m), 90, lambda: status(m), every=1)
    assert m.run("pgregentctl", "status").returncode == 2


def wait_no_site_condition(m):
    wait_until(lambda: not re.search("condition=(site_superseded|two_primary_sites)", status(m)), 60, lambda: status(m), every=1)


def link_sites(first, second, *options, reports=True):
    token = first[0].init_cluster(*options)
    wait_cluster(first[:1])
    first[0].ok("pgregentctl", "edit-config", "--force", "-s", "ttl=30", "-s", "retry_timeout=10", "-s", "loop_wait=2")
    for m in first[1:]:
        m.join(token)
    create_application(wait_cluster(first))
    second.init_cluster("--standby-of", token_in(first[0].ok("pgregent", "token")))
    commit(first, 1)
    wait_rows([second], "1")
    if not reports:
        return
    wait_until(lambda: other_site(second).get("role") == "primary" and other_site(first[0]).get("role") == "standby_leader", 60,
               lambda: f"both sites report: {other_site(second)} {other_site(first[0])}", every=1)


def cut(m, is_cut):
    ip("link", "set", "dev", m.name, *(["nomaster"] if is_cut else ["master", "switch"]))


@contextlib.contextmanager
def never_writable(site):
    """Tries to commit all the time. The log has the last word, because a primary can be too brief for a client."""
    accepted, over, before = [], threading.Event(), [len(m.logged()) for m in site]

    def write():
        while not over.wait(0.1):
            with contextlib.suppress(psycopg2.Error):
                accepted.append(insert(site, 9))
    writer = threading.Thread(target=write)
    writer.start()
    try:
        yield
    finally:
        over.set()
        writer.join()
    assert not any(accepted)
    for m, length in zip(site, before):
        assert not re.search("promoted self|starting as the primary|starting primary", m.logged()[length:])


def test_the_sites_report_to_each_other(work):
    with machines_on_bridge(work, 2) as (first, second):
        link_sites([first], second)
        seen = other_site(second)
        assert (seen["name"], seen["responds"], seen["primary_cluster"], seen["timeline"]) == ("main", True, True, 1)
        assert seen["system_id"] == first.sql("SELECT system_identifier FROM pg_control_system()")
        assert seen["major"] == int(first.sql("SHOW server_version_num")) // 10000
        wait_until(lambda: "site_promotion: 1" in second.ok("pgregentctl", "show-config"), 30, "the standby site has its number", every=1)


def test_a_closed_port_of_postgresql_does_not_pass_for_a_lost_site(work):
    with machines_on_bridge(work, 2) as (first, second):
        link_sites([first], second)
        for m, other in ((first, second), (second, first)):
            m.ok("nft", "add table ip wall; add chain ip wall in { type filter hook input priority 0; };"
                        f"add rule ip wall in ip saddr {other.address} tcp dport 5432 drop")
        commit([first], 2)
        asked = first.run("pgregentctl", "demote-cluster", stdin="n\n")
        assert "discards nothing" not in asked.stdout and "site2 does not respond" in asked.stdout, asked
        refused = second.run("pgregentctl", "promote-cluster", "--force")
        assert refused.returncode == 1 and "agents report a primary" in refused.stderr, refused
        assert insert([first], 3) and ask(second, "SELECT pg_is_in_recovery()") == "t"

        # The last report of a site that is lost now is still young.
        first.power_off()
        second.ok("pgregentctl", "promote-cluster", "--force")
        assert insert([second], 4)


def test_the_slot_of_the_other_site_outlasts_a_new_list_of_slots(work):
    with machines_on_bridge(work, 2) as (first, second):
        link_sites([first], second)
        first.ok("pgregentctl", "edit-config", "--force", "-s", "slots={mine: {type: physical}}")
        wait_until(lambda: "site_site2" in first.ok("pgregentctl", "show-config"), 60, "the slot is back", every=1)
        assert "added the other site's slot" in first.logged()
        commit([first], 2)
        wait_rows([second], "1,2")
        first.ok("pgregent", "leave", "--site", "site2", "--force")
        wait_until(lambda: ask(first, "SELECT string_agg(slot_name, ',') FROM pg_replication_slots") == "mine", 60, "the slot is dropped", every=1)
        assert "site_site2" not in first.ok("pgregentctl", "show-config")


def test_a_stopped_site_is_started_after_the_promotion(work):
    with machines_on_bridge(work, 2) as (first, second):
        link_sites([first], second)
        first.ok("pgregentctl", "stop", "main", "--force")
        said = second.ok("pgregentctl", "promote-cluster", "--force")
        assert re.search(r"\| Leader +\| running +\| +12 ", said.split("successfully promoted")[1]), said
        assert insert([second], 2)
        with never_writable([first]):
            started = first.run("pgregentctl", "start", "main")
            assert started.returncode == 1 and "was promoted later" in started.stderr
            wait_condition(first, "site_superseded")
            wait_condition(second, "two_primary_sites")

        refused = second.run("pgregentctl", "demote-cluster", "--force")
        assert refused.returncode == 1 and "--discard-commits" in refused.stderr and re.search(DISCARDS, refused.stdout)
        assert insert([second], 3)
        assert "The demotion discards nothing" in first.ok("pgregentctl", "demote-cluster", "--force")
        wait_rows([first], "1,2,3")
        for m in (first, second):
            wait_no_site_condition(m)


def test_a_site_returns_after_a_power_cut(work):
    with machines_on_bridge(work, 3) as (a1, a2, second):
        first = [a1, a2]
        link_sites(first, second)
        cut(second, True)
        commit(first, 2)
        wait_rows(first, "1,2")
        for m in first:
            m.power_off()
        second.ok("pgregentctl", "promote-cluster", "--force")
        cut(second, False)
        commit([second], 3)
        with never_writable(first):
            for m in first:
                m.reboot()
            wait_rows(first, "1,2")
            wait_until(lambda: "rule=X261" in a1.logged(), 120, lambda: status(a1), every=1)
            wait_condition(a2, "site_superseded")

            # The site remembers the promotion without the other, through the recovery of its DCS.
            cut(second, True)
            a1.power_off()
            a1.power_on()
            seen = len(a1.logged())
            a1.ok("pgregent", "--recover-store", CONFIG)
            a1.start("pgregent", CONFIG)
            wait_until(lambda: "rule=X261" in a1.logged()[seen:], 120, lambda: status(a1), every=1)
            cut(second, False)

        wait_until(lambda: len(a1.members()) == 2 and other_site(a1).get("responds"), 120, lambda: status(a1), every=1)
        aborted = a1.run("pgregentctl", "demote-cluster", stdin="n\n")
        assert re.search(DISCARDS + ".*Are you sure", aborted.stdout, re.S), aborted
        wait_rows(first, "1,2")
        a1.ok("pgregentctl", "demote-cluster", "--force")
        wait_rows(first, "1,3")


@pytest.mark.parametrize("backups", [False, True], ids=["plain", "backups"])
def test_a_cut_heals_and_the_last_promotion_is_given_up(work, backups):
    repository = work + "/repository"
    os.mkdir(repository)
    give_to_pg_user(repository)
    with machines_on_bridge(work, 2) as (first, second):
        link_sites([first], second, *(["--backup", repository] if backups else []))
        if backups:
            second.ok("pgregent", "set", "--backup", repository)
            wait_until(lambda: "archive_mode" in status(second), 60, "a restart is pending", every=0.5)
            second.ok("pgregentctl", "restart", "site2", "--pending", "--force")
        cut(second, True)
        second.ok("pgregentctl", "promote-cluster", "--force")
        second.sql("INSERT INTO t VALUES (3)")
        if backups:
            second.ok("pgregentctl", "backup", "now")
        commit([first], 2)
        assert "--discard-commits" in second.run("pgregentctl", "demote-cluster", "--force").stderr

        cut(second, False)
        wait_until(lambda: ask(first, "SELECT pg_is_in_recovery()") == "t", 90, lambda: status(first), every=0.5)
        wait_condition(first, "site_superseded")
        wait_condition(second, "two_primary_sites")
        wait_rows([first], "1,2")
        if backups:
            refused = first.run("pgregentctl", "restore", "--to", "latest", "--force")
            assert refused.returncode == 1 and "may have no primary" in refused.stdout, refused

        assert re.search(DISCARDS, second.ok("pgregentctl", "demote-cluster", "--force", "--discard-commits"))
        commit([first], 4)
        wait_rows([second], "1,2,4")
        for m in (first, second):
            wait_no_site_condition(m)

        # The roles can be exchanged again, and the WAL that was given up stays away.
        assert "discards nothing" in first.ok("pgregentctl", "demote-cluster", "--force")
        second.ok("pgregentctl", "promote-cluster", "--force")
        commit([second], 5)
        wait_rows([first, second], "1,2,4,5")


def test_a_drill_that_is_ended_in_time_leaves_the_primary_running(work):
    with machines_on_bridge(work, 2) as (first, second):
        link_sites([first], second)
        started = first.sql("SELECT pg_postmaster_start_time()")
        cut(second, True)
        assert "also after a drill" in second.ok("pgregentctl", "promote-cluster", "--force")
        second.sql("INSERT INTO t VALUES (3)")
        commit([first], 2)
        refused = second.run("pgregentctl", "demote-cluster", "--force").stderr
        assert "at the end of a drill" in refused and "at main instead" not in refused, refused
        second.ok("pgregentctl", "demote-cluster", "--force", "--discard-commits")
        cut(second, False)
        commit([first], 4)
        wait_rows([second], "1,2,4")
        assert first.sql("SELECT pg_postmaster_start_time()") == started
        # Those rows may have come with the rewind. The agent records the arrival of WAL only once it has seen the new stream.
        wait_until(lambda: '"last_received": "' in second.run("pgregentctl", "status", "-f", "json").stdout, 120, lambda: status(second), every=1)

        # In a planned exchange nothing is missing, however long ago the last WAL arrived.
        first.ok("pgregentctl", "demote-cluster", "--force")
        wait_until(lambda: "WAL last arrived at" in status(second)
                   or '"last_received": "' in second.run("pgregentctl", "status", "-f", "json").stdout,
                   60, lambda: status(second), every=1)
        said = second.ok("pgregentctl", "promote-cluster", "--force")
        assert "has all of its WAL" in said and "It lacks any later commit" not in said, said
        commit([second], 5)
        wait_rows([first], "1,2,4,5")


def test_a_site_in_maintenance_mode_is_not_demoted(work):
    with machines_on_bridge(work, 2) as (first, second):
        link_sites([first], second)
        first.ok("pgregentctl", "pause", "--wait")
        done = first.run("timeout", "30", "pgregentctl", "demote-cluster", "--force")
        assert done.returncode == 1 and "Run pgregentctl resume first" in done.stderr, done
        assert "standby_cluster" not in first.ok("pgregentctl", "show-config")

        # edit-config does not refuse, so both sites report the primary that keeps running.
        first.ok("pgregentctl", "edit-config", "--force", "-s", f"standby_cluster.host={second.address}")
        second.ok("pgregentctl", "edit-config", "--force", "-s", "standby_cluster=null")
        for m in (first, second):
            wait_condition(m, "two_primary_sites")
            # Until the next report of main, the other site knows only that both have a primary.
            wait_until(lambda: "the standby site main running" in status(m), 60, lambda: status(m), every=0.5)


def test_both_sites_are_promoted_during_a_cut(work):
    with machines_on_bridge(work, 2) as (first, second):
        link_sites([first], second)
        first.ok("pgregentctl", "demote-cluster", "--force")
        cut(second, True)
        for n, m in ((2, first), (3, second)):
            m.ok("pgregentctl", "promote-cluster", "--force")
            m.sql(f"INSERT INTO t VALUES ({n})")
        first.ok("pgregentctl", "pause", "--wait")
        cut(second, False)
        wait_condition(second, "site_superseded")
        wait_condition(first, "two_primary_sites")
        first.ok("pgregentctl", "resume")
        wait_condition(first, "site_superseded")
        for m, wanted in ((first, "1,2"), (second, "1,3")):
            wait_until(lambda: ask(m, "SELECT pg_is_in_recovery()") == "t", 90, lambda: status(m), every=0.5)
            wait_rows([m], wanted)
            assert "--discard-commits" in m.run("pgregentctl", "demote-cluster", "--force").stderr

        assert re.search(DISCARDS, first.ok("pgregentctl", "demote-cluster", "--force", "--discard-commits"))
        commit([second], 4)
        wait_rows([first], "1,3,4")


def test_the_site_that_was_promoted_last_is_lost_too(work):
    with machines_on_bridge(work, 2) as (first, second):
        link_sites([first], second)
        cut(second, True)
        second.ok("pgregentctl", "promote-cluster", "--force")
        second.sql("INSERT INTO t VALUES (2)")
        cut(second, False)
        wait_condition(first, "site_superseded")
        wait_until(lambda: first.members().get(first.name) == ("Replica", "running"), 90, lambda: status(first), every=1)
        second.power_off()
        assert "has been promoted since this one" in first.ok("pgregentctl", "promote-cluster", "--force")
        assert insert([first], 3)
        with never_writable([second]):
            second.reboot()
            wait_until(lambda: "rule=X261" in second.logged(), 120, lambda: status(second), every=1)
        assert re.search(DISCARDS, second.ok("pgregentctl", "demote-cluster", "--force"))
        wait_rows([second], "1,3")


def test_edit_config_promotes_onto_the_same_timeline(work):
    with machines_on_bridge(work, 2) as (first, second):
        link_sites([first], second)
        first.ok("pgregentctl", "demote-cluster", "--force")
        cut(second, True)
        for n, m in ((2, first), (3, second)):
            m.ok("pgregentctl", "edit-config", "--force", "--set", "standby_cluster=null")
            wait_until(lambda: ask(m, f"INSERT INTO t VALUES ({n}) RETURNING n") == str(n), 90, lambda: status(m), every=0.5)
        cut(second, False)
        for m in (first, second):
            wait_condition(m, "site_superseded")
            wait_until(lambda: m.members().get(m.name) == ("Replica", "running"), 90, lambda: status(m), every=1)
        said = first.run("pgregentctl", "demote-cluster", "--discard-commits", stdin="n\n").stdout
        assert re.search(DISCARDS, said) and "both sites have begun a timeline 2" in said, said


def test_a_site_of_the_last_release_stops_writing_after_its_upgrade(work):
    require_release("3bb1fa84")
    with machines_on_bridge(work, 2) as (first, second):
        programs = first.disk + "/var/lib/programs"
        os.mkdir(programs)
        install(f"{BUILT}/3bb1fa84/build/release", programs)
        first.env["PATH"] = "/var/lib/programs:" + first.env["PATH"]
        link_sites([first], second, reports=False)
        wait_until(lambda: other_site(second).get("old_release"), 60, lambda: str(other_site(second)), every=1)
        cut(second, True)
        second.ok("pgregentctl", "promote-cluster", "--force")
        cut(second, False)
        commit([second], 2)
        refused = second.run("pgregentctl", "demote-cluster", "--force")
        assert "--discard-commits" in refused.stderr and re.search(DISCARDS, refused.stdout), refused

        # The second upgrade replaces a pgregent-store that is asking the other site.
        for _ in range(2):
            install(BUILD, programs)
            wait_until(lambda: first.run("pgregentctl", "upgrade").returncode == 0, 90, "the agent is upgraded", every=1)
            wait_condition(first, "site_superseded")
            wait_until(lambda: first.members().get(first.name) == ("Replica", "running"), 90, lambda: status(first), every=1)
        assert "supervisor: store exited" not in first.logged()
        assert insert([second], 3)
        first.ok("pgregentctl", "demote-cluster", "--force")
        wait_rows([first], "1,2,3")
