"""A client without a login reads the status and the events, but no value of a setting."""
import base64
import json
import urllib.request

from basics.util import wait_until
from members.ctl_rig import Ctl
from members.event_stream import EventStream
from members.incidents import BOUND, FastMember, edit_file, start

LOGIN = {"Authorization": "Basic " + base64.b64encode(b"admin:secret").decode()}
ROUTES = ("/pgregent/status", "/pgregent/member", "/pgregent/events")
# One awaits a restart, the agent rejects one, and PostgreSQL quotes one in the error of each new session.
VALUES = ("pending-value", "rejected-value", "quoted-value")


class WithLogin(FastMember):
    def __init__(self, cluster, name):
        super().__init__(cluster, name)
        edit_file(self, "restapi:\n", "restapi:\n  authentication: {username: admin, password: secret}\n")


def read(member, path, headers):
    request = urllib.request.Request("http://127.0.0.1:%d%s" % (member.rest, path), headers=headers)
    with urllib.request.urlopen(request, timeout=BOUND) as response:
        return json.load(response)


def streamed(member, headers):
    with EventStream(member.rest, headers) as stream:
        return stream.until(lambda name, _: name == "status") + stream.until(lambda name, _: name == "status")


def quoted_in(document):
    return {value for value in VALUES if value in json.dumps(document)}


def check_login_of_the_page(c, member):
    """A stream that is open when the login ends gets no more values."""
    def ui(*options):
        return Ctl(c).ok("ui", *options, store=False, env={"RUNTIME_DIRECTORY": member.run}).strip()
    request = urllib.request.Request("http://127.0.0.1:%d/pgregent/login" % member.rest, b"", {"Pgregent-Login": ui().split("#login=")[1]})
    with urllib.request.urlopen(request, timeout=BOUND) as response:
        session = {"Pgregent-Login": json.load(response)["session"]}
    with EventStream(member.rest, session) as stream:
        assert quoted_in(stream.until(lambda name, _: name == "status")[-1]) == set(VALUES)
        assert ui("--logout").endswith(": 1")
        stream.until(lambda name, data: name == "status" and not quoted_in(data), most=30)


def test_values_of_settings_need_a_login(make):
    c, op = start(make, 2, member=WithLogin)
    n0, n1 = c.members
    op.edit("-p", "bonjour_name=pending-value", "-p", "work_mem=rejected-value")
    op.finds("setting_rejected", n1, "rejected-value", "edit-config")
    op.finds("restart_pending", n1, "pending-value", "restart")
    n1.sql("ALTER SYSTEM SET session_preload_libraries = 'quoted-value'")
    n1.sql("SELECT pg_reload_conf()")
    op.finds("standby_sessions_fail", n1, "quoted-value", "Correct")
    wait_until(lambda: quoted_in(read(n0, "/pgregent/status", LOGIN)) == set(VALUES), BOUND, "the member key has the conditions", 0.5)

    for path in ROUTES:
        assert quoted_in(read(n1, path, LOGIN)) == set(VALUES), path
        for member in (n0, n1):
            assert not quoted_in(read(member, path, {})), path
    assert quoted_in(streamed(n1, LOGIN)) == set(VALUES)
    assert not quoted_in(streamed(n1, {}))
    check_login_of_the_page(c, n1)
    problems = [m["problem"] for m in read(n0, "/cluster", {})["members"]]
    assert not quoted_in(problems) and "the parameter work_mem is not applied: (shown only with a login)" in problems
    messages = [condition["message"] for condition in read(n1, "/pgregent/member", {})["conditions"]]
    assert any('could not access file "...": No such file or directory' in message for message in messages), messages
