"""The Helm chart, with the real Helm, API server and controllers. namespaces/kubelet.py runs the pods."""
import json
import os
import pathlib
import re
import subprocess

import psycopg2
import pytest
import yaml

from features.backup_rig import fetched
from features.s3_server import SECRETS, S3Server
from namespaces.kubelet import Kubelet, data_of
from namespaces.pods import write
from basics.util import ROOT, wait_until

MANIFESTS = pathlib.Path(ROOT, "docker/kubernetes")
CHART = str(MANIFESTS / "chart")
BOOTSTRAP = {"dcs": {"ttl": 20, "loop_wait": 2, "retry_timeout": 8, "synchronous_mode": True}, "initdb": ["data-checksums", "no-sync"]}


def helm(home, *words, values=None, kubeconfig=os.devnull):
    """Returns the exit status and the output. Helm sees none of the caller's clusters."""
    r = subprocess.run([fetched("helm", "helm"), *words, *(["--values", "-"] if values else [])], input=json.dumps(values), text=True, timeout=180,
                       env={"HOME": home, "KUBECONFIG": kubeconfig}, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    return r.returncode, r.stdout


@pytest.fixture(scope="module")
def controllers(api_server):
    write(api_server.dir + "/kubeconfig", json.dumps({
        "apiVersion": "v1", "kind": "Config", "current-context": "it", "contexts": [{"name": "it", "context": {"cluster": "it", "user": "it"}}],
        "clusters": [{"name": "it", "cluster": {"server": f"https://127.0.0.1:{api_server.port}", "certificate-authority": "ca.crt"}}],
        "users": [{"name": "it", "user": {"token": api_server.admin}}]}), 0o600)
    process = api_server.run(["--kubeconfig=kubeconfig", "--leader-elect=false", "--secure-port=0",
                              "--controllers=statefulset,endpoint,disruption,garbagecollector,pvc-protection"],
                             fetched("helm", "kube-controller-manager"), "controllers")
    yield
    process.kill()


@pytest.fixture
def shop(controllers, namespace):
    space = namespace({})
    space.server.change("PATCH", space.path, {"metadata": {"labels": {"pod-security.kubernetes.io/enforce": "restricted"}}},
                        kind="application/merge-patch+json")
    return Release(Kubelet(space), "shop")


class Release:
    def __init__(self, kubelet, name):
        self.kubelet, self.name, self.space, self.server = kubelet, name, kubelet.space, kubelet.space.server
        self.set_path = f"/apis/apps/v1/namespaces/{self.space.name}/statefulsets/{name}"

    def helm(self, verb, *words, refusal=None, **values):
        status, text = helm(self.space.work, verb, self.name, *words, "--namespace", self.space.name, values=values,
                            kubeconfig=self.server.dir + "/kubeconfig")
        assert status == 0 if refusal is None else status != 0 and refusal in text, text
        return text

    def create(self, kinds, name, **body):
        self.server.change("POST", f"{self.space.path}/{kinds}", {"metadata": {"name": name}, **body})

    def create_claim(self, name, mode):
        self.create("persistentvolumeclaims", name, spec={"accessModes": [mode], "resources": {"requests": {"storage": "1Gi"}}})

    def passwords(self):
        return data_of(self.space, "secret", self.name)

    def behind(self, suffix=""):
        """The pods to which a Service leads. kube-proxy matches the ports by their names."""
        port, = self.server.change("GET", f"{self.space.path}/services/{self.name}{suffix}", None)["spec"]["ports"]
        addresses = [address["ip"] for subset in self.space.get(f"endpoints/{self.name}{suffix}").get("subsets", [])
                     for address in subset.get("addresses", []) if (port["name"], 5432) in [(p["name"], p["port"]) for p in subset["ports"]]]
        return [pod for pod in self.space.pods if pod.address in addresses]

    def login(self):
        return {"password": self.passwords()["superuser"], "sslmode": "require"}

    def sql(self, text):
        leader, = self.behind()
        leader.wait_sql("SELECT pg_is_in_recovery()", [(False,)], **self.login())
        return leader.sql(text, **self.login())

    def ctl(self, *words):
        r = self.kubelet.pods[self.name + "-0"].run("pgregentctl", *words)
        assert r.returncode == 0, r.stdout + r.stderr
        return r.stdout

    def settle(self):
        def settled():
            found = self.server.change("GET", self.set_path, None)
            status, count, pods = found["status"], found["spec"]["replicas"], self.behind() + self.behind("-repl")
            return (status.get("observedGeneration") == found["metadata"]["generation"]
                    and status.get("updatedReplicas") == status.get("readyReplicas") == len(pods) == len(set(pods)) == count
                    and len(self.behind()) == 1 and all(pod.ready and not pod.stopping for pod in pods))
        self.kubelet.wait(settled, "all pods are updated and ready, and each is behind one Service")

    def expect_rows(self, *numbers):
        self.settle()
        for pod in self.behind() + self.behind("-repl"):
            pod.wait_sql("SELECT n FROM t ORDER BY n", [(n,) for n in numbers], **self.login())

    def may_evict(self, pod):
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod.name}}
        allowed = self.server.ask("POST", pod.path + "/eviction?dryRun=All", eviction) is not None
        return allowed or (False if "disruption budget" in self.server.refusal else None)

    def wait_for_backup(self):
        self.kubelet.wait(lambda: json.loads(self.behind()[0].metadata("annotations")["status"]).get("backup", {}).get("last"),
                          "the leader takes a backup")

    def uninstall(self):
        self.helm("uninstall")
        self.kubelet.wait(lambda: not self.kubelet.pods, "all pods have stopped")


