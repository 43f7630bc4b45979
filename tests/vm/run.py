#!/usr/bin/python3 -B
"""usage: run.py KERNEL_DIR. One node in a virtual machine, with the shipped systemd unit and a watchdog device that really resets it."""
import contextlib
import os
import shutil
import signal
import sys
import tempfile
import time

TESTS = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
sys.path[:1] = [TESTS, TESTS + "/integration/lib"]
from vm.machine import VirtualMachine  # noqa: E402

TTL, WATCHDOG_TIMEOUT = 30, 25
CONFIG, DEVICE = "/etc/pgregent/pgregent.yml", "/sys/class/watchdog/watchdog0"
SUPERVISOR = "$(systemctl show --value --property MainPID pgregent)"
PSQL = "setpriv --reuid postgres --regid postgres --clear-groups $(ls /usr/lib/postgresql/*/bin/psql | tail -n 1) -XAtqc"


def wait_for_armed_leader(vm: VirtualMachine) -> None:
    vm.wait_until(f"ls -l /proc/{SUPERVISOR}/fd | grep -q /dev/watchdog && [ $(cat {DEVICE}/state) = active ]", 4 * TTL)
    vm.wait_until(f"[ \"$({PSQL} 'SELECT pg_is_in_recovery()')\" = f ]", 2 * TTL)
    assert (timeout := vm.run(f"cat {DEVICE}/timeout")) == str(WATCHDOG_TIMEOUT), f"the device is armed with {timeout} s"


def outlast_the_watchdog(vm: VirtualMachine) -> None:
    vm.run(f"sleep {WATCHDOG_TIMEOUT + 3}")


def init_starts_the_unit_and_the_leader_arms_the_device(vm: VirtualMachine) -> None:
    vm.wait_for_boot(1)
    vm.run(f"""pgregent init --no-start --address 127.0.0.1
               sed -i 's/^    ttl: [0-9]*/    ttl: {TTL}/; s/^    retry_timeout: .*/    retry_timeout: 10/' {CONFIG}
               echo 'watchdog: {{mode: required}}' >>{CONFIG}; sync {CONFIG} /etc/pgregent
               pgregent init --address 127.0.0.1; systemctl is-enabled pgregent""")
    vm.wait_until("pgregentctl list | grep -q 'Leader.*running'", 4 * TTL)
    wait_for_armed_leader(vm)
    vm.run(f"{PSQL} 'CREATE TABLE t AS SELECT 1 n'")


def a_new_supervisor_takes_over_the_device(vm: VirtualMachine) -> None:
    for command in ("pgregentctl upgrade", f"kill -9 {SUPERVISOR}"):
        vm.run(command)
        outlast_the_watchdog(vm)
        wait_for_armed_leader(vm)


def a_stop_disarms_the_device(vm: VirtualMachine) -> None:
    assert (state := vm.run(f"systemctl stop pgregent; cat {DEVICE}/state")) == "inactive", f"the device is {state}"
    vm.run("systemctl --no-block start pgregent")
    wait_for_armed_leader(vm)


def the_device_resets_a_machine_on_which_nothing_can_fence(vm: VirtualMachine) -> None:
    stopped = float(vm.run(f"{PSQL} 'INSERT INTO t VALUES (2)'; kill -STOP {SUPERVISOR} $(pidof pgregent-deadman); cut -d ' ' -f 1 /proc/uptime"))
    (boot,) = vm.uptimes()
    while vm.watchdog_resets() == 0 and vm.qemu.poll() is None and vm.uptimes()[boot] < stopped + TTL:
        time.sleep(0.2)
    assert vm.watchdog_resets() == 1, f"the machine still runs {TTL} s after the supervisor and the dead-man were stopped"
    print(f"    reset after {vm.uptimes()[boot] - stopped:.0f} s")
    vm.wait_for_boot(2)
    wait_for_armed_leader(vm)
    assert (rows := vm.run(f"{PSQL} 'SELECT count(*) FROM t'")) == "2", f"{rows} of 2 rows"


def a_reboot_needs_no_reset(vm: VirtualMachine) -> None:
    vm.run("(sleep 2; systemctl reboot) >/dev/null 2>&1 &")
    vm.wait_for_boot(3)
    assert vm.watchdog_resets() == 1, "the watchdog has reset the machine during its reboot"
    wait_for_armed_leader(vm)
    assert "watchdog: disarmed" in (log := vm.run("journalctl -b -1 -u pgregent -n 50 -o cat")), log


STEPS = (init_starts_the_unit_and_the_leader_arms_the_device, a_new_supervisor_takes_over_the_device, a_stop_disarms_the_device,
         the_device_resets_a_machine_on_which_nothing_can_fence, a_reboot_needs_no_reset)


def main() -> int:
    if len(sys.argv) != 2 or os.geteuid() != 0:
        sys.exit(__doc__ + " It needs root.")
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    work = tempfile.mkdtemp(prefix="pgregent-vm.")
    with contextlib.closing(VirtualMachine(os.path.abspath(sys.argv[1]), work)) as vm:
        for passed, step in enumerate(STEPS):
            began, resets = time.monotonic(), int(passed >= STEPS.index(the_device_resets_a_machine_on_which_nothing_can_fence))
            try:
                step(vm)
                assert vm.watchdog_resets() == resets, "the watchdog has reset the machine"
            except AssertionError as e:
                print(f"FAILED: {step.__name__}: {e}\nThe VM's disk and console: {work}", flush=True)
                if vm.qemu.poll() is None and vm.uptimes():
                    print(vm.run("journalctl -u pgregent -n 60 -o cat"))
                print(f"{passed} passed, 1 failed, {len(STEPS) - passed - 1} skipped")
                return 1
            print(f"ok: {step.__name__.replace('_', ' ')} ({time.monotonic() - began:.0f} s)", flush=True)
    shutil.rmtree(work)
    print(f"{len(STEPS)} passed, 0 failed, 0 skipped")
    return 0


if __name__ == "__main__":
    sys.exit(main())
