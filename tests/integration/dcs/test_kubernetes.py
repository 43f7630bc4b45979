"""The Kubernetes backend against a real API server: what only this store has. The life of a cluster on it: test_stores.py."""
import contextlib
import itertools
import json
import os
import shutil
import signal
import subprocess
import time

import pytest
from namespaces import mounts
from dcs_servers import store_kubernetes
from members.cluster import Cluster, Member
from failures.faults import SlowToConnect, Writers, made, settled
from dcs_servers.gate import Gate
from dcs_servers.store_kubernetes import RBAC, documents
from dcs_servers.etcd_rig import Tool, world  # noqa: F401: fixture
from dcs_servers.backend_log import log_of, says
from basics.util import ROOT, Process, as_pg_user, pg_bin, program, wait_until

scopes = itertools.count(1)


class Scope:
    """A cluster of its own on the server that the tests of this file share."""

    def __init__(self, store, work, world, endpoints):  # noqa: F811
        self.store, self.work, self.world, self.endpoints = store, work, world, endpoints
        self.name = "c%d%s" % (next(scopes), "e" if endpoints else "m")
        self.kinds = "endpoints" if endpoints else "configmaps"
        self.tools = 0

    def pod(self, name):
        return "%s-%s" % (self.name, name)

    def section(self, port=None, scheme="https", **more):
        return dict(self.store.section_at(port or self.store.client, scheme), use_endpoints=self.endpoints, **more)

    def tool(self, name="a", section=None, **kw):
        """A process under test, which is the member `name`; several of one name are its incarnations."""
        self.store.pod(self.pod(name), self.name)
        self.tools += 1
        place = os.path.join(self.work, "t%d" % self.tools)
        os.mkdir(place)
        t = Tool(place, section or self.section(), self.pod(name), scope=self.name, kind="kubernetes", **kw)
        self.world(t)
        return t

    def path(self, what):
        name = self.name if what == "leader" and self.endpoints else self.name + "-" + what
        return "/api/v1/namespaces/%s/%s/%s" % (self.store.namespace, self.kinds, name)

    def get(self, what):
        return self.store.ask("GET", self.path(what))

    def notes(self, what):
        return self.get(what)["metadata"]["annotations"]

    def annotate(self, what, **notes):
        assert self.store.ask("PATCH", self.path(what), {"metadata": {"annotations": notes}}, kind="application/merge-patch+json")

    def labels(self, name="a"):
        pod = self.store.ask("GET", "/api/v1/namespaces/%s/pods/%s" % (self.store.namespace, self.pod(name)))
        return pod["metadata"]["labels"]


@pytest.fixture(scope="module")
def server(work_base):
    base = os.path.join(work_base, "kubernetes%d" % os.getpid())
    os.mkdir(base)
    store = store_kubernetes.Store(base)
    store.start()
    # Both kinds of objects on one server.
    for kind, text in documents(RBAC):
        if kind.startswith("Role"):
            text = text.replace("[endpoints]", "[configmaps]").replace("  name: pgregent\n", "  name: maps\n", 1)
            store.make(kind, text.replace("kind: Role\n  name: pgregent", "kind: Role\n  name: maps"))
    yield store
    store.stop()


@pytest.fixture(params=["endpoints", "configmaps"])
def both(server, work, world, request):  # noqa: F811
    return Scope(server, work, world, request.param == "endpoints")


@pytest.fixture
def scope(server, work, world):  # noqa: F811
    return Scope(server, work, world, True)


def test_life_of_the_leader_key(both):
    a, b = both.tool("a"), both.tool("b")
    assert a.op("renew")["outcome"] == "conflict", "no lease, no renewal"
    got = a.op("acquire")
    assert got["outcome"] == "ok" and got["ttl"] == 3000 and got["sent_after"] <= got["took"]
    assert a.op("renew")["outcome"] == "ok"
    assert b.op("acquire")["outcome"] == "conflict" and b.op("renew")["outcome"] == "conflict"
    assert b.op("status value={\"optime\":1}")["outcome"] == "conflict", "only the holder writes status"
    assert a.op('status value={"optime":7,"slots":{"x":5}}')["outcome"] == "ok"
    assert b.op("release")["outcome"] == "conflict"
    seen = b.op("read")
    assert seen["leader"] == both.pod("a") and seen["lsn"] == 7
    # As Patroni writes and reads it.
    notes = both.notes("leader")
    assert {k: notes[k] for k in ("leader", "ttl", "transitions", "optime", "slots")} == {
        "leader": both.pod("a"), "ttl": "3", "transitions": "0", "optime": "7", "slots": '{"x":5}'}
    assert notes["acquireTime"].endswith("+00:00") and notes["renewTime"].endswith("+00:00")
    assert a.op("release")["outcome"] == "ok" and a.op("renew")["outcome"] == "conflict"
    assert "leader" not in both.notes("leader")
    assert b.op("acquire")["outcome"] == "ok" and both.notes("leader")["transitions"] == "1"
    assert a.op("read")["leader"] == both.pod("b")


