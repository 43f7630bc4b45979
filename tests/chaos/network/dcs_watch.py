"""Measures when the DCS has no leader, by asking each of its servers while no member acknowledges commits."""
import threading
import time

from .clients import Clients
from .dcs import Dcs
from .hosts import Host
from .judge import RESTARTS_TTL, Claim, Span, elections

ASK_EVERY_S = 0.2  # a server that has lost the leadership needs a second or more to win it again
STALL_S = 0.3


class DcsWatch:
    """Each server has a thread, so that one that does not respond delays no other. The threads run until the process exits."""

    def __init__(self, store: str, dcs: Dcs, clients: Clients) -> None:
        self.dcs, self.clients = dcs, clients
        self.claims: dict[float, list[Claim]] = {}  # by the time of the last commit before the stall
        self.threads = [threading.Thread(target=self.ask, args=(host,), daemon=True) for host in dcs.servers if store in RESTARTS_TTL]
        for thread in self.threads:
            thread.start()

    def ask(self, host: Host) -> None:
        while True:
            time.sleep(ASK_EVERY_S)
            if self.clients.commits and self.clients.silent_s() > STALL_S:
                claims = self.claims.setdefault(self.clients.commits[-1].got, [])
                leads = self.dcs.leads(host)
                claims.append(Claim(host.name, time.monotonic(), leads))

    def elections_since(self, begin: float) -> list[Span]:
        if not all(thread.is_alive() for thread in self.threads):
            raise RuntimeError("a thread that asks the DCS has exited, so the recorded elections are incomplete")
        return [span for stall, claims in sorted(self.claims.copy().items()) if stall >= begin for span in elections(list(claims))]
