"""Finds in the output of strace what a command did with root's rights to files that the user postgres controls."""
import glob
import os
import pwd
import re
import stat

from basics.util import PG_USER

# These follow a link at the end of their path. The others act on a name in a directory, and so does an exclusive creation.
FOLLOWING = {"open", "openat", "openat2", "creat", "execve", "execveat", "chmod", "fchmodat", "chown", "truncate", "connect", "chdir"}
NAMING = {"mkdir", "mkdirat", "rmdir", "unlink", "unlinkat", "rename", "renameat", "renameat2", "link", "linkat", "symlink", "symlinkat",
          "lchown", "fchownat", "bind"}
FORKING = {"clone", "clone3", "fork", "vfork"}
IDS = {"setuid", "setreuid", "setresuid", "setfsuid"}


def strace(prefix):
    """One file for each process. A name with ? may be missing on this architecture. LeakSanitizer cannot work in a traced process."""
    calls = ",".join("?" + name for name in sorted(FOLLOWING | NAMING | FORKING | IDS | {"mmap"}))
    return ["strace", "-ff", "--seccomp-bpf", "-qq", "-y", "-s", "1024", "-e", "signal=none", "-e", "trace=" + calls, "-o", prefix,
            "-E", "LSAN_OPTIONS=detect_leaks=0"]


def next_ids(ids, call, numbers):
    """ids is (real, effective, saved, for files)."""
    real, effective, saved, _ = ids
    if call == "setfsuid":
        return real, effective, saved, numbers[0]
    if call == "setuid":
        numbers = numbers * 3 if effective == 0 else [-1, numbers[0]]
    real, effective, saved = (old if new == -1 else new for old, new in zip((real, effective, saved), numbers + [-1]))
    return real, effective, saved, effective


class Trace:
    def __init__(self, machine, prefix):
        self.root, self.user = f"/proc/{machine.init}/root", pwd.getpwnam(PG_USER)
        self.files = {int(path.rsplit(".", 1)[1]): path for path in glob.glob(prefix + ".*")}
        self.faults, self.opened_as_root, self.seen = [], set(), set()
        self.follow(min(self.files), (0, 0, 0, 0))
        assert self.seen == set(self.files), "a process of the trace has no parent"

    def controls(self, path):
        """Whether postgres owns or can write this file, or a directory above it. In a sticky directory it cannot replace root's names."""
        while path != "/":
            try:
                st = os.lstat(self.root + path)
                writes = st.st_mode & stat.S_IWOTH or st.st_mode & stat.S_IWGRP and st.st_gid == self.user.pw_gid
                matters = stat.S_ISREG(st.st_mode) or stat.S_ISDIR(st.st_mode) and not st.st_mode & stat.S_ISVTX
                if st.st_uid == self.user.pw_uid or writes and matters:
                    return True
            except OSError:
                pass
            path = os.path.dirname(path)
        return False

    def paths_of(self, call, arguments, result):
        """As the process wrote them, and for an opened file also where the links have led."""
        arguments = arguments.split(", [")[0] if call.startswith("exec") else arguments
        paths = [os.path.join(base, name) for base, name in re.findall(r'(?:<([^>]*)>, )?"([^"]*)"', arguments)] + re.findall(r"<(/[^>]*)>", result)
        follows = call in FOLLOWING and "O_EXCL" not in arguments
        return [path if follows else os.path.dirname(path) for path in paths if path.startswith("/") and not path.startswith("/proc/")]

    def follow(self, pid, ids):
        self.seen.add(pid)
        with open(self.files[pid], errors="replace") as lines:
            calls = [(found, line.strip()) for line in lines if (found := re.match(r"(\w+)\((.*)\) += (.*)", line))]
        for found, line in calls:
            call, arguments, result = found.groups()
            if call in FORKING and result.isdigit() and int(result) in self.files:
                self.follow(int(result), ids)
            elif call in IDS and not result.startswith("-1"):
                ids = next_ids(ids, call, [int(n) for n in arguments.split(", ")])
            elif call == "mmap":
                # Code can take back any ID that its process still has.
                if "PROT_EXEC" in arguments and 0 in ids and any(map(self.controls, re.findall(r"<(/[^>]*)>", arguments))):
                    self.faults.append(line)
            elif call in FOLLOWING | NAMING and (0 in ids[:2] if call.startswith("exec") else ids[3] == 0):
                paths = self.paths_of(call, arguments, result)
                self.opened_as_root.update(paths)
                self.faults += [line] * any(map(self.controls, paths))
            if call.startswith("exec") and result == "0":
                ids = ids[0], ids[1], ids[1], ids[1]
