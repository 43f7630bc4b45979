"""Citus clusters on real PostgreSQL and a real DCS; citus_rig.py says with which extension. A cluster is expensive, so each test has
several steps."""
import contextlib
import json
import os
import signal

import pytest

from dcs_servers import stores
from basics.browser import Browser
from features.citus_rig import BOUND, DATABASE, Formation, Writers
from failures.faults import EtcdOfThree
from members.incidents import frozen
from basics.util import descendants, wait_until

HOLDING = "SELECT pid FROM pg_stat_activity WHERE state = 'idle in transaction' AND query ~ 'citus_update_node'"


@pytest.fixture
def formation(work):
    made = []

    def of(**settings):
        made.append(Formation(work, **settings))
        return made[-1]
    yield of
    for f in made:
        f.stop()


def announce(to, event, sender, path="/citus", **more):
    return to.status(path, "POST", {"type": event, "group": sender.group, "leader": sender.name, "timeout": 60, "cooldown": 3, **more}, BOUND)


def check_setup(f):
    c0, c1, w0, w1, x0 = f.members
    for m in (c0, w1):
        assert m.citus("SELECT current_setting('shared_preload_libraries'), current_setting('wal_level'), "
                       "current_setting('max_prepared_transactions'), current_setting('citus.local_hostname')") == \
            [("citus", "logical", "120", "localhost")]
        assert m.citus("SELECT nodeid, rolename, authinfo FROM pg_dist_authinfo") == [(0, "postgres", "password='super-pass'")]
    assert [f.store.get("%d/leader" % g) for g in (0, 1, 2)] == ["c0", "w0", "x0"]
    assert f.store.json("1/config")["synchronous_mode"] == "quorum"
    assert f.store.get("leader") is None and f.store.get("config") is None
    # The group is a part of the path of the leader key, so a reload must not change it.
    x0.edit("group: 2", "group: 1")
    x0.proc.signal(signal.SIGHUP)
    wait_until(lambda: "citus: a change of this section takes effect at the next start" in x0.proc.text(), BOUND, "the change is refused")
    assert x0.document("/pgregent/status", "citus_group") == 2
    x0.edit("group: 1", "group: 2")


def check_commands(f):
    c0, c1, w0, w1, x0 = f.members
    ctl = f.ctl
    assert {name: row["Group"] for name, row in ctl.rows().items()} == {"c0": 0, "c1": 0, "w0": 1, "w1": 1, "x0": 2}
    text = ctl.ok("topology")
    assert "Citus cluster: it -" in text and "| Group |" in text and "+ w1" in text
    text = ctl.ok("list", "--group", "1")
    assert "Citus cluster: it (group: 1, " in text and "Group" not in text and "w1" in text and "c0" not in text
    assert ctl.ok("dsn") == "host=127.0.0.1 port=%d\n" % c0.pg
    assert ctl.ok("dsn", "-m", "x0") == ctl.ok("dsn", "--group", "2") == "host=127.0.0.1 port=%d\n" % x0.pg
    assert str(w0.pg) in ctl.ok("query", "--group", "1", "-U", "postgres", "-c", "SHOW port")
    assert "x0: Patroni" in ctl.ok("version", "it")
    assert "received for member w1" in ctl.ok("reload", "it", "w1", "--force")
    ctl.ok("pause", "--group", "2", "--wait")
    assert "Citus group: 2\n Maintenance mode: on" in ctl.ok("list") and "pause" not in ctl.ok("show-config")
    ctl.ok("resume", "--group", "2", "--wait")
    for args in (("switchover", "--force"), ("failover", "--force"), ("remove", "it"), ("restart", "it", "--rolling", "--force")):
        assert b"the --group must" in ctl.run(*args).stderr, args
    assert b"Primary [w0]" in ctl.run("switchover", text="1\n").stdout
    for args in (("pg-upgrade", "--to", "17"), ("restore", "--to", "latest")):
        assert b"%s is not supported in a Citus cluster" % args[0].encode() in ctl.run(*args).stderr
    assert [(s["citus_group"], s["leader"]) for s in json.loads(ctl.run("status", "-f", "json").stdout)] == [(0, "c0"), (1, "w0"), (2, "x0")]
    text = ctl.run("status", "--group", "1").stdout.decode()
    assert "Cluster it, Citus group 1: " in text and "|     1 | w1 " in text and "c0" not in text
    assert "x0" in ctl.ok("events", "--group", "2")
    local = {"store": False, "env": {"RUNTIME_DIRECTORY": w0.run}}
    assert "(group: 1, " in ctl.ok("list", **local)
    assert b"is a member of Citus group 1" in ctl.run("pause", "--group", "2", **local).stderr


