"""A network namespace for one test that is root, in which the packets of a loopback port can be dropped."""
import contextlib
import ctypes
import os
import subprocess

CLONE_NEWNET = 0x40000000
libc = ctypes.CDLL(None, use_errno=True)


def ip(*words):
    subprocess.run(["ip", *map(str, words)], check=True, timeout=30)


def checked(rc, what):
    if rc != 0:
        raise OSError(ctypes.get_errno(), what + ": " + os.strerror(ctypes.get_errno()))


class Network:
    def drop(self, port):
        for end in ("sport", "dport"):
            ip("rule", "add", "pref", 10, "ipproto", "tcp", end, port, "blackhole")


@contextlib.contextmanager
def own_network():
    """This thread, and all that it starts, is in the namespace until the block ends."""
    with open("/proc/thread-self/ns/net") as before:
        checked(libc.unshare(CLONE_NEWNET), "unshare")
        try:
            ip("link", "set", "lo", "up")
            # The rule for local addresses comes first, and would let every packet through.
            ip("rule", "add", "pref", 100, "lookup", "local")
            ip("rule", "del", "pref", 0)
            yield Network()
        finally:
            checked(libc.setns(before.fileno(), CLONE_NEWNET), "setns")
