"""Prometheus, HAProxy, PgBouncer and keepalived with the files of conf/, on ports of a test."""
import json
import os
import urllib.parse
import urllib.request

from basics.util import ROOT, Process, as_pg_user, free_port, wait_until

CONF = os.path.join(ROOT, "conf")


def adapted(name, to, *pairs):
    """A copy of a file in conf/ with other addresses and nothing else: whatever is replaced has to be there."""
    with open(os.path.join(CONF, name)) as f:
        text = f.read()
    for old, new in pairs:
        assert old in text, "%s has no %r" % (name, old)
        text = text.replace(old, new)
    with open(to, "w") as f:
        f.write(text)
    os.chmod(to, 0o644)
    return to


class PrometheusClient:
    def __init__(self, url: str):
        self.url = url

    def ask(self, path, **query):
        with urllib.request.urlopen("http://%s/api/v1/%s?%s" % (self.url, path, urllib.parse.urlencode(query)), timeout=10) as r:
            return json.load(r)["data"]

    def query(self, expr):
        """[(labels, value)]"""
        return [(r["metric"], float(r["value"][1])) for r in self.ask("query", query=expr)["result"]]

    def up(self):
        try:
            return self.query("up == 1")
        except OSError:
            return []

    def conditions(self):
        """{name: condition} of every alert."""
        return {r["name"]: r["query"] for g in self.ask("rules")["groups"] for r in g["rules"]}

    def alerts(self):
        """{name: state} of every rule; a rule that cannot be evaluated is an error."""
        rules = [r for g in self.ask("rules")["groups"] for r in g["rules"]]
        assert not [r for r in rules if r["health"] == "err"], rules
        return {r["name"]: r["state"] for r in rules}


class Prometheus(PrometheusClient):
    """Scrapes each second, and evaluates the rules as often."""

    def __init__(self, base, members):
        super().__init__("127.0.0.1:%d" % free_port())
        targets = json.dumps(["127.0.0.1:%d" % m.rest for m in members])
        conf = adapted("prometheus/prometheus.yml", base + "/prometheus.yml", ("10s", "1s"), ("scrape_timeout: 5s", "scrape_timeout: 1s"),
                       ("[alerts.yml]", "[%s/prometheus/alerts.yml]" % CONF), ("scope: demo", "scope: it"),
                       ('["node1:8008", "node2:8008", "node3:8008"]', targets))
        self.proc = Process(["prometheus", "--config.file=" + conf, "--storage.tsdb.path=" + base + "/prometheus",
                             "--web.listen-address=" + self.url, "--log.level=warn"], base + "/prometheus.log", **as_pg_user())


class Haproxy:
    def __init__(self, base, members):
        self.writes, self.reads, page = free_port(), free_port(), free_port()
        # Started by another user than root, it can become nobody else.
        nodes = [("\tuser haproxy\n\tgroup haproxy\n", "")]
        nodes += [("\tserver node%d node%d:5432\n" % (i, i), "") for i in range(len(members) + 1, 4)]
        for i, m in enumerate(members, 1):
            nodes.append(("server node%d node%d:5432" % (i, i), "server node%d 127.0.0.1:%d port %d" % (i, m.pg, m.rest)))
        conf = adapted("haproxy.cfg", base + "/haproxy.cfg", *nodes, ("bind :5000", "bind 127.0.0.1:%d" % self.writes),
                       ("bind :5001", "bind 127.0.0.1:%d" % self.reads), ("bind :7000", "bind 127.0.0.1:%d" % page))
        self.proc = Process(["haproxy", "-db", "-f", conf], base + "/haproxy.log", **as_pg_user())


class Pgbouncer:
    def __init__(self, base, haproxy, password):
        self.port = free_port()
        users = base + "/userlist.txt"
        with open(users, "w") as f:
            f.write('"postgres" "%s"\n' % password)
        conf = adapted("pgbouncer.ini", base + "/pgbouncer.ini", ("host=haproxy port=5000", "host=127.0.0.1 port=%d" % haproxy.writes),
                       ("listen_port = 6432", "listen_port = %d" % self.port), ("0.0.0.0", "127.0.0.1"),
                       ("/etc/pgbouncer/userlist.txt", users))
        self.proc = Process(["pgbouncer", conf], base + "/pgbouncer.log", **as_pg_user())


class Keepalived:
    """On eth0 of this network namespace; asks one member."""

    def __init__(self, base, member):
        conf = adapted("keepalived.conf", base + "/keepalived.conf", ("127.0.0.1:8008", "127.0.0.1:%d" % member.rest))
        self.proc = Process(["keepalived", "-n", "-l", "-D", "-f", conf, "-p", base + "/keepalived.pid", "-r", base + "/vrrp.pid"],
                            base + "/keepalived.log")

    def stop(self):
        """Its child has the address and takes it away."""
        self.proc.proc.terminate()
        wait_until(lambda: self.proc.proc.poll() is not None, 10, "keepalived ends")
