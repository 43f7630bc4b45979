"""What a DCS backend under test has logged, and an etcd that starts again without its data."""
import os
import shutil
import subprocess

from basics import util


def log_of(t):
    with open(t.err.name) as f:
        return f.read()


def says(t, *words, bound=20):
    """The log of the tool; each line of `words` once."""
    util.wait_until(lambda: all(w in log_of(t) for w in words), bound, "the log says " + repr(words))
    for w in words:
        assert log_of(t).count(w) == 1, w


def begin_again(e, snapshot=None):
    """The same names, URLs and token, so the same cluster id; the terms count from the start."""
    e.stop()
    shutil.rmtree(os.path.join(e.work, e.name + ".d"))
    if snapshot:
        subprocess.run(["etcdctl", "snapshot", "restore", snapshot, "--name", e.name, "--data-dir", os.path.join(e.work, e.name + ".d"),
                        "--initial-cluster", f"{e.name}={e.peer_url}", "--initial-advertise-peer-urls", e.peer_url],
                       check=True, capture_output=True, timeout=30, env=dict(os.environ, ETCDCTL_API="3"))
    e.start()
