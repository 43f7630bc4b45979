"""Kubernetes: a real API server with an etcd of its own; no node and no controller, so the tests make the pods and say that they run."""
import ctypes
import datetime
import http.client
import json
import os
import signal
import ssl
import subprocess
import tempfile
import urllib.error
import urllib.request

import pytest

from dcs_servers.stores import SCOPE, KeyStore
from basics.util import ROOT, Process, as_pg_user, free_port, give_to_pg_user, wait_until

DEBS = os.path.join(ROOT, "build/debs")
RBAC = os.path.join(ROOT, "docker/kubernetes/rbac.yaml")
LABELS = {"application": "pgregent", "cluster-name": "it"}
KINDS = {"ServiceAccount": "/api/v1/namespaces/%s/serviceaccounts", "Service": "/api/v1/namespaces/%s/services",
         "ConfigMap": "/api/v1/namespaces/%s/configmaps", "Secret": "/api/v1/namespaces/%s/secrets",
         "Role": "/apis/rbac.authorization.k8s.io/v1/namespaces/%s/roles",
         "RoleBinding": "/apis/rbac.authorization.k8s.io/v1/namespaces/%s/rolebindings",
         "ClusterRole": "/apis/rbac.authorization.k8s.io/v1/clusterroles",
         "ClusterRoleBinding": "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings",
         "StatefulSet": "/apis/apps/v1/namespaces/%s/statefulsets",
         "PodDisruptionBudget": "/apis/policy/v1/namespaces/%s/poddisruptionbudgets"}
# Where each key stands: which object, and the annotations of it.
FIELDS = {"status": ("leader", ("optime", "slots", "retain_slots")), "failover": ("failover", ("leader", "member", "scheduled_at")),
          "sync": ("sync", ("leader", "sync_standby", "quorum"))}
PLAIN = {"leader": "leader", "failsafe": "leader", "config": "config", "initialize": "config", "history": "config", "pg_upgrade": "config",
         "restore": "config", "operation": "config"}


def apiserver():
    path = os.path.join(DEBS, "kube/kube-apiserver")
    if not os.path.exists(path):
        why = os.path.join(DEBS, "kube.unavailable")
        assert os.path.exists(why), "make integration-debs brings the API server"
        with open(why) as f:
            pytest.skip("store kubernetes IS NOT TESTED: %s" % f.read().strip())
    return path


def documents(path):
    """The documents of a file that `kubectl apply` takes: (kind, text)."""
    with open(path) as f:
        for text in f.read().split("\n---\n"):
            yield next(line.split()[1] for line in text.splitlines() if line.startswith("kind:")), text


