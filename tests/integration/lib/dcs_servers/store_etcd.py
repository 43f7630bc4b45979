"""etcd by its API v2, which its server has to be told to offer."""
import http.client
import json
import urllib.error
import urllib.parse
import urllib.request

from dcs_servers import store_etcd3
from dcs_servers.stores import SCOPE


class Store(store_etcd3.Store):
    kind = "etcd"
    more = ["--enable-v2"]

    def ask(self, method, path, query="", body=None):
        """The status and the JSON of an answer; 0 without one."""
        req = urllib.request.Request("http://%s/v2/keys%s%s" % (self.url, urllib.parse.quote(path), query), method=method,
                                     data=urllib.parse.urlencode(body).encode() if body is not None else None)
        try:
            with urllib.request.urlopen(req, timeout=5) as r:
                return r.status, json.loads(r.read())
        except urllib.error.HTTPError as e:
            return e.code, None
        except (OSError, ValueError, http.client.HTTPException):
            return 0, None

    def value(self, path):
        status, answer = self.ask("GET", path, "?quorum=true")
        return answer["node"].get("value") if status == 200 else None

    def leader_ttl(self):
        """What is left, rounded up: the whole of it just after a renewal."""
        status, answer = self.ask("GET", SCOPE + "leader")
        return answer["node"].get("ttl") if status == 200 else 0

    def put(self, key, text):
        assert self.ask("PUT", SCOPE + key, body={"value": text})[0] in (200, 201)

    def delete(self, key):
        assert self.ask("DELETE", SCOPE + key)[0] == 200
