"""What stands in conf/ for Prometheus, Grafana and balancers, with the real programs in front of two real members."""
import itertools
import json
import os
import re
import shutil
import subprocess

import psycopg2
import pytest

from failures.faults import settled
from programs import CONF, Haproxy, Keepalived, Pgbouncer, Prometheus
from basics.util import ROOT, wait_until

MEMBERS = 2
PASSWORD = "super-pass"
GRAFANA = ROOT + "/build/grafana"


def ok(*argv, **env):
    r = subprocess.run(argv, cwd=CONF, env=dict(os.environ, **env), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=120)
    assert r.returncode == 0, r.stdout


def test_rules():
    ok("promtool", "check", "config", "prometheus/prometheus.yml")
    ok("promtool", "test", "rules", "prometheus/alerts-test.yml", "prometheus/alerts-test-days.yml")


def test_haproxy_accepts_its_file():
    ok("haproxy", "-c", "-f", "haproxy.cfg")
    ok("haproxy", "-c", "-f", "haproxy.cfg", FOLLOW_DNS="1")


# ---- Prometheus and the dashboard


@pytest.fixture
def prometheus(cluster, work):
    p = Prometheus(work, cluster.members)
    wait_until(lambda: len(p.up()) == MEMBERS, 30, "Prometheus has scraped both members")
    yield p
    p.proc.kill()


def dashboard():
    with open(CONF + "/grafana/pgregent.json") as f:
        return json.load(f)


def test_dashboard_is_whole():
    board = dashboard()
    panels = board["panels"]
    assert len({p["id"] for p in panels}) == len(panels)
    taken = [(x, y) for p in panels for x, y in itertools.product(
        range(p["gridPos"]["x"], p["gridPos"]["x"] + p["gridPos"]["w"]), range(p["gridPos"]["y"], p["gridPos"]["y"] + p["gridPos"]["h"]))]
    assert len(set(taken)) == len(taken) and max(x for x, _ in taken) < 24, "panels overlap, or are too wide"
    known = {v["name"] for v in board["templating"]["list"]}
    assert known == {"datasource", "scope"} and all(p["datasource"]["uid"] == "${datasource}" for p in panels)


def compile_boards(work, boards):
    """{name: what Grafana's own types say against it}"""
    shutil.copy(os.path.join(os.path.dirname(__file__), "grafana.ts"), work)
    os.symlink(GRAFANA + "/node_modules", work + "/node_modules")
    for name, board in boards.items():
        with open("%s/%s.ts" % (work, name), "w") as f:
            f.write("import { Board } from './grafana';\nexport const board: Board = %s;\n" % json.dumps(board, indent=1))
    r = subprocess.run(["node_modules/.bin/tsc", "--noEmit", "--strict", "--skipLibCheck", "--module", "preserve",
                        "--target", "es2020", *("%s.ts" % name for name in boards)],
                       cwd=work, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=120)
    assert "grafana.ts(" not in r.stdout, r.stdout
    return {name: "".join(line + "\n" for line in r.stdout.splitlines() if line.startswith(name + ".ts(")) for name in boards}


def test_dashboard_is_as_grafana_wants_it(work):
    """By the types of @grafana/schema; and they do refuse what is wrong, each of these at its place."""
    def changed(change):
        board = dashboard()
        change(board, next(p for p in board["panels"] if p["type"] == "timeseries"))
        return board
    wrong = {
        "kind": (lambda b, p: p.update(type="graf"), '"graf"'),
        "option": (lambda b, p: p["options"]["legend"].update(displayMode="lst"), '"lst"'),
        "misspelled": (lambda b, p: p["fieldConfig"]["defaults"]["custom"].update(lineWith=1), "lineWith"),
        "missing": (lambda b, p: p["targets"][0].pop("expr"), "expr"),
        "number": (lambda b, p: b["templating"]["list"][0].update(refresh=9), "9"),
    }
    said = compile_boards(work, dict({name: changed(change) for name, (change, _) in wrong.items()}, board=dashboard()))
    assert said["board"] == ""
    for name, (_, word) in wrong.items():
        assert word in said[name], (name, said[name])


