"""Runs pgregent in a mode that exits at once."""
import os
import subprocess

from basics.util import as_pg_user, pg_bin, program


def run(*args, env=None):
    e = {k: v for k, v in os.environ.items() if not k.startswith(("PATRONI", "PG"))}
    e.update(PATH=os.path.dirname(pg_bin("postgres")) + ":" + os.environ["PATH"], **(env or {}))
    r = subprocess.run([program("pgregent"), *args], env=e, timeout=30, stdout=subprocess.PIPE,
                       stderr=subprocess.PIPE, stdin=subprocess.DEVNULL, **as_pg_user())
    return r.returncode, r.stdout.decode(), r.stderr.decode()
