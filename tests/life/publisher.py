"""A PostgreSQL outside of the cluster that keeps writing, and to which the application's database subscribes."""
import contextlib
import threading
import traceback

import psycopg2

from life.hosts import Host
from life.ledger import MODULUS
from features.pg_upgrade_rig import programs_of

DATA = "/var/lib/postgresql/publisher"
SUBSCRIPTION = "feed"
TABLES = ("feed_journal", "feed_rows")
SCHEMA = "".join(f"CREATE TABLE IF NOT EXISTS {table} (id int PRIMARY KEY, v bigint); " for table in TABLES)
ROWS = 1000
PAUSE_S = 0.2


class Publisher(threading.Thread):
    def __init__(self, host: Host) -> None:
        super().__init__(daemon=True)
        self.host, self.slots, self.number, self.error = host, 0, 0, None
        self.subscribing = False  # a statement of the judge has failed on the way
        self.turn, self.stopping = threading.RLock(), threading.Event()
        programs = programs_of(15)
        host.shell_as_postgres(f"{programs}/initdb -D {DATA} -N -A peer --wal-segsize 1 >/dev/null; "
                               f"echo 'host all all samenet trust' >>{DATA}/pg_hba.conf; {programs}/pg_ctl start -D {DATA} -l {DATA}.log -s "
                               "-o '-c listen_addresses=* -c fsync=off -c shared_buffers=16MB -c wal_level=logical -c wal_sender_timeout=8s "
                               "-c logical_decoding_work_mem=64kB'")
        self.conn = psycopg2.connect(host=host.address, user="postgres")
        self.conn.autocommit = True
        self.type(f"{SCHEMA}INSERT INTO feed_rows SELECT -i, i FROM generate_series(1, {ROWS}) i; CREATE PUBLICATION feed FOR ALL TABLES")

    def rows(self, query: str) -> list[tuple]:
        with self.turn, self.conn.cursor() as cursor:
            cursor.execute(query)
            return cursor.fetchall() if cursor.description is not None else []

    def type(self, query: str) -> None:
        self.host.transcript.add(f'{self.host.name}$ psql -c "{query}"')
        self.rows(query)

    def write(self) -> None:
        """Some transactions are large enough to be streamed before their commit."""
        with self.turn:
            n = self.number = self.number + 1
            share = 1 if n % 100 == 0 else 200
            self.rows(f"INSERT INTO feed_journal VALUES ({n}, {n}); INSERT INTO feed_rows VALUES ({n}, {n}); "
                      f"DELETE FROM feed_rows WHERE id = {n - 40} AND id > 0; "
                      f"UPDATE feed_rows SET v = (v * 31 + {n}) % {MODULUS} WHERE abs(id) % {share} = {n % share}")

    def run(self) -> None:
        try:
            while not self.stopping.wait(PAUSE_S):
                self.write()
        except psycopg2.Error:
            self.error = traceback.format_exc()

    def stop(self) -> None:
        self.stopping.set()
        if self.is_alive():
            self.join(60)

    def content(self) -> dict[str, dict[int, int]]:
        return {table: dict(self.rows(f"TABLE {table}")) for table in TABLES}

    def new_subscription(self, options: list[str]) -> str:
        """Drops the earlier slots, and returns the statement. A lost site may return with the earlier subscription, so the slot gets a new name."""
        with contextlib.suppress(psycopg2.errors.ObjectInUse):
            self.type("SELECT pg_terminate_backend(active_pid, 5000) FROM pg_replication_slots; "
                      "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots")
        self.slots += 1
        return (f"CREATE SUBSCRIPTION {SUBSCRIPTION} CONNECTION 'host={self.host.address} user=postgres tcp_user_timeout=10000' PUBLICATION feed "
                f"WITH ({', '.join([f'slot_name = feed{self.slots}', *options])})")
