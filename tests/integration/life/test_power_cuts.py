"""Power cuts that lose unsynced data, on a node whose data directory has a parent that belongs to root."""
import contextlib
import os
import sys

import pytest

from basics import util
from basics.util import pg_bin, wait_until
from namespaces.machines import CONFIG, machines_on_bridge, token_in, wait_cluster

sys.path.insert(0, os.path.join(util.ROOT, "tests"))
from life import disks  # noqa: E402
from life.hosts import Host, Transcript  # noqa: E402

pytestmark = pytest.mark.root
DATA, WAL, ROWS = "/var/lib/srv/pg", "/var/lib/wal", 100000
WAITS = "/run/postgresql/waits"


@pytest.fixture
def new_host(work):
    def mount(host):
        host.ok("mkdir", "-p", os.path.dirname(DATA))
        host.make_directory(WAL)
        host.disks.mount(WAL)

    def make(number, file_system):
        if obstacle := disks.obstacle(file_system):
            pytest.skip(obstacle)
        host = Host(number, work, Transcript(work + "/transcript.txt", False), [], mount, file_system)
        stack.callback(host.power_off)
        return host
    with machines_on_bridge(work, 0), contextlib.ExitStack() as stack:
        yield make


def wrap(host, name, script):
    """Until the machine loses power, the script runs in place of the program, which it calls as $program."""
    program = os.path.realpath(pg_bin(name))
    # An unpacked PostgreSQL finds usr/share relative to its programs.
    usr, below = program.rsplit("/lib/", 1)
    host.write("/etc/wrapper", f'#!/bin/sh\nprogram=/run/real/lib/{below}\n[ "$1" = --version ] && exec $program "$@"\n{script}\n')
    host.ok("sh", "-ec", f"chmod 755 /etc/wrapper; mount -m --bind {usr} /run/real; mount --bind /etc/wrapper {program}")


def cut_when_the_wrapper_waits(host):
    wait_until(lambda: os.path.exists(host.path_of(WAITS)), 120, host.logged)
    host.cut()


def leader_and_joined_node(new_host, file_system):
    first, second = new_host(1, "ext4"), new_host(2, file_system)
    token = token_in(first.must("pgregent", "init", "--no-start"))
    first.start_agent()
    wait_cluster([first], bound=180)
    first.must("pgregentctl", "edit-config", "--force", "-s", "ttl=40", "-s", f"postgresql.basebackup=[checkpoint: fast, waldir: {WAL}/wal]")
    first.sql(f"CREATE TABLE t AS SELECT generate_series(1, {ROWS}) n")
    second.must("pgregent", "join", token, "--no-start", "--data-dir", DATA)
    return first, second


def assert_has_all_rows(host):
    query = ["setpriv", "--reuid", "postgres", "psql", "-XAth", "/run/postgresql", "-c", "SELECT count(*) FROM t"]
    assert wait_until(lambda: host.run(*query).stdout, 180, host.logged, 1) == f"{ROWS}\n"


@pytest.mark.parametrize("file_system", ["ext4", "xfs"])
def test_a_cut_loses_exactly_what_was_not_synced(new_host, file_system):
    host = new_host(1, file_system)
    host.ok("sh", "-ec", f"cd {WAL}; echo kept >synced; sync synced .; echo lost >unsynced")
    host.cut()
    host.boot(agent=False)
    assert host.run("cat", WAL + "/synced", WAL + "/unsynced").stdout == "kept\n"


def test_a_clone_whose_last_file_was_not_synced_is_made_again(new_host):
    first, second = leader_and_joined_node(new_host, "ext4")
    table = first.sql("SELECT pg_relation_filepath('t')")
    wrap(second, "pg_basebackup", f'$program --no-sync "$@" && find {DATA} {WAL} ! -path {DATA}/{table} -exec sync {{}} + && : >{WAITS}; sleep 600')
    second.start_agent()
    cut_when_the_wrapper_waits(second)
    second.boot()
    assert_has_all_rows(second)


def test_the_files_of_a_replica_method_are_synced_on_every_volume(new_host):
    first, second = leader_and_joined_node(new_host, "xfs")
    # The cut comes before PostgreSQL's start, which would sync the files.
    wrap(second, "postgres", f'case "$*" in *" -C "*|-C*|*--describe*) exec $program "$@";; esac; : >{WAITS}; sleep 600')
    second.write("/etc/method", f"#!/bin/sh\nexec {pg_bin('pg_basebackup')} --no-sync -c fast -D {DATA} --waldir {WAL}/wal "
                                '-d "$(for word; do echo "$word" | sed -n "s/^--connstring=//p"; done)"\n')
    second.shell(f"chmod 755 /etc/method; sed -i 's|^postgresql:$|&\\n  create_replica_methods: [own]\\n  own: {{command: /etc/method}}|' {CONFIG}")
    second.start_agent()
    cut_when_the_wrapper_waits(second)
    second.boot(agent=False)
    assert second.ok("sh", "-c", f"tr -d '\\0' <$(ls {WAL}/wal/0000* | head -n 1) | wc -c") != "0\n"
    second.start_agent()
    assert_has_all_rows(second)
    assert second.logged().count("creating replica method=own") == 1


def test_init_can_be_repeated_after_a_cut_during_initdb(new_host):
    host = new_host(1, "ext4")
    wrap(host, "initdb", f'$program --no-sync "$@" && sync {DATA} {DATA}/PG_VERSION && : >{WAITS}; sleep 600')
    host.start("pgregent", "init", "--data-dir", DATA)
    cut_when_the_wrapper_waits(host)
    host.boot(agent=False)
    host.start("pgregent", "init", "--data-dir", DATA)
    wait_cluster([host], bound=180)
