"""A cluster of pgregent init, and the world around it: another PostgreSQL, and an application that keeps writing to both."""
import contextlib
import json
import os
import signal
import subprocess
import threading
from collections.abc import Iterator

import psycopg2
import yaml

from basics.util import ROOT, Process, as_pg_user, give_to_pg_user, wait_until
from features.backup_rig import fetched
from features.pg_upgrade_rig import programs_of
from namespaces.machines import CONFIG, Machine, machines_on_bridge, token_in

BOUND = 240
OUTSIDE = "10.78.0.254"
UPGRADES = {15: 17, 18: 19}
# Debian has no pg_cron for 19.
WITH_CRON = (15, 17, 18)
PATIENT = "sslmode=disable connect_timeout=3 tcp_user_timeout=10000 keepalives_idle=3 keepalives_interval=2"
OUTSIDE_SETTINGS = {"listen_addresses": OUTSIDE, "unix_socket_directories": "", "wal_level": "logical", "fsync": "off", "shared_buffers": "16MB",
                    "autovacuum": "off", "log_connections": "on", "log_replication_commands": "on", "log_line_prefix": "%m [%p] %h %u ",
                    "max_logical_replication_workers": 8, "max_worker_processes": 12, "wal_retrieve_retry_interval": "2s",
                    "wal_receiver_timeout": "20s", "wal_sender_timeout": "20s"}
WRITE_EVERY = 0.1
LOGIN_TRIES = 3
# What a client reads if the server shuts down during the login. It depends on how far the login has come.
LOGIN_CUT_SHORT = ("server closed the connection unexpectedly", "terminating connection due to administrator command")
TRUST_OUTSIDE = f"hostnossl all,replication postgres {OUTSIDE}/32 trust"
# An adopted server's machine has this address too, and its clients use it even before pgregent move switches to it.
NEXT_ADDRESS = "10.78.0.11"


def log_in(conninfo: str) -> psycopg2.extensions.connection:
    """A standby restarts to copy a logical slot, and libpq tries no further host after one has closed the connection."""
    has_several_hosts = "," in psycopg2.extensions.parse_dsn(conninfo).get("host", "")
    for tries_left in reversed(range(LOGIN_TRIES if has_several_hosts else 1)):
        try:
            return psycopg2.connect(conninfo, options=f"-c statement_timeout={BOUND}s")
        except psycopg2.OperationalError as e:
            if tries_left == 0 or not any(text in str(e) for text in LOGIN_CUT_SHORT):
                raise


def query(conninfo: str, *statements: str) -> list[tuple]:
    """The rows of the last statement."""
    with contextlib.closing(log_in(conninfo)) as conn:
        conn.autocommit = True
        cursor = conn.cursor()
        for statement in statements:
            cursor.execute(statement)
        return cursor.fetchall() if cursor.description else []


class Journal:
    """A file that others append to."""

    def __init__(self, path: str) -> None:
        self.path = path
        open(path, "a").close()
        give_to_pg_user(path)

    def end(self) -> int:
        return os.path.getsize(self.path)

    def lines_after(self, offset: int) -> list[str]:
        with open(self.path, errors="replace") as f:
            f.seek(offset)
            return f.read().split("\n")[:-1]


class Writer(threading.Thread):
    """Commits the numbers 1, 2, 3 and so on, and records for each acknowledged one what the statement has returned."""

    def __init__(self, conninfo: str, statement: str) -> None:
        super().__init__(daemon=True)
        self.conninfo, self.statement = conninfo, statement
        self.acknowledged: dict[int, int] = {}
        self.tried, self.ending = 0, threading.Event()

    def run(self) -> None:
        while not self.ending.wait(5 * WRITE_EVERY):
            with contextlib.suppress(psycopg2.Error), contextlib.closing(psycopg2.connect(self.conninfo)) as conn:
                conn.autocommit = True
                cursor = conn.cursor()
                while not self.ending.wait(WRITE_EVERY):
                    self.tried += 1
                    cursor.execute(self.statement, (self.tried,))
                    self.acknowledged[self.tried] = cursor.fetchone()[0]

    def commit_more(self, count: int = 1) -> int:
        """Returns a number whose transaction began after this call."""
        before = self.tried

        def later() -> list[int]:
            return [n for n in list(self.acknowledged) if n > before]
        wait_until(lambda: len(later()) >= count, BOUND, "the application commits", every=0.1)
        return later()[-1]


