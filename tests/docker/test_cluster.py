"""The compose cluster, and what a member's end, pause or lost network does to it."""
import datetime
import json
import os
import shlex
import time
import urllib.request

import pytest
import yaml

import rig
from basics.pace import Pace

TTL = 30
# Quorum commit would hold back the commits of a former leader, and so hide a late fence.
NO_STANDBY = "-c synchronous_commit=local"


@pytest.fixture
def leader(cluster):
    """(service, container, address, all addresses) of the leader in a cluster that is whole."""
    cluster.wait_settled()
    name = cluster.leader()
    container = cluster.container(name)
    hosts = [rig.address(cluster.container(f"node{i}")) for i in (1, 2, 3)]
    return name, container, rig.address(container), hosts


def others(leader):
    return [h for h in leader[3] if h != leader[2]]


def follower(cluster, leader):
    return next(n for n in ("node1", "node2", "node3") if n != leader[0])


@pytest.mark.parametrize("variants", [[], ["sync"], ["standby"], ["pgbouncer"], ["raft"]], ids=lambda v: "".join(v) or "alone")
@pytest.mark.parametrize("version", rig.COMPOSES)
def test_valid(version, variants):
    rig.Cluster(*variants, version=version).compose("config", "-q")


def test_valid_files_of_grafana():
    """Debian has no Grafana to start. What it is given has to be there, and to name what the cluster has."""
    def read(*path):
        with open(os.path.join(rig.REPO, "docker", *path)) as f:
            return yaml.safe_load(f)
    services = read("compose.yml")["services"]
    grafana = services["grafana"]
    outside = {v.split(":")[1]: v.split(":")[0] for v in grafana["volumes"]}
    source, = read(outside["/etc/grafana/provisioning/datasources/pgregent.yml"])["datasources"]
    host, port = source["url"].removeprefix("http://").split(":")
    assert services[host]["profiles"] == grafana["profiles"] and services[host]["ports"][0].endswith(":" + port)
    provider, = read(outside["/etc/grafana/provisioning/dashboards/pgregent.yml"])["providers"]
    place, name = os.path.split(grafana["environment"]["GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH"])
    assert place == provider["options"]["path"]
    variables = read(outside[place], name)["templating"]["list"]
    assert [v["query"] for v in variables if v["type"] == "datasource"] == [source["type"]]


@pytest.mark.parametrize("version", rig.COMPOSES)
def test_works_without_options(cluster, version):
    """On a terminal, as the README says."""
    for node in ("node1", "node2", "node3"):
        assert len(cluster.members(node)) == 3
    command = [*rig.Cluster(version=version).argv, "exec", "node1", "pgregentctl", "list"]
    assert "node2" in rig.run("script", "-qec", shlex.join(command), "/dev/null", cwd=rig.REPO).stdout


def test_haproxy_divides(cluster):
    host = rig.address(cluster.container("haproxy"))
    for port, replica in ((5000, False), (5001, True)):
        with rig.connect(host, port=port) as db, db.cursor() as cursor:
            cursor.execute("SELECT pg_is_in_recovery()")
            assert cursor.fetchone()[0] is replica
    page = urllib.request.urlopen(f"http://{host}:7000/", timeout=5).read().decode()
    assert "writes" in page and "node3" in page


def test_prometheus_scrapes_all(cluster):
    monitoring = ("--profile", "monitoring")
    cluster.compose(*monitoring, "up", "-d", "--no-build", "prometheus")
    try:
        url = f"http://{rig.address(cluster.compose(*monitoring, 'ps', '-q', 'prometheus'))}:9090/api/v1/"

        def running():
            try:
                with urllib.request.urlopen(url + "query?query=sum(patroni_postgres_running)", timeout=5) as r:
                    return [x["value"][1] for x in json.load(r)["data"]["result"]] == ["3"]
            except OSError:
                return False
        rig.wait_for("three members in Prometheus", 60, running, every=0.5)
        with urllib.request.urlopen(url + "rules", timeout=5) as r:
            assert "PgregentNoLeader" in r.read().decode()
    finally:
        cluster.compose(*monitoring, "rm", "-s", "-f", "-v", "prometheus")


def writers(leader):
    """One at the leader, which has begun, and one at each of the others."""
    first = rig.Writer(leader[2])
    rig.wait_for("writes", 20, lambda: len(first.acks) > 20)
    return first, [rig.Writer(h) for h in others(leader)]


def written(host, writers):
    """Whatever was acknowledged is there."""
    with rig.connect(host) as db, db.cursor() as cursor:
        cursor.execute("SELECT n FROM writes")
        lost = {n for w in writers for _, n in w.acks} - {n for n, in cursor.fetchall()}
    assert not lost, sorted(lost)[:10]


def test_stop_hands_over(cluster, leader):
    old, new = writers(leader)
    rig.wait_for("answers of the replicas", 20, lambda: all(w.refused for w in new))
    began = time.monotonic()
    with Pace() as pace:
        rig.docker("stop", "-t", "60", leader[1])
        took = time.monotonic() - began
        first = rig.first_ack(new, 10)
        missed = pace.took(old.acks[-1][0], first)
    for w in (old, *new):
        w.stop()
    print(f"stopped in {took:.1f} s, nobody wrote for {first - old.acks[-1][0]:.2f} s, {missed:.2f} of them while the machine ran")
    assert rig.docker("inspect", "-f", "{{.State.ExitCode}}", leader[1]) == "0"
    rig.docker("start", leader[1])
    cluster.wait_settled()
    written(others(leader)[0], (old, *new))
    assert took < 30 and missed < 1


