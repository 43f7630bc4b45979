"""What the values give: an application, parameters, rules, TLS and metrics. And what the commands in a pod say."""
import json
import re
import shutil

import psycopg2

from basics.pki import openssl
from basics.util import wait_until
from ledger import Ledger
from release import BOUND, CHART, IMAGE, Release, await_login, login_error, run


def test_the_defaults_are_safe_and_the_commands_speak_of_services(shop, tmp_path):
    shop.install()
    shop.await_healthy()
    assert shop.sql("SHOW synchronous_standby_names").startswith("ANY 1 (")
    assert {pod["status"]["qosClass"] for pod in shop.pods().values()} == {"Burstable"}
    authority = tmp_path / "ca.crt"
    authority.write_text(shop.space.secret("shop-tls")["ca.crt"])
    for suffix, in_recovery in (("", False), ("-repl", True)):
        await_login(shop.uri(suffix), sslmode="verify-full", sslrootcert=authority)
        cursor = psycopg2.connect(shop.uri(suffix)).cursor()
        cursor.execute("SELECT pg_is_in_recovery()")
        assert cursor.fetchone() == (in_recovery,)
    assert "rejects connection" in login_error(shop.uri(), sslmode="disable")

    said = shop.ctl("create-app", "web")
    await_login(re.search(r"postgresql://\S+", said)[0], sslrootcert=authority)
    for command in ("connect", "status", "doctor"):
        said += shop.ctl(command, check=False)
    assert f"shop.{shop.space.name}.svc" in said
    assert not re.findall(r"10\.244\.\d+\.\d+|modprobe|sysctl|systemctl|virtual IP|node's file", said), said


def test_an_application_comes_with_a_later_upgrade(shop):
    shop.install(replicas=2)
    pods = shop.uids()
    shop.helm("upgrade", application={"name": "web-shop"})
    secret = shop.space.secret("shop-app")
    assert login_error(secret["uri"]) == "" and secret["ca.crt"] == shop.space.secret("shop-tls")["ca.crt"]
    with Ledger(secret["uri"]) as ledger:
        assert ledger.query("SELECT current_user, current_database(), rolsuper FROM pg_roles WHERE rolname = current_user") == [
            ("web-shop", "web-shop", False)]
    verifier = "SELECT rolpassword FROM pg_authid WHERE rolname = 'web-shop'"
    before = shop.sql(verifier)
    shop.helm("upgrade")
    assert (shop.space.secret("shop-app"), shop.sql(verifier), shop.uids()) == (secret, before, pods)

    password = "it's $(a) \"b\" ü"
    shop.space.create("Secret", "own", stringData={"password": password + "\n"})
    shop.helm("upgrade", application={"name": "web-shop", "existingSecret": "own"})
    assert login_error(secret["uri"], password=password) == "" and "authentication failed" in login_error(secret["uri"])
    shop.sql("CREATE ROLE taken")
    shop.helm("upgrade", application={"name": "taken"}, refusal="The role taken exists")
    shop.helm("upgrade", application={})
    ledger.uri = psycopg2.extensions.make_dsn(secret["uri"], password=password)
    ledger.check("the value is removed")


