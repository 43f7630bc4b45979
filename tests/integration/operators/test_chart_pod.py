"""The agent and pgregentctl in a pod whose file has the section kubernetes.chart. The test writes the volume as the kubelet does."""
import itertools
import json
import os
import pathlib
import re
import shutil
import signal
import socket
import ssl
import struct
import subprocess

import psycopg2
import pytest

from basics.pki import pki  # noqa: F401: fixture
from basics.servers import use_installed
from basics.util import descendants, pg_bin, wait_until
from namespaces.pods import Pod, write

pytestmark = pytest.mark.root
RIGHTS = {"endpoints": "get list watch create patch", "pods": "get list watch patch", "services": "create"}
LABELS = {"application": "pgregent", "cluster-name": "shop"}
DCS = {"ttl": 20, "loop_wait": 2, "retry_timeout": 8, "synchronous_mode": "quorum", "failsafe_mode": True, "postgresql": {"use_pg_rewind": True}}
FOR_SUCCESSOR = "the new configuration file is for the pod that replaces this one"
OF_MACHINES = r"10\.9\.0\.\d|[vV]irtual IP|modprobe|systemctl|sysctl|node's file|load balancer|pgregent set|the RAM"


class Release:
    def __init__(self, space, certificates, replicas, use_endpoints=True):
        self.use_endpoints = use_endpoints
        self.space, self.certificates, self.versions, self.pods = space, certificates, itertools.count(), []
        # The first pod is to lead, so it starts as a release of one pod, which waits for no other.
        self.chart, self.rules, self.certificate = {"replicas": 1, "pod_settings": "a", "tls_secret": "shop-tls"}, [], "server"
        for number in range(replicas):
            self.pods.append(self.start(f"shop-{number}", "pgregent"))
            self.pods[-1].wait_label("role", "replica" if number else "primary")
            if self.chart["replicas"] != replicas:
                self.chart["replicas"] = replicas
                self.upgrade()
        self.leader = self.pods[0]

    def project(self, pod):
        """Writes a new directory, and then replaces the link ..data."""
        volume, version = pod.dir + "/file", f"..{next(self.versions)}"
        settings = {"scope": "shop", "bootstrap": {"dcs": DCS, "initdb": ["data-checksums", "no-sync", {"locale": "C"}]},
                    "kubernetes": {"labels": {"application": "pgregent"}, "use_endpoints": self.use_endpoints, "chart": self.chart},
                    "pooler": {"listen": pod.address + ":6432", "read_listen": pod.address + ":6433", "limit_connections": True,
                               "authentication": {"password": "pooler-secret"}},
                    "postgresql": {"data_dir": pod.dir + "/pgdata/data", "pg_hba": [
                        "local all all trust", "hostssl replication standby all scram-sha-256", *self.rules, "host all all all scram-sha-256"]}}
        write(f"{volume}/{version}/pgregent.yml", json.dumps(settings), 0o600)
        for name, source in {"tls.crt": self.certificate + ".crt", "tls.key": self.certificate + ".key", "ca.crt": "ca.crt"}.items():
            write(f"{volume}/{version}/tls/{name}", pathlib.Path(self.certificates, source).read_text(), 0o600)
        old = os.path.realpath(volume + "/..data")
        os.symlink(version, volume + "/..data_tmp")
        os.rename(volume + "/..data_tmp", volume + "/..data")
        if os.path.islink(volume + "/tls"):
            shutil.rmtree(old)
        else:
            for name in ("pgregent.yml", "tls"):
                os.symlink("..data/" + name, f"{volume}/{name}")

    def start(self, name, *command, labels=LABELS):
        pod = Pod(self.space, name, labels)
        volume = pod.dir + "/file"
        self.project(pod)
        return pod.start({"PATRONI_NAME": name, "PATRONI_KUBERNETES_NAMESPACE": self.space.name, "PATRONI_KUBERNETES_POD_IP": pod.address,
                          "POD_IP": pod.address, "PATRONICTL_CONFIG_FILE": volume, "ALLOW_NOSSL": "true",
                          "SSL_CERTIFICATE_FILE": volume + "/tls/tls.crt", "SSL_PRIVATE_KEY_FILE": volume + "/tls/tls.key",
                          "PATRONI_SUPERUSER_PASSWORD": "super-secret", "PATRONI_REPLICATION_PASSWORD": "standby-secret",
                          "PATRONI_RESTAPI_USERNAME": "pgregent", "PATRONI_RESTAPI_PASSWORD": "rest-secret"},
                         (*command, volume) if command == ("pgregent",) else command)

    def job(self):
        pod = self.start("shop-job", "sh", "-c", "echo started; exec sleep 900", labels={})
        wait_until(lambda: "started" in pod.proc.text(), 30, "the Job's pod runs")
        return pod

    def upgrade(self):
        for pod in self.pods:
            self.project(pod)

    def delete(self, pod):
        pod.proc.signal(signal.SIGTERM)
        pod.proc.wait(60)
        self.space.server.change("DELETE", f"{self.space.path}/pods/{pod.name}?gracePeriodSeconds=0", None)
        self.pods.remove(pod)

    def conditions(self):
        return json.loads(self.leader.run("pgregentctl", "status", "--format", "json").stdout)["conditions"]

    def wait_healthy(self):
        wait_until(lambda: self.leader.run("pgregentctl", "status").returncode == 0, 90, self.conditions, every=1)