def test_the_plain_manifests_are_those_of_the_chart(work):
    status, text = helm(work, "lint", "--strict", CHART)
    assert status == 0, text
    subprocess.run([ROOT + "/tests/docs/manifests.sh", fetched("helm", "helm"), work], check=True, timeout=120)
    for path in MANIFESTS.glob("*.yaml"):
        assert path.read_text() == pathlib.Path(work, path.name).read_text(), "change the chart, and run make manifests"


def test_bad_values_are_refused_by_name(work):
    s3 = "backup.repository=s3://b/p,backup.s3.endpoint=localhost"
    for values, refusal in {
            "podNetwork=10.0.0.1": "/podNetwork.*10.0.0.1", "services.read.type=NodePort": "services.read.type=NodePort .*set podNetwork",
            "services.write.type=LoadBalancer": "services.write.type=LoadBalancer .*set podNetwork",
            "replica=3": "'replica' not allowed", "replicas=-1": "/replicas.*-1", "storage.size=10GB": "/storage/size.*10GB.*Gi",
            "services.write.type=Public": "/services/write/type.*LoadBalancer", "pgHba={host all}": "/pgHba/0.*host all",
            "bootstrap.dcs.ttl=15": "bootstrap.dcs.ttl=15.*30", "bootstrap.dcs.postgresql.pg_hba={x}": "pg_hba.*pgHba",
            "backup.repository=/mnt": "/backup/repository.*/mnt.*s3://", "backup.repository=s3://b": "needs backup.s3.endpoint",
            s3: "needs the keys in backup.existingSecret", s3 + ",backup.existingClaim=c": "backup.existingClaim=c: only one",
            "backup.retention=60d": "backup.retention is set, but backups are off", "backup.retention=2months": "/backup/retention.*2months",
            "backup.s3.secret_key=hidden": "backup.s3.secret_key would be readable",
            "backup.options.repo1-cipher-pass=hidden": "backup.options.repo1-cipher-pass would be readable",
            "backup.bootstrap_from.cipher_pass=hidden": "backup.bootstrap_from.cipher_pass would be readable"}.items():
        status, text = helm(work, "template", "shop", CHART, "--set", values)
        assert status != 0 and re.search(refusal, text) and "hidden" not in text, values + ": " + text
    for name in ("shop.eu", "1shop", "shop-sync", "s" * 53):
        status, text = helm(work, "template", name, CHART)
        assert status != 0 and f'release name "{name}"' in text, text


