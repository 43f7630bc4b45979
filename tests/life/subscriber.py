"""A PostgreSQL outside of the cluster that subscribes to the journal through a permanent logical slot, or one that it creates itself."""
import json
import time

import yaml

from life.application import DATABASE
from life.hosts import Host
from life.ledger import Ledger, Violation
from namespaces.machines import PASSWORD
from features.pg_upgrade_rig import programs_of

DATA = "/var/lib/postgresql/subscriber"
ERROR_PATIENCE = 12


class Subscriber:
    def __init__(self, host: Host, creates_slot: bool) -> None:
        self.creates_slot = creates_slot
        self.host, self.slots, self.first, self.behind_since = host, 0, None, None
        programs = programs_of(15)
        host.shell_as_postgres(f"{programs}/initdb -D {DATA} -N -A peer >/dev/null; {programs}/pg_ctl start -D {DATA} -l {DATA}.log -s "
                               "-o '-c fsync=off -c shared_buffers=16MB -c wal_retrieve_retry_interval=1s -c wal_receiver_timeout=10s'")
        # No primary key: after a change of leader, a change may arrive a second time.
        self.type("CREATE TABLE journal (n int, parent int)")

    @property
    def slot(self) -> str:
        return f"journal{self.slots}"

    def define_slot(self, node: Host) -> None:
        """It replaces the earlier ones. Other slots, such as that of a second site, stay."""
        slot = json.dumps({"type": "logical", "database": DATABASE, "plugin": "pgoutput"})
        earlier = [name for name in yaml.safe_load(node.look("show-config")).get("slots", {}) if name.startswith("journal") and name != self.slot]
        node.must("pgregentctl", "edit-config", "--force", "--quiet", f"--set=slots.{self.slot}={slot}", *[f"--set=slots.{n}=null" for n in earlier])

    def type(self, query: str) -> None:
        self.host.transcript.add(f'{self.host.name}$ psql -c "{query}"')
        self.host.sql(query)

    @staticmethod
    def connection(addresses: list[str]) -> str:
        """An apply worker ignores connect_timeout, and would wait for hours for a machine that loses its power during the login."""
        return (f"host={','.join(addresses)} dbname={DATABASE} user=dba password={PASSWORD} target_session_attrs=read-write connect_timeout=3 "
                "tcp_user_timeout=10000 keepalives_idle=3 keepalives_interval=2")

    def unsubscribe(self) -> None:
        if self.first is not None:
            for query in ("ALTER SUBSCRIPTION s DISABLE", "ALTER SUBSCRIPTION s SET (slot_name = NONE)", "DROP SUBSCRIPTION s", "TRUNCATE journal"):
                self.type(query)
        self.first = self.behind_since = None

    def subscribe(self, addresses: list[str], first: int) -> None:
        """Every transaction from the number `first` on has to arrive. CREATE SUBSCRIPTION fails if it meets a standby
        that is restarting to copy the slot, so the first address has to be the leader's."""
        self.type(f"CREATE SUBSCRIPTION s CONNECTION '{self.connection(addresses)}' PUBLICATION journal "
                  f"WITH (create_slot = {self.creates_slot}, slot_name = {self.slot}, copy_data = false)")
        self.first, self.addresses = first, addresses

    def follow(self, addresses: list[str]) -> None:
        if self.first is not None and set(addresses) != set(self.addresses):
            self.type(f"ALTER SUBSCRIPTION s CONNECTION '{self.connection(addresses)}'")
            self.addresses = addresses

    def has(self, ledger: Ledger, head: int) -> bool:
        """A gap is a violation. Transactions that a restore has taken back from the cluster may remain."""
        rows = {int(n) for n in self.host.sql("SELECT n FROM journal").split()}
        wanted = [t.number for t in ledger.chain(head) if t.number >= self.first]
        arrived = max((n for n in wanted if n in rows), default=0)
        if skipped := [n for n in wanted if n < arrived and n not in rows]:
            raise Violation(f"the subscriber has transaction {arrived}, but lacks {len(skipped)} earlier ones, from {skipped[0]} on")
        if arrived == head:
            self.behind_since = None
        return arrived == head

    def stopped_with_error(self) -> bool:
        """Its log has new errors, and it has not caught up for a while."""
        errors = self.host.read(DATA + ".log").count("ERROR:")
        self.behind_since = self.behind_since or (time.monotonic(), errors)
        return time.monotonic() - self.behind_since[0] > ERROR_PATIENCE and errors > self.behind_since[1] + 2
