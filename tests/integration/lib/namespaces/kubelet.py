"""A stand-in for the scheduler and the kubelet. It runs the pods that the real controllers create, with the arguments, variables, volumes,
service account and probes of their specification. It uses no image, and applies no security context or resource limit."""
import base64
import os
import pathlib
import re
import shlex
import shutil
import signal

from namespaces.own_network import ip
from namespaces.pods import Namespace, Pod, write
from basics.util import PG_USER, wait_until

BOUND = 180


def data_of(space: Namespace, kind: str, name: str) -> dict[str, str]:
    data = space.server.change("GET", f"{space.path}/{kind.lower()}s/{name}", None)["data"]
    return {key: base64.b64decode(value).decode() if kind == "secret" else value for key, value in data.items()}


class ScheduledPod(Pod):
    """As in Kubernetes, the successor of a pod has another address, and only the files of its claims."""
    # All data directories have the same path, so a pod must not see the processes of another.
    namespaces = [*Pod.namespaces, "--pid", "--fork", "--mount-proc"]

    def __init__(self, space: Namespace, item: dict):
        number = len(space.pods) + 1
        self.space, self.name, self.address = space, item["metadata"]["name"], f"10.9.{space.server.spaces}.{number}"
        self.dir, self.proc, self.path = f"{space.work}/{self.name}.{number}", None, f"{space.path}/pods/{self.name}"
        self.spec, self.ready, self.stopping = item["spec"], None, False
        self.container, = self.spec["containers"]
        ip("address", "add", self.address + "/32", "dev", "lo")
        token = space.server.change("POST", f"{space.path}/serviceaccounts/{self.spec['serviceAccountName']}/token", {"spec": {}})
        self.prepare(token["status"]["token"])
        space.server.change("POST", self.path + "/binding", {"metadata": {"name": self.name}, "target": {"name": "node"}})
        self.report(False)
        self.start(self.variables(), ("pgregent", *self.container["args"]), self.mounts())

    def agent_pid(self) -> int:
        children = pathlib.Path(f"/proc/{self.proc.pid}/task/{self.proc.pid}/children")
        return int(wait_until(children.read_text, BOUND, "unshare has forked"))

    def variables(self) -> dict[str, str]:
        env = {"LANG": "C.UTF-8"}
        fields = {"metadata.name": self.name, "metadata.namespace": self.space.name, "status.podIP": self.address}
        for entry in self.container["env"]:
            if "value" in entry:
                env[entry["name"]] = re.sub(r"\$\((\w+)\)", lambda match: env[match[1]], entry["value"])
            elif secret := entry["valueFrom"].get("secretKeyRef"):
                env[entry["name"]] = data_of(self.space, "secret", secret["name"])[secret["key"]]
            else:
                env[entry["name"]] = fields[entry["valueFrom"]["fieldRef"]["fieldPath"]]
        return env

    def directory_of(self, volume: dict) -> str:
        path = f"{self.dir}/{volume['name']}"
        if claim := volume.get("persistentVolumeClaim"):
            found = self.space.server.change("GET", f"{self.space.path}/persistentvolumeclaims/{claim['claimName']}", None)
            path = f"{self.space.work}/{found['metadata']['uid']}"
        else:
            for source in volume["projected"]["sources"]:
                (kind, reference), = source.items()
                for key, text in data_of(self.space, kind, reference["name"]).items():
                    write(f"{path}/..data/{key}", text, volume["projected"]["defaultMode"])
                    shutil.chown(f"{path}/..data/{key}", "root", PG_USER)
                    os.symlink("..data/" + key, f"{path}/{key}")
            return path
        # This is what fsGroup does.
        os.makedirs(path, exist_ok=True)
        shutil.chown(path, "root", PG_USER)
        os.chmod(path, 0o2775)
        return path

    def mounts(self) -> str:
        """Overlays take the new mount points, so that none is created on the machine."""
        volumes, layers = {volume["name"]: volume for volume in self.spec["volumes"]}, self.dir + "/layers"
        commands = [["mkdir", layers], ["mount", "-t", "tmpfs", "tmpfs", layers]]
        for top in ("/etc", "/home"):
            commands += [["mkdir", layers + top, layers + top + ".work"],
                         ["mount", "-t", "overlay", "overlay", "-o", f"lowerdir={top},upperdir={layers}{top},workdir={layers}{top}.work", top]]
        for mount in self.container["volumeMounts"]:
            target = mount["mountPath"]
            if target == "/dev/shm":
                continue  # It would hide the test's work directory.
            assert target.startswith(("/etc/", "/home/")), target
            commands += [["mkdir", "-p", target], ["mount", "--bind", self.directory_of(volumes[mount["name"]]), target]]
        return " && ".join(map(shlex.join, commands))

    def passes(self, probe: str) -> bool:
        request = self.container[probe]["httpGet"]
        assert {port["name"]: port["containerPort"] for port in self.container["ports"]}[request["port"]] == 8008
        return self.rest(request["path"])[0] == 200

    def report(self, ready: bool) -> None:
        if ready != self.ready:
            status = {"phase": "Running", "podIP": self.address, "conditions": [{"type": "Ready", "status": str(ready)}]}
            self.space.server.change("PATCH", self.path + "/status", {"status": status}, kind="application/strategic-merge-patch+json")
        self.ready = ready


class Kubelet:
    """It acts only during wait(). A pod that exits unasked fails the test, unless lose() has killed it."""

    def __init__(self, space: Namespace):
        self.space, self.pods, self.lost = space, {}, set()

    def lose(self, pod: ScheduledPod) -> None:
        pod.kill()
        pod.report(False)
        self.lost.add(pod)

    def sync(self) -> None:
        for item in self.space.get("pods").get("items", []):
            name = item["metadata"]["name"]
            if name not in self.pods:
                self.pods[name] = ScheduledPod(self.space, item)
            pod = self.pods[name]
            runs = pod.proc.proc.poll() is None
            if "deletionTimestamp" not in item["metadata"]:
                assert runs or pod in self.lost, pod.proc.text()
                pod.report(runs and pod.passes("readinessProbe"))
            elif not runs:
                self.space.server.change("DELETE", pod.path, {"gracePeriodSeconds": 0})
                del self.pods[name]
            elif not pod.stopping:
                pod.stopping = True
                os.kill(pod.agent_pid(), signal.SIGTERM)

    def wait(self, condition, what: str) -> None:
        wait_until(lambda: self.sync() or condition(), BOUND, what, every=0.5)
