"""Rollouts, scaling, backups, reinstalls and the upgrade from the released chart, each with a ledger through the Service."""
import json
import pathlib
import re
import shlex

import pytest
import yaml

from basics.util import ROOT, wait_until
from features.s3_server import SECRETS, S3Server
from ledger import Ledger
from release import BOUND, IMAGE, NODE, Release, await_login, login_error, run

RELEASED_CHART = ROOT + "/build/released/0e334254/docker/kubernetes/chart"


@pytest.mark.parametrize("dcs", ["endpoints", "configmaps"])
def test_a_rollout_has_at_most_two_switchovers_and_no_error_through_the_pooler(shop, dcs):
    shop.install(dcs=dcs, application={"name": "web"}, pooler={"enabled": True})
    application = shop.space.secret("shop-app")
    with Ledger(application["uri"]) as direct, Ledger(application["pooler-uri"], "pooled", patience=60, lasting=False) as pooled:
        shop.await_healthy()
        shop.switch_to("shop-2")
        before, pods = shop.timeline(), shop.uids()
        shop.upgrade(image="localhost/pgregent:2")
        assert shop.timeline() - before <= 2 and not pods & shop.uids()
        direct.check("another image")

        before = shop.timeline()
        shop.space.kubectl("rollout", "restart", "statefulset", "shop")
        shop.settle()
        assert shop.timeline() - before <= 2
        shop.space.kubectl("delete", "pod", shop.leader())
        shop.await_healthy()
        direct.check("restarted")
        pooled.check()
        assert pooled.errors == []
    metrics = shop.exec("curl", "-fsS", "http://localhost:8008/metrics", pod=shop.leader()).stdout
    assert re.search(r"(?m)^pgregent_last_failover_timestamp_seconds\S* 0$", metrics), "a change of leader was no switchover"
    assert bool(shop.space.get("endpoints", "shop-config")) == (dcs == "endpoints")
    other = "configmaps" if dcs == "endpoints" else "endpoints"
    shop.helm("upgrade", dcs=other, refusal=f"cannot move them. Set dcs={dcs}")
    applied = shop.space.kubectl("replace", "--dry-run=server", "-f", "-", check=False,
                                 stdin=shop.helm("template", "--show-only=templates/statefulset.yaml", dcs=other))
    assert "Forbidden" in applied.stderr or "immutable" in applied.stderr, applied.stderr


def test_scaling_leaves_no_warning(shop):
    shop.install()
    pods = shop.uids()
    with Ledger(shop.uri(), patience=60) as ledger:
        shop.upgrade(replicas=5)
        shop.await_healthy()
        assert ledger.errors == [] and pods < shop.uids()
        shop.helm("upgrade", replicas=2, refusal="at least 4 is allowed")
        shop.switch_to("shop-4")
        for replicas in (4, 3, 2):
            shop.upgrade(replicas=replicas)
            shop.await_healthy()
            ledger.check(f"{replicas} members")
    wait_until(lambda: shop.sql("SELECT count(*) FROM pg_replication_slots") == "1", BOUND, "the slots of the removed members are dropped", 2)
    # The pod that returns needs WAL that no slot has kept. wal_keep_size is eight segments.
    for _ in range(12):
        shop.sql("INSERT INTO ledger SELECT min(n) - 1 FROM ledger; SELECT pg_switch_wal(); CHECKPOINT")
    shop.upgrade(replicas=3)
    shop.await_healthy()
    assert "has already been removed" in shop.space.kubectl("logs", "shop-2").stdout
    ledger.check("three members again")


@pytest.mark.parametrize("replicas", [2, 3])
def test_a_reinstall_loses_nothing_when_the_last_leader_is_late(shop, replicas):
    shop.install(replicas=replicas)
    with Ledger(shop.uri()) as ledger:
        shop.await_healthy()
        shop.switch_to(f"shop-{replicas - 1}")
        # Dirty pages give the leader's last checkpoint some work, during which it would still commit.
        shop.sql("CREATE TABLE filler AS SELECT g, repeat(md5(g::text), 8) FROM generate_series(1, 100000) g")
        shop.uninstall()
        # The pods get their signals in no order, so the leader may still have handed over.
        last = shop.keys("sync")["leader"]
        other = "shop-1" if last == "shop-0" else "shop-0"
        volume = NODE / "volumes" / shop.space.get("pvc", "pgdata-" + last)["spec"]["volumeName"]
        away = volume.rename(volume.with_suffix(".away"))
        shop.helm("install")
        # Either the others have every commit and go on, or they are still waiting after the lease and their own start-up have passed.
        wait_until(lambda: shop.keys("leader").get("leader") or seconds_running(shop, other) > 45, BOUND, "the others have had their turn", 2)
        away.rename(volume)
        shop.space.kubectl("delete", "pod", last)
        shop.await_healthy()
        ledger.check()


def seconds_running(shop, pod):
    age = shop.exec("psql", "-XAtc", "SELECT extract(epoch FROM now() - pg_postmaster_start_time())", pod=pod, check=False).stdout
    return float(age or 0)


