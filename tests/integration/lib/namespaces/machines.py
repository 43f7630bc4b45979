"""Empty machines for pgregent init and join; root is needed. Each has its own network, processes, host name, /etc, /run and /var/lib,
so the commands run with their defaults. The calling thread is on the same bridge. No namespace has a name, so none outlives the tests."""
import contextlib
import json
import os
import re
import shutil
import signal
import subprocess

import psycopg2

from basics import servers
from namespaces.own_network import ip, own_network
from basics.util import BUILD, PG_USER, descendants, give_to_pg_user, pg_bin, program, wait_until

STATE = "/var/lib/pgregent/pgregent"
CONFIG = "/etc/pgregent/pgregent.yml"
UNSHARE = ["unshare", "--net", "--ipc", "--uts", "--pid", "--fork", "--kill-child", "--mount-proc"]
BOOT = """mount --bind {disk}/etc /etc; mount --bind {disk}/var/lib /var/lib; mount -t tmpfs -o mode=755 run /run
mount -t tmpfs cgroup /sys/fs/cgroup; echo {memory} >/sys/fs/cgroup/memory.max
install -d -o postgres /run/postgresql; echo {name} >/proc/sys/kernel/hostname; echo; read -r _
ip link set lo up; ip address add {address}/24 dev eth0; ip link set eth0 up; echo; read -r _"""
# init prefers the newest version in Debian's directory to the one in PATH.
INSTALL = """mkdir /run/installed; ln -s {programs} /run/installed
mount -t overlay -o lowerdir=/run/installed:/usr/lib/postgresql overlay /usr/lib/postgresql"""
PASSWORD = "app-secret"


class Machine:
    def __init__(self, number, base):
        self.number, self.name, self.address = number, f"node{number}", f"10.78.0.{number}"
        self.disk, self.log = f"{base}/{self.name}", f"{base}/{self.name}.log"
        self.env = {k: v for k, v in os.environ.items() if k.endswith("SAN_OPTIONS")}
        self.env["PATH"] = f"{BUILD}:{os.path.dirname(pg_bin('psql'))}:{os.environ['PATH']}"
        self.unshare, self.init, self.agent, self.children = None, 0, None, []
        self.memory = 512 << 20  # as init reads it from the cgroup; nothing enforces it
        os.makedirs(self.disk + "/etc")
        os.makedirs(self.disk + "/var/lib/postgresql")
        give_to_pg_user(self.disk + "/var/lib/postgresql")
        for name in ("passwd", "group", "nsswitch.conf", "hosts", "ld.so.cache"):
            shutil.copy("/etc/" + name, self.disk + "/etc")
        self.power_on()

    def power_on(self):
        self.unshare = subprocess.Popen(UNSHARE + ["sh", "-ec", BOOT.format(**vars(self))], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                        stderr=subprocess.STDOUT, bufsize=0)
        assert (said := self.unshare.stdout.readline()) == b"\n", said
        (self.init,) = descendants(self.unshare.pid)
        ip("link", "add", "name", self.name, "type", "veth", "peer", "name", "eth0", "address", f"02:78:00:00:00:{self.number:02x}",
           "netns", self.init)
        ip("link", "set", "dev", self.name, "master", "switch", "up")
        self.unshare.stdin.write(b"\n")
        assert self.unshare.stdout.readline() == b"\n"
        if servers.NEWEST and servers.major() > servers.INSTALLED_MAJOR:
            self.ok("sh", "-ec", INSTALL.format(programs=os.path.dirname(os.path.dirname(pg_bin("postgres")))))

    def power_off(self):
        """The link goes first, so that no peer gets a FIN or RST."""
        if self.unshare:
            ip("link", "delete", "dev", self.name)
            os.kill(self.init, signal.SIGKILL)
            for child in self.children:
                child.wait(120)
            self.unshare.communicate(timeout=120)
            self.unshare, self.children = None, []

    def reboot(self):
        self.power_off()
        self.power_on()
        self.start("pgregent", CONFIG)

    def terminate_agent(self):
        """As systemctl stop does, without the wait."""
        for pid in descendants(self.agent.pid):
            with contextlib.suppress(FileNotFoundError, ProcessLookupError), open(f"/proc/{pid}/comm") as name:
                if name.read() == "pgregent\n":
                    return os.kill(pid, signal.SIGTERM)
        raise AssertionError("no agent runs on " + self.name)

    def inside(self, argv):
        return ["nsenter", "-t", str(self.init), "-n", "-m", "-p", "-i", "-u", *map(str, argv)]

    def run(self, *argv, stdin="", env=None):
        return subprocess.run(self.inside(argv), input=stdin, env={**self.env, **(env or {})}, capture_output=True, text=True, timeout=180)

    def ok(self, *argv, **kw):
        done = self.run(*argv, **kw)
        assert done.returncode == 0, f"{argv} on {self.name}: {done.stdout}{done.stderr}"
        return done.stdout

    def as_postgres(self, *argv):
        return self.ok("setpriv", "--reuid", PG_USER, "--regid", PG_USER, "--init-groups", *argv)

    def odd(self, *words, **faults):
        """pgregent-setup with the faults of tools/oddsetup.c."""
        return self.run(program("tests/integration/tools/oddsetup"), *words, env={f"PGREGENT_TEST_{k.upper()}": str(v) for k, v in faults.items()})

    def start(self, *argv):
        """A command that becomes the agent. What it prints goes to a file of its own, and the log to self.log."""
        with open(self.disk + "/stdout", "w") as out, open(self.log, "a") as log:
            self.agent = subprocess.Popen(self.inside(argv), env=self.env, stdin=subprocess.DEVNULL, stdout=out, stderr=log)
        self.children.append(self.agent)

    def printed(self):
        def complete():
            text = self.read("/stdout")
            assert self.agent.poll() is None, text + self.logged()
            return "until Ctrl-C" in text and text
        return wait_until(complete, 60, self.name + " starts its agent")

    def init_cluster(self, *options):
        self.start("pgregent", "init", *options)
        token = token_in(self.printed())
        if "--vip" in options and "--pooler" in options:
            # The address goes to the first pooler that serves, and stays there. The tests expect it on this machine.
            wait_until(lambda: "process up: PgBouncer" in self.logged(), 180, self.logged, every=0.2)
        return token

    def join(self, token, *options):
        self.start("pgregent", "join", token, *options)
        return self.printed()

    def read(self, path):
        with open(self.disk + path) as f:
            return f.read()

    def write(self, path, text):
        with open(self.disk + path, "w") as f:
            f.write(text)

    def logged(self):
        with open(self.log, errors="replace") as f:
            return f.read()

    def files(self):
        return sorted(os.path.join(d, n) for top in ("/etc", "/var") for d, dirs, names in os.walk(self.disk + top) for n in dirs + names)

    def sql(self, query):
        return self.as_postgres("psql", "-XAtq", "-v", "ON_ERROR_STOP=1", "-h", "/run/postgresql", "-c", query).strip()

    def members(self):
        done = self.run("pgregentctl", "list", "-f", "json")
        return {m["Member"]: (m["Role"], m["State"]) for m in json.loads(done.stdout)} if done.returncode == 0 else {}

    def registry(self, state=STATE):
        return json.loads(self.read(state + "/registry.json"))

    def voters(self):
        done = self.run("pgregent", "nodes")
        # pytest shows this only if the test fails. In a benchmark it would bury the figures.
        if "PYTEST_CURRENT_TEST" in os.environ:
            print(self.name, "lists the nodes:", done.stdout, done.stderr)
        return {words[0] for line in done.stdout.splitlines() if (words := line.split())[3:4] == ["yes"]}


