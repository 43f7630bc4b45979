"""Each command reads its files and its standard input also as Windows, an editor or a paste has saved them."""
import pathlib
import subprocess

import pytest

from basics.pki import openssl
from basics.util import wait_until
from namespaces.machines import machines_on_bridge

pytestmark = pytest.mark.root
FORMS = {
    "a byte order mark": lambda text: text.encode("utf-8-sig"),
    "trailing blanks": lambda text: text.replace("\n", " \t\r\n").encode(),
    "a blank line first": lambda text: ("\n" + text).encode(),
    "PowerShell's UTF-16": lambda text: text.replace("\n", "\r\n").encode("utf-16"),
    "big-endian UTF-16": lambda text: ("\ufeff" + text).encode("utf-16-be"),
}


def fed(machine, data, *argv):
    """The command gets the bytes as standard input, and as the file /etc/given."""
    pathlib.Path(machine.disk + "/etc/given").write_bytes(data)
    done = subprocess.run(machine.inside(argv), input=data, env=machine.env, capture_output=True, timeout=180)
    return (done.stdout + done.stderr).decode(errors="replace")


def check_arguments(node, expect):
    for number, form in enumerate(("{} ", "{}\r", "\ufeff{}\r")):
        def said(*argv):
            return fed(node, b"", *argv[:-1], form.format(argv[-1]))
        expect(f"a command as {form!r}", "node1", said("pgregentctl", "list"))
        expect(f"a member as {form!r}", "\n42\n", said("pgregentctl", "query", "-c", "SELECT 42", "--member", "node1"))
        expect(f"a rule as {form!r}", "Configuration changed",
               said("pgregentctl", "edit-config", "--force", "--add-hba", f"hostssl a a 10.0.{number}.0/24 scram-sha-256"))
        expect(f"an application as {form!r}", f"Created the role app{number} and", said("pgregentctl", "create-app", f"app{number}"))
        expect(f"a format as {form!r}", '"node1"', said("pgregent", "nodes", "--format", "json"))
    expect("a delimiter", "1\t2", fed(node, b"", "pgregentctl", "query", "-c", "SELECT 1, 2", "--delimiter", "\t"))


def check_roots_files(node, expect):
    node.ok("sh", "-ec", "mkdir -m 700 /etc/private; mkdir -m 755 /etc/public; echo 'SELECT 6 * 7' | tee /etc/private/a.sql >/etc/public/a.sql")
    for directory, words, wanted in (("private", "-f a.sql", "cannot read a.sql. Give the file as input"),
                                     ("public", "--file=/etc/private/a.sql", "cannot read /etc/private/a.sql"),
                                     ("private", "-c 'SELECT 1' -o tmp/out", "cannot write tmp/out"),
                                     ("private", "-f /etc/public/a.sql", "42"), ("public", "-f a.sql", "42"), ("private", "-f - <a.sql", "42")):
        expect(f"psql {words} in {directory}", wanted, fed(node, b"", "sh", "-c", f"cd /etc/{directory}; pgregentctl psql -- {words}"))


def test_files_and_standard_input(work):
    openssl("req", "-x509", "-config", "/dev/null", "-newkey", "rsa:2048", "-nodes", "-days", "2", "-subj", "/CN=db",
            "-addext", "subjectAltName=IP:10.78.0.9", "-keyout", work + "/db.key", "-out", work + "/db.crt")
    pem = pathlib.Path(work, "db.key").read_text() + pathlib.Path(work, "db.crt").read_text()
    wrong = []

    def expect(what, wanted, got):
        if wanted not in got:
            wrong.append(f"{what}: {got}")
    with machines_on_bridge(work, 3) as (node, joiner, other):
        token = node.init_cluster()
        wait_until(lambda: node.members().get("node1") == ("Leader", "running"), 120, "the node leads", every=0.5)
        node.sql("CREATE ROLE reader LOGIN PASSWORD 'ends with a blank '")
        node.ok("pgregent", "authority", "/etc/authority.pem")
        for number, (form, saved) in enumerate(FORMS.items()):
            for path in ("-", "/etc/given"):
                expect(f"query -f {path} with {form}", "\nGrüße\n", fed(node, saved("SELECT 'Grüße'\n"), "pgregentctl", "query", "-f", path))
                fed(node, saved(f"master_stop_timeout: {len(path)}{number}\n"), "pgregentctl", "edit-config", "--force", "--apply", path)
                expect(f"--apply {path} with {form}", f"master_stop_timeout: {len(path)}{number}\n", node.ok("pgregentctl", "show-config"))
            url = f"http://10.78.0.254:9/{number}"
            said = fed(node, saved(url + "\n"), "pgregent", "set", "--notify", "-")
            expect(f"--notify - with {form}", repr(url), repr(node.registry().get("settings")) + said)
            # The address is checked after the key and the certificate were read.
            expect(f"--certificate with {form}", "lacks the subjectAltName", fed(node, saved(pem), "pgregent", "set", "--certificate", "/etc/given"))
            said = fed(other, saved(node.read("/etc/authority.pem")), "pgregent", "init", "--authority", "/etc/given", "--no-start",
                       "--dir", f"/var/lib/postgresql/{number}")
            expect(f"--authority with {form}", "Created the cluster", said)
            # The name is checked by the cluster, after it has accepted the token.
            expect(f"a token with {form}", "node1", fed(joiner, saved(f"pgregent join {token}\n"), "pgregent", "join", "--name", "node1"))
            if "blank" not in form:
                login = ("pgregentctl", "query", "-U", "reader", "-d", "postgres", "--password", "-c", "SELECT user")
                expect(f"a password with {form}", "\nreader\n", fed(node, saved("ends with a blank \n"), *login))
            if form != "a blank line first":
                said = fed(node, saved("y\n"), "pgregentctl", "edit-config", "-s", f"ttl=3{number}")
                expect(f"an answer with {form}", "Configuration changed", said)
        for argv in (("pgregentctl", "query", "-f", "-"), ("pgregent", "set", "--notify", "-")):
            expect(f"{argv} with UTF-32", "UTF-32: save it as UTF-8", fed(node, "SELECT 1\n".encode("utf-32"), *argv))
        for argv, cause in ((("query", "-f", "-"), "no statement"), (("edit-config", "--force", "--apply", "-"), "it is empty")):
            expect(f"{argv} with only a byte order mark", cause, fed(node, "".encode("utf-8-sig"), "pgregentctl", *argv))
        check_arguments(node, expect)
        check_roots_files(node, expect)
        assert not wrong, "\n".join(wrong)
