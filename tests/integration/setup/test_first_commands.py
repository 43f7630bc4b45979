"""The first things that a user types: a mistyped command, pgregent init on a terminal, and a script that repeats pgregent set."""
import contextlib
import json
import os
import pty
import re
import subprocess
import threading

import pytest

from basics.run_pgregent import run
from basics.util import program, wait_until
from features.one_address import install_authorities
from members.program_help import commands_of
from namespaces.machines import CONFIG, STATE, machines_on_bridge, token_in, wait_cluster


def test_a_mistyped_command_gets_a_suggestion_and_starts_no_agent():
    whole = {"PATRONI_SCOPE": "it", "PATRONI_NAME": "n0"}
    rows = [(["inti", "--pooler"], "'pgregent init'"), (["uninstall"], "'pgregent leave'"), (["help"], "'pgregent --help'"),
            (["--user", "postgres", "init"], "a command must be the first argument"), (["pgr1secret"], "neither a command nor a file")]
    rows += [([word], f"'pgregentctl {word}'") for word in commands_of("pgregentctl") if word != "version"]
    for words, said in rows:
        code, _, err = run(*words, env=whole)
        assert code == 2 and said in err and "secret" not in err and len(err.splitlines()) == 1, (words, err)
    rows = [("stauts", "pgregentctl status"), ("switch", "pgregentctl switchover"), ("edit_config", "pgregentctl edit-config")]
    for word, meant in rows + [(word, "pgregent " + word) for word in commands_of("pgregent")]:
        done = subprocess.run([program("pgregentctl"), word], capture_output=True, text=True, timeout=60)
        assert done.returncode == 2 and f"Did you mean '{meant}'?" in done.stderr, done.stderr


class Terminal:
    def __init__(self, m, *argv):
        self.master, slave = pty.openpty()
        self.shown = ""
        self.process = subprocess.Popen(m.inside(argv), env=m.env, stdin=slave, stdout=slave, stderr=slave)
        m.children.append(self.process)
        os.close(slave)
        self.reader = threading.Thread(target=self.read, daemon=True)
        self.reader.start()

    def read(self):
        """Ends when no process has the terminal open any more."""
        with contextlib.suppress(OSError), open(self.master, "rb", buffering=0) as terminal:
            while part := terminal.read(65536):
                self.shown += part.decode(errors="replace")


@pytest.mark.root
def test_init_on_a_terminal_and_a_repeated_set(work):
    with machines_on_bridge(work, 1) as (m,):
        install_authorities(m)
        terminal = Terminal(m, "pgregent", "init", "--pooler")
        wait_cluster([m], bound=180)
        m.ok("pgregentctl", "edit-config", "--force", "-s", "ttl=60", "-s", "retry_timeout=20")
        wait_until(lambda: "write port leads to node1" in m.read(STATE + "/agent.log"), 90, "the pooler serves")
        assert token_in(terminal.shown) and len(terminal.shown.split("pgregent join")[1].splitlines()) < 20, terminal.shown
        log = m.read(STATE + "/agent.log")
        assert "ready to accept connections" in log
        assert not re.findall(r'.*(?:not healthy enough|does not exist|wait for a server|"trust").*', log)

        assert m.ok("pgregent", "set", "--hostname", "a.example.org").splitlines()[-1].startswith("Changed.")
        assert m.ok("pgregent", "set", "--hostname", "a.example.org").splitlines()[-1].startswith("Not changed.")
        for changed in (True, False):
            said = json.loads(m.ok("pgregent", "set", "--hostname", "b.example.org", "--format", "json"))
            assert said["changed"] is changed and "b.example.org" in str(said["settings"]) and said["next_steps"] == []
        made = json.loads(m.ok("pgregent", "token", "-f", "json"))
        assert token_in(made["command"]) == made["token"]
        assert [t["expired"] for t in json.loads(m.ok("pgregent", "token", "list", "-f", "json"))] == [False, False]
        assert json.loads(m.ok("pgregent", "nodes", "-f", "json"))["nodes"] == [
            {"name": "node1", "address": "10.78.0.1:2222", "kind": "data", "vote": True, "etcd": "runs"}]
        lossy = m.odd("nodes", "-f", "json", unanswered=1)
        assert lossy.returncode == 0 and json.loads(lossy.stdout)["nodes"][0]["vote"] is True, lossy

        supervisor = re.search(r"supervisor of main.node1 pid=(\d+)", log).group(1)
        m.write(CONFIG, "scope: [")
        m.ok("sh", "-c", "kill -HUP " + supervisor)
        wait_until(lambda: " ERROR: " in terminal.shown, 60, lambda: "the agent's error on the terminal: " + m.read(STATE + "/agent.log")[-1000:])
        m.ok("sh", "-c", "kill -INT " + supervisor)
        terminal.reader.join(120)
        assert terminal.process.wait(60) == 0 and not terminal.reader.is_alive()
        assert "supervisor exiting" in m.read(STATE + "/agent.log")
