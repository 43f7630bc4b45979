"""Each cell of docs/reference/beyond-tables.md. A test runs a chain of operations on one cluster, and reports all its wrong cells."""
import contextlib
import os
from collections.abc import Callable, Iterator

import pytest

from basics.util import ROOT, wait_until
from features.pg_upgrade_rig import programs_of
from grid_judge import Judge
from grid_page import WHOLE, grid_in, read_grid
from grid_rows import ROWS
from grid_site import BOUND, NEXT_ADDRESS, UPGRADES, WITH_CRON, site_of
from namespaces.machines import Machine

COLUMNS: list[str] = []


def drives(*columns: str) -> Callable:
    """Declares the columns that a test drives. It runs on both versions, and fails unless it has judged exactly these."""
    COLUMNS.extend(columns)

    def declare(test: Callable) -> Callable:
        test.columns = columns
        return pytest.mark.root(pytest.mark.parametrize("major", UPGRADES, ids=lambda major: f"pg{major}")(test))
    return declare


@pytest.fixture
def cluster(request: pytest.FixtureRequest, work: str, major: int, monkeypatch: pytest.MonkeyPatch) -> Callable:
    monkeypatch.setenv("PGREGENT_PG_BIN", programs_of(major))

    @contextlib.contextmanager
    def judged(nodes: int, more_members: int = 0, spare: bool = False, backup: bool = False, with_cron: bool = True) -> Iterator[Judge]:
        with site_of(work, major, nodes + more_members, spare) as site:
            if nodes:
                site.create(nodes, with_cron, *["--backup", site.repository] * backup)
            else:
                site.create_without_agent()
            judge = Judge(site, with_cron)
            try:
                yield judge
            finally:
                print("\n".join(["wrong cells:", *judge.wrong]))
            assert not judge.wrong, "\n".join(judge.wrong)
            assert tuple(judge.columns) == request.function.columns
    return judged


def ctl(judge: Judge, *words: str) -> None:
    judge.command(judge.site.leader(), "pgregentctl", *words)


def wait_for_another_leader(judge: Judge, old: Machine) -> None:
    wait_until(lambda: judge.site.leader() is not old, BOUND, "another member leads", every=0.5)


def cut(m: Machine, others: list[Machine], verb: str = "add") -> None:
    """The outside world still reaches both sides."""
    for other in others:
        m.ok("ip", "route", verb, "blackhole", other.address)


def back_up(judge: Judge) -> None:
    judge.set_up()
    judge.site.succeed(judge.site.leader(), "pgregentctl", "backup", "now")


def restore_target(judge: Judge) -> str:
    """Every peer gets past it, and into another WAL segment."""
    (target,), = judge.site.sql("SELECT pg_current_wal_insert_lsn()")
    judge.site.application.commit_more(5)
    (segment,), = judge.site.sql("SELECT pg_walfile_name(pg_switch_wal())")
    judge.site.wait_for(f"SELECT last_archived_wal >= '{segment}' FROM pg_stat_archiver")
    judge.site.application.commit_more(5)
    return target


@drives("init --adopt", "move", "upgrade", "join", "stop, then start", "leave")
def test_nodes_and_agents(cluster):
    with cluster(0, more_members=2) as judge:
        site = judge.site
        first, second = site.members
        with judge.operation("init --adopt"):
            first.init_cluster("--adopt", "--restart", "--address", first.address, *site.programs)
            wait_until(lambda: first.members().get(first.name) == ("Leader", "running"), BOUND, "the adopted server leads", every=1)
        site.apply_noted_settings()
        with judge.operation("move"):
            first.terminate_agent()
            first.agent.wait(BOUND)
            first.ok("ip", "address", "flush", "dev", "eth0")
            first.ok("ip", "address", "add", NEXT_ADDRESS + "/24", "dev", "eth0")
            first.address = NEXT_ADDRESS
            first.start("pgregent", "move")
        with judge.operation("upgrade", beside=True):
            ctl(judge, "upgrade")
        with judge.operation("join", beside=True):
            second.start("pgregent", "join", site.token(), "--data-dir", site.data_directory, *site.programs)
            site.nodes = 2
            site.wait_streaming(1)
            site.wait_for_slot_copies()
        with judge.operation("stop, then start"):
            ctl(judge, "stop", "--force")
            judge.command(first, "pgregentctl", "start")
            site.wait_streaming(1)
        with judge.operation("leave", beside=True):
            judge.command(first, "pgregent", "leave", second.name, "--force")
            site.wait_streaming(0)


