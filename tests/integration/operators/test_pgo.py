"""The image with the files, variables and commands of Crunchy's operator PGO 6.0. The operator itself does not run."""
import json
import os
import ssl

import pytest

from basics.pki import openssl
from namespaces.pods import Pod, write
from basics.util import wait_until

pytestmark = pytest.mark.root
RIGHTS = {"endpoints": "create deletecollection get list patch watch", "pods": "get list patch watch", "services": "create"}
LABEL = "postgres-operator.crunchydata.com/"
REPLICATION = "_crunchyrepl"


def issue(work, name, authority=None, hosts=""):
    """The certificate and its key, as texts."""
    signer = ["-CA", f"{work}/{authority}.crt", "-CAkey", f"{work}/{authority}.key", "-addext", "basicConstraints=CA:FALSE"] if authority else []
    openssl("req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "2", "-subj", "/CN=" + name,
            "-keyout", f"{work}/{name}.key", "-out", f"{work}/{name}.crt", *signer, *(["-addext", "subjectAltName=" + hosts] if hosts else []))
    with open(f"{work}/{name}.crt") as certificate, open(f"{work}/{name}.key") as key:
        return certificate.read(), key.read()


def project(volume, generation, files):
    """As the kubelet updates a volume: each name is a link through ..data, and that link is replaced."""
    for name, text in files.items():
        write(f"{volume}/..{generation}/{name}", text, 0o600)
        if not os.path.islink(f"{volume}/{name}"):
            os.symlink("..data/" + name, f"{volume}/{name}")
    os.symlink(f"..{generation}", volume + "/..data_tmp")
    os.rename(volume + "/..data_tmp", volume + "/..data")


def renew(work, generation):
    """Returns the authority of the server's new certificate."""
    authority = f"ca{generation}"
    issue(work, authority)
    certificate, key = issue(work, "hippo-primary", authority)
    project(work + "/tls", generation, {"tls.crt": certificate, "tls.key": key})
    return {"user": "hippo", "password": "hippo", "sslmode": "verify-ca", "sslrootcert": f"{work}/{authority}.crt"}


def dynamic(work, **parameters):
    return {"ttl": 30, "loop_wait": 1, "postgresql": {
        "use_slots": False, "use_pg_rewind": True,
        "pg_hba": ['local all "postgres" peer', f'hostssl replication "{REPLICATION}" all cert', f'hostssl "postgres" "{REPLICATION}" all cert',
                   f'host all "{REPLICATION}" all reject', "hostssl all all all md5"],
        "parameters": {"ssl": "on", "ssl_cert_file": work + "/tls/tls.crt", "ssl_key_file": work + "/tls/tls.key",
                       "ssl_ca_file": work + "/ca1.crt", "unix_socket_directories": "/run/postgresql", "wal_level": "logical", **parameters}}}


def start(space, name):
    work, pod = space.work, Pod(space, name, {LABEL + "cluster": "hippo", LABEL + "patroni": "hippo-ha"}, "hippo-pods")
    files, data, host = pod.dir + "/patroni", pod.dir + "/pg", name + ".hippo-pods"
    for path, text in zip(("tls.crt", "tls.key"), issue(work, REPLICATION, "ca1")):
        write(f"{pod.dir}/replication/{path}", text, 0o600)
    login = {"username": REPLICATION, "sslmode": "verify-ca", "sslrootcert": work + "/ca1.crt",
             "sslcert": pod.dir + "/replication/tls.crt", "sslkey": pod.dir + "/replication/tls.key"}
    cluster = {"scope": "hippo-ha", "bootstrap": {"dcs": dynamic(work)}, "watchdog": {"mode": "off"},
               "kubernetes": {"namespace": space.name, "role_label": LABEL + "role", "scope_label": LABEL + "patroni", "use_endpoints": True,
                              "leader_label_value": "master", "standby_leader_label_value": "master", "labels": {LABEL + "cluster": "hippo"}},
               "postgresql": {"authentication": {"replication": login, "rewind": login}},
               "restapi": {"cafile": work + "/ca1.crt", "certfile": files + "/patroni.crt+key", "keyfile": None, "verify_client": "optional"},
               "ctl": {"cacert": work + "/ca1.crt", "certfile": files + "/patroni.crt+key", "keyfile": None, "insecure": False}}
    instance = {"kubernetes": {}, "restapi": {}, "tags": {},
                "bootstrap": {"method": "initdb",
                              "initdb": ["allow-group-access", "data-checksums", "encoding=UTF8", f"waldir={data}_wal", "no-sync"]},
                "postgresql": {"pgpass": pod.dir + "/.pgpass", "use_unix_socket": True, "basebackup": [f"waldir={data}_wal"],
                               "create_replica_methods": ["basebackup"]}}
    project(files, 1, {"~postgres-operator_cluster.yaml": json.dumps(cluster), "~postgres-operator_instance.yaml": json.dumps(instance),
                       "patroni.crt+key": "".join(reversed(issue(work, name, "ca1", f"DNS:{host},IP:{pod.address}")))})
    return pod.start({"PGDATA": data, "PGPORT": "5432", "PATRONI_NAME": name, "PATRONI_KUBERNETES_POD_IP": pod.address,
                      "PATRONI_KUBERNETES_PORTS": "- name: postgres\n  port: 5432\n  protocol: TCP\n",
                      "PATRONI_POSTGRESQL_CONNECT_ADDRESS": host + ":5432", "PATRONI_RESTAPI_CONNECT_ADDRESS": host + ":8008",
                      "PATRONI_POSTGRESQL_CONFIG_DIR": data, "PATRONI_POSTGRESQL_DATA_DIR": data, "PATRONICTL_CONFIG_FILE": files},
                     ("sh", "-c", "--", 'mkdir /run/postgresql && exec "$@"', "--", "patroni", files))


