"""Blocking SQL, and the worker's connections, against a mock of PostgreSQL, which controls how a response is divided into TLS records."""
import os
import socket
import ssl
import struct
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from basics.run_pgregent import run
from basics.util import ROOT, program

# Newer releases of libpq read the rest of a record by themselves.
OLD_LIBPQ = os.path.join(ROOT, "build/debs/pg15.8/env/lib/libpq.so.5")


def message(kind, body):
    return kind + struct.pack("!I", len(body) + 4) + body


def respond_in_two_records(listener, tls):
    ready = message(b"Z", b"I")
    plain, _ = listener.accept()
    plain.settimeout(90)
    plain.recv(8)
    plain.sendall(b"S")
    with tls.wrap_socket(plain, server_side=True) as client:
        client.recv(16384)
        settings = message(b"S", b"server_version\x0015.0\0") + message(b"S", b"is_superuser\0on\0")
        client.sendall(message(b"R", bytes(4)) + settings + ready)
        client.recv(16384)
        padding = message(b"S", b"padding\0" + b"x" * 7000 + b"\0") * 3
        response = padding + message(b"E", b"SERROR\0Mthe whole response was read\0\0") + ready
        # The first record leaves part of a message in libpq's 16 kB buffer, so the second does not fit in one read.
        client.sendall(response[:6000])
        client.sendall(response[6000:])
        client.recv(16384)  # An earlier close would make the client's socket readable.


@pytest.fixture
def dsn(work):
    subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=server",
                    "-keyout", f"{work}/key", "-out", f"{work}/crt"], check=True, capture_output=True, timeout=30)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(f"{work}/crt", f"{work}/key")
    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor(1) as pool:
        listener.settimeout(30)
        server = pool.submit(respond_in_two_records, listener, tls)
        yield f"host=127.0.0.1 port={listener.getsockname()[1]} user=u password=p sslmode=require gssencmode=disable"
        server.result()


def test_a_response_that_ends_in_a_large_tls_record(dsn):
    code, _, error = run("--generate-config", "--dsn", dsn)
    assert code == 1 and "the whole response was read" in error


@pytest.mark.skipif(not os.path.exists(OLD_LIBPQ), reason="the worker's TLS reads ARE NOT TESTED: they need libpq 15.8 from conda-forge")
def test_the_worker_reads_the_rest_of_a_large_tls_record(dsn):
    env = dict(os.environ, LD_PRELOAD=OLD_LIBPQ, ASAN_OPTIONS=os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0")
    done = subprocess.run([program("tests/integration/tools/pgquery"), *dsn.split()], env=env, capture_output=True, text=True, timeout=60)
    assert done.stdout == "the whole response was read\n", done.stderr