class Server:
    """One for all tests of a process, each in a namespace of its own: it takes five seconds of a processor to start. It ends with the
    process that began it."""
    the_one = None

    @classmethod
    def get(cls):
        if cls.the_one is None:
            cls.the_one = cls()
        return cls.the_one

    def __init__(self):
        self.program = apiserver()
        self.dir = tempfile.mkdtemp(prefix="kubernetes", dir=os.environ.get("PGREGENT_TEST_DIR"))
        os.chmod(self.dir, 0o755)
        give_to_pg_user(self.dir)
        self.port, self.etcd_port, self.peer = free_port(), free_port(), free_port()
        self.admin, self.spaces = "admin-of-the-tests", 0
        self.make_keys()
        self.tls = ssl.create_default_context(cafile=self.dir + "/ca.crt")
        self.start_etcd()
        self.api = self.run(["--etcd-servers=http://127.0.0.1:%d" % self.etcd_port, "--bind-address=127.0.0.1",
                             "--secure-port=%d" % self.port, "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none",
                             "--service-cluster-ip-range=10.0.0.0/24", "--authorization-mode=RBAC", "--token-auth-file=tokens.csv",
                             "--tls-cert-file=server.crt", "--tls-private-key-file=server.key", "--client-ca-file=ca.crt",
                             "--service-account-issuer=https://kubernetes.default.svc", "--service-account-signing-key-file=sa.key",
                             "--service-account-key-file=sa.key", "--disable-admission-plugins=ServiceAccount", "--profiling=false"],
                            self.program, "apiserver")
        wait_until(lambda: self.ask("GET", "/readyz", raw=True) == "ok", 120, "the API server is ready", every=0.2)

    def make_keys(self):
        with open(self.dir + "/san", "w") as f:
            f.write("subjectAltName=IP:127.0.0.1,DNS:localhost,DNS:kubernetes.default.svc\n")
        with open(self.dir + "/tokens.csv", "w") as f:
            f.write('%s,admin,1,"system:masters"\n' % self.admin)
        key = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes"
        subprocess.run("openssl req -x509 %s -keyout ca.key -out ca.crt -days 30 -subj /CN=test-ca &&"
                       " openssl req %s -keyout server.key -out server.csr -subj /CN=kube-apiserver &&"
                       " openssl x509 -req -in server.csr -CA ca.crt -CAkey ca.key -CAcreateserial -days 30 -extfile san -out server.crt &&"
                       " openssl ecparam -genkey -name prime256v1 -noout -out sa.key" % (key, key),
                       shell=True, check=True, cwd=self.dir, stderr=subprocess.DEVNULL, **as_pg_user())

    def run(self, args, what, log):
        def end_with_us():
            ctypes.CDLL(None).prctl(1, signal.SIGKILL)  # PR_SET_PDEATHSIG
        return Process([what, *args], "%s/%s.log" % (self.dir, log), env=dict(os.environ, GOGC="50"), cwd=self.dir,
                       preexec_fn=end_with_us, **as_pg_user())

    def start_etcd(self):
        c, p = "http://127.0.0.1:%d" % self.etcd_port, "http://127.0.0.1:%d" % self.peer
        self.etcd = self.run(["--name", "e0", "--data-dir", self.dir + "/etcd", "--logger", "zap", "--unsafe-no-fsync",
                              "--listen-client-urls", c, "--advertise-client-urls", c, "--listen-peer-urls", p,
                              "--initial-advertise-peer-urls", p, "--initial-cluster", "e0=" + p], "etcd", "etcd")

    def ask(self, method, path, body=None, token=None, kind="application/json", raw=False):
        """What the server answers; None: it does not, or refuses."""
        data = body.encode() if isinstance(body, str) else json.dumps(body).encode() if body is not None else None
        req = urllib.request.Request("https://127.0.0.1:%d%s" % (self.port, path), data, method=method,
                                     headers={"Authorization": "Bearer " + (token or self.admin), "Content-Type": kind})
        try:
            with urllib.request.urlopen(req, timeout=5, context=self.tls) as r:
                text = r.read().decode()
                return text if raw else json.loads(text)
        except urllib.error.HTTPError as e:
            self.refusal = "%d %s" % (e.code, e.read().decode(errors="replace"))
        except (OSError, ValueError, http.client.HTTPException) as e:
            self.refusal = str(e)
        return None

    def change(self, method, path, body, **kw):
        """Asked again until there is an answer: on a busy machine the server may need longer than one question waits. What had none may
        have been done."""
        answers, asked = [], []

        def answered():
            asked.append(path)
            answers.append(self.ask(method, path, body, **kw))
            if answers[-1] is None and len(asked) > 1 and method == "POST" and self.refusal.startswith("409 "):
                answers[-1] = {}
            return answers[-1] is not None or self.refusal[:3] in ("400", "401", "403", "404", "409", "415", "422")
        wait_until(answered, 60, lambda: "%s %s: %s" % (method, path, self.refusal), every=0.2)
        assert answers[-1] is not None, "%s %s: %s" % (method, path, self.refusal)
        return answers[-1]


