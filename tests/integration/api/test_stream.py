"""The event stream, the built-in files and the cross-site check, on a real pgregent-api whose worker the test plays."""
import contextlib
import json
import os
import socket
import time

import pytest

from doubles.apirig import KIND, Rig
from members.event_stream import EventStream
from basics.util import ROOT, free_port, wait_until

STREAMS_MAX = 256


def set_events(rig, *seconds):
    rows = [{"time": "2026-01-01T00:00:%02d.000001+00:00" % s, "name": "e%d" % s} for s in seconds]
    rig.answer("report_events", 200, json.dumps({"events": rows}), 1)


def set_status(rig, **doc):
    rig.answer("report_status", 200, json.dumps(doc), 1)


def events_until(stream, last):
    return [(data["name"], id_) for name, id_, data in stream.until(lambda _, data: data.get("name") == last) if name == "event"]


@pytest.fixture
def rig(work):
    r = Rig(work)
    r.configure()
    r.publish()
    set_status(r, n=1)
    set_events(r, 1, 2)
    yield r
    r.close()


def test_events_come_once_and_resume_after_an_id(rig):
    with EventStream(rig.port) as stream:
        assert stream.response.headers["Content-Type"] == "text/event-stream"
        first = events_until(stream, "e2")
        assert first == [("e1", "1767225601000001"), ("e2", "1767225602000001")]
        # The last event has an earlier time, as after the clock was set back.
        set_events(rig, 2, 3, 0)
        assert [name for name, _ in events_until(stream, "e0")] == ["e3", "e0"]
        set_status(rig, n=2)
        assert {m[0] for m in stream.until(lambda _, data: data == {"n": 2})} == {"status"}
    for last, rest in ((first[1][1], ["e3", "e0"]), (first[0][1], ["e2", "e3", "e0"])):
        with EventStream(rig.port, {"Last-Event-ID": last}) as stream:
            assert [name for name, _ in events_until(stream, "e0")] == rest
    assert rig.status("/pgregent/stream", headers={"Last-Event-ID": "soon"}) == 400


def test_a_silent_worker_is_reported(rig):
    with EventStream(rig.port) as stream:
        rig.answer("report_status", 0)
        stream.until(lambda name, data: name == "unavailable" and "did not respond" in data["error"])
        rig.cmd("worker-gone")
        stream.until(lambda name, data: name == "unavailable" and "not running" in data["error"])
        set_status(rig, n=2)
        rig.cmd("worker-new")
        stream.until(lambda name, data: name == "status" and data == {"n": 2})


def test_streams_are_limited_and_share_a_poll_that_ends_with_them(rig):
    assert rig.requests.empty()
    began = time.monotonic()
    with contextlib.ExitStack() as stack:
        streams = [stack.enter_context(EventStream(rig.port)) for _ in range(STREAMS_MAX)]
        assert rig.json("/pgregent/stream") == (503, {"error": "too many open streams: at most 256 are allowed"})
        rig.publish()
        assert rig.status("/primary") == 200
        set_status(rig, n=2)
        for stream in streams:
            stream.until(lambda _, data: data == {"n": 2})
        polls = [kind for kind, _ in list(rig.requests.queue) if kind == KIND["API_REPORT_STATUS"]]
        assert len(polls) <= time.monotonic() - began + 1

    def polls_have_stopped():
        before = rig.requests.qsize()
        time.sleep(1.5)  # longer than the interval of the poll
        return rig.requests.qsize() == before
    wait_until(polls_have_stopped, 60)
    with EventStream(rig.port) as stream:
        assert stream.response.status == 200


def test_a_client_that_does_not_read_is_dropped(rig):
    set_status(rig, filler="x" * 500000)
    with socket.socket() as slow, EventStream(rig.port) as good:
        slow.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        slow.connect(("127.0.0.1", rig.port))
        slow.sendall(b"GET /pgregent/stream HTTP/1.1\r\nHost: x\r\n\r\n")
        established = ":%04X 0100007F:%04X 01 " % (rig.port, slow.getsockname()[1])

        def is_established():
            good.until(lambda name, _: name == "status")
            with open("/proc/net/tcp") as f:
                return established in f.read()
        assert is_established()
        wait_until(lambda: not is_established(), 60, "the server closes the slow connection")
        set_status(rig, n=2)
        good.until(lambda _, data: data == {"n": 2})


