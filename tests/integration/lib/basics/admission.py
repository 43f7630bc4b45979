"""Lets a test start when the processors have room for it. Most tests wait for a lease to end, and some keep both processors busy. So
any fixed number of tests at a time leaves the machine idle in one minute, and starves clusters until their leases expire in the next."""
import contextlib
import fcntl
import os
import time

PROCESSORS = len(os.sched_getaffinity(0))
RUNNABLE_MAX = 2 * PROCESSORS
# A cluster needs the processors only once its DCS has elected a leader, so a shorter look would miss the test that started last.
SAMPLES, SAMPLE_PAUSE_S = 40, 0.05


def runnable() -> int:
    """The tasks that run or wait for a processor, without the caller."""
    with open("/proc/loadavg") as f:
        return int(f.read().split()[3].split("/")[0]) - 1


def open_lock(stack: contextlib.ExitStack, directory: str, name: str) -> int:
    """Root's tests and the others share these files, and flock needs no write access."""
    path = f"{directory}/{name}.lock"
    with contextlib.suppress(FileExistsError):
        os.close(os.open(path, os.O_CREAT | os.O_EXCL, 0o644))
    fd = os.open(path, os.O_RDONLY)
    stack.callback(os.close, fd)
    # A process that the test has forked may still have the descriptor.
    stack.callback(fcntl.flock, fd, fcntl.LOCK_UN)
    return fd


def try_lock(fd: int) -> bool:
    try:
        fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def wait_for_turn(directory: str) -> contextlib.ExitStack:
    """Close the result when the test has ended. One test for each processor runs whatever the load is, so the wait ends at the latest
    when the tests before it have ended."""
    with contextlib.ExitStack() as stack:
        queue = open_lock(stack, directory, "queue")
        places = [open_lock(stack, directory, f"place{number}") for number in range(PROCESSORS)]
        fcntl.flock(queue, fcntl.LOCK_EX)
        samples: list[int] = []
        while not any(map(try_lock, places)) and (len(samples) < SAMPLES or sum(samples[-SAMPLES:]) > RUNNABLE_MAX * SAMPLES):
            time.sleep(SAMPLE_PAUSE_S)
            samples.append(runnable())
        fcntl.flock(queue, fcntl.LOCK_UN)
        return stack.pop_all()
