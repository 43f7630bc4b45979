"""A receiver of notifications, in place of Slack or Mattermost."""
import http.server
import json
import secrets
import ssl
import threading

from basics.util import wait_until

SECRET = secrets.token_hex(12)  # a test that runs in parallel may have its own in a command line
BOUND = 150


class Webhook:
    """`mode` is "ok", "refuses" (404, with the path in the body) or "hangs". Only accepted notifications are in `got`."""

    def __init__(self, host: str = "127.0.0.1", tls: ssl.SSLContext | None = None, path: str = "/hooks/" + SECRET):
        self.path = path
        self.mode, self.got, self.attempts, self.seen = "ok", [], 0, 0
        self.closing = threading.Event()
        webhook = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                webhook.respond(self)

            def log_message(self, *args: object) -> None:
                pass

        self.server = http.server.ThreadingHTTPServer((host, 0), Handler)
        if tls:
            self.server.socket = tls.wrap_socket(self.server.socket, server_side=True)
        self.url = f"http{'s' if tls else ''}://{host}:{self.server.server_port}{path}"
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def respond(self, request: http.server.BaseHTTPRequestHandler) -> None:
        doc = json.loads(request.rfile.read(int(request.headers["Content-Length"])))
        self.attempts += 1
        if self.mode == "hangs":
            self.closing.wait(BOUND)
            return
        accepted = self.mode == "ok" and request.path == self.path and request.headers["Content-Type"] == "application/json"
        body = b"ok" if accepted else f"Cannot POST {request.path}".encode()
        if accepted:
            self.got.append(doc)
        request.send_response(200 if accepted else 404)
        request.send_header("Content-Length", str(len(body)))
        request.end_headers()
        request.wfile.write(body)

    def next(self, **wanted: object) -> dict:
        """The next notification, which must have these fields. So a duplicate fails the call after it."""
        wait_until(lambda: len(self.got) > self.seen, BOUND, lambda: f"{wanted} after {self.got}", 0.2)
        doc = self.got[self.seen]
        self.seen += 1
        assert {key: doc.get(key) for key in wanted} == wanted, json.dumps(self.got, indent=1)
        return doc

    def __enter__(self) -> "Webhook":
        return self

    def __exit__(self, *exc: object) -> None:
        self.closing.set()
        self.server.shutdown()
        self.server.server_close()