def test_streams_end_with_their_listener_and_with_the_process(rig):
    port = free_port()
    with EventStream(rig.port) as stream:
        stream.until(lambda name, _: name == "status")
        rig.configure(listen="127.0.0.1:%d" % port)
        wait_until(lambda: stream.read() is None, 30, "the stream ends")
    with EventStream(port) as stream:
        stream.until(lambda name, _: name == "status")
        rig.cmd("order-end")
        wait_until(lambda: rig.exit_code is not None, 30, "pgregent-api exits")
    assert rig.exit_code == 0


def test_the_page_is_built_in_and_can_be_turned_off(rig):
    for name in os.listdir(os.path.join(ROOT, "api/ui")):
        code, headers, body = rig.http("GET", "/ui" if name == "index.html" else "/pgregent/ui/" + name)
        with open(os.path.join(ROOT, "api/ui", name), "rb") as f:
            assert (code, body) == (200, f.read())
        policy = headers["Content-Security-Policy"]
        assert "default-src 'none'" in policy and "frame-ancestors 'none'" in policy and "unsafe" not in policy
        assert headers["X-Content-Type-Options"] == "nosniff"
    assert rig.http("GET", "/ui/")[1]["Location"] == "../ui"
    assert rig.status("/pgregent/ui/none.js") == 404
    for off in (False, "off", "nonsense"):
        rig.configure(ui=off)
        code, doc = rig.json("/ui")
        assert code == rig.status("/unknown") == 503 and doc["role"] == "primary"
        assert rig.status("/pgregent/ui/main.js") == 404
        assert rig.status("/pgregent/openapi.json") == 200
    rig.configure(ui=True)
    assert rig.status("/ui") == 200


def test_cross_site_requests_change_nothing(rig):
    rig.answer("reload", 202, "reload scheduled")
    other = "https://dashboard.example"
    for method, path in (("PATCH", "/config"), ("PUT", "/config"), ("DELETE", "/restart"), ("DELETE", "/switchover"),
                         *(("POST", p) for p in "/switchover /failover /restart /reinitialize /reload /failsafe /sigterm /citus".split())):
        code, text = rig.text(method, path, {"pause": True}, headers={"Origin": other})
        assert code == 403 and "cross-site" in text, path
    assert rig.requests.empty()
    assert rig.status("/patroni", headers={"Origin": other, "Sec-Fetch-Site": "cross-site"}) == 200
    for allowed, headers, code in (
            (None, {}, 202),
            (None, {"Sec-Fetch-Site": "same-origin", "Origin": other}, 202),
            (None, {"Sec-Fetch-Site": "same-site", "Origin": "http://db", "Host": "db"}, 403),
            (None, {"Sec-Fetch-Site": "cross-site"}, 403),
            (None, {"Origin": "http://db:8008", "Host": "DB:8008"}, 202),
            (None, {"Origin": "http://[::1]:8008", "Host": "[::1]:8008"}, 202),
            (None, {"Origin": "http://db:8009", "Host": "db:8008"}, 403),
            (None, {"Origin": "http://db", "Host": "db:8008"}, 403),
            (None, {"Origin": "http://db.example", "Host": "db"}, 403),
            (None, {"Origin": "https://db", "Host": "db:443"}, 202),
            (None, {"Origin": "http://proxy", "X-Forwarded-Host": "proxy, inner"}, 202),
            (other, {"Origin": other, "Sec-Fetch-Site": "cross-site"}, 202),
            (other, {"Origin": other + ".org"}, 403),
            ("*", {"Origin": other}, 403),
            ("null", {"Origin": "null"}, 403)):
        rig.configure(http_extra_headers={"Access-Control-Allow-Origin": allowed} if allowed else {})
        assert rig.status("/reload", "POST", headers=headers) == code, (allowed, headers)
    # An allowed origin still needs the login, and a refused one gets no prompt for it.
    rig.configure(http_extra_headers={"Access-Control-Allow-Origin": other}, auth="admin:secret")
    for origin, expected in ((other, (401, True)), ("http://elsewhere.example", (403, False))):
        code, headers, _ = rig.http("POST", "/reload", headers={"Origin": origin})
        assert (code, "WWW-Authenticate" in headers) == expected
