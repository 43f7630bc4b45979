"""The table of common/model/operations.def, and a check that a real cluster refuses what it lists for the phases that hold."""
import json
import re
import urllib.error
import urllib.request
from collections.abc import Callable

from members.cluster import Cluster, Member
from basics.util import ROOT, wait_until

BOUND = 120
# The arguments of pgregentctl, and the request. {member} is the member that the command is aimed at.
PROBES: dict[str, tuple[str | None, str | None, dict]] = {
    "pgregentctl switchover": ("switchover --force --candidate {member}", "POST /switchover",
                               {"leader": "{leader}", "candidate": "{member}", "scheduled_at": "2099-01-01T00:00:00+00:00"}),
    "pgregentctl restart": ("restart it {member} --force", "POST /restart", {}),
    "pgregentctl restart --rolling": ("restart it --rolling --all --force", None, {}),
    "pgregentctl reinit": ("reinit it {member} --force", "POST /reinitialize", {"force": True}),
    "pgregentctl demote-cluster": ("edit-config --force -s standby_cluster.port=1", "PATCH /config", {"standby_cluster": {"port": 1}}),
    "pgregentctl backup now, and scheduled backups": ("backup now", "POST /pgregent/backup", {"action": "now"}),
    "pgregentctl restore --to, and --undo of a completed restore": (
        "restore --to 0/1 --force", "POST /pgregent/restore", {"action": "start", "target": "undo"}),
    "pgregentctl restore --copy": (
        "restore --to 0/1 --copy --member {member}", "POST /pgregent/restore", {"action": "copy", "target": "latest"}),
    "the confirmation of a restore": (None, "POST /pgregent/restore", {"action": "switch", "id": 1}),
    "pgregentctl restore --finish": ("restore --finish --force", "POST /pgregent/restore", {"action": "finish"}),
    "pgregentctl pg-upgrade --to": ("pg-upgrade --to 99 --keep none --force", "POST /pgregent/pg-upgrade", {"action": "start", "to": 99, "keep": ""}),
    "pgregentctl pg-upgrade --finish": ("pg-upgrade --finish --force", "POST /pgregent/pg-upgrade", {"action": "finish"}),
}


def read_table() -> dict[str, dict[str, tuple[str, str]]]:
    """Of each command, the result and the reason for each phase that refuses it."""
    with open(ROOT + "/common/model/operations.def") as f:
        source = f.read()
    phases = re.findall(r'(?m)^PHASE\(\w+,\s+"(\w+)",\s+"(.*?)"', source)
    reasons = dict(re.findall(r'(?m)^REASON\((\w+),\s+"(.*?)"', source))
    results = {"NO": "refused", "NO_ITS": "refused for that member"}
    table = {}
    for title, row in re.findall(r'(?m)^COMMAND\(\w+, "(.*?)",.*\n((?:\t.*\n)+)', source):
        cells = re.findall(r"\b(GO|NO|NO_ITS|WARN|WARN_ITS)\b(?:\((\w+)\))?", row)
        assert len(cells) == len(phases), title
        table[title] = {phase: (results[kind], text.replace("%s", "NAME") + ", and " + reasons[reason])
                        for (phase, text), (kind, reason) in zip(phases, cells) if kind in results}
    assert set(PROBES) <= set(table), set(PROBES) - set(table)
    return table


def request(m: Member, route: str, body: dict) -> tuple[int, dict[str, str], str]:
    method, path = route.split()
    req = urllib.request.Request("http://127.0.0.1:%d%s" % (m.rest, path), json.dumps(body).encode(), {"Content-Type": "application/json"},
                                 method=method)
    try:
        with urllib.request.urlopen(req, timeout=BOUND) as r:
            return r.status, dict(r.headers), r.read().decode()
    except urllib.error.HTTPError as e:
        return e.code, dict(e.headers), e.read().decode()


def phases_of(m: Member) -> dict[str, str]:
    """Each phase that holds, with its subject."""
    code, text = m.status("/pgregent/status", timeout=30)
    return {op["phase"]: op["subject"] for op in json.loads(text)["operations"]} if code == 200 else {"unknown": ""}


def has_reason(text: str, messages: list[str]) -> bool:
    reasons = [re.escape(m.split(". ")[0]).replace("NAME", ".+").replace(r",\ and", ".*, and", 1) for m in messages]
    return any(re.search(reason, " ".join(text.split())) for reason in reasons)


def assert_refusals(c: Cluster, ctl: Callable[..., str], phase: str, member: Member, leader: Member) -> int:
    """Each refusal of that phase, by pgregentctl and by a request to the member. Returns how many were tried."""
    wait_until(lambda: phase in phases_of(member), BOUND, lambda: "%s holds: %s" % (phase, phases_of(member)))
    phases, tried = phases_of(member), 0

    def state() -> list:
        return [c.store.get(key) for key in ("restore", "config", "failover", "leader")] + [m.postmaster() for m in c.members]
    before = state()
    for title, row in read_table().items():
        refusals = {p: message for p, (result, message) in row.items()
                    if p in phases and (result == "refused" or (result == "refused for that member" and phases[p] == member.name))}
        if phase not in refusals or title not in PROBES:
            continue
        words, route, body = PROBES[title]
        if words:
            said = ctl(*words.format(member=member.name).split(), status=1)
            assert has_reason(said, list(refusals.values())), (title, phase, said)
        if route:
            body = json.loads(json.dumps(body).replace("{member}", member.name).replace("{leader}", leader.name))
            code, headers, text = request(member, route, body)
            assert code in (409, 412, 503) and headers.get("Pgregent-Code") == "operation_conflict", (title, phase, code, text)
            assert has_reason(text, list(refusals.values())), (title, phase, text)
        tried += 1
    assert state() == before
    return tried