def listed(pod):
    done = pod.run("patronictl", "list", "--format", "json")
    assert done.returncode == 0 and done.stderr == "", done
    return sorted((m["Role"], m["State"]) for m in json.loads(done.stdout))


def wait_followed(leader, replica):
    leader.wait_label(LABEL + "role", "master")
    replica.wait_label(LABEL + "role", "replica")
    wait_until(lambda: listed(leader) == [("Leader", "running"), ("Replica", "streaming")], 120, lambda: listed(leader), every=0.5)
    assert '"role":"primary"' in leader.metadata("annotations")["status"]
    assert leader.space.get("endpoints/hippo-ha")["subsets"][0]["addresses"][0]["ip"] == leader.address


def test_what_the_operator_does(namespace):
    space = namespace(RIGHTS)
    login = renew(space.work, 1)
    first = start(space, "hippo-a-0")
    first.wait_label(LABEL + "role", "master")
    second = start(space, "hippo-b-0")
    wait_followed(first, second)
    tls = ssl.create_default_context(cafile=space.work + "/ca1.crt")
    tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
    for pod in (first, second):
        wait_until(lambda: [pod.rest(path, tls=tls)[0] for path in ("/liveness", "/readiness")] == [200, 200], 60, "the probes", every=0.2)
    done = first.run("psql", "-Xw", "--file=-", "--set=ON_ERROR_STOP=on", stdin="CREATE ROLE hippo LOGIN PASSWORD 'hippo'")
    assert done.returncode == 0, done
    # The image's defaults do not override the operator's pg_hba.
    assert first.sql("SELECT current_user", **login) == [("hippo",)]
    assert "peer" in first.run("psql", "-XAtc", "SELECT auth_method FROM pg_hba_file_rules").stdout

    done = first.run("patronictl", "edit-config", "--replace=-", "--force", stdin=json.dumps(dynamic(space.work, max_connections="110")))
    assert done.returncode == 0, done
    for pod, role in ((second, "replica"), (first, "primary")):
        wait_until(lambda: '"pending_restart":true' in pod.metadata("annotations")["status"], 60, "a restart is pending", every=0.2)
        # PGO repeats it as long as the annotation is there.
        wait_until(lambda: "Success" in pod.run("patronictl", "restart", "--pending", "--force", "--role=" + role, "hippo-ha").stdout, 120,
                   "the restart is accepted", every=1)
        pod.wait_sql("SHOW max_connections", [("110",)], **login)

    wait_followed(first, second)
    done = first.run("patronictl", "switchover", "--scheduled=now", "--force", "--primary=" + first.name, "--candidate=")
    assert "switched over" in done.stdout, done
    wait_followed(second, first)
    done = first.run("patronictl", "failover", "--force", "--candidate=" + first.name)
    assert "failed over" in done.stdout, done
    wait_followed(first, second)

    # Nothing signals PostgreSQL: PGO's sidecar looks for a postmaster whose parent is process 1.
    login = renew(space.work, 2)
    for pod in (first, second):
        pod.wait_sql("SELECT 1", [(1,)], **login)
