"""Debian's packages on a machine of booted.py. The files of the servers are there already, so only their installation's effects are added."""
import glob
import os
import pathlib
import shutil
import subprocess

from basics.util import BUILD, ROOT, program
from namespaces.booted import BootedMachine

PACKAGING = pathlib.Path(ROOT, "conf/packaging")
GENERATOR = "/usr/lib/systemd/system-generators/postgresql-generator"


def installed_major() -> int:
    return max(int(path.split("/")[4]) for path in glob.glob("/usr/lib/postgresql/*/bin/initdb"))


def start_main_cluster(machine: BootedMachine) -> None:
    shutil.copy(GENERATOR, machine.vacated(GENERATOR))
    machine.ok("pg_createcluster", "--pgoption", "ssl=off", str(installed_major()), "main", "--", "--no-sync")
    machine.ok("systemctl", "enable", "--now", "postgresql")


def start_servers(machine: BootedMachine) -> None:
    start_main_cluster(machine)
    machine.ok("systemctl", "enable", "--now", "etcd", "pgbouncer")


def forget_apt_sources(machine: BootedMachine) -> None:
    for path in ("/etc/apt/sources.list.d", "/etc/apt/apt.conf.d", "/var/lib/apt/lists"):
        machine.vacated(path).mkdir()
    for path in ("/etc/apt/sources.list", "/etc/apt/apt.conf", "/usr/sbin/policy-rc.d"):
        machine.vacated(path)


def architecture() -> str:
    return subprocess.check_output(["dpkg", "--print-architecture"], text=True, timeout=30).strip()


def build_package(directory: str | pathlib.Path, version: str) -> str:
    """The programs under test, with the real units and maintainer scripts. make deb would compile them again."""
    tree = pathlib.Path(directory, "tree")
    for name in ("DEBIAN", "usr/bin", "usr/lib/pgregent", "lib/systemd/system"):
        (tree / name).mkdir(parents=True)
    for path in (program("pgregent"), program("pgregentctl"), *glob.glob(BUILD + "/pgregent-*")):
        name = os.path.basename(path)
        subprocess.run(["strip", "--strip-debug", "-o", tree / ("usr/lib/pgregent" if "-" in name else "usr/bin") / name, path],
                       check=True, timeout=120)
    for unit in (*PACKAGING.glob("*.service"), *PACKAGING.glob("*.socket")):
        (tree / "lib/systemd/system" / unit.name).write_text(unit.read_text().replace("/usr/local/bin", "/usr/bin"))
    for name in ("postinst", "prerm", "postrm"):
        template = (PACKAGING / f"debian/pgregent.{name}").read_bytes()
        (tree / "DEBIAN" / name).write_bytes(subprocess.check_output([PACKAGING / "expand.sh"], input=template, timeout=30))
        (tree / "DEBIAN" / name).chmod(0o755)
    (tree / "DEBIAN/control").write_text(f"Package: pgregent\nVersion: {version}\nArchitecture: {architecture()}\n"
                                         "Maintainer: test <test@pgregent.invalid>\nDescription: the programs under test\n")
    package = f"{directory}/pgregent_{version}_{architecture()}.deb"
    subprocess.run(["dpkg-deb", "-Znone", "--build", tree, package], check=True, timeout=120, stdout=subprocess.DEVNULL)
    shutil.rmtree(tree)
    return package
