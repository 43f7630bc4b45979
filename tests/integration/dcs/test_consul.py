"""The Consul backend against a real agent: sessions, lock delay, watch, rights, services, an agent that goes away."""
import base64
import json
import signal
import subprocess
import time

from basics import util
from members.cluster import Member
from failures.faults import Proxy, Writers
from basics.pace import Pace
from dcs_servers.store_consul import Store
from dcs_servers.consul_rig import RULES, consul, said, token, tool, world  # noqa: F401: fixtures


def test_leader_life(consul, tool):
    a, b = tool(consul, "pg1"), tool(consul, "pg2")
    assert a.op("renew")["outcome"] == "conflict", "no session, no renewal"
    got = a.op("acquire")
    assert got["outcome"] == "ok" and got["ttl"] == 3000 and got["session"] != "", "promised is half of the ttl"
    first = a.op("renew")
    assert first["outcome"] == "ok" and first["version"] == got["version"] and first["ttl"] == 3000
    assert b.op("acquire")["outcome"] == "conflict"
    assert b.op("renew")["outcome"] == "conflict", "a living session is no leader key"
    assert b.op("status value={\"optime\":1}")["outcome"] == "conflict", "only the holder writes status"
    assert a.op("status value={\"optime\":7}")["outcome"] == "ok"
    assert b.op("release")["outcome"] == "conflict"
    seen = b.op("read")
    assert seen["leader"] == "pg1" and seen["leader_session"] == got["session"] and seen["lsn"] == 7
    assert a.op("release")["outcome"] == "ok"
    assert a.op("renew")["outcome"] == "conflict"
    assert b.op("acquire")["outcome"] == "ok"
    assert b.op("read")["leader"] == "pg2"


def test_adoption_by_a_new_incarnation(consul, tool):
    old = tool(consul)
    got = old.op("acquire")
    assert old.op("touch value={\"v\":1}")["outcome"] == "ok"
    new = tool(consul)
    assert new.op("renew")["outcome"] == "conflict"
    assert new.op(f"adopt version={got['version'] + 1}")["outcome"] == "conflict"
    moved = new.op(f"adopt version={got['version']}")
    assert moved["outcome"] == "ok" and moved["session"] != got["session"]
    assert new.op("touch value={\"v\":2}")["outcome"] == "ok", "a member key that the session of before still holds"
    assert new.op("renew")["outcome"] == "ok"
    for late in ("renew", "release", "status value={}", f"adopt version={got['version']}"):
        assert old.op(late)["outcome"] == "conflict", f"a late {late} of the dead predecessor"
    seen = new.op("read")
    assert seen["leader_session"] == seen["members"]["pg1"] == moved["session"]


def test_compare_and_swap(consul, tool):
    a = tool(consul)
    assert a.op("init_race")["outcome"] == "ok"
    assert a.op("init_race")["outcome"] == "conflict"
    assert a.op("init_set value=7381234567890123456")["outcome"] == "ok"
    assert a.op("init_set value=1 create")["outcome"] == "conflict"
    v = a.op("config value={\"ttl\":20}")["version"]
    assert a.op(f"config value={{}} version={v + 1}")["outcome"] == "conflict"
    assert a.op(f"config value={{\"ttl\":21}} version={v}")["outcome"] == "ok"
    assert a.op("config value={} leader_only")["outcome"] == "conflict"
    assert a.op("sync value={\"leader\":\"pg1\"} version=-1")["outcome"] == "ok"
    assert a.op("sync value={\"leader\":\"pg2\"} version=-1")["outcome"] == "conflict"
    seen = a.op("read")
    assert (seen["init"], seen["config"], seen["sync_leader"]) == ("7381234567890123456", '{"ttl":21}', "pg1")
    assert a.op(f"delete_sync version={seen['sync_version'] + 1}")["outcome"] == "conflict"
    assert a.op(f"delete_sync version={seen['sync_version']}")["outcome"] == "ok"
    assert a.op("delete_cluster")["outcome"] == "ok"
    seen = a.op("read")
    assert seen["outcome"] == "ok" and seen["init"] is None and seen["config"] is None


