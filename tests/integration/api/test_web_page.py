"""The web page in headless Chromium, on real clusters. One cluster and one browser serve all steps of a test."""
import contextlib
import json
import os
import signal
import subprocess

import psycopg2
import pytest

from basics.browser import ENTER, ESCAPE, TAB, Browser
from members.cluster import Member
from members.ctl_rig import Ctl
from failures.faults import settled
from basics.util import freeze, pg_bin, wait_until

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
    assert "Timeline history" not in page.text("h2")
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
    page.wait_text("#promotion", "n1 was promoted at")
    page.wait_text("#events", "n1")
    assert "recovery target" in c.store.get("history") and "recovery target" not in page.text("main")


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


def rendered(page, module, function, statuses, selector):
    """Passes each status to that function of the page, and returns the visible texts. The stream cannot come between the two."""
    return page.js("""const [module, name, statuses, selector] = arguments;
        return import(new URL(module, document.querySelector('script[type=module]').src)).then(m => {
            statuses.forEach(status => m[name](status));
            return [...document.querySelectorAll(selector)].filter(e => e.checkVisibility()).map(e => e.textContent);
        })""", module, function, statuses, selector)


def condition(name, member=None, level="warning", **fields):
    return {"name": name, "member": member, "level": level, "fields": {k.rstrip("_"): v for k, v in fields.items()},
            "message": "message of " + name, "hint": "hint of " + name, "since": None}


def node(name, responds):
    return {"name": name, "address": "192.0.2.1:2222", "votes": True, "responds": responds}


ETCD_DOWN = condition("etcd_node_down", member_="Db-2 (192.0.2.1:2222)")
NO_WRITES = {"ok": False, "text": "no: the cluster has no leader"}
# Each row has the level, the conditions, other changes to a healthy status, the headline, and the titles of the entries.
FAULTS = [
    ("warning", [ETCD_DOWN, condition("member_missing", slot="db_2"), condition("slot_inactive", "n0", slot="db_2"),
                 condition("no_failover_candidate")], {"nodes": [node("Db-2", False)]}, "Db-2 is down", ["Db-2 is down"]),
    ("warning", [condition("backup_too_old", "n0"), condition("slot_inactive", "n0", slot="other"), ETCD_DOWN], {"nodes": [node("Db-2", False)]},
     "Db-2 is down, and 2 more faults", ["Db-2 is down", "n0: backup too old", "n0: slot inactive"]),
    ("warning", [ETCD_DOWN], {"nodes": [node("n1", False)], "n1": {"api_responds": True}}, "The etcd of n1 does not respond", None),
    ("warning", [ETCD_DOWN], {"nodes": [node("n1", False)], "n1": {"api_responds": False}}, "n1 is down", None),
    ("critical", [condition("second_primary", "n1", "critical", member_="Db-2"), ETCD_DOWN], {"nodes": [node("Db-2", False)]},
     "Split brain: n1 runs as a second primary, and 1 more fault", ["Split brain: n1 runs as a second primary", "Db-2 is down"]),
    ("critical", [condition("embedded_etcd_unavailable", "n0", "critical")], {"nodes": [node("Db-2", False)], "reachable": False},
     "n0 cannot reach the DCS", None),
    ("warning", [condition("port_in_use", "n1"), condition("postgres_down", "n1"), condition("postgres_down", "n0")], {},
     "n1: port in use, and 1 more fault", ["n1: port in use", "PostgreSQL is down on n0"]),
    ("warning", [condition("wal_volume_low", "n0"), condition("wal_volume_low", "n1")], {}, "n0 and n1: WAL volume low", None),
    ("critical", [condition("backup_too_old", "n0")], {"writes": NO_WRITES}, "The cluster has no leader, and 1 more fault", ["n0: backup too old"]),
    ("ok", [condition("restart_pending", "n0", "info")], {}, "Healthy", ["n0: restart pending"]),
    ("warning", [condition("of_a_later_release", MARKUP)], {}, MARKUP + ": of a later release", None),
]


def check_faults_are_named(c, page):
    for level, conditions, other, headline, titles in FAULTS:
        status = json.loads(c.members[0].status("/pgregent/status")[1])
        status["conditions"] = conditions
        status["health"].update(level=level, writes=other.get("writes", status["health"]["writes"]))
        status["dcs"].update(nodes=other.get("nodes", []), reachable=other.get("reachable", True))
        for member in status["members"]:
            member.update(other.get(member["name"], {}))
        assert rendered(page, "panels.js", "showPanels", [status], "#level, #conditions h3, main img") == [headline, *(titles or [headline])]
        entries, = rendered(page, "panels.js", "showPanels", [status], "#conditions")
        assert all(x["message"] in entries and x["hint"] in entries for x in conditions), entries


def check_a_lost_member_is_the_headline(c, page):
    c.members[1].proc.signal(signal.SIGTERM)
    page.wait_text("#level", "n1 is down or was removed", 90)
    assert page.text("#conditions h3") == "n1 is down or was removed"
    assert "none" in page.text("#answers .no")


def test_the_headline_names_the_cause(make, page):
    c = make(n=2, ttl=30, retry_timeout=3)
    page.open(c.members[0])
    for pause, headline in ((True, "The cluster is in maintenance mode"), (None, "Healthy")):
        assert c.members[0].status("/config", "PATCH", {"pause": pause})[0] == 200
        page.wait_text("#level", headline)
    check_faults_are_named(c, page)
    check_a_lost_member_is_the_headline(c, page)
    assert page.errors() == []


def figure(page, name):
    """The number that the page shows, or None."""
    word = page.text("#load [data-name=%s] strong" % name).removeprefix("about ").split(" ")[0].replace(",", "")
    return float(word) if word[:1].isdigit() else None


