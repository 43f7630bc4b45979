"""The CPU time of the processes on a machine of namespaces/machines.py. Unlike elapsed time, it changes little when other programs run."""
import collections
import contextlib
import os
import pathlib
from collections.abc import Iterator

from namespaces.machines import Machine

TICK_MS = 1000 / os.sysconf("SC_CLK_TCK")


def processes(m: Machine) -> Iterator[pathlib.Path]:
    """Their names are the PIDs that the machine itself sees."""
    return pathlib.Path(f"/proc/{m.init}/root/proc").glob("[0-9]*")


def own_ms(process: pathlib.Path) -> float:
    return sum(int(path.read_text().split()[0]) for path in process.glob("task/*/schedstat")) / 1e6


def stat_fields(process: pathlib.Path) -> list[str]:
    return (process / "stat").read_text().rpartition(")")[2].split()


def ended_children_ms(process: pathlib.Path) -> float:
    return sum(map(int, stat_fields(process)[13:15])) * TICK_MS


def by_program_ms(m: Machine) -> collections.Counter[str]:
    """The programs of pgregent count as one, with the commands that they have run. An orphan that has exited is left out, because
    PID 1 of these machines reaps none."""
    used: collections.Counter[str] = collections.Counter()
    for process in processes(m):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            program = (process / "comm").read_text().strip().split("-")[0]
            if program != "postgres" and stat_fields(process)[0] != "Z":
                used[program] += own_ms(process) + ended_children_ms(process)
    return used
