"""The machines that the guide assumes, and the real equivalent of each step that cannot be taken here as it is written."""
import contextlib
import glob
import http.server
import json
import os
import pathlib
import re
import shutil
import ssl
import threading
from collections.abc import Iterator

from basics.pki import openssl
from basics.util import BUILD, ROOT, give_to_pg_user, program, wait_until
from features.backup_rig import fetched
from guide_old_server import OldServer, sql
from namespaces.booted import NETWORK, OWN_ADDRESS, BootedMachine, booted_machines
from namespaces.debian import start_main_cluster
from namespaces.own_network import ip

MACHINES = {"node1": 11, "node2": 12, "node3": 13, "app": 50, "other": 60}
CHAT = "chat.example.org"
ALIASES = {"db.example.org": NETWORK + ".10", "old.example.org": f"{NETWORK}.{MACHINES['other']}", CHAT: OWN_ADDRESS}
POSTGRESQL = "/usr/lib/postgresql/15"
# Debian starts these with their packages.
SERVICES = {"etcd-server": "etcd", "haproxy": "haproxy", "pgbouncer": "pgbouncer", "prometheus": "prometheus"}
WRITER = r"""echo 'SELECT txid_current() \watch 0.5' | psql "$DATABASE_URL" -At -v ON_ERROR_STOP=1 >>writer.log 2>&1"""
# Each transaction has a new connection, with the strings that were deployed last.
CONNECTING_WRITER = """while . ./deployed.sh && psql "$DATABASE_URL" -Atc 'SELECT txid_current()' >>writer.log 2>&1; do sleep 0.2; done"""
FORGOTTEN = """(echo "BEGIN; UPDATE orders SET item = item WHERE id = 1;"; sleep infinity) | psql "$DATABASE_URL" """
BLOCKED = """psql "$DATABASE_URL" -c "UPDATE orders SET item = 'tea' WHERE id = 1" """


class Chat(http.server.BaseHTTPRequestHandler):
    """An incoming webhook, which shows the field `text` without its marks for code, as Slack and Mattermost do."""

    def do_POST(self) -> None:
        text = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["text"]
        self.server.messages.append(text.replace("\n```", "").replace("`", ""))
        self.send_response(200)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_: object) -> None:
        pass


@contextlib.contextmanager
def chat_server(work: str, machines: list[BootedMachine]) -> Iterator[list[str]]:
    key, certificate = work + "/chat.key", work + "/chat.crt"
    openssl("req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "2", "-subj", "/CN=" + CHAT,
            "-addext", "subjectAltName=DNS:" + CHAT, "-keyout", key, "-out", certificate)
    for machine in machines:
        machine.write("/etc/ssl/certs/ca-certificates.crt", pathlib.Path(certificate).read_text())
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    with http.server.ThreadingHTTPServer((OWN_ADDRESS, 443), Chat, bind_and_activate=False) as server:
        # HTTPServer's own bind would look up a name for the address.
        server.socket.bind(server.server_address)
        server.server_activate()
        server.socket, server.messages = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False), []
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server.messages
        finally:
            server.shutdown()


