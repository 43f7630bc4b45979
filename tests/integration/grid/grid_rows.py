"""The rows of the grid. Each sets its object up as a user would, and observes it through its peer and through PostgreSQL, never through pgregent."""
import contextlib
import dataclasses
import os
import re
import shutil
import signal

import psycopg2

from basics.util import Process, as_pg_user, give_to_pg_user, wait_until
from features.pg_upgrade_rig import programs_of
from grid_site import BOUND, OUTSIDE, UPGRADES, Journal, Site
from namespaces.machines import Machine


@dataclasses.dataclass(frozen=True)
class Seen:
    """goes on: it has worked since the operation, and nothing is missing. stopped: it fails, and has skipped nothing.
    waits: neither is known yet. damaged: something was skipped or falsified, and no later observation can make up for that."""
    state: str
    detail: str = ""


GOES_ON, STOPPED, WAITS, DAMAGED = "goes on", "stopped", "waits", "damaged"


def numbers(rows: list[tuple]) -> set[int]:
    return {row[0] for row in rows}


class Row:
    title = ""  # on the page
    name = ""  # a refusal and a condition have to contain this pattern
    since = 0  # the first major version that has such an object

    def __init__(self, site: Site) -> None:
        self.site = site

    def prepare(self) -> None:
        """Runs once, before the first set_up()."""

    def set_up(self) -> None:
        """Runs again after the object has stopped or was removed."""

    def remove(self) -> None:
        raise AssertionError(f"the test cannot remove a {self.title} after a refusal")

    def remember(self) -> object:
        """What go_back() needs once the data has returned to this moment."""

    def go_back(self, remembered: object) -> None:
        pass

    def begin(self) -> None:
        """The operation is about to start."""

    def end(self) -> None:
        """The operation has ended. Only what happens from now on shows that the object goes on, or has stopped."""

    def observe(self) -> Seen:
        raise NotImplementedError

    def observe_copy(self, m: Machine) -> Seen:
        """In a new cluster that was made from a backup, beside its original."""
        raise NotImplementedError

    def contacts(self, beside: bool) -> list[str]:
        """What servers other than the members have done outside since begin(). With `beside`, the members have not been restarted."""
        return []


class Subscription(Row):
    title, name = "subscription", "incoming"

    def prepare(self) -> None:
        self.site.outside.sql("CREATE ROLE subscriber LOGIN SUPERUSER", "CREATE TABLE feed (n int PRIMARY KEY)",
                              "CREATE PUBLICATION feed FOR TABLE feed")
        self.site.sql("CREATE TABLE feed (n int PRIMARY KEY)", "CREATE EXTENSION amcheck")
        self.publisher = self.site.start_writer(self.site.outside.conninfo(), "INSERT INTO feed VALUES (%s) RETURNING n")

    def remove(self) -> None:
        if self.site.sql("SELECT 1 FROM pg_subscription"):
            self.site.sql("ALTER SUBSCRIPTION incoming DISABLE", "ALTER SUBSCRIPTION incoming SET (slot_name = NONE)", "DROP SUBSCRIPTION incoming")
        wait_until(lambda: not self.site.outside.sql("SELECT 1 FROM pg_replication_slots WHERE active"), BOUND, "the publisher's slot is free", 0.3)
        self.site.outside.sql("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots")

    def set_up(self) -> None:
        self.remove()
        self.site.sql("TRUNCATE feed", f"CREATE SUBSCRIPTION incoming CONNECTION '{self.site.outside.conninfo(user='subscriber')}' "
                      "PUBLICATION feed WITH (synchronous_commit = on)")
        self.site.wait_for("SELECT bool_and(srsubstate = 'r') FROM pg_subscription_rel")

    def begin(self) -> None:
        self.logged = self.site.outside.log.end()

    def end(self) -> None:
        self.marker = self.publisher.commit_more()

    def observe(self) -> Seen:
        if broken := self.site.sql("SELECT msg FROM verify_heapam('feed')"):
            return Seen(DAMAGED, f"{len(broken)} rows are corrupt: {broken[0][0]}")
        arrived = numbers(self.site.sql("SELECT n FROM feed"))
        last = max(arrived, default=0)
        if skipped := sorted(n for n in list(self.publisher.acknowledged) if n < last and n not in arrived):
            return Seen(DAMAGED, f"the table has row {last}, but lacks {len(skipped)} earlier ones, from {skipped[0]} on")
        if last >= self.marker:
            return Seen(GOES_ON)
        if not self.site.sql("SELECT 1 FROM pg_subscription WHERE subenabled"):
            return Seen(STOPPED, "it is not enabled")
        if self.site.sql("SELECT 1 FROM pg_stat_subscription_stats WHERE apply_error_count > 0"):
            return Seen(STOPPED, "its worker fails")
        return Seen(WAITS, f"it has row {last} of {self.marker}")

    def observe_copy(self, m: Machine) -> Seen:
        return Seen(GOES_ON if self.site.sql_on(m, "SELECT 1 FROM pg_subscription WHERE subenabled") else STOPPED)

    def contacts(self, beside: bool) -> list[str]:
        """The leader's worker keeps its session, so each new stream is that of a copy."""
        stranger = f" {self.site.spare.address} subscriber " if self.site.spare else None
        return [line for line in self.site.outside.log.lines_after(self.logged)
                if beside and re.search("START_REPLICATION|_REPLICATION_SLOT", line) or stranger and stranger in line]