@pytest.fixture
def install(namespace, pki):  # noqa: F811
    return lambda replicas: Release(namespace(RIGHTS), pki, replicas)


def ctl(pod, *words, status=0, stdin=""):
    done = pod.run("pgregentctl", *words, stdin=stdin)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout + done.stderr


def served_certificate(pod, port):
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with socket.create_connection((pod.address, port), 10) as plain:
        plain.sendall(struct.pack("!ii", 8, 80877103))
        assert plain.recv(1) == b"S"
        with context.wrap_socket(plain) as tls:
            return tls.getpeercert(True)


def test_the_job_works_from_a_pod_that_is_no_member(install):
    shop = install(2)
    job, leader = shop.job(), shop.leader
    file = pathlib.Path(job.dir, "password")

    def create_app(content, *words, status=0):
        file.write_bytes(content)
        said = ctl(job, "create-app", "web", "--password-file", str(file), *words, status=status)
        assert "s3cr" not in said and "Warning" not in said, said
        return said

    def verifier():
        return leader.sql("SELECT rolpassword FROM pg_authid WHERE rolname = 'web'")

    for content, reason in {b"": "is empty", b"\xef\xbb\xbf\r\n": "is empty", b"s3cr\ns3cr\n": "one line", b"s3cr\0t": "one line",
                            b"s3cr" * 300: "over 1023 bytes"}.items():
        assert reason in create_app(content, status=1)
    assert "No such file" in ctl(job, "create-app", "web", "--password-file", "/nowhere", status=1) and verifier() == []
    assert "Created the role web" in create_app("s3cr 't:ä".encode())
    first = verifier()
    for port in (5432, 6432):
        assert leader.sql("SELECT current_user", user="web", dbname="web", password="s3cr 't:ä", port=port) == [("web",)]
    for encoding, end in (("utf-8", "\n"), ("utf-8-sig", "\r\n"), ("utf-16", "\r\n")):
        assert "Nothing was changed" in create_app(("s3cr 't:ä" + end).encode(encoding))
    assert "Nothing was changed" in ctl(job, "create-app", "web", "--password-file", "-", stdin="s3cr 't:ä\n")
    # A run that was killed before its last step must not leave the password to be replaced by the next plain run.
    leader.sql("COMMENT ON ROLE web IS 'created by pgregentctl create-app, which has not finished'")
    create_app("s3cr 't:ä".encode())
    assert "Nothing was changed" in ctl(job, "create-app", "web") and verifier() == first
    changed = json.loads(create_app(b"s3cr-2\n", "--format", "json"))
    assert changed["changed"] and changed["password"] is None
    assert leader.sql("SELECT 1", user="web", dbname="web", password="s3cr-2") == [(1,)]

    assert "Warning" not in ctl(job, "edit-config", "--force", "--apply", "-", stdin='{"postgresql": {"parameters": {"max_connections": 123}}}')
    shop.wait_healthy()
    ctl(job, "restart", "shop", "--rolling", "--force", "--allow-fewer-standbys")
    for pod in shop.pods:
        assert pod.sql("SHOW max_connections") == [("123",)]
    started = [pod.sql("SELECT pg_postmaster_start_time()") for pod in shop.pods]
    ctl(job, "restart", "shop", "--rolling", "--force")
    assert [pod.sql("SELECT pg_postmaster_start_time()") for pod in shop.pods] == started


