"""Stops all processes of a machine of namespaces/machines.py for a while, as a pause of a VM does. Packets to it wait in its sockets."""
import contextlib
import os
import signal
import time

from basics.util import descendants, freeze, start_time
from namespaces.machines import Machine


def launchers_of(m: Machine) -> list[int]:
    """A process that records the kernel's notifications for a test keeps running, or it would get them late."""
    return [child.pid for child in m.children if child.poll() is None and not getattr(child, "only_observes", False)]


def processes_of(m: Machine) -> list[int]:
    """Parents come before their children."""
    roots = {m.init, *launchers_of(m)}
    started = {}
    for pid in set().union(*map(descendants, roots)):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            started[pid] = int(start_time(pid))
    return sorted(started, key=lambda pid: (started[pid], pid))


def send(pids: list[int], number: int) -> None:
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def pause_machine(m: Machine, seconds: float) -> None:
    """A parent stops before its children and continues after them, so it never sees a stopped child."""
    stopped = launchers_of(m)
    try:
        # nsenter stops itself when it sees that its child is stopped, and nothing would continue it.
        for pid in stopped:
            freeze(pid)
        more, end = processes_of(m), time.monotonic() + seconds
        while more:
            stopped += more
            send(more, signal.SIGSTOP)
            more = [pid for pid in processes_of(m) if pid not in stopped]
        time.sleep(max(0.0, end - time.monotonic()))
    finally:
        send(stopped[::-1], signal.SIGCONT)
