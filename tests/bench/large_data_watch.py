"""The write load of large_data.py, and what is observed while one operation runs."""
import contextlib
import dataclasses
import os
import random
import re
import threading
import time
from collections.abc import Callable, Iterator

import psycopg2

from namespaces.machines import Machine, connect, leader_key
from basics.util import descendants, wait_until

SAMPLE_S = 2
# The kernel cuts a name after 15 characters. The programs that do one step and exit are left out.
AGENT = {name[:15] for name in ("pgregent", "pgregent-deadman", "pgregent-worker", "pgregent-files", "pgregent-api", "pgregent-store")}


@contextlib.contextmanager
def beside(work: Callable[[threading.Event], None]) -> Iterator[None]:
    """Runs work in a thread until its event is set, and raises its exception."""
    done, errors = threading.Event(), []

    def run() -> None:
        try:
            work(done)
        except Exception as error:
            errors.append(error)
    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join(200)
    if errors:
        raise errors[0]


class Load:
    """One client that updates random rows, and connects again after an error."""

    def __init__(self, nodes: list[Machine], rows: int, rate: int) -> None:
        self.nodes, self.rows, self.rate = nodes, rows, rate
        self.commits: list[float] = []

    def run(self, done: threading.Event) -> None:
        while not done.wait(0.1):
            with contextlib.suppress(psycopg2.Error), connect(self.nodes) as conn:
                due = time.monotonic()
                while not done.wait(max(0, due - time.monotonic())):
                    due = time.monotonic() + 1 / self.rate
                    conn.cursor().execute("UPDATE filler SET n = n + 1 WHERE id = %s", (random.randint(1, self.rows),))
                    self.commits.append(time.monotonic())

    def next_commit(self) -> int:
        """Waits for it, and returns its index."""
        count = len(self.commits)
        wait_until(lambda: len(self.commits) > count, 300, "the load commits")
        return count


def proc_text(pid: int, name: str) -> str:
    with contextlib.suppress(OSError), open(f"/proc/{pid}/{name}") as f:
        return f.read()
    return ""


def cpu_s() -> float:
    """Of all processes of all machines, also of those that have exited."""
    ticks = sum(int(field) for pid in descendants(os.getpid()) for field in proc_text(pid, "stat").rpartition(")")[2].split()[11:15])
    return ticks / os.sysconf("SC_CLK_TCK") + os.times().children_user + os.times().children_system


def agent_mb(m: Machine) -> float:
    """Only anonymous memory counts, because the kernel drops and shares pages of files as it likes."""
    states = [proc_text(pid, "status") for pid in (descendants(m.agent.pid) if m.agent else []) if proc_text(pid, "comm").strip() in AGENT]
    return sum(int(kb) for text in states for kb in re.findall(r"RssAnon:\s*(\d+)", text)) / 1024


@dataclasses.dataclass
class Observed:
    wall_s: float = 0
    cpu_s: float = 0
    pause_s: float = 0  # the longest time between two commits
    commits: int = 0
    key_lost: bool = False
    leaders: list[str] = dataclasses.field(default_factory=list)
    loads: list[float] = dataclasses.field(default_factory=list)
    memory_mb: list[float] = dataclasses.field(default_factory=list)  # of the largest agent
    progress: list[tuple[float, str]] = dataclasses.field(default_factory=list)


@contextlib.contextmanager
def observing(load: Load, asked: Machine) -> Iterator[Observed]:
    seen, key, first = Observed(), leader_key(asked), load.next_commit()

    def sample() -> None:
        text = asked.run("pgregentctl", "list").stdout
        seen.progress += [(time.monotonic() - began, line) for line in re.findall(r"(?m)^ (node\d: .*)", text)]
        seen.leaders += [name for name in re.findall(r"(node\d) .* Leader ", text) if [name] != seen.leaders[-1:]]
        seen.memory_mb.append(max(map(agent_mb, load.nodes)))
        seen.loads.append(os.getloadavg()[0])

    def keep_sampling(done: threading.Event) -> None:
        while not done.wait(SAMPLE_S):
            sample()
    began = time.monotonic()
    sample()
    used, began = cpu_s(), time.monotonic()
    with beside(keep_sampling):
        yield seen
        seen.wall_s, seen.cpu_s = time.monotonic() - began, cpu_s() - used
    commits = load.commits[first:load.next_commit() + 1]
    seen.commits, seen.pause_s = len(commits), max(b - a for a, b in zip(commits, commits[1:]))
    sample()
    seen.key_lost = leader_key(asked) != key
