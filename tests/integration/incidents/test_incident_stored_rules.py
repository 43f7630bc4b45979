"""A change of the configuration is tried before it is stored, and one that was stored anyway keeps no member from starting."""
import json
import os
import pathlib

from basics.util import wait_until
from failures.wal_space import set_config
from members.incidents import BOUND, Operator, reconfigure, settings, start, stop

HBA = ["local all all trust", "host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"]
# Each has the right form, so only PostgreSQL can tell that it is wrong.
WRONG = {"hostssl a a 10.0.0.0/8 scram-sha-256 clientcert=7": "clientcert",
         "host b b 10.0.0.0/8 scram-sha-256 clientcert=verify-full": "hostssl",
         "hostssl c c 10.0.0.0/8 scram-sha-256 map=apps": "map",
         "hostssl d d 10.0.0.0/8 scram-sha-256 sslmode=require": "sslmode",
         "hostssl e e 10.0.0.0/8 ldap ldapserver=127.0.0.1 ldapbindpasswd=secret": "ldapbasedn",
         "hostssl f @admins 10.0.0.0/8 scram-sha-256": "admins"}


def users_in_file(m):
    return {user for (users,) in m.try_sql("SELECT user_name FROM pg_hba_file_rules") or [] for user in users or ["unusable"]}


def store_unchecked(c, rules):
    """As patronictl or an earlier release would."""
    config = c.store.json("config")
    config["postgresql"]["pg_hba"] = rules
    c.store.put("config", json.dumps(config))


def test_a_rule_that_postgresql_rejects_is_refused(make):
    c, op = start(make, 1, postgresql=settings(pg_hba=HBA))
    n0 = c.members[0]
    stored = c.store.get("config")
    for way in (op, Operator(c, None)):
        for rule, cause in WRONG.items():
            r = way.run("edit-config", "--force", "--add-hba", rule)
            said = r.stderr.decode()
            assert r.returncode == 1 and "does not accept postgresql.pg_hba: " in said and cause in said.split("pg_hba: ")[1], said
            assert "<p>" not in said, said
            assert "secret" not in said and "pgsql_tmp" not in said
    for key, lines, cause in (("pg_hba_replica", [*HBA, "host g g all md5 map=x"], "host g g all md5"), ("pg_ident", ["map /( shop"], "regular")):
        code, body = n0.status("/config", "PATCH", {"postgresql": {key: lines}})
        assert code == 400 and "postgresql.%s: " % key in body and cause in body, body
    assert c.store.get("config") == stored

    # A file is found beside pg_hba.conf, and a rule that cannot match without TLS is no error.
    pathlib.Path(n0.dir, "data/admins").write_text("anna\n")
    op.edit("--add-hba", "hostssl f @admins 10.0.0.0/8 scram-sha-256", "-s", "postgresql.pg_ident=[map /^(.*)$ shop]")
    wait_until(lambda: "anna" in users_in_file(n0), BOUND, "the rule is in the file")
    wait_until(lambda: not [*pathlib.Path(n0.dir, "data").glob("pgsql_tmp*"), *pathlib.Path(n0.run).glob("*/rules*")], BOUND, "no file is left")


def test_members_start_with_the_last_rules_that_worked(make):
    c, op = start(make, 2, postgresql=settings(pg_hba=HBA))
    n0, n1 = c.members
    worked = [*HBA, "host all worked 10.0.0.0/8 md5"]
    wrong = [*HBA, "host all wrong 10.0.0.0/8 md5 map=x"]
    set_config(c, postgresql={"pg_hba": worked})
    wait_until(lambda: all("worked" in users_in_file(m) for m in c.members), BOUND, "both have the rule")
    store_unchecked(c, wrong)
    for m in c.members:
        op.finds("hba_not_applied", m, r'last rules that worked stay in effect: "host all wrong .*only valid for', "edit-config")

    for m in (n1, n0):
        stop(m)
    # An earlier release has written the rule into the file of n1.
    hba = pathlib.Path(n1.dir, "data/pg_hba.conf")
    hba.write_text(hba.read_text().replace(worked[-1], wrong[-1]))
    for m in c.members:
        m.start()
    c.wait_followed(c.wait_leader(BOUND), BOUND)
    for m in c.members:
        op.finds("hba_not_applied", m, "host all wrong", "edit-config")
        assert users_in_file(m) == {"all", "worked"}

    op.edit("--remove-hba", wrong[-1])
    op.gone("hba_not_applied")
    wait_until(lambda: all(users_in_file(m) == {"all"} for m in c.members), BOUND, "the corrected list is in effect")


def test_edit_config_names_each_member_that_overrides_the_change(make):
    c, op = start(make, 3, postgresql=settings(pg_hba=HBA))
    n0, n1, n2 = c.members
    reconfigure(n1, "  basebackup:\n", "  pg_hba_replica: %s\n  parameters_replica: {Work_Mem: 5MB}\n  basebackup:\n" % json.dumps(HBA))
    n0.sql("ALTER SYSTEM SET work_mem = '6MB'")

    def warnings(way, *change):
        r = way.run("edit-config", "--force", *change)
        assert r.returncode == 0, r
        return r.stderr.decode().splitlines()

    def has_sources():
        return [len(m.get("overrides", {})) for m in op.status()["members"]] == [2, 1, 1] and "pg_hba_replica" in n1.status("/pgregent/member")[1]
    wait_until(has_sources, BOUND, "the members have read their files")
    for number, way in enumerate((op, Operator(c, None))):
        altered, own = warnings(way, "-p", "work_mem=%dMB" % (7 + number))
        assert "postgresql.parameters.work_mem has no effect on n0: it is overridden by ALTER SYSTEM" in altered
        assert "postgresql.parameters.work_mem has no effect on n1: " in own and os.path.realpath(n1.yml) in own
    rule, = warnings(op, "--add-hba", "host all app all reject")
    assert "postgresql.pg_hba has no effect on n1: " in rule
    assert warnings(op, "-p", "maintenance_work_mem=9MB", "-p", "max_connections=30", "-s", "ttl=40") == []
    n2.kill_all()
    assert warnings(op, "-p", "maintenance_work_mem=8MB") == ["Warning: could not check whether the own configuration of n2 overrides this change"]
