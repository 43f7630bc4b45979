"""After each step: wait until the cluster has recovered, as a DBA would with the manual, and compare every member with the ledger."""
import contextlib
import re
import shlex
import time
from collections.abc import Iterator

import psycopg2

from life import application
from life.application import DATABASE, POOLER, TABLES, UNLOGGED_ROWS, Session, transact
from life.cluster_site import Site
from life.hosts import Host
from life.ledger import ABSENT, Violation, difference
from life.subscription_judge import SubscriptionJudge
from life.waiting import NotYet, conditions, within

PATIENCE, BOUND = 25, 240  # seconds beyond ttl: until the advice of `why` is followed, and until the life fails
AGENT_RESTARTS_MAX = 3
# Advice that loses no commit. Only a command that is printed completely is typed.
CLUSTER = r" (?:main|site\d+)"
CURE = re.compile(rf"pgregentctl (reinit{CLUSTER} node\d+|reload{CLUSTER}(?: node\d+)?|backup (?:now|new-repository)(?:{CLUSTER})?|resume{CLUSTER})")
UNSETTLED = ("preparing", "upgrading", "switching", "reverting", "finishing")


def phase_in(text: str) -> str | None:
    return (found := re.search(r", phase (\w+):", text)) and found[1]


class Judge:
    def __init__(self, site: Site) -> None:
        self.site, self.ledger = site, site.ledger
        self.restarts: dict[str, int] = {}
        self.sessions: dict[tuple[Host, str], Session] = {}

    @contextlib.contextmanager
    def session(self, host: Host, database: str = "postgres") -> Iterator[Session]:
        """It lasts until the end of one check, because a login costs more than all of its queries."""
        if (host, database) not in self.sessions:
            self.sessions[host, database] = Session(host.address, database)
        yield self.sessions[host, database]

    def settle(self, keeps_unlogged: bool = False) -> None:
        site, self.restarts = self.site, {}
        began = helped = time.monotonic()
        leader, pause = site.leader, 0.5
        while True:
            try:
                self.check(keeps_unlogged and leader)
                return
            except (NotYet, psycopg2.Error) as e:
                obstacle = " ".join(str(e).split())
            finally:
                while self.sessions:
                    self.sessions.popitem()[1].conn.close()
            if time.monotonic() - began > BOUND + site.ttl:
                raise Violation(f"the cluster did not recover within {BOUND + site.ttl} s: {obstacle}")
            if time.monotonic() - helped > PATIENCE + site.ttl:
                site.transcript.note("still waiting: " + obstacle)
                if self.has_faults():
                    self.end_faults(True)
                    began = time.monotonic()
                else:
                    self.follow_advice()
                helped = time.monotonic()
            time.sleep(pause)
            pause = min(pause + 0.25, 2)

    def check(self, unlogged_kept_on: Host | None) -> None:
        site = self.site
        self.check_background()
        self.keep_agents_running()
        self.check_roles()
        self.keep_strict_with_a_standby()
        self.check_no_operation_runs()
        with site.writer.paused():
            databases = self.check_data()
            self.check_unlogged(unlogged_kept_on is site.leader)
            self.write(databases)
            self.check_subscriber()
            if site.publisher:
                SubscriptionJudge(self).check()
        self.check_settings()
        self.check_archive()
        self.check_background()

    def check_background(self) -> None:
        site = self.site
        if error := site.prober.error or site.busy.error:
            raise RuntimeError("a thread of the test has failed: " + error)
        for _, text in site.prober.violations:
            raise Violation(text)
        if site.writer.false_claim:
            raise Violation(site.writer.false_claim)

    # ---- what a DBA does ----

    def has_faults(self) -> bool:
        return not self.site.undisturbed()

    def end_faults(self, all_of_them: bool = False) -> None:
        site = self.site
        if site.repository_fault_until is not None and (all_of_them or site.step >= site.repository_fault_until):
            site.repository.repair([h for h in site.nodes if h.up])
            site.repository_fault_until = None
        for host, step in list(site.away.items()):
            if all_of_them or site.step >= step:
                host.boot()
                del site.away[host]

    def keep_agents_running(self) -> None:
        """As the unit does."""
        for host in self.site.nodes:
            if host.up and host.agent.poll() is not None:
                self.restarts[host.name] = self.restarts.get(host.name, 0) + 1
                if self.restarts[host.name] > AGENT_RESTARTS_MAX or host.agent.returncode == 0:
                    raise Violation(f"the agent of {host.name} exits with status {host.agent.returncode}: {host.logged()[-600:]}")
                self.site.counts["agent exits by itself", "done"] += 1
                host.start_agent()

    def keep_strict_with_a_standby(self) -> None:
        """Without a standby no commit would return. Strict mode applies only from the leader's next HA cycle on, so it is turned on
        when commits wait anyway."""
        site = self.site
        if not site.variation.strict:
            return
        if not (keys := site.cluster.keys()):
            raise NotYet("the DCS does not respond")
        site.strict = bool(site.standbys()) and not site.asynchronous
        if keys.strict == site.strict:
            return
        if site.strict and not keys.standbys_of(site.leader.name):
            raise NotYet("/sync names no standby")
        site.leader.type("pgregentctl", "edit-config", "--force", "--quiet", "-s", "synchronous_mode_strict=" + ("on" if site.strict else "off"))
        raise NotYet("synchronous_mode_strict has to change")

    def follow_advice(self) -> None:
        site = self.site
        host = site.primary_or_none() or site.data_nodes()[0]
        why = host.look("why")
        site.transcript.add(f"{host.name}# pgregentctl why")
        site.transcript.output(why)
        for cure in sorted({c for condition in conditions(host) if condition["level"] != "info" for c in CURE.findall(condition["hint"])}):
            # The user gives up a repository only after its loss.
            if "new-repository" not in cure or site.repository_lost:
                site.counts["advice: " + " ".join(w for w in cure.split() if not re.match(r"main|site|node", w)), "done"] += 1
                host.type("pgregentctl", *shlex.split(cure), answer="y\n" * 3)

    # ---- the checks ----

    def standbys(self) -> list[Host]:
        """The servers that must have the leader's data."""
        return self.site.standbys()

    def publishers(self) -> list[Host]:
        """The nodes that the subscriber's connection string names."""
        return [h for h in self.site.nodes if not h.witness]

    def check_roles(self) -> None:
        site, primaries, lacking = self.site, [], {}
        for host in site.data_nodes():
            try:
                with self.session(host) as s:
                    standby, streams = s.rows("SELECT pg_is_in_recovery(), EXISTS (SELECT FROM pg_stat_wal_receiver WHERE status = 'streaming')")[0]
                    if not standby:
                        primaries.append((host, s.major()))
                    elif not streams:
                        lacking[host.name] = "it does not stream"
            except psycopg2.Error as e:
                lacking[host.name] = str(e)
        if len(primaries) != 1:
            raise NotYet(f"primaries: {[h.name for h, _ in primaries]}")
        # WAL that only the former leader had is discarded when it rejoins, if it cannot reach the repository.
        site.may_have_gap |= site.repository_fault_until is not None and primaries[0][0] is not site.leader
        site.leader, site.major = primaries[0]
        self.upgrade = site.leader.look("pg-upgrade")
        site.upgrade_open = phase_in(self.upgrade) == "upgraded"
        site.kept = (kept := re.search(r"(\w+) stays stopped on the old version", self.upgrade)) and kept[1]
        lacking.pop(site.kept, None)
        if lacking and phase_in(self.upgrade) not in UNSETTLED:
            self.cancel_prepared_restore()
            raise NotYet(f"members that are no standby: {lacking}")

    def cancel_prepared_restore(self) -> str | None:
        """A restore whose command has ended waits in the phase preparing. Returns the phase that it had."""
        phase = phase_in(self.site.leader.look("restore"))
        if phase == "preparing":
            self.site.leader.type("pgregentctl", "restore", "--undo", answer="n\n")
        return phase

    def check_no_operation_runs(self) -> None:
        for name, phase in (("pg-upgrade", phase_in(self.upgrade)), ("restore", self.cancel_prepared_restore())):
            if phase in UNSETTLED:
                raise NotYet(f"{name} is in the phase {phase}")
        self.check_no_lock()

    def check_no_lock(self) -> None:
        """The lock of a command that was killed has to expire."""
        if held := [c["message"] for c in conditions(self.site.leader) if c["name"] in ("operation_lock_held", "rolling_restart")]:
            raise NotYet(held[0])

    def check_data(self) -> list[str]:
        """Returns the databases that exist."""
        site, heads = self.site, {}
        with self.session(site.leader) as s:
            existing, major = {name for (name,) in s.rows("SELECT datname FROM pg_database")}, s.major()
        for database in self.ledger.heads:
            heads[database] = ABSENT
            if database in existing:
                with self.session(site.leader, database) as s:
                    heads[database] = s.value("BEGIN; LOCK journal IN EXCLUSIVE MODE; SELECT coalesce(max(n), 0) FROM journal")
                    s.rows("ROLLBACK")
            self.ledger.observe(database, heads[database], major, time.time())
        self.ledger.explain_jumps(time.time())
        for switch in site.switches:
            switch.ended = min(switch.ended, time.time())
        with self.session(site.leader) as s:
            lsn = s.value("SELECT pg_current_wal_flush_lsn()")
        for host in self.standbys():
            with self.session(host) as s:
                within(10, lambda: s.value(f"SELECT pg_last_wal_replay_lsn() >= '{lsn}'"), f"{host.name} replays the leader's WAL")
                if (has := {name for (name,) in s.rows("SELECT datname FROM pg_database")}) != existing:
                    raise NotYet(f"{host.name} has the databases {has}, and the leader {existing}")
        for database in existing & heads.keys():
            expected = self.ledger.content(heads[database], TABLES)
            for host in [site.leader] + self.standbys():
                with self.session(host, database) as s:
                    found = s.content()
                if host is not site.leader and max(found["journal"], default=0) != heads[database]:
                    raise NotYet(f"{host.name} and the leader differ in the last transaction of database {database}")
                if wrong := difference(expected, found):
                    raise Violation(f"database {database} on {host.name} does not match the ledger: {wrong}")
        return sorted(existing & heads.keys())

    def check_unlogged(self, kept: bool) -> None:
        if not self.site.variation.unlogged:
            return
        with self.session(self.site.leader, DATABASE) as s:
            count = s.value("SELECT count(*) FROM unlogged")
            if count != UNLOGGED_ROWS and (kept or count != 0):
                raise Violation(f"the unlogged table has {count} of {UNLOGGED_ROWS} rows")
            if count == 0:
                s.rows(f"INSERT INTO unlogged SELECT generate_series(1, {UNLOGGED_ROWS})")

    def write(self, databases: list[str]) -> None:
        """To every table of every database, and through every pooler."""
        site = self.site
        poolers = site.addresses() + [site.vip] * site.variation.one_address
        for address, database, port in [(site.leader.address, d, application.DIRECT) for d in databases] + [(a, DATABASE, POOLER) for a in poolers]:
            with Session(address, database, port, "app") as s:
                transact(s, self.ledger, TABLES, site.variation.large_objects)
        if site.step % 2 == 0 or site.upgrade_open:
            # Replay after a rewind begins at a checkpoint, and would write the later changes again.
            for host in [site.leader] + site.standbys():
                with self.session(host) as s:
                    s.rows("CHECKPOINT")

    def check_settings(self) -> None:
        site = self.site
        for host in [site.leader] + site.standbys():
            with self.session(host) as s:
                if (value := s.value("SHOW work_mem")) not in site.work_mem:
                    raise NotYet(f"{host.name} has work_mem {value}, not {' or '.join(site.work_mem)}")
        site.work_mem = {value}
        try:
            with Session(site.leader.address, user="banned"):
                raise NotYet("a role that pg_hba had shut out can log in")
        except psycopg2.OperationalError as e:
            if "pg_hba.conf rejects" not in str(e):
                raise

    def check_subscriber(self) -> None:
        site, subscriber = self.site, self.site.subscriber
        if subscriber is None:
            return
        addresses = [site.leader.address] + [h.address for h in self.publishers() if h is not site.leader]
        subscriber.follow(addresses)
        if subscriber.first is not None:
            head = max(self.ledger.possible(DATABASE))
            within(20, lambda: subscriber.has(self.ledger, head) or subscriber.stopped_with_error(), "the subscriber catches up or fails", 0.5)
            if subscriber.has(self.ledger, head):
                return
            self.check_slot_is_named_as_lost()
            site.counts["subscriber stops with an error", "done"] += 1
            subscriber.unsubscribe()
            site.sql(f"SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = '{subscriber.slot}' "
                     "AND slot_type = 'physical'")
        subscriber.slots += 1
        if subscriber.creates_slot:
            subscriber.subscribe(addresses, len(self.ledger.transactions) + 1)
            return
        subscriber.define_slot(site.leader)
        with self.session(site.leader) as s:
            query = f"SELECT 1 FROM pg_replication_slots WHERE slot_name = '{subscriber.slot}' AND confirmed_flush_lsn IS NOT NULL"
            within(30, lambda: s.rows(query), "the leader creates the logical slot")
        subscriber.subscribe(addresses, len(self.ledger.transactions) + 1)
        raise NotYet("the standbys restart to copy the new logical slot")

    def check_slot_is_named_as_lost(self) -> None:
        """A cluster from a backup has no record of the slots."""
        site, slot = self.site, self.site.subscriber.slot
        if "--from-backup" not in site.transcript.this_step():
            within(15, lambda: any(c["name"] in ("slot_lost", "slot_invalidated") and f"slot {slot} " in c["message"]
                                   for c in conditions(site.leader)), f"the subscriber fails, and status names its slot {slot}", 1)

    def check_archive(self) -> None:
        """The present is recoverable, and the past that was recoverable still is: no life outlasts a retention."""
        site = self.site
        if site.repository_fault_until is not None:
            return
        with site.writer.paused(), self.session(site.leader) as s:
            now = time.time()
            segment = s.value("SELECT pg_create_restore_point('life'); SELECT pg_walfile_name(pg_switch_wal())")
        with self.session(site.leader) as s:
            within(15, lambda: not s.rows(f"SELECT 1 FROM pg_ls_archive_statusdir() WHERE name ~ 'ready$' AND name <= '{segment}.ready'"),
                   f"the leader archives {segment}")
        # A first backup that is still running ends after `now`, so the check has to begin again then.
        spans = within(10, site.recoverable, "backup list calls something recoverable", 2)
        if not any(span["from"] <= now + 1 and span["to"] >= now - 1 and not span.get("replaced") for span in spans):
            raise NotYet(f"backup list does not call the present ({now:.0f}) recoverable: {spans}")
        site.archived, site.repository_lost = now, False
        if not site.may_have_gap and any(span.get("before_gap") for span in spans):
            raise Violation(f"the archive has a gap, although the repository was never lost together with a leader: {spans}")
        since = min(span["from"] for span in spans)
        if since > site.recoverable_since.setdefault(site.major, since):
            raise Violation(f"backups were deleted: the cluster was recoverable from {time.ctime(site.recoverable_since[site.major])}, "
                            f"and now is from {time.ctime(since)}")
        # The next upgrade to a version that was given up makes another database system.
        site.recoverable_since = {major: at for major, at in site.recoverable_since.items() if major <= site.major}
