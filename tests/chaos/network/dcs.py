"""Each kind of DCS with a server on each of three hosts, and Kubernetes with its control plane on a fourth host."""
import base64
import http.client
import json
import logging
import socket
import ssl
from typing import Any

from dcs_servers import store_consul
from dcs_servers import store_kubernetes
from dcs_servers import store_zookeeper
from basics import util

from .hosts import AS_POSTGRES, Host, make_directory, run

KEYS = "/service/chaos/"


def request(host: Host, port: int, path: str, body: Any = None, method: str = "", timeout: float = 1, tls: ssl.SSLContext | None = None,
            headers: dict[str, str] | None = None) -> tuple[int, Any]:
    """Returns the status and the JSON or text of the response. The status is 0 without a response."""
    conn = (http.client.HTTPSConnection(host.address, port, timeout=timeout, context=tls) if tls else
            http.client.HTTPConnection(host.address, port, timeout=timeout))
    data = body if body is None or isinstance(body, str) else json.dumps(body)
    try:
        conn.request(method or ("GET" if body is None else "POST"), path, data, {"Content-Type": "application/json", **(headers or {})})
        response = conn.getresponse()
        text = response.read().decode(errors="replace")
    except (OSError, http.client.HTTPException):
        return 0, None
    finally:
        conn.close()
    try:
        return response.status, json.loads(text)
    except ValueError:
        return response.status, text


def write(path: str, content: Any) -> str:
    with open(path, "w") as f:
        f.write(content if isinstance(content, str) else json.dumps(content, indent=1))
    return path


class NoResponse(Exception):
    pass


def value_in(response: tuple[int, Any]) -> Any:
    """None: the key does not exist."""
    if response[0] not in (200, 404):
        raise NoResponse
    return response[1] if response[0] == 200 else None


class Dcs:
    ports: tuple[int, ...] = ()  # for clients and for peers

    def __init__(self, servers: list[Host]) -> None:
        self.servers = servers
        for host in servers:
            self.install(host)

    def install(self, host: Host) -> None:
        """Adds the server to the services of the host."""

    def prepare(self, members: list[Host]) -> None:
        """Creates what has to exist before the members start."""

    def section(self, host: Host) -> dict[str, Any]:
        """The DCS section of the member on this host."""
        raise NotImplementedError

    def serves(self, host: Host) -> bool:
        """The server on this host is part of a majority."""
        raise NotImplementedError

    def leads(self, host: Host) -> bool:
        raise NotImplementedError

    def read(self, host: Host, key: str) -> str | None:
        """The key "leader" or "sync" as a majority has it, or NoResponse."""
        raise NotImplementedError

    def leader(self) -> Host | None:
        return next((host for host in self.servers if self.leads(host)), None)

    def whole(self) -> bool:
        return all(self.serves(host) for host in self.servers)


class Etcd3(Dcs):
    """Pre-vote is the default from etcd 3.5 on. Without it, a server that was cut off forces an election when it returns."""
    ports = (2379, 2380)
    options = ["--pre-vote"]

    def install(self, host: Host) -> None:
        client, peer = (f"http://{host.address}:{port}" for port in self.ports)
        host.services["etcd"] = ["etcd", "--name", host.name, "--data-dir", host.disk + "/etcd", "--logger", "zap", *self.options,
                                 "--listen-client-urls", client, "--advertise-client-urls", client,
                                 "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
                                 "--initial-cluster", ",".join(f"{h.name}=http://{h.address}:2380" for h in self.servers)]

    def section(self, host: Host) -> dict[str, Any]:
        return {"hosts": [f"{h.address}:2379" for h in sorted(self.servers, key=lambda h: h is not host)]}

    def ask(self, host: Host, path: str, body: Any) -> tuple[int, Any]:
        return request(host, self.ports[0], path, body)

    def serves(self, host: Host) -> bool:
        return self.ask(host, "/v3/kv/range", {"key": "AA=="})[0] == 200

    def leads(self, host: Host) -> bool:
        status, answer = self.ask(host, "/v3/maintenance/status", {})
        return status == 200 and answer.get("leader") == answer["header"]["member_id"]

    def read(self, host: Host, key: str) -> str | None:
        status, answer = self.ask(host, "/v3/kv/range", {"key": base64.b64encode((KEYS + key).encode()).decode()})
        if status != 200:
            raise NoResponse
        return base64.b64decode(answer["kvs"][0].get("value", "")).decode() if "kvs" in answer else None


class Etcd2(Etcd3):
    options = ["--pre-vote", "--enable-v2"]

    def read(self, host: Host, key: str) -> str | None:
        return (answer := value_in(self.ask(host, f"/v2/keys{KEYS}{key}?quorum=true", None))) and answer["node"]["value"]


