"""Runs pgregentctl against a cluster."""
import json
import os
import subprocess

from basics.util import program


class Ctl:
    def __init__(self, cluster):
        self.cluster = cluster

    def run(self, *args, text="", env=None, store=True, name="pgregentctl"):
        e = {k: v for k, v in os.environ.items() if not k.startswith("PATRONI") and k != "RUNTIME_DIRECTORY"}
        e.update(HOME=self.cluster.base, **(env or {}))
        way = ["-c", self.cluster.members[0].yml] if store else []
        return subprocess.run([name, *way, *args], executable=program("pgregentctl"), input=text.encode(), env=e, timeout=60,
                              stdout=subprocess.PIPE, stderr=subprocess.PIPE)

    def ok(self, *args, **kw):
        r = self.run(*args, **kw)
        assert r.returncode == 0, (args, r.stdout, r.stderr)
        return r.stdout.decode()

    def fails(self, *args: str, **kw) -> str:
        r = self.run(*args, **kw)
        assert r.returncode == 1, (args, r.stdout, r.stderr)
        return r.stdout.decode()

    def rows(self):
        return {r["Member"]: r for r in json.loads(self.ok("list", "-f", "json"))}
