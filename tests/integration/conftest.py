"""Fixtures of all integration tests. Each test has a directory of its own below PGREGENT_TEST_DIR; it is removed when
the test passes, and its logs are shown and kept when it fails."""
import glob
import os
import shutil
import signal
import sys
import tempfile

import pytest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "lib"))
from failures import faults  # noqa: E402
from basics import admission, servers, util  # noqa: E402
from doubles.sup import Supervisor  # noqa: E402

BY_LOAD = bool(os.environ.get("PGREGENT_TEST_BY_LOAD"))
LOG_TAIL = 30000
# A standby without an upstream says these ten times a second.
NOISE = ("could not connect to the primary server", "Is the server running on that host", "waiting for WAL to become available")
admissions = []  # of this process: one at most


def pytest_configure(config):
    # Under nohup, or in the background of a script, these are ignored. The programs under test would inherit that, but not a handler.
    for number in (signal.SIGHUP, signal.SIGINT, signal.SIGQUIT):
        if signal.getsignal(number) == signal.SIG_IGN:
            signal.signal(number, lambda *_: None)
    config.addinivalue_line("markers", "root: needs root (PID namespaces, capabilities); run apart by tests/run/integration.sh")
    servers.choose()
    if os.environ.get("PGREGENT_ETCD_BIN"):
        os.environ["PATH"] = os.environ["PGREGENT_ETCD_BIN"] + ":" + os.environ["PATH"]
    config.addinivalue_line("markers", "etcd3: asks etcd's v3 API itself, so no other store can stand in for it")
    config.addinivalue_line("markers", "alone: counts processes of its user, measures, or needs free processors; no other test beside it")


def shares_servers(item):
    return any(definitions[-1].scope == "module" for definitions in item._fixtureinfo.name2fixturedefs.values())


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items):
    # Each process would otherwise start a file's shared servers for itself, and keep them running while it waits for its turn.
    for item in items if BY_LOAD else ():
        if shares_servers(item):
            item.add_marker(pytest.mark.xdist_group(item.path.stem))
    if os.geteuid() != 0:
        for item in items:
            if item.get_closest_marker("root"):
                item.add_marker(pytest.mark.skip(reason="needs root"))


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_protocol(item, nextitem):
    """A test without a directory starts no server, so it need not wait. Tests that share their servers wait only once."""
    if BY_LOAD and "work_base" in item.fixturenames and not admissions:
        admissions.append(admission.wait_for_turn(os.environ["PGREGENT_TEST_DIR"]))
    yield
    if admissions and not (shares_servers(item) and nextitem and nextitem.path == item.path):
        admissions.pop().close()


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item, call):
    outcome = yield
    report = outcome.get_result()
    setattr(item, "report_" + report.when, report)
    if os.environ.get("PGREGENT_TEST_DIR") and (report.when == "call" or report.failed):
        record_result(report)


def record_result(report):
    """pytest prints failures only at the end of a run, which can take hours. These files show each result at once."""
    name = os.path.join(os.environ["PGREGENT_TEST_DIR"], f"results-{os.geteuid()}")
    with open(name + ".txt", "a") as f:
        f.write(f"{report.outcome} {report.duration:.0f} s {report.nodeid}\n")
    if report.failed:
        with open(name + "-failures.txt", "a", errors="replace") as f:
            f.write(f"==== {report.nodeid}\n{report.longreprtext}\n")


@pytest.fixture(autouse=True)
def chosen_postgresql(monkeypatch):
    """A test may choose another version, which the next test must not inherit."""
    monkeypatch.setenv("PGREGENT_PG_BIN", os.path.dirname(util.pg_bin("postgres")))


@pytest.fixture(scope="session")
def work_base():
    base = os.environ.get("PGREGENT_TEST_DIR")
    own = base is None
    if own:
        base = tempfile.mkdtemp(prefix="pgregent-it.", dir="/tmp")
        util.give_to_pg_user(base)
    yield base
    if own and not os.listdir(base):
        os.rmdir(base)


@pytest.fixture(scope="session")
def pg_template(work_base):
    path = os.path.join(work_base, "template" + ("-root" if os.geteuid() == 0 else "") + os.environ.get("PYTEST_XDIST_WORKER", ""))
    util.make_template(path)
    yield path
    shutil.rmtree(path, ignore_errors=True)


@pytest.fixture
def work(request, work_base):
    """A short path (Unix socket names are limited), owned by the PostgreSQL user."""
    path = tempfile.mkdtemp(prefix="t", dir=work_base)
    os.chmod(path, 0o755)
    util.give_to_pg_user(path)
    yield path
    report = getattr(request.node, "report_call", None)
    if report is not None and report.passed:
        shutil.rmtree(path, ignore_errors=True)
        return
    for log in sorted(glob.glob(os.path.join(path, "*.log"))):
        with open(log, errors="replace") as f:
            text = "".join(line for line in f if not any(noise in line for noise in NOISE))
        print(f"\n---- {log}\n{text[-LOG_TAIL:]}")


@pytest.fixture
def postgres(work, pg_template):
    pg = util.Postgres(pg_template, work)
    yield pg
    pg.kill_leftovers()


@pytest.fixture
def make(work):
    """Clusters with the table that writers write to; they are stopped at the end. make(n=, member=, and dynamic keys)."""
    clusters = []

    def of(**kw):
        clusters.append(faults.Cluster(work, **kw))
        return faults.made(clusters[-1])
    yield of
    for c in clusters:
        c.stop()


@pytest.fixture
def sup(work, postgres):
    """A supervisor with a test worker over a server of its own."""
    s = Supervisor(work, postgres)
    yield s
    s.kill_all()
