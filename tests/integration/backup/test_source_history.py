"""A new cluster and a standby cluster get the history that the original's leaders wrote, whichever timeline or stanza has it."""
import glob
import json
import os

import pytest

from basics.util import give_to_pg_user, wait_until
from features.archive_rig import complete_segment, spoil_with_a_timeline, wait_archived, wait_noted
from features.backup_rig import BOUND
from members.incidents import power_off, stop
from namespaces.machines import CONFIG, create_application, machines_on_bridge, wait_cluster

pytestmark = pytest.mark.root
PATIENT = {"ttl": 30, "retry_timeout": 10}


def directory(path):
    os.mkdir(path)
    give_to_pg_user(path)
    return path


def notes(repository, stanza):
    """As the leader has stored them."""
    found = []
    for path in glob.glob(f"{repository}/archive/{stanza}/*/pgregent-leader.json"):
        with open(path) as f:
            found.append(json.load(f))
    return found


def refusal(m, *options):
    done = m.run("pgregent", "init", "--no-start", *options)
    assert done.returncode == 1 and not os.path.exists(m.disk + CONFIG), done.stdout
    return done.stderr


def test_init_does_not_take_a_foreign_timeline_for_the_latest(backups, work):
    b = backups(**PATIENT).start()
    n0, n1 = b.c.members
    b.back_up()
    spoil_with_a_timeline(b, n1)
    b.insert(1)
    wait_archived(b, complete_segment(n0))
    power_off(n0)
    # The leaders of release 0.3.0 wrote no note.
    for note in glob.glob(work + "/repo/archive/it/*/pgregent-leader.json"):
        os.unlink(note)
    with machines_on_bridge(work, 1) as (m,):
        source = ("--from-backup", work + "/repo", "--from-stanza", "it")
        said = refusal(m, *source)
        assert "--timeline" in said and "was on timeline 1" in said and "choices are 1 (last" in said and ", 2 (last" in said, said
        assert "no WAL of timeline 7" in refusal(m, *source, "--timeline", "7")
        assert 'timeline "x"' in refusal(m, *source, "--timeline", "x")
        m.init_cluster(*source, "--timeline", "1")
        assert wait_cluster([m], bound=BOUND).sql("SELECT string_agg(v::text, ',') FROM probe") == "1"


def test_a_standby_cluster_takes_only_the_leaders_timelines_from_the_archive(backups, work):
    b = backups(**PATIENT).start()
    n0, n1 = b.c.members
    b.back_up()
    spoil_with_a_timeline(b, n1)
    standby = backups(directory(work + "/standby"), n=1, section={"repository": work + "/repo"},
                      standby_cluster={"host": "127.0.0.1", "port": n0.pg}, **PATIENT)
    s0, = standby.c.members
    s0.start()

    def has(*values):
        wait_until(lambda: s0.try_sql("SELECT v FROM probe ORDER BY v") == [(v,) for v in values], BOUND, "the standby cluster has the rows")
    b.insert(1)
    has(1)
    assert not os.path.exists(s0.dir + "/data/pg_wal/00000002.history")

    # Its upstream server stays down, so only the archive brings the next leader's timeline.
    n1.start()
    b.wait_rows([1])
    stop(s0)
    stop(n0)
    wait_until(n1.is_primary, BOUND, "n1 takes over")
    b.insert(2)
    wait_archived(b, complete_segment(n1))
    wait_noted(b, timeline=3)
    s0.start()
    has(1, 2)
    assert "ended" not in notes(work + "/repo", "it")[0]


def test_init_finds_the_history_after_an_exchange_of_sites_and_after_a_move(work):
    shared, moved = directory(work + "/shared"), directory(work + "/moved")
    with machines_on_bridge(work, 5) as (first, second, *spare):
        def backup_list(m):
            done = m.run("pgregentctl", "backup", "list")
            return done.stdout + done.stderr
        token = first.init_cluster("--backup", shared)
        create_application(wait_cluster([first]))
        second.init_cluster("--standby-of", token)
        wait_until(lambda: list(second.members().values()) == [("Standby Leader", "streaming")], BOUND, "the second site streams", every=1)
        second.ok("pgregent", "set", "--backup", shared)
        wait_until(lambda: "archive_mode" in second.run("pgregentctl", "status").stdout, BOUND, "a restart is pending", every=0.5)
        second.ok("pgregentctl", "restart", "site2", "--pending", "--force")
        assert "takes no backups until it is promoted" in second.ok("pgregentctl", "backup", "list")
        wait_until(lambda: "Recoverable from" in backup_list(first), BOUND, "the first backup", every=1)
        wait_until(lambda: first.run("pgregentctl", "demote-cluster", "--force").returncode == 0, BOUND, "the demotion", every=2)
        second.ok("pgregentctl", "promote-cluster", "--force")
        wait_until(lambda: second.run("pgregentctl", "backup", "now").returncode == 0, BOUND, "a backup of the second site", every=1)
        wait_until(lambda: "ended" in notes(shared, "main")[0], BOUND, "the first site notes its demotion")
        first.power_off()

        said = refusal(spare[0], "--from-backup", shared)
        assert "--from-stanza" in said and "site2 is of the same database, and has the commits after the end of the stanza main" in said, said
        said = spare[0].ok("pgregent", "init", "--no-start", "--from-backup", shared, "--from-stanza", "main")
        assert "WARNING: the stanza site2 is of the same database" in said
        assert "WARNING: the stanza main ends with a demotion" in said and "at the other site, " + second.address in said, said
        said = spare[1].ok("pgregent", "init", "--no-start", "--from-backup", shared, "--cluster", "site2")
        assert said.count("WARNING") == 1 and "WARNING: the original is linked to the site main" in said, said

        assert "pgregentctl backup new-repository" in second.ok("pgregent", "set", "--backup", moved)
        wait_until(lambda: "ended" in notes(shared, "site2")[0], BOUND, "the leader notes the move")
        said = spare[2].ok("pgregent", "init", "--no-start", "--from-backup", shared, "--from-stanza", "site2")
        assert "ends with a move" in said and "went on in the stanza site2 in " + moved in said, said
