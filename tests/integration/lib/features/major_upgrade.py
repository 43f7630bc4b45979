"""pg_upgrade on the data directory of a stopped member."""
import os
import shutil
import subprocess

from basics.util import as_pg_user, free_port, pg_bin


def pg_upgrade(m):
    """To the same version, which gives a new system identifier and timeline 1 like any other."""
    old, new, bins = m.dir + "/data", m.dir + "/new", os.path.dirname(pg_bin("postgres"))
    port = str(free_port())
    for argv in ([pg_bin("initdb"), "-D", new, "-U", "postgres", "-E", "UTF8", "-A", "trust", "--data-checksums", "--no-sync"],
                 [pg_bin("pg_upgrade"), "-b", bins, "-B", bins, "-d", old, "-D", new, "-U", "postgres", "-p", port, "-P", port,
                  "--link", "--no-sync"]):
        done = subprocess.run(argv, cwd=m.dir, capture_output=True, text=True, timeout=180, **as_pg_user())
        assert done.returncode == 0, done.stdout + done.stderr
    shutil.rmtree(old)
    os.rename(new, old)
