"""pgregentctl over the local socket: which agent it asks, how it reaches the other members, and what it says of answers that fail
or never come. Agent and members are mocks."""
import base64
import json
import os
import re
import socket

import pytest

from doubles.mocks import Mock
from members.ctl_rig import Ctl

SECRET = "not-to-be-told"


class Cluster:
    """Members n0 (leader, the agent of this node), n1 and n2, in name only. answers: (member, method, path) -> answer of a Mock."""

    def __init__(self, base):
        self.base, self.answers, self.config = base, {}, {"ttl": 30, "loop_wait": 2}
        self.silent = socket.socket()  # a port of ours where nobody listens
        self.silent.bind(("127.0.0.1", 0))
        self.nowhere = "http://127.0.0.1:%d/patroni" % self.silent.getsockname()[1]
        self.dir = os.path.join(base, "it.n0")
        os.mkdir(self.dir)
        self.mocks = {n: Mock(lambda *a, n=n: self.answer(n, *a), path=os.path.join(self.dir, "api.sock") if n == "n0" else None)
                      for n in ("n0", "n1", "n2")}
        self.extra = {n: {} for n in self.mocks}

    def answer(self, name, method, path, body):
        special = self.answers.get((name, method, path))
        if special is not None:
            return special(body) if callable(special) else special
        if path == "/cluster":
            return 200, {"scope": "it", "members": [
                dict({"name": n, "role": "leader" if n == "n0" else "replica", "state": "running", "host": "h", "port": 1, "timeline": 1,
                      "api_url": m.url + "/patroni" if m.port else self.nowhere}, **self.extra[n])
                for n, m in self.mocks.items()]}
        if path == "/config":
            return 200, self.config
        if path == "/history":
            return 200, []
        return 200, {"state": "running", "patroni": {"name": name, "scope": "it"}}

    def asked(self, method, path):
        return [n for n, m in self.mocks.items() if path in m.paths(method)]

    def forget(self):
        for m in self.mocks.values():
            del m.seen[:]

    def run(self, *args, **kw):
        r = Ctl(self).run(*args, store=False, env={"RUNTIME_DIRECTORY": self.base}, **kw)
        out, err = r.stdout.decode(), r.stderr.decode()
        assert SECRET not in out + err
        return r.returncode, out, err

    def file(self, text):
        path = os.path.join(self.base, "ctl.yml")
        with open(path, "w") as f:
            f.write(text)
        return path


@pytest.fixture
def it(work):
    c = Cluster(work)
    yield c
    c.silent.close()
    for m in c.mocks.values():
        m.close()


def test_members_are_reached_as_the_agent_reaches_them(it):
    """With its login; and where they refuse, the leader is not restarted in their place."""
    token = "Basic " + base64.b64encode(b"ops:" + SECRET.encode()).decode()
    for n in ("n1", "n2"):
        it.answers[n, "POST", "/restart"] = lambda body, m=it.mocks[n]: \
            (200, "restarted successfully") if m.seen[-1][3].get("Authorization") == token else (401, "no auth header received")
    code, out, _ = it.run("restart", "it", "--force")
    assert code == 1 and "status code=401" in out and "not restarted: " in out and "n0" not in it.asked("POST", "/restart")
    kept = os.path.join(it.dir, "configuration.json")
    with open(kept, "w") as f:
        json.dump({"restapi": {"authentication": {"username": "ops", "password": SECRET}}}, f)
    os.chmod(kept, 0o600)
    code, out, _ = it.run("restart", "it", "--force")
    assert code == 0 and re.findall("restart on member (..)", out) == ["n1", "n2", "n0"]
    # Whom the conditions leave out holds nobody up; whoever cannot be reached does.
    it.answers["n1", "POST", "/restart"] = 503, "restart conditions are not satisfied"
    assert "restart on member n0" in it.run("restart", "it", "--force")[1]
    it.extra["n1"]["api_url"] = it.nowhere
    it.forget()
    assert it.run("restart", "it", "--force")[0] == 1 and not it.asked("POST", "/restart")


def test_a_named_file_without_a_store(it):
    """It is another cluster's, most often: the agent that happens to run here is not asked instead."""
    for text in ("scope: it\nname: n0\netcd3:\nhosts: it.is.never.asked\n", "scope: it\nname: n9\n", "scope: other\nname: n0\n", "ttl: 30\n"):
        path = it.file(text)
        for way in (["-c", path, "list"], ["-c", path, "switchover", "it", "--force"], ["-c", path, "list", "it"]):
            code, _, err = it.run(*way)
            assert code == 1 and "Can not find suitable configuration of distributed configuration store" in err, (text, way, err)
    assert not any(m.seen for m in it.mocks.values())
    # The file of the agent itself, which has its store from its environment.
    path = it.file("scope: it\nname: n0\n")
    assert "| n0 " in it.run("-c", path, "list")[1] and "| n0 " in it.run("-c", path, "list", "it")[1]


def test_empty_variables_are_none(it):
    """As a script leaves them that has nothing to say; an empty option is a mistake."""
    env = {"RUNTIME_DIRECTORY": it.base, "DCS_URL": "", "PATRONICTL_CONFIG_FILE": ""}
    assert "| n0 " in Ctl(it).ok("list", store=False, env=env)
    code, _, err = it.run("-c", "", "list")
    assert code == 1 and "not existing or no read rights" in err


def test_reinit_wait(it):
    """Between copy and start PostgreSQL is down for a moment; whoever stays down has failed."""
    states = {"n1": ["creating replica", "stopped", "running"], "n2": ["creating replica", "stopped", "stopped"]}
    for n, left in states.items():
        it.answers[n, "POST", "/reinitialize"] = 200, "reinitialize started"
        it.answers[n, "GET", "/patroni"] = lambda body, left=left: (200, {"state": left.pop(0)})
    code, out, _ = it.run("reinit", "it", "n1", "n2", "--force", "--wait")
    assert code == 1 and "Reinitialize is completed on: n1\n" in out and "completed on: n2" not in out
    assert "Failed: reinitialize for member n2" in out and not any(states.values())


def test_config_changed_meanwhile(it):
    """Lists are sent whole: a change that somebody else made since would go."""
    it.config = {"ttl": 30, "postgresql": {"pg_hba": ["# a"]}}
    seen = []

    def config(body):
        seen.append(1)
        return 200, dict(it.config, ttl=29 + len(seen))
    it.answers["n0", "GET", "/config"] = config
    code, _, err = it.run("edit-config", "-s", "postgresql.pg_hba=['# a', '# b']", "--force")
    assert code == 1 and not it.asked("PATCH", "/config")
    assert err.splitlines() == ["Warning: could not check whether the own configuration of a member overrides this change",
                                "Error: Config modification aborted due to concurrent changes"]
    del it.answers["n0", "GET", "/config"]
    assert "Configuration changed" in it.run("edit-config", "-s", "ttl=40", "--force")[1]
    assert json.loads(it.mocks["n0"].seen[-1][2]) == {"ttl": 40}


def test_switchover_without_an_answer(it):
    """It may be under way: whoever asks again at once switches back."""
    it.answers["n0", "POST", "/switchover"] = lambda body: None
    code, out, err = it.run("switchover", "--candidate", "n1", "--force")
    assert code == 1 and "falling back" not in out and "the switchover may be in progress. Check 'pgregentctl list'" in err
    assert it.mocks["n0"].paths("POST") == ["/switchover"]
