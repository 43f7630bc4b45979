"""Machines that boot systemd; root is needed. The disk of each is an overlay on this machine's own system, so it has the same packages,
and forgets what happened. The calling thread is on the same bridge. tests/deb/enter.sh keeps the kernel's settings read-only there."""
import contextlib
import glob
import os
import pathlib
import shutil
import signal
import subprocess
import uuid
from collections.abc import Iterator

from basics.util import ROOT, descendants, give_to_pg_user, wait_until
from namespaces import mounts
from namespaces.own_network import ip, own_network

NETWORK = "192.0.2"
OWN_ADDRESS = NETWORK + ".254"
ENVIRONMENT = ["PATH=/usr/sbin:/usr/bin", "HOME=/root", "LANG=C.UTF-8", "TERM=dumb", "PAGER=cat", "NO_COLOR=1"]
# All other units that this machine starts at boot are taken out.
BOOT_UNITS = ("systemd-journald.service", "systemd-journal-flush.service", "systemd-tmpfiles-setup.service")
# What this machine has there belongs to its own servers.
EMPTIED = ("etc/pgregent", "etc/postgresql", "var/lib/pgregent", "var/lib/postgresql", "var/log/journal", "etc/fstab", "etc/resolv.conf",
           "var/lib/etcd/*", "etc/localtime", "etc/init.d", "etc/systemd/system", "usr/lib/systemd/system-generators",
           "usr/lib/systemd/system/*.wants")
BOOT = """echo $$ >{group}/cgroup.procs; echo; read -r _
ip address add {address}/24 dev eth0; ip link set eth0 up
{binds}
exec unshare --mount --pid --ipc --uts --cgroup --fork --kill-child {enter} {root} systemd container=pgregent \
    setpriv --bounding-set -sys_time,-sys_module,-sys_boot,-sys_rawio,-mknod,-syslog,-audit_control,-audit_read,-mac_admin \
    /lib/systemd/systemd --unit=multi-user.target --log-target=journal >/dev/null 2>>{log} </dev/null"""
TERMINALS = """mknod --mode=666 /dev/tty c 5 0; mkdir -p /dev/pts; ln -sf pts/ptmx /dev/ptmx
mount -t devpts -o newinstance,ptmxmode=666 devpts /dev/pts"""


def own_cgroup() -> str:
    tops = [words[1] for words in map(str.split, pathlib.Path("/proc/mounts").read_text().splitlines()) if words[2] == "cgroup2"]
    assert tops, "systemd needs a mounted cgroup2 file system"
    return tops[0] + pathlib.Path("/proc/self/cgroup").read_text().split("0::")[1].strip()


