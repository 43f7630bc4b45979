"""An operator who has only `pgregentctl why`: reads its answer, and types the commands that it gives. With PGREGENT_TRANSCRIPT set to a
file, each answer is appended to that file, for reviewing the wording."""
import contextlib
import json
import os
import re
import shlex
import signal
import threading

import psycopg2

from members.cluster import Member
from members.ctl_rig import Ctl
from basics.util import freeze, wait_until

BOUND = 120
POLL_S = 0.4
CONDITION = re.compile(r"^(CRITICAL|WARNING|INFO) +(.*)\n +(?:Since (.*) \(.*\), )?condition=(\w+)\n +To do: +(.*)$", re.M)
PROMPTING = ("edit-config", "failover", "flush", "reinit", "reload", "restart", "switchover")
# A lease that outlasts the stalls of a busy machine: no incident is to be mixed with a failover that the test did not cause.
CALM = {"ttl": 30, "retry_timeout": 10}


def settings(parameters=None, **postgresql):
    """The section postgresql of a small cluster's dynamic configuration."""
    small = {"max_connections": 25, "shared_buffers": "8MB", "autovacuum": "off"}
    return {"use_pg_rewind": True, "parameters": {**small, **(parameters or {})}, **postgresql}


class Finding:
    """One condition in the output of `why`."""

    def __init__(self, operator, match):
        self.operator = operator
        self.level, self.message, self.since, self.name, self.hint = match.groups()

    def is_about(self, member):
        return member is None or self.message.startswith(member.name + ": ")

    def advised(self, text, **placeholders):
        """This text of the hint, with the placeholders filled in."""
        assert text in self.hint, self.hint
        for name, value in placeholders.items():
            text = re.sub(r"\b%s\b" % name, str(value), text)
        return text

    def run(self, command, **placeholders):
        """Runs a command that the hint gives. --force stands in for the confirmation."""
        words = shlex.split(self.advised(command, **placeholders))
        assert words[0] == "pgregentctl"
        out = self.operator.ok(*words[1:], *(["--force"] if words[1] in PROMPTING else []))
        assert not re.search(r"(?m)^(Failed|Failover failed)", out), out
        return out


class Operator:
    """Works on the node of `at`, over its agent's socket; with at=None, by the first member's file (-c)."""

    def __init__(self, cluster, at):
        self.cluster, self.at, self.ctl, self.last = cluster, at, Ctl(cluster), ""

    def way(self):
        return {"store": False, "env": {"RUNTIME_DIRECTORY": self.at.run}} if self.at else {}

    def run(self, *args):
        return self.ctl.run(*args, **self.way())

    def ok(self, *args):
        return self.ctl.ok(*args, **self.way())

    def edit(self, *args):
        self.ok("edit-config", "--force", *args)

    def status(self):
        return json.loads(self.run("status", "--format", "json").stdout or "{}")

    def why(self, *args):
        """The conditions; None if the command failed."""
        r = self.run("why", *args)
        self.last = (r.stdout + r.stderr).decode()
        return [Finding(self, m) for m in CONDITION.finditer(self.last)] if r.returncode == 0 else None

    def wait(self, cond, what, args=()):
        def asked():
            found = self.why(*args)
            return found is not None and cond(found)
        return wait_until(asked, BOUND, lambda: "%s in:\n%s" % (what, self.last), POLL_S)

    def record(self, title):
        if os.environ.get("PGREGENT_TRANSCRIPT"):
            with open(os.environ["PGREGENT_TRANSCRIPT"], "a") as f:
                f.write("==== %s\n%s\n" % (title, self.last))

    def finds(self, name, member, fact, cure, args=()):
        """Waits for this condition of the member (None: of the cluster). `fact` is a pattern for its message, `cure` a part of its hint."""
        def there(found):
            return next((f for f in found if f.name == name and f.is_about(member) and re.search(fact, f.message)), None)
        finding = self.wait(there, "condition=%s with %r" % (name, fact), args)
        self.record(name)
        assert cure in finding.hint and (finding.since or name in ("member_unreachable", "member_not_streaming")), self.last
        assert not re.search(r"\{\w+(\|shell)?\}", finding.message + finding.hint), self.last
        return finding

    def reads(self, title, *patterns, args=()):
        """Waits for an answer that is no condition: an event, or work in progress."""
        self.wait(lambda found: all(re.search(p, self.last, re.M) for p in patterns), repr(patterns), args)
        self.record(title)

    def gone(self, *names):
        def ended(found):
            return not any(f.name in names for f in found)
        self.wait(ended, "the end of %s" % (names,))

    def all_clear(self):
        self.wait(lambda found: not found and re.search(r"^Writes: +yes", self.last, re.M), "a cluster without conditions")

    def events(self):
        doc = json.loads(self.ok("events", "--format", "json"))
        return doc["events"] if isinstance(doc, dict) else doc

    def recorded(self, *names):
        def missing():
            return set(names) - {e["name"] for e in self.events()}
        wait_until(lambda: not missing(), BOUND, lambda: "the events %s" % missing(), POLL_S)


