"""One application for each driver, as a process with the string that pgregentctl connect prints. The programs are in tests/integration/drivers.
Each takes the string, the first number to insert, and (pgx) the deadline of a transaction in seconds; the password is in PGPASSWORD.
It keeps one connection open, reconnects after an error, and prints "commit MILLISECONDS NUMBER" or "error MILLISECONDS TEXT"."""
import contextlib
import itertools
import json
import os
import re
import subprocess
import sys
import threading
from collections.abc import Iterator

from basics.util import ROOT, wait_until
from namespaces.machines import PASSWORD, Machine

SOURCES = os.path.join(ROOT, "tests/integration/drivers")
BUILT = os.path.join(ROOT, "build/debs/drivers")
# These options save CPU time, which the cluster on the same machine needs.
JAVA = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData"]
# These have their programs in frameworks.py.
FRAMEWORKS = {"psycopg", "asyncpg", "sqlalchemy", "django", "rails", "hikaricp"}
PROGRAMS = {
    "libpq": [sys.executable, SOURCES + "/client.py"],
    "jdbc": [*JAVA, "-cp", f"{BUILT}:{BUILT}/usr/share/java/postgresql.jar", "Client"],
    "pgx": [BUILT + "/pgx-client"],
    "node-postgres": ["node", SOURCES + "/client.js"],
}
FIRST_NUMBERS = itertools.count(0, 10 ** 9)


def printed_strings(m: Machine, timeout_s: int | None = None, use: str = "application", proxy: str | None = None) -> dict[str, str]:
    """For each driver of PROGRAMS that has a string for this cluster. Only USER is replaced."""
    options = ["--timeout", str(timeout_s)] * bool(timeout_s) + ["--proxy", str(proxy)] * bool(proxy)
    entries = json.loads(m.ok("pgregentctl", "connect", "--format", "json", *options))["strings"]
    assert {e["driver"] for e in entries if e["tested"]} == PROGRAMS.keys() | FRAMEWORKS
    return {e["driver"]: e[use].replace("USER", "app") for e in entries if e["driver"] in PROGRAMS and e[use]}


def default_timeout_s(m: Machine) -> int:
    return json.loads(m.ok("pgregentctl", "connect", "--format", "json"))["timeout_s"]


class Client:
    def __init__(self, driver: str, string: str, directory: str, deadline_s: float, programs: dict[str, list[str]] = PROGRAMS) -> None:
        """After the name of the driver, more words may tell two clients apart."""
        self.driver, self.string = driver, string
        self.commits: list[float] = []
        self.written: list[int] = []
        self.errors: list[str] = []
        self.other_lines: list[str] = []
        argv = programs[driver.split()[0]] + [string, str(next(FIRST_NUMBERS))] + [str(deadline_s)] * (driver.split()[0] == "pgx")
        env = {"PATH": os.environ["PATH"], "LANG": "C.UTF-8", "PGPASSWORD": PASSWORD, "NODE_PATH": BUILT + "/usr/share/nodejs"}
        self.process = subprocess.Popen(argv, cwd=directory, env=env, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                                        text=True)
        self.reader = threading.Thread(target=self._read, daemon=True)
        self.reader.start()

    def _read(self) -> None:
        with self.process.stdout as lines:
            for line in lines:
                if commit := re.fullmatch(r"commit (\d+) (\d+)\n", line):
                    self.written.append(int(commit[2]))
                    self.commits.append(int(commit[1]) / 1000)
                else:
                    (self.errors if line.startswith("error ") else self.other_lines).append(line.strip())

    def __repr__(self) -> str:
        return f"{self.driver} with {self.string}: {len(self.commits)} commits, last errors {self.errors[-2:]}, other output {self.other_lines[-9:]}"

    def longest_gap(self, since: float) -> tuple[float, float]:
        """The longest time without a commit, and the time of the commit that ended it."""
        commits = [since] + [t for t in self.commits if t > since]
        return max((after - before, after) for before, after in zip(commits, commits[1:]))

    def stop(self) -> None:
        self.process.kill()
        self.process.wait(30)
        self.reader.join(30)


@contextlib.contextmanager
def running_clients(strings: dict[str, str], directory: str, deadline_s: float,
                    programs: dict[str, list[str]] = PROGRAMS) -> Iterator[list[Client]]:
    """The strings name postgres-ca.crt without a path, so the clients run in the directory that has it."""
    assert os.path.exists(BUILT + ".ready"), "the clients are not built: make build/debs/drivers.ready"
    with contextlib.ExitStack() as stack:
        clients = []
        for driver, string in strings.items():
            clients.append(Client(driver, string, directory, deadline_s, programs))
            stack.callback(clients[-1].stop)
        yield clients


def wait_commits(clients: list[Client], count: int = 2, bound: float = 60) -> None:
    """The first commit that is read after this call may have been made before it."""
    wanted = {c: len(c.commits) + count for c in clients}

    def behind() -> list[Client]:
        return [c for c in clients if len(c.commits) < wanted[c]]
    wait_until(lambda: not behind(), bound, lambda: "commits of " + "\n".join(map(repr, behind())), every=0.1)


def lost_commits(clients: list[Client], leader: Machine) -> set[int]:
    written = {n for c in clients for n in list(c.written)}
    return written - set(map(int, leader.sql("SELECT n FROM t").split()))
