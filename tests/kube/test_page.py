"""Runs the commands of docs/by-hand/helm.md in one shell, and compares what they print with the page."""
import json
import os
import pathlib
import subprocess

from basics.util import ROOT, wait_until
from guide_pages import DOCS, Page
from release import BOUND, run

DONE = "the command has ended with"


class Shell:
    def __init__(self, space, directory):
        config = json.loads(run("kubectl", "config", "view", "--raw", "--output=json").stdout)
        config["contexts"][0]["context"]["namespace"] = space.name
        (directory / "kubeconfig").touch(0o600)
        (directory / "kubeconfig").write_text(json.dumps(config))
        (directory / "docker").symlink_to(pathlib.Path(ROOT, "docker"))
        env = {**os.environ, "KUBECONFIG": str(directory / "kubeconfig"), "REGISTRY": "localhost"}
        self.bash = subprocess.Popen(["timeout", str(6 * BOUND), "bash"], cwd=directory, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                     stderr=subprocess.STDOUT, env=env)

    def type(self, command):
        print(f"{{ {command}\n}} </dev/null; echo {DONE} $?", file=self.bash.stdin, flush=True)
        self.printed = []
        while not (line := self.bash.stdout.readline()).startswith(DONE):
            assert line, f"the shell has ended during {command}"
            self.printed.append(line.rstrip("\n"))
        self.status = line.split()[-1]
        return "\n".join(self.printed)


def test_the_page_of_the_chart(space, tmp_path):
    meanwhile = {"the claim backups exists": lambda: space.create("PersistentVolumeClaim", "backups", spec={
        "accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}})}
    shell = Shell(space, tmp_path)
    for step in Page(DOCS / "by-hand/helm.md").steps:
        if not step.host:
            meanwhile[step.command]()
            continue
        wait_until(lambda: step.until in shell.type(step.command), BOUND, lambda: f"{step.command}: {shell.printed}", 2)
        assert shell.status == step.exits and step.shows(shell.printed), "\n".join([step.command, *shell.printed])
        space.publish_names()
    shell.bash.stdin.close()
    left = space.items("all,pvc,secrets,configmaps,endpoints,serviceaccounts,roles,rolebindings,pdb")
    assert {item["metadata"]["name"] for item in left} == {"backups", "default", "kube-root-ca.crt"}
