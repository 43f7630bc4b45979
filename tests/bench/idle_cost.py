"""The CPU time and the disk writes of idle machines of namespaces/machines.py, for pgregent and its etcd."""
import collections
import contextlib
import re
import time

import cpu_time
from namespaces.machines import Machine

PROGRAMS = ("pgregent", "etcd")
CPU, WRITTEN = "CPU ms", "kB written"
# A new cluster has work that does not recur, so the measurement begins later.
SETTLE_S = 60
Cost = dict[tuple[str, str], float]  # a minute, by program and unit


def used(m: Machine) -> collections.Counter[tuple[str, str]]:
    """write_bytes counts the pages that a process and its ended children have made dirty on a disk, and not the file system's journal."""
    total = collections.Counter({(program, CPU): ms for program, ms in cpu_time.by_program_ms(m).items()})
    for process in cpu_time.processes(m):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            program = (process / "comm").read_text().strip().split("-")[0]
            total[program, WRITTEN] += int(re.findall(r"^write_bytes: (\d+)", (process / "io").read_text(), re.M)[0]) / 1000
    return total


def measure(clusters: list[list[Machine]], seconds: float) -> list[dict[Machine, Cost]]:
    time.sleep(SETTLE_S)
    before = {m: used(m) for machines in clusters for m in machines}
    time.sleep(seconds)
    grown = {m: used(m) - earlier for m, earlier in before.items()}
    return [{m: {(program, unit): grown[m][program, unit] * 60 / seconds for unit in (CPU, WRITTEN) for program in PROGRAMS} for m in machines}
            for machines in clusters]


def describe(cost: Cost) -> str:
    return ", ".join(f"{program} {value:.0f} {unit}" for (program, unit), value in cost.items()) + " a minute"