def test_invalidated_session_and_watch(consul, tool):
    a, b = tool(consul, "pg1"), tool(consul, "pg2")
    b.send("watch")
    b.event(lambda d: d["current"])
    got = a.op("acquire")
    a.op("touch value={\"state\":\"running\"}")
    seen = b.event(lambda d: d.get("leader") == "pg1")
    assert seen["leader_changed"] and seen["leader_session"] == got["session"]
    if "pg1" not in seen["members"]:
        seen = b.event(lambda d: "pg1" in d.get("members", {}))
    assert seen["members"]["pg1"] == got["session"]
    assert consul.ask("PUT", "/session/destroy/" + got["session"])[0] == 200
    gone = b.event(lambda d: d["current"] and d.get("leader") is None)
    assert gone["leader_changed"]
    lost = a.op("renew")
    assert lost["outcome"] == "conflict" and lost["lease_gone"]
    again = a.op("acquire")
    assert again["outcome"] == "ok" and again["session"] != got["session"]
    assert a.op("touch value={}")["session"] == again["session"]


def test_session_ends_with_its_owner(consul, tool):
    a, b = tool(consul, "pg1"), tool(consul, "pg2")
    assert a.op("acquire")["ttl"] == 3000
    for _ in range(8):  # a member key lives without operations
        assert b.op("read")["leader"] == "pg1"
        assert a.op("renew")["outcome"] == "ok"
        time.sleep(0.5)
    a.p.kill()
    with Pace() as pace:
        began = time.monotonic()
        util.wait_until(lambda: b.op("acquire")["outcome"] == "ok", 15, "the key is free")
        assert 3 <= time.monotonic() - began <= 7.5 + pace.lost(began), "after the configured ttl"


def test_lock_delay(consul, tool):
    """Somebody's session that asked for one is lost: the key is there for nobody, which is no conflict."""
    a = tool(consul, "pg1", retry=5000)
    sid = consul.json_of("PUT", "/session/create", {"Name": "x", "Checks": [], "LockDelay": "3s", "Behavior": "delete", "TTL": "60s"})["ID"]
    assert consul.ask("PUT", "/kv/service/batman/leader?acquire=" + sid, b"pg9") == (200, b"true")
    assert a.op("acquire")["outcome"] == "conflict"
    assert consul.ask("PUT", "/session/destroy/" + sid)[0] == 200
    refused = a.op("acquire budget=1200")
    assert refused["outcome"] == "denied" and "lock delay" in refused["text"]
    got = a.op("acquire budget=5000")
    assert got["outcome"] == "ok" and got["took"] < 4000, "asked again until it was given"


def test_checks_protect_the_lease(work, consul, tool):
    """A health check ends the session at once. Its holder counts on the key, so nobody gets it for as long as he may."""
    assert consul.ask("PUT", "/agent/check/register", json.dumps({"Name": "mine", "TTL": "1h", "Status": "passing"}).encode())[0] == 200
    a, b = tool(consul, "pg1", {"checks": ["mine"]}, ttl=6000), tool(consul, "pg2")
    util.wait_until(lambda: a.op("acquire")["outcome"] == "ok", 10, "the check is known to the servers")
    assert a.op("renew")["outcome"] == "ok"
    with Pace() as pace:
        began = time.monotonic()
        assert consul.ask("PUT", "/agent/check/fail/mine")[0] == 200
        util.wait_until(lambda: b.op("read")["leader"] is None, 5, "the session is gone")
        assert b.op("acquire budget=600")["outcome"] == "denied"
        util.wait_until(lambda: b.op("acquire")["outcome"] == "ok", 10)
        assert 3 <= time.monotonic() - began <= 6 + pace.lost(began)


