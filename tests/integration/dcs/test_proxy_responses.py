"""A proxy before the DCS begins to respond by itself: nothing that it returns counts as a write, or as a lost leader key."""
import http.client
import types

import pytest

from dcs_servers import stores
from dcs_servers.etcd_rig import Tool, world  # noqa: F401: fixture
from dcs_servers.gate import Gate

RESPONSES = [(307, ""), (302, '{"header": {}, "succeeded": true, "action": "set", "Results": []}'), (200, ""), (200, "{}"), (202, "{}")]


@pytest.mark.parametrize("kind", ["consul", "etcd", "etcd3", "kubernetes"])
def test_only_the_response_of_the_dcs_is_a_success(work, world, kind):  # noqa: F811
    store, instead = stores.new(work, kind), []
    world(store)
    store.start()
    behind = types.SimpleNamespace(connect=lambda: http.client.HTTPConnection("127.0.0.1", store.client, timeout=60))
    gate = Gate(store if kind == "kubernetes" else behind, lambda path, body: instead[0] if instead else None)
    world(gate)
    if kind == "kubernetes":
        store.pod("pg1", "batman")
        section = store.section_at(gate.port, "http")
    else:
        section = dict(store.section_at(gate.port), use_proxies=True)
    a = Tool(work, section, kind=kind, ttl=60000, retry=10000)
    world(a)
    assert a.op("acquire")["outcome"] == "ok"
    assert a.op('config value={"n":1}')["outcome"] == "ok"
    for response in RESPONSES:
        instead[:] = [response]
        for op in ('config budget=700 value={"n":2}', "renew budget=700", "read budget=700", "delete_cluster budget=700"):
            assert a.op(op)["outcome"] == "unknown", (response, op)
    instead.clear()
    assert a.op("read")["config"] == '{"n":1}'
    assert a.op("renew")["outcome"] == "ok"
