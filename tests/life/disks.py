"""Volumes that lose what was not synced when their machine loses power. Each is a loop device, and is mounted only inside its machine,
because a mount in any other namespace would keep the file system and its cache alive."""
import contextlib
import fcntl
import functools
import glob
import os
import struct
import subprocess
import tempfile
from collections.abc import Iterator

from namespaces.machines import Machine
from basics.util import wait_until

LOOP_MAJOR, LOOP_GET_STATUS64, LOOP_INFO_BYTES = 7, 0x4C05, 232
FS_IOC_SHUTDOWN, WITHOUT_LOG_FLUSH = 0x8004587D, 2  # the same for ext4 and XFS
# The images are sparse. XFS fills its log with zeros, so the log has the smallest size that is allowed.
SIZE = 8 << 30
MKFS = {"ext4": ["mkfs.ext4", "-q", "-T", "largefile4", "-N", "100000", "-J", "size=16", "-E", "lazy_itable_init=1,lazy_journal_init=1"],
        "xfs": ["mkfs.xfs", "-q", "-l", "size=64m"]}
MOUNT_OPTIONS = {"ext4": "loop,noinit_itable", "xfs": "loop"}


def make_image(path: str, file_system: str) -> None:
    with open(path, "xb") as f:
        f.truncate(SIZE)
    subprocess.run([*MKFS[file_system], path], check=True, timeout=120)


@functools.cache
def obstacle(file_system: str) -> str | None:
    """Why this machine cannot have such volumes, if so."""
    with open("/proc/mounts") as f:
        # In a container's own /dev the nodes of further loop devices do not appear.
        if not os.path.exists("/dev/loop-control") or " /dev devtmpfs " not in f.read():
            return "no loop devices can be created here"
    with tempfile.TemporaryDirectory() as directory:
        make_image(directory + "/image", file_system)
        done = subprocess.run(["unshare", "--mount", "mount", "-o", MOUNT_OPTIONS[file_system], directory + "/image", directory],
                              capture_output=True, text=True, timeout=120)
    return f"no loop devices with {file_system} can be mounted here: {done.stderr.strip()}" if done.returncode else None


def identity(path: str) -> tuple[int, int]:
    st = os.stat(path)
    return st.st_dev, st.st_ino


def backing_file(device: str) -> tuple[int, int] | None:
    """By its inode, because the path that the kernel reports depends on the mount namespace."""
    with contextlib.suppress(OSError), open(device, "rb") as loop:
        return struct.unpack_from("QQ", fcntl.ioctl(loop, LOOP_GET_STATUS64, bytes(LOOP_INFO_BYTES)))
    return None


def is_on_image(descriptor: int, image: str) -> bool:
    device = os.fstat(descriptor).st_dev
    if os.major(device) != LOOP_MAJOR:
        return False
    return backing_file("/dev/" + os.path.basename(os.readlink(f"/sys/dev/block/{LOOP_MAJOR}:{os.minor(device)}"))) == identity(image)


def is_attached(image: str) -> bool:
    for name in glob.glob("/sys/block/loop*/loop/backing_file"):
        with contextlib.suppress(OSError), open(name) as f:
            if os.path.basename(image) in f.read() and backing_file("/dev/" + name.split("/")[3]) == identity(image):
                return True
    return False


class Disks:
    """Without a file system the volumes are bind mounts, and lose nothing."""

    def __init__(self, machine: Machine, file_system: str | None) -> None:
        self.machine, self.file_system = machine, file_system
        self.mounted: list[str] = []

    def image(self, path: str) -> str:
        return f"{self.machine.disk}/{self.machine.name}{path.replace('/', '-')}.img"

    def mount(self, path: str) -> None:
        """A new volume gets the owner, the mode and the content of the directory."""
        if not self.file_system:
            self.machine.ok("mount", "--bind", path, path)
            return
        # Another XFS would only cost memory.
        file_system, image = "ext4" if path == "/etc" else self.file_system, self.image(path)
        script = f"mount -o {MOUNT_OPTIONS[file_system]} {image} "
        if os.path.exists(image):
            script += path
        else:
            make_image(image, file_system)
            script = f"mkdir -p /run/new; {script} /run/new; rm -rf /run/new/lost+found; cp -a {path}/. /run/new; sync -f /run/new; " \
                     f"mount --bind /run/new {path}; umount /run/new"
        self.machine.ok("sh", "-ec", script)
        self.mounted.append(path)

    @contextlib.contextmanager
    def losing_unsynced_data(self) -> Iterator[None]:
        """The block ends the machine's processes, so that none of them sees an I/O error. Meanwhile open descriptors keep the
        kernel from unmounting the volumes, which would write everything."""
        volumes, self.mounted = self.mounted, []
        with contextlib.ExitStack() as stack:
            descriptors = [os.open(f"/proc/{self.machine.init}/root{path}", os.O_RDONLY | os.O_DIRECTORY) for path in volumes]
            for descriptor in descriptors:
                stack.callback(os.close, descriptor)
            yield
            for path, descriptor in zip(volumes, descriptors):
                if not is_on_image(descriptor, self.image(path)):
                    raise RuntimeError(f"{path} of {self.machine.name} is not on {self.image(path)}, so it is not shut down")
                fcntl.ioctl(descriptor, FS_IOC_SHUTDOWN, struct.pack("I", WITHOUT_LOG_FLUSH))
        wait_until(lambda: not any(is_attached(self.image(path)) for path in volumes), 120, f"the volumes of {self.machine.name} are released", 0.05)

    def remove(self) -> None:
        for image in glob.glob(self.machine.disk + "/*.img"):
            os.unlink(image)
