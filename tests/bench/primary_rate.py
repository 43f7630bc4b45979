"""The row `primary-rate` of outages.py: responses a second to GET /primary on one connection, for this build, the first release and
Patroni in turns."""
import contextlib
import os
import re
import statistics
import subprocess
import tempfile

from members.cluster import Cluster, Member
from members.either_member import Either
from members.installed import Installed
from outage_rows import DEFAULT_TIMINGS, start_cluster
from basics.util import ROOT, give_to_pg_user, program

RELEASE = "ef0ced8"
RELEASE_BUILD = os.path.join(ROOT, "build/released-optimized", RELEASE, "build/release")
TURNS, SECONDS = 5, 1


class Released(Installed):
    def program(self, name: str) -> str:
        return os.path.join(RELEASE_BUILD, name)


class Patroni(Either):
    program = "patroni"


def rate(m: Member, mode: str) -> int:
    out = subprocess.run([program("tests/integration/tools/restload"), str(m.rest), "/primary", "1", mode, str(SECONDS)],
                         capture_output=True, text=True, timeout=120, check=True).stdout
    found = re.match(r"(\d+) /s .*not_200 0\b", out)
    assert found, out
    return int(found[1])


def run(base: str) -> None:
    kinds = {"pgregent": Member, RELEASE: Released, "Patroni": Patroni}
    if not os.path.isdir(RELEASE_BUILD):
        print("%s is left out: %s is not built" % (RELEASE, RELEASE_BUILD))
        del kinds[RELEASE]
    with contextlib.ExitStack() as stack:
        leaders = {}
        for who, member in kinds.items():
            work = tempfile.mkdtemp(dir=base)
            give_to_pg_user(work)
            c = Cluster(work, n=2, member=member, **DEFAULT_TIMINGS)
            stack.callback(c.stop)
            start_cluster(c)
            leaders[who] = c.members[0]
        # Patroni closes each connection.
        rates = {(who, mode): [] for mode in ("keep", "close") for who in kinds if (who, mode) != ("Patroni", "keep")}
        for _ in range(TURNS):
            for (who, mode), found in rates.items():
                found.append(rate(leaders[who], mode))
    for (who, mode), found in rates.items():
        print("GET /primary, %-24s %-9s %6d / %6d / %6d a second" % (
            "one connection:" if mode == "keep" else "a new connection each:", who, min(found), statistics.median(found), max(found)),
            flush=True)