def test_an_upgrade_applies_parameters_and_rules(shop):
    def everywhere(name):
        return {shop.exec("psql", "-XAtc", "SHOW " + name, pod=pod).stdout.strip() for pod in shop.pods()}

    def await_everywhere(name, value):
        wait_until(lambda: everywhere(name) == {value}, BOUND, f"{name} is {value}", 1)
    shop.install(postgresql={"parameters": {"work_mem": "8MB", "max_connections": 150}}, application={"name": "web"})
    assert (everywhere("work_mem"), everywhere("max_connections"), shop.timeline()) == ({"8MB"}, {"150"}, 1)
    uri, pods = shop.space.secret("shop-app")["uri"], shop.uids()
    with Ledger(uri, patience=60) as ledger:
        shop.ctl("edit-config", "--force", "--pg", "lock_timeout=1min")
        parameters = {"max_connections": 150, "log_line_prefix": "%m 'a' \"b\" $(c) ", "vacuum_freeze_min_age": 10000000}
        shop.helm("upgrade", postgresql={"parameters": parameters}, pgHba=["hostssl all all all scram-sha-256"])
        await_everywhere("work_mem", "4MB")
        assert (everywhere("lock_timeout"), everywhere("vacuum_freeze_min_age")) == ({"1min"}, {"10000000"})
        assert everywhere("log_line_prefix") == {"%m 'a' \"b\" $(c)"}
        wait_until(lambda: "no pg_hba.conf entry" in login_error(uri, sslmode="disable"), BOUND, "the new rule applies", 1)
        assert (ledger.errors, shop.uids()) == ([], pods)

        shop.helm("upgrade", postgresql={"parameters": {"max_connections": "many"}}, refusal="max_connections")
        shop.helm("upgrade", postgresql={"parameters": {"wrok_mem": "8MB"}}, refusal="wrok_mem")
        shop.helm("upgrade", postgresql={"parameters": {"max_connections": 200}})
        assert (everywhere("max_connections"), shop.uids()) == ({"200"}, pods)
        ledger.check("a rolling restart")

        shop.helm("upgrade", postgresql={"parameters": {"max_connections": 250, "shared_buffers": "64MB"}}, resources={"limits": {"memory": "1Gi"}})
        assert (everywhere("max_connections"), everywhere("shared_buffers")) == ({"250"}, {"64MB"})
        ledger.check("together with a rollout")

        shop.helm("upgrade", postgresql={}, application={})
        assert (everywhere("max_connections"), everywhere("shared_buffers")) == ({"100"}, {"204MB"})
        ledger.check("all removed")


def test_a_mistake_in_the_values_is_refused_or_undone(shop):
    shop.install(replicas=2)
    pods = shop.uids()
    with Ledger(shop.uri(), patience=60) as ledger:
        shop.helm("upgrade", postgresql={"parameters": {"work_mem": "77MB"}})
        assert shop.sql("SHOW work_mem") == "77MB"
        run("helm", "rollback", "shop", "1", "--namespace", shop.space.name)
        assert shop.sql("SHOW work_mem") == "4MB"
        config = shop.keys("config")["config"]
        for name, value in (("shared_preload_libraries", "pg_stat_statments"), ("timezone", "Europe/Berln")):
            said = shop.helm("upgrade", postgresql={"parameters": {name: value}}, refusal="the earlier ones are back")
            assert value in said and json.loads(shop.keys("config")["config"]) == json.loads(config)
            shop.await_healthy()
        shop.helm("upgrade", postgresql={}, podNetwork="10.244.1.0/24", refusal="would lock the members out")
        shop.helm("upgrade", postgresql={}, podNetwork="10.244.0.0/16")
        shop.ctl("pause", "--wait")
        shop.helm("upgrade", image="localhost/pgregent:2", refusal="maintenance mode")
        shop.ctl("resume", "--wait")
        ledger.check()
        assert (ledger.errors, shop.uids()) == ([], pods)


def test_a_mistake_for_the_pooler_stops_the_rollout(shop):
    shop.install(replicas=2, application={"name": "web"}, pooler={"enabled": True})
    first = shop.pods()["shop-0"]["metadata"]["uid"]
    with Ledger(shop.space.secret("shop-app")["pooler-uri"], patience=60, lasting=False) as ledger:
        shop.helm("upgrade", "--timeout=150s", pooler={"enabled": True, "parameters": {"pool_mode": "transation"}}, refusal="pooler_down")
        assert first in shop.uids()
        shop.upgrade()
        shop.await_healthy()
        ledger.check()
        assert ledger.errors == []


