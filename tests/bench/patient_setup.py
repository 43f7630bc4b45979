"""Makes clusters of pgregent init on a machine that their base backups overload."""
import re

from basics.util import wait_until
from namespaces.machines import Machine, create_application, wait_cluster, wait_voters

BOUND_S = 300
LONG_TIMINGS = ["ttl=60", "retry_timeout=20"]


def start_agent(m: Machine, *words: str) -> None:
    """The kernel shares the processors by session. In the benchmark's session, a busy agent would delay its clients and the other agents."""
    m.start("setsid", "pgregent", *words)


def set_timings(m: Machine, timings: list[str]) -> None:
    m.ok("pgregentctl", "edit-config", "--force", *(f"--set={timing}" for timing in timings))


def init_with_long_lease(m: Machine) -> list[str]:
    """Returns the timings that init had set."""
    start_agent(m, "init")
    m.printed()
    wait_until(lambda: "initialized a new cluster" in m.logged(), BOUND_S, "the bootstrap ends", every=0.3)
    timings = [f"{name}={value}" for name, value in re.findall(r"^(ttl|retry_timeout): (\d+)$", m.ok("pgregentctl", "show-config"), re.M)]
    assert len(timings) == len(LONG_TIMINGS), timings
    set_timings(m, LONG_TIMINGS)
    create_application(m)
    return timings


def join_others(machines: list[Machine]) -> None:
    token = re.findall(r"pgr1\w+", machines[0].ok("pgregent", "token"))[0]
    for m in machines[1:]:
        start_agent(m, "join", token)
        m.printed()
    wait_cluster(machines, "Quorum Standby", BOUND_S)
    wait_voters(machines[0], machines, BOUND_S)
