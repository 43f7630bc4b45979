"""The steps that are one changing command. Each function returns an Order, or None if the command makes no sense in the present state."""
import datetime
import re
import time
from collections.abc import Callable
from dataclasses import dataclass

import psycopg2

from life.application import DATABASE, Session
from life.cluster_site import Site, Switch
from life.hosts import Command, Host
from life.ledger import ABSENT, Loss, Violation
from features.pg_upgrade_rig import programs_of

# A command that does not succeed counts as refused, unless it has printed that its work began or that the result is unknown.
BEGAN = re.compile(r"Each member restores|Stopping the primary|(preparing|reverting|finishing): |Step 1 of|Backing up|Restoring the|Removed node|"
                   r"safely repeat|removed the old|details: 5\d\d|status code=5\d\d|not accessible|not respond|status unknown|may still take effect|"
                   r"temporary copy")
ALLOW_SLOT_LOSS = "--allow-slot-loss"
GUARDS_SLOTS = re.compile(r"^switchover|^restart .*--rolling")


def guards_slots(words: list | tuple) -> bool:
    return bool(GUARDS_SLOTS.search(" ".join(map(str, words))))


def was_refused(command: Command) -> bool:
    return not BEGAN.search(command.output)


@dataclass
class Order:
    host: Host
    words: list
    succeeded: Callable[[Command], bool] = lambda command: command.ok
    effect: Callable[[], bool] | None = None  # true after a success, and false after a refusal
    promised: bool = False  # the manual or the product has said that the command works now
    record: Callable[[Command], None] = lambda command: None  # tells the ledger what the command announced
    afterwards: Callable[[Command], None] = lambda command: None  # when the cluster serves again
    keeps_unlogged: bool = False


def ctl(site: Site, *words: object, **more) -> Order:
    """Some users accept the loss of a logical slot at once, and the others after a refusal."""
    allows = bool(site.subscriber) and guards_slots(words) and site.rng.random() < 0.5
    return Order(site.any_node(), ["pgregentctl", *words, *[ALLOW_SLOT_LOSS] * allows], **more)


def says_success(command: Command) -> bool:
    """Status 0 alone is not enough: a command that had nothing to do exits with it too."""
    return command.ok and "Success" in command.output


def ask(host: Host, query: str):
    """None: the server does not run."""
    try:
        with Session(host.address) as s:
            return s.value(query)
    except psycopg2.Error:
        return None


def start_time(host: Host):
    return ask(host, "SELECT pg_postmaster_start_time()")


def named(site: Site, name: str | None, among: list[Host]) -> Host | None:
    return next((h for h in site.nodes if h.name == name), None) if name else site.rng.choice(among) if among else None


def in_an_hour() -> str:
    return (datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(hours=1)).isoformat(timespec="seconds")


# ---- leader and members ----

def switchover(site: Site, command: str = "switchover") -> Order | None:
    if (candidate := named(site, None, site.standbys())) is None:
        return None
    return ctl(site, command, "--candidate", candidate.name, "--force", succeeded=says_success, effect=lambda: site.leader is candidate)


def failover(site: Site) -> Order | None:
    return switchover(site, "failover")


def scheduled_switchover(site: Site) -> Order:
    return ctl(site, "switchover", "--scheduled", in_an_hour(), "--force", succeeded=lambda command: "scheduled" in command.output,
               afterwards=lambda _: flush(site, "switchover_scheduled", "switchover"), keeps_unlogged=True)


def scheduled_restart(site: Site) -> Order:
    return ctl(site, "restart", site.name, "--scheduled", in_an_hour(), "--force", succeeded=says_success,
               afterwards=lambda _: flush(site, "restart_scheduled", "restart", "--force"))


def flush(site: Site, condition: str, *words: str) -> None:
    for _ in range(5):
        site.leader.type("pgregentctl", "flush", site.name, *words)
        if condition not in site.leader.look("status"):
            return
    raise Violation(f"after flush, status still shows {condition}")


def restart(site: Site) -> Order:
    host = site.rng.choice([site.leader] + site.standbys())
    started = start_time(host)
    return ctl(site, "restart", site.name, host.name, "--force", succeeded=says_success, effect=lambda: start_time(host) != started)


def rolling_restart(site: Site) -> Order:
    started = {h: start_time(h) for h in [site.leader] + site.standbys()}
    return ctl(site, "restart", site.name, "--rolling", "--all", "--allow-fewer-standbys", "--step-timeout", 90,
               effect=lambda: all(start_time(h) != at for h, at in started.items()),
               promised=site.undisturbed() and not site.upgrade_open and not site.variation.subscriber)


