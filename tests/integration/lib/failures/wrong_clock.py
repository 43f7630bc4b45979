"""The wall clock of a machine of namespaces/machines.py, for the programs that start on it afterwards (tools/wrongclock.c)."""
import os

from basics.util import BUILD

DAY = 86400
YEAR = 365 * DAY


def set_clock(machine, seconds: int) -> None:
    """Running programs follow at once if they were started after the first call."""
    machine.env["ASAN_OPTIONS"] = os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"
    machine.write("/etc/wrong-clock.new", f"{seconds}\n")
    machine.write("/etc/ld.so.preload", os.path.join(BUILD, "tests/integration/tools/wrongclock.so\n"))
    machine.ok("sh", "-ec", "mv /etc/wrong-clock.new /etc/wrong-clock; sync /etc")