def check_web_page(f):
    c0, c1, w0, w1, x0 = f.members
    with contextlib.closing(Browser(f.base)) as page:
        page.open(c1)
        page.wait_text("#scope", "it, Citus group 0")
        page.wait_text("#members thead", "Group")
        page.wait_text("#members [data-name=c0] [data-label=Group]", "0 (coordinator)")
        page.wait_text("#groups [data-name=x0] [data-label=Group]", "2")
        assert page.errors() == []


def check_requests(f):
    c0, c1, w0, w1, x0 = f.members
    for wrong in ({"type": "later"}, {"group": 0}, {"group": "1"}, {"leader": None}, {"timeout": -1}, {"cooldown": "3"}):
        code, text = announce(c0, "before_demote", w0, **wrong)
        assert code == 400 and next(iter(wrong)) in text, (wrong, text)
    for to, sender in ((c1, w0), (x0, w0), (c0, w1)):
        assert announce(to, "before_demote", sender)[0] == 503
    assert c0.citus(HOLDING) == []
    with Writers(c0, first=10 ** 6) as w:
        assert announce(c0, "before_demote", w0, "/mpp") == (200, "OK")
        assert len(c0.citus(HOLDING)) == 1
        wait_until(lambda: len(c0.citus("SELECT DISTINCT pid FROM pg_locks WHERE NOT granted")) == 2, BOUND, "both writers wait")
        wait_until(lambda: "citus_queries_held" in c0.conditions(), BOUND, "the hold is reported", every=0.2)
        assert announce(c0, "after_promote", w0) == (200, "OK")
        w.wait_progress()
        # Nothing follows this one, and its transaction is rolled back.
        assert announce(c0, "before_demote", w0, timeout=1) == (200, "OK")
        wait_until(lambda: c0.events("citus_hold_abandoned"), BOUND, "the hold ends", every=0.2)
        w.wait_progress()
        # The rest of a transaction that has lost its connection must not run on a new one.
        assert announce(c0, "before_demote", w0) == (200, "OK")
        c0.citus("SELECT pg_terminate_backend(pid) FROM (%s) h" % HOLDING)
        w.wait_progress()
    assert w.errors == []
    f.wait_registered()


def check_slots(f):
    w0 = f.members[2]
    for name in ("citus_shard_move_slot_1_2_3", "citus_shard_move_slot_x"):
        w0.citus("SELECT pg_create_logical_replication_slot('%s', 'pgoutput')" % name)
    wait_until(lambda: w0.citus("SELECT slot_name FROM pg_replication_slots WHERE slot_type = 'logical'") == [("citus_shard_move_slot_1_2_3",)],
               BOUND, "only the slot of Citus is left", every=0.2)
    w0.citus("SELECT pg_drop_replication_slot('citus_shard_move_slot_1_2_3')")


def check_planned_changes(f):
    c0, c1, w0, w1, x0 = f.members
    before = len(c0.events("citus_queries_resumed"))
    with Writers(c0) as w:
        for new in (w1, w0):
            f.switch_to(new)
            w.wait_progress()
        assert "Success" in f.ctl.ok("restart", "it", "x0", "--force")
        w.wait_progress()
    assert w.errors == [] and w.lost(f) == set()
    assert len(c0.events("citus_queries_resumed")) == before + 3
    f.switch_to(c1)
    f.wait_registered()
    w1.edit("tags: {}", "tags: {noloadbalance: true}")
    w1.proc.signal(signal.SIGHUP)
    f.wait_registered([c0, c1, w0, x0])


