"""A member that records its callbacks."""
import os

from failures.faults import Member, wait_until
from basics.util import give_to_pg_user

EVENTS = ("on_start", "on_stop", "on_restart", "on_reload", "on_role_change")


class CallbackMember(Member):
    def __init__(self, cluster, name, **kw):
        super().__init__(cluster, name, **kw)
        self.said = os.path.join(cluster.base, name + ".callbacks")
        script = os.path.join(cluster.base, name + ".callback")
        with open(script, "w") as f:
            f.write('#!/bin/sh\n[ ! -e %s.slow ] || sleep 0.3\nenv >%s.$1; echo "$@" >> %s\n' % (self.said, self.said, self.said))
        os.chmod(script, 0o755)
        give_to_pg_user(script)
        with open(self.yml) as f:
            text = f.read()
        calls = "".join("    %s: %s\n" % (e, script) for e in EVENTS)
        with open(self.yml, "w") as f:
            f.write(text.replace("  parameters:\n", "  parameters_primary: {work_mem: 5MB}\n  callbacks:\n" + calls + "  parameters:\n", 1))

    def called(self):
        try:
            with open(self.said) as f:
                return f.read().splitlines()
        except FileNotFoundError:
            return []


class Called:
    """What was called on a member since, without on_reload, which any change of the configuration brings."""

    def __init__(self, m):
        self.m, self.since = m, len(m.called())

    def rows(self):
        return [x for x in self.m.called()[self.since:] if not x.startswith("on_reload")]

    def are(self, *expected):
        want = [x + " it" for x in expected]
        wait_until(lambda: len(self.rows()) >= len(want), 15, lambda: "callbacks of %s: %s, so far %s" % (self.m.name, want, self.rows()))
        assert self.rows() == want
        self.since = len(self.m.called())
