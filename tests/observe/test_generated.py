"""What pgregentctl generate prints, in the real Prometheus and HAProxy."""
import json
import os
import subprocess
import time

import psycopg2
import pytest

from basics.pki import pki  # noqa: F401
from basics.util import Process, free_port, wait_until
from failures.faults import settled
from members.ctl_rig import Ctl
from namespaces.machines import STATE, connect, create_application, machines_on_bridge, three_commands
from programs import CONF, PrometheusClient

ODD_NAME = 'a "b"\\ #c'


def address_behind(machines, balancer, port):
    try:
        with connect(machines, host=balancer.address, port=port, sslmode="verify-ca", target_session_attrs="any") as conn:
            cursor = conn.cursor()
            cursor.execute("SELECT host(inet_server_addr())")
            return cursor.fetchone()[0]
    except psycopg2.OperationalError:
        return None


def wait_balanced(machines, balancer, leader):
    """HAProxy takes every server for a good one until it has checked it, so one connection proves nothing."""
    wanted = [{leader.address}, {m.address for m in machines if m is not leader}]
    wait_until(lambda: [{address_behind(machines, balancer, port) for _ in range(6)} for port in (5000, 5001)] == wanted, 60,
               "writes go to the leader, and reads to the replicas", every=0.5)


def install(node, monitor):
    """The commands of docs/reference/monitoring.md. No file is edited."""
    for directory in ("haproxy", "prometheus"):
        os.makedirs(f"{monitor.disk}/etc/{directory}", exist_ok=True)
    for what, path in (("prometheus", "prometheus/prometheus.yml"), ("alerts", "prometheus/pgregent-alerts.yml"), ("ca", "prometheus/main-ca.crt"),
                       ("haproxy", "haproxy/haproxy.cfg"), ("ca", "haproxy/main-ca.crt")):
        monitor.write("/etc/" + path, node.ok("pgregentctl", "generate", what))
    monitor.ok("promtool", "check", "config", "/etc/prometheus/prometheus.yml")
    monitor.ok("haproxy", "-c", "-f", "/etc/haproxy/haproxy.cfg")


def start_prometheus(monitor):
    monitor.start("prometheus", "--config.file=/etc/prometheus/prometheus.yml", "--storage.tsdb.path=/var/lib/prometheus")
    return PrometheusClient(monitor.address + ":9090")


def wait_scraped(prometheus, machines):
    since = time.time()
    wait_until(lambda: prometheus.up() and {labels["instance"] for labels, _ in prometheus.query(f"up == 1 and timestamp(up) > {since}")} ==
               {m.address + ":8008" for m in machines}, 90, "these members are scraped again", every=1)


@pytest.mark.skipif(os.geteuid() != 0, reason="A CLUSTER OF init IS NOT TESTED: it needs root")
def test_generated_files_survive_a_leave(work):
    with machines_on_bridge(work, 4) as (*machines, monitor):
        first, second, third = machines
        create_application(three_commands(machines))
        install(second, monitor)
        assert monitor.read("/etc/haproxy/main-ca.crt") == first.read(STATE + "/postgres-ca.crt")
        monitor.start("haproxy", "-db", "-f", "/etc/haproxy/haproxy.cfg")
        prometheus = start_prometheus(monitor)
        wait_scraped(prometheus, machines)
        wait_balanced(machines, monitor, first)

        third.power_off()
        wait_until(lambda: "node3" not in first.members(), 60, "the member key of node3 expires", every=0.5)
        done = first.run("pgregentctl", "generate", "haproxy")
        assert "Warning: node3 is omitted" in done.stderr and "# node3 is omitted" in done.stdout and third.address not in done.stdout

        rest_ca = first.read(STATE + "/rest-ca.crt")
        assert "repeat pgregentctl generate" in first.ok("pgregent", "leave", "node3", "--force")
        assert rest_ca not in first.read(STATE + "/rest-ca.crt")
        machines.remove(third)
        wait_scraped(prometheus, machines)
        assert prometheus.query("up{job='pgregent', scope='main'} == 1") and not prometheus.query(prometheus.conditions()["PgregentNoLeader"])
        assert '"role": "primary"' in monitor.ok("curl", "-s", "--cacert", "/etc/haproxy/main-ca.crt", "--connect-to", f"::{first.address}:8008",
                                                 "https://monitoring.pgregent.internal/primary")
        first.ok("pgregentctl", "switchover", "--candidate", "node2", "--force")
        wait_until(lambda: second.members().get("node2") == ("Leader", "running"), 60, "node2 leads", every=0.5)
        wait_balanced(machines, monitor, second)
        done = first.run("pgregentctl", "generate", "prometheus")
        assert (done.returncode, done.stderr) == (0, "") and "node3" not in done.stdout


