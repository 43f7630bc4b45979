"""Keeps a database busy, for the life test and `make chaos-network`: bulk loads, index builds, checkpointers that do not reload the
configuration, slow fsync, and a slow link to a standby. Most of it is delay, which takes no processor time."""
import collections
import contextlib
import os
import random
import signal
import subprocess
import threading
import traceback
from collections.abc import Callable, Iterable, Iterator
from typing import Any, NamedTuple

import psycopg2

from failures.commit_probe import Connection
from failures.wal_network import WalNetwork

TABLE = "CREATE TABLE IF NOT EXISTS bulk (n int, filler text); ALTER TABLE bulk ALTER filler SET STORAGE plain"
# Each list is one thread's, so work, a slow disk and a slow link overlap. The numbers are the shortest and the longest pause.
EPISODES = [(["bulk_load", "bulk_load", "index_build", "checkpoint"], 4, 24), (["held_checkpointer", "held_checkpointer", "slow_fsync"], 2, 8),
            (["slow_link"], 5, 30)]
LONGEST_DELAY_S = 15  # of a commit, a shutdown or a promotion by one episode


def rows_of(megabytes: int) -> str:
    return f"INSERT INTO bulk SELECT n, repeat('x', 1000) FROM generate_series(1, {megabytes * 1000}) n"


class Server(NamedTuple):
    name: str
    address: str
    processes: Callable[[], Iterable[int]]  # all that run on its machine
    login: dict[str, Any]  # of a superuser


def titled(server: Server, *titles: str) -> list[int]:
    """The processes of PostgreSQL that have one of these words in their title."""
    found = []
    for pid in server.processes():
        with contextlib.suppress(OSError), open(f"/proc/{pid}/cmdline", errors="replace") as f:
            words = f.read().replace("\0", " ").split()
            found += [pid] * (words[:1] == ["postgres:"] and any(title in words[1:3] for title in titles))
    return found


@contextlib.contextmanager
def held(pids: Iterable[int]) -> Iterator[None]:
    """A process may be killed meanwhile, so each is addressed by a descriptor and not by its number."""
    def send(descriptor: int, signo: int) -> None:
        with contextlib.suppress(ProcessLookupError):
            signal.pidfd_send_signal(descriptor, signo)
    with contextlib.ExitStack() as stack:
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                stack.callback(os.close, descriptor := os.pidfd_open(pid))
                stack.callback(send, descriptor, signal.SIGCONT)
                send(descriptor, signal.SIGSTOP)
        yield


class BusyDatabase:
    def __init__(self, servers: Callable[[], list[Server]], leader: Callable[[], str | None], network: WalNetwork, seed: str,
                 note: Callable[[str], None]) -> None:
        self.servers, self.leader, self.network, self.note = servers, leader, network, note
        self.counts: collections.Counter[str] = collections.Counter()
        self.error: str | None = None  # of the test itself
        self.stopping, self.interrupted = threading.Event(), threading.Event()
        self.turns = [threading.RLock() for _ in EPISODES]
        self.threads = [threading.Thread(target=self.run, args=(random.Random(f"{seed} {n}"), self.turns[n], *episodes), daemon=True)
                        for n, episodes in enumerate(EPISODES)]

    def start(self) -> None:
        for thread in self.threads:
            thread.start()

    def stop(self) -> None:
        self.stopping.set()
        self.interrupted.set()
        for thread in self.threads:
            if thread.is_alive():
                thread.join(60)

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        with contextlib.ExitStack() as stack:
            self.interrupted.set()
            for turn in self.turns:
                stack.enter_context(turn)
            self.interrupted.clear()
            yield

    def run(self, rng: random.Random, turn: threading.RLock, episodes: list[str], *pause_s: float) -> None:
        try:
            while not self.stopping.wait(rng.uniform(*pause_s)):
                with turn, contextlib.suppress(psycopg2.Error):
                    name, servers, leader = rng.choice(episodes), self.servers(), self.leader()
                    if getattr(self, name)(rng, [s for s in servers if s.name == leader], [s for s in servers if s.name != leader]):
                        self.counts[name.replace("_", " ")] += 1
        except Exception:
            self.error = traceback.format_exc()

    def run_sql(self, servers: list[Server], what: str, query: str) -> bool:
        for server in servers:
            self.note(f"{what} on {server.name}")
            with contextlib.closing(Connection(20, **server.login)) as session:
                session.rows(query)
        return bool(servers)

    # ---- the episodes; each returns whether it took place ----

    def bulk_load(self, rng: random.Random, leader: list[Server], standbys: list[Server]) -> bool:
        size = rng.choice([1, 2, 4, 8])
        return self.run_sql(leader, f"a bulk load of {size} MB", f"{TABLE}; TRUNCATE bulk; {rows_of(size)}")

    def index_build(self, rng: random.Random, leader: list[Server], standbys: list[Server]) -> bool:
        return self.run_sql(leader, "an index build", "DROP TABLE IF EXISTS indexed; CREATE TABLE indexed AS "
                            "SELECT md5(n::text) FROM generate_series(1, 15000) n; CREATE INDEX ON indexed (md5)")

    def checkpoint(self, rng: random.Random, leader: list[Server], standbys: list[Server]) -> bool:
        return self.run_sql(leader + standbys, "a checkpoint", "CHECKPOINT")

    def held_checkpointer(self, rng: random.Random, leader: list[Server], standbys: list[Server]) -> bool:
        """As in the sync phase of a checkpoint or a restartpoint."""
        chosen, seconds = [s for s in leader + standbys if rng.random() < 0.6], rng.uniform(2, 8)
        if not (pids := [pid for server in chosen for pid in titled(server, "checkpointer")]):
            return False
        self.note(f"the checkpointer is held for {seconds:.1f} s on {' and '.join(s.name for s in chosen)}")
        with held(pids):
            self.interrupted.wait(seconds)
        return True

    def slow_fsync(self, rng: random.Random, leader: list[Server], standbys: list[Server]) -> bool:
        """A checkpoint syncs many files, so it outlasts the episode."""
        seconds, delay_ms = rng.uniform(3, 8), rng.choice([50, 200, 500])
        for server in rng.sample(leader + standbys, bool(leader + standbys)):
            if not (pids := titled(server, "checkpointer", "walreceiver", "walwriter")):
                return False
            self.note(f"fsync takes {delay_ms} ms for {seconds:.1f} s on {server.name}")
            with subprocess.Popen(["strace", "-qq", "-o", os.devnull, "-e", "trace=fsync,fdatasync", "-e",
                                   f"inject=fsync,fdatasync:delay_enter={delay_ms * 1000}", *[f"--attach={pid}" for pid in pids]],
                                  stderr=subprocess.DEVNULL) as tracer:
                try:
                    with contextlib.suppress(psycopg2.Error), contextlib.closing(Connection(**server.login)) as session:
                        session.send("CHECKPOINT")
                    self.interrupted.wait(seconds)
                    return tracer.poll() is None
                finally:
                    tracer.kill()
        return False

    def slow_link(self, rng: random.Random, leader: list[Server], standbys: list[Server]) -> bool:
        if not standbys:
            return False
        standby, rate, seconds = rng.choice(standbys), rng.choice([500, 1000, 2000]), rng.uniform(4, LONGEST_DELAY_S)
        self.note(f"{standby.name} gets WAL at {rate} kB/s for {seconds:.1f} s")
        with self.network.slow_link([standby.address], rate):
            self.interrupted.wait(seconds)
        return True
