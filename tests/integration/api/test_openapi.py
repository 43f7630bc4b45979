"""api/openapi.json describes exactly the routes that exist, and a real cluster responds as it says."""
import http.client
import json
import os
import re

from members.event_stream import EventStream
from failures.faults import cluster, shared, wait_until  # noqa: F401
from basics.util import ROOT

MEMBERS = 2
LATER = "2099-01-01T00:00:00+00:00"


def source(path):
    with open(os.path.join(ROOT, path)) as f:
        return f.read()


SPEC = json.loads(source("api/openapi.json"))
OPERATIONS = {(method.upper(), path): op for path, item in SPEC["paths"].items() for method, op in item.items() if method != "parameters"}


def resolved(node):
    if "$ref" not in node:
        return node
    _, _, section, name = node["$ref"].split("/")
    return SPEC["components"][section][name]


def validator():
    """Imported here, so that pytest can collect the tests on a machine that has only the packages of `make test`."""
    from jsonschema import Draft202012Validator
    return Draft202012Validator


def validate(value, schema):
    validator()(dict(schema, components=SPEC["components"])).validate(value)


def check(m, method, path, body=None, headers=None, url=None):
    """Sends a request, compares the response with the description, and returns its code and headers."""
    op = OPERATIONS[method, path]
    conn = http.client.HTTPConnection("127.0.0.1", m.rest, timeout=90)
    conn.request(method, url or path, None if body is None else json.dumps(body), headers or {})
    response = conn.getresponse()
    text = response.read()
    conn.close()
    assert str(response.status) in op["responses"], (method, path, response.status, text)
    if body is not None and response.status < 300:
        validate(body, op["requestBody"]["content"]["application/json"]["schema"])
    content = resolved(op["responses"][str(response.status)]).get("content")
    if content is None:
        assert text == b"", (method, path)
    elif "*/*" not in content:
        media = content[response.headers.get_content_type()]
        if "schema" in media:
            validate(json.loads(text), media["schema"])
    return response.status, response.headers


def check_all_reads(c):
    for m in c.members:
        for method, path in OPERATIONS:
            if method in ("GET", "HEAD", "OPTIONS") and path != "/pgregent/stream":
                check(m, method, path, url=path.replace("{file}", "main.js"))
        with EventStream(m.rest) as stream:
            for name, _, data in stream.until(lambda name, _: name == "event") + stream.until(lambda name, _: name == "status"):
                validate(data, SPEC["components"]["schemas"][{"status": "Status", "event": "Event", "unavailable": "Error"}[name]])


def test_the_description_has_every_route_and_no_other():
    table = source("api/routes.c").split("table[] = {")[1].split("\n};")[0]
    rows = [(verb or "GET", "/" + path) for verb, path in re.findall(r'^\t[A-Z]+\((?:"([A-Z]+)", )?"([^"]+)"', table, re.M)]
    rows += [(verb, "/" + path) for verb, path in re.findall(r'\.verb = "(\w+)",\s+\.segment = "([^"]+)"', table)]
    assert len(rows) == len(re.findall(r"^\t[A-Z{]", table, re.M)), "a row of the table was not understood"
    routes = set(rows) - {("GET", "/pgregent")}
    routes |= {("GET", re.sub("/ui/.+", "/ui/{file}", path)) for path in re.findall(r'\{ "(/[^"]+)"', source("api/static_files.c"))}
    # health.c matches some paths as a whole and others by a word in them; the manual lists the usual spelling of all.
    checks = set(re.findall(r'"(/[a-z_-]*)"', source("api/health.c")))
    checks |= set(re.findall(r"`(/[a-z_-]*)`", source("docs/reference/rest-api.md").split("| path | 200 if the member |")[1].split("\n\n")[0]))
    routes |= {(method, path) for path in checks for method in ("GET", "HEAD", "OPTIONS")}
    assert routes == set(OPERATIONS)


def test_the_description_is_well_formed():
    for ref in re.findall(r'"\$ref": "([^"]+)"', json.dumps(SPEC)):
        resolved({"$ref": ref})
    for schema in SPEC["components"]["schemas"].values():
        validator().check_schema(schema)
    for (method, path), op in OPERATIONS.items():
        assert ("security" in op) == (method not in ("GET", "HEAD", "OPTIONS")), path


def test_a_cluster_responds_as_described(cluster):
    leader = cluster.leader()
    replica, = cluster.others(leader)
    cluster.wait_followed(leader)
    assert json.loads(leader.status("/pgregent/openapi.json")[1]) == SPEC
    for method, path in OPERATIONS:
        if "security" in OPERATIONS[method, path]:
            assert check(leader, method, path, headers={"Origin": "http://other.example"})[0] == 403
    config = json.loads(leader.status("/config")[1])
    code, headers = check(leader, "PATCH", "/config", {"primary_start_timeout": "soon"})
    assert code == 200 and "Pgregent-Warning" in headers
    for m, method, path, body, code in (
            (leader, "PUT", "/config", config, 200), (leader, "PATCH", "/config", [], 400),
            (leader, "PATCH", "/config", {"filler": "x" * 300000}, 413), (leader, "POST", "/reload", None, 202),
            (leader, "POST", "/pgregent/checks", None, 200), (leader, "POST", "/pgregent/login", None, 403),
            (leader, "DELETE", "/pgregent/login", None, 200), (leader, "POST", "/pgregent/login-link", {"duration_s": 60}, 501),
            (leader, "POST", "/pgregent/pg-upgrade", {"action": "show"}, 200), (leader, "POST", "/pgregent/pg-upgrade", {"action": "x"}, 400),
            (leader, "POST", "/pgregent/restore", {"action": "show"}, 200), (leader, "POST", "/pgregent/restore", {"action": "x"}, 400),
            (leader, "POST", "/pgregent/backup", {"action": "list"}, 409), (leader, "POST", "/pgregent/backup", {"action": "x"}, 400),
            (leader, "POST", "/sigterm", None, 202), (leader, "POST", "/citus", {"a": 1}, 501), (leader, "POST", "/mpp", {"a": 1}, 501),
            (leader, "POST", "/pgregent/test-notify", None, 501), (leader, "POST", "/pgregent/vip-clients", {"holder": 1}, 412),
            (leader, "POST", "/upgrade", None, 501), (leader, "POST", "/status-local", None, 501), (leader, "POST", "/failsafe", {}, 502),
            (leader, "POST", "/reinitialize", {}, 503), (leader, "DELETE", "/switchover", None, 404), (leader, "DELETE", "/restart", None, 404),
            (leader, "POST", "/failover", {"candidate": "nobody"}, 412), (replica, "POST", "/restart", {"schedule": LATER}, 202),
            (leader, "POST", "/switchover", {"leader": leader.name, "scheduled_at": LATER}, 202)):
        assert check(m, method, path, body)[0] == code, (method, path)
    wait_until(lambda: "scheduled_switchover" in leader.status("/cluster")[1], 30, "the switchover is listed")
    check_all_reads(cluster)
    assert check(leader, "DELETE", "/switchover")[0] == check(replica, "DELETE", "/restart")[0] == 200
    check(leader, "POST", "/switchover", {"leader": leader.name, "candidate": replica.name})
    cluster.wait_leader(60, but=leader)
    wait_until(lambda: replica.name in replica.status("/history")[1], 30, "the history has the promotion")
    check_all_reads(cluster)