def test_dashboard_shows_something(cluster, prometheus):
    """Each query has an answer; the panel of restarts after a restart."""
    wait_until(lambda: prometheus.query("count_over_time(pgregent_process_restarts_total{process='files'}[10s]) > 2"), 20, "samples before it")
    os.kill(cluster.leader().helper("files"), 9)
    for panel in dashboard()["panels"]:
        for target in panel["targets"]:
            expr = target["expr"].replace("$scope", "it").replace("$__rate_interval", "1m")
            assert "$" not in expr
            wait_until(lambda: prometheus.query(expr), 30, "%s: %s" % (panel["title"], expr), every=0.2)
    leads = dashboard()["panels"][0]["targets"][0]["expr"].replace("$scope", "it")
    assert [labels["name"] for labels, _ in prometheus.query(leads)] == [cluster.leader().name]


def test_alerts_look_at_something(prometheus):
    """Conditions are false here, so nothing is found by them: 0 and 1 instead show that both sides of each comparison have series."""
    conditions = prometheus.conditions()
    assert len(conditions) == 22
    # This cluster has no embedded etcd, pooler or backups. test_rest_cluster.py checks that the metrics of all alerts exist.
    for name in ("EtcdVoterDown", "PoolerClientsWait", "ArchivingFails", "BackupAtRisk", "BackupNotVerified"):
        del conditions["Pgregent" + name]
    # These select what a healthy cluster does not have. test_alerts_for_conditions provokes them.
    for name in ("CriticalCondition", "WarningCondition", "Failover"):
        del conditions["Pgregent" + name]
    for name, condition in conditions.items():
        # There is no yesterday. And where one side takes away from the other, each of them is asked.
        for part in re.sub(r"(==|!=|[<>]=?) ", r"\1 bool ", condition.replace("offset 5m", "offset 2s")).split(" unless on (scope) "):
            wait_until(lambda: prometheus.query(part), 20, "%s: %s" % (name, part), every=0.2)


def test_alerts(cluster, prometheus):
    """Silent while all is well; without its store the cluster has no leader."""
    wait_until(lambda: set(prometheus.alerts().values()) == {"inactive"}, 20, lambda: prometheus.alerts())
    cluster.store.proc.kill()
    try:
        wait_until(lambda: prometheus.alerts()["PgregentNoLeader"] == "pending", 30, lambda: prometheus.alerts(), every=0.2)
    finally:
        cluster.store.start()
    settled(cluster)
    wait_until(lambda: prometheus.alerts()["PgregentNoLeader"] == "inactive", 30, lambda: prometheus.alerts(), every=0.2)
    assert prometheus.alerts()["PgregentTwoLeaders"] == "inactive"


def test_alerts_for_conditions(cluster, prometheus):
    def wait_alerts(**wanted):
        def holds():
            return all((prometheus.alerts()["Pgregent" + name] != "inactive") == active for name, active in wanted.items())
        wait_until(holds, 90, lambda: (wanted, prometheus.alerts()), every=0.2)
    leader = settled(cluster)
    wait_alerts(WarningCondition=False, CriticalCondition=False, WritesFail=False, NoFailover=False)
    leader.sql("CREATE DATABASE closed ALLOW_CONNECTIONS false")
    wait_alerts(WarningCondition=True, CriticalCondition=False, WritesFail=True, NoFailover=False)
    assert prometheus.query("ALERTS{alertname='PgregentWarningCondition',condition='database_refuses_sessions'}")
    leader.sql("DROP DATABASE closed")
    wait_alerts(WarningCondition=False, WritesFail=False)
    cluster.store.proc.kill()
    try:
        wait_alerts(CriticalCondition=True)
        assert prometheus.query("ALERTS{alertname='PgregentCriticalCondition',condition='dcs_unreachable'}")
    finally:
        cluster.store.start()
    leader = settled(cluster)
    wait_alerts(CriticalCondition=False)
    cluster.wait_followed(leader)
    leader.kill_all()
    try:
        wait_alerts(Failover=True, NoFailover=True, LeaderChanged=False)
    finally:
        leader.start()
    settled(cluster)
    wait_alerts(NoFailover=False)