@drives("restart", "switchover", "restart --rolling", "failover", "reinit")
def test_planned_operations(cluster):
    with cluster(2) as judge:
        site = judge.site
        with judge.operation("restart"):
            ctl(judge, "restart", "main", site.leader().name, "--force")
            site.wait_streaming(1)
        for column, options in [("switchover", []), ("restart --rolling", ["--all"])]:
            with judge.operation(column):
                old = site.leader()
                ctl(judge, *column.split(), *options, "--force")
                wait_for_another_leader(judge, old)
                site.wait_streaming(1)
        with judge.operation("failover"):
            old = site.leader()
            (replica,) = set(site.members) - {old}
            ctl(judge, "failover", "--candidate", replica.name, "--force")
            wait_for_another_leader(judge, old)
            site.wait_streaming(1)
        with judge.operation("reinit", beside=True):
            (replica,) = set(site.members) - {site.leader()}
            ctl(judge, "reinit", "main", replica.name, "--force", "--wait")
            site.wait_streaming(1)
            site.wait_for_slot_copies()


@drives("stop of the agent", "lost machine", "network cut", "rewind")
def test_failovers(cluster):
    with cluster(3) as judge:
        site = judge.site

        def wait_for_a_quorum() -> Machine:
            site.wait_for("SELECT count(*) = 2 FROM pg_stat_replication WHERE sync_state = 'quorum'")
            wait_until(lambda: len(site.members[0].voters()) == 3, BOUND, "three nodes vote", every=2)
            return site.leader()
        with judge.operation("stop of the agent"):
            old = wait_for_a_quorum()
            old.terminate_agent()
            old.agent.wait(BOUND)
            wait_for_another_leader(judge, old)
        old.power_off()
        site.boot(old)
        site.wait_streaming(2)
        with judge.operation("lost machine"):
            old = wait_for_a_quorum()
            old.power_off()
            wait_for_another_leader(judge, old)
        site.boot(old)
        site.wait_streaming(2)
        with judge.operation("network cut"):
            old = wait_for_a_quorum()
            others = [m for m in site.members if m is not old]
            rewinds = old.logged().count("running pg_rewind")
            cut(old, others)
            wait_for_another_leader(judge, old)
        site.stopped = [old]
        with judge.operation("rewind", beside=True):
            cut(old, others, "delete")
            site.stopped = []
            site.wait_streaming(2)
            site.wait_for_slot_copies()
            assert old.logged().count("running pg_rewind") > rewinds


@drives("restore", "restore --undo")
def test_restore_and_back(cluster):
    with cluster(2, backup=True) as judge:
        back_up(judge)
        with judge.operation("restore"):
            at_target = judge.remember()
            target = restore_target(judge)
            ctl(judge, "restore", "--to", target, "--force")
            before = judge.before_last_command
            judge.go_back(at_target)
            judge.site.wait_streaming(1)
        with judge.operation("restore --undo"):
            ctl(judge, "restore", "--undo", "--force")
            judge.go_back(before)
            judge.site.wait_streaming(1)