def test_a_coordinator_and_two_workers(formation):
    f = formation()
    for name, group in (("c0", 0), ("c1", 0), ("w0", 1), ("w1", 1), ("x0", 2)):
        f.add(name, group)
    # The workers' requests then need their addresses in the coordinator's list.
    f.members[0].edit("restapi:\n", "restapi:\n  allowlist_include_members: true\n")
    f.start().distribute()
    for check in (check_setup, check_commands, check_web_page, check_requests, check_slots, check_planned_changes):
        check(f)


@contextlib.contextmanager
def frozen_machine(m):
    with contextlib.ExitStack() as stack:
        for pid in (m.proc.pid, *descendants(m.proc.pid)):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGSTOP)
                stack.callback(resume, pid)
        yield


def resume(pid):
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, signal.SIGCONT)


def test_no_failover_waits_for_a_frozen_coordinator(formation):
    """The ttl, for which a planned stop would wait, is longer than every bound of this test."""
    f = formation(ttl=200, primary_start_timeout=0)
    c0, w0, w1 = f.add("c0", 0), f.add("w0", 1), f.add("w1", 1)
    f.start().wait_candidate(w1)
    with frozen_machine(c0):
        assert w0.post_when_free("/failover", {"candidate": "w1"})[0] == 200
        wait_until(w1.leads, BOUND, "a manual failover", every=0.1)
        wait_until(lambda: "citus_coordinator_unreachable" in w1.conditions(), BOUND, "the coordinator is missed", every=0.2)
        f.wait_candidate(w0)
        # The primary crashes while its switchover waits for the coordinator.
        begun = w1.proc.text().count("task demote begins")
        w1.status("/switchover", "POST", {"leader": "w1", "candidate": "w0"}, timeout=1)
        wait_until(lambda: w1.proc.text().count("task demote begins") > begun, BOUND, "the switchover begins")
        w1.sql("CREATE TABLE meanwhile (v int)")
        os.kill(w1.postmaster(), signal.SIGKILL)
        leader = wait_until(lambda: next((m for m in (w0, w1) if m.leads() and m.try_sql("TABLE meanwhile") == []), None), BOUND, "a primary")
    f.wait_registered()
    wait_until(lambda: "citus_coordinator_unreachable" not in leader.conditions(), BOUND, "the coordinator is back", every=0.2)


def test_the_end_of_an_agent_does_not_wait_behind_its_switchover(formation):
    f = formation(ttl=600)
    c0, w0, w1 = f.add("c0", 0), f.add("w0", 1), f.add("w1", 1)
    f.start().wait_candidate(w1)
    with frozen_machine(c0):
        w0.status("/switchover", "POST", {"leader": "w0", "candidate": "w1"}, timeout=1)
        wait_until(lambda: "task demote begins" in w0.proc.text(), BOUND, "the switchover begins")
        w0.proc.signal(signal.SIGTERM)
        assert w0.proc.wait(BOUND) == 0
        wait_until(w1.leads, BOUND, "the other member leads", every=0.1)


class OneHostNamed(EtcdOfThree):
    def section(self, name):
        return {"host": self.nodes[0].url}


def test_the_groups_are_read_from_the_other_members_of_etcd(formation, work):
    f = formation(store=OneHostNamed(work))
    f.add("c0", 0)
    w0, w1 = f.add("w0", 1), f.add("w1", 1)
    f.start().wait_candidate(w1)
    f.store.stopped.add(0)
    f.store.nodes[0].proc.kill()
    wait_until(lambda: w0.status("/failover", "POST", {"candidate": "w1"}, BOUND)[0] == 200 or w1.leads(), BOUND, "a failover", every=0.5)
    wait_until(lambda: (1, "127.0.0.1", w1.pg, "primary") in f.nodes(), BOUND, "the new primary is registered", every=0.2)


