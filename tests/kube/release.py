"""A release of the chart in a namespace of its own. This runs on the node of node.sh, where kubectl, helm and the Services work."""
import base64
import json
import os
import pathlib
import re
import subprocess
import uuid

import psycopg2

from basics.util import ROOT, wait_until

BOUND = 240
CHART = ROOT + "/docker/kubernetes/chart"
IMAGE = "localhost/pgregent:1"
NODE = pathlib.Path(os.environ["KUBECONFIG"]).parent


def run(*words, stdin=None, check=True):
    done = subprocess.run(words, input=stdin, text=True, capture_output=True, timeout=2 * BOUND)
    assert done.returncode == 0 or not check, f"{' '.join(words)}: {done.stdout}{done.stderr}"
    return done


class Namespace:
    """It admits only pods of the level "restricted"."""

    def __init__(self, volumes=8):
        self.name = "test-" + uuid.uuid4().hex[:8]
        self.create("Namespace", self.name, metadata={"labels": {"pod-security.kubernetes.io/enforce": "restricted"}})
        self.add_volumes(volumes)

    def add_volumes(self, count):
        anywhere = {"nodeSelectorTerms": [{"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}]}
        items = []
        for _ in range(count):
            path = NODE / "volumes" / uuid.uuid4().hex
            (path / "lost+found").mkdir(0o700, parents=True)
            items.append({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": path.name}, "spec": {
                "storageClassName": "local", "capacity": {"storage": "10Gi"}, "accessModes": ["ReadWriteOnce", "ReadWriteMany"],
                "local": {"path": str(path)}, "nodeAffinity": {"required": anywhere}}})
        self.kubectl("create", "-f", "-", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))

    def kubectl(self, *words, **options):
        return run("kubectl", "--namespace", self.name, *words, **options)

    def get(self, *words):
        return json.loads(self.kubectl("get", *words, "--ignore-not-found", "--output=json").stdout or "{}")

    def items(self, *words):
        return self.get(*words).get("items", [])

    def create(self, kind, name, metadata=None, version="v1", **body):
        item = {"apiVersion": version, "kind": kind, "metadata": {"name": name, **(metadata or {})}, **body}
        self.kubectl("apply", "-f", "-", stdin=json.dumps(item))

    def secret(self, name):
        return {key: base64.b64decode(value).decode() for key, value in self.get("secret", name)["data"].items()}

    def publish_names(self):
        """The node has no DNS, so its file of hosts gets the names of the Services."""
        with open("/etc/hosts", "a") as hosts:
            for service in self.items("services"):
                if service["spec"]["clusterIP"] != "None":
                    hosts.write(f"{service['spec']['clusterIP']} {service['metadata']['name']}.{self.name}.svc\n")

    def report(self):
        text = self.kubectl("get", "pods,events", check=False).stdout[-5000:]
        for pod in self.items("pods"):
            name = pod["metadata"]["name"]
            text += f"\n---- {name}\n" + self.kubectl("logs", "--tail=60", name, check=False).stdout
        return text

    def close(self):
        run("kubectl", "delete", "namespace", self.name, "--wait=false")


class Release:
    """Each install or upgrade repeats the values of the one before it, as a user's file would."""

    def __init__(self, space, name="shop", cluster=None):
        self.space, self.release, self.name, self.values = space, name, cluster or name, {"image": IMAGE}

    def helm(self, verb, *words, chart=CHART, refusal=None, **values):
        given = {**self.values, **values}
        done = run("helm", verb, self.release, chart, "--namespace", self.space.name, "--values", "-", *words, stdin=json.dumps(given),
                   check=refusal is None)
        text = done.stdout + done.stderr
        if refusal is None:
            self.values = given
            self.space.publish_names()
        else:
            assert done.returncode != 0 and refusal in text, text
        return text

    def install(self, *words, **values):
        self.helm("install", *words, **values)
        self.settle()

    def upgrade(self, *words, **values):
        self.helm("upgrade", *words, **values)
        self.settle()

    def uninstall(self):
        run("helm", "uninstall", self.release, "--namespace", self.space.name)
        wait_until(lambda: not self.pods(), BOUND, "all pods have stopped", 0.5)

    def pods(self):
        return {pod["metadata"]["name"]: pod for pod in self.space.items("pods", "--selector", "cluster-name=" + self.name)}

    def uids(self):
        return {pod["metadata"]["uid"] for pod in self.pods().values()}

    def keys(self, suffix):
        """The DCS keys in one of the cluster's objects."""
        kind = self.values.get("dcs", "endpoints")
        name = self.name + ("" if (kind, suffix) == ("endpoints", "leader") else "-" + suffix)
        return self.space.get(kind, name).get("metadata", {}).get("annotations", {})

    def leader(self):
        return wait_until(lambda: self.keys("leader").get("leader"), BOUND, "there is a leader", 0.5)

    def replicas(self):
        return sorted(set(self.pods()) - {self.leader()})

    def settle(self):
        def serves(pod, revision):
            return ("deletionTimestamp" not in pod["metadata"] and pod["metadata"]["labels"]["controller-revision-hash"] == revision
                    and any(c["type"] == "Ready" and c["status"] == "True" for c in pod["status"].get("conditions", [])))

        def settled():
            found, pods = self.space.get("statefulset", self.name), self.pods().values()
            return (found["status"].get("observedGeneration") == found["metadata"]["generation"] and len(pods) == found["spec"]["replicas"]
                    and all(serves(pod, found["status"]["updateRevision"]) for pod in pods))
        wait_until(settled, BOUND, "all pods are up to date and ready", 1)

    def exec(self, *words, pod=None, **options):
        return self.space.kubectl("exec", pod or self.name + "-0", "--", *words, **options)

    def ctl(self, *words, **options):
        done = self.exec("pgregentctl", *words, **options)
        return done.stdout + done.stderr

    def await_healthy(self):
        def healthy():
            seen.append(self.ctl("status", check=False))
            return re.search(r"^Cluster \S+: OK\n.*\nFailover: +yes", seen[-1])
        seen = []
        self.settle()
        wait_until(healthy, BOUND, lambda: "status is OK: " + seen[-1], 1)

    def switch_to(self, member):
        if self.leader() != member:
            self.ctl("switchover", "--candidate", member, "--force")
            self.await_healthy()

    def uri(self, suffix=""):
        password = self.space.secret(self.values.get("existingSecret", self.name))["superuser"]
        return f"postgresql://postgres:{password}@{self.name}{suffix}.{self.space.name}.svc/postgres"

    def sql(self, text):
        """The first value of the result, from the leader's pod."""
        return self.exec("psql", "-XAtqc", text, pod=self.leader()).stdout.strip()

    def timeline(self):
        return int(self.sql("SELECT pg_walfile_name(pg_current_wal_lsn())")[:8], 16)

    def signal_container(self, pod, signal):
        container = self.pods()[pod]["status"]["containerStatuses"][0]["containerID"].split("//")[1]
        run("ctr", "--namespace=k8s.io", "tasks", "kill", "--all", "--signal", signal, container)

    def restarts(self, pod):
        return self.pods()[pod]["status"]["containerStatuses"][0]["restartCount"]


def login_error(uri, **options):
    """It is empty if the login works."""
    try:
        psycopg2.connect(uri, connect_timeout=10, **options).close()
        return ""
    except psycopg2.OperationalError as error:
        return str(error)


def await_login(uri, **options):
    wait_until(lambda: not login_error(uri, **options), BOUND, lambda: login_error(uri, **options), 0.5)
