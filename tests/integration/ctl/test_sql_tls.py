"""Blocking SQL against a mock of PostgreSQL, which controls how a response is divided into TLS records."""
import socket
import ssl
import struct
import subprocess
from concurrent.futures import ThreadPoolExecutor

from basics.run_pgregent import run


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


def test_a_response_that_ends_in_a_large_tls_record(work):
    subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=server",
                    "-keyout", f"{work}/key", "-out", f"{work}/crt"], check=True, capture_output=True, timeout=30)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(f"{work}/crt", f"{work}/key")
    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor(1) as pool:
        listener.settimeout(30)
        server = pool.submit(respond_in_two_records, listener, tls)
        dsn = f"host=127.0.0.1 port={listener.getsockname()[1]} user=u password=p sslmode=require gssencmode=disable"
        code, _, error = run("--generate-config", "--dsn", dsn)
        assert code == 1 and "the whole response was read" in error
        server.result()
