"""Pods without a kubelet, for tests that are root. The API server is real. Each pod is the agent with the host name, address, service
account and /usr/local that it would have in the image, in namespaces of the test."""
import contextlib
import json
import os
import shutil
import signal
import subprocess
import urllib.error
import urllib.request

import psycopg2

from namespaces.own_network import ip, own_network
from dcs_servers.store_kubernetes import Server
from basics.util import PG_USER, ROOT, Process, descendants, give_to_pg_user, pg_bin, program, wait_until

ACCOUNT = "/run/secrets/kubernetes.io/serviceaccount"
AS_POSTGRES = ["setpriv", "--reuid", PG_USER, "--regid", PG_USER, "--init-groups"]
ENTER = 'hostname "$1" && mount --bind "$2/run" /run && mount --bind "$3/local" /usr/local && mount --bind "$3/hosts" /etc/hosts' \
        ' && shift 3 && exec "$@"'
ADDRESSES = ["10.9.0.%d" % n for n in range(1, 9)]


@contextlib.contextmanager
def api_server():
    with own_network():
        for address in ADDRESSES:
            ip("address", "add", address + "/32", "dev", "lo")
        server = Server()
        try:
            yield server
        finally:
            server.api.kill()
            server.etcd.kill()
            shutil.rmtree(server.dir)


def write(path: str, text: str, mode: int = 0o644) -> None:
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(path, "w") as f:
        f.write(text)
    os.chmod(path, mode)
    give_to_pg_user(path)