class FastMember(Member):
    """Its base backup does not wait for a spread checkpoint. It runs the script pre_promote of its directory, if there is one."""

    def __init__(self, cluster, name, **kw):
        super().__init__(cluster, name, **kw)
        hook = "  pre_promote: sh -c 'test ! -e {0}/pre_promote || . {0}/pre_promote'\n".format(self.dir)
        edit_file(self, "  basebackup:\n", hook + "  basebackup:\n  - checkpoint: fast\n")

    def put(self, name, text=""):
        with open(os.path.join(self.dir, name), "w") as f:
            f.write(text)

    def remove(self, name):
        os.unlink(os.path.join(self.dir, name))


def start(make, n, member=FastMember, **dcs):
    """A cluster, and an operator on the leader's node. That is n0, unless the DCS needs all members to start together."""
    c = make(n=n, member=member, **{**CALM, "postgresql": settings(), **dcs})
    leader = c.leader()
    c.wait_followed(leader, BOUND)
    return c, Operator(c, leader)


def edit_file(m, old, new):
    with open(m.yml) as f:
        text = f.read()
    assert old in text, text
    with open(m.yml, "w") as f:
        f.write(text.replace(old, new, 1))


def reconfigure(m, old, new):
    edit_file(m, old, new)
    m.proc.signal(signal.SIGHUP)


def stop(m):
    m.proc.signal(signal.SIGTERM)
    m.proc.wait(BOUND)


def power_off(m):
    """Its keys are deleted, which spares the test the wait for their ttl."""
    m.kill_all()
    m.proc.wait(BOUND)
    m.cluster.store.delete("members/" + m.name)
    if m.cluster.store.get("leader") == m.name:
        m.cluster.store.delete("leader")


def connect(m, user="postgres", dbname="postgres", **kw):
    session = psycopg2.connect(host="127.0.0.1", port=m.pg, user=user, dbname=dbname, connect_timeout=30, **kw)
    if "connection_factory" not in kw:
        session.autocommit = True
    return session


def pid_of(m, backend_type):
    return wait_until(lambda: m.try_sql("SELECT pid FROM pg_stat_activity WHERE backend_type = '%s'" % backend_type), BOUND, backend_type)[0][0]


@contextlib.contextmanager
def frozen(pid):
    freeze(pid)
    try:
        yield
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGCONT)


def aside(function, *args):
    thread = threading.Thread(target=function, args=args, daemon=True)
    thread.start()
    return thread


def disconnect(upstream, m):
    """Ends the walsender that serves m."""
    pids = upstream.sql("SELECT pid FROM pg_stat_replication WHERE application_name = '%s'" % m.name)
    for (pid,) in pids:
        upstream.sql("SELECT pg_terminate_backend(%d)" % pid)
        wait_until(lambda: not upstream.sql("SELECT 1 FROM pg_stat_activity WHERE pid = %d" % pid), BOUND, "the walsender exits")