def test_the_coordinator_does_not_wait_for_its_statements(formation):
    f = formation(ttl=8, retry_timeout=2)
    c0, w0, w1 = f.add("c0", 0), f.add("w0", 1), f.add("w1", 1)
    f.start().wait_candidate(w1)
    started = c0.sql("SELECT pg_postmaster_start_time()")
    # The statement times out after the ttl, so the lease was renewed while it hung.
    with frozen(c0.sql("SELECT pid FROM pg_stat_activity WHERE application_name = 'Patroni citus'")[0][0]):
        wait_until(lambda: "could not update pg_dist_node: timed out" in c0.proc.text(), BOUND, "the statement times out", every=0.2)
    assert c0.leads() and c0.sql("SELECT pg_postmaster_start_time()") == started and "task demote" not in c0.proc.text()

    # Adding a node hangs on a frozen primary, whose successor must be registered all the same.
    x0 = f.add("x0", 2)
    with frozen_machine(w0):
        x0.start()
        wait_until(lambda: (1, "127.0.0.1", w1.pg, "primary") in f.nodes(), BOUND, "the new primary is registered", every=0.2)
        w0.kill_all()
    w0.proc.wait()
    f.wait_registered()

    c0.citus("ALTER FUNCTION citus_add_node RENAME TO hidden")
    w0.start()
    wait_until(lambda: "citus_add_node" in c0.conditions().get("citus_update_fails", ""), BOUND, "the failure is reported", every=0.2)
    c0.citus("ALTER FUNCTION hidden RENAME TO citus_add_node")
    f.wait_registered()
    wait_until(lambda: "citus_update_fails" not in c0.conditions(), BOUND, "the condition ends", every=0.2)


def test_patroni_and_pgregent_in_one_cluster(formation):
    """Each program is the coordinator for a switchover from either program to the other."""
    f = formation(loop_wait=2)
    c0, c1, w0, w1 = f.add("c0", 0, "patroni"), f.add("c1", 0), f.add("w0", 1), f.add("w1", 1, "patroni")
    f.start().distribute()
    for first, coordinator in ((0, c0), (10 ** 6, c1)):
        if not coordinator.leads():
            f.switch_to(coordinator)
            f.wait_registered()
        with Writers(coordinator, first) as w:
            for new in (w1, w0):
                f.switch_to(new)
                w.wait_progress()
        assert w.errors == [] and w.lost(f) == set()
        f.wait_registered()
    assert len(c1.events("citus_queries_resumed")) == 2


@pytest.mark.parametrize("kind", ["consul", "etcd", "kubernetes", "raft", "zookeeper"])
def test_groups_on_each_dcs(formation, work, monkeypatch, kind):
    f = formation(store=stores.new(work, kind))
    c0, w0 = f.add("c0", 0), f.add("w0", 12)
    c0.start()
    w0.edit("citus: {", "# {")
    with monkeypatch.context() as env:
        env.setenv("PATRONI_CITUS_GROUP", "12")
        env.setenv("PATRONI_CITUS_DATABASE", DATABASE)
        w0.start()
    f.wait_registered()
    if kind == "kubernetes":
        leader = f.store.ask("GET", "/api/v1/namespaces/%s/endpoints/it-12" % f.store.namespace)["metadata"]
        assert leader["labels"]["citus-group"] == "12" and leader["annotations"]["leader"] == "w0"
    else:
        assert f.store.get("12/leader") == "w0"
    assert {name: (row["Group"], row["Role"]) for name, row in f.ctl.rows().items()} == {"c0": (0, "Leader"), "w0": (12, "Leader")}
    assert w0.post_when_free("/restart")[0] == 200
    wait_until(lambda: c0.events("citus_queries_resumed"), BOUND, "the restart has held the queries", every=0.2)
