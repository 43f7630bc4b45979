"""The steps in which a person or another program does something to a member behind the agent's back. No commit may be lost."""
import contextlib
import os
import random
import signal
import time
from collections.abc import Callable

from life import commands
from life.cluster_site import Site
from life.commands import ask
from life.hosts import Host
from life.judge import Judge
from life.ledger import Violation
from basics.util import descendants
from features.pg_upgrade_rig import programs_of

WEIGHTS = {"replica_promoted_by_hand": 2, "slow_login": 1.5, "data_directory_given_to_root": 1.5, "shared_memory_emptied": 1.5,
           "replica_wal_deleted": 1.5, "server_stopped_by_hand": 1, "pooler_killed": 1}


class Mistakes:
    site: Site
    rng: random.Random
    judge: Judge
    note: Callable[[str], None]

    def some_member(self, may_lead: bool) -> tuple[Host, str] | None:
        """With its data directory. With another fault at the same time, the cluster would not have to keep every commit."""
        site = self.site
        if not site.undisturbed() or not site.standbys():
            return None
        host = site.leader if may_lead and self.rng.random() < 0.6 else self.rng.choice(site.standbys())
        return (host, directory) if (directory := ask(host, "SHOW data_directory")) else None

    def pg_ctl(self, host: Host, directory: str, words: str) -> None:
        """Its exit status depends on how soon the agent reacts."""
        host.shell_as_postgres(f"{programs_of(self.site.major)}/pg_ctl {words} -t 10 -D {directory} || true")

    def restart_standbys(self) -> None:
        """Some damage shows only at the next start."""
        for host in self.site.standbys():
            host.type("pgregentctl", "restart", self.site.name, host.name, "--force")
        self.judge.settle()

    def replica_promoted_by_hand(self) -> bool:
        if not (member := self.some_member(may_lead=False)):
            return False
        self.pg_ctl(*member, "promote")
        self.judge.settle()
        self.restart_standbys()
        return True

    def server_stopped_by_hand(self) -> bool:
        if not (member := self.some_member(may_lead=True)):
            return False
        self.pg_ctl(*member, "stop -m " + self.rng.choice(["fast", "immediate"]))
        self.judge.settle()
        return True

    def replica_wal_deleted(self) -> bool:
        if not (member := self.some_member(may_lead=False)):
            return False
        host, directory = member
        host.shell_as_postgres(f"rm -f {directory}/pg_wal/0000*")
        self.judge.settle()
        self.restart_standbys()
        return True

    def data_directory_given_to_root(self) -> bool:
        if not (member := self.some_member(may_lead=True)):
            return False
        host, directory = member
        # A running server removes files while chown reads the directory.
        host.shell(f"chown -R root {directory} || true")
        time.sleep(self.rng.choice([2, self.site.ttl + 3]))
        host.shell(f"chown -R postgres {directory} || chown -R postgres {directory}; sync -f {directory}")
        self.judge.settle()
        return True

    def shared_memory_emptied(self) -> bool:
        """As systemd-logind does with RemoveIPC when the user postgres logs out."""
        if not (member := self.some_member(may_lead=True)):
            return False
        member[0].empty_shared_memory()
        self.judge.settle()
        return True

    def pooler_killed(self) -> bool:
        host = self.site.any_node()
        self.note(f"SIGKILL for each PgBouncer of {host.name}")
        for pid in descendants(host.init):
            with contextlib.suppress(OSError), open(f"/proc/{pid}/comm") as f:
                if f.read() == "pgbouncer\n":
                    os.kill(pid, signal.SIGKILL)
        self.judge.settle()
        return True

    def slow_login(self) -> bool:
        """A replica on which each login takes a second misses a switchover, if a third member can take over. It has to keep its data."""
        site = self.site
        if site.upgrade_open or not (member := self.some_member(may_lead=False)):
            return False
        host = member[0]

        def alter_system(words: str) -> None:
            host.shell_as_postgres(f"psql -Xq -h /run/postgresql -c 'ALTER SYSTEM {words}' -c 'SELECT pg_reload_conf()' >/dev/null")

        def clones() -> int:
            return host.logged().count("creating replica method=")
        before, others = clones(), [h for h in site.standbys() if h is not host]
        alter_system("SET pre_auth_delay = 1")
        if site.leader.type("pgregentctl", "stop", site.name, host.name, "--force", "--timeout", 120).ok:
            if others:
                switchover = site.leader.type("pgregentctl", "switchover", "--candidate", self.rng.choice(others).name, "--force")
                site.counts["switchover", "done" if commands.says_success(switchover) else "refused"] += 1
            site.leader.must("pgregentctl", "start", site.name, host.name, "--timeout", 120)
        self.judge.settle()
        if clones() != before:
            raise Violation(f"{host.name} was cloned again, although only its logins were slow")
        alter_system("RESET pre_auth_delay")
        return True