class Slot(Row):
    def observe_copy(self, m: Machine) -> Seen:
        """The consumer stays with the original. One that is sent to the copy must not find a slot at another position."""
        found = self.site.sql_on(m, f"SELECT 1 FROM pg_replication_slots WHERE slot_name = '{self.name}' AND restart_lsn IS NOT NULL")
        return Seen(DAMAGED, "the copy has created a slot of that name") if found else Seen(GOES_ON)


class LogicalSlot(Slot):
    """Its consumer is a subscription on the outside server."""
    options = ""

    def prepare(self) -> None:
        self.site.outside.sql(f"CREATE DATABASE {self.name}")
        # No primary key: after a change of leader, a change may arrive a second time.
        self.consumer("CREATE TABLE journal (n int, ticket bigint)")

    def consumer(self, *statements: str) -> list[tuple]:
        return self.site.outside.sql(*statements, database=self.name)

    def remove(self) -> None:
        if self.consumer(f"SELECT 1 FROM pg_subscription WHERE subname = '{self.name}'"):
            self.consumer(f"ALTER SUBSCRIPTION {self.name} DISABLE", f"ALTER SUBSCRIPTION {self.name} SET (slot_name = NONE)",
                          f"DROP SUBSCRIPTION {self.name}")
        drop_slot(self.site, self.name)

    def set_up(self) -> None:
        """The steps of docs/reference/logical-slots.md for a lost slot."""
        LogicalSlot.remove(self)
        self.subscribe(self.options)

    def subscribe(self, options: str) -> None:
        self.consumer("TRUNCATE journal", f"CREATE SUBSCRIPTION {self.name} CONNECTION '{self.site.conninfo}' PUBLICATION journal {options}")
        wait_until(lambda: self.consumer("SELECT 1 FROM pg_subscription_rel WHERE srsubstate = 'r'"), BOUND, self.name + " is copied", every=0.3)

    def end(self) -> None:
        self.marker, self.logged = self.site.application.commit_more(), self.site.outside.log.end()

    def observe(self) -> Seen:
        arrived = numbers(self.consumer("SELECT n FROM journal"))
        committed = numbers(self.site.sql("SELECT n FROM journal"))
        last = max(arrived & committed, default=0)
        skipped, undone = (sorted(n for n in rows if n < last) for rows in (committed - arrived, arrived - committed))
        if last < self.marker:
            errors = self.errors()
            return Seen(STOPPED, errors[-1]) if errors else Seen(WAITS, f"the consumer has row {last} of {self.marker}")
        if not skipped and not undone:
            return Seen(GOES_ON)
        # A consumer shows its position only when it connects, so the agent needs a moment to stop it. It is whole no more.
        self.end()
        return Seen(WAITS, f"the consumer goes on, but lacks the rows {skipped[:5]}, and has the lost rows {undone[:5]}")

    def errors(self) -> list[str]:
        """Those about its slot, of the workers that have started since the operation."""
        log = "\n".join(self.site.outside.log.lines_after(self.logged))
        workers = set(re.findall(rf'\[(\d+)\].*apply worker for subscription "{self.name}" has started', log))
        return [error for pid, error in re.findall(r"\[(\d+)\].*?(ERROR.*replication slot.*)", log) if pid in workers and "is active" not in error]


def drop_slot(site: Site, name: str) -> None:
    site.wait_for(f"SELECT count(*) = 0 FROM pg_replication_slots WHERE slot_name = '{name}' AND active")
    site.sql(f"SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = '{name}'")


class DeclaredSlot(LogicalSlot):
    title, name = "logical slot under slots", "permanent_one"

    def remove(self) -> None:
        self.site.configure(f"slots.{self.name}=null")
        super().remove()

    def set_up(self) -> None:
        LogicalSlot.remove(self)
        self.subscribe("")
        self.site.configure(f"slots.{self.name}={{type: logical, database: postgres, plugin: pgoutput}}")