def wait_figure(page, name, low, high, bound=60):
    wait_until(lambda: (n := figure(page, name)) is not None and low <= n <= high, bound, lambda: page.text("#load"), every=0.2)


def commit(m, database, count, first="SELECT"):
    script = "DO $$ BEGIN FOR i IN 1..%d LOOP COMMIT; END LOOP; END $$" % count
    subprocess.run([pg_bin("psql"), "-Xq", "-h", "127.0.0.1", "-p", str(m.pg), "-U", "postgres", database, "-c", first, "-c", script],
                   check=True, timeout=60)


def commits_of(m):
    return json.loads(m.status("/pgregent/member")[1])["load"]["commits"]


def next_rates(m, count=2):
    """The last measurement of the commits a second, and so many more. A report without one is left out."""
    rates = []

    def measured():
        commits = commits_of(m)
        if commits and (commits["per_s"], commits["span_ms"]) not in rates:
            rates.append((commits["per_s"], commits["span_ms"]))
        return len(rates) > count
    wait_until(measured, 60, lambda: "more rates than %s" % rates, every=0.5)
    return [rate for rate, _ in rates]


def check_figures(c, page):
    n0 = c.members[0]
    wait_figure(page, "connections", 1, 7)
    page.wait_text("#load [data-name=connections]", "of 57")
    with contextlib.ExitStack() as stack:
        for _ in range(12):
            stack.enter_context(contextlib.closing(psycopg2.connect(host="127.0.0.1", port=n0.pg, user="postgres")))
        wait_figure(page, "connections", 13, 19)
    with open(script := c.base + "/select.sql", "w") as f:
        f.write("SELECT FROM big LIMIT 1")  # A session that reads no table reports its commits only when it ends.
    with subprocess.Popen([pg_bin("pgbench"), "-n", "-f", script, "-R", "200", "-T", "120", "-h", "127.0.0.1", "-p", str(n0.pg), "-U", "postgres",
                           "postgres"]) as bench:
        try:
            wait_figure(page, "commits", 160, 260)
        finally:
            bench.kill()
    wait_figure(page, "commits", 0, 30)
    assert page.js("return document.querySelector('#commits .line').getBBox().height") > 30
    megabytes = float(n0.sql("SELECT sum(pg_database_size(oid)) / 2 ^ 20 FROM pg_database WHERE NOT datistemplate")[0][0])
    wait_figure(page, "data", 0.8 * megabytes, megabytes, 90)
    assert " MB" in page.text("#load [data-name=data]")


def check_no_false_rate(c, page):
    """A false rate would be negative, or have the large count of a database in it."""
    n0, n1 = c.members
    for m in c.members:
        commit(m, "shop", 50000)
    wait_until(lambda: max(next_rates(n0, 1)) < 100, 60, "the commits are counted")
    for statement in ("ALTER DATABASE shop RENAME TO store", "SELECT pg_stat_reset()"):
        n0.sql(statement)
        assert all(0 <= rate < 100 for rate in next_rates(n0)), statement
    # The counter passes its old value before the next sample, so the difference would be positive and too small.
    commit(n0, "postgres", 3000, first="SELECT pg_stat_reset()")
    wait_until(lambda: commits_of(n0) is None, 20, "the rate is unknown", every=0.3)
    assert commits_of(n1) is None
    assert n0.post_when_free("/switchover", {"leader": "n0", "candidate": "n1"})[0] == 200
    assert all(0 <= rate < 100 for rate in next_rates(n1))
    page.wait_text("#load-title", "Load on n1")
    wait_figure(page, "commits", 0, 100)


def check_old_and_unknown_figures(c, page):
    def status(**leader):
        return {"leader": "n7", "observer": "n7", "dcs": {"reachable": True}, "members": [{"name": "n7", "role": "leader", **leader}]}
    old = {"connections": {"count": 5, "limit": 97, "age_ms": 45000}, "commits": {"per_s": 7, "span_ms": 4000, "age_ms": 45000}, "data": None}
    assert rendered(page, "load.js", "showLoad", [status(load=old)], "#load .old p") == ["as of 45 s ago"] * 2
    for unknown in (status(), {**status(load=old, role="replica"), "leader": None}):
        assert rendered(page, "load.js", "showLoad", [unknown], "#load strong") == ["unknown"] * 3


def check_lag_has_a_chart_only_when_it_is_large(c, page):
    n0, n1 = c.members
    small = {"dcs": {"reachable": True}, "members": [{"name": "n7", "lag_bytes": 9000}]}
    rendered(page, "charts.js", "recordLag", [small], "#lag-panel")
    assert rendered(page, "charts.js", "showLag", [small], "#lag-panel") == []
    receiver = n0.sql("SELECT pid FROM pg_stat_wal_receiver")[0][0]
    freeze(receiver)
    try:
        n1.sql("CREATE TABLE more AS SELECT generate_series(1, 50000)")
        page.wait_text("#lag .legend", "n0")
    finally:
        os.kill(receiver, signal.SIGCONT)


def test_the_load_of_the_leader(make, page):
    c = make(n=2, ttl=30, retry_timeout=3)
    n0, n1 = c.members
    n0.sql("CREATE DATABASE shop")
    n0.sql("CREATE TABLE big AS SELECT repeat('x', 1000) FROM generate_series(1, 20000); ANALYZE big")
    page.open(n1)
    for step in (check_figures, check_no_false_rate, check_old_and_unknown_figures, check_lag_has_a_chart_only_when_it_is_large):
        step(c, page)
        assert page.errors() == [], step.__name__
