"""A cluster for pgregentctl pg-upgrade, with data of every kind, and programs of the new version that can be held at chosen points."""
import contextlib
import json
import os
import subprocess

import pytest

from basics import servers
from features import poolers
from members.cluster import Cluster, Member
from members.incidents import connect, edit_file
from basics.util import ROOT, free_port, give_to_pg_user, pg_bin, program, wait_until

BOUND = 120
SCHEMA = """
CREATE EXTENSION amcheck;
CREATE EXTENSION hstore VERSION '1.7';
CREATE TABLE probe(v bigint, who text);
CREATE TABLE plain(id serial PRIMARY KEY, attributes hstore, long text);
CREATE TABLE far(id int PRIMARY KEY USING INDEX TABLESPACE far, filler text) TABLESPACE far;
CREATE UNLOGGED TABLE unlogged(id serial PRIMARY KEY);
INSERT INTO plain(attributes, long) SELECT hstore('n', n::text), CASE WHEN n % 500 = 0 THEN
    (SELECT string_agg(md5(n || ' ' || k), '') FROM generate_series(1, 400) k) END FROM generate_series(1, 5000) n;
INSERT INTO far SELECT n, repeat('x', 200) FROM generate_series(1, 5000) n;
INSERT INTO unlogged SELECT FROM generate_series(1, 1000);
DELETE FROM far WHERE id % 3 = 0;
SELECT lo_from_bytea(4711, convert_to(repeat('large', 9000), 'UTF8'));
CREATE MATERIALIZED VIEW summary AS SELECT id % 10 AS rest, count(*) FROM plain GROUP BY 1;
"""
# It waits while the file hold-NAME exists; for pg_upgrade that is after it has linked the files.
WRAPPER = """#!/bin/sh
case "$*" in -V|--version|*--check*) exec {real} "$@" ;; esac
hold() {{ while [ -e {dir}/hold-{name} ]; do touch {dir}/held-{name}; sleep 0.05; done; }}
{body}
"""


def programs_of(major: int) -> str:
    top = os.path.join(ROOT, "build/debs/pg%d" % major)
    if os.path.isdir("/usr/lib/postgresql/%d/bin" % major):
        return "/usr/lib/postgresql/%d/bin" % major
    if os.path.exists(top + ".unavailable"):
        with open(top + ".unavailable") as f:
            pytest.skip("PostgreSQL %d IS NOT TESTED: %s" % (major, f.read().strip()))
    assert os.path.exists(top + ".ready"), "make build/debs/pg%d.ready fetches it" % major
    return top + "/usr/lib/postgresql/%d/bin" % major


