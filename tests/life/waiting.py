"""What the parts of the judge share."""
import json

from life.hosts import Host
from basics.util import wait_until


class NotYet(Exception):
    pass


def conditions(host: Host) -> list[dict]:
    return json.loads(host.run("pgregentctl", "status", "--format", "json").stdout or "{}").get("conditions", [])


def within(seconds: float, condition, what: str, every: float = 0.1):
    try:
        return wait_until(condition, seconds, what, every)
    except AssertionError as e:
        raise NotYet(str(e)) from None
