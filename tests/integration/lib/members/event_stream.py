"""A client of GET /pgregent/stream."""
import http.client
import json


class EventStream:
    def __init__(self, port, headers=None):
        self.conn = http.client.HTTPConnection("127.0.0.1", port, timeout=30)
        self.conn.request("GET", "/pgregent/stream", headers=headers or {})
        self.response = self.conn.getresponse()

    def read(self):
        """The next message as (name, id, data), or None at the end of the stream."""
        fields = {}
        while line := self.response.readline():
            if line == b"\n":
                return fields["event"], fields.get("id"), json.loads(fields["data"])
            key, value = line.decode().rstrip("\n").split(": ", 1)
            fields[key] = value
        return None

    def until(self, wanted, most=500):
        """All messages up to the first for which wanted(name, data) holds."""
        seen = []
        while len(seen) < most and (message := self.read()):
            seen.append(message)
            if wanted(message[0], message[2]):
                return seen
        raise AssertionError("the wanted message did not come: %s" % seen[-3:])

    def close(self):
        self.response.close()
        self.conn.close()

    def __enter__(self):
        return self

    def __exit__(self, *exc):
        self.close()
