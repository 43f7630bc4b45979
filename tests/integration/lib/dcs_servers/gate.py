"""A gateway before a real etcd that says some things as another version, or a slower machine, would say them."""
import http.client
import http.server
import threading
import time


class Gate:
    """`say(path, body)` gives None (etcd answers itself), or (status, text[, headers]) in its place; it may take its time. With `after`,
    etcd has carried the request out before. `ahead`: seconds by which its clock seems to be ahead. Another store is one with a method
    connect(), which gives an http.client connection."""

    def __init__(self, etcd, say=lambda path, body: None, after=False, ahead=0):
        self.etcd, self.say, self.after, self.asked = etcd, say, after, []
        self.connect = getattr(etcd, "connect", lambda: http.client.HTTPConnection("127.0.0.1", etcd.port, timeout=60))
        gate = self

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def answer(self):
                body = self.rfile.read(int(self.headers.get("content-length", 0)))
                gate.asked.append(self.path)
                said = gate.say(self.path, body)
                if said is None or gate.after:
                    headers = {k: v for k, v in self.headers.items() if k.lower() not in ("host", "content-length", "connection")}
                    c = gate.connect()
                    c.request(self.command, self.path, body, headers)
                    r = c.getresponse()
                    if said is None:
                        self.pass_on(r)
                        return
                    r.read()
                self.send_response(said[0])
                for name, value in dict(*said[2:]).items():
                    self.send_header(name, value)
                self.send_header("content-length", str(len(said[1])))
                self.end_headers()
                self.wfile.write(said[1].encode())

            def date_time_string(self, timestamp=None):
                return super().date_time_string(time.time() + ahead)

            def pass_on(self, r):
                self.send_response(r.status)
                for name, value in r.getheaders():
                    if name.lower().startswith("x-"):
                        self.send_header(name, value)
                self.send_header("transfer-encoding", "chunked")
                self.end_headers()
                while True:
                    part = r.read1(65536)
                    self.wfile.write(b"%x\r\n%s\r\n" % (len(part), part))
                    if not part:
                        return

            do_GET = do_POST = do_PUT = do_PATCH = do_DELETE = answer

            def log_message(self, *args):
                pass

        class Server(http.server.ThreadingHTTPServer):
            daemon_threads = True

            def handle_error(self, request, client_address):
                pass  # the client hung up

        self.server = Server(("127.0.0.1", 0), Handler)
        self.port = self.server.server_address[1]
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def stop(self):
        self.server.shutdown()
        self.server.server_close()