def test_new_files_of_the_volume_are_reloaded_unless_they_are_for_the_next_pod(install, pki):  # noqa: F811
    shop = install(1)
    pod = shop.leader

    def rejected():
        return [user for (user,), in pod.sql("SELECT user_name FROM pg_hba_file_rules WHERE auth_method = 'reject'")]

    def renew(name):
        shop.certificate = name
        shop.upgrade()
        expected = ssl.PEM_cert_to_DER_cert(pathlib.Path(pki, name + ".crt").read_text())
        for port in (5432, 6432):
            wait_until(lambda: served_certificate(pod, port) == expected, 30, f"port {port} has the new certificate", every=0.3)

    pod.wait_sql("CREATE ROLE web LOGIN PASSWORD 'x'", None)
    pod.wait_sql("SELECT 1", [(1,)], user="web", password="x", port=6432)
    assert "kubelet" not in pod.proc.text()
    shop.rules = ["host all one all reject"]
    shop.upgrade()
    wait_until(lambda: rejected() == ["one"], 30, "the rule is written", every=0.3)
    renew("server2")
    with pytest.raises(psycopg2.OperationalError, match="pg_hba.conf rejects"):
        pod.sql("SELECT 1", user="one", password="x")

    shop.rules, shop.chart["pod_settings"] = ["host all two all reject"], "b"
    renew("server")
    assert pod.proc.text().count("not reloading: " + FOR_SUCCESSOR) == 1
    pod.proc.signal(signal.SIGHUP)
    wait_until(lambda: pod.proc.text().count("not reloading: " + FOR_SUCCESSOR) == 2, 30, "SIGHUP does not load that file either")
    assert "never tried" not in pod.rest("/pgregent/member")[1]
    worker, = [pid for pid in descendants(pod.proc.pid) if pathlib.Path(f"/proc/{pid}/comm").read_text() == "pgregent-worker\n"]
    os.kill(worker, signal.SIGKILL)
    wait_until(lambda: "keeping the current configuration: " + FOR_SUCCESSOR in pod.proc.text(), 30, "nor does the next worker")
    wait_until(lambda: pod.rest("/pgregent/member")[0] == 200, 30, "that worker runs")
    assert rejected() == ["one"]

    shop.chart["pod_settings"] = "a"
    shop.upgrade()
    wait_until(lambda: rejected() == ["two"], 30, "after helm rollback the file is this pod's again", every=0.3)


def test_only_a_pod_below_replicas_is_missing(install):
    shop = install(3)

    def slots(pod):
        return [name for name, in pod.sql("SELECT slot_name FROM pg_replication_slots ORDER BY 1")]

    def missing():
        return [c["fields"]["slot"] for c in shop.conditions() if c["name"] == "member_missing"]

    shop.wait_healthy()
    shop.chart["replicas"] = 2
    shop.upgrade()
    wait_until(lambda: "kubelet" in shop.leader.proc.text(), 30, "the leader has the new number")
    assert slots(shop.leader) == ["shop_1", "shop_2"], "a pod that still runs keeps its slot"
    shop.delete(shop.pods[2])
    wait_until(lambda: [slots(pod) for pod in shop.pods] == [["shop_1"], ["shop_0"]], 40, "the slot is dropped on each member", every=0.5)
    wait_until(lambda: not re.search("shop.2", json.dumps([shop.space.get("endpoints/" + name)["metadata"]["annotations"]
                                                           for name in ("shop", "shop-sync")])), 30, "no key names the pod")
    assert shop.conditions() == []
    shop.delete(shop.pods[1])
    wait_until(lambda: missing() == ["shop_1"], 60, shop.conditions, every=1)
    assert slots(shop.leader) == ["shop_1"]
    assert "kubectl" in ctl(shop.leader, "status", status=1)
    # The kubelet can show the new file long after the pod is gone.
    shop.chart["replicas"] = 1
    shop.upgrade()
    wait_until(lambda: missing() == [] and slots(shop.leader) == [], 30, shop.conditions, every=1)


