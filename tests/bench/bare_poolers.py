"""The servers of bare_postgres.py behind three PgBouncers, and a script that pauses them for a switchover. What the clients wait here is the
share of PostgreSQL and PgBouncer alone."""
import concurrent.futures
import contextlib

from features import poolers
from bare_postgres import Bare, Server
from basics.util import Process, as_pg_user, free_port, wait_until

INI = """[databases]
* = host=127.0.0.1 port={server} auth_user=pgbouncer
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = {port}
unix_socket_dir =
auth_type = md5
auth_file = {users}
admin_users = pgbouncer
pool_mode = transaction
default_pool_size = 8
max_client_conn = 1000
listen_backlog = 1024
server_login_retry = 0.1
log_connections = 0
log_disconnections = 0
log_stats = 0
"""


class Pooler:
    def __init__(self, base: str, number: int, server: Server) -> None:
        self.write_port, self.ini, self.users = free_port(), "%s/pgbouncer%d.ini" % (base, number), base + "/users.txt"
        with open(self.users, "w") as f:
            f.write('"pgbouncer" "%s"\n' % poolers.PASSWORD)
        self.lead_to(server)
        self.process = Process(["/usr/sbin/pgbouncer", self.ini], self.ini + ".log", **as_pg_user())
        wait_until(lambda: poolers.refusal(self.write_port) is None, poolers.BOUND, "PgBouncer admits the application")
        self.console = poolers.connect(self.write_port, user="pgbouncer", dbname="pgbouncer")

    def lead_to(self, server: Server) -> None:
        with open(self.ini, "w") as f:
            f.write(INI.format(server=server.pg, port=self.write_port, users=self.users))


class BarePoolers(Bare):
    def __init__(self, base: str) -> None:
        super().__init__(base)
        self.base = base
        self.poolers: list[Pooler] = []

    def start(self) -> None:
        super().start()
        for m in self.members:
            with open(m.path("pg_hba.conf"), "w") as f:
                f.write("\n".join(["host replication postgres 127.0.0.1/32 trust", *poolers.HBA, ""]))
        self.primary.sql("SELECT pg_reload_conf()")
        self.primary.sql("CREATE ROLE pgbouncer SUPERUSER LOGIN PASSWORD '%s'" % poolers.PASSWORD)
        poolers.create_application(self.settled())
        for number in range(3):
            self.poolers.append(Pooler(self.base, number, self.primary))

    def stop(self) -> None:
        for pooler in self.poolers:
            pooler.process.kill()
        super().stop()

    def tell_all(self, command: str) -> None:
        with concurrent.futures.ThreadPoolExecutor() as threads:
            list(threads.map(lambda pooler: poolers.ask(pooler.console, command), self.poolers))

    def prepare_stop(self, leader: Server) -> None:
        super().prepare_stop(leader)
        self.tell_all("PAUSE")

    def switchover(self, leader: Server) -> None:
        super().switchover(leader)
        for pooler in self.poolers:
            pooler.lead_to(self.primary)
        self.tell_all("RELOAD")
        with contextlib.closing(self.primary.connect()) as conn:
            wait_until(lambda: poolers.ask(conn, "SELECT NOT pg_is_in_recovery()")[0][0], poolers.BOUND, "the promotion", every=0.002)
        self.tell_all("RESUME")
        self.settled()
