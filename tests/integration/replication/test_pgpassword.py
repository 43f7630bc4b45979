"""An agent that is started with PGPASSWORD in its environment still logs in with the passwords of its configuration."""
import os

from members.cluster import Cluster
from failures.divergence import diverge
from basics.util import wait_until

HBA = ["local all all trust", "host all postgres 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 md5", "host all all 127.0.0.1/32 md5"]


def test_clone_stream_and_rewind_ignore_pgpassword(work, monkeypatch):
    monkeypatch.setenv("PGPASSWORD", "of-another-program")
    c = Cluster(work, n=2, ttl=10, retry_timeout=3, last_leader_timeout=0, postgresql={"use_pg_rewind": True, "pg_hba": HBA})
    try:
        n0, n1 = c.start().members
        # Scripts such as archive_command keep the variable.
        n0.sql("CREATE TABLE seen(v text); COPY seen FROM PROGRAM 'printenv PGPASSWORD'")
        assert n0.sql("SELECT v FROM seen") == [(os.environ["PGPASSWORD"],)]
        wait_until(lambda: n1.try_sql("SELECT count(*) FROM seen") == [(1,)], 60, "n1 replays")
        assert diverge(c) is n1
        n0.start()
        wait_until(n0.streams_from_somebody, 120, "n0 is rewound and streams")
        assert "job started name=pg_rewind" in n0.proc.text() and n0.copies() == 0
    finally:
        c.stop()
