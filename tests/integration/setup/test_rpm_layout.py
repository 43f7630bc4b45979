"""PostgreSQL as its RPM packages install it: the programs in /usr/pgsql-MAJOR and not in PATH, and the data below /var/lib/pgsql."""
import os

import pytest

from basics import servers
from members.logical_slots import use_postgresql_17
from namespaces.machines import CONFIG, machines_on_bridge, wait_cluster
from basics.util import BUILD, PG_USER, pg_bin

pytestmark = pytest.mark.root


def as_enterprise_linux(m):
    """Moves this machine's PostgreSQL from Debian's place to /usr/pgsql-MAJOR, and returns MAJOR. Only the test's machine sees that."""
    programs = os.path.dirname(pg_bin("postgres"))
    major = os.path.basename(os.path.dirname(programs))
    m.ok("sh", "-ec", f"""mkdir /run/usr /run/work; mount -t overlay overlay -o lowerdir=/usr,upperdir=/run/usr,workdir=/run/work /usr
        mkdir /usr/pgsql-{major}; cp -a {programs} /usr/pgsql-{major}; ln -s {os.path.dirname(programs)}/lib /usr/pgsql-{major}
        rm /usr/lib/postgresql/*/bin/postgres /usr/lib/postgresql/*/bin/initdb
        rmdir /var/lib/postgresql; install -d -m 700 -o {PG_USER} -g {PG_USER} /var/lib/pgsql""")
    m.env["PATH"] = f"{BUILD}:/usr/sbin:/usr/bin:/sbin:/bin"
    return major


def test_init_doctor_and_pg_upgrade_find_postgresql(work, monkeypatch):
    servers.begin_below(17)
    with machines_on_bridge(work, 1) as (m,):
        old = as_enterprise_linux(m)
        m.init_cluster()
        wait_cluster([m])
        assert f"/usr/pgsql-{old}/bin" in m.read(CONFIG)
        assert m.sql("SHOW data_directory") == f"/var/lib/pgsql/{old}/pgregent"
        m.ok("pgregent", "--validate-config", "--ignore-listen-port", CONFIG)
        report = m.run("pgregentctl", "doctor").stdout
        assert ": 0 critical" in report and "Files were checked on this node" in report

        use_postgresql_17(monkeypatch)
        m.ok("ln", "-s", os.path.dirname(os.path.dirname(pg_bin("postgres"))), "/usr/pgsql-17")
        assert "the new programs are in /usr/pgsql-17/bin" in m.ok("pgregentctl", "pg-upgrade", "--to", "17", "--check")


def test_adopt_refuses_a_server_that_its_unit_starts_at_boot(work, monkeypatch):
    servers.begin_below(17)
    with machines_on_bridge(work, 1) as (m,):
        as_enterprise_linux(m)
        use_postgresql_17(monkeypatch)
        m.ok("ln", "-s", os.path.dirname(os.path.dirname(pg_bin("postgres"))), "/usr/pgsql-17")
        data, units = "/var/lib/pgsql/17/data", "/etc/systemd/system/multi-user.target.wants"
        m.as_postgres("/usr/pgsql-17/bin/initdb", "-D", data, "-N", "--auth-local=peer", "--auth-host=scram-sha-256", "-c", "listen_addresses=*")
        m.as_postgres("/usr/pgsql-17/bin/pg_ctl", "start", "-D", data, "-l", data + ".log")
        os.makedirs(m.disk + units)
        # The second unit has another data directory, and so is no obstacle.
        for unit in ("postgresql-17.service", "postgresql.service"):
            os.symlink("/usr/lib/systemd/system/" + unit, f"{m.disk}{units}/{unit}")
        done = m.run("pgregent", "init", "--adopt")
        assert done.returncode == 1 and "run systemctl disable postgresql-17" in done.stderr
        assert not os.path.exists(m.disk + CONFIG)

        os.remove(f"{m.disk}{units}/postgresql-17.service")
        m.init_cluster("--adopt")
        wait_cluster([m])
        assert "/usr/pgsql-17/bin" in m.read(CONFIG) and data in m.read(CONFIG)