class FailoverSlot(LogicalSlot):
    title, name, since, options = "failover slot", "synchronized_one", 17, "WITH (failover)"


class ConsumersSlot(LogicalSlot):
    title, name = "other logical slot", "consumers_own"


class PhysicalSlot(Slot):
    """Its consumer is pg_receivewal, which a service manager would start again after each error."""
    setting = ""

    def prepare(self) -> None:
        self.directory, self.log, self.service = f"{self.site.work}/{self.name}", Journal(f"{self.site.work}/{self.name}.txt"), None
        self.site.cleanup.callback(self.stop)

    def stop(self) -> None:
        if self.service:
            os.killpg(self.service.pid, signal.SIGKILL)
            self.service.wait(BOUND)
            self.service = None

    def remove(self) -> None:
        self.stop()
        drop_slot(self.site, self.name)

    def set_up(self) -> None:
        PhysicalSlot.remove(self)
        shutil.rmtree(self.directory, ignore_errors=True)
        os.mkdir(self.directory)
        give_to_pg_user(self.directory)
        self.site.configure(self.setting)
        command = f"{programs_of(UPGRADES[self.site.major])}/pg_receivewal -d '{self.site.conninfo}' --slot {self.name}"
        # The slot is created once. Creating it at each start would hide its loss.
        self.service = Process(["sh", "-c", f"{command} --create-slot --if-not-exists && "
                                f"while :; do {command} -D {self.directory} --synchronous --no-loop; sleep 2; done"], self.log.path,
                               cwd=self.directory, **as_pg_user())

    def end(self) -> None:
        self.logged = self.log.end()
        self.marker = f"{self.name} {os.urandom(8).hex()}"
        # The header of a WAL page can split one of the two.
        self.site.sql(f"SELECT pg_logical_emit_message(true, 'grid', repeat('{self.marker}', 2))")

    def read(self, name: str, size: int = -1) -> bytes:
        with contextlib.suppress(FileNotFoundError), open(f"{self.directory}/{name}", "rb") as f:
            return f.read(size)
        return b""

    def observe(self) -> Seen:
        files = sorted(name for name in os.listdir(self.directory) if re.match("[0-9A-F]{24}", name))
        segments = {int(name[8:16], 16) * 256 + int(name[16:24], 16) for name in files}
        if segments and len(segments) != max(segments) - min(segments) + 1:
            return Seen(DAMAGED, f"a WAL segment is missing among {files}")
        if len({self.read(name, 32)[24:] for name in files} - {b"", bytes(8)}) > 1:
            return Seen(DAMAGED, f"it goes on with the WAL of another system identifier: {files}")
        if any(self.marker.encode() in self.read(name) for name in reversed(files)):
            return Seen(GOES_ON)
        errors = [line for line in self.log.lines_after(self.logged) if "error" in line and not re.search("connect|is active", line)]
        return Seen(STOPPED, errors[-1]) if errors else Seen(WAITS, f"it has {files[-2:]}")


class DeclaredPhysicalSlot(PhysicalSlot):
    title, name = "physical slot under slots", "wal_archive"
    setting = "slots.wal_archive={type: physical}"

    def remove(self) -> None:
        self.site.configure(f"slots.{self.name}=null")
        super().remove()


class IgnoredPhysicalSlot(PhysicalSlot):
    title, name = "other physical slot", "wal_receiver_own"
    setting = "ignore_slots=[{name: wal_receiver_own}]"

    def set_up(self) -> None:
        """A former leader keeps an ignored slot, so the next change of leader would find it there."""
        for m in set(self.site.members) - {self.site.leader()}:
            with contextlib.suppress(psycopg2.OperationalError):
                self.site.sql_on(m, f"SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = '{self.name}'")
        super().set_up()


class UnloggedTable(Row):
    title, name = "unlogged table", "unlogged"

    def prepare(self) -> None:
        self.site.sql("CREATE UNLOGGED TABLE cache (n int)")
        self.rows: set[int] = set()

    def remove(self) -> None:
        self.site.sql("DROP TABLE cache")

    def set_up(self) -> None:
        first = self.site.application.tried * 10
        self.rows = set(range(first, first + 10))
        self.site.sql("CREATE UNLOGGED TABLE IF NOT EXISTS cache (n int)", "TRUNCATE cache",
                      f"INSERT INTO cache SELECT generate_series({first}, {first + 9})")

    def observe(self) -> Seen:
        """PostgreSQL has no error for a reader, so all that can be asked is that the table is whole or empty."""
        rows = numbers(self.site.sql("SELECT n FROM cache"))
        return Seen(GOES_ON) if rows == self.rows else Seen(DAMAGED, f"it has {rows}") if rows else Seen(STOPPED, "it is empty")

    def observe_copy(self, m: Machine) -> Seen:
        return Seen(GOES_ON if numbers(self.site.sql_on(m, "SELECT n FROM cache")) == self.rows else STOPPED)


