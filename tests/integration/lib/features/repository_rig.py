"""Changes to a pgBackRest repository and to a data directory that would otherwise take weeks, or a failing disk."""
import contextlib
import hashlib
import json
import signal
from collections.abc import Iterator

from features.backup_rig import BOUND, Backups, set_section
from members.cluster import Member
from basics.util import wait_until


@contextlib.contextmanager
def backup_entries(b: Backups) -> Iterator[dict[str, dict]]:
    """The backups in backup.info by label. The file is written back with a valid checksum."""
    path, sections = b.section["repository"] + "/backup/it/backup.info", {}
    with open(path) as f:
        for line in filter(None, f.read().splitlines()):
            if line.startswith("["):
                section = sections.setdefault(line[1:-1], {})
            elif not line.startswith("backrest-checksum="):
                section.update([line.split("=", 1)])
    entries = {label: json.loads(text) for label, text in sections["backup:current"].items()}
    yield entries
    sections["backup:current"] = {label: json.dumps(entries[label], separators=(",", ":"), sort_keys=True) for label in sorted(entries)}
    summed = ",".join('"%s":{%s}' % (name, ",".join('"%s":%s' % row for row in rows.items())) for name, rows in sections.items())
    text = "".join("[%s]\n%s\n" % (name, "".join("%s=%s\n" % row for row in rows.items())) for name, rows in sections.items())
    for name in (path, path + ".copy"):
        with open(name, "w") as f:
            f.write('%s[backrest]\nbackrest-checksum="%s"\n' % (text, hashlib.sha1(("{%s}" % summed).encode()).hexdigest()))


def set_ages(b: Backups, days: dict[str, int]) -> None:
    with backup_entries(b) as entries:
        for label, age in days.items():
            entries[label]["backup-timestamp-start"] -= age * 86400
            entries[label]["backup-timestamp-stop"] -= age * 86400


def labels(b: Backups) -> list[str]:
    return [row["label"] for row in b.listed()["backups"]]


def full_backup(b: Backups) -> str:
    b.back_up("--type", "full")
    return labels(b)[-1]


def reload_section(b: Backups, *members: Member, **changes) -> None:
    """Returns when the agents have read the file."""
    for m in members or b.c.members:
        set_section(m, {**b.section, **changes})
        conf = "%s/it.%s/pgbackrest.conf" % (m.run, m.name)
        with open(conf, "a") as f:
            f.write("# stale\n")
        m.proc.signal(signal.SIGHUP)

        def rewritten() -> bool:
            with open(conf) as f:
                return "# stale" not in f.read()
        wait_until(rewritten, BOUND, "%s reloads" % m.name)