def test_checks_and_a_long_lease(consul, tool):
    """Consul keeps no lock delay for longer than 60 s."""
    assert consul.ask("PUT", "/agent/check/register", json.dumps({"Name": "mine", "TTL": "1h", "Status": "passing"}).encode())[0] == 200
    a, b = tool(consul, "pg1", {"checks": ["mine"]}, ttl=130000), tool(consul, "pg2", ttl=130000)
    util.wait_until(lambda: a.op("acquire")["outcome"] == "ok", 10, "the check is known to the servers")
    assert a.op("renew")["ttl"] == 60000
    assert a.op("release")["outcome"] == "ok"
    assert b.op("acquire")["ttl"] == 65000, "without checks the whole session counts"
    assert b.op("release")["outcome"] == "ok"
    assert a.op("acquire")["ttl"] == 60000
    assert consul.ask("PUT", "/agent/check/fail/mine")[0] == 200
    util.wait_until(lambda: b.op("read")["leader"] is None, 5, "the session is gone")
    assert "Consul has lost the node of pg1" in b.op("acquire budget=600")["text"]


def on_two_nodes(consul, tool):
    agent = consul.agent("c1")
    return agent, tool(consul, "pg1", {"host": "127.0.0.1:%d" % agent.client}, ttl=10000), tool(consul, "pg2", ttl=10000)


def test_node_leaves_with_the_leader_key(consul, tool):
    """The session ends at once, while its holder counts on it. Nobody else gets the key before that time is over."""
    agent, a, b = on_two_nodes(consul, tool)
    assert a.op("acquire")["ttl"] == 5000
    renewed = time.monotonic()
    assert a.op("renew")["outcome"] == "ok"
    agent.leave()
    assert b.op("read")["leader"] is None
    late = tool(consul, "pg3", ttl=10000)
    for t in (b, late):
        refused = t.op("acquire budget=600")
        assert refused["outcome"] == "denied" and "Consul has lost the node of pg1" in refused["text"]
    assert b.op("acquire budget=9000")["outcome"] == "ok", "asked again when the time is over"
    assert time.monotonic() >= renewed + 5
    assert late.op("acquire")["outcome"] == "conflict"


def test_lease_on_the_node_of_another_agent(consul, tool):
    """What is configured may lead to several agents, one after the other. The node of the lease counts."""
    agent = consul.agent("c1")
    door = Proxy(agent.client)
    a, b = tool(consul, "pg1", {"host": door.url}, ttl=10000), tool(consul, "pg2", ttl=10000)
    assert a.op("touch value={}")["outcome"] == "ok"
    door.to = consul.client
    door.reset()
    assert a.op("acquire")["outcome"] == "ok"
    agent.leave()
    assert b.op("read")["leader"] is None
    assert b.op("acquire budget=600")["outcome"] == "denied"
    door.close()


def test_node_leaves_and_is_back(consul, tool):
    """Its sessions are forgotten. The holder takes the key again at once, others still wait, also the next time."""
    agent, a, b = on_two_nodes(consul, tool)
    assert a.op("acquire")["outcome"] == "ok"
    for _ in range(2):
        agent.leave()
        agent.proc.kill()
        agent.start()
        assert b.op("acquire budget=600")["outcome"] == "denied"
        got = a.op("acquire")
        assert got["outcome"] == "ok" and got["took"] < 2000
        assert b.op("acquire")["outcome"] == "conflict"


def test_node_leaves_after_a_release(consul, tool):
    agent, a, b = on_two_nodes(consul, tool)
    assert a.op("acquire")["outcome"] == "ok" and a.op("release")["outcome"] == "ok"
    agent.leave()
    got = b.op("acquire budget=1000")
    assert got["outcome"] == "ok", "nobody counts on a key that was given away"
    assert b.op("renew")["version"] == got["version"]


class Secluded(Member):
    """Others reach its REST interface through a proxy."""

    def __init__(self, cluster, name):
        super().__init__(cluster, name)
        self.door = Proxy(self.rest)
        with open(self.yml) as f:
            text = f.read()
        with open(self.yml, "w") as f:
            f.write(text.replace("connect_address: 127.0.0.1:%d" % self.rest, "connect_address: " + self.door.url))

    def kill_all(self):
        super().kill_all()
        self.door.close()


def test_node_of_the_primary_leaves(make, work):
    """The primary hears nothing of it and cannot be asked whether it still leads: it does, until its lease has run out."""
    store, doors = Store(work), []

    def section(name):
        if name != "n0":
            return store.section_at(store.client)
        doors.append(Proxy(store.agent("c1").client))
        return store.section_at(doors[0].port)
    store.section = section
    c = make(n=2, store=store, member=Secluded)
    n0 = c.leader()
    with Writers(c) as w:
        for door in doors + [n0.door]:
            door.cut("mute")
        store.agents[0].leave()
        new = c.wait_leader(30, but=n0)
        w.wait_ack(new)
    doors[0].close()
    w.handed_over(n0, new)