def test_adoption_by_a_new_incarnation(both):
    old, new = both.tool(), both.tool()
    assert old.op("acquire")["outcome"] == "ok"
    assert new.op("renew")["outcome"] == "conflict"
    version = new.op("read")["leader_version"]
    assert new.op("adopt version=%d" % (version + 1))["outcome"] == "conflict"
    assert new.op("adopt version=%d" % version)["outcome"] == "ok" and new.op("renew")["outcome"] == "ok"
    for late in ("renew", "release", "status value={}"):
        assert old.op(late)["outcome"] == "conflict", "a late %s of the dead predecessor" % late


def test_other_keys(both):
    a, b = both.tool("a"), both.tool("b")
    assert a.op("init_race")["outcome"] == "ok" and b.op("init_race")["outcome"] == "conflict"
    assert a.op("init_set value=7123456789012345678")["outcome"] == "ok"
    assert a.op('config value={"ttl":30}')["outcome"] == "ok"
    seen = b.op("read")
    assert seen["init"] == "7123456789012345678" and seen["config"] == '{"ttl":30}'
    # The identifier lies in the same object: it is no reason to refuse a new configuration.
    assert a.op("init_set value=7123456789012345679")["outcome"] == "ok"
    version = seen["config_version"]
    assert b.op('config value={"ttl":40} version=%d' % version)["outcome"] == "ok"
    assert b.op('config value={"ttl":50} version=%d' % version)["outcome"] == "conflict"
    sync = a.op('sync value={"leader":"a","quorum":0,"sync_standby":"b"}')
    assert sync["outcome"] == "ok" and a.op("sync value={} version=%d" % sync["version"])["outcome"] == "ok"
    assert b.op("sync value={} version=%d" % sync["version"])["outcome"] == "conflict"
    assert a.op("delete_cluster")["outcome"] == "ok"
    left = b.op("read")
    assert left["init"] is None and left["config"] is None and list(left["members"]) == []


def test_a_lease_is_judged_by_the_clock_of_the_reader(scope):
    a, b = scope.tool("a"), scope.tool("b")
    b.send("watch")
    assert a.op("acquire")["outcome"] == "ok"
    b.event(lambda d: d["current"] and d["leader"] == scope.pod("a"))
    # A clock that is wrong by a year, on either side, changes nothing.
    for year in ("2001", "2101"):
        scope.annotate("leader", renewTime=year + "-01-01T00:00:00.000000+00:00")
        assert b.op("acquire")["outcome"] == "conflict"
        assert a.op("renew")["outcome"] == "ok"
    a.p.kill()
    since = time.monotonic()
    b.event(lambda d: d["current"] and d["leader"] is None, 20)
    assert time.monotonic() - since > 2.5
    assert b.op("acquire")["outcome"] == "ok"


def test_labels_and_address_follow_the_leader(scope):
    a = scope.tool("a", ttl=60000, retry=12000)
    b = scope.tool("b", section=scope.section(tmp_role_label="tmp", leader_label_value="master", ports=[{"name": "pg"}]), ttl=8000, retry=12000)
    member = 'touch value={"role":"%s","state":"running"}'
    for t in (a, b):
        t.send("watch")
        assert t.op(member % "replica")["outcome"] == "ok"
    assert scope.labels("a")["role"] == "replica" and scope.labels("b")["tmp"] == "replica"
    assert a.op("acquire")["outcome"] == "ok"

    def address():
        return [(s["addresses"][0]["ip"], s["addresses"][0]["targetRef"]["name"], s["ports"]) for s in scope.get("leader").get("subsets", [])]
    assert address() == [(scope.store.pods[scope.pod("a")], scope.pod("a"), [{"port": 5432, "protocol": "TCP"}])]
    wait_until(lambda: scope.labels("a")["role"] == "primary", 10, "the label tells of the leader key")
    assert a.op("release")["outcome"] == "ok" and address() == []
    wait_until(lambda: scope.labels("a")["role"] == "replica", 10, "the label tells that it was given away")
    assert b.op("acquire")["outcome"] == "ok"
    assert address() == [(scope.store.pods[scope.pod("b")], scope.pod("b"), [{"name": "pg", "port": 5432, "protocol": "TCP"}])]
    wait_until(lambda: scope.labels("b")["role"] == "master" and scope.labels("b")["tmp"] == "primary", 10, "both labels")
    # Nobody renews: its time ends, and with it the label.
    wait_until(lambda: scope.labels("b")["role"] == "replica", 30, "the label ends with the lease")