def token_in(text):
    return re.search(r"pgregent join (pgr1\w+)", text).group(1)


def wait_cluster(machines, standby="Replica", bound=90):
    """Exactly these members are there, and all but the leader, which is returned, stream."""
    def leader():
        seen = machines[0].members()
        states = sorted(seen.get(m.name, ("", "")) for m in machines)
        return len(seen) == len(machines) and states == sorted([("Leader", "running")] + [(standby, "streaming")] * (len(machines) - 1)) and \
            next(m for m in machines if seen[m.name][0] == "Leader")
    return wait_until(leader, bound, lambda: f"a leader and streaming replicas: {machines[0].members()}", every=0.3)


def wait_ok(m):
    wait_until(lambda: m.run("pgregentctl", "status").returncode == 0, 90, lambda: m.run("pgregentctl", "status").stdout, every=1)


def wait_voters(asked, machines, bound=90):
    wait_until(lambda: asked.voters() == {m.name for m in machines}, bound, lambda: asked.run("pgregent", "nodes").stdout, every=0.5)


def etcdctl(m, *words):
    state = STATE if os.path.isdir(m.disk + STATE) else os.path.dirname(STATE) + "/witness"
    files = f"{state}/{m.address}_2222.etcd"
    return json.loads(m.ok("etcdctl", "--endpoints", f"https://{m.address}:2322", "--cacert", files + "/ca.crt", "--cert", files + "/client.crt",
                           "--key", files + "/client.key", "--command-timeout", "30s", "-w", "json", *words))


def leader_key(m):
    """A key that was lost and taken again has another revision."""
    return etcdctl(m, "get", "/service/main/leader")["kvs"][0]["create_revision"]


def three_commands(machines):
    token = machines[0].init_cluster()
    for m in machines[1:]:
        m.join(token)
    return wait_cluster(machines, "Quorum Standby")


def create_application(leader):
    leader.sql(f"CREATE ROLE app LOGIN PASSWORD '{PASSWORD}'; CREATE TABLE t (n bigint); GRANT ALL ON t TO app")


def connect(machines, **more):
    """As an application: to the primary, with a password and a verified certificate."""
    conn = psycopg2.connect(**{"host": ",".join(m.address for m in machines), "user": "app", "password": PASSWORD, "dbname": "postgres",
                               "sslmode": "verify-full", "sslrootcert": machines[0].disk + STATE + "/postgres-ca.crt", "connect_timeout": 5,
                               "target_session_attrs": "read-write", **more})
    conn.autocommit = True
    return contextlib.closing(conn)


def insert(machines, n):
    try:
        with connect(machines) as conn:
            conn.cursor().execute("INSERT INTO t VALUES (%s)", (n,))
        return True
    except psycopg2.OperationalError:
        return False


@contextlib.contextmanager
def machines_on_bridge(base, count):
    with own_network(), contextlib.ExitStack() as stack:
        ip("link", "add", "name", "switch", "address", "02:78:00:00:00:fe", "type", "bridge")
        ip("address", "add", "10.78.0.254/24", "dev", "switch")
        ip("link", "set", "dev", "switch", "up")
        machines = []
        for number in range(1, count + 1):
            machines.append(Machine(number, base))
            stack.callback(machines[-1].power_off)
        yield machines