def test_ttl_change_moves_keys(consul, tool):
    a = tool(consul, ttl=8000)
    got = a.op("acquire")
    a.send("ttl 5000")
    assert a.op("status value={}")["outcome"] == "ok", "still the holder before the move"
    moved = a.op("renew")
    assert moved["outcome"] == "ok" and moved["ttl"] == 3000 and moved["session"] != got["session"]
    assert a.op("read")["leader_session"] == moved["session"]
    assert a.op("renew")["version"] == moved["version"]
    assert a.op("release")["outcome"] == "ok"


def test_shortest_session(work, world, tool):
    s = Store(work, session_ttl_min="5s")
    world(s)
    s.start()
    a = tool(s, ttl=6000)
    assert a.op("acquire")["ttl"] == 5000
    assert "minimum session TTL is 5 s" in said(work)


def test_frozen_agent_is_unknown_within_the_budget(consul, tool):
    a = tool(consul)
    a.op("acquire")
    a.send("watch")
    a.event(lambda d: d["current"])
    consul.proc.signal(signal.SIGSTOP)
    with Pace() as pace:
        asked = time.monotonic()
        lost = a.op("renew budget=1000")
        assert lost["outcome"] == "unknown" and 900 <= lost["took"] <= 1500 + 1000 * pace.lost(asked)
        assert a.event(lambda d: not d["current"], 8), "the view is not current while nobody answers"
        asked = time.monotonic()
        read = a.op("read")
        assert read["outcome"] == "unknown" and read["took"] <= 3500 + 1000 * pace.lost(asked)
    consul.proc.signal(signal.SIGCONT)
    assert a.event(lambda d: d["current"], 15)
    util.wait_until(lambda: a.op("acquire")["outcome"] in ("ok", "conflict"), 15)


def test_restarted_and_wiped(work, consul, tool):
    """The keys of a restarted server are there, those of a new one are not: whoever leads may put his back, others wait one ttl."""
    a, b = tool(consul, "pg1", ttl=30000, retry=6000), tool(consul, "pg2", ttl=30000, retry=6000)
    got = a.op("acquire")
    b.op("touch value={}")
    for i in range(20):
        assert a.op("config value={\"n\":%d}" % i)["outcome"] == "ok"
    a.send("watch")
    a.event(lambda d: d["current"])
    consul.proc.kill()
    consul.start()
    assert a.op("renew")["session"] == got["session"]
    assert b.op("config value={}")["outcome"] == "ok"
    a.event(lambda d: d["current"] and d.get("leader") == "pg1" and d["config"] == "{}", 20)
    consul.proc.kill()
    subprocess.run(["rm", "-rf", consul.dir + "/data"], check=True)
    consul.start()
    assert b.op("acquire budget=3000")["outcome"] in ("denied", "unknown"), "somebody may lead"
    renewed = a.op("renew")
    assert renewed["outcome"] == "ok" and renewed["session"] != got["session"]
    assert b.op("acquire")["outcome"] in ("conflict", "denied")
    assert b.op("read")["leader"] == "pg1"
    assert "Consul was restored" in said(work, "pg1") and "Consul was restored" in said(work, "pg2")


