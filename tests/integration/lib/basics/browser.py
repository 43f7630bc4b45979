"""Debian's headless Chromium, driven through chromedriver. `make deps-install-web` installs both."""
import os

from basics.util import free_port, wait_until

TAB, ENTER, ESCAPE = "\ue004", "\ue007", "\ue00c"  # WebDriver's codes for these keys


class Browser:
    def __init__(self, home, hosts=()):
        """hosts: addresses in the test's own network, whose certificates are accepted unverified."""
        # Imported here, so that pytest can collect the tests on a machine that has only the packages of `make test`.
        from selenium import webdriver
        from selenium.webdriver.chrome.service import Service
        options = webdriver.ChromeOptions()
        options.binary_location = "/usr/bin/chromium"
        # Containers lack what the sandbox needs. No name resolves, so all traffic stays on loopback.
        for flag in ("--headless", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage", "--disable-background-networking",
                     "--no-proxy-server", "--window-size=1280,900",
                     "--host-resolver-rules=MAP * ~NOTFOUND" + "".join(", EXCLUDE " + host for host in ("127.0.0.1", *hosts)),
                     "--user-data-dir=" + os.path.join(home, "chromium")):
            options.add_argument(flag)
        options.accept_insecure_certs = bool(hosts)
        options.set_capability("goog:loggingPrefs", {"browser": "SEVERE"})
        service = Service("/usr/bin/chromedriver", port=free_port(), env=dict(os.environ, HOME=home))
        self.driver = webdriver.Chrome(service=service, options=options)
        self.input = lambda: webdriver.ActionChains(self.driver, duration=0)
        self.js = self.driver.execute_script

    def open(self, member, path="/ui"):
        self.driver.get("http://127.0.0.1:%d%s" % (member.rest, path))

    def text(self, selector):
        """The text of all visible elements that match."""
        return self.js("return [...document.querySelectorAll(arguments[0])].filter(e => e.checkVisibility())"
                       ".map(e => e.textContent).join('\\n')", selector)

    def wait_text(self, selector, wanted, bound=60):
        wait_until(lambda: wanted in self.text(selector), bound, lambda: "%r in %s: %s" % (wanted, selector, self.text("body")), every=0.2)

    def press(self, *keys):
        self.input().send_keys(*keys).perform()

    def activate(self, selector):
        """Reaches the element with Tab, and presses Enter."""
        for _ in range(40):
            if self.js("return document.activeElement.matches(arguments[0])", selector):
                return self.press(ENTER)
            self.press(TAB)
        raise AssertionError(selector + " cannot be reached with Tab")

    def resize(self, width, height=900):
        self.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": False})

    def errors(self):
        """Script errors and violations of the content security policy since the last call."""
        return [row["message"] for row in self.driver.get_log("browser") if row["source"] != "network"]

    def close(self):
        self.driver.quit()