def check_files(ctl, work):
    """Both programs accept the files, and each reaches the members with them."""
    members, ports = ctl.cluster.members, {port: free_port() for port in (5000, 5001, 7000, 9090)}
    haproxy = ctl.ok("generate", "haproxy", "--ca-file", work + "/it-ca.crt").replace("\tuser haproxy\n\tgroup haproxy\n", "")
    haproxy = haproxy.replace("abns@pgregent-it", f"abns@pgregent-{ports[7000]}")
    for port in (5000, 5001, 7000):
        haproxy = haproxy.replace(f"bind :{port}\n", f"bind 127.0.0.1:{port}\n").replace(f"1:{port}\n", f"1:{ports[port]}\n")
    for name, text in (("haproxy.cfg", haproxy), ("prometheus.yml", ctl.ok("generate", "prometheus")),
                       ("pgregent-alerts.yml", ctl.ok("generate", "alerts"))):
        with open(f"{work}/{name}", "w") as f:
            f.write(text)
    subprocess.run(["promtool", "check", "config", work + "/prometheus.yml"], check=True, timeout=60)
    prometheus, statistics = PrometheusClient(f"127.0.0.1:{ports[9090]}"), f"http://127.0.0.1:{ports[7000]}/;csv"
    running = [Process(["haproxy", "-db", "-f", work + "/haproxy.cfg"], work + "/haproxy.log"),
               Process(["prometheus", f"--config.file={work}/prometheus.yml", f"--storage.tsdb.path={work}/{ports[9090]}",
                        "--web.listen-address=" + prometheus.url], work + "/prometheus.log")]

    def passed():
        rows = subprocess.run(["curl", "-s", "--noproxy", "*", statistics], capture_output=True, text=True, timeout=30).stdout.splitlines()
        return {tuple(row.split(",")[:2]) for row in rows if "L7OK," in row and not row.startswith("it-is-primary")}
    try:
        leader = settled(ctl.cluster)
        wanted = {("it-writes" if m is leader else "it-reads", m.name) for m in members}
        wait_until(lambda: passed() == wanted, 60, lambda: f"HAProxy's checks pass: {passed()}", every=0.5)
        wait_until(lambda: len(prometheus.up()) == len(members), 90, "all members are scraped", every=1)
    finally:
        for process in running:
            process.kill()


def test_generated_files_of_another_cluster(cluster, work, pki):  # noqa: F811
    ctl = Ctl(cluster)
    with open(CONF + "/prometheus/alerts.yml") as f:
        assert ctl.ok("generate", "alerts") == f.read()
    assert b"need no certificate authority" in ctl.run("generate", "ca").stderr
    assert [ctl.run("generate", *words).returncode for words in ((), ("nginx",), ("haproxy", "--ca-file", "a'b"), ("haproxy", "--bind", "a b"),
                                                                     ("prometheus", "--bind", "::1"))] == [2] * 5

    unused = free_port()
    cluster.store.put("members/" + ODD_NAME, json.dumps({"api_url": f"http://[::1]:{unused}/patroni",
                                                         "conn_url": f"postgres://127.0.0.1:{unused}/p"}))
    cluster.store.put("members/bad", json.dumps({"api_url": f"http://127.0.0.1:{unused}/patroni", "conn_url": "postgres://a b#c:1/p"}))
    done = ctl.run("generate", "haproxy")
    assert b"bad is omitted" in done.stderr and b"a b" not in done.stdout and b"server a__b____c:1 127.0.0.1" in done.stdout
    check_files(ctl, work)
    for name in (ODD_NAME, "bad"):
        cluster.store.delete("members/" + name)

    for m in cluster.members:
        with open(m.yml) as f:
            text = f.read()
        with open(m.yml, "w") as f:
            f.write(text.replace("restapi:\n", f"restapi:\n  certfile: {work}/server.crt\n  keyfile: {work}/server.key\n  cafile: {work}/ca.pem\n"))
    for name, parts in (("server.crt", ["server.crt"]), ("server.key", ["server.key"]), ("ca.pem", ["ca.key", "ca.crt"])):
        with open(f"{work}/{name}", "wb") as f:
            f.write(subprocess.check_output(["cat", *parts], cwd=pki))
    ctl.ok("reload", "it", "--force")
    wait_until(lambda: all('"https://' in cluster.store.get("members/" + m.name) for m in cluster.members), 60, "both members use TLS")
    with open(work + "/it-ca.crt", "w") as out, open(pki + "/ca.crt") as ca:
        assert ctl.ok("generate", "ca") == (text := ca.read()), "the file's private key is not printed"
        out.write(text)
    check_files(ctl, work)