@pytest.mark.root
def test_values_reach_the_objects(shop):
    as_given = {"imagePullSecrets": [{"name": "pull"}], "nodeSelector": {"kubernetes.io/arch": "arm64"}, "tolerations": [{"operator": "Exists"}]}
    of_container = {"image": "localhost/pg:1", "imagePullPolicy": "Never", "resources": {"limits": {"memory": "1Gi"}}}
    noted = {"annotations": {"a": "1"}}
    shop.helm("install", CHART, **as_given, **of_container, env=[{"name": "TZ", "value": "UTC"}], podAnnotations={"a": "1"}, existingSecret="own",
              antiAffinity="required", topologyKey="zone", storage={"size": "1Ti", "className": "fast"}, serviceAccount={"name": "db", **noted},
              services={"write": {"type": "LoadBalancer", **noted}, "read": {"type": "NodePort", **noted}}, podNetwork="10.9.0.0/16")
    wait_until(lambda: "spec" in shop.space.get("pods/shop-0"), 120, "the pod is admitted")
    spec, claim = (shop.space.get(what)["spec"] for what in ("pods/shop-0", "persistentvolumeclaims/pgdata-shop-0"))
    container, = shop.server.change("GET", shop.set_path, None)["spec"]["template"]["spec"]["containers"]
    assert spec == {**spec, **as_given, "serviceAccountName": "db"} and container == {**container, **of_container}
    assert container["env"][-1]["name"] == "TZ" and container["env"][-2]["valueFrom"]["secretKeyRef"]["name"] == "own"
    assert spec["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"][0]["topologyKey"] == "zone"
    assert (claim["storageClassName"], claim["resources"]["requests"]["storage"]) == ("fast", "1Ti")
    assert [shop.space.get("services/" + name)["spec"]["type"] for name in ("shop", "shop-repl")] == ["LoadBalancer", "NodePort"]
    for what in ("pods/shop-0", "services/shop", "services/shop-repl", "serviceaccounts/db"):
        assert shop.space.get(what)["metadata"]["annotations"]["a"] == "1"
    assert "data" not in shop.space.get("secrets/shop")


@pytest.mark.root
def test_what_would_harm_an_existing_cluster_is_refused(shop):
    assert "takes no backups" in shop.helm("install", CHART)
    wait_until(lambda: "spec" in shop.space.get("pods/shop-2"), 120, "the pods and their claims exist")
    shop.create("secrets", "half", stringData={"superuser": "x"})
    shop.create_claim("local", "ReadWriteOnce")
    shop.helm("upgrade", CHART, replicas=1, refusal="replicas=1: at least 2 is allowed")
    shop.helm("upgrade", CHART, existingSecret="half", refusal="the Secret half lacks the key replication")
    shop.helm("upgrade", CHART, backup={"existingClaim": "local"}, refusal="needs ReadWriteMany")
    shop.helm("upgrade", CHART, backup={"existingClaim": "later", "existingSecret": "half"}, refusal="backup.existingSecret=half lacks")

    pod = shop.space.get("pods/shop-2")["metadata"]["uid"]
    shop.helm("upgrade", CHART, storage={"size": "20Gi"}, refusal="the StatefulSet has storage.size=10Gi")
    shop.server.change("DELETE", shop.set_path, {"propagationPolicy": "Orphan"})
    wait_until(lambda: not shop.server.ask("GET", shop.set_path) and shop.server.refusal.startswith("404"), 120, "the StatefulSet is gone")
    shop.helm("upgrade", CHART, storage={"size": "20Gi"}, bootstrap={"dcs": {"ttl": 40}})
    wait_until(lambda: shop.server.change("GET", shop.set_path, None)["status"].get("updatedReplicas") == 3, 120, "the pods are adopted")
    assert shop.space.get("pods/shop-2")["metadata"]["uid"] == pod

    rendered = yaml.safe_load(shop.helm("template", CHART, "--show-only", "templates/secret.yaml"))
    assert shop.server.ask("PUT", shop.space.path + "/secrets/shop", rendered) is None and "immutable" in shop.server.refusal
    shop.server.change("DELETE", shop.space.path + "/secrets/shop", None)
    shop.helm("upgrade", CHART, refusal="new passwords would not match")


