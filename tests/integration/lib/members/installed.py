"""A member whose programs are installed in a directory of its own, so that a test can replace them."""
import os
import shutil
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor

from members.cluster import Member
from basics.util import Process, as_pg_user, program, wait_until

HELPERS = ("pgregent", "pgregent-worker", "pgregent-files", "pgregent-api", "pgregent-deadman")


class Installed(Member):
    """Runs from a directory of its own, whose program can be replaced as a package does it."""
    programs = HELPERS

    def program(self, name):
        """What is installed first."""
        return program(name)

    def start(self):
        self.bin = self.dir + "/bin"
        os.mkdir(self.bin)
        for name in self.programs:
            shutil.copy(self.program(name), self.bin + "/" + name)
        self.start_installed()

    def start_installed(self):
        env = dict(os.environ, RUNTIME_DIRECTORY=self.run, HOME=self.dir, PATRONI_LOG_LEVEL="INFO")
        self.proc = Process([self.bin + "/pgregent", self.yml], self.log, env=env, **as_pg_user())

    def replace(self, source):
        shutil.copy(source, self.bin + "/new")
        os.rename(self.bin + "/new", self.bin + "/pgregent")

    def upgrade(self, *options):
        env = dict(os.environ, RUNTIME_DIRECTORY=self.run, HOME=self.dir)
        return subprocess.run([program("pgregentctl"), "-c", self.yml, "upgrade", *options], env=env, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, timeout=60, **as_pg_user())


def hold_a_callback(m):
    """Its on_reload runs until the function that is returned is called."""
    script, go = m.dir + "/held", m.dir + "/go"
    with open(script, "w") as f:
        f.write("#!/bin/sh\ntouch %s.runs\nuntil [ -e %s ]; do sleep 0.05; done\n" % (script, go))
        os.fchmod(f.fileno(), 0o755)
    with open(m.yml) as f:
        text = f.read()
    with open(m.yml, "w") as f:
        f.write(text.replace("  parameters:\n", "  callbacks: {on_reload: %s}\n  parameters:\n    work_mem: 5MB\n" % script, 1))
    m.proc.signal(signal.SIGHUP)
    wait_until(lambda: os.path.exists(script + ".runs"), 30, "the callback runs")
    return lambda: open(go, "w").close()


def upgrade_while(m, release, sign):
    """The job ends once the log has said `sign` one more time."""
    before = m.proc.text().count(sign)
    with ThreadPoolExecutor(1) as pool:
        upgrade = pool.submit(m.upgrade)
        wait_until(lambda: m.proc.text().count(sign) > before or upgrade.done(), 30, sign)
        release()
        return upgrade.result()