class Raft(Etcd3):
    ports = (2322, 2222)
    tls: ssl.SSLContext | None = None

    def install(self, host: Host) -> None:
        make_directory(host.disk + "/raft")

    def section(self, host: Host) -> dict[str, Any]:
        return {"self_addr": f"{host.address}:2222", "partner_addrs": [f"{h.address}:2222" for h in self.servers if h is not host],
                "data_dir": host.disk + "/raft", "password": "a-password-of-tests"}

    def ask(self, host: Host, path: str, body: Any) -> tuple[int, Any]:
        if self.tls is None:
            files = f"{host.disk}/raft/{host.address}_2222.etcd"
            try:
                tls = ssl.create_default_context(cafile=files + "/ca.crt")
                tls.load_cert_chain(files + "/client.crt", files + "/client.key")
            except OSError:
                return 0, None  # the agent has not written them yet
            self.tls = tls
        return request(host, self.ports[0], path, body, tls=self.tls)


class Consul(Dcs):
    """Autopilot would remove a server that was cut off, and the next fault would leave Consul without a majority."""
    ports = (8300, 8301, 8500)

    def install(self, host: Host) -> None:
        store_consul.needs_consul()
        conf = {"server": True, "bootstrap_expect": 3, "node_name": host.name, "data_dir": host.disk + "/consul", "bind_addr": host.address,
                "client_addr": host.address, "retry_join": [h.address for h in self.servers if h is not host], "retry_interval": "1s",
                "session_ttl_min": "1s", "disable_update_check": True, "performance": {"raft_multiplier": 1},
                "autopilot": {"cleanup_dead_servers": False}, "ports": {"serf_wan": -1, "dns": -1, "grpc": -1}}
        host.services["consul"] = [store_consul.PROGRAM, "agent", "-config-file=" + write(host.disk + "/consul.json", conf)]

    def section(self, host: Host) -> dict[str, Any]:
        return {"host": f"{host.address}:8500"}

    def serves(self, host: Host) -> bool:
        status, answer = request(host, 8500, f"/v1/catalog/node/{host.name}?consistent=1")
        return status == 200 and bool(answer)

    def leads(self, host: Host) -> bool:
        return request(host, 8500, "/v1/status/leader") == (200, f"{host.address}:8300")

    def read(self, host: Host, key: str) -> str | None:
        return (answer := value_in(request(host, 8500, f"/v1/kv{KEYS}{key}?consistent=1"))) and base64.b64decode(answer[0]["Value"] or "").decode()

    def whole(self) -> bool:
        gossip = (request(host, 8500, "/v1/agent/members") for host in self.servers)
        return super().whole() and all(status == 200 and [m["Status"] for m in members] == [1, 1, 1] for status, members in gossip)


class ZooKeeper(Dcs):
    """A follower notices the loss of its leader after syncLimit ticks, which is 2 s here."""
    ports = (2181, 2888, 3888)

    def install(self, host: Host) -> None:
        store_zookeeper.available()
        self.clients: dict[Host, Any] = {}
        data = make_directory(host.disk + "/zookeeper")
        write(data + "/myid", f"{host.number}\n")
        lines = ["tickTime=250", "initLimit=20", "syncLimit=8", f"dataDir={data}", "clientPort=2181", "admin.enableServer=false",
                 "maxSessionTimeout=300000", "4lw.commands.whitelist=srvr", "preAllocSize=1024"]
        lines += [f"server.{h.number}={h.address}:2888:3888" for h in self.servers]
        options = ["-XX:-UsePerfData", "-Dzookeeper.cnxTimeout=1000", "-Dzookeeper.fastleader.maxNotificationInterval=1000",
                   "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-Dorg.slf4j.simpleLogger.showDateTime=true",
                   "-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS"]
        host.services["zookeeper"] = store_zookeeper.command(write(host.disk + "/zoo.cfg", "\n".join(lines) + "\n"), options)

    def section(self, host: Host) -> dict[str, Any]:
        return {"hosts": [f"{h.address}:2181" for h in self.servers]}

    def report(self, host: Host) -> str:
        try:
            with socket.create_connection((host.address, 2181), 1) as s:
                s.sendall(b"srvr")
                return s.makefile().read()
        except OSError:
            return ""

    def serves(self, host: Host) -> bool:
        return "Mode: " in self.report(host)

    def leads(self, host: Host) -> bool:
        return "Mode: leader" in self.report(host)

    def read(self, host: Host, key: str) -> str | None:
        """A follower answers from its own copy, so it first has to catch up with the leader."""
        if host not in self.clients:
            logging.getLogger("kazoo").setLevel(logging.CRITICAL)
            self.clients[host] = store_zookeeper.client(f"{host.address}:2181")
            self.clients[host].start_async()
        from kazoo.exceptions import KazooException, NoNodeError
        client = self.clients[host]
        if not client.connected:
            raise NoResponse
        try:
            client.sync_async(KEYS + key).get(timeout=1)
            return (client.get_async(KEYS + key).get(timeout=1)[0] or b"").decode()
        except NoNodeError:
            return None
        except (KazooException, client.handler.timeout_exception):
            raise NoResponse from None


