"""Members that run the programs of a released commit."""
import glob
import json
import os
import shutil
import subprocess

import pytest

from dcs_servers import store_raft
from members.installed import Installed
from basics.util import ROOT, as_pg_user, program

BUILT = ROOT + "/build/released"


def require_release(name: str) -> None:
    if os.path.exists("%s/%s.unavailable" % (BUILT, name)):
        pytest.skip("upgrade from %s IS NOT TESTED: this copy of the repository does not have it" % name)
    assert os.path.exists("%s/%s.ready" % (BUILT, name)), name + " is not built: make integration builds it"


def install(source: str, target: str) -> None:
    for path in glob.glob(source + "/pgregent*"):
        shutil.copy(path, target + "/new")
        os.rename(target + "/new", f"{target}/{os.path.basename(path)}")


class Released(Installed):
    """A member whose programs are those of the released commit, until new_programs()."""

    def program(self, name):
        return os.path.join(ROOT, "build/released", self.cluster.commit, "build/release", name)

    def use_embedded_etcd(self):
        """Returns a client of that etcd."""
        with open(self.yml) as f:
            lines = f.read().splitlines(keepends=True)
        port = store_raft.ports()
        section = {"self_addr": "127.0.0.1:%d" % port, "data_dir": self.dir}
        with open(self.yml, "w") as f:
            f.writelines("raft: %s\n" % json.dumps(section) if line.startswith("etcd3:") else line for line in lines)
        return store_raft.Files(self.dir, port)

    def new_programs(self):
        for name in self.programs:
            shutil.copy(program(name), self.bin + "/new")
            os.rename(self.bin + "/new", self.bin + "/" + name)

    def spawn_old_ctl(self, *args: str, **options) -> subprocess.Popen:
        env = dict(os.environ, RUNTIME_DIRECTORY=self.run, HOME=self.dir)
        return subprocess.Popen([self.program("pgregentctl"), "-c", self.yml, *args], env=env, stdout=subprocess.PIPE,
                                stderr=subprocess.STDOUT, **options, **as_pg_user())

    def old_ctl(self, *args: str, timeout: int = 60) -> tuple[int, str]:
        with self.spawn_old_ctl(*args) as command:
            try:
                text = command.communicate(timeout=timeout)[0].decode()
            finally:
                command.kill()
        return command.returncode, text
