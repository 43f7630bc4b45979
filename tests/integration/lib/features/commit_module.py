"""The server module of protect_commits, which the tests load from build/module instead of installing it."""
import os
import shutil
import subprocess

from basics.util import ROOT, pg_bin


def module_file(major=None):
    major = major or subprocess.check_output([pg_bin("pg_config"), "--version"], text=True).split()[1].split(".")[0].split("rc")[0]
    path = f"{ROOT}/build/module/{major}/pgregent_commits.so"
    assert os.path.exists(path), f"make build/module/{major}/pgregent_commits.so builds it"
    return path


def install(m, bin_dir, module):
    """Only this machine sees the file, until it is switched off."""
    lib, extra = os.path.normpath(bin_dir + "/../lib"), m.disk + "/module-" + os.path.basename(os.path.dirname(module))
    os.makedirs(extra, exist_ok=True)
    shutil.copy(module, extra)
    m.ok("mount", "-t", "overlay", "-o", f"lowerdir={extra}:{lib}", "overlay", lib)


def finds_module():
    """The parameter with which the PostgreSQL of the tests finds it."""
    return {"dynamic_library_path": "$libdir:" + os.path.dirname(module_file())}
