"""The stores that clusters of tests use: a module store_NAME for each section of the configuration, with a class Store.
PGREGENT_STORE names the one of a run; etcd3 is the one of all others."""
import glob
import importlib
import json
import os

from basics.util import free_port

SCOPE = "/service/it/"


def kinds():
    """Every store that tests can start."""
    here = os.path.dirname(os.path.abspath(__file__))
    return sorted(os.path.basename(p)[len("store_"):-len(".py")] for p in glob.glob(here + "/store_*.py"))


def new(base, kind=None):
    """votes: section raft with a vote for each of three members, so that the store is lost and comes back with them."""
    if kind == "votes":
        return importlib.import_module("dcs_servers.store_raft").Votes(base)
    return importlib.import_module("dcs_servers.store_" + (kind or os.environ.get("PGREGENT_STORE") or "etcd3")).Store(base)


class KeyStore:
    """One real server of its own below `base`. What a store module has to give:

    kind              the section of the configuration
    client            the port that its clients use
    proc              the process (util.Process) that faults stop, freeze and kill
    start(), stop()   start returns when it answers, also after a kill, with what it had stored
    section_at(port)  what the configuration says about a server that is reached by this port, and by no other way
    promise           the part of the ttl that a lease surely lasts
    has_url           --dcs-url can name it: dcs_url()
    url_alone         and needs no configuration file beside that
    needs_all         it begins when all members are there
    value(path)       the text of a key, by its whole path; None: no such key, or no answer
    leader_ttl()      seconds that the leader key was last given for; None: the store does not tell
    put(key, text), delete(key)    below the scope of the tests, by the server's own means; an error is an AssertionError
    """
    kind = ""
    proc = None
    promise = 1
    has_url = True
    url_alone = True
    needs_all = False

    def __init__(self, base):
        self.base = base
        self.client = free_port()
        self.url = "127.0.0.1:%d" % self.client

    def start(self):
        raise NotImplementedError

    def stop(self):
        if self.proc is not None:
            self.proc.kill()

    def away(self):
        """Gone for longer than an answer may take, but shorter than a lease of 8 s."""
        self.proc.kill()
        self.start()

    def dcs_url(self):
        return "%s://%s/service" % (self.kind, self.url)

    def section(self, name):
        """What the configuration of this member says about the store."""
        return self.section_at(self.client)

    def section_at(self, port):
        raise NotImplementedError

    def value(self, path):
        raise NotImplementedError

    def leader_ttl(self):
        return None

    def lost(self, name):
        """The machine of this member is off for longer than a moment. Its key ends by itself, unless the store says otherwise."""

    def put(self, key, text):
        raise NotImplementedError

    def delete(self, key):
        raise NotImplementedError

    def get(self, key):
        text = self.value(SCOPE + key)
        return None if text is None else text.rstrip("\n")

    def json(self, key):
        text = self.get(key)
        return json.loads(text) if text else None
