"""The steps that aim at acknowledged commits: moments at which commits might not wait, a failover under load, and planned stops."""
import contextlib
import random
import time
from collections.abc import Callable

import psycopg2

from life import commands
from life.application import DIRECT, Session, Writer
from life.background import server_of
from life.cluster_site import SETUP_BOUND, Site
from life.hosts import Host
from life.judge import Judge
from life.ledger import Violation
from basics.util import below_named, wait_until
from failures import busy_database, commit_probe
from failures.busy_database import held, titled

WEIGHTS = {"promotion_with_busy_checkpointer": 3, "standbys_return_to_busy_checkpointer": 2.5, "former_leader_returns_early": 2.5,
           "power_cut_during_bulk_load": 2, "power_cut_while_standbys_lag": 3, "leader_loses_flushed_wal": 2, "agents_stop": 7}
BULK_MB = 44  # well beyond the maximum_lag_on_failover of init
# A busy machine needs more than a life's ttl to start a cluster, so the step that must not wait for a lease gets a long one.
LONG_TTL, PROMPT_S = 90, 75


def happens(condition: Callable[[], object], bound: float, every: float = 0.05) -> bool:
    """For a moment that a step aims at, and that the product is free to avoid."""
    with contextlib.suppress(AssertionError):
        return bool(wait_until(condition, bound, "", every))
    return False


def checkpointer_held(*hosts: Host) -> contextlib.AbstractContextManager:
    """The checkpointer publishes whether commits wait, and does not reload the configuration while it syncs files."""
    pids = [pid for host in hosts for pid in titled(server_of(host), "checkpointer")]
    hosts[0].transcript.note(f"the checkpointer is held on {' and '.join(h.name for h in hosts)}")
    return held(pids)