class PlacedMember(Member):
    """It has its own tablespace location. Except for n2, its WAL is outside of the data directory."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        super().__init__(cluster, name)
        self.tablespace, self.wal = self.dir + "/far", self.dir + "/wal"
        os.mkdir(self.tablespace)
        give_to_pg_user(self.tablespace)
        options = ["checkpoint: fast"] + (["waldir: " + self.wal] if name != "n2" else [])
        options += ["tablespace-mapping: %s/n%d/far=%s" % (cluster.base, n, self.tablespace) for n in range(3) if name != "n%d" % n]
        edit_file(self, "  basebackup:\n", "  basebackup:\n" + "".join("  - %s\n" % o for o in options))
        edit_file(self, "  initdb:\n", "  initdb:\n  - waldir: %s\n" % self.wal)

    def major(self) -> int:
        with open(self.dir + "/data/PG_VERSION") as f:
            return int(f.read())

    def serves(self, major: int) -> bool:
        return self.try_sql("SELECT current_setting('server_version_num')::int / 10000") == [(major,)]

    def leftovers(self) -> list[str]:
        """What an upgrade has made and no longer needs."""
        found = [n for n in os.listdir(self.dir) + os.listdir(self.dir + "/data") if "upgrade" in n]
        return found + [n for n in os.listdir(self.tablespace) if not n.startswith("PG_%d_" % self.major())]

    def content(self) -> dict[str, object]:
        tables = self.sql("SELECT oid::regclass::text FROM pg_class WHERE relkind IN ('r', 'm') AND relpersistence = 'p' "
                          "AND relnamespace = 'public'::regnamespace")
        queries = ["SELECT '{0}', md5(string_agg(t::text, ',' ORDER BY t::text COLLATE \"C\")) FROM {0} t".format(t) for t, in tables]
        return dict(self.sql(" UNION ALL ".join(queries + ["SELECT 'large object', md5(lo_get(4711))"])))

    def check_integrity(self, bin_dir: str) -> None:
        done = subprocess.run([bin_dir + "/pg_amcheck", "-h", "127.0.0.1", "-p", str(self.pg), "-U", "postgres", "--heapallindexed",
                               "--exclude-table=unlogged", "postgres"], capture_output=True, text=True, timeout=BOUND)
        assert done.returncode == 0 and not done.stdout, (self.name, done.stdout, done.stderr)


class Upgrade:
    def __init__(self, base: str, to: int = servers.UPGRADE_MAJOR, n: int = 3, member: type = PlacedMember, checksums: bool = True,
                 **cluster) -> None:
        servers.begin_below(to)
        self.to, self.real_bin, self.bin = to, programs_of(to), os.path.join(base, "programs")
        self.old_bin = os.path.dirname(pg_bin("postgres"))
        os.mkdir(self.bin)
        give_to_pg_user(self.bin)
        for name in os.listdir(self.real_bin):
            self.install(name)
        self.c = Cluster(base, n=n, member=member, **{"ttl": 10, "retry_timeout": 3, **cluster})
        for m in self.c.members if not checksums else []:
            edit_file(m, "  - data-checksums\n", "")

    def install(self, name: str) -> None:
        real, path = os.path.join(self.real_bin, name), os.path.join(self.bin, name)
        if name not in ("initdb", "pg_dumpall", "pg_restore", "pg_upgrade", "vacuumdb"):
            os.symlink(real, path)
            return
        body = '%s "$@" || exit; hold' % real if name == "pg_upgrade" else 'hold; exec %s "$@"' % real
        if name == "vacuumdb":  # pg_upgrade runs it too, with other options
            body = 'case "$*" in *--analyze-in-stages*) hold ;; esac; exec %s "$@"' % real
        with open(path, "w") as f:
            f.write(WRAPPER.format(real=real, dir=self.bin, name=name, body=body))
        os.chmod(path, 0o755)

    def start(self, more_sql: str = "") -> "Upgrade":
        first = self.c.members[0]
        first.start()
        wait_until(lambda: first.is_primary() and self.c.store.get("initialize"), BOUND, "n0 leads")
        self.old = first.major()
        # In strict synchronous mode there is no standby yet.
        with contextlib.closing(connect(first, options="-c synchronous_commit=local")) as conn:
            conn.autocommit = True
            for statement in ("CREATE TABLESPACE far LOCATION '%s'" % first.tablespace, SCHEMA + more_sql, "VACUUM"):
                conn.cursor().execute(statement)
        self.c.start()
        self.c.wait_followed(first, BOUND)
        return self

    def hold(self, name: str) -> None:
        for prefix in ("held-", "hold-"):
            with open(os.path.join(self.bin, prefix + name), "w"):
                pass
        os.unlink(os.path.join(self.bin, "held-" + name))

    def wait_held(self, name: str) -> None:
        wait_until(lambda: os.path.exists(os.path.join(self.bin, "held-" + name)), BOUND, lambda: "%s runs: %s" % (name, self.state()))

    def release(self, name: str) -> None:
        os.unlink(os.path.join(self.bin, "hold-" + name))

    def ctl(self, *args: str, text: str = "", status: int | None = 0) -> str:
        env = {k: v for k, v in os.environ.items() if not k.startswith("PATRONI") and k != "RUNTIME_DIRECTORY"}
        done = subprocess.run([program("pgregentctl"), "-c", self.c.members[0].yml, *args], input=text, text=True, timeout=5 * BOUND,
                              env=dict(env, HOME=self.c.base), stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        assert status is None or done.returncode == status, done.stdout
        return done.stdout

    def command(self, *args: str, **kw) -> str:
        return self.ctl("pg-upgrade", "--to", str(self.to), "--bin-dir", self.bin, *args, **kw)

    def request(self, keep: str, **more) -> None:
        """Without the checks of pgregentctl. A member that has just restarted may not be listed as streaming yet."""
        body, answers = dict(action="start", to=self.to, bin_dir=self.bin, keep=keep, **more), []

        def accepted() -> bool:
            answers.append(self.c.leader().status("/pgregent/pg-upgrade", "POST", body, BOUND))
            return answers[-1][0] == 200
        wait_until(accepted, BOUND, lambda: "the request is accepted: %s" % (answers[-1],), 0.5)
        started = json.loads(answers[-1][1])["upgrade"]["id"]
        wait_until(lambda: self.state().get("id") == started, BOUND, "the DCS has the request")

    def state(self) -> dict:
        for m in self.c.members:
            code, text = m.status("/pgregent/pg-upgrade", "POST", {"action": "show"})
            if code == 200:
                return json.loads(text)["upgrade"] or {}
        return {}

    def stored(self) -> dict:
        return json.loads(self.c.store.get("pg_upgrade") or "{}")

    def wait_phase(self, phase: str) -> dict:
        wait_until(lambda: self.stored().get("phase") == phase, BOUND, lambda: "phase %s: %s" % (phase, self.stored()), 0.1)
        return self.stored()

    def wait_serving(self, major: int, members: list[PlacedMember]) -> PlacedMember:
        """Returns the leader, once the others stream from it."""
        def whole() -> PlacedMember | None:
            leader = self.c.leader()
            if leader in members and leader.is_primary() and all(m.serves(major) for m in members):
                return leader if all(m is leader or m.streams_from_somebody() for m in members) else None
        return wait_until(whole, BOUND, lambda: "%s serve %d: %s" % ([m.name for m in members], major, self.ctl("list", status=None)), 0.2)

    def assert_alike(self, members: list[PlacedMember]) -> None:
        leader = self.c.leader()
        lsn = leader.sql("SELECT pg_current_wal_flush_lsn()::text")[0][0]
        for m in members:
            wait_until(lambda: m is leader or m.sql("SELECT pg_last_wal_replay_lsn() >= '%s'" % lsn)[0][0], BOUND, m.name + " replays")
            assert m.content() == leader.content(), m.name
            m.check_integrity(self.real_bin)

    def switch_to(self, m: PlacedMember) -> None:
        self.c.wait_followed(self.c.leader(), BOUND)
        wait_until(lambda: self.c.leader() is m or "Successfully" in self.ctl("switchover", "--candidate", m.name, "--force", status=None),
                   BOUND, m.name + " takes over", 0.5)
        assert self.wait_serving(m.major(), self.c.members) is m


class PooledMember(PlacedMember):
    def __init__(self, cluster: Cluster, name: str) -> None:
        super().__init__(cluster, name)
        self.write_port = free_port()
        self.section = {"listen": "127.0.0.1:%d" % self.write_port, "authentication": {"password": poolers.ROLE_PASSWORD},
                        "parameters": {"default_pool_size": 8}}
        self.save()

    save, report, pool, leads_to = (getattr(poolers.PoolerMember, name) for name in ("save", "report", "pool", "leads_to"))


def with_poolers(base: str, **cluster) -> Upgrade:
    postgresql = {"use_pg_rewind": True, "pg_hba": poolers.HBA, "parameters": {"max_connections": 60, "password_encryption": "scram-sha-256"}}
    return Upgrade(base, member=PooledMember, postgresql=postgresql, **cluster)
