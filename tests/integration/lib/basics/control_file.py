"""Reads pg_control."""
import os
import subprocess

from basics.util import pg_bin


def control(m, label):
    out = subprocess.run([pg_bin("pg_controldata"), m.dir + "/data"], env=dict(os.environ, LC_ALL="C"), stdout=subprocess.PIPE,
                         check=True).stdout.decode()
    return next(line.split(":", 1)[1].strip() for line in out.splitlines() if line.startswith(label))
