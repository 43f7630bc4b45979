"""HAProxy with the file of pgregentctl generate, in the network namespace of the calling thread; root is needed."""
import contextlib
import csv
import pathlib
import signal
import urllib.request
from collections.abc import Iterator

from basics.util import Process, wait_until
from namespaces.machines import Machine

PROXY_HOST = "127.0.0.1"
INSTALLED = "/usr/sbin/haproxy"
WRITES, READS, POOLER_WRITES, POOLER_READS = 5000, 5001, 5002, 5003


class Haproxy(Process):
    def __init__(self, text: str, work: str, program: str) -> None:
        self.file = pathlib.Path(work, "haproxy.cfg")
        self.file.write_text(text)
        super().__init__([program, "-W", "-db", "-f", str(self.file)], work + "/haproxy.log")

    def rows(self) -> dict[tuple[str, str], dict[str, str]]:
        """The statistics by section and server, or nothing while they are not served. A section's name lacks that of the cluster."""
        assert self.proc.poll() is None, self.text()
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open("http://127.0.0.1:7000/;csv", timeout=30) as page:
                return {(row["# pxname"].partition("-")[2], row["svname"]): row for row in csv.DictReader(page.read().decode().splitlines())}
        except OSError:
            return {}

    def passing(self, section: str) -> set[str]:
        """HAProxy takes a server for a good one until it has checked it, so its state alone proves nothing."""
        return {server for (name, server), row in self.rows().items()
                if name == section and row["status"] == "UP" and row["check_status"].endswith("L7OK")}

    def wait_passing(self, section: str, machines: list[Machine]) -> None:
        wait_until(lambda: self.passing(section) == {m.name for m in machines}, 60,
                   lambda: f"{section} has {self.passing(section)}:\n{self.text()}", every=0.2)

    def reload(self, text: str) -> None:
        loaded = self.text().count("Loading success")
        self.file.write_text(text)
        self.signal(signal.SIGUSR2)
        wait_until(lambda: self.text().count("Loading success") > loaded, 60, self.text, every=0.1)


@contextlib.contextmanager
def running_file(text: str, work: str, program: str = INSTALLED) -> Iterator[Haproxy]:
    """Returns when HAProxy has found a primary."""
    proxy = Haproxy(text, work, program)
    try:
        wait_until(lambda: proxy.passing("is-primary"), 60, proxy.text, every=0.2)
        yield proxy
    finally:
        # Only this signal makes the master end its workers before it exits.
        proxy.proc.terminate()
        proxy.wait(60)


def generated(m: Machine, work: str) -> str:
    pathlib.Path(work, "haproxy-ca.crt").write_text(m.ok("pgregentctl", "generate", "ca"))
    return m.ok("pgregentctl", "generate", "haproxy", "--bind", PROXY_HOST, "--ca-file", work + "/haproxy-ca.crt")


def running_haproxy(m: Machine, work: str, program: str = INSTALLED) -> contextlib.AbstractContextManager[Haproxy]:
    return running_file(generated(m, work), work, program)
