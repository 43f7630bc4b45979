"""The web page in a cluster of pgregent init, in a browser that has no client certificate."""
import contextlib
import hashlib
import json
import os
import signal
import ssl
import subprocess

import pytest

from basics.browser import ESCAPE, Browser
from basics.util import give_to_pg_user, pg_bin, wait_until
from features.one_address import VIP, wait_holder
from namespaces.machines import PASSWORD, create_application, machines_on_bridge, three_commands, wait_cluster, wait_ok

pytestmark = pytest.mark.root


def press(page, action, result):
    page.activate(f"[data-action={action}]")
    page.activate("#confirm")
    page.wait_text("#result", result)
    page.press(ESCAPE)


def check_without_login(page, m):
    page.driver.get(f"http://{m.address}:8008/ui")
    page.wait_text("body", "Open the same address with https://")
    page.driver.get(f"https://{m.address}:8008/ui")
    page.wait_text("#access", 'not logged in. To use the buttons, run "pgregentctl ui" on node1')
    page.activate("[data-action=pause]")
    page.wait_text("#result", 'run "pgregentctl ui" on node1')
    assert page.text("#confirm") == ""
    page.press(ESCAPE)


def test_buttons_work_with_a_link(work):
    with machines_on_bridge(work, 2) as machines, contextlib.closing(Browser(work, [m.address for m in machines])) as page:
        first, second = machines
        second.join(first.init_cluster())
        wait_cluster(machines)
        check_without_login(page, first)

        done = first.run("pgregentctl", "ui")
        link, secret = done.stdout.strip(), done.stdout.strip().split("#login=")[1]
        served = ssl.PEM_cert_to_DER_cert(ssl.get_server_certificate((first.address, 8008)))
        assert "works once, within 5 min. It logs a browser in to node1 for 1 h" in done.stderr and hashlib.sha256(served).hexdigest() in done.stderr
        page.driver.get(link)  # The page is open already, so only its fragment changes.
        page.wait_text("#access", "Logged in until")
        assert page.driver.current_url == f"https://{first.address}:8008/ui"
        press(page, "pause", "Maintenance mode is on")
        page.wait_text("#cluster-actions", "Resume")
        press(page, "resume", "Maintenance mode is off")
        page.driver.refresh()
        page.wait_text("#members [data-name=node2]", "streaming")
        press(page, "switchover", 'Successfully switched over to "node2"')
        assert wait_cluster(machines) is second
        page.wait_text("#members [data-name=node1]", "streaming")
        press(page, "restart", "restarted successfully")
        session, = page.js("return Object.values(localStorage)")
        assert page.driver.get_cookies() == []

        page.activate("#logout")
        page.wait_text("#access", "The login has ended")
        page.driver.get(link)
        page.wait_text("#login-error", "the link was used before")
        page.driver.get(second.ok("pgregentctl", "ui", "--duration", "15s").strip())
        page.wait_text("#access", "Logged in until")
        page.wait_text("#access", 'The login has ended. To use the buttons, run "pgregentctl ui" on node2')
        assert page.errors() == []
        shown = first.logged() + first.ok("pgregentctl", "events")
        assert "a browser logged in" in shown and secret not in shown and session not in shown

        other_user = first.run("setpriv", "--reuid", "nobody", "--regid", "nogroup", "--clear-groups", "pgregentctl", "ui")
        assert (other_user.returncode, other_user.stdout) == (1, "") and "accessible only to root and its owner" in other_user.stderr


def copied(page, selector):
    """Presses the copy button in that element, and reads the clipboard."""
    page.activate(selector + " [data-copy]")
    page.wait_text(selector, "Copied")
    return page.js("return navigator.clipboard.readText()")


def check_widths(page, name):
    """With PGREGENT_PICTURES=DIRECTORY it also saves the whole page at each width."""
    for width in (390, 1280):
        page.resize(width)
        wait_until(lambda: page.js("return document.documentElement.scrollWidth <= innerWidth"), 30, f"the page fits into {width} px")
        save_picture(page, f"{name}-{width}.png", width, "main")


def save_picture(page, name, width, last):
    """The picture ends below the element `last`."""
    if directory := os.environ.get("PGREGENT_PICTURES"):
        page.driver.execute_cdp_cmd("Emulation.setScrollbarsHidden", {"hidden": True})
        page.resize(width)
        page.resize(width, page.js("return Math.ceil(document.querySelector(arguments[0]).getBoundingClientRect().bottom + scrollY + 14)", last))
        page.js("document.activeElement.blur(); scrollTo(0, 0)")
        page.driver.save_screenshot(os.path.join(directory, name))