def reinit(site: Site, name: str | None = None) -> Order | None:
    if (host := named(site, name, [h for h in site.data_nodes() if h is not site.leader])) is None:
        return None
    started = start_time(host)
    return ctl(site, "reinit", site.name, host.name, "--force", succeeded=says_success, effect=lambda: start_time(host) != started)


def reload(site: Site) -> Order:
    return ctl(site, "reload", site.name, "--force", succeeded=lambda command: "Reload request received" in command.output, keeps_unlogged=True)


def edit_config(site: Site) -> Order:
    value = f"{5 + site.step}MB"

    def record(command: Command) -> None:
        site.work_mem = {value} if command.ok else site.work_mem | {value}
    return ctl(site, "edit-config", "--force", "--quiet", "-p", "work_mem=" + value, record=record, promised=True, keeps_unlogged=True)


def create_app(site: Site) -> Order:
    name = f"shop{site.step}"
    return ctl(site, "create-app", name, keeps_unlogged=True,
               effect=lambda: bool(ask(site.leader, f"SELECT count(*) FROM pg_database WHERE datname = '{name}'")))


def set_names(site: Site) -> Order:
    """Each node renews its certificates, and reloads PostgreSQL and its pooler. The notifications that follow must delay nothing."""
    name = f"db{site.step}.example.org"
    return Order(site.any_node(), ["pgregent", "set", "--hostname", name, "--notify", "/bin/true"], keeps_unlogged=True,
                 succeeded=lambda command: command.ok or "the settings are stored" in command.output,
                 effect=lambda: name in site.leader.run("pgregent", "set").stdout)


def agent_upgrade(site: Site) -> Order:
    return ctl(site, "upgrade", keeps_unlogged=True)


# ---- backups and restores ----

def labels(site: Site) -> set[str]:
    return set(re.findall(r"\d{8}-\d{6}F\w*(?:-\d{6}[DI])?", site.leader.look("backup", "list")))


def backup(site: Site, kind: str | None = None) -> Order:
    def listed(command: Command) -> None:
        if command.ok and site.undisturbed() and (label := re.search(r"Backup (\S+)", command.output)[1]) not in labels(site) and major == site.major:
            raise Violation(f"backup list lacks {label}")
    major = site.major
    return ctl(site, "backup", "now", "--type", kind or site.rng.choice(["full", "diff", "incr"]), afterwards=listed,
               promised=site.undisturbed(), keeps_unlogged=True)


def verify(site: Site) -> Order:
    return ctl(site, "backup", "verify", promised=site.undisturbed() and not site.has_fixed_data_directory(), keeps_unlogged=True)


def recoverable_time(site: Site) -> float | None:
    spans = [(max(span["from"], site.began), span["to"]) for span in site.recoverable() or []]
    spans = [span for span in spans if span[0] <= span[1]]
    return round(site.rng.uniform(*site.rng.choice(spans)), 3) if spans else None


def stamp(at: float) -> str:
    return datetime.datetime.fromtimestamp(at, datetime.timezone.utc).isoformat(" ")


def can_restore(site: Site) -> bool:
    return site.undisturbed() and not site.upgrade_open and not site.has_fixed_data_directory()


def record_switch(site: Site, command: Command, allowed: Callable[[str], set[int]]) -> None:
    if "WILL BE LOST" not in command.output or "Nothing was changed" in command.output:
        return
    loss = Loss(command.line, command.began, allowed, command.ok)
    site.ledger.losses.append(loss)
    site.switches = ([] if command.ok else site.switches) + [Switch(loss)]
    site.undo_offered = command.ok


def restore(site: Site, at: float | None = None) -> Order | None:
    if (at := at or recoverable_time(site)) is None:
        return None
    return ctl(site, "restore", "--to", stamp(at), promised=can_restore(site),
               record=lambda command: record_switch(site, command, lambda database: site.ledger.heads_at(database, at)))


def restore_latest(site: Site) -> Order:
    def record(command: Command) -> None:
        # All WAL is in the archive or on the leader, so the ledger gets no loss.
        if "WILL BE LOST" in command.output and "Nothing was changed" not in command.output:
            site.switches = ([] if command.ok else site.switches) + [Switch(Loss(command.line, command.began, lambda _: set(), False))]
            site.undo_offered = command.ok
    return ctl(site, "restore", "--to", "latest", promised=can_restore(site), record=record)


