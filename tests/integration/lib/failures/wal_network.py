"""Drops and slows what a PostgreSQL server sends to other hosts. The rules are on the bridge `switch` of a test's own network namespace, and
apply to packets in transit, so the sender gets no error and the test's own clients are not affected."""
import contextlib
import socket
import subprocess
from collections.abc import Iterator

PG_PORT = 5432
CHAINS = ("probe", "slow", "cut")


def nft(script: str) -> None:
    done = subprocess.run(["nft", "-f", "-"], input=script, text=True, capture_output=True, timeout=120)
    if done.returncode != 0:
        raise RuntimeError(f"could not run nft: {done.stderr.strip()}")


class WalNetwork:
    def __init__(self) -> None:
        names = [name for _, name in socket.if_nameindex()]
        if "switch" not in names or any(name.startswith(("eth", "en", "wl")) for name in names):
            raise RuntimeError("refusing to drop packets outside of the network namespace of a test")
        nft("add table bridge wal\nadd set bridge wal senders { type ipv4_addr; flags timeout; }\n"
            + "".join(f"add chain bridge wal {chain} {{ type filter hook forward priority 0; }}\n" for chain in CHAINS)
            + f"add rule bridge wal probe ip saddr @senders tcp sport {PG_PORT} drop\n")

    @contextlib.contextmanager
    def streams_dropped(self, primary: str, at_most_s: float) -> Iterator[None]:
        """The kernel ends the drop in time even if the test gets no processor."""
        nft(f"add element bridge wal senders {{ {primary} timeout {round(at_most_s * 1000)}ms }}\n")
        try:
            yield
        finally:
            nft("flush set bridge wal senders\n")

    @contextlib.contextmanager
    def rules(self, chain: str, rules: list[str]) -> Iterator[None]:
        nft("".join(f"add rule bridge wal {chain} {rule}\n" for rule in rules))
        try:
            yield
        finally:
            nft(f"flush chain bridge wal {chain}\n")

    def slow_link(self, standbys: list[str], kb_per_s: int) -> contextlib.AbstractContextManager:
        """The burst has room for the largest packet of a virtual link."""
        return self.rules("slow", [f"ip daddr {standby} tcp sport {PG_PORT} limit rate over {kb_per_s} kbytes/second burst 128 kbytes drop"
                                   for standby in standbys])

    def streams_cut(self, primary: str) -> contextlib.AbstractContextManager:
        return self.rules("cut", [f"ip saddr {primary} tcp sport {PG_PORT} drop"])

    def isolated(self, host: str) -> contextlib.AbstractContextManager:
        return self.rules("cut", [f"ip saddr {host} drop", f"ip daddr {host} drop"])
