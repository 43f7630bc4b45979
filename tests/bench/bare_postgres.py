"""Three PostgreSQL servers with no agent and no store, and a script that does the least that a handover needs: what a writer misses here is
PostgreSQL's own share, which no agent can go below on this machine. Nothing of it is safe; it is a yardstick."""
import contextlib
import os
import signal
import struct
import subprocess

import psycopg2

from basics.util import Process, alive, as_pg_user, descendants, free_port, pg_bin, wait_until

LOOK_S = 0.002
SHUT_DOWN = 1  # DB_SHUTDOWNED


class Server:
    def __init__(self, base, name):
        self.name, self.pg, self.proc = name, free_port(), None
        self.data, self.log = os.path.join(base, name), os.path.join(base, name + ".log")

    def path(self, name):
        return os.path.join(self.data, name)

    def start(self):
        self.proc = Process([pg_bin("postgres"), "-D", self.data, "-p", str(self.pg), "-k", "", "-h", "127.0.0.1",
                             "--wal_keep_size=128MB", "--wal_log_hints=on", "--wal_retrieve_retry_interval=100ms",
                             "--recovery_init_sync_method=syncfs"], self.log, **as_pg_user())

    def connect(self):
        c = psycopg2.connect(host="127.0.0.1", port=self.pg, user="postgres", dbname="postgres", connect_timeout=3)
        c.autocommit = True
        return c

    def sql(self, text):
        with contextlib.closing(self.connect()) as c:
            cur = c.cursor()
            cur.execute(text)
            return cur.fetchall() if cur.description else None

    def says(self, text):
        try:
            return self.sql(text) == [(True,)]
        except psycopg2.Error:
            return False

    def follow(self, leader):
        with open(self.path("postgresql.auto.conf"), "w") as f:
            f.write("primary_conninfo = 'host=127.0.0.1 port=%d user=postgres'\n" % leader.pg)
        open(self.path("standby.signal"), "w").close()
        if self.proc is not None and self.proc.proc.poll() is None:
            self.proc.signal(signal.SIGHUP)
        else:
            self.start()

    def shutdown_checkpoint(self):
        """Where it begins; None while the server still writes."""
        with open(self.path("global/pg_control"), "rb") as f:
            state, lsn = struct.unpack_from("=i12xQ", f.read(40), 16)
        return lsn if state == SHUT_DOWN else None


class Bare:
    def __init__(self, base):
        self.members = [Server(base, "n%d" % i) for i in range(3)]
        self.primary = self.members[0]

    def start(self):
        first = self.primary
        subprocess.run([pg_bin("initdb"), "-D", first.data, "-U", "postgres", "-A", "trust", "--data-checksums", "--no-sync"],
                       check=True, stdout=subprocess.DEVNULL, cwd="/", **as_pg_user())
        first.start()
        wait_until(lambda: first.says("SELECT true"), 60, "the primary answers")
        for m in self.members[1:]:
            subprocess.run([pg_bin("pg_basebackup"), "-D", m.data, "-h", "127.0.0.1", "-p", str(first.pg), "-U", "postgres",
                            "--checkpoint=fast", "--no-sync"], check=True, cwd="/", **as_pg_user())

    def stop(self):
        for m in self.members:
            if m.proc is not None and m.proc.proc.poll() is None:
                m.proc.signal(signal.SIGQUIT)
                m.proc.wait()

    def leader(self):
        return self.primary

    def settled(self):
        """The others follow only now, when the writer no longer waits."""
        for m in self.members:
            if m is not self.primary:
                m.follow(self.primary)
        wait_until(lambda: self.primary.says("SELECT count(*) = 2 FROM pg_stat_replication WHERE state = 'streaming'"), 60, "both stream")
        return self.primary

    def prepare_stop(self, leader):
        leader.sql("CHECKPOINT")

    def switchover(self, leader):
        self.primary = next(m for m in self.members if m is not leader)
        with contextlib.closing(self.primary.connect()) as held:
            def has_last_record():
                cur = held.cursor()
                cur.execute("SELECT pg_last_wal_receive_lsn() - '0/0'")
                return cur.fetchone()[0] > leader.shutdown_checkpoint()
            self.prepare_stop(leader)
            leader.proc.signal(signal.SIGINT)
            wait_until(leader.shutdown_checkpoint, 60, "the shutdown checkpoint", every=LOOK_S)
            wait_until(has_last_record, 60, "the standby has it", every=LOOK_S)
            open(self.primary.path("promote"), "w").close()
            self.primary.proc.signal(signal.SIGUSR1)
            leader.proc.wait()

    def killed_postmaster(self, leader):
        children = descendants(leader.proc.pid)
        leader.proc.kill()
        for pid in children:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        wait_until(lambda: not any(map(alive, children)), 60, "its children have ended", every=LOOK_S)
        leader.proc.wait()
        leader.start()
