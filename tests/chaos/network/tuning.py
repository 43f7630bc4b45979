"""With fast_failover: auto, most faults raise the value, and it would come down only after hours. So the test replaces the history of
stalls: before a fault, or while the fault begins, when the members may learn of the new value at different times."""
import base64
import contextlib
import random
import threading
import time
from typing import Iterator

from basics import util
from features import stall_history
from features.stall_history import NEW, QUIET, History

from .dcs import KEYS
from .hosts import Host
from .members import HEAL_S, Cluster, short_lease_of

LATEST_WRITE_S = 0.3  # before or after the beginning of a fault


def write_history(cluster: Cluster, host: Host, history: History) -> None:
    """A write that a fault stops is not repeated."""
    key, value = (base64.b64encode(text.encode()).decode() for text in (KEYS + stall_history.KEY, history.text()))
    cluster.dcs.ask(host, "/v3/kv/put", {"key": key, "value": value})


def set_value(cluster: Cluster, history: History) -> None:
    def in_effect() -> bool:
        if short_lease_of(cluster.roles[0]).get("lease_ms") == history.lease_ms:
            return True
        write_history(cluster, cluster.roles[0], history)
        return False
    util.wait_until(in_effect, HEAL_S, f"the leader takes the value of a {history.name} cluster", every=0.2)
    if problem := cluster.wait_healthy(time.monotonic(), HEAL_S):
        raise RuntimeError(f"the cluster is not healthy with the value of a {history.name} cluster: {problem}")


class Tuning:
    """For one fault. Its creation brings about the value that the fault finds, which may change the roles."""

    def __init__(self, cluster: Cluster, number: int) -> None:
        setup = cluster.setup
        self.cluster, self.rng = cluster, random.Random(f"tuning {setup.seed} {setup.store} {setup.mode} {number}")
        if before := self.rng.choices((QUIET, NEW, None), (2, 1, 1))[0]:
            set_value(cluster, before)
        self.found_ms = self.value_ms()

    def value_ms(self) -> int:
        """0: it has turned itself off."""
        return short_lease_of(self.cluster.roles[0]).get("lease_ms") or 0

    @contextlib.contextmanager
    def during_fault(self) -> Iterator[None]:
        changes, host, offset_s = self.rng.random() < 0.4, self.rng.choice(self.cluster.roles), self.rng.uniform(-1, 1) * LATEST_WRITE_S
        history = NEW if self.found_ms == QUIET.lease_ms else QUIET
        write = threading.Timer(max(offset_s, 0), write_history, (self.cluster, host, history))
        if changes:
            write.start()
            time.sleep(max(-offset_s, 0))
        yield
        if changes:
            write.join()