@pytest.mark.root
def test_failover_upgrade_restore_and_reinstall(shop):
    values = {"bootstrap": BOOTSTRAP, "podNetwork": "10.9.0.0/16", "pgHba": ["hostssl app app all scram-sha-256"]}
    shop.helm("install", CHART, **values)
    shop.settle()
    passwords, (first,) = shop.passwords(), shop.behind()
    assert len(set(passwords.values())) == 4 and all(pod.passes("livenessProbe") for pod in shop.kubelet.pods.values())
    assert first.rest("/config", "PATCH", {"ttl": 99})[0] == 401
    with pytest.raises(psycopg2.OperationalError, match="no pg_hba.conf entry"):
        first.sql("SELECT 1", user="other", password="x")
    with pytest.raises(psycopg2.OperationalError, match="pg_hba.conf rejects connection.*no encryption"):
        first.sql("SELECT 1", **{**shop.login(), "sslmode": "disable"})
    # All pods of the test share one host, so no client can come from another address.
    rules = first.sql("SELECT address, auth_method FROM pg_hba_file_rules WHERE 'postgres' = ANY (user_name) ORDER BY line_number")
    assert rules == [("samehost", "scram-sha-256"), ("10.9.0.0", "scram-sha-256"), ("all", "reject")]
    shop.ctl("create-app", "app")
    shop.kubelet.wait(lambda: shop.space.get("endpoints/shop-sync")["metadata"].get("annotations", {}).get("sync_standby"), "a standby is in /sync")
    shop.sql("CREATE TABLE t AS SELECT 1 AS n")
    shop.kubelet.wait(lambda: shop.may_evict(first), "the budget allows one eviction")

    shop.kubelet.lose(first)
    shop.kubelet.wait(lambda: shop.behind() not in ([], [first]), "the Service leads to a new leader")
    shop.sql("INSERT INTO t VALUES (2)")
    shop.kubelet.wait(lambda: shop.may_evict(shop.behind()[0]) is False, "the budget allows no second loss")
    shop.server.change("DELETE", first.path, None)
    shop.expect_rows(1, 2)

    before = set(shop.kubelet.pods.values())
    shop.create_claim("backups", "ReadWriteMany")
    values["backup"] = {"existingClaim": "backups", "retention": 4, "verify_interval": 0}
    shop.helm("upgrade", CHART, **values)
    shop.expect_rows(1, 2)
    assert shop.passwords() == passwords and not before & set(shop.kubelet.pods.values())

    shop.wait_for_backup()
    shop.sql("INSERT INTO t VALUES (3)")
    (target,), = shop.sql("SELECT pg_current_wal_insert_lsn()")
    shop.sql("DELETE FROM t")
    shop.ctl("restore", "--to", target, "--force")
    shop.expect_rows(1, 2, 3)
    shop.ctl("restore", "--finish", "--force")

    shop.sql("INSERT INTO t VALUES (4)")
    shop.uninstall()
    assert not shop.behind() and "optime" in shop.space.get("endpoints/shop")["metadata"]["annotations"]
    shop.helm("install", CHART, **values)
    shop.expect_rows(1, 2, 3, 4)
    assert shop.passwords() == passwords


@pytest.mark.root
def test_a_new_release_from_encrypted_backups_on_s3(shop, work, request):
    s3 = S3Server(work)
    request.addfinalizer(s3.stop)
    s3.start()
    shop.create("secrets", "keys", stringData={"backup.yml": yaml.safe_dump({"backup": {"s3": SECRETS, "cipher_pass": "it's: $(secret)"}}),
                                               "ca.crt": pathlib.Path(s3.certificate).read_text()})
    backup = {"repository": "s3://bucket/pg", "existingSecret": "keys",
              "s3": {"endpoint": s3.endpoint, "uri_style": "path", "ca_file": "/etc/pgregent/ca.crt"}}
    shop.helm("install", CHART, replicas=1, bootstrap=BOOTSTRAP, backup=backup)
    shop.settle()
    shop.wait_for_backup()
    assert "cipher: aes-256-cbc" in shop.behind()[0].run("sh", "-c", "pgbackrest --config /run/agent/*/pgbackrest.conf info").stdout
    shop.sql("CREATE TABLE t AS SELECT 1 AS n")
    (segment,), = shop.sql("SELECT pg_walfile_name(pg_switch_wal())")
    shop.behind()[0].wait_sql(f"SELECT last_archived_wal >= '{segment}' FROM pg_stat_archiver", [(True,)])
    shop.uninstall()
    # The manual removes the rest by these labels.
    for kinds, count in (("persistentvolumeclaims", 1), ("secrets", 1), ("serviceaccounts", 1), ("services", None), ("endpoints", None)):
        labelled = shop.space.get(kinds + "?labelSelector=application=pgregent,cluster-name=shop")["items"]
        assert len(labelled) == (count or len(shop.space.get(kinds)["items"])), kinds

    copy = Release(shop.kubelet, "copy")
    copy.helm("install", CHART, replicas=2, bootstrap=BOOTSTRAP, backup={**backup, "bootstrap_from": {"stanza": shop.space.name + "-shop"}})
    copy.expect_rows(1)
    assert copy.passwords() != shop.passwords()