def test_objects_that_were_copied_from_another_namespace(scope):
    """As Velero restores them. They have the addresses of the original's pods, which still run."""
    a, b = scope.tool("a", ttl=60000, retry=12000), scope.tool("b", ttl=60000, retry=12000)
    assert a.op('touch value={"role":"primary","state":"running"}')["outcome"] == "ok" and a.op("acquire")["outcome"] == "ok"
    b.send("watch")
    assert list(b.op("read")["members"]) == [scope.pod("a")]
    pods = "/api/v1/namespaces/%s/pods" % scope.store.namespace
    pod = scope.store.ask("GET", pods + "/" + scope.pod("a"))
    kept = {key: pod["metadata"][key] for key in ("labels", "annotations")}
    copy = {"metadata": {"name": scope.pod("copy"), **kept}, "spec": pod["spec"]}
    assert scope.store.ask("POST", pods, copy), scope.store.refusal
    assert list(b.op("read")["members"]) == [scope.pod("a")], "the copied pod has not written its key"

    subsets = scope.get("leader")["subsets"]
    subsets[0]["addresses"][0]["targetRef"]["namespace"] = "original"
    assert scope.store.ask("PATCH", scope.path("leader"), {"subsets": subsets}, kind="application/merge-patch+json")
    wait_until(lambda: not scope.get("leader").get("subsets"), 10, "the Service no longer leads to the original")
    assert "leader" not in scope.notes("leader")


def test_labels_of_a_standby_cluster(scope):
    a = scope.tool("a", section=scope.section(standby_leader_label_value="standby", follower_label_value="reader"), ttl=30000)
    member = 'touch value={"role":"%s","state":"running"}'
    a.send("watch")
    assert a.op(member % "replica")["outcome"] == "ok" and scope.labels("a")["role"] == "reader"
    assert a.op("acquire")["outcome"] == "ok"
    for role, label in (("standby_leader", "standby"), ("primary", "primary")):
        assert a.op(member % role)["outcome"] == "ok"
        wait_until(lambda: scope.labels("a")["role"] == label, 10, lambda: "the label of a %s: %s" % (role, scope.labels("a")))


@pytest.mark.parametrize("codes, repeated", [(None, False), ([401, 403], True), ("401, 403", True)])
def test_retriable_http_codes(scope, codes, repeated):
    """The server refuses once, as it does while it has not read its rights yet."""
    refused = []

    def say(path, body):
        if b'"initialize"' not in body or refused:
            return None
        refused.append(path)
        return 403, '{"message": "not yet"}'
    gate = Gate(scope.store, say)
    scope.world(gate)
    a = scope.tool("a", section=scope.section(gate.port, "http", **({"retriable_http_codes": codes} if codes else {})), ttl=10000)
    got = a.op("init_race")
    assert refused and got["outcome"] == ("ok" if repeated else "denied"), got


@pytest.mark.parametrize("what, headers, pauses", [("watch", {}, [1, 2]), ("watch", {"Retry-After": "3"}, [3]), ("list", {"Retry-After": "4"}, [4])])
def test_pause_after_too_many_requests(scope, what, headers, pauses):
    asked = []

    def say(path, body):
        if "/endpoints?" not in path or ("watch=true" in path) != (what == "watch"):
            return None
        asked.append(time.monotonic())
        return (429, "{}", headers) if len(asked) <= len(pauses) else None
    gate = Gate(scope.store, say)
    scope.world(gate)
    a, b = scope.tool("a"), scope.tool("b", section=scope.section(gate.port, "http"), ttl=30000)
    b.send("watch")
    wait_until(lambda: len(asked) > len(pauses), 30, "it is asked for again")
    assert all(later - earlier > pause - 0.01 for earlier, later, pause in zip(asked, asked[1:], pauses)), asked
    got = a.op("acquire")
    assert got["outcome"] == "ok", (got["took"], got["text"])
    b.event(lambda d: d.get("leader") == scope.pod("a"))


