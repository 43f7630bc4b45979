"""Real Consul agents, ACL tokens, and one backend that a test drives against them."""
import json
import subprocess

import pytest
from dcs_servers.store_consul import Store
from dcs_servers.storetool import Tool


@pytest.fixture
def world(work):
    things = []
    yield things.append
    failed = None
    for t in reversed(things):
        try:
            t.close() if isinstance(t, Tool) else t.stop()
        except (AssertionError, subprocess.TimeoutExpired) as e:
            failed = e
    if failed:
        raise failed


@pytest.fixture
def consul(work, world):
    s = Store(work)
    world(s)
    s.start()
    return s


@pytest.fixture
def tool(work, world):
    def make(store, name="pg1", settings=None, **kw):
        t = Tool(work, dict(store.section_at(store.client), **(settings or {})), name, kind="consul", **dict({"ttl": 6000}, **kw))
        world(t)
        return t
    return make


def said(work, name="pg1"):
    with open(f"{work}/tool-{name}.log") as f:
        return f.read()


RULES = 'key_prefix "service/batman/" {policy="%s"} session_prefix "" {policy="write"} service_prefix "batman" {policy="write"}'


def token(consul, name, rules):
    assert consul.ask("PUT", "/acl/policy", json.dumps({"Name": name, "Rules": rules}).encode())[0] == 200
    return consul.json_of("PUT", "/acl/token", {"Policies": [{"Name": name}]})["SecretID"]