class Outside:
    """Publisher, subscriber and foreign server in one. Its log has every connection and replication command."""

    def __init__(self, work: str) -> None:
        programs, data = programs_of(18), work + "/outside"
        subprocess.run([programs + "/initdb", "-D", data, "-N", "-A", "trust", "--locale=C", "-E", "UTF8"], check=True, capture_output=True,
                       timeout=BOUND, cwd=work, **as_pg_user())
        with open(data + "/pg_hba.conf", "a") as f:
            f.write("host all all 10.78.0.0/24 trust\n")
        self.log = Journal(work + "/outside.txt")
        options = [f"--{name}={value}" for name, value in OUTSIDE_SETTINGS.items()]
        self.server = Process([programs + "/postgres", "-D", data, *options], self.log.path, cwd=work, **as_pg_user())
        wait_until(lambda: "ready to accept" in self.server.text(), BOUND, self.server.text, every=0.1)

    @staticmethod
    def conninfo(database: str = "postgres", user: str = "postgres") -> str:
        return f"host={OUTSIDE} dbname={database} user={user}"

    def sql(self, *statements: str, database: str = "postgres") -> list[tuple]:
        return query(self.conninfo(database), *statements)

    def stop(self) -> None:
        self.server.signal(signal.SIGQUIT)
        self.server.wait(BOUND)


