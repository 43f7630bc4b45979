"""Containers as a user starts them, on the engine that tests/docker/run.sh has started for them."""
import json
import os
import subprocess
import threading
import time

import psycopg2

REPO = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
# Which are there, the usual one first: `docker compose`, and docker-compose 1.29 of Debian 12.
COMPOSES = os.environ.get("PGREGENT_COMPOSE", "v1").split()
os.environ.setdefault("COMPOSE_HTTP_TIMEOUT", "300")  # a busy machine starts seven containers slowly
SUPER = "demo-super"
PASSWORDS = {"PGPASSWORD_SUPERUSER": SUPER, "PGPASSWORD_STANDBY": "demo-standby"}


def run(*argv, check=True, timeout=300, **more):
    r = subprocess.run(argv, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=timeout, text=True, **more)
    assert not check or r.returncode == 0, f"{' '.join(argv)}: {r.returncode}\n{r.stdout[-3000:]}"
    return r


def docker(*argv, check=True, **more):
    return run(os.environ["DOCKER"], *argv, check=check, **more).stdout.strip()


def wait_for(what, seconds, test, every=0.1):
    """The first true answer of test; bounded."""
    until = time.monotonic() + seconds
    while time.monotonic() < until:
        answer = test()
        if answer:
            return answer
        time.sleep(every)
    raise AssertionError(f"{what}: not within {seconds} s")


def address(container):
    nets = json.loads(docker("inspect", "-f", "{{json .NetworkSettings.Networks}}", container))
    return next((n["IPAddress"] for n in nets.values() if n["IPAddress"]), None)


def connect(host, port=5432, **more):
    return psycopg2.connect(host=host, port=port, user="postgres", password=SUPER, dbname="postgres", connect_timeout=2, **more)


class Box:
    """One container of the image; env is its whole configuration."""

    def __init__(self, name, *options, env=None, network="tests", image="pgregent", command=()):
        self.name = name
        given = [x for k, v in (env or {}).items() for x in ("-e", f"{k}={v}")]
        docker("rm", "-f", "-v", name, check=False)
        docker("run", "-d", "--name", name, "--hostname", name, "--network", network, *given, *options, image, *command)

    def logs(self):
        return docker("logs", self.name)

    def state(self):
        return json.loads(docker("inspect", "-f", "{{json .State}}", self.name))

    def execute(self, *argv, check=True, **more):
        return docker("exec", self.name, *argv, check=check, **more)

    def wait_end(self, seconds=30):
        wait_for(f"end of {self.name}", seconds, lambda: self.state()["Status"] == "exited")
        return self.state()["ExitCode"]

    def wait_leader(self, seconds=120):
        """PostgreSQL takes writes."""
        def leads():
            state = self.state()
            assert state["Status"] == "running", self.logs()[-3000:]
            # It leads as soon as it has the key, and may still be starting.
            answers = [docker("exec", self.name, "pgregentctl", "health", what, check=False) for what in ("primary", "health")]
            return all(answer.endswith("200") for answer in answers)
        wait_for(f"{self.name} as leader", seconds, leads, every=0.3)

    def remove(self):
        docker("rm", "-f", "-v", self.name, check=False)


class Cluster:
    """The compose cluster, of the files in docker/."""

    def __init__(self, *variants, project="demo", version=COMPOSES[0], real_time=False):
        files = ["docker/compose.yml"] + [f"docker/compose.{v}.yml" for v in variants]
        if real_time and os.environ.get("PGREGENT_REAL_TIME_BUDGET"):
            files.append("tests/docker/real-time.yml")
        program = {"v1": ["docker-compose"], "v2": [os.environ["DOCKER"], "compose"]}[version]
        self.argv = [*program, "-p", project] + [x for f in files for x in ("-f", f)]
        self.containers = {}  # compose is slow to start, and is asked once

    def compose(self, *argv, check=True, **more):
        return run(*self.argv, *argv, check=check, cwd=REPO, **more).stdout.strip()

    def up(self):
        """As a user does it: it makes the images as well, of the steps that are there already."""
        self.compose("-f", "tests/docker/network.yml", "up", "-d", "--build", timeout=600)

    def container(self, service):
        if service not in self.containers:
            self.containers[service] = self.compose("ps", "-q", service).splitlines()[-1]
        return self.containers[service]

    def members(self, node="node1"):
        """{name: (role, state)}; empty while nobody answers."""
        out = docker("exec", self.container(node), "pgregentctl", "list", "-f", "json", check=False)
        try:
            return {m["Member"]: (m["Role"], m["State"]) for m in json.loads(out[out.index("["):])}
        except ValueError:
            return {}

    def wait_settled(self, count=3, seconds=400, node="node1", first="Leader"):
        def settled():
            state, standby = ("running", "Quorum Standby") if first == "Leader" else ("streaming", "Replica")
            want = [(first, state)] + [(standby, "streaming")] * (count - 1)
            return sorted(self.members(node).values()) == sorted(want)
        wait_for(f"{count} members: {self.members(node)}", seconds, settled, every=0.5)

    def leader(self, node="node1"):
        return next((n for n, (role, _) in self.members(node).items() if role == "Leader"), None)

    def down(self):
        self.compose("down", "-v", "-t", "1", check=False)


class Writer:
    """Inserts numbers at one member, one after the other, and knows when each was acknowledged. A replica refuses them until it leads."""
    made = 0

    def __init__(self, host, options=""):
        Writer.made += 1
        self.options = options
        self.host, self.next, self.acks, self.stopped = host, Writer.made * 10**9, [], False
        self.refused = False  # it has reached a replica
        self.lost = False  # a session of its own has ended
        self.thread = threading.Thread(target=self._write, daemon=True)
        self.thread.start()

    def _write(self):
        db = None
        while not self.stopped:
            try:
                if db is None:
                    db = connect(self.host, options=self.options)
                    db.autocommit = True
                    cursor = db.cursor()
                self.next += 1
                cursor.execute("INSERT INTO writes VALUES (%s)", (self.next,))
                self.acks.append((time.monotonic(), self.next))
            except psycopg2.errors.ReadOnlySqlTransaction:
                self.refused = True
                time.sleep(0.02)
            except psycopg2.Error:
                self.lost, db = self.lost or db is not None, None
                time.sleep(0.1)

    def stop(self):
        self.stopped = True
        self.thread.join(30)


def first_ack(writers, seconds):
    """When the first of them was acknowledged."""
    return wait_for("writes at another member", seconds, lambda: min((w.acks[0][0] for w in writers if w.acks), default=None), every=0.02)
