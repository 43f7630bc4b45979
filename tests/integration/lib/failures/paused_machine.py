"""Stops all processes of a machine of namespaces/machines.py for a while, as a pause of a VM does. Packets to it wait in its sockets."""
import contextlib
import os
import signal
import time

from basics.util import descendants, start_time
from namespaces.machines import Machine


def processes_of(m: Machine) -> list[int]:
    """Parents come before their children. nsenter belongs to them, because it stops itself when its child is stopped."""
    roots = {m.init, *(child.pid for child in m.children if child.poll() is None)}
    started = {}
    for pid in roots.union(*map(descendants, roots)) - {m.init}:
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            started[pid] = int(start_time(pid))
    return sorted(started, key=lambda pid: (started[pid], pid))


def send(pids: list[int], number: int) -> None:
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def pause_machine(m: Machine, seconds: float) -> None:
    """A parent stops before its children and continues after them, so it never sees a stopped child."""
    stopped: list[int] = []
    more = processes_of(m)
    end = time.monotonic() + seconds
    try:
        while more:
            stopped += more
            send(more, signal.SIGSTOP)
            more = [pid for pid in processes_of(m) if pid not in stopped]
        time.sleep(max(0.0, end - time.monotonic()))
    finally:
        send(stopped[::-1], signal.SIGCONT)
