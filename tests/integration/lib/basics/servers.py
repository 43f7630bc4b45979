"""Which versions of PostgreSQL, etcd, pgBackRest and PgBouncer the tests run. `make SERVERS=newest` passes its choice as PGREGENT_SERVERS."""
import os
import re
import subprocess

from basics.util import ROOT, pg_bin

NEWEST = os.environ.get("PGREGENT_SERVERS") == "newest"
NEWEST_MAJOR = 18
INSTALLED_MAJOR = max(int(name) for name in os.listdir("/usr/lib/postgresql") if name.isdigit())
# The tests of a major upgrade go from the installed version to this one.
UPGRADE_MAJOR = NEWEST_MAJOR if NEWEST or INSTALLED_MAJOR >= 17 else 17
NEWEST_PROGRAMS = ("etcd35/usr/bin/etcd", "pgbackrest-newest/usr/bin/pgbackrest", "pgbouncer/usr/sbin/pgbouncer")


def directory_of(program: str) -> str:
    path = f"{ROOT}/build/debs/{program}"
    assert os.path.exists(path), f"SERVERS=newest needs {path}: make newest-servers fetches it"
    return os.path.realpath(os.path.dirname(path))


def choose() -> None:
    """Makes this process and its children find the chosen set."""
    if NEWEST:
        os.environ.setdefault("PGREGENT_PG_BIN", directory_of(f"pg{NEWEST_MAJOR}/usr/lib/postgresql/{NEWEST_MAJOR}/bin/postgres"))
        os.environ["PATH"] = ":".join([*map(directory_of, NEWEST_PROGRAMS), os.environ["PATH"]])


def major() -> int:
    return int(re.search(r"\d+", subprocess.check_output([pg_bin("postgres"), "--version"], text=True, timeout=60))[0])


def begin_below(target: int) -> None:
    """For a test that needs an older PostgreSQL than the newest. conftest.py restores the choice after each test."""
    if major() >= target:
        os.environ["PGREGENT_PG_BIN"] = f"/usr/lib/postgresql/{INSTALLED_MAJOR}/bin"
