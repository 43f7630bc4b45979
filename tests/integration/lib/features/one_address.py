"""What an application sees of a cluster of pgregent init: who has the virtual IP, and a client with a printed connection string."""
import contextlib
import itertools
import json
import os
import re
import shutil
import signal
import subprocess
import threading
import time

import psycopg2

from basics.util import descendants, wait_until
from namespaces.machines import PASSWORD, STATE, Machine, wait_cluster

VIP = "10.78.0.100"
BOUND = 120


def install_authorities(m: Machine) -> None:
    """PgBouncer 1.18 does not start without the system's certificate authorities."""
    os.makedirs(m.disk + "/etc/ssl/certs")
    shutil.copy("/etc/ssl/certs/ca-certificates.crt", m.disk + "/etc/ssl/certs")


def holders(machines: list[Machine], address: str = VIP) -> list[Machine]:
    return [m for m in machines if m.unshare and f" {address}/" in m.ok("ip", "-o", "address")]


def wait_holder(machines: list[Machine], holder: Machine, address: str = VIP, bound: float = 40) -> None:
    wait_until(lambda: holders(machines, address) == [holder], bound, lambda: f"{holder.name} alone has {address}", every=0.2)


def wait_other_holder(machines: list[Machine], former: Machine, address: str = VIP) -> Machine:
    return wait_until(lambda: (now := holders(machines, address)) and former not in now and now[0], BOUND, "another holder", every=0.2)


def lifetime_s(m: Machine, address: str = VIP) -> int:
    """What the kernel has left of it, or 0 without the address."""
    links = json.loads(m.ok("ip", "-json", "address"))
    return max((a["valid_life_time"] for link in links for a in link["addr_info"] if a.get("local") == address), default=0)


def wait_renewal(m: Machine, address: str = VIP) -> int:
    """Returns the lifetime. Without a renewal, the kernel would count it down within a second."""
    def renewed() -> int:
        before = lifetime_s(m, address)
        time.sleep(1.1)
        return after if (after := lifetime_s(m, address)) >= before else 0
    return wait_until(renewed, BOUND, f"{m.name} renews the lifetime of {address}")


def kill_program(m: Machine, name: str) -> None:
    killed = 0
    for pid in descendants(m.agent.pid):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError), open(f"/proc/{pid}/comm") as comm:
            if comm.read() == name + "\n":
                os.kill(pid, signal.SIGKILL)
                killed += 1
    assert killed, f"no {name} runs on {m.name}"


def break_pooler(m: Machine) -> None:
    m.ok("mount", "--bind", "/usr/bin/false", shutil.which("pgbouncer") or "/usr/sbin/pgbouncer")
    kill_program(m, "pgbouncer")


def switch_over(machines: list[Machine], to: Machine) -> None:
    wait_cluster(machines, "Quorum Standby", BOUND)
    command = ("pgregentctl", "switchover", "--candidate", to.name, "--force")
    wait_until(lambda: "Successfully" in to.run(*command).stdout, BOUND, "a switchover", every=2)


class AddressLog:
    """When each machine had the address, from the kernel's own notifications."""

    def __init__(self, address: str = VIP) -> None:
        self.address = address
        self.spans: list[list] = []  # [machine's name, from, until or None]

    def watch(self, m: Machine) -> None:
        """Call it after each boot. A span ends at the latest with the machine."""
        monitor = subprocess.Popen(m.inside(["ip", "-o", "monitor", "address"]), stdout=subprocess.PIPE, text=True, env=m.env)
        monitor.only_observes = True
        m.children.append(monitor)
        threading.Thread(target=self._read, args=(m.name, monitor), daemon=True).start()

    def _read(self, name: str, monitor: subprocess.Popen) -> None:
        span = None
        with monitor.stdout as lines:
            for line in lines:
                if f" {self.address}/" not in line:
                    continue
                if line.startswith("Deleted") and span:
                    span[2], span = time.time(), None
                elif not line.startswith("Deleted") and not span:
                    span = [name, time.time(), None]
                    self.spans.append(span)
        if span:
            span[2] = time.time()

    def overlaps(self) -> list:
        spans = sorted(self.spans, key=lambda s: s[1])
        return [(a, b) for i, a in enumerate(spans) for b in spans[i + 1:] if a[0] != b[0] and (a[2] is None or a[2] > b[1])]


def printed_string(m: Machine, *options: str) -> str:
    """As printed, with the role and the place of the certificate filled in. hostaddr stands in for the DNS record of the host name."""
    text = m.ok("pgregentctl", "connect", "--driver", "libpq", *options).strip()
    text += f"&hostaddr={VIP}" * bool(re.search(r"@[a-z][^,/]*/", text))
    return text.replace("USER", "app").replace("=postgres-ca.crt", f"={m.disk}{STATE}/postgres-ca.crt")


class Application:
    """Commits on one open connection, and reconnects after an error."""

    def __init__(self, string: str) -> None:
        self.string = string
        self.commits: list[float] = []
        self.written: list[int] = []
        self.errors: list[str] = []
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self._run, daemon=True)

    def _run(self) -> None:
        numbers = itertools.count()
        while not self.stopping.wait(0.05):
            try:
                with contextlib.closing(psycopg2.connect(self.string, password=PASSWORD)) as conn:
                    conn.autocommit = True
                    while not self.stopping.wait(0.02):
                        conn.cursor().execute("INSERT INTO t VALUES (%s)", (n := next(numbers),))
                        self.written.append(n)
                        self.commits.append(time.time())
            except psycopg2.Error as e:
                self.errors.append(str(e))

    def wait_commit(self, bound: float = 60) -> float:
        """The time of the next commit."""
        count = len(self.commits) + 1
        wait_until(lambda: len(self.commits) > count, bound, lambda: f"a commit: {self.errors[-2:]}")
        return self.commits[count - 1]

    def __enter__(self) -> "Application":
        self.thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stopping.set()
        self.thread.join(30)