def restore_check(site: Site) -> Order | None:
    if (at := recoverable_time(site)) is None:
        return None
    return ctl(site, "restore", "--to", stamp(at), "--check", promised=can_restore(site), keeps_unlogged=True)


def restore_copy(site: Site) -> Order | None:
    """The copy stays during the later steps, until restore_remove_copy or its own lack of room."""
    if (at := recoverable_time(site)) is None:
        return None
    host = site.any_node()

    def record(command: Command) -> None:
        if psql := re.search(r"(?m)^  (pgregentctl .*psql --copy.*) -d ", command.output):
            found = host.type(*psql[1].split(), "-d", DATABASE, "--", "-Atc", "SELECT coalesce(max(n), 0) FROM journal")
            if (int(found.output) if found.ok else ABSENT) not in site.ledger.heads_at(DATABASE, at):
                raise Violation(f"the copy of {command.line} does not end with a transaction of that time: {found.output}")
    return Order(host, ["pgregentctl", "restore", "--to", stamp(at), "--copy"], promised=can_restore(site), record=record, keeps_unlogged=True)


def restore_remove_copy(site: Site) -> Order:
    def record(command: Command) -> None:
        if command.ok and "a temporary copy" in site.leader.look("status"):
            raise Violation(f"status shows a temporary copy after {command.line}")
    return ctl(site, "restore", "--remove-copy", promised=site.undisturbed(), record=record, keeps_unlogged=True)


def restore_undo(site: Site) -> Order:
    def record(command: Command) -> None:
        switches = list(site.switches)
        record_switch(site, command, lambda database: set().union(*(
            s.loss.left.get(database) or site.ledger.heads_between(database, s.loss.began, min(s.ended, time.time())) for s in switches)))
    return ctl(site, "restore", "--undo", promised=site.undo_offered and can_restore(site), record=record)


def restore_finish(site: Site) -> Order:
    def record(command: Command) -> None:
        site.undo_offered = False
    return ctl(site, "restore", "--finish", record=record, keeps_unlogged=True)


# ---- major upgrades ----

def next_major(site: Site) -> int | None:
    return next((major for major in site.variation.majors if major > site.major), None)


def pg_upgrade(site: Site, keep: str | None = None, check: bool = False) -> Order | None:
    if (to := next_major(site)) is None:
        return None
    keep = keep or site.rng.choice([h.name for h in site.standbys() if not site.strict or len(site.standbys()) > 1] * 3 + ["none"])
    possible = site.undisturbed() and not site.upgrade_open and not site.has_fixed_data_directory() and site.variation.can_back_up(to) and \
        not site.variation.subscriber and "restore_keeps_old_data" not in site.leader.look("status")

    def record(command: Command) -> None:
        site.undo_offered = site.undo_offered and check
    return ctl(site, "pg-upgrade", "--to", to, "--bin-dir", programs_of(to), "--keep", keep, *["--check"] * check, promised=possible, record=record,
               effect=None if check else lambda: site.major == to, keeps_unlogged=True)


def pg_upgrade_check(site: Site) -> Order | None:
    return pg_upgrade(site, check=True)


def pg_upgrade_back(site: Site) -> Order:
    major, offered = site.major, "--back returns to" in " ".join(site.leader.look("status").split())

    def record(command: Command) -> None:
        if "WILL BE LOST" in command.output and "Nothing was changed" not in command.output:
            before = site.ledger.before_upgrade
            site.ledger.losses.append(Loss(command.line, command.began, lambda database: before.get(database, {ABSENT}), command.ok))
            site.undo_offered = False
    return ctl(site, "pg-upgrade", "--back", promised=offered and not site.away, record=record,
               effect=(lambda: site.major < major) if site.upgrade_open else None)


def pg_upgrade_finish(site: Site) -> Order:
    return ctl(site, "pg-upgrade", "--finish", promised=site.upgrade_open and site.undisturbed(),
               effect=(lambda: not site.upgrade_open) if site.upgrade_open else None)


# ---- nodes ----

