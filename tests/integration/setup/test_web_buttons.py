"""The web page in a cluster of pgregent init, in a browser that has no client certificate."""
import contextlib
import hashlib
import json
import os
import ssl

import pytest

from basics.browser import ESCAPE, Browser
from basics.util import give_to_pg_user, wait_until
from features.one_address import VIP, wait_holder
from namespaces.machines import machines_on_bridge, wait_cluster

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


def save_pictures(page):
    """PGREGENT_PICTURES=DIRECTORY renews docs/images/ui.png."""
    page.driver.execute_cdp_cmd("Emulation.setScrollbarsHidden", {"hidden": True})
    for width, name in ((390, "ui-narrow.png"), (1280, "ui.png")):
        page.resize(width)
        wait_until(lambda: page.js("return document.documentElement.scrollWidth <= innerWidth"), 30, f"the page fits into {width} px")
        if directory := os.environ.get("PGREGENT_PICTURES"):
            page.resize(width, page.js("return Math.ceil(document.querySelector('#details-panel').getBoundingClientRect().bottom + scrollY + 14)"))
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
        save_pictures(page)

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
