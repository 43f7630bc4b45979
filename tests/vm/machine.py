"""A virtual machine with systemd and a watchdog device, and without a network. Its /usr is the host's, read-only."""
import glob
import os
import shutil
import subprocess
import uuid

from basics.util import BUILD, ROOT, give_to_pg_user, wait_until

HERE = os.path.dirname(os.path.abspath(__file__))
HOST_BOUND = 1800  # seconds of the host for any one wait: the guest's clock is slower by a factor that depends on the load
DIRECTORIES = ("usr dev proc sys run tmp root exchange var/log/journal var/tmp var/lib/postgresql local/bin local/lib/systemd/system "
               "etc/systemd/system/multi-user.target.wants").split()
FROM_ETC = "passwd group nsswitch.conf ld.so.cache alternatives os-release pam.d security login.defs postgresql-common".split()
MASKED_UNITS = ("ldconfig.service systemd-sysusers.service systemd-firstboot.service systemd-journal-catalog-update.service "
                "systemd-logind.service systemd-binfmt.service getty-static.service getty.target").split()
SERVICE = "[Service]\nEnvironment=LANG=C.UTF-8\nKillMode=process\nExecStart=/usr/local/bin/serve.sh\n"


def write(path: str, text: str) -> None:
    with open(path, "w") as f:
        f.write(text)


def read(path: str) -> str:
    with open(path, errors="replace") as f:
        return f.read()


def make_initrd(kernel_dir: str, work: str) -> None:
    top = work + "/initrd.d"
    for name in ("bin", "dev", "proc", "disk"):
        os.makedirs(f"{top}/{name}")
    shutil.copy(kernel_dir + "/busybox", top + "/bin")
    shutil.copy(HERE + "/early-boot.sh", top + "/init")
    for path in glob.glob(kernel_dir + "/*.ko*") + [HERE + "/modules.txt"]:
        shutil.copy(path, top)
    subprocess.run("find . | bin/busybox cpio -o -H newc >../initrd", shell=True, cwd=top, check=True, timeout=HOST_BOUND)


def make_disk(work: str) -> None:
    top = work + "/disk.d"
    for name in DIRECTORIES:
        os.makedirs(f"{top}/{name}")
    os.chmod(top + "/tmp", 0o1777)
    give_to_pg_user(top + "/var/lib/postgresql")
    links = {name: "usr/" + name for name in ("bin", "sbin", "lib", "lib64")} | {"etc/systemd/system/" + u: "/dev/null" for u in MASKED_UNITS}
    for name, target in (links | {"var/run": "/run", "etc/systemd/system/multi-user.target.wants/serve.service": "../serve.service"}).items():
        os.symlink(target, f"{top}/{name}")
    subprocess.run(["cp", "-a", *(f"/etc/{name}" for name in FROM_ETC), top + "/etc"], check=True, timeout=HOST_BOUND)
    for name, text in {"hostname": "vm1\n", "hosts": "127.0.0.1 localhost vm1\n", "machine-id": uuid.uuid4().hex + "\n",
                       "locale.conf": "LANG=C.UTF-8\n", "systemd/system/serve.service": SERVICE}.items():
        write(f"{top}/etc/{name}", text)
    for path in [p for p in glob.glob(BUILD + "/pgregent*") if os.path.isfile(p) and os.access(p, os.X_OK)] + [HERE + "/serve.sh"]:
        shutil.copy(path, top + "/local/bin")
    shutil.copy(ROOT + "/conf/packaging/pgregent.service", top + "/local/lib/systemd/system")
    subprocess.run(["mkfs.ext4", "-q", "-d", top, work + "/disk", "4G"], check=True, timeout=HOST_BOUND, stdout=subprocess.DEVNULL)


class VirtualMachine:
    def __init__(self, kernel_dir: str, work: str) -> None:
        self.work, self.exchange = work, work + "/exchange"
        os.mkdir(self.exchange)
        write(self.exchange + "/clock", "")
        make_initrd(kernel_dir, work)
        make_disk(work)
        # -icount ties the guest's clock to its instructions. Without it every time limit of the agent would expire on a busy host.
        argv = ["qemu-system-x86_64", "-accel", "tcg", "-icount", "shift=0,sleep=on", "-cpu", "qemu64", "-m", "768", "-nodefaults",
                "-display", "none", "-nic", "none", "-serial", f"file:{work}/console", "-qmp", "stdio",
                "-kernel", kernel_dir + "/kernel", "-initrd", work + "/initrd",
                "-append", "console=ttyS0 quiet mitigations=off systemd.unit=multi-user.target",
                "-drive", f"file={work}/disk,format=raw,if=virtio,cache=unsafe", "-device", "i6300esb", "-action", "watchdog=reset",
                "-virtfs", "local,path=/usr,mount_tag=usr,security_model=none,readonly=on",
                "-virtfs", f"local,path={self.exchange},mount_tag=exchange,security_model=none"]
        with open(work + "/events", "w") as events:
            self.qemu = subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=events, bufsize=0)
        self.qemu.stdin.write(b'{"execute": "qmp_capabilities"}\n')

    def close(self) -> None:
        self.qemu.kill()
        self.qemu.wait(HOST_BOUND)

    def watchdog_resets(self) -> int:
        """As QEMU reports them, so a reboot for another reason does not count."""
        return read(self.work + "/events").count('"event": "WATCHDOG"')

    def uptimes(self) -> dict[str, float]:
        """The last known one of each boot, by its ID."""
        return {boot: float(uptime) for boot, uptime in (line.split() for line in read(self.exchange + "/clock").split("\n")[:-1])}

    def wait_for_boot(self, number: int) -> None:
        def booted() -> bool:
            if self.qemu.poll() is not None or os.path.exists(self.work + "/console") and "Kernel panic" in read(self.work + "/console"):
                raise RuntimeError(f"the VM has stopped: see {self.work}/console")
            return len(self.uptimes()) >= number
        wait_until(booted, HOST_BOUND, f"boot {number} of the VM", 0.5)

    def run(self, script: str) -> str:
        """A script for bash -e, as root. It must succeed, and the watchdog must not reset the machine meanwhile."""
        resets, status = self.watchdog_resets(), self.exchange + "/status"
        write(self.exchange + "/script.new", script)
        os.rename(self.exchange + "/script.new", self.exchange + "/script")
        wait_until(lambda: os.path.exists(status) or self.watchdog_resets() > resets or self.qemu.poll() is not None, HOST_BOUND, script, 0.2)
        assert os.path.exists(status), f"the VM was reset or has stopped during: {script}"
        succeeded, output = read(status) == "0\n", read(self.exchange + "/output")
        os.unlink(status)
        assert succeeded, f"{script}\n{output}"
        return output.strip()

    def wait_until(self, condition: str, seconds: int) -> None:
        """The seconds are the guest's."""
        self.run(f"until {condition}; do [ $SECONDS -lt {seconds} ]; sleep 1; done")