def join(site: Site) -> Order | None:
    if len(site.nodes) >= 4 or not (token := site.leader.type("pgregent", "token")).ok:
        return None
    host = site.new_machine()
    words = site.join_words(host, re.search(r"pgregent join (\w+)", token.output)[1])

    def record(command: Command) -> None:
        if command.ok and host.up:
            site.start_node(host)

    def afterwards(command: Command) -> None:
        if host in site.nodes:
            return
        if not host.up:
            host.boot(agent=False)
        if command.interrupted or host.name in site.registered():
            if was_refused(command) and not command.interrupted:
                raise Violation(f"the join of {host.name} was refused, and pgregent nodes lists it")
            record(host.type(*site.join_words(host, site.token())))
        if host not in site.nodes:
            if host.name in site.registered():
                raise Violation(f"{host.name} is registered, and its join cannot be repeated")
            site.discard(host)
    return Order(host, words, record=record, afterwards=afterwards, promised=site.undisturbed(), effect=lambda: host in site.nodes)


def leave(site: Site, name: str | None = None) -> Order | None:
    candidates = [h for h in site.nodes if h is not site.leader and (h.witness or sum(not n.witness for n in site.nodes) > 2)]
    if len(site.nodes) < 3 or (host := named(site, name, candidates)) is None:
        return None

    def record(command: Command) -> None:
        site.undo_offered = False
        if "Removed " + host.name in command.output or host.name not in site.registered():
            removed.append(host)
            # The command has said that the cluster still needs this node. It stops by itself after its switchover.
            if "Keep it running" in command.output:
                site.nodes.remove(host)
            else:
                site.discard(host)

    def afterwards(command: Command) -> None:
        if (host.name in site.registered()) == bool(removed):
            raise Violation(f"{command.line}: pgregent nodes {'still lists' if removed else 'no longer lists'} {host.name}")
        if removed and not command.ok and not site.away:
            site.leader.must("pgregent", "leave", host.name, "--force")
        if removed and "Keep it running" in command.output:
            site.discard(host)
    removed: list[Host] = []
    asked = site.rng.choice([h for h in site.data_nodes() if h is not host])
    return Order(asked, ["pgregent", "leave", host.name], record=record, afterwards=afterwards, effect=lambda: bool(removed))


def revoke_tokens(site: Site) -> Order:
    return Order(site.any_node(), ["pgregent", "token", "revoke", "all"], keeps_unlogged=True)


# The commands whose work lasts, and what they print on the way. A fault or a second command comes shortly after one of these texts.
SWITCH = ["WILL BE LOST", "Stopping the primary", "Stopping the primary"]
POINTS = {switchover: ["topology"], failover: ["topology"], restart: ["Member"], reinit: ["Member", "Success"], backup: ["Backing up"],
          verify: ["Restoring"], rolling_restart: ["Plan", "Step 1", "Step 2", "Step 3", "switching over"], restore_check: ["Each member"],
          restore: ["Target", "Each member", *SWITCH], restore_latest: ["Each member", *SWITCH], restore_undo: SWITCH,
          pg_upgrade: ["Checking", "preparing:", "upgrading:", "upgrading:", "upgraded:", "upgraded:"], pg_upgrade_check: ["Checking"],
          pg_upgrade_back: ["WILL BE LOST", "reverting:", "reverted:"], pg_upgrade_finish: ["y/N", "finishing:"], restore_finish: ["y/N"],
          join: [""], leave: ["y/N", "Removed"]}


def weights(site: Site) -> dict[Callable[[Site], Order | None], float]:
    """A command that continues an open operation is more likely then, but is also tried without one."""
    upgraded, restored = site.upgrade_open, site.undo_offered
    return {switchover: 3, failover: 1, scheduled_switchover: 0.7, scheduled_restart: 0.7, restart: 2, rolling_restart: 2, reinit: 2 + 2 * upgraded,
            reload: 1, edit_config: 1.5, agent_upgrade: 1, backup: 3, verify: 1.5, restore: 4, restore_latest: 1, restore_check: 1,
            restore_copy: 1.5, restore_remove_copy: 1,
            restore_undo: 0.5 + 3 * restored, restore_finish: 0.5 + 4 * ("restore_keeps_old_data" in site.leader.look("status")),
            pg_upgrade: 0.7 if upgraded else 4, pg_upgrade_check: 0.5,
            pg_upgrade_back: 0.4 + 5 * upgraded, pg_upgrade_finish: 0.4 + 3 * upgraded, join: 1.5 + 8 * (len(site.nodes) < 3),
            leave: 1.5 + 3 * (len(site.nodes) > 3), revoke_tokens: 0.3, set_names: 1, create_app: 1}