def test_commands_speak_of_services_and_values(install):
    shop = install(2)
    pod, domain = shop.leader, shop.space.name + ".svc"
    shop.wait_healthy()
    said = {words: ctl(pod, *words.split()) for words in ("connect", "connect --format json", "create-app web", "status", "why", "why no_watchdog",
                                                          "why watchdog_unusable", "why memory_settings_default", "why hba_invalid")}
    said["doctor"] = ctl(pod, "doctor", status=1)
    for words, text in said.items():
        # These pods connect from another address than they publish, so X92 can name it until a new replica's key says streaming.
        advice = re.sub(r"(?m)^.* rule=X92 .*$", "", text)
        assert not re.search(OF_MACHINES, " ".join(advice.split())), words + ": " + text
    for words in ("connect", "create-app web"):
        for expected in (f"@shop-pooler.{domain}:6432/", f"@shop-pooler.{domain}:6433/", f"@shop.{domain}:5432/", "sslmode=verify-full",
                         f"kubectl get secret shop-tls -n {shop.space.name}"):
            assert expected in said[words], said[words]
    assert "pgHba" in said["why hba_invalid"]
    assert "--force" in ctl(pod, "why", "dcs_refuses")
    assert f"@shop.{domain}:5432/" in pod.rest("/pgregent/status")[1], "the web page has the same strings"
    # The test's certificate lasts two days.
    fixes = {f["condition"]: f["fix"] for f in json.loads(ctl(pod, "doctor", "--format", "json", status=1))["findings"]}
    assert set(fixes) - {"pooler_without_prepared_statements"} == {"certificate_expires"} and "helm upgrade" in fixes["certificate_expires"]
    for option in ("--add-hba", "--remove-hba"):
        assert "value pgHba" in ctl(pod, "edit-config", "--force", option, "host all web all reject", status=1)
    assert "value pgHba" in ctl(pod, "edit-config", "--force", "-s", "postgresql.pg_hba=[local all all trust, host all all all md5, "
                                "host replication all all md5]")
    done = pod.run("env", "PATH=/usr/local/bin", "pgregentctl", "edit-config")
    assert done.returncode == 1 and "--set" in done.stderr and "postgresql.parameters" in done.stderr, done.stderr


def test_a_deleted_pod_that_still_streams_does_not_acknowledge_for_its_successor(install, tmp_path):
    # After kubectl delete --force the old pod can keep the name and the slot. Here pg_receivewal stands for it.
    shop = install(2)
    leader = shop.leader

    def is_synchronous():
        return "shop-1" in leader.sql("SHOW synchronous_standby_names")[0][0]

    wait_until(is_synchronous, 60, "the replica is synchronous", every=0.5)
    shop.delete(shop.pods[1])
    login = f"host={leader.address} user=standby password=standby-secret application_name=shop-1"
    old = subprocess.Popen([pg_bin("pg_receivewal"), "--synchronous", "--slot=shop_1", "--directory", tmp_path, "--dbname", login])
    try:
        leader.wait_sql("SELECT count(*) FROM pg_stat_replication WHERE flush_lsn IS NOT NULL", [(1,)])
        wait_until(lambda: not is_synchronous(), 30, "a pod that is gone is not synchronous", every=0.5)
        shop.pods.append(shop.start("shop-1", "pgregent"))
        shop.pods[1].wait_label("role", "replica")
        wait_until(lambda: is_synchronous() or "not_streaming" in [c["name"] for c in shop.conditions()], 90, shop.conditions, every=0.5)
        assert not is_synchronous()
        assert "uses the name shop-1, but is not that member's pod" in leader.proc.text()
    finally:
        old.kill()
        old.wait()
    wait_until(is_synchronous, 60, "the successor is synchronous once it streams", every=0.5)