class Store(KeyStore):
    """What faults stop is the etcd below: the API server then answers that it cannot, or not at all."""
    kind = "kubernetes"
    has_url = False

    def __init__(self, base, endpoints=True):
        super().__init__(base)
        self.endpoints, self.kinds = endpoints, "endpoints" if endpoints else "configmaps"
        self.config, self.token_file = base + "/kubeconfig", base + "/member.token"
        self.ports, self.pods, self.made, self.server = {}, {}, 0, None

    def start(self):
        first = self.server is None
        if first:
            self.server = Server.get()
            self.client, self.server.spaces = self.server.port, self.server.spaces + 1
            self.url = "127.0.0.1:%d" % self.client
            self.namespace = "t%d" % self.server.spaces
        if self.server.etcd.proc.poll() is not None:
            self.server.start_etcd()
        self.proc = self.server.etcd
        wait_until(lambda: self.ask("GET", "/api/v1/namespaces/default"), 30, "the API server answers", every=0.1)
        if first:
            self.populate()

    def stop(self):
        """The next test needs it."""
        if self.server is not None:
            self.proc.signal(signal.SIGCONT)

    def ask(self, *args, **kw):
        return self.server.ask(*args, **kw)

    @property
    def refusal(self):
        return self.server.refusal

    def connect(self):
        """For a gate that stands before it."""
        return http.client.HTTPSConnection("127.0.0.1", self.client, timeout=60, context=self.server.tls)

    def make(self, kind, text, query=""):
        path = KINDS[kind] % self.namespace if "%s" in KINDS[kind] else KINDS[kind]
        return self.server.change("POST", path + query, text, kind="application/yaml")

    def populate(self):
        """The namespace, and the account of the members with the rights that the manual gives them."""
        self.server.change("POST", "/api/v1/namespaces", {"metadata": {"name": self.namespace}})
        for kind, text in documents(RBAC):
            self.make(kind, text if self.endpoints else text.replace("[endpoints]", "[configmaps]"))
        self.renew_token()

    def renew_token(self, seconds=3600):
        made = self.server.change("POST", "/api/v1/namespaces/%s/serviceaccounts/pgregent/token" % self.namespace,
                                  {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest",
                                   "spec": {"expirationSeconds": seconds}})
        with open(self.token_file + ".new", "w") as f:
            f.write(made["status"]["token"])
        os.rename(self.token_file + ".new", self.token_file)

    # ---- members ----

    def pod(self, name, scope="it"):
        """A pod without a node, whose address is known."""
        if name in self.pods:
            return
        path = "/api/v1/namespaces/%s/pods" % self.namespace
        self.made += 1
        self.pods[name] = "10.0.0.%d" % (self.made + 9)
        self.server.change("POST", path, {"metadata": {"name": name, "labels": dict(LABELS, **{"cluster-name": scope})},
                                          "spec": {"containers": [{"name": "c", "image": "x"}]}})
        status = {"status": {"phase": "Running", "podIP": self.pods[name], "conditions": [{"type": "Ready", "status": "True"}]}}
        self.server.change("PATCH", "%s/%s/status" % (path, name), status, kind="application/strategic-merge-patch+json")

    def lost(self, name):
        """A pod is a member until it is deleted. The control plane does that, and its StatefulSet makes another one of that name."""
        path = "/api/v1/namespaces/%s/pods/%s" % (self.namespace, name)
        wait_until(lambda: self.ask("DELETE", path + "?gracePeriodSeconds=0") is None and self.refusal.startswith("404"), 30,
                   lambda: self.refusal, every=0.1)
        del self.pods[name]
        self.pod(name)

    def section(self, name):
        self.pod(name)
        return self.section_at(self.client)

    def section_at(self, port, scheme="https"):
        """Members find the server as a program outside of a pod does: by a context of a kubeconfig."""
        self.ports[port] = {"server": "%s://127.0.0.1:%d" % (scheme, port), "certificate-authority": self.server.dir + "/ca.crt"}
        clusters = [{"name": "c%d" % p, "cluster": c} for p, c in self.ports.items()]
        contexts = [{"name": "p%d" % p, "context": {"cluster": "c%d" % p, "user": "member"}} for p in self.ports]
        with open(self.token_file) as f:
            user = {"tokenFile": self.token_file, "token": f.read()}  # Patroni does not read the file
        # A member that is just starting may read the file, so it is replaced at once.
        with open(self.config + ".new", "w") as f:
            json.dump({"clusters": clusters, "contexts": contexts, "users": [{"name": "member", "user": user}]}, f)
        os.replace(self.config + ".new", self.config)
        os.environ["KUBECONFIG"] = self.config
        return {"context": "p%d" % port, "namespace": self.namespace, "labels": {"application": "pgregent"}, "use_endpoints": self.endpoints}

    # ---- keys ----

    def name_of(self, what):
        return "it" if what == "leader" and self.endpoints else "it-" + what

    def object(self, what):
        return self.ask("GET", "/api/v1/namespaces/%s/%s/%s" % (self.namespace, self.kinds, self.name_of(what)))

    def notes(self, what):
        return ((self.object(what) or {}).get("metadata") or {}).get("annotations", {})

    def value(self, path):
        key = path[len(SCOPE):]
        if key.startswith("members/"):
            pod = self.ask("GET", "/api/v1/namespaces/%s/pods/%s" % (self.namespace, key[8:])) or {}
            return pod.get("metadata", {}).get("annotations", {}).get("status")
        if key in PLAIN:
            notes = self.notes(PLAIN[key])
            return None if key == "leader" and self.ended(notes) else notes.get(key)
        what, fields = FIELDS[key]
        notes = self.notes(what)
        found = {f: json.loads(notes[f]) if f in ("optime", "slots", "retain_slots", "quorum") else notes[f] for f in fields if f in notes}
        return json.dumps(found) if found else None

    @staticmethod
    def ended(notes):
        """All of a test is on one machine, so that here the time in the record can be judged."""
        if not notes.get("leader"):
            return True
        since = datetime.datetime.now(datetime.timezone.utc) - datetime.datetime.fromisoformat(notes["renewTime"])
        return since.total_seconds() > int(notes["ttl"])

    def leader_ttl(self):
        ttl = self.notes("leader").get("ttl")
        return None if ttl is None else int(ttl)

    def annotate(self, what, notes):
        patch = {"metadata": {"name": self.name_of(what), "labels": LABELS, "annotations": notes}}
        path = "/api/v1/namespaces/%s/%s" % (self.namespace, self.kinds)
        wait_until(lambda: self.ask("PATCH", "%s/%s" % (path, self.name_of(what)), patch, kind="application/strategic-merge-patch+json") or
                   self.ask("POST", path, patch), 30, lambda: self.refusal, every=0.2)

    def put(self, key, text):
        if key in PLAIN:
            self.annotate(PLAIN[key], {key: text})
            return
        what, fields = FIELDS[key]
        given = json.loads(text)
        self.annotate(what, {f: v if isinstance(v, str) or v is None else json.dumps(v) for f, v in ((f, given.get(f)) for f in fields)})

    def delete(self, key):
        what, fields = (PLAIN[key], (key,)) if key in PLAIN else FIELDS[key]
        self.annotate(what, {f: None for f in fields})