class Site:
    """`members` are the machines of the cluster and of its second site, and `spare` is one for another cluster."""

    def __init__(self, work: str, major: int, machines: list[Machine], spare: Machine | None, cleanup: contextlib.ExitStack) -> None:
        self.work, self.major, self.members, self.spare, self.cleanup = work, major, machines, spare, cleanup
        self.calls = Journal(work + "/calls.txt")
        self.repository = work + "/repository"
        self.programs = ("--bin-dir", programs_of(major))
        self.stopped: list[Machine] = []
        self.noted: list[str] | None = None
        self.conninfo = f"host={','.join(m.address for m in machines)} user=postgres target_session_attrs=primary {PATIENT}"
        self.outside = Outside(work)
        cleanup.callback(self.outside.stop)
        os.mkdir(self.repository)
        give_to_pg_user(self.repository)
        for m in machines + [spare] * bool(spare):
            m.env["PATH"] = os.path.dirname(fetched("pgbackrest-newest", "usr/bin/pgbackrest")) + ":" + m.env["PATH"]
            os.symlink(self.calls.path, m.disk + "/var/lib/postgresql/calls")
            self.install_extensions(m)

    def install_extensions(self, m: Machine) -> None:
        """Only this machine sees them, until it is switched off."""
        def add(directory: str, to: str) -> None:
            m.ok("mount", "-t", "overlay", "-o", f"lowerdir={directory}:{to}", "overlay", to)
        for major in (self.major, UPGRADES[self.major]):
            top = programs_of(major).removesuffix(f"/usr/lib/postgresql/{major}/bin")
            lib, share = f"/usr/lib/postgresql/{major}/lib", f"/usr/share/postgresql/{major}/extension"
            own = f"{ROOT}/build/module/{major}/grid"
            assert os.path.exists(own + "/reporting_worker.so"), "make grid-extensions builds it"
            if top and major in WITH_CRON:
                cron = fetched(f"cron{major}", "")
                add(cron + share, top + share)
                own += ":" + cron + lib
            add(own, top + lib)

    def parameters(self, with_cron: bool) -> dict[str, object]:
        """What the rows need."""
        return {"max_prepared_transactions": 5, "max_worker_processes": 16, "hot_standby_feedback": "on", "wal_retrieve_retry_interval": "2s",
                "shared_preload_libraries": "pg_stat_statements,reporting_worker" + ",pg_cron" * with_cron,
                **({"sync_replication_slots": "on"} if self.major >= 17 else {})}

    def create(self, nodes: int, with_cron: bool, *options: str) -> None:
        """The settings are in the file from the start, which saves a restart of each node."""
        first, self.nodes = self.members[0], nodes
        first.ok("pgregent", "init", "--no-start", *self.programs, *options)
        config = yaml.safe_load(first.read(CONFIG))
        self.data_directory = config["postgresql"]["data_dir"]
        dcs = config["bootstrap"]["dcs"]
        dcs.update(ttl=20, loop_wait=2, retry_timeout=8, manage_synchronized_standby_slots=self.major >= 17)
        dcs["postgresql"]["pg_hba"].append(TRUST_OUTSIDE)
        dcs["postgresql"]["parameters"].update(self.parameters(with_cron))
        first.write(CONFIG, yaml.safe_dump(config))
        first.start("pgregent", CONFIG)
        self.wait_streaming(0)
        if nodes > 1:
            token = self.token()
            for m in self.members[1:nodes]:
                m.start("pgregent", "join", token, *self.programs)
                self.wait_streaming(m.number - 1)
        self.start_application()

    def create_without_agent(self) -> None:
        """A server for init --adopt. Until then, configure() only notes its settings."""
        first, self.nodes, self.noted = self.members[0], 1, []
        first.ok("ip", "address", "add", NEXT_ADDRESS + "/24", "dev", "eth0")
        self.conninfo = self.conninfo.replace(first.address, NEXT_ADDRESS)
        self.data_directory = data = "/var/lib/postgresql/old"
        first.as_postgres(programs_of(self.major) + "/initdb", "-D", data, "-N", "--locale=C", "-E", "UTF8")
        settings = {**self.parameters(True), "listen_addresses": "*", "wal_level": "logical", "shared_buffers": "32MB"}
        first.write(data + "/postgresql.conf", "".join(f"{name} = '{value}'\n" for name, value in settings.items()))
        first.write(data + "/pg_hba.conf", f"local all all peer\nhost all postgres 127.0.0.1/32 trust\n{TRUST_OUTSIDE}\n")
        first.as_postgres(programs_of(self.major) + "/pg_ctl", "start", "-D", data, "-l", data + ".log", "-t", BOUND)
        self.start_application()

    def configure(self, setting: str) -> None:
        if self.noted is None:
            self.succeed(self.leader(), "pgregentctl", "edit-config", "--force", "--quiet", "--set", setting)
        else:
            self.noted.append(setting)

    def apply_noted_settings(self) -> None:
        noted, self.noted = self.noted, None
        for setting in noted:
            self.configure(setting)

    def start_application(self) -> None:
        self.sql("CREATE SEQUENCE tickets", "CREATE TABLE journal (n int, ticket bigint)", "CREATE PUBLICATION journal FOR TABLE journal")
        self.application = self.start_writer(self.conninfo, "INSERT INTO journal VALUES (%s, nextval('tickets')) RETURNING ticket")

    def start_writer(self, conninfo: str, statement: str) -> Writer:
        writer = Writer(conninfo, statement)
        writer.start()
        self.cleanup.callback(writer.ending.set)
        return writer

    def token(self) -> str:
        return token_in(self.succeed(self.members[0], "pgregent", "token"))

    def boot(self, m: Machine) -> None:
        m.power_on()
        self.install_extensions(m)
        m.start("pgregent", CONFIG)

    def sql(self, *statements: str) -> list[tuple]:
        """On the primary, which PostgreSQL's client finds by itself."""
        return query(self.conninfo, *statements)

    @staticmethod
    def sql_on(m: Machine, *statements: str) -> list[tuple]:
        return query(f"host={m.address} user=postgres {PATIENT}", *statements)

    def wait_for(self, statement: str, on: Machine | None = None) -> object:
        """The first value of the query, once it is true."""
        def value() -> object:
            with contextlib.suppress(psycopg2.OperationalError):
                return (self.sql_on(on, statement) if on else self.sql(statement))[0][0]
        return wait_until(value, BOUND, statement, every=0.3)

    def leader(self) -> Machine:
        address = self.wait_for("SELECT host(inet_server_addr())")
        return self.members[0] if address == NEXT_ADDRESS else next(m for m in self.members if m.address == address)

    def wait_streaming(self, count: int) -> None:
        self.wait_for(f"SELECT count(*) = {count} FROM pg_stat_replication WHERE state = 'streaming' AND client_addr <> '{OUTSIDE}'")

    def wait_for_slot_copies(self) -> None:
        """Each standby of the leader's own site has the slots that are meant to survive a change of leader."""
        wanted = "slot_name IN ('permanent_one', 'synchronized_one', 'wal_archive') AND NOT temporary"
        # A standby restarts to copy a logical slot, and libpq tries no further host after one has closed the connection. As text, 0 is true too.
        count = self.wait_for(f"SELECT count(*)::text FROM pg_replication_slots WHERE {wanted}")
        for m in self.members[:self.nodes] if self.nodes > 1 else []:
            if m.unshare and m not in self.stopped:
                self.wait_for(f"SELECT count(*) = {count} FROM pg_replication_slots WHERE {wanted} AND restart_lsn IS NOT NULL", on=m)

    @staticmethod
    def run(m: Machine, *argv: str) -> subprocess.CompletedProcess:
        done = subprocess.run(m.inside(argv), env=m.env, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                              timeout=3 * BOUND)
        if argv[1] != "status":
            print(f"{m.name}# {' '.join(argv)}\n{done.stdout}", flush=True)
        return done

    def succeed(self, m: Machine, *argv: str) -> str:
        """A command is refused for a moment while the agent is busy, for example with the first backup."""
        tries = []
        wait_until(lambda: tries.append(self.run(m, *argv)) or tries[-1].returncode == 0, BOUND, lambda: tries[-1].stdout, every=2)
        return tries[-1].stdout

    def conditions(self, m: Machine) -> list[dict]:
        """What status shows on that machine."""
        with contextlib.suppress(ValueError, KeyError):
            return json.loads(self.run(m, "pgregentctl", "status", "--format", "json").stdout)["conditions"]
        return []


@contextlib.contextmanager
def site_of(work: str, major: int, members: int, spare: bool = False) -> Iterator[Site]:
    with machines_on_bridge(work, members + spare) as machines, contextlib.ExitStack() as cleanup:
        yield Site(work, major, machines[:members], machines[-1] if spare else None, cleanup)