class Kubernetes(Dcs):
    """An API server and its etcd, without nodes and controllers. The members have the rights that the manual gives them."""
    ports = (6443,)
    ADMIN = "admin-of-the-tests"

    def install(self, host: Host) -> None:
        self.certificate, key = host.disk + "/server.crt", host.disk + "/server.key"
        run(AS_POSTGRES + ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "30", "-subj", "/CN=kube-apiserver",
                           "-addext", f"subjectAltName=IP:{host.address}", "-keyout", key, "-out", self.certificate])
        self.tls = ssl.create_default_context(cafile=self.certificate)
        tokens = write(host.disk + "/tokens.csv", f'{self.ADMIN},admin,1,"system:masters"\n')
        host.services["etcd"] = ["etcd", "--data-dir", host.disk + "/etcd", "--logger", "zap"]
        host.services["apiserver"] = [
            store_kubernetes.apiserver(), "--etcd-servers=http://127.0.0.1:2379", f"--advertise-address={host.address}",
            "--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.0.0.0/24", "--authorization-mode=RBAC",
            f"--token-auth-file={tokens}", f"--tls-cert-file={self.certificate}", f"--tls-private-key-file={key}",
            "--service-account-issuer=https://kubernetes.default.svc", f"--service-account-signing-key-file={key}",
            f"--service-account-key-file={key}", "--disable-admission-plugins=ServiceAccount", "--profiling=false"]

    def ask(self, path: str, body: Any = None, method: str = "", kind: str = "application/json", timeout: float = 60) -> tuple[int, Any]:
        return request(self.servers[0], 6443, path, body, method, timeout, self.tls, {"Authorization": "Bearer " + self.ADMIN, "Content-Type": kind})

    def change(self, path: str, body: Any, method: str = "POST", kind: str = "application/json") -> Any:
        status, answer = self.ask(path, body, method, kind)
        if status not in (200, 201):
            raise RuntimeError(f"could not {method} {path}: {status} {answer}")
        return answer

    def prepare(self, members: list[Host]) -> None:
        self.servers[0].power_on()
        util.wait_until(self.whole, 240, "the API server is ready", every=0.5)
        space = "/api/v1/namespaces/chaos"
        self.change("/api/v1/namespaces", {"metadata": {"name": "chaos"}})
        for kind, text in store_kubernetes.documents(store_kubernetes.RBAC):
            self.change(store_kubernetes.KINDS[kind].replace("%s", "chaos"), text, kind="application/yaml")
        token = self.change(space + "/serviceaccounts/pgregent/token", {"spec": {"expirationSeconds": 7 * 86400}})["status"]["token"]
        cluster = {"server": f"https://{self.servers[0].address}:6443", "certificate-authority": self.certificate}
        config = {"clusters": [{"name": "c", "cluster": cluster}], "users": [{"name": "u", "user": {"token": token}}],
                  "contexts": [{"name": "chaos", "context": {"cluster": "c", "user": "u"}}]}
        for host in members:
            host.env["KUBECONFIG"] = write(host.disk + "/kubeconfig", config)
            self.change(space + "/pods", {"metadata": {"name": host.name, "labels": {"application": "pgregent", "cluster-name": "chaos"}},
                                          "spec": {"containers": [{"name": "c", "image": "x"}]}})
            status = {"phase": "Running", "podIP": host.address, "conditions": [{"type": "Ready", "status": "True"}]}
            self.change(f"{space}/pods/{host.name}/status", {"status": status}, "PATCH", "application/strategic-merge-patch+json")

    def section(self, host: Host) -> dict[str, Any]:
        return {"context": "chaos", "namespace": "chaos", "labels": {"application": "pgregent"}, "use_endpoints": True, "pod_ip": host.address}

    def serves(self, host: Host) -> bool:
        return self.ask("/readyz", timeout=2)[0] == 200

    def leads(self, host: Host) -> bool:
        return True

    def read(self, host: Host, key: str) -> str | None:
        answer = value_in(self.ask("/api/v1/namespaces/chaos/endpoints/chaos" + "-sync" * (key == "sync"), timeout=1))
        annotations = answer["metadata"].get("annotations", {}) if answer else {}
        return json.dumps(annotations) if key == "sync" else annotations.get("leader")


KINDS: dict[str, type[Dcs]] = {"consul": Consul, "zookeeper": ZooKeeper, "kubernetes": Kubernetes, "raft": Raft, "etcd3": Etcd3, "etcd": Etcd2}