def test_a_renewed_certificate_of_your_own_is_served(shop, tmp_path):
    def issue(name):
        certificate, key = tmp_path / (name + ".crt"), tmp_path / (name + ".key")
        hosts = ",".join(f"DNS:shop{suffix}.{shop.space.name}.svc" for suffix in ("", "-pooler"))
        openssl("req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=" + name, "-addext", "subjectAltName=" + hosts,
                "-keyout", key, "-out", certificate)
        shop.space.create("Secret", "issued", type="kubernetes.io/tls", stringData={"tls.crt": certificate.read_text(), "tls.key": key.read_text()})
        return certificate
    first = issue("first")
    keys = ("superuser", "replication", "rewind", "restapi", "pooler", "password")
    shop.space.create("Secret", "own", stringData={key: key + "-secret" for key in keys})
    values = {"replicas": 1, "existingSecret": "own", "tls": {"existingSecret": "issued"}, "pooler": {"enabled": True},
              "application": {"name": "web", "existingSecret": "own"}}
    assert shop.helm("template", **values) == shop.helm("template")
    shop.install()
    uris = [f"postgresql://web:password-secret@{host}/web" for host in (f"shop.{shop.space.name}.svc", f"shop-pooler.{shop.space.name}.svc:6432")]
    for uri in uris:
        await_login(uri, sslmode="verify-full", sslrootcert=first)
    pods, second = shop.uids(), issue("second")
    for uri in uris:
        await_login(uri, sslmode="verify-full", sslrootcert=second)
    assert shop.uids() == pods and shop.restarts("shop-0") == 0


def test_the_chart_is_a_dependency_with_labels_and_another_user(space, tmp_path):
    parent = tmp_path / "store"
    shutil.copytree(CHART, parent / "charts/pgregent")
    (parent / "Chart.yaml").write_text(json.dumps({"apiVersion": "v2", "name": "store", "version": "1.0.0", "dependencies": [
        {"name": "pgregent", "version": "*", "condition": "pgregent.enabled"}]}))
    (parent / "templates").mkdir()
    (parent / "templates/service.yaml").write_text("{apiVersion: v1, kind: Service, metadata: {name: store}, spec: {ports: [{port: 80}]}}")
    space.create("PriorityClass", space.name, version="scheduling.k8s.io/v1", value=1000)
    values = {"enabled": True, "image": IMAGE, "replicas": 2, "nameOverride": "db", "application": {"name": "web"}, "priorityClassName": space.name,
              "commonLabels": {"team": "a"}, "commonAnnotations": {"owner": "b"}, "podLabels": {"tier": "data"},
              "podSecurityContext": {"runAsUser": 5000, "runAsGroup": 0, "fsGroup": 5000}}
    store = Release(space, "store", "store-db")
    store.install(chart=str(parent), pgregent=values)
    await_login(space.secret("store-db-app")["uri"])
    assert store.exec("id", "-u").stdout == "5000\n"
    for pod in store.pods().values():
        assert (pod["spec"]["priority"], pod["metadata"]["labels"]["team"], pod["metadata"]["labels"]["tier"]) == (1000, "a", "data")
    made = space.items("statefulsets,services,secrets,configmaps,roles,rolebindings,serviceaccounts,pdb", "--selector", "team=a")
    assert len(made) == 13 and {item["metadata"]["annotations"]["owner"] for item in made} == {"b"}
    store.helm("upgrade", chart=str(parent), pgregent={**values, "nameOverride": "other"}, refusal="set fullnameOverride=store-db")


def test_metrics_are_where_the_monitor_says(shop):
    for kind in ("PodMonitor", "PrometheusRule"):
        plural = kind.lower() + "s"
        shop.space.create("CustomResourceDefinition", plural + ".monitoring.coreos.com", version="apiextensions.k8s.io/v1", spec={
            "group": "monitoring.coreos.com", "scope": "Namespaced", "names": {"kind": kind, "plural": plural}, "versions": [{
                "name": "v1", "served": True, "storage": True,
                "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}}]})
        run("kubectl", "wait", "--for=condition=Established", f"crd/{plural}.monitoring.coreos.com")
    shop.install(replicas=2, metrics={"enabled": True, "labels": {"release": "prometheus"}})
    monitor, rules = shop.space.items("podmonitors,prometheusrules", "--selector", "release=prometheus")
    endpoint, = monitor["spec"]["podMetricsEndpoints"]
    pods = shop.space.items("pods", "--selector", ",".join(map("=".join, monitor["spec"]["selector"]["matchLabels"].items())))
    assert len(pods) == 2 and rules["spec"]["groups"][0]["rules"]
    for pod in pods:
        port, = [port["containerPort"] for port in pod["spec"]["containers"][0]["ports"] if port["name"] == endpoint["port"]]
        metrics = run("curl", "-fsS", f"http://{pod['status']['podIP']}:{port}{endpoint['path']}").stdout
        assert f'patroni_postgres_running{{scope="shop",name="{pod["metadata"]["name"]}"}} 1' in metrics
