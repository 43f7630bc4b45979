"""docs/by-hand/first-cluster.md is true: its commands run in one shell, and print what the page shows."""
import contextlib
import os
import random
import re
import signal
import socket
import subprocess

from basics.util import ROOT, as_pg_user, descendants, give_to_pg_user, pg_bin, processes_with, program, wait_until

# The page's ports are these three digits and the member's number. The embedded etcd also uses its port plus 100.
PORTS = ("222", "544", "801")
# A reader repeats these commands until the cluster has caught up. They change nothing.
REPEATED = re.compile(r"pgregentctl -c \S+ (list|why)$|psql \S+ -Atc 'SELECT [^']*'$")


def private_ports():
    """Prefixes as long as the page's, so that its tables keep their widths. They are below the range of free_port()."""
    while True:
        first = random.randrange(600, 975)
        try:
            for prefix in (first, first + 1, first + 2, first + 10):
                for member in (1, 2, 3):
                    with socket.socket() as s:
                        s.bind(("127.0.0.1", prefix * 10 + member))
        except OSError:
            continue
        return {old: str(first + i) for i, old in enumerate(PORTS)}


def steps_of(page):
    """[command, output] for each `$ ` of the indented blocks. A command with a here-document lasts to the end of its block."""
    steps = []
    for block in re.findall(r"(?m)(?:^    .*\n)+", page):
        assert block.startswith("    $ "), "this block would not be run:\n" + block
        for line in (line[4:] for line in block.splitlines()):
            if line.startswith("$ "):
                steps.append([line[2:], ""])
            elif "<<END" in steps[-1][0]:
                steps[-1][0] += "\n" + line
            else:
                steps[-1][1] += line + "\n"
    return steps


def comparable(text):
    """Without what differs from run to run: LSNs, the system identifier, times, and the widths of columns."""
    text = re.sub(r"\b[0-9A-F]+/[0-9A-F]{6,8}\b", "LSN", text)
    text = re.sub(r"\(\d{15,}\)", "(ID)", text)
    text = re.sub(r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d+", "TIME", text)
    text = re.sub(r"(?m)(?<=\(ID\)) ?[-+]+$", "", text)
    return re.sub(r"([ -])\1+", r"\1", text)


def shows(shown, printed):
    """A line `...` of the page stands for any lines."""
    return re.fullmatch("(?s:.*)".join(map(re.escape, comparable(shown).split("...\n"))), comparable(printed)) is not None


class Shell:
    """One bash for all commands, so that the directory, variables and background jobs carry over."""

    def __init__(self, work):
        self.out, self.status = work + "/output", work + "/status"
        os.mkdir(work + "/run")
        give_to_pg_user(work + "/run")
        path = ":".join([os.path.dirname(program("pgregent")), os.path.dirname(pg_bin("psql")), os.environ["PATH"]])
        env = dict(os.environ, HOME=work, PATH=path, RUNTIME_DIRECTORY=work + "/run")
        with open(work + "/shell.log", "w") as log:
            self.proc = subprocess.Popen(["bash"], stdin=subprocess.PIPE, stdout=log, stderr=log, text=True, env=env, cwd=work, **as_pg_user())

    def run(self, command):
        """Returns the exit status, and keeps the output in self.printed."""
        self.proc.stdin.write("{ %s\n} </dev/null >%s 2>&1; echo $? >%s.new; mv %s.new %s\n" % (command, self.out, *[self.status] * 3))
        self.proc.stdin.flush()
        wait_until(lambda: os.path.exists(self.status), 120, command)
        with open(self.status) as status, open(self.out) as out:
            # Bash reports a background job that was killed whenever it notices.
            code, self.printed = int(status.read()), re.sub(r"(?m)^bash: line \d+: +\d+ Killed .*\n", "", out.read())
        os.remove(self.status)
        return code


def test_first_cluster(work):
    with open(ROOT + "/docs/by-hand/first-cluster.md") as f:
        page = f.read()
    ports = private_ports()
    page = re.sub(r"(?<=127\.0\.0\.1:)\d{3}", lambda m: ports[m.group()], page)
    page = page.replace("/usr/lib/postgresql/15/bin", os.path.dirname(pg_bin("postgres")))
    steps = steps_of(page)
    assert sum(shown.count("| Leader ") for _, shown in steps) >= 3, "the page shows the start, a switchover and a failover"
    for name in ("node1.log", "node2.log", "node3.log"):  # The fixture prints these logs after a failure.
        os.symlink("first-cluster/" + name, os.path.join(work, name))
    shell = Shell(work)
    try:
        for command, shown in steps:
            def as_shown():
                return shell.run(command) == 0 and shows(shown, shell.printed)

            def difference():
                return f"$ {command}\nprinted:\n{shell.printed}\nthe page shows:\n{shown}"
            if REPEATED.match(command):
                wait_until(as_shown, 120, difference, every=1)
            else:
                assert as_shown(), difference()
        with open(work + "/node2.log") as f:
            assert re.search("deadman: fence: .* killed=", f.read()), "the dead-man has fenced the former leader"
        wait_until(lambda: not processes_with(work + "/"), 30, "the last command leaves no process")
    finally:
        for pid in descendants(shell.proc.pid) | {shell.proc.pid} | set(processes_with(work + "/")):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        shell.proc.communicate()
