"""ZooKeeper, found by way of Exhibitor. No Debian package has Exhibitor: its one answer is given here."""
import http.server
import json
import threading

from dcs_servers import store_zookeeper


class Store(store_zookeeper.Store):
    kind = "exhibitor"

    def __init__(self, base):
        super().__init__(base)
        self.exhibitors = {}

    def section_at(self, port):
        """An exhibitor that names the server at this port."""
        if port not in self.exhibitors:
            self.exhibitors[port] = Exhibitor(port)
        return {"hosts": ["127.0.0.1"], "port": self.exhibitors[port].server_port, "poll_interval": 5}

    def dcs_url(self):
        return "exhibitor://127.0.0.1:%d/service" % self.section_at(self.client)["port"]

    def stop(self):
        super().stop()
        for e in self.exhibitors.values():
            e.close()
        self.exhibitors = {}


class Exhibitor(http.server.ThreadingHTTPServer):
    daemon_threads = True

    def __init__(self, port):
        super().__init__(("127.0.0.1", 0), Answer)
        self.told = {"servers": ["127.0.0.1"], "port": port}
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def close(self):
        self.shutdown()
        self.server_close()


class Answer(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        good = self.path == "/exhibitor/v1/cluster/list"
        body = json.dumps(self.server.told).encode() if good else b""
        self.send_response(200 if good else 404)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *args):
        pass
