"""The DCS key from which fast_failover: auto takes its value. A test writes it, so that it need not wait for the quiet time."""
import json
from typing import NamedTuple

KEY = "fast_failover"


class History(NamedTuple):
    name: str
    observed_s: int
    lease_ms: int  # what the leader makes of it

    def text(self) -> str:
        return json.dumps({"patient": True, "observed_s": self.observed_s, "stalls": []})


NEW, QUIET = History("new", 0, 3000), History("quiet", 90000, 1500)