def test_history_that_the_server_has_dropped(scope):
    """410 Gone, in the stream: what is missed is read anew."""
    gone = []

    def say(path, body):
        if "watch=true" not in path or "/endpoints" not in path or len(gone) >= 2:
            return None
        gone.append(path)
        return 200, json.dumps({"type": "ERROR", "object": {"kind": "Status", "code": 410, "message": "too old resource version"}}) + "\n"
    gate = Gate(scope.store, say)
    scope.world(gate)
    a, b = scope.tool("a"), scope.tool("b", section=scope.section(gate.port, "http"))
    b.send("watch")
    b.event(lambda d: d["current"])
    wait_until(lambda: len(gone) == 2, 20, "the stream was refused twice")
    assert a.op("acquire")["outcome"] == "ok"
    b.event(lambda d: d["current"] and d["leader"] == scope.pod("a"))
    assert "too old resource version" in log_of(b)


def test_an_answer_that_was_lost(scope):
    """The server has written, and whoever asked hears something else: he finds his own record."""
    lost = []

    def say(path, body):
        if b'"renewTime"' not in body or lost:
            return None
        lost.append(path)
        return 504, "{}"
    gate = Gate(scope.store, say, after=True)
    scope.world(gate)
    a = scope.tool("a", section=scope.section(gate.port, "http"), ttl=60000, retry=12000)
    assert a.op("init_race")["outcome"] == "ok"
    got = a.op("acquire")
    assert lost and got["outcome"] == "ok" and a.op("renew")["outcome"] == "ok"


def test_slow_handshakes(scope):
    """Within the five seconds that a renewal has by default."""
    with contextlib.closing(SlowToConnect(scope.store.client)) as slow:
        a = scope.tool("a", section=scope.section(slow.port), ttl=30000, retry=5000)
        wait_until(lambda: a.op("read")["outcome"] == "ok", 30, "the store is read")


def test_a_silent_server(scope):
    """Its connections stay open, and nothing comes: the view is not current any more, until it answers again."""
    b = scope.tool("b", ttl=6000, retry=2000)
    b.send("watch")
    b.event(lambda d: d["current"])
    scope.store.server.api.signal(signal.SIGSTOP)
    try:
        b.event(lambda d: not d["current"], 20)
        assert b.op("acquire")["outcome"] == "unknown"
    finally:
        scope.store.server.api.signal(signal.SIGCONT)
    b.event(lambda d: d["current"], 20)


def test_token_and_rights(scope):
    store = scope.store
    a = scope.tool("a", ttl=10000, retry=5000)
    assert a.op("acquire")["outcome"] == "ok"
    # The account is made anew: its old tokens are worth nothing, and the file gets another one.
    path = "/api/v1/namespaces/%s/serviceaccounts" % store.namespace
    assert store.ask("DELETE", path + "/pgregent")
    wait_until(lambda: a.op("renew budget=500")["outcome"] != "ok", 20, "the old token is refused", every=0.5)
    assert store.ask("POST", path, {"metadata": {"name": "pgregent"}})
    store.renew_token()
    wait_until(lambda: a.op("renew")["outcome"] == "ok", 20, "the new token is read")
    # A right that is missing is named.
    binding = "/apis/rbac.authorization.k8s.io/v1/namespaces/%s/rolebindings" % store.namespace
    text = next(t for kind, t in documents(RBAC) if kind == "RoleBinding")
    assert store.ask("DELETE", binding + "/pgregent")
    wait_until(lambda: a.op("renew")["outcome"] == "denied", 20, "the server refuses")
    says(a, "endpoints of Kubernetes: HTTP 403 endpoints \"%s\" is forbidden" % scope.name)  # read or written, whichever came first
    store.make("RoleBinding", text)
    wait_until(lambda: a.op("renew")["outcome"] == "ok", 20, "the right is back")
    wait_until(lambda: "is forbidden" in log_of(a).rsplit("DCS problem resolved", 1)[-1], 20, "the log says that it is over")


def test_servers_without_their_service(scope):
    """bypass_api_service: their addresses are those of the Endpoints `kubernetes`."""
    behind = Gate(scope.store)
    servers = {"metadata": {"resourceVersion": "1"},
               "subsets": [{"addresses": [{"ip": "127.0.0.1"}], "ports": [{"name": "https", "port": behind.port}]}]}
    service = Gate(scope.store, lambda path, body: (200, json.dumps(servers)) if path.endswith("/default/endpoints/kubernetes") else None)
    for gate in (behind, service):
        scope.world(gate)
    a = scope.tool("a", section=scope.section(service.port, "http", bypass_api_service=True))
    a.send("watch")
    wait_until(lambda: a.op("acquire")["outcome"] == "ok" and any("/endpoints" in p for p in behind.asked), 20, "they are asked themselves")