class Namespace:
    """`rights` maps each resource to the verbs that the pods' service account has."""

    def __init__(self, server: Server, work: str, rights: dict[str, str]):
        server.spaces += 1
        self.server, self.work, self.name, self.pods = server, work, "ns%d" % server.spaces, []
        self.path = "/api/v1/namespaces/" + self.name
        rbac, meta = "/apis/rbac.authorization.k8s.io/v1/namespaces/" + self.name, {"metadata": {"name": "pod"}}
        server.change("POST", "/api/v1/namespaces", {"metadata": {"name": self.name}})
        server.change("POST", self.path + "/serviceaccounts", meta)
        server.change("POST", rbac + "/roles",
                      {**meta, "rules": [{"apiGroups": [""], "resources": [r], "verbs": v.split()} for r, v in rights.items()]})
        server.change("POST", rbac + "/rolebindings", {**meta, "subjects": [{"kind": "ServiceAccount", "name": "pod"}],
                                                       "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "pod"}})
        self.token = server.change("POST", self.path + "/serviceaccounts/pod/token", {"spec": {}})["status"]["token"]
        write(work + "/hosts", "127.0.0.1 localhost\n")
        self.install()

    def install(self) -> None:
        """What docker/Dockerfile copies, and the double of WAL-G."""
        for source, directory in (("docker/backup", "lib/pgregent"), ("docker/spilo-roles", "lib/pgregent"), ("docker/patroni", "bin"),
                                  ("tests/docker/wal-g", "bin")):
            os.makedirs(f"{self.work}/local/{directory}", exist_ok=True)
            shutil.copy(os.path.join(ROOT, source), f"{self.work}/local/{directory}")
        for name, target in (("pgregent", "pgregent"), ("pgregentctl", "pgregentctl"), ("patronictl", "pgregentctl")):
            os.symlink(program(target), f"{self.work}/local/bin/{name}")

    def get(self, what: str) -> dict:
        return self.server.ask("GET", f"{self.path}/{what}") or {"metadata": {}}

    def close(self) -> None:
        for pod in self.pods:
            pod.kill()


class Pod:
    namespaces = ["--mount", "--uts"]

    def __init__(self, space: Namespace, name: str, labels: dict[str, str], subdomain: str = "pods"):
        self.space, self.name, self.address = space, name, ADDRESSES[len(space.pods)]
        self.dir, self.proc, self.env = f"{space.work}/{name}", None, {}
        self.prepare(space.token)
        with open(space.work + "/hosts", "a") as f:
            f.write(f"{self.address} {name}.{subdomain} {name}\n")
        space.server.change("POST", space.path + "/pods",
                            {"metadata": {"name": name, "labels": labels}, "spec": {"containers": [{"name": "c", "image": "x"}]}})
        space.server.change("PATCH", f"{space.path}/pods/{name}/status", {"status": {"phase": "Running", "podIP": self.address}},
                            kind="application/strategic-merge-patch+json")

    def prepare(self, token: str) -> None:
        self.space.pods.append(self)
        with open(self.space.server.dir + "/ca.crt") as f:
            write(f"{self.dir}{ACCOUNT}/ca.crt", f.read())
        write(f"{self.dir}{ACCOUNT}/token", token)
        for path in (self.dir, self.dir + "/run", self.dir + "/run/agent"):
            os.makedirs(path, exist_ok=True)
            give_to_pg_user(path)

    def start(self, env: dict[str, str], command: tuple[str, ...] = ("pgregent",), mounts: str = "true") -> "Pod":
        """The pods share a network, so each listens on its own address instead of on all. `mounts` is a shell command."""
        self.env = {**{k: v for k, v in os.environ.items() if k.endswith("SAN_OPTIONS")},
                    "PATH": "/usr/local/bin:%s:/usr/bin:/bin" % os.path.dirname(pg_bin("postgres")), "HOME": self.dir,
                    "PGREGENT_CONTAINER": "1", "RUNTIME_DIRECTORY": "/run/agent",
                    "KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": str(self.space.server.port), **env,
                    "PATRONI_POSTGRESQL_LISTEN": self.address + ":5432", "PATRONI_RESTAPI_LISTEN": self.address + ":8008"}
        self.proc = Process(["unshare", *self.namespaces, "sh", "-c", f"{mounts} && {ENTER}", "sh", self.name, self.dir, self.space.work,
                             *AS_POSTGRES, *command], self.dir + ".log", env=self.env, cwd=self.dir)
        return self

    def agent_pid(self) -> int:
        return self.proc.pid

    def run(self, *command: str, stdin: str = "") -> subprocess.CompletedProcess:
        """As kubectl exec."""
        return subprocess.run(["nsenter", "--target", str(self.agent_pid()), "--mount", "--uts", "--pid", *AS_POSTGRES, *command], env=self.env,
                              input=stdin, text=True, capture_output=True, timeout=120)

    def metadata(self, field: str) -> dict[str, str]:
        return self.space.get("pods/" + self.name)["metadata"].get(field, {})

    def wait_label(self, label: str, value: str) -> None:
        def there() -> bool:
            assert self.proc.proc.poll() is None, self.proc.text()
            return self.metadata("labels").get(label) == value
        wait_until(there, 120, f"{self.name} has the label {label}={value}", every=0.2)

    def rest(self, path: str, method: str = "GET", body: dict | None = None, tls=None) -> tuple[int, str]:
        request = urllib.request.Request(f"{'https' if tls else 'http'}://{self.address}:8008{path}", method=method,
                                         data=None if body is None else json.dumps(body).encode())
        try:
            with urllib.request.urlopen(request, timeout=90, context=tls) as response:
                return response.status, response.read().decode()
        except urllib.error.HTTPError as e:
            return e.code, e.read().decode()
        except OSError as e:
            return 0, str(e)

    def sql(self, text: str, **login: str) -> list | None:
        """Without `login` as psql in the pod."""
        words = {"host": self.dir + "/run/postgresql", "user": "postgres", "dbname": "postgres", "connect_timeout": 20}
        with contextlib.closing(psycopg2.connect(**{**words, **({"host": self.address, **login} if login else {})})) as db:
            db.autocommit = True
            cursor = db.cursor()
            cursor.execute(text)
            return cursor.fetchall() if cursor.description else None

    def wait_sql(self, text: str, rows: list, **login: str) -> None:
        seen = []

        def there() -> bool:
            try:
                seen[:] = [self.sql(text, **login)]
            except psycopg2.Error as e:
                seen[:] = [e]
            return seen == [rows]
        wait_until(there, 120, lambda: f"{self.name}: {text}: {seen}", every=0.2)

    def kill(self) -> None:
        if self.proc is None or self.proc.proc.poll() is not None:
            return
        others = list(descendants(self.proc.pid))
        self.proc.kill()
        for pid in others:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