@pytest.mark.parametrize("dcs", ["endpoints", "configmaps"])
def test_old_keys_without_volumes_are_refused_with_the_cure(shop, dcs):
    shop.install(replicas=1, dcs=dcs)
    shop.sql("CREATE TABLE old ()")
    wait_until(lambda: shop.keys("sync"), BOUND, "the leader has written /sync", 1)
    shop.uninstall()
    # This is what a cluster of two leaves behind when its second pod has led last.
    shop.space.create("PersistentVolumeClaim", "pgdata-shop-1", metadata={"labels": {"cluster-name": "shop"}},
                      spec={"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}})
    shop.space.kubectl("annotate", dcs, "shop-sync", "leader=shop-1", "--overwrite")
    shop.helm("install", refusal="replicas=1 would leave out shop-1")
    shop.space.kubectl("delete", "pvc", "--selector", "cluster-name=shop")
    cure = re.search(r"kubectl .*", shop.helm("install", refusal="none of its volumes"))[0]
    run(*shlex.split(cure))
    shop.install()
    assert shop.sql("SELECT to_regclass('old') IS NULL") == "t"


def test_backups_on_s3_a_restore_and_a_new_release(shop, tmp_path, request):
    s3 = S3Server(str(tmp_path), "10.99.0.1")
    request.addfinalizer(s3.stop)
    s3.start()
    shop.space.create("Secret", "keys", stringData={"backup.yml": yaml.safe_dump({"backup": {"s3": SECRETS, "cipher_pass": "it's: $(secret)"}}),
                                                    "ca.crt": pathlib.Path(s3.certificate).read_text()})
    backup = {"repository": "s3://bucket/pg", "existingSecret": "keys", "verify_interval": 0,
              "s3": {"endpoint": s3.endpoint, "uri_style": "path", "ca_file": "/etc/pgregent/ca.crt"}}
    shop.install()
    with Ledger(shop.uri()) as ledger:
        shop.upgrade(backup=backup, resources={"limits": {"memory": "1Gi"}})
        ledger.check("backups turned on")
        assert shop.sql("SHOW shared_buffers") == "204MB"
        wait_until(lambda: json.loads(shop.pods()[shop.leader()]["metadata"]["annotations"]["status"]).get("backup", {}).get("last"), BOUND,
                   "the leader takes a backup", 2)
        ledger.await_commit()
    assert "cipher: aes-256-cbc" in shop.exec("sh", "-c", "pgbackrest --config /run/*/*/pgbackrest.conf info").stdout
    target = shop.sql("SELECT pg_current_wal_insert_lsn()")
    shop.sql("DELETE FROM ledger")
    shop.ctl("restore", "--to", target, "--force")
    ledger.check("restored")
    shop.ctl("restore", "--finish", "--force")

    shop.sql("CREATE TABLE last AS SELECT 1")
    segment = shop.sql("SELECT pg_walfile_name(pg_switch_wal())")
    wait_until(lambda: shop.sql(f"SELECT last_archived_wal >= '{segment}' FROM pg_stat_archiver") == "t", BOUND, "the last WAL is archived", 1)
    shop.uninstall()
    copy = Release(shop.space, "copy")
    copy.install(replicas=2, backup={**backup, "bootstrap_from": {"stanza": shop.space.name + "-shop"}})
    ledger.uri = copy.uri()
    ledger.check("a new release")
    assert copy.sql("TABLE last") == "1"


@pytest.mark.parametrize("options", [[], ["--reuse-values"]], ids=["new-defaults", "reused-values"])
def test_a_release_of_the_earlier_chart_keeps_its_behaviour(shop, options):
    def behaviour():
        return (json.loads(shop.keys("config")["config"]), shop.space.secret("shop"), shop.sql("SHOW synchronous_standby_names"),
                shop.sql("SELECT type, database, user_name, address, auth_method FROM pg_hba_file_rules"), shop.space.get("service", "shop")["spec"],
                shop.pods()["shop-0"]["spec"]["securityContext"], shop.pods()["shop-0"]["spec"]["containers"][0]["securityContext"])
    shop.install(chart=RELEASED_CHART, image="localhost/pgregent:0.4.0")
    shop.sql("CREATE ROLE web LOGIN PASSWORD 'secret'")
    without_tls = f"postgresql://web:secret@shop.{shop.space.name}.svc/postgres?sslmode=disable"
    with Ledger(shop.uri()) as ledger:
        before = behaviour()
        # Chart and image can be upgraded together, or one after the other.
        assert "-s synchronous_mode=quorum -s failsafe_mode=true" in shop.helm("upgrade", *options, **({"image": IMAGE} if options else {}))
        shop.settle()
        ledger.check("the new chart")
        shop.upgrade(*options, image=IMAGE)
        ledger.check("the new image")
        assert behaviour() == before
        await_login(without_tls)

        shop.upgrade(*options, application={"name": "orders"}, pooler={"enabled": True})
        await_login(shop.space.secret("shop-app")["pooler-uri"])
        assert login_error(without_tls) == ""
        ledger.check("the new values")