class Durability:
    site: Site
    rng: random.Random
    judge: Judge
    note: Callable[[str], None]
    wait_for_votes: Callable[[], None]
    expect_failover: Callable[[Host], None]

    def whole_cluster(self, nodes: int = 2) -> bool:
        """Every standby streams and is in /sync, and every node votes."""
        site = self.site
        if not site.undisturbed() or site.upgrade_open or not site.standbys() or len(site.nodes) < nodes:
            return False
        self.wait_for_votes()
        wait_until(lambda: self.named_in_sync() == {h.name for h in site.standbys()}, SETUP_BOUND, "/sync names every standby", 0.5)
        return True

    def named_in_sync(self) -> set[str] | None:
        return (keys := self.site.cluster.keys()) and set(keys.sync)

    def probe_for(self, seconds: float, occasion: str) -> None:
        end = time.monotonic() + seconds
        while time.monotonic() < end and self.site.prober.probe_now(occasion) != commit_probe.VIOLATION:
            time.sleep(0.7)

    def probe(self) -> None:
        """For a life without probes in the background."""
        assert self.whole_cluster()
        wait_until(lambda: self.site.prober.probe_now("at rest") in (commit_probe.WAITED, commit_probe.VIOLATION), 60, "a probe has a verdict", 0.5)
        self.judge.check_background()

    # ---- commits have to wait ----

    def promotion_with_busy_checkpointer(self, how: str | None = None) -> bool:
        site, leader = self.site, self.site.leader
        how = how or self.rng.choice(["switchover", "switchover", "power cut"])
        if not self.whole_cluster(2 if how == "switchover" else 3):
            return False
        with site.busy.paused(), checkpointer_held(*site.standbys()):
            if how == "switchover":
                command = leader.begin("pgregentctl", "switchover", "--candidate", self.rng.choice(site.standbys()).name, "--force")
            else:
                leader.cut()
            if happens(lambda: site.primary_or_none() not in (None, leader), site.ttl + 15, 0.3):
                self.probe_for(5, "with a held checkpointer")
        if how == "switchover":
            site.counts["switchover", "done" if commands.says_success(command.wait()) else "failed"] += 1
        else:
            leader.boot()
        self.judge.settle()
        return True

    def standbys_return_to_busy_checkpointer(self) -> bool:
        """The leader goes on alone first, which strict mode forbids."""
        site, leader = self.site, self.site.leader
        if site.strict or not self.whole_cluster():
            return False
        # The cut would catch a transaction of another node's pooler with the lock that a probe needs.
        with site.busy.paused(), site.writer.paused(), contextlib.ExitStack() as checkpointer:
            self.note(f"the WAL streams of {leader.name} are cut")
            with site.network.streams_cut(leader.address):
                site.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_replication")
                if happens(lambda: self.named_in_sync() == set() and site.prober.probe_now("without standbys") == commit_probe.ALLOWED, 40, 0.3):
                    checkpointer.enter_context(checkpointer_held(leader))
            self.note("the WAL streams work again")
            happens(lambda: commands.ask(leader, "SELECT count(*) FROM pg_stat_replication WHERE sync_state <> 'async'"), 25, 0.5)
            self.probe_for(5, "with a held checkpointer")
        self.judge.settle()
        return True

    def former_leader_returns_early(self) -> bool:
        """The leader is cut off with WAL of its own, and is back during the promotion. If its WAL receiver connects before the rewind,
        it reports an LSN that the new timeline has not reached. Processes are held only to set the order of that race."""
        site, old = self.site, self.site.leader
        if not self.whole_cluster(3):
            return False
        others, logged = site.standbys(), {h: len(h.logged()) for h in site.data_nodes()}

        def logs(text: str, hosts: list[Host], bound: float) -> bool:
            return happens(lambda: any(text in h.logged()[logged[h]:] for h in hosts), bound)
        with site.busy.paused(), contextlib.ExitStack() as promotion, contextlib.ExitStack() as receiver, contextlib.ExitStack() as worker:
            # A WAL receiver asks for the beginning of its segment, and gets it only if the timelines fork within that segment.
            site.sql("SELECT pg_switch_wal()")
            site.sql("SELECT pg_logical_emit_message(true, 'life', 'on a standby too')")
            self.note(f"{old.name} is cut off")
            # With archiving, a shutdown checkpoint would be in the next segment. Without one, the primary is killed when its lease ends.
            with site.network.isolated(old.address), checkpointer_held(old):
                # With fast_failover the primary may have been killed already.
                with contextlib.suppress(psycopg2.Error):
                    site.sql("SET synchronous_commit = local; SELECT pg_logical_emit_message(true, 'life', repeat('x', 700000))")
                promotion.enter_context(held(pid for h in others for pid in titled(server_of(h), "startup")))
                logs("promoted self", others, 3 * site.ttl)
                logs("ready to accept read-only", [old], 12)
                receiver.enter_context(held(titled(server_of(old), "startup")))
            self.note(f"{old.name} is back")
            logs('parameter "primary_conninfo" changed', [old], 6)
            worker.enter_context(held(filter(None, [below_named(old.agent.pid, "pgregent-worker")])))
            promotion.close()
            logs("ready to accept connections", others, 2)
            receiver.close()
            time.sleep(0.7)
            worker.close()
            self.probe_for(6, "after an early return")
        self.judge.settle()
        return True

    # ---- Failover: yes ----

    def power_cut_during_bulk_load(self) -> bool:
        """An open transaction writes faster than the standbys and the archive take its WAL."""
        site, leader = self.site, self.site.leader
        if not self.whole_cluster(3):
            return False
        with site.busy.paused(), Session(leader.address) as session:
            session.rows(busy_database.TABLE + "; TRUNCATE bulk")
            self.note(f"a bulk load of {BULK_MB} MB on {leader.name}; the standbys get WAL at 500 kB/s")
            with site.network.slow_link([h.address for h in site.standbys()], 500), contextlib.ExitStack() as archiver:
                # The archive gets more than the standbys can, so it has no gap after the failover.
                segment = session.value(f"BEGIN; {busy_database.rows_of(10)}; SELECT pg_walfile_name(pg_switch_wal())")
                happens(lambda: commands.ask(leader, f"SELECT last_archived_wal >= '{segment}' FROM pg_stat_archiver"), 8, 0.3)
                archiver.enter_context(held(titled(server_of(leader), "archiver")))
                site.may_have_gap = True
                session.rows(busy_database.rows_of(BULK_MB))
                time.sleep(self.rng.choice([2, 3, 4]))
                if promised := site.claims("failover"):
                    leader.cut()
        site.counts["bulk load under Failover: " + ("yes" if promised else "no"), "done"] += 1
        if promised:
            self.expect_failover(leader)
        self.judge.settle()
        return True

    def power_cut_while_standbys_lag(self) -> bool:
        """The leader still reaches the publisher, so a subscription that does not wait confirms rows that the failover loses."""
        site, leader = self.site, self.site.leader
        if not site.publisher or not self.whole_cluster(3) or not site.claims("failover"):
            return False
        self.note(f"the WAL streams of {leader.name} are cut")
        with site.busy.paused(), site.network.streams_cut(leader.address):
            time.sleep(self.rng.choice([1.5, 2.5]))
            leader.cut()
        self.expect_failover(leader)
        self.judge.settle()
        return True

    def leader_loses_flushed_wal(self) -> bool:
        """All machines lose power, and the leader's disk lacks its last commits, as with a write cache that ignores flushes."""
        site, leader = self.site, self.site.leader
        if not self.whole_cluster(3) or len(site.standbys()) < 2:
            return False
        current = ("SELECT current_setting('data_directory') || '/pg_wal/' || file_name || ' ' || file_offset"
                   " FROM pg_walfile_name_offset(pg_current_wal_flush_lsn())")
        with site.busy.paused():
            site.sql("SELECT pg_switch_wal()")
            site.sql("CHECKPOINT")
            path, offset = leader.sql(current).split()
            site.sql("SELECT pg_logical_emit_message(true, 'life', repeat('x', 30000))")
            # Some commits may have been under way, so a few more are needed for one that lies in the lost WAL.
            enough = site.ledger.acknowledged + 5
            wait_until(lambda: site.ledger.acknowledged >= enough, SETUP_BOUND, "the application commits")
            if leader.sql(current).split()[0] != path:
                return False
            for host in site.nodes:
                host.cut()
            leader.boot(agent=False)
            self.note(f"{leader.name} has lost {path} from byte {offset} on")
            with open(leader.path_of(path), "r+b") as f:
                size = f.seek(0, 2)
                f.seek(int(offset))
                f.write(bytes(size - int(offset)))
            leader.start_agent()
            for host in self.rng.sample(site.nodes, len(site.nodes)):
                if host is not leader:
                    host.boot()
        self.judge.settle()
        return True

    # ---- planned stops ----

    def agents_stop(self, who: str | None = None, asynchronous: bool | None = None, start: str | None = None, worst: bool = False) -> bool:
        """The agents of one, some or all nodes get SIGTERM, and the machines boot again. Nothing fails, so the ledger gets no loss.
        At the worst, the leader stops last and cannot archive, so only its own disk has the last commits."""
        site, leader, rng = self.site, self.site.leader, self.rng
        if not self.whole_cluster():
            return False
        who, start = who or rng.choice(["one", "some", "all", "all", "all"]), start or rng.choice(["prompt", "prompt", "slow", "leader late"])
        asynchronous = rng.random() < 0.5 if asynchronous is None else asynchronous
        hosts = rng.sample(site.nodes, {"one": 1, "some": max(2, len(site.nodes) - 1), "all": len(site.nodes)}[who])
        worst = worst or rng.random() < 0.4
        hosts = [leader] if who == "one" and rng.random() < 0.6 else sorted(hosts, key=lambda h: worst and h is leader)
        timed = len(hosts) == len(site.nodes) and start == "prompt"
        # Without synchronous replication, a stop is a failover if a slow standby cannot confirm the last WAL in time.
        with site.busy.paused() if asynchronous else contextlib.nullcontext():
            self.reconfigure(asynchronous, LONG_TTL if timed else site.ttl)
            if worst and asynchronous and not site.variation.s3:
                site.repository.disconnect([leader])
                site.may_have_gap = True
            self.stop_agents(hosts, [2] if worst else [0, 0.1, 0.5, 0.5, 2, 4])
            self.boot_machines(rng.sample(hosts, len(hosts)), start)
            site.repository.repair(site.nodes)
            if timed and not happens(site.primary_or_none, PROMPT_S, 0.5):
                raise Violation(f"no primary {PROMPT_S} s after a clean stop and start of all nodes, with a ttl of {LONG_TTL} s")
            self.judge.settle()
        self.reconfigure(False, site.ttl)
        site.counts[f"stop of {who}, {start}{', async' * asynchronous}", "done"] += 1
        if asynchronous:
            self.whole_cluster()
        return True

    def reconfigure(self, asynchronous: bool, ttl: int) -> None:
        site = self.site
        if (asynchronous, ttl) == (site.asynchronous, site.ttl_in_effect):
            return
        # Strict mode is off first, and the judge turns it on again when commits wait anyway.
        site.leader.must("pgregentctl", "edit-config", "--force", "--quiet", "-s", f"ttl={ttl}", "-s",
                         "synchronous_mode=" + ("off" if asynchronous else "quorum"), *["-s", "synchronous_mode_strict=off"] * asynchronous)
        site.asynchronous, site.ttl_in_effect = asynchronous, ttl
        if asynchronous:
            wait_until(lambda: commands.ask(site.leader, "SHOW synchronous_standby_names") == "", 60, "replication is asynchronous", 0.5)
        self.judge.settle()

    def stop_agents(self, hosts: list[Host], delays: list[float]) -> None:
        site, leader = self.site, self.site.leader
        client = Writer(site.ledger, lambda: [leader.address], lambda: False, site.variation.large_objects, DIRECT, 0.02)
        client.start()
        try:
            time.sleep(1)
            for host in hosts:
                self.note(f"SIGTERM for the agent of {host.name}")
                host.terminate_agent()
                time.sleep(self.rng.choice(delays))
            for host in hosts:
                if not happens(lambda: host.agent.poll() is not None, 180, 0.2):
                    raise Violation(f"the agent of {host.name} has not exited 180 s after SIGTERM")
        finally:
            client.stop()
        for host in hosts:
            host.shut_down()

    def boot_machines(self, hosts: list[Host], start: str) -> None:
        site = self.site
        late = [h for h in hosts if h is site.leader and start == "leader late"]
        for host in [h for h in hosts if h not in late]:
            host.boot()
            time.sleep(self.rng.choice([0, 0, 0.5] if start == "prompt" else [0, 2, 5]))
        for host in late:
            time.sleep(2 * site.ttl + 5)
            host.boot()