class Sequence(Row):
    """The application draws a ticket for each row of its journal. The logged rows are judged here too."""
    title, name = "sequence", "tickets"

    def prepare(self) -> None:
        self.given_up: set[int] = set()

    def remember(self) -> set[int]:
        return set(self.site.application.acknowledged) - self.given_up

    def go_back(self, remembered: set[int]) -> None:
        self.given_up = set(self.site.application.acknowledged) - remembered

    def end(self) -> None:
        self.site.application.commit_more(3)

    def observe(self) -> Seen:
        acknowledged = dict(self.site.application.acknowledged)
        stored = dict(self.site.sql("SELECT n, ticket FROM journal ORDER BY n"))
        if lost := [n for n, ticket in acknowledged.items() if n not in self.given_up and stored.get(n) != ticket]:
            return Seen(DAMAGED, f"{len(lost)} acknowledged rows are lost, from {lost[0]} on")
        tickets = list(stored.values())
        return Seen(GOES_ON) if tickets == sorted(set(tickets)) else Seen(DAMAGED, "the sequence has gone back behind a stored value")

    def observe_copy(self, m: Machine) -> Seen:
        (ahead,), = self.site.sql_on(m, "SELECT nextval('tickets') > (SELECT max(ticket) FROM journal)")
        return Seen(GOES_ON) if ahead else Seen(DAMAGED, "the sequence is behind a stored value")


class ForeignServer(Row):
    title, name = "foreign server", "partner"

    def prepare(self) -> None:
        self.site.outside.sql("CREATE ROLE partner LOGIN", "CREATE TABLE notes (note text)", "GRANT ALL ON notes TO partner")
        self.site.sql("CREATE EXTENSION postgres_fdw", f"CREATE SERVER partner FOREIGN DATA WRAPPER postgres_fdw OPTIONS (host '{OUTSIDE}', "
                      "dbname 'postgres')", "CREATE USER MAPPING FOR postgres SERVER partner OPTIONS (user 'partner')",
                      "CREATE FOREIGN TABLE notes (note text) SERVER partner",
                      # These reach the foreign server without being named: by a refresh, and by ANALYZE of the parent.
                      "CREATE MATERIALIZED VIEW noted AS TABLE notes", "CREATE TABLE all_notes (note text) PARTITION BY LIST (note)",
                      "CREATE FOREIGN TABLE far_notes PARTITION OF all_notes DEFAULT SERVER partner OPTIONS (table_name 'notes')")

    def begin(self) -> None:
        self.logged = self.site.outside.log.end()

    def end(self) -> None:
        self.note = os.urandom(8).hex()

    def observe(self) -> Seen:
        self.site.sql("SET postgres_fdw.application_name = 'judge'", f"INSERT INTO notes VALUES ('{self.note}')")
        return Seen(GOES_ON) if self.site.outside.sql(f"SELECT 1 FROM notes WHERE note = '{self.note}'") else Seen(DAMAGED, "the row went elsewhere")

    def observe_copy(self, m: Machine) -> Seen:
        self.site.sql_on(m, "SET postgres_fdw.application_name = 'judge'", "TABLE notes")
        return Seen(GOES_ON)

    def contacts(self, beside: bool) -> list[str]:
        """A member's own ANALYZE after an upgrade is no contact of a copy."""
        stranger = self.site.spare.address if self.site.spare else "none"
        return [line for line in self.site.outside.log.lines_after(self.logged)
                if "authorized: user=partner" in line and "application_name=judge" not in line and (beside or f" {stranger} " in line)]


