"""The web page in headless Chromium, on a real cluster with a REST login. One cluster and one browser serve all steps."""
import json
import os
import signal

import pytest

from basics.browser import ENTER, ESCAPE, TAB, Browser
from members.cluster import Member
from members.ctl_rig import Ctl
from failures.faults import settled
from basics.util import freeze, wait_until

MARKUP = "<img src=x onerror=document.title=1>"


class WithLogin(Member):
    def __init__(self, cluster, name):
        super().__init__(cluster, name, tags={"note": MARKUP})
        with open(self.yml) as f:
            text = f.read()
        with open(self.yml, "w") as f:
            f.write(text.replace("restapi:\n", "restapi:\n  authentication: {username: admin, password: secret}\n"))


@pytest.fixture
def page(work):
    browser = Browser(work)
    yield browser
    browser.close()


def check_rendering(c, page):
    n0, n1 = c.members
    page.open(n1)
    page.wait_text("#answers", "yes, on n0")
    page.wait_text("#topology", "n0: leader")
    page.wait_text("#lag .legend", "n1")
    page.wait_text("#live", "Live")
    page.wait_text("#details [data-name=n0]", "n1 (physical, active) retains")
    page.wait_text("#connect [data-name=direct]", "127.0.0.1:%d" % n0.pg)
    page.wait_text("#backups", "off")
    assert page.js("return document.querySelector('#members a').href") == "http://127.0.0.1:%d/ui" % n0.rest
    assert page.js("return performance.getEntriesByType('resource').every(r => r.name.startsWith(location.origin))")


def check_names_stay_text(c, page):
    c.store.put("members/" + MARKUP, json.dumps({
        "api_url": "javascript://127.0.0.1/patroni", "conn_url": "postgres://127.0.0.1:%d/postgres" % c.members[0].pg, "pgregent": "0.2.0",
        "state": "creating replica", "role": "replica", "tags": {"replicatefrom": "n1", "nofailover": True, MARKUP: MARKUP},
        "progress": {"operation": "clone", "text": MARKUP, "done_bytes": 1024, "total_bytes": 4096, "bytes_per_s": None, "remaining_s": 3}}))
    page.wait_text("#members", MARKUP + ": " + MARKUP)
    page.wait_text("#members", "clone: 1 kB of 4 kB, 3 s left")
    assert MARKUP + " follows n1" in page.js("return document.querySelector('#topology svg').getAttribute('aria-label')")
    assert page.js("return [document.querySelectorAll('main img').length, document.querySelectorAll('#members a').length]") == [0, 1]
    for width in (360, 768, 1280):
        page.resize(width)
        wait_until(lambda: page.js("return document.documentElement.scrollWidth <= innerWidth"), 30, "the page fits into %d px" % width)
    c.store.delete("members/" + MARKUP)
    wait_until(lambda: "clone:" not in page.text("#members"), 60, "the member leaves the page")


def check_a_node_that_is_down(_, page):
    status = {"observer": "n0", "dcs": {"reachable": True, "nodes": [{"name": "n0", "responds": True}, {"name": "n9", "responds": False}]},
              "members": [{"name": "n0", "role": "leader", "state": "running", "conditions": [{"level": "warning", "member": None}]}]}
    boxes = page.js("""return import(new URL('charts.js', document.querySelector('script[type=module]').src)).then(charts => {
        charts.showTopology(%s);
        return [...document.querySelectorAll('#topology .node')].map(n => [n.firstChild.textContent, [...n.classList].at(-1)]);
    })""" % json.dumps(status))
    assert boxes == [["n0: leader · running", "ok"], ["n9: node · down", "critical"]]


def confirm(page, action, effect, result):
    page.activate("[data-action=%s]" % action)
    page.wait_text("#effect", effect)
    page.activate("#password")  # Enter in the empty field sends the request with a wrong password.
    page.wait_text("#result", "password is wrong")
    page.press(TAB, "secret", ENTER)
    page.wait_text("#result", result)
    page.press(ESCAPE)


def check_switchover_by_keyboard(c, page):
    n0, n1 = c.members
    page.wait_text("#answers", "n1 would take over")
    page.wait_text("#details", "Free for WAL")
    page.activate("[data-action=switchover]")
    page.wait_text("#effect", "n1 becomes the leader")
    page.press(ENTER)  # The focus starts on Cancel.
    assert page.text("dialog") == ""
    page.activate("[data-action=switchover]")
    page.activate("#confirm")
    page.wait_text("#result", "401: this command needs a login")
    assert c.leader() is n0 and not c.store.get("failover")
    page.press("admin", TAB, "secret", ENTER)
    page.wait_text("#result", 'Successfully switched over to "n1"')
    page.press(ESCAPE)
    assert settled(c) is n1
    page.wait_text("#answers", "yes, on n1")
    page.wait_text("#history", "Timeline 2: n1 was promoted")
    page.wait_text("#events", "n1")