def test_rights(work, world, tool):
    s = Store(work, acl={"enabled": True, "default_policy": "deny", "tokens": {"master": "root", "agent": "root"}})
    s.token = "root"
    world(s)
    s.start()
    util.wait_until(lambda: s.json_of("GET", "/acl/token/self"), 10, "the first token")
    good, reader = token(s, "good", RULES % "write"), token(s, "reader", RULES % "read")
    other = token(s, "other", 'key_prefix "service/other/" {policy="write"} session_prefix "" {policy="write"}')
    a = tool(s, "pg1", {"token": good})
    assert a.op("acquire")["outcome"] == "ok" and a.op("read")["leader"] == "pg1"
    for name, settings in (("none", {}), ("other", {"token": other}), ("unknown", {"token": "0000"})):
        b = tool(s, name, settings)
        seen = b.op("read")
        assert seen["outcome"] == "denied", f"{name}: a scope that may not be read is not empty"
        b.send("watch")
        assert not b.event(lambda d: True)["current"]
        assert b.op("acquire budget=1000")["outcome"] == "denied"
        assert b.op("init_race")["outcome"] == "denied"
    assert "the token needs key_prefix" in said(work, "other")
    assert "Consul does not know the token" in said(work, "unknown")
    b = tool(s, "reads", {"token": reader})
    assert b.op("read")["leader"] == "pg1" and b.op("config value={}")["outcome"] == "denied"
    # Taken away while everything runs: a leader that cannot be seen any more has not gone.
    a.send("watch")
    a.event(lambda d: d["current"] and d.get("leader") == "pg1")
    policy = s.json_of("GET", "/acl/policy/name/good")
    policy["Rules"] = 'session_prefix "" {policy="write"}'
    assert s.ask("PUT", "/acl/policy/" + policy["ID"], json.dumps(policy).encode())[0] == 200
    seen = a.event(lambda d: not d["current"] or d.get("leader") != "pg1", 60)
    assert not seen["current"]


def test_settings(work, consul, tool):
    assert tool(consul, "n1", {"consistency": "stale", "dc": "dc1"}).op("init_race")["outcome"] == "ok"
    assert tool(consul, "n2", {"host": "127.0.0.1", "port": consul.client}).op("read")["init"] == ""
    assert tool(consul, "n3", {"url": "http://" + consul.url}).op("read")["init"] == ""
    assert tool(consul, "n4", {"dc": "no where"}).op("read budget=1500")["outcome"] == "unknown"
    assert "consul.dc must name a datacenter" in said(work, "n4")
    # Without the authorities of the system: with sanitizers on a busy machine it takes longer than this to read them.
    assert tool(consul, "n5", {"scheme": "https", "verify": False}).op("read budget=1500")["outcome"] == "unknown"
    assert "scheme: http is needed" in said(work, "n5")


def test_service(consul, tool):
    def service():
        return consul.json_of("GET", "/agent/services").get("ba.t/pg1")
    member = {"conn_url": "postgres://127.0.0.1:5433/postgres", "api_url": "http://127.0.0.1:8009/patroni", "state": "running", "role": "replica"}

    def touch(t, **changes):
        t.op("touch value=" + json.dumps(dict(member, **changes), separators=(",", ":")))
    on = {"register_service": True, "service_tags": ["z", "a"], "service_check_interval": "7s"}
    a = tool(consul, "pg1", on, scope="ba.t")
    touch(a, state="starting")
    assert service() is None
    touch(a)
    got = util.wait_until(service, 5, "it is registered")
    assert (got["Service"], got["Tags"], got["Address"], got["Port"]) == ("ba-t", ["a", "z", "replica"], "127.0.0.1", 5433)
    touch(a, role="primary")
    util.wait_until(lambda: service()["Tags"] == ["a", "z", "primary", "master"], 5, "the new role")
    check = [c for c in consul.json_of("GET", "/agent/checks").values() if c["ServiceID"] == "ba.t/pg1"]
    assert [(c["Type"], c["ServiceName"]) for c in check] == [("http", "ba-t")]
    touch(a, role="primary", state="stopped")
    assert service() is None, "gone before the member says that it has stopped"
    b = tool(consul, "pg1", scope="ba.t")
    touch(b)
    b.op("read")
    assert service() is None, "only where it is wanted"


def test_values_of_all_kinds(consul, tool):
    a = tool(consul, "pg ü %", scope="bät man")
    text = base64.b64encode(bytes(range(256)) * 800).decode()
    assert a.op("config value=" + text)["outcome"] == "ok"
    assert a.op("touch value={}")["outcome"] == "ok"
    assert a.op("acquire")["outcome"] == "ok" and a.op("read")["leader"] == "pg ü %"
    assert a.op("config value=" + text * 3)["outcome"] == "denied"