class Site:
    """With `outdated`, the package postgresql is an old minor version at first, so that there is something to update."""

    def __init__(self, machines: dict[str, BootedMachine], messages: list[str], outdated: bool, work: str):
        self.machines, self.messages, self.outdated = machines, messages, outdated
        self.nodes = [machine for name, machine in machines.items() if name.startswith("node")]
        # Each command has a shell of its own, which repeats the earlier commands `export` of its machine.
        self.exports = {name: "" for name in machines}
        self.old = OldServer(machines["other"], machines["app"], self.nodes, work)

    def equivalent(self, machine: BootedMachine, command: str) -> str:
        """Returns the command that is typed instead, or nothing if the equivalent is done."""
        words = command.split()
        if words[:2] == ["apt-get", "install"]:
            for package in words[2:]:
                self.install(machine, package)
        elif command == "apt-get upgrade":
            # Only PostgreSQL has a newer version: that of this machine.
            shutil.copytree(POSTGRESQL, machine.vacated(POSTGRESQL), symlinks=True, ignore=shutil.ignore_patterns("bitcode"))
        elif command == "reboot":
            # systemd shuts the machine down, but no firmware starts it again.
            machine.ok("systemctl", "--no-block", "start", "reboot.target")
            machine.boot_after_shutdown()
        elif found := re.fullmatch(r"scp '?(\w+):([^ ']+)'? (\S+)", command):
            # The machines run no SSH server.
            source = self.machines[found[1]]
            for name in source.ok("sh", "-c", "ls -d " + found[2]).split():
                machine.write(os.path.join("/root", found[3], os.path.basename(name)), source.ok("cat", name))
        elif words[:2] in (["pgregent", "init"], ["pgregent", "join"]):
            # The nodes share this machine's memory.
            return command + " --memory 1GB"
        elif "pg_activity" in words:
            # The other commands have a terminal that cannot move its cursor.
            return "TERM=xterm " + command
        else:
            assert words[0] not in ("apt", "apt-get", "scp", "ssh"), f"there is no equivalent of {command}"
            return command
        return ""

    def install(self, machine: BootedMachine, package: str) -> None:
        """The machines reach no mirror. They have this machine's packages, the programs that are tested, and what make has unpacked."""
        if package == "postgresql" and machine is self.nodes[0]:
            # To save time, the other nodes do not get Debian's own cluster. The pages omit what join prints about it.
            start_main_cluster(machine)
        if package == "./pgregent_*.deb":
            for name in ("pgregent", "pgregentctl"):
                shutil.copy(program(name), machine.vacated("/usr/bin/" + name))
            for path in glob.glob(BUILD + "/pgregent-*"):
                shutil.copy(path, machine.vacated("/usr/lib/pgregent/" + os.path.basename(path)))
            for name in ("pgregent.service", "pgregent-journal.socket", "pgregent-journal@.service"):
                unit = pathlib.Path(ROOT, "conf/packaging", name).read_text()
                machine.write("/usr/lib/systemd/system/" + name, unit.replace("/usr/local/bin", "/usr/bin"))
            machine.ok("systemctl", "daemon-reload")
        elif package == "postgresql-17":
            machine.link("/usr/lib/postgresql/17", os.path.realpath(fetched("pg17", "usr/lib/postgresql/17")))
        elif package == "pgbackrest" and machine.path("/usr/lib/postgresql/17").is_symlink():
            # The repository that has PostgreSQL 17 also has a pgBackRest for it.
            machine.link("/usr/bin/pgbackrest", os.path.realpath(fetched("pgbackrest", "usr/bin/pgbackrest")))
        elif package == "postgresql" and self.outdated:
            machine.link(POSTGRESQL, os.path.realpath(fetched("pg15.8", "env")))
        else:
            status = machine.run("dpkg-query", "--show", "--showformat=${Status}", package).stdout
            assert status == "install ok installed", f"the guide needs the package {package}: add it to tests/deps-install.sh"
            if package in SERVICES:
                machine.ok("systemctl", "enable", "--now", SERVICES[package])

    def outside(self, what: str) -> list[str]:
        """Makes happen what a note `meanwhile` says, or returns what a note `seen` names."""
        if what == "the chat":
            return "\n\n".join(self.messages).splitlines()
        happenings = {
            "the lease is lengthened": self.lengthen_lease,
            "node1 loses power": self.lose_first_node,
            "node1 gets power again": self.machines["node1"].power_on,
            "node1 and node2 are lost for good": self.lose_majority,
            "node1 and node2 are new machines": lambda: [node.replace() for node in self.nodes[:2]],
            "the application keeps writing": lambda: self.start_writer(WRITER),
            "the application keeps connecting": lambda: self.start_writer(CONNECTING_WRITER),
            "the application gets its new strings": self.deploy_again,
            "the earlier strings are refused": self.check_earlier_strings,
            "the application has got no error": self.stop_writer,
            "the chat is read": self.messages.clear,
            "a forgotten transaction blocks another": self.block,
            "the forgotten transaction ends": lambda: self.machines["app"].ok("systemctl", "stop", "forgotten"),
            "status is OK again": self.wait_ok,
            "the old server runs": self.old.start,
            "the old application keeps writing": self.old.start_writer,
            "the old application is stopped": self.old.stop_writer,
            "the copy will be held up halfway": self.old.hold_copy,
            "the leader is lost during the copy": self.old.lose_leader_during_copy,
            "the leader is lost while the subscription follows": self.old.lose_leader_while_following,
            "both servers have the same rows in wiki": lambda: self.old.compare("wiki", "wiki"),
            "both servers have the same rows in crm": lambda: self.old.compare("crm", "crm"),
            "the old server has got the rows of crm back": lambda: self.old.compare("crm", "crm_back"),
            "the move is over": self.old.finish,
        }
        assert what in happenings, f"there is no equivalent of '{what}'"
        happenings[what]()
        return []

    def lengthen_lease(self) -> None:
        """With the 8 s of init, other tests on the same processors can cause a failover. No output of the guide shows the value."""
        edit = ("pgregentctl", "edit-config", "--force", "-s", "ttl=30", "-s", "retry_timeout=10")
        wait_until(lambda: self.nodes[0].run(*edit).returncode == 0, 120, lambda: self.nodes[0].run(*edit).stderr, every=1)

    def wait_ok(self) -> None:
        status = ("pgregentctl", "status")
        wait_until(lambda: self.nodes[0].run(*status).returncode == 0, 120, lambda: self.nodes[0].run(*status).stdout, every=1)

    def start_on_app(self, unit: str, script: str) -> None:
        app = self.machines["app"]
        app.write(f"/root/{unit}.sh", self.exports["app"] + script)
        app.ok("systemd-run", "--unit=" + unit, "--working-directory=/root", "bash", unit + ".sh")

    def start_writer(self, script: str) -> None:
        """The script commits a few times a second, and exits at the first error."""
        self.machines["app"].write("/root/writer.log", "")
        self.machines["app"].write("/root/deployed.sh", self.exports["app"])
        self.start_on_app("writer", script)
        self.wait_commit()

    def deploy_again(self) -> None:
        app = self.machines["app"]
        app.write("/root/next.sh", self.exports["app"])
        app.ok("sh", "-ec", "cp deployed.sh earlier.sh; mv next.sh deployed.sh")
        # The first of these may have begun with the earlier strings.
        self.wait_commit()
        self.wait_commit()

    def check_earlier_strings(self) -> None:
        for name in ("DATABASE_URL", "DIRECT_URL"):
            done = self.machines["app"].run("bash", "-c", f'. ./earlier.sh; psql "${name}" -c "SELECT 1"')
            assert "authentication failed" in done.stderr, done

    def block(self) -> None:
        for unit, script, state in (("forgotten", FORGOTTEN, "state = 'idle in transaction' AND backend_xid IS NOT NULL"),
                                    ("blocked", BLOCKED, "wait_event_type = 'Lock'")):
            self.start_on_app(unit, script)
            query = "SELECT count(*) FROM pg_stat_activity WHERE usename = 'shop' AND " + state
            wait_until(lambda: sql(self.nodes[0], "postgres", query) == "1", 120, query, every=0.5)

    def wait_commit(self) -> None:
        app = self.machines["app"]
        before = len(app.path("/root/writer.log").read_text())

        def has_committed() -> bool:
            log = app.path("/root/writer.log").read_text()
            assert app.run("systemctl", "is-active", "writer").returncode == 0 and not log.strip("0123456789\n"), log[-1000:]
            return len(log) > before
        wait_until(has_committed, 120, "the application commits", every=0.5)

    def stop_writer(self) -> None:
        self.wait_commit()
        self.machines["app"].ok("systemctl", "stop", "writer")

    def lose_first_node(self) -> None:
        """The pages name node2 as the next leader, so node3 misses the last commit."""
        first = self.machines["node1"]
        first.ok("ip", "route", "add", "blackhole", self.machines["node3"].address)
        first.ok("runuser", "-u", "postgres", "--", "psql", "-h", "/run/postgresql", "-c", "SELECT pg_logical_emit_message(true, 'guide', '')")
        first.power_off()

    def lose_majority(self) -> None:
        """The page expects that node3 has all rows."""
        position = sql(self.nodes[0], "postgres", "SELECT pg_current_wal_lsn()")
        query = f"SELECT pg_last_wal_replay_lsn() >= '{position}'"
        wait_until(lambda: sql(self.nodes[2], "postgres", query) == "t", 120, query, every=0.5)
        # A power cut takes a moment here, in which the two remaining nodes must not reach each other.
        for node in self.nodes[:2]:
            ip("link", "set", "dev", node.name, "down")
        for node in self.nodes[:2]:
            node.power_off()


@contextlib.contextmanager
def site(work: str, outdated: bool) -> Iterator[Site]:
    os.mkdir(work + "/backups")
    give_to_pg_user(work + "/backups")
    # The unpacked programs have their own paths built in.
    unpacked = os.path.realpath(ROOT + "/build/debs")
    shared = {"/mnt/backups": work + "/backups", unpacked: unpacked}
    with booted_machines(work, MACHINES, shared, ALIASES) as machines, chat_server(work, list(machines.values())) as messages:
        yield Site(machines, messages, outdated, work)