def check_other_commands(c, page):
    n0 = c.members[0]
    confirm(page, "pause", "no automatic failover", "Maintenance mode is on")
    page.wait_text("#conditions [data-name=maintenance_mode]", "since")
    confirm(page, "resume", "leaves maintenance mode", "Maintenance mode is off")
    page.wait_text("#answers", "n0 would take over")
    page.open(n0)
    page.wait_text("#members [data-name=n0]", "streaming")
    page.activate("[data-action=restart]")
    page.activate("#confirm")
    page.wait_text("#result", "needs a login")
    started = n0.postmaster()
    page.press("admin", TAB, "secret", ENTER)
    page.wait_text("#result", "restarted successfully")
    page.press(ESCAPE)
    assert n0.postmaster() != started
    settled(c)
    copies = n0.copies()
    confirm(page, "reinitialize", "data directory is deleted", "reinitialize started")
    wait_until(lambda: n0.copies() > copies, 60, "n0 is cloned again")


def check_a_link_replaces_the_password(c, page):
    n1 = c.members[1]
    page.driver.get(Ctl(c).ok("ui", store=False, env={"RUNTIME_DIRECTORY": n1.run}).strip())
    page.wait_text("#access", "Logged in until")
    for action, result in (("pause", "Maintenance mode is on"), ("resume", "Maintenance mode is off")):
        page.wait_text("#cluster-actions", action.capitalize())
        page.activate("[data-action=%s]" % action)
        page.activate("#confirm")
        page.wait_text("#result", result)
        page.press(ESCAPE)
    with open(n1.yml) as f:
        text = f.read()
    with open(n1.yml, "w") as f:
        f.write(text.replace("restapi:\n", "restapi:\n  allowlist: [127.0.0.2]\n"))
    n1.proc.signal(signal.SIGHUP)
    wait_until(lambda: n1.status("/reload", "POST")[0] == 403, 30, "the allowlist is in effect")
    page.activate("[data-action=restart]")
    page.wait_text("#result", "accepts no commands from 127.0.0.1. Add that address to restapi.allowlist")
    assert page.text("#confirm") == ""


def check_stale_data_is_marked(c, page):
    n1 = c.members[1]
    page.open(n1)
    page.wait_text("#live", "Live")
    c.store.proc.signal(signal.SIGSTOP)
    try:
        page.wait_text("#stale", "n1 cannot reach the DCS")
    finally:
        c.store.proc.signal(signal.SIGCONT)
    page.wait_text("#live", "Live")
    api = n1.helper("api")
    freeze(api)
    try:
        page.wait_text("body:has([data-action][aria-disabled=true]) #stale", "may be out of date")
    finally:
        if n1.helper("api") == api:
            os.kill(api, signal.SIGKILL)
    page.wait_text("body:has(#stale[hidden]) #live", "Live")


def check_another_site_is_refused(c, page):
    """The other port is another origin. A form needs no preflight request, and its response can be read here."""
    page.open(c.members[0], "/metrics")
    page.js("const form = document.body.appendChild(document.createElement('form'));"
            "form.method = 'POST'; form.action = arguments[0]; form.submit()", "http://127.0.0.1:%d/restart" % c.members[1].rest)
    wait_until(lambda: "cross-site request refused" in page.driver.page_source, 30, lambda: page.driver.page_source)


def test_web_page(make, page):
    c = make(n=2, member=WithLogin, ttl=30, retry_timeout=3)
    for step in (check_rendering, check_names_stay_text, check_a_node_that_is_down,
                 check_switchover_by_keyboard, check_other_commands, check_a_link_replaces_the_password, check_stale_data_is_marked):
        step(c, page)
        assert page.errors() == [], step.__name__
    check_another_site_is_refused(c, page)


@pytest.mark.etcd3
def test_the_lease_names_the_voters_of_fast_failover(make, page):
    c = make(n=2, ttl=60, fast_failover="10s", synchronous_mode="quorum")
    page.open(c.leader())
    page.wait_text("#details", "fast_failover after 10000 ms, voted by n1")