# ---- balancers


@pytest.fixture
def haproxy(cluster, work):
    p = Haproxy(work, cluster.members)
    yield p
    p.proc.kill()


def connect(port, user="postgres", password=PASSWORD):
    db = psycopg2.connect(host="127.0.0.1", port=port, user=user, password=password, dbname="postgres", connect_timeout=5)
    db.autocommit = True
    return db


def server_of(db):
    """The port of the server that answers this session; None when it was ended."""
    try:
        with db.cursor() as cursor:
            cursor.execute("SELECT current_setting('port')::int")
            return cursor.fetchone()[0]
    except psycopg2.Error:
        return None


def server_at(port, **login):
    try:
        db = connect(port, **login)
    except psycopg2.Error:
        return None
    try:
        return server_of(db)
    finally:
        db.close()


def switch(cluster):
    """The new leader."""
    old = settled(cluster)
    cluster.wait_followed(old)
    code, text = old.status("/switchover", "POST", {"leader": old.name}, 40)
    assert code == 200, text
    return cluster.wait_leader(20, but=old)


def test_haproxy_follows_the_leader(cluster, haproxy):
    old = settled(cluster)
    wait_until(lambda: server_at(haproxy.writes) == old.pg, 10, "writes go to the leader")
    wait_until(lambda: server_at(haproxy.reads) == cluster.others(old)[0].pg, 10, "reads go to the replica")

    def session_at_leader():
        """HAProxy takes every server for a good one until it has asked it once."""
        c = connect(haproxy.writes)
        if server_of(c) == old.pg:
            return c
        return c.close()
    session = wait_until(session_at_leader, 10, "a session at the leader")
    new = switch(cluster)
    wait_until(lambda: server_at(haproxy.writes) == new.pg, 10, "writes go to the new leader")
    wait_until(lambda: server_of(session) is None, 5, "no session to the old leader is kept")
    wait_until(lambda: server_at(haproxy.reads) == old.pg, 30, "reads go to the new replica")


def test_pgbouncer_keeps_its_clients(cluster, haproxy, work):
    old = settled(cluster)
    old.sql("DROP ROLE IF EXISTS app; CREATE ROLE app LOGIN PASSWORD 'app-pass'")
    login = {"user": "app", "password": "app-pass"}
    bouncer = Pgbouncer(work, haproxy, PASSWORD)
    try:
        wait_until(lambda: server_at(bouncer.port, **login) == old.pg, 15, "a role that only PostgreSQL knows gets to the leader")
        with pytest.raises(psycopg2.OperationalError, match="password authentication failed|SASL authentication failed"):
            connect(bouncer.port, "app", "wrong")
        session = connect(bouncer.port, **login)
        assert server_of(session) == old.pg
        new = switch(cluster)
        wait_until(lambda: server_of(session) == new.pg, 20, "the same session writes at the new leader")
    finally:
        bouncer.proc.kill()


def has_address():
    return "192.0.2.10/" in subprocess.run(["ip", "-4", "addr", "show", "dev", "eth0"], stdout=subprocess.PIPE, text=True, timeout=10).stdout


@pytest.mark.skipif(os.environ.get("PGREGENT_OWN_NETWORK") != "yes", reason="keepalived IS NOT TESTED: it needs root")
def test_keepalived_gives_the_address_to_the_leader(cluster, work):
    old = settled(cluster)
    k = Keepalived(work, old)
    try:
        wait_until(has_address, 10, "the leader has the address")
        switch(cluster)
        wait_until(lambda: not has_address(), 10, "who leads no more has lost it")
    finally:
        k.stop()