class Pod(Member):
    """Finds the server as in a pod: by its environment, and by the files of the account."""

    def start(self):
        env = dict(os.environ, RUNTIME_DIRECTORY=self.run, HOME=self.dir, PATRONI_LOG_LEVEL="INFO", KUBERNETES_SERVICE_HOST="127.0.0.1",
                   KUBERNETES_SERVICE_PORT=str(self.cluster.store.client))
        self.proc = Process([program("pgregent"), self.yml], self.log, env=env, **as_pg_user())


class Account(store_kubernetes.Store):
    """A cluster of pods: its members have no kubeconfig, and the rights of rbac.yaml alone."""
    files = "/run/secrets/kubernetes.io/serviceaccount"

    def start(self):
        first = self.server is None
        super().start()
        if first:
            self.token_file = self.files + "/token"
            self.renew_token()
            shutil.copy(self.server.dir + "/ca.crt", self.files)

    def section(self, name):
        self.pod(name)
        return {"namespace": self.namespace, "labels": {"application": "pgregent"}, "use_endpoints": self.endpoints}


@pytest.mark.root
def test_pods_with_their_own_account(work):
    mounts.private()
    subprocess.run(["mount", "-t", "tmpfs", "none", "/run"], check=True, timeout=10)
    c = None
    try:
        os.makedirs(Account.files)
        c = Cluster(work, n=2, store=Account(work), member=Pod, ttl=8)
        with open(c.store.token_file) as f:
            token = f.read()
        assert c.store.ask("GET", "/api/v1/namespaces/%s/secrets" % c.store.namespace, token=token) is None
        assert c.store.refusal.startswith("403")
        made(c)
        n0, n1 = c.members
        # The account is made anew, and with it the file: nobody loses anything by that.
        path = "/api/v1/namespaces/%s/serviceaccounts" % c.store.namespace
        assert c.store.ask("DELETE", path + "/pgregent") and c.store.ask("POST", path, {"metadata": {"name": "pgregent"}})
        c.store.renew_token()
        with Writers(c) as w:
            assert n0.post_when_free("/switchover", {"leader": "n0", "candidate": "n1"})[0] == 200
            assert c.wait_leader(20, but=n0) is n1
            settled(c)
            w.wait_ack(n1)
        assert w.overlaps() == []
        for m in c.members:
            assert "forbidden" not in m.proc.text()
    finally:
        if c is not None:
            c.stop()
        mounts.unmount("/run")


def test_manifests(server, work):
    """docker/kubernetes is taken by the server as it is, and the file in it by the agent."""
    conf = os.path.join(work, "pgregent.yml")
    env = dict(os.environ, PATRONI_NAME="shop-0", PATRONI_SUPERUSER_PASSWORD="x", PATRONI_REPLICATION_PASSWORD="x",
               PATRONI_SUPERUSER_USERNAME="postgres", PATRONI_REPLICATION_USERNAME="standby", PATRONI_KUBERNETES_NAMESPACE=server.namespace,
               PATRONI_KUBERNETES_POD_IP="10.0.0.9", PATRONI_KUBERNETES_CONTEXT=server.section_at(server.client)["context"],
               PGREGENT_CONTAINER="1", POD_IP="10.0.0.9", ALLOW_NOSSL="true", PATRONI_POSTGRESQL_BIN_DIR=os.path.dirname(pg_bin("postgres")))
    for kind, text in [d for name in ("rbac.yaml", "statefulset.yaml") for d in documents(os.path.join(ROOT, "docker/kubernetes", name))]:
        if kind in ("ServiceAccount", "Role", "RoleBinding"):
            continue  # the members of these tests live by them
        server.make(kind, text, "?dryRun=All&fieldValidation=Strict")
        if kind == "StatefulSet":
            # The tool in a pod: the same environment, and the file where the manifest names one for it.
            if "{name: PATRONICTL_CONFIG_FILE, value: /etc/pgregent}" in text:
                env["PATRONICTL_CONFIG_FILE"] = conf
            r = subprocess.run([program("pgregentctl"), "list"], env=env, capture_output=True, text=True, timeout=30)
            assert r.returncode == 0 and "Cluster: shop" in r.stdout, r.stdout + r.stderr
        if kind != "ConfigMap":
            continue
        made = server.make(kind, text, "?dryRun=All")
        with open(conf, "w") as f:
            f.write(made["data"]["pgregent.yml"])
        r = subprocess.run([program("pgregent"), "--validate-config", conf], env=env, capture_output=True, text=True, timeout=30)
        assert r.returncode == 0, r.stdout + r.stderr
