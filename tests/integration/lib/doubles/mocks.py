"""HTTP servers that tests set up for the programs that talk to one: on loopback, with answers that the test names."""
import hashlib
import hmac
import http.server
import json
import socket
import socketserver
import sys
import threading
import urllib.parse


class Mock:
    """answer(method, path, body) -> (status, body), or None: hang up without a word. All requests are kept in `seen`.
    path: of a Unix socket, instead of a port."""

    def __init__(self, answer, context=None, path=None):
        self.answer, self.seen = answer, []
        mock = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def respond(self):
                body = self.rfile.read(int(self.headers.get("Content-Length") or 0)).decode()
                mock.seen.append((self.command, self.path, body, self.headers))
                said = mock.answer(self.command, self.path, body)
                if said is None:
                    self.close_connection = True
                    return
                status, out = said[:2]
                out = out.encode() if isinstance(out, str) else json.dumps(out).encode()
                self.send_response(status)
                for name, value in said[2] if len(said) > 2 else ():
                    self.send_header(name, value)
                self.send_header("Content-Length", str(len(out)))
                self.end_headers()
                self.wfile.write(out)

            do_GET = do_POST = do_PUT = do_PATCH = do_DELETE = respond

            def log_message(self, *args):
                pass

        class Server(http.server.ThreadingHTTPServer):
            daemon_threads = True
            address_family = socket.AF_UNIX if path else socket.AF_INET
            server_bind = socketserver.TCPServer.server_bind  # without a look-up of its own name

            def handle_error(self, request, address):
                if not isinstance(sys.exc_info()[1], OSError):  # that is a client that had enough
                    super().handle_error(request, address)

        self.server = Server(path or ("127.0.0.1", 0), Handler)
        if context:
            self.server.socket = context.wrap_socket(self.server.socket, server_side=True)
        self.port = None if path else self.server.server_address[1]
        self.url = f"http{'s' if context else ''}://127.0.0.1:{self.port}"
        threading.Thread(target=self.server.serve_forever, args=(0.05,), daemon=True).start()

    def paths(self, method):
        return [path for m, path, *_ in self.seen if m == method]

    def close(self):
        self.server.shutdown()
        self.server.server_close()


def signed_rightly(method, path, body, headers, key, secret):
    """AWS signature version 4, computed from what arrived."""
    scheme, rest = headers["Authorization"].split(" ", 1)
    parts = dict(p.strip().split("=", 1) for p in rest.split(","))
    who, day, region, service, end = parts["Credential"].split("/")
    assert (scheme, who, service, end) == ("AWS4-HMAC-SHA256", key, "ec2", "aws4_request")
    names = parts["SignedHeaders"].split(";")
    assert {"host"} | {n.lower() for n in headers if n.lower().startswith("x-amz-")} <= set(names)
    url = urllib.parse.urlsplit(path)
    canonical = "\n".join([method, url.path, url.query] + [f"{n}:{' '.join(headers[n].split())}" for n in names]
                          + ["", ";".join(names), hashlib.sha256(body.encode()).hexdigest()])
    text = "\n".join([scheme, headers["X-Amz-Date"], f"{day}/{region}/{service}/{end}", hashlib.sha256(canonical.encode()).hexdigest()])
    sign = ("AWS4" + secret).encode()
    for part in (day, region, service, end, text):
        sign = hmac.new(sign, part.encode(), hashlib.sha256).digest()
    return sign.hex() == parts["Signature"]
