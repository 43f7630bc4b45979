"""/pg_upgrade changes while the request of --back is on its way to the DCS."""
import base64
import json
import urllib.request

import pytest

from basics.util import wait_until
from dcs_servers.stores import SCOPE
from failures.faults import Etcd, through_proxies
from features.pg_upgrade_rig import BOUND

pytestmark = pytest.mark.etcd3
KEY = base64.b64encode((SCOPE + "pg_upgrade").encode())


def overtake_next_write(u, **change):
    """Returns a list that is empty once the test's own write has come before a member's."""
    pending = [json.dumps({**u.stored(), **change})]

    def passes(source, target, data):
        if pending and KEY in data and target.getpeername()[1] == u.c.store.client:
            # The member's request waits meanwhile. On a busy machine it would time out before etcdctl has started.
            body = {"key": KEY.decode(), "value": base64.b64encode(pending.pop().encode()).decode()}
            urllib.request.urlopen(f"http://127.0.0.1:{u.c.store.client}/v3/kv/put", json.dumps(body).encode(), 10).close()
    for proxy in u.c.store.proxies.values():
        proxy.passes = passes
    return pending


@pytest.fixture
def upgraded(upgrade, work):
    u = upgrade(n=2, store=through_proxies(Etcd(work))).start()
    u.request("n1")
    wait_until(lambda: u.stored()["analyzed"] and '"kept"' in u.c.store.get("members/n1"), BOUND, "n1 is kept, and ANALYZE has run")
    return u


def test_back_is_repeated_in_the_same_phase(upgraded):
    pending = overtake_next_write(upgraded)
    upgraded.ctl("pg-upgrade", "--back", "--force")
    assert not pending and upgraded.wait_serving(upgraded.old, upgraded.c.members).name == "n1"


def test_back_is_not_repeated_in_another_phase(upgraded):
    overtake_next_write(upgraded, phase="finishing")
    said = upgraded.ctl("pg-upgrade", "--back", "--force", status=1)
    assert "the upgrade has changed meanwhile" in said, said
    assert upgraded.wait_serving(upgraded.to, upgraded.c.members).name == "n0"