def test_kill_fails_over_and_data_stays(cluster, leader):
    old, new = writers(leader)
    rig.docker("kill", leader[1])
    rig.first_ack(new, 2 * TTL)
    for w in (old, *new):
        w.stop()
    rig.docker("start", leader[1])
    cluster.wait_settled()
    # It was rewound, not copied anew.
    log = rig.docker("logs", leader[1])
    assert "job started name=pg_basebackup" not in log[log.rindex("supervisor of demo."):]


def pause(old, new, container):
    """The container stands still until another member leads. How many answers it gave after it woke."""
    rig.docker("pause", container)
    try:
        time.sleep(0.5)  # answers that were on their way
        counts = [len(w.acks) for w in old]
        rig.first_ack(new, 2 * TTL)
    finally:
        rig.docker("unpause", container)
    rig.wait_for("the end of all sessions", 30, lambda: all(w.lost for w in old), every=0.02)
    for w in (*old, *new):
        w.stop()
    late = [len(w.acks) - c for w, c in zip(old, counts)]
    print(f"answers that were under way: {sum(late)} of {len(old)}")
    assert max(late) <= 1
    return sum(late)


def test_pause_ends_the_lease(cluster, leader):
    """All processes wake at the same moment: a session may get the answer that was under way, and no other one.

    That holds only if the supervisor runs before the backends, so it needs real-time scheduling."""
    assert "no real-time scheduling" not in rig.docker("logs", leader[1])
    old = [rig.Writer(leader[2], NO_STANDBY) for _ in range(8)]
    rig.wait_for("writes", 20, lambda: all(len(w.acks) > 20 for w in old))
    pause(old, [rig.Writer(h) for h in others(leader)], leader[1])
    cluster.wait_settled(node=follower(cluster, leader))


def test_cut_off_network_ends_the_lease(cluster, leader):
    """Who is still in the container writes until the lease ends, and not after the next leader has begun."""
    network = rig.docker("inspect", "-f", "{{range $k, $v := .NetworkSettings.Networks}}{{$k}}{{end}}", leader[1])
    script = ('i=0; while psql -U postgres -qAtc "INSERT INTO writes VALUES (-$((i += 1)))" >/dev/null 2>&1; '
              "do cut -d' ' -f1 /proc/uptime; done")
    new = [rig.Writer(h) for h in others(leader)]
    rig.docker("network", "disconnect", network, leader[1])
    try:
        local = rig.docker("exec", "-e", "PGOPTIONS=" + NO_STANDBY, leader[1], "bash", "-c", script, timeout=2 * TTL).splitlines()
        first = rig.first_ack(new, 2 * TTL)
    finally:
        rig.docker("network", "connect", "--alias", leader[0], network, leader[1])
    for w in new:
        w.stop()
    with open("/proc/uptime") as f:
        offset = float(f.read().split()[0]) - time.monotonic()
    print(f"{len(local)} writes in the container, the last one {first + offset - float(local[-1]):.1f} s before the next leader's first")
    assert float(local[-1]) < first + offset
    cluster.wait_settled()


def test_switchover_under_load_through_the_pooler(cluster, leader):
    with open(os.path.join(rig.REPO, "conf/demo/switchover.sh")) as f:
        out = rig.docker("exec", "-i", cluster.container("node1"), "bash", input=f.read())
    assert "Successfully switched over" in out and " transactions, 0 errors" in out


def test_writes_go_on_without_etcd(cluster, leader):
    stores = [cluster.container(f"etcd{i}") for i in (1, 2, 3)]
    writer = rig.Writer(leader[2])
    rig.wait_for("writes", 20, lambda: writer.acks)
    rig.docker("pause", *stores)
    try:
        ends = time.monotonic() + TTL + 5
        rig.wait_for("writes after the end of the lease", 2 * TTL, lambda: writer.acks[-1][0] > ends or writer.lost)
    finally:
        rig.docker("unpause", *stores)
        writer.stop()
    assert not writer.lost


def test_down_and_up_lose_nothing_and_cost_no_ttl(cluster, leader):
    old, new = writers(leader)
    cluster.compose("down")
    for w in (old, *new):
        w.stop()
    cluster.containers.clear()
    cluster.compose("up", "-d", "--no-build")
    nodes = [cluster.container(f"node{i}") for i in (1, 2, 3)]
    again = [rig.Writer(rig.address(n)) for n in nodes]
    first = rig.first_ack(again, 4 * TTL) + time.time() - time.monotonic()
    for w in again:
        w.stop()
    # A wait for a ttl would begin with the start of the member that leads now.
    host, node = next((w.host, n) for w, n in zip(again, nodes) if w.acks)
    started = datetime.datetime.fromisoformat(rig.docker("inspect", "-f", "{{.State.StartedAt}}", node)[:19] + "+00:00").timestamp()
    print(f"{len(old.acks)} writes before the stop, and the next one {first - started:.1f} s after the start")
    written(host, (old, *new, *again))
    assert first - started < TTL
    cluster.wait_settled()