def test_pods_on_one_kubernetes_node_are_lost_together(install):
    shop = install(3)

    def place(pod, node):
        binding = {"metadata": {"name": pod}, "target": {"kind": "Node", "name": node}}
        shop.space.server.change("POST", f"{shop.space.path}/pods/{pod}/binding", binding)

    def may_fail():
        return json.loads(shop.leader.run("pgregentctl", "status", "--format", "json").stdout)["health"]["may_fail"]

    def status():
        return shop.leader.run("pgregentctl", "status").stdout

    place("shop-0", "one")
    place("shop-1", "two")
    wait_until(lambda: may_fail()["nodes"] == 1, 90, may_fail, every=1)
    place("shop-2", "one")
    wait_until(lambda: may_fail()["nodes"] == 0, 10, may_fail, every=0.5)
    assert may_fail()["text"] == "none: shop-0 and shop-2 are on the same Kubernetes node"
    # Until the last pod is a quorum standby, Reboot gives that as its reason.
    wait_until(lambda: "no: members share a Kubernetes node" in status(), 60, status, every=0.5)


def test_with_configmaps_the_new_leader_takes_the_label_from_a_lost_one(namespace, pki):  # noqa: F811
    """The Service for writes goes by that label alone."""
    shop = Release(namespace({**RIGHTS, "configmaps": RIGHTS["endpoints"]}), pki, 2, use_endpoints=False)
    lost, other = shop.pods
    shop.wait_healthy()
    wait_until(lambda: "shop-1 would take over" in ctl(lost, "status"), 60, "a failover is possible", every=1)
    lost.kill()
    other.wait_label("role", "primary")
    wait_until(lambda: "role" not in lost.metadata("labels"), 15, "only the leader has the label", every=0.2)
    assert lost.metadata("labels") == LABELS


def test_the_data_selects_among_the_versions_of_the_image(install):
    """As after pg-upgrade --back, when PGVERSION already names the new version."""
    use_installed()  # An unpacked PostgreSQL would not find its share directory from there.
    pod = install(1).leader
    pod.wait_sql("CREATE TABLE kept AS SELECT 1", None)
    major = pathlib.Path(pod.dir, "pgdata/data/PG_VERSION").read_text().strip()
    pod.proc.signal(signal.SIGTERM)
    pod.proc.wait(60)
    versions = pod.dir + "/versions"
    for name in (major, "99/bin"):
        os.makedirs(f"{versions}/{name}")
    pod.start({**pod.env, "PGVERSION": "99"}, ("pgregent", pod.dir + "/file"),
              f"mount --bind {pathlib.Path(pg_bin('postgres')).parents[1]} {versions}/{major} && mount --rbind {versions} /usr/lib/postgresql")
    wait_until(lambda: pod.proc.proc.poll() is not None or pod.rest("/primary")[0] == 200, 90, pod.proc.text, every=0.3)
    assert pod.proc.proc.poll() is None, pod.proc.text()[-300:]
    assert pod.sql("SELECT * FROM kept") == [(1,)]


def test_a_pod_that_has_no_slot_is_missing_too(install):
    """Such a pod has never started, or has been away for longer than member_slots_ttl, or since a major upgrade."""
    shop = install(1)
    shop.chart["replicas"] = 2
    shop.upgrade()
    wait_until(lambda: "member_missing" in [c["name"] for c in shop.conditions()], 40, shop.conditions, every=1)
    said = " ".join(ctl(shop.leader, "status", status=1).split())
    assert "the pod shop-1 is not a member" in said and "retains WAL" not in said, said
    shop.pods.append(shop.start("shop-1", "pgregent"))
    shop.wait_healthy()