def test_the_page_at_the_virtual_ip_has_strings_and_backups(work):
    os.mkdir(repository := work + "/repository")
    give_to_pg_user(repository)
    with machines_on_bridge(work, 3) as machines, contextlib.closing(Browser(work, [VIP])) as page:
        first, second, third = machines
        token = first.init_cluster("--vip", VIP, "--hostname", "db.example.org", "--pooler", "--backup", repository)
        wait_cluster([first])
        first.ok("pgregentctl", "edit-config", "--force", "-s", "ttl=40", "-s", "retry_timeout=15")
        for m in (second, third):
            m.join(token)
        wait_cluster(machines, "Quorum Standby")
        wait_holder(machines, first)
        assert f"https://{VIP}:8008/ui" in second.run("pgregentctl", "ui").stderr
        page.driver.get(f"https://{VIP}:8008/")
        page.wait_text("#observer", "As seen by node1")
        page.wait_text("#backups", "1 backup", 180)
        label = json.loads(first.ok("pgregentctl", "backup", "list", "--format", "json"))["backups"][0]["label"]
        assert f"full  {label}" in page.text("#backups li")
        page.wait_text("#details [data-name=node3]", "6432, to node1")
        page.wait_text("#backups", "a restore last succeeded", 180)
        page.wait_text("#level", "Healthy", 120)
        check_widths(page, "healthy")

        page.driver.execute_cdp_cmd("Browser.grantPermissions", {"permissions": ["clipboardReadWrite", "clipboardSanitizedWrite"]})
        strings = {s["driver"]: s for s in json.loads(first.ok("pgregentctl", "connect", "--format", "json"))["strings"]}
        assert copied(page, "#connect [data-name=direct]") == strings["libpq"]["direct"]
        page.js("document.querySelector('#driver').focus()")
        page.press("jdbc")
        page.wait_text("#connect", "jdbc:postgresql://")
        assert copied(page, "#connect [data-name=application]") == strings["jdbc"]["application"]

        # The open page follows the address to another node.
        first.power_off()
        page.wait_text("body:has(#stale[hidden]) #members [data-name=node1]", "down", 180)
        assert page.errors() == []


@contextlib.contextmanager
def application(machines):
    """Eight clients that insert 100 rows a second together, and connect again after an error."""
    with open(script := machines[0].disk + "/insert.sql", "w") as f:
        f.write("INSERT INTO t VALUES (1)")
    target = f"host={','.join(m.address for m in machines)} user=app dbname=postgres target_session_attrs=read-write connect_timeout=2 " \
        "tcp_user_timeout=2000 keepalives_idle=1 keepalives_interval=1"
    clients = subprocess.Popen(["sh", "-c", 'while :; do "$@"; sleep 0.2; done', "sh", pg_bin("pgbench"), "-n", "-c", "8", "-R", "100", "-T", "600",
                                "-f", script, target], env=dict(os.environ, PGPASSWORD=PASSWORD), start_new_session=True)
    try:
        yield
    finally:
        os.killpg(clients.pid, signal.SIGKILL)
        clients.wait()


def wait_charted(page, runs, points):
    """The chart of commits has so many lines, and the last has so many measurements."""
    def drawn():
        lines = page.js("return document.querySelector('#commits .line')?.getAttribute('d') ?? ''").split("M")[1:]
        return len(lines) >= runs and lines[-1].count("L") + 1 >= points
    wait_until(drawn, 120, lambda: page.text("main"), every=0.5)


def test_a_lost_machine_is_one_fault(work):
    """PGREGENT_PICTURES=DIRECTORY saves ui.png for docs/images. The cluster has the default lease."""
    with machines_on_bridge(work, 3) as machines, contextlib.closing(Browser(work, [m.address for m in machines])) as page:
        leader = three_commands(machines)
        others = [m for m in machines if m is not leader]
        create_application(leader)
        leader.sql("INSERT INTO t SELECT generate_series(1, 500000); ANALYZE t")
        with application([*others, leader]):
            wait_ok(leader)
            page.driver.get(others[0].ok("pgregentctl", "ui").strip())
            page.wait_text("#access", "Logged in until")
            wait_charted(page, 1, 8)
            leader.power_off()
            page.wait_text("#level", f"{leader.name} is down")
            page.wait_text("#conditions", "has left the cluster", 90)
            page.wait_text("#load [data-name=data]", "about")
            wait_charted(page, 2, 3)
            save_picture(page, "ui.png", 1160, "section:has(#load)")
            assert page.text("#level") == page.text("#conditions li:has(.warning) h3") == f"{leader.name} is down"
            assert page.text("#answers .no").split("\n") == ["no", "none", "no"] and "majority" not in page.text("#answers")
            assert page.text("#load-title") == "Load on " + wait_cluster(others, "Quorum Standby").name
            page.activate("#conditions summary")
            seen = page.text("#observer")
            wait_until(lambda: page.text("#observer") != seen, 30, "the next status")
            assert "member_missing" in page.text("#conditions details p")
            check_widths(page, "incident")
        assert page.errors() == []