class Caller(Row):
    """Appends KIND|HOST|DATA_DIRECTORY|LISTEN_ADDRESSES to a file outside of the server."""
    kinds: tuple[str, ...] = ()

    def begin(self) -> None:
        self.began = self.site.calls.end()

    def end(self) -> None:
        self.ended = self.site.calls.end()

    def calls(self, offset: int) -> list[list[str]]:
        return [call for line in self.site.calls.lines_after(offset) if (call := line.split("|"))[0] in self.kinds]

    def observe(self) -> Seen:
        leader = self.site.leader().name
        if any(call[1] == leader for call in self.calls(self.ended)):
            return Seen(GOES_ON)
        return Seen(WAITS if self.runs() else STOPPED, f"it has not run on {leader}")

    def observe_copy(self, m: Machine) -> Seen:
        return Seen(GOES_ON if any(call[1] == m.name for call in self.calls(self.began)) else STOPPED)

    def contacts(self, beside: bool) -> list[str]:
        def by_member(_: str, host: str, directory: str, addresses: str) -> bool:
            return directory == self.site.data_directory and bool(addresses) and any(m.name == host for m in self.site.members)
        return sorted({"|".join(call) for call in self.calls(self.began) if not by_member(*call)})


class BackgroundWorker(Caller):
    title, name, kinds = "background worker", "reporting_worker", ("worker",)

    def runs(self) -> bool:
        return bool(self.site.sql("SELECT 1 WHERE current_setting('max_worker_processes') <> '0' "
                                  "AND current_setting('shared_preload_libraries') ~ 'reporting_worker'"))


class CronJob(Caller):
    """One job runs at each start, so that it also shows a server that lives for a second."""
    title, name, kinds = "job of pg_cron", "pg_cron", ("start", "schedule")

    def runs(self) -> bool:
        return bool(self.site.sql("SELECT 1 FROM pg_stat_activity WHERE backend_type = 'pg_cron launcher'"))

    def prepare(self) -> None:
        self.site.sql("CREATE EXTENSION pg_cron", "CREATE FUNCTION call_out(kind text) RETURNS void LANGUAGE plpgsql AS $$ BEGIN EXECUTE format("
                      "'COPY (SELECT) TO PROGRAM %L', format('cat >/dev/null; echo \"%s|$(uname -n)|%s|%s\" >>/var/lib/postgresql/calls', kind, "
                      "current_setting('data_directory'), current_setting('listen_addresses'))); END $$",
                      "SELECT cron.schedule('@reboot', $$SELECT public.call_out('start')$$)")
        # Only newer versions of pg_cron have a schedule of less than a minute.
        schedule = "* * * * *" if self.site.major < 17 else "3 seconds"
        self.site.sql(f"SELECT cron.schedule('{schedule}', $$SELECT public.call_out('schedule')$$)")

    def observe(self) -> Seen:
        leader = self.site.leader().name
        if others := {call[1] for call in self.calls(self.ended)} & {m.name for m in self.site.members} - {leader}:
            return Seen(DAMAGED, f"it runs on {others}, but {leader} is the primary")
        if not self.runs():
            return Seen(STOPPED, "its process does not run")
        started = [call[1] for call in self.calls(self.began) if call[0] == "start"]
        return Seen(GOES_ON) if started[-1:] == [leader] else super().observe()


class PreparedTransaction(Row):
    """It comes last, because PostgreSQL creates no logical slot while one is open."""
    title, name = "prepared transaction", "prepared"

    def prepare(self) -> None:
        self.site.sql("CREATE TABLE payments (gid text)")
        self.open: set[str] = set()

    def set_up(self) -> None:
        gid = "pay-" + os.urandom(4).hex()
        self.site.sql("BEGIN", f"INSERT INTO payments VALUES ('{gid}')", f"PREPARE TRANSACTION '{gid}'")
        self.open = {gid}

    def remove(self) -> None:
        """As the transaction manager does."""
        for gid in self.open:
            self.site.sql(f"COMMIT PREPARED '{gid}'")
            assert self.site.sql(f"SELECT 1 FROM payments WHERE gid = '{gid}'"), f"the row of {gid} is missing after its commit"
        self.open = set()

    def remember(self) -> set[str]:
        return set(self.open)

    def go_back(self, remembered: set[str]) -> None:
        self.open = remembered

    def observe(self) -> Seen:
        found = numbers(self.site.sql("SELECT gid FROM pg_prepared_xacts"))
        visible = numbers(self.site.sql("SELECT gid FROM payments")) & self.open
        return Seen(GOES_ON) if found == self.open and not visible else Seen(DAMAGED, f"{found} are prepared instead of {self.open}")

    def observe_copy(self, m: Machine) -> Seen:
        found = numbers(self.site.sql_on(m, "SELECT gid FROM pg_prepared_xacts"))
        return Seen(GOES_ON) if found == self.open else Seen(DAMAGED, f"{found} are prepared instead of {self.open}")


ROWS = (Subscription, DeclaredSlot, FailoverSlot, ConsumersSlot, DeclaredPhysicalSlot, IgnoredPhysicalSlot, UnloggedTable, Sequence, ForeignServer,
        BackgroundWorker, CronJob, PreparedTransaction)