class BootedMachine:
    """`shared` maps a path of the machine to the directory of the caller that it shows."""

    def __init__(self, name: str, number: int, work: str, shared: dict[str, str]):
        self.name, self.number, self.address, self.shared = name, number, f"{NETWORK}.{number}", shared
        self.log, self.root = f"{work}/{name}.log", pathlib.Path(f"{work}/disks/{name}")
        self.group = f"{own_cgroup()}/pgregent-test.{uuid.uuid4().hex}"
        self.unshare: subprocess.Popen | None = None
        self.systemd = 0
        self.make_disk()

    def make_disk(self) -> None:
        for suffix in ("", ".files", ".work"):
            os.mkdir(f"{self.root}{suffix}")
        subprocess.run(["mount", "-t", "overlay", "overlay", "-o", f"lowerdir=/,upperdir={self.root}.files,workdir={self.root}.work", self.root],
                       check=True, timeout=30)
        for pattern in EMPTIED:
            for path in glob.glob(pattern, root_dir=self.root):
                self.vacated(path)
        for unit in BOOT_UNITS:
            self.link("/etc/systemd/system/sysinit.target.wants/" + unit, "/lib/systemd/system/" + unit)
        self.write("/etc/hostname", self.name + "\n")
        self.write("/etc/machine-id", uuid.uuid4().hex + "\n")
        self.write("/etc/default/locale", "LANG=C.UTF-8\n")
        for path in ("/var/log/journal", "/var/lib/postgresql", *self.shared):
            self.path(path).mkdir(parents=True, exist_ok=True)
        give_to_pg_user(self.path("/var/lib/postgresql"))

    def path(self, path: str) -> pathlib.Path:
        """Seen from here, an absolute link of the machine leads to this machine's real files, which must never be changed."""
        place = self.root / path.lstrip("/")
        assert place.parent.resolve().is_relative_to(self.root.resolve()), f"{path} is below a link that leads out of {self.name}"
        return place

    def vacated(self, path: str) -> pathlib.Path:
        place = self.path(path)
        place.parent.mkdir(parents=True, exist_ok=True)
        if place.is_dir() and not place.is_symlink():
            shutil.rmtree(place)
        else:
            place.unlink(missing_ok=True)
        return place

    def write(self, path: str, text: str) -> None:
        self.vacated(path).write_text(text)

    def link(self, path: str, target: str) -> None:
        self.vacated(path).symlink_to(target)

    def power_on(self) -> None:
        os.mkdir(self.group)
        binds = "\n".join(f"mount --bind {source} {self.path(path)}" for path, source in self.shared.items())
        script = BOOT.format(**vars(self), binds=binds, enter=ROOT + "/tests/deb/enter.sh")
        self.unshare = subprocess.Popen(["unshare", "--net", "--mount", "sh", "-ec", script], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                        bufsize=0)
        assert self.unshare.stdout.readline() == b"\n", f"{self.name} gets no namespaces or no control group"
        ip("link", "add", "name", self.name, "type", "veth", "peer", "name", "eth0", "address", f"02:78:00:00:00:{self.number:02x}",
           "netns", self.unshare.pid)
        ip("link", "set", "dev", self.name, "master", "switch", "up")
        self.unshare.stdin.write(b"\n")
        wait_until(self.has_booted, 120, self.name + " boots", every=0.2)
        self.ok("sh", "-ec", TERMINALS)

    def has_booted(self) -> bool:
        assert self.unshare.poll() is None, f"{self.name} does not boot: {pathlib.Path(self.log).read_text()}"
        for pid in descendants(self.unshare.pid) if not self.systemd else ():
            with contextlib.suppress(OSError):
                status = pathlib.Path(f"/proc/{pid}/status").read_text()
                if status.startswith("Name:\tsystemd\n") and f"\nPPid:\t{self.unshare.pid}\n" in status:
                    self.systemd = pid
        return bool(self.systemd) and self.run("systemctl", "is-active", "--quiet", "multi-user.target").returncode == 0

    def power_off(self) -> None:
        """The link goes first, so that no peer gets a FIN or RST. After a shutdown it may be gone already."""
        if self.unshare is None:
            return
        subprocess.run(["ip", "link", "delete", "dev", self.name], capture_output=True, timeout=30)
        if self.unshare.poll() is None:
            os.kill(self.systemd or self.unshare.pid, signal.SIGKILL)
        self.unshare.communicate(timeout=120)
        wait_until(lambda: "populated 0" in pathlib.Path(self.group + "/cgroup.events").read_text(), 60, f"all processes of {self.name} end")
        for directory, _, _ in os.walk(self.group, topdown=False):
            os.rmdir(directory)
        self.unshare, self.systemd = None, 0

    def boot_after_shutdown(self) -> None:
        self.unshare.wait(300)
        self.power_off()
        self.power_on()

    def replace(self) -> None:
        """Boots an empty machine under the same name and address."""
        hosts = self.path("/etc/hosts").read_text()
        self.close()
        self.root = self.root.with_name(self.root.name + "-new")
        self.make_disk()
        self.write("/etc/hosts", hosts)
        self.power_on()

    def inside(self, *argv: str) -> list[str]:
        return ["nsenter", "--target", str(self.systemd), "--all", "env", "-i", "--chdir=/root", *ENVIRONMENT, *argv]

    def run(self, *argv: str) -> subprocess.CompletedProcess:
        return subprocess.run(self.inside(*argv), stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=180)

    def ok(self, *argv: str) -> str:
        done = self.run(*argv)
        assert done.returncode == 0, f"{argv} on {self.name}: {done.stdout}{done.stderr}"
        return done.stdout

    def close(self) -> None:
        """The journal stays as the machine's log."""
        self.power_off()
        with open(self.log, "a") as log:
            subprocess.run(["journalctl", "--quiet", "--output=short-precise", "--directory", self.path("/var/log/journal")], stdout=log, timeout=120)


@contextlib.contextmanager
def booted_machines(work: str, numbers: dict[str, int], shared: dict[str, str], aliases: dict[str, str]) -> Iterator[dict[str, BootedMachine]]:
    """`numbers` has the last byte of each machine's address, and `aliases` the addresses of further host names."""
    mounts.private()
    os.mkdir(work + "/disks")
    subprocess.run(["mount", "-t", "tmpfs", "disks", work + "/disks"], check=True, timeout=30)
    names = {"localhost": "127.0.0.1", **{name: f"{NETWORK}.{number}" for name, number in numbers.items()}, **aliases}
    with own_network(), contextlib.ExitStack() as stack:
        stack.callback(mounts.unmount, work + "/disks")
        ip("link", "add", "name", "switch", "address", "02:78:00:00:00:fe", "type", "bridge")
        ip("address", "add", OWN_ADDRESS + "/24", "dev", "switch")
        ip("link", "set", "dev", "switch", "up")
        machines = {}
        for name, number in numbers.items():
            machines[name] = machine = BootedMachine(name, number, work, shared)
            stack.callback(machine.close)
            machine.write("/etc/hosts", "".join(f"{address} {host}\n" for host, address in names.items()))
            machine.power_on()
        yield machines