@drives("backup verify", "restore --copy", "init --from-backup")
def test_copies_from_the_backup(cluster):
    with cluster(1, spare=True, backup=True) as judge:
        site = judge.site
        back_up(judge)
        target = restore_target(judge)
        with judge.operation("backup verify", beside=True):
            ctl(judge, "backup", "verify")
        with judge.operation("restore --copy", beside=True):
            ctl(judge, "restore", "--to", target, "--copy", "--force")
            assert "restored" in site.succeed(site.leader(), "pgregentctl", "psql", "--copy", "-c", "SELECT 'restored' FROM public.journal LIMIT 1")
        with judge.operation("init --from-backup", beside=True, copy=site.spare):
            site.spare.start("pgregent", "init", "--from-backup", site.repository, *site.programs)
            site.wait_for("SELECT NOT pg_is_in_recovery()", on=site.spare)


@drives("pg-upgrade --check", "pg-upgrade", "pg-upgrade --back")
def test_upgrade_and_back(cluster, major):
    with cluster(2, with_cron=UPGRADES[major] in WITH_CRON) as judge:
        site = judge.site
        kept = site.members[1]
        upgrade = ("pg-upgrade", "--to", str(UPGRADES[major]), "--bin-dir", programs_of(UPGRADES[major]), "--keep", kept.name, "--force")
        with judge.operation("pg-upgrade --check", beside=True):
            ctl(judge, *upgrade, "--check")
        with judge.operation("pg-upgrade"):
            ctl(judge, *upgrade)
            before = judge.before_last_command
            site.wait_for(f"SELECT current_setting('server_version_num')::int / 10000 = {UPGRADES[major]}")
        site.stopped = [kept]
        with judge.operation("pg-upgrade --back"):
            ctl(judge, "pg-upgrade", "--back", "--force")
            judge.go_back(before)
            site.wait_for(f"SELECT current_setting('server_version_num')::int / 10000 = {major}")


@drives("init --standby-of", "exchange of sites", "exchange back", "lost site")
def test_second_site(cluster):
    with cluster(1, more_members=1) as judge:
        site = judge.site
        first, second = site.members
        with judge.operation("init --standby-of", beside=True):
            second.start("pgregent", "init", "--standby-of", site.token(), *site.programs)
            site.wait_streaming(1)
        for column, old, new in [("exchange of sites", first, second), ("exchange back", second, first)]:
            with judge.operation(column):
                judge.command(old, "pgregentctl", "demote-cluster", "--force")
                judge.command(new, "pgregentctl", "promote-cluster", "--force")
                wait_for_another_leader(judge, old)
                site.wait_streaming(1)
        with judge.operation("lost site"):
            arrived = judge.remember()
            (position,), = site.sql("SELECT pg_current_wal_lsn()")
            site.wait_for(f"SELECT pg_last_wal_receive_lsn() >= '{position}'", on=second)
            cut(first, [second])
            site.application.commit_more(30)
            first.power_off()
            judge.go_back(arrived)
            judge.command(second, "pgregentctl", "promote-cluster", "--force")
            wait_for_another_leader(judge, first)


def test_every_cell_has_a_judge():
    grid = read_grid()
    assert sorted(grid) == sorted(COLUMNS)
    with open(os.path.join(ROOT, "docs/reference/events.md")) as f:
        catalogue = f.read()
    for column, cells in grid.items():
        assert sorted(cells) == sorted(row.title for row in ROWS), column
        for cell in cells.values():
            for outcome in {*cell.usual.outcomes, *cell.before_17.outcomes} - {WHOLE}:
                assert f"| `{outcome}` | warning |" in catalogue or f"| `{outcome}` | critical |" in catalogue, outcome


@pytest.mark.parametrize("cell", ["lost", "whole, mostly", "refused, then lost", "whole; before 17: `slot_lost`, maybe", "whole | whole"])
def test_a_cell_outside_of_the_grammar_is_an_error(cell):
    with pytest.raises(ValueError):
        grid_in(f"| | restart |\n| --- | --- |\n| sequence | {cell} |\n")
