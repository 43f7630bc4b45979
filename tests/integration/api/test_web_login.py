"""The login links of the web page, on a real pgregent-api: who gets one, and what it opens."""
import json
import ssl
import time

import pytest

from basics.pki import pki  # noqa: F401
from basics.util import wait_until
from doubles import apirig

LOGIN = {"username": "admin", "password": "secret"}
PASSWORD = {"Authorization": "Basic YWRtaW46c2VjcmV0"}


@pytest.fixture
def rig(work):
    r = apirig.Rig(work, authentication=LOGIN)
    assert r.configure()[0] == "1"
    r.publish()
    r.answer("restart", 200, "restarted successfully")
    yield r
    r.close()


def using(secret, **more):
    return {"Pgregent-Login": secret, **more}


def ask_link(rig, duration_s=600):
    status, text = rig.text("POST", "/pgregent/login-link", {"duration_s": duration_s}, local=True)
    return status, json.loads(text)


def link(rig, duration_s=600):
    return ask_link(rig, duration_s)[1]["secret"]


def log_in(rig, secret, **kw):
    status, text = rig.text("POST", "/pgregent/login", headers=using(secret), **kw)
    return json.loads(text)["session"] if status == 200 else None


def restart(rig, secret, headers=None, **kw):
    return rig.status("/restart", "POST", headers=using(secret, **(headers or {})), **kw)


def test_a_link_works_once_and_only_for_the_buttons(rig):
    assert rig.status("/pgregent/login-link", "POST", body={"duration_s": 60}) == 401
    assert rig.status("/pgregent/login-link", "POST", body={"duration_s": 60}, headers=PASSWORD) == 501
    assert [ask_link(rig, wrong)[0] for wrong in (0, 86401, "60")] == [400] * 3
    assert rig.json("/pgregent/login")[1] == {"lacks": "password", "address": "127.0.0.1", "expires_in_s": None}
    secret = link(rig)
    assert restart(rig, secret) == 401, "a link is not a session"
    assert log_in(rig, "") is None and log_in(rig, secret[:-1]) is None
    session = log_in(rig, secret)
    assert session not in (None, secret) and log_in(rig, secret) is None and log_in(rig, session) is None
    assert restart(rig, session) == 200 and restart(rig, secret) == 401
    state = rig.json("/pgregent/login", headers=using(session))[1]
    assert state["lacks"] is None and 500 < state["expires_in_s"] <= 600

    rig.answer("config_patch", 200)
    assert rig.text("PATCH", "/config", {"pause": True}, headers=using(session)) == (200, "{}")
    for body in ({"ttl": 40}, {"pause": True, "ttl": 40}):
        assert rig.text("PATCH", "/config", body, headers=using(session)) == (403, "a login of the web page may change no setting but pause")
    assert rig.status("/config", "PATCH", body={"ttl": 40}, headers=using(session, **PASSWORD)) == 200
    for method, path in (("PUT", "/config"), ("POST", "/reload"), ("POST", "/failover"), ("POST", "/pgregent/restore"),
                         ("POST", "/pgregent/login-link"), ("DELETE", "/pgregent/login-link")):
        assert rig.status(path, method, body={"pause": True}, headers=using(session)) == 401, path

    for other_site in ({"Origin": "http://other.example"}, {"Sec-Fetch-Site": "same-site"}):
        assert restart(rig, session, other_site) == 403
        unused = link(rig)
        assert rig.status("/pgregent/login", "POST", headers=using(unused, **other_site)) == 403
        assert log_in(rig, unused)
    with open(rig.dir + "/api.log") as f:
        log = f.read()
    assert "a browser logged in login=1 address=127.0.0.1" in log and secret not in log and session not in log


def test_a_login_does_not_replace_the_allowlist(rig):
    rig.configure(allowlist=["127.0.0.2"])
    listed = {"source": ("127.0.0.2", 0)}
    secret = link(rig)
    assert rig.text("POST", "/pgregent/login", headers=using(secret)) == (403, "Access is denied")
    session = log_in(rig, secret, **listed)
    assert restart(rig, session, **listed) == 200 and restart(rig, session) == 403
    assert rig.json("/pgregent/login", headers=using(session))[1]["lacks"] == "address"


def test_what_ends_a_login(rig):
    def ends(how):
        session, unused = log_in(rig, link(rig)), link(rig)
        assert restart(rig, session) == 200
        how()
        return restart(rig, session) == 401, log_in(rig, unused) is None
    assert ends(lambda: rig.configure(ttl=40)) == (False, False)
    assert ends(lambda: rig.configure(authentication={**LOGIN, "password": "new"})) == (True, True)
    assert ends(lambda: rig.http("DELETE", "/pgregent/login-link", local=True)) == (True, True)
    assert ends(lambda: rig.configure(ui=False)) == (True, True)
    assert ask_link(rig) == (409, {"error": "the web page is turned off by restapi.ui: false"})
    rig.configure(ui=True)

    first, second = log_in(rig, link(rig)), log_in(rig, link(rig))
    assert rig.status("/pgregent/login", "DELETE", headers=using(first)) == 200
    assert (restart(rig, first), restart(rig, second)) == (401, 200)

    began = time.monotonic()
    unused, session = link(rig, 3), log_in(rig, link(rig, 3))
    wait_until(lambda: restart(rig, session) == 401, 30, "the session expires", every=0.2)
    assert time.monotonic() - began >= 2.9 and log_in(rig, unused) is None
    assert ask_link(rig, 86400)[1]["expires_in_s"] == 300

    assert [ask_link(rig)[0] for _ in range(63)] == [200] * 62 + [503]
    assert restart(rig, second) == 200


def test_with_tls(rig, pki):  # noqa: F811
    tls = {"context": ssl.create_default_context(cafile=pki + "/ca.crt")}
    rig.configure(authentication=None, certfile=pki + "/server.crt", keyfile=pki + "/server.key")
    page = ask_link(rig)[1]
    assert page["url"] == f"https://127.0.0.1:{rig.port}/ui" and "secret" not in page
    assert rig.text("GET", "/ui") == (400, "This port uses TLS. Open the same address with https:// instead of http://.\n")
    rig.configure(verify_client="optional", cafile=pki + "/ca.crt")
    assert rig.json("/pgregent/login", **tls)[1]["lacks"] == "certificate"
    assert restart(rig, "none", **tls) == 403 and restart(rig, log_in(rig, link(rig), **tls), **tls) == 200
