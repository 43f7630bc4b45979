"""The cluster's own subscription has every row of the publisher. Only a command that replaces the data may stop it, with a condition."""
import contextlib
import re
from typing import TYPE_CHECKING

from life.application import DATABASE
from life.hosts import Host
from life.ledger import Violation, difference
from life.publisher import SCHEMA, SUBSCRIPTION, TABLES
from life.waiting import NotYet, conditions, within

if TYPE_CHECKING:
    from life.judge import Judge

REPLACES_DATA = re.compile(r"(?m)^node\d+# pgregent(ctl (restore --to (?!.*--(check|copy))|restore --undo|pg-upgrade --back|(pro|de)mote-cluster)|"
                           r" init .*--from-backup)")
STOPPED = ("subscription_detached", "subscription_stuck")
CURE = re.compile(r'until you run (ALTER SUBSCRIPTION .*) in database "(\w+)"')
ADVICE_S = 20


class SubscriptionJudge:
    def __init__(self, judge: "Judge") -> None:
        self.judge, self.site, self.publisher = judge, judge.site, judge.site.publisher

    def check(self) -> None:
        """The publisher is paused."""
        site = self.site
        if self.publisher.error:
            raise RuntimeError("the publisher has failed: " + self.publisher.error)
        if self.publisher.slots == 0:
            self.subscribe()
        # A gap shows only when a later transaction arrives.
        self.publisher.write()
        expected = self.publisher.content()
        within(30, lambda: self.has(site.leader, expected) or self.has_stopped(), "the subscription catches up, or status names it", 0.5)
        if not self.has(site.leader, expected):
            site.counts["subscription stops with a condition", "done"] += 1
            self.subscribe()
            raise NotYet("the new subscription copies its tables")
        for host in self.judge.standbys():
            within(10, lambda: self.has(host, expected), f"{host.name} replays the rows of the subscription")
        within(15, lambda: not self.named_as_stopped(), "status no longer calls a working subscription stopped", 1)
        site.counts["subscription has every row", "done"] += 1

    def has(self, host: Host, expected: dict[str, dict[int, int]]) -> bool:
        with self.judge.session(host, DATABASE) as s:
            s.rows("BEGIN ISOLATION LEVEL REPEATABLE READ")
            found = {table: dict(s.rows(f"TABLE {table}")) for table in TABLES}
            states = {state for (state,) in s.rows("SELECT srsubstate FROM pg_subscription_rel")}
            s.rows("ROLLBACK")
        arrived = max(found["feed_journal"], default=0)
        if skipped := [n for n in range(1, arrived) if n not in found["feed_journal"]]:
            raise Violation(f"the subscription on {host.name} has the publisher's transaction {arrived}, but lacks {len(skipped)} earlier ones, "
                            f"from {skipped[0]} on")
        if arrived != self.publisher.number or not states <= {"r"}:
            return False
        if wrong := difference(expected, found):
            raise Violation(f"the subscription on {host.name} differs from the publisher: {wrong}")
        return True

    def named_as_stopped(self) -> bool:
        return any(c["name"] in STOPPED for c in conditions(self.site.leader))

    def has_stopped(self) -> bool:
        """A restore may also have gone back to a moment between two subscriptions."""
        site = self.site
        if self.publisher.subscribing:
            return True
        if not REPLACES_DATA.search(site.transcript.this_step()):
            return False
        with self.judge.session(site.leader) as s:
            return not s.rows("SELECT 1 FROM pg_subscription") or self.named_as_stopped()

    def release_workers(self) -> None:
        site = self.site
        if not (hints := [c["hint"] for c in conditions(site.leader) if c["name"] == "workers_held"]):
            return
        if any("hold_workers=null" in hint for hint in hints):
            site.leader.type("pgregentctl", "edit-config", "--force", "--quiet", "-s", "postgresql.hold_workers=null")
        restart = site.leader.type("pgregentctl", "restart", site.name, "--rolling", "--all", "--allow-fewer-standbys", "--allow-slot-loss",
                                   answer="y\n")
        site.counts["advice: restart for workers_held", "done" if restart.ok else "failed"] += 1
        raise NotYet("background workers were held")

    def subscribe(self) -> None:
        """The first subscription has PostgreSQL's defaults, and is made safe only if status says how."""
        site, first = self.site, self.publisher.slots == 0
        self.publisher.subscribing = True
        self.release_workers()
        with self.judge.session(site.leader) as s:
            exists = bool(s.rows("SELECT 1 FROM pg_subscription"))
        for statement in ("ALTER SUBSCRIPTION %s DISABLE", "ALTER SUBSCRIPTION %s SET (slot_name = NONE)", "DROP SUBSCRIPTION %s") * exists:
            site.sql(statement % SUBSCRIPTION, DATABASE)
        site.sql(SCHEMA + "TRUNCATE " + ", ".join(TABLES), DATABASE)
        options = ["synchronous_commit = on"] * (not first) + ["streaming = " + ("parallel" if site.major >= 16 else "on")] * (site.major >= 14)
        site.sql(self.publisher.new_subscription(options), DATABASE)
        self.publisher.subscribing = False
        with contextlib.suppress(NotYet):
            if first:
                site.sql(*within(ADVICE_S, lambda: CURE.search(site.leader.health().get("data_loss", {}).get("text", "")), "", 1).groups())
