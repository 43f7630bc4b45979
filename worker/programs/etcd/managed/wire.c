/* See wire.h. */
#include "worker/programs/etcd/managed/wire.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "common/core/wait.h"
#include "common/ext/json.h"
#include "worker/programs/etcd/managed/registry.h"

#define PRIORITIES  "NORMAL:-VERS-ALL:+VERS-TLS1.3"
#define CONNECT_MS  4000
#define REQUEST_MS  5000
#define MESSAGE_MAX (256 * 1024)
/* A client that asks for this server name gets the certificate with the node's identity. */
#define IDENTITY_NAME "identity.pgregent.internal"

/* ---- sockets ---- */

static int open_socket(const char *host, int port, struct sockaddr_storage *out)
{
	struct sockaddr_in *v4 = (struct sockaddr_in *)out;
	struct sockaddr_in6 *v6 = (struct sockaddr_in6 *)out;
	memset(out, 0, sizeof(*out));
	if (inet_pton(AF_INET, host, &v4->sin_addr) == 1) {
		v4->sin_family = AF_INET;
		v4->sin_port = htons((uint16_t)port);
	} else if (inet_pton(AF_INET6, host, &v6->sin6_addr) == 1) {
		v6->sin6_family = AF_INET6;
		v6->sin6_port = htons((uint16_t)port);
	} else {
		errno = EINVAL;
		return -1;
	}
	return socket(out->ss_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
}

int wire_listen(const char *host, int port)
{
	struct sockaddr_storage at;
	int on = 1;
	AUTO_FD fd = open_socket(host, port, &at);
	if (fd < 0 || setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)) < 0 ||
		bind(fd, (struct sockaddr *)&at, sizeof(at)) < 0 || listen(fd, 64) < 0)
		return -1;
	int result = fd;
	fd = -1;
	return result;
}

static int connect_begin(const char *host, int port)
{
	struct sockaddr_storage at;
	AUTO_FD fd = open_socket(host, port, &at);
	if (fd < 0 || (connect(fd, (struct sockaddr *)&at, sizeof(at)) < 0 && errno != EINPROGRESS))
		return -1;
	int result = fd;
	fd = -1;
	return result;
}

int wire_connect(const char *host, int port, struct err *err)
{
	struct wait w = wait_begin(CONNECT_MS, 0);
	int fd = connect_begin(host, port), error = fd < 0 ? errno : wait_connected(&w, fd);
	if (error != 0) {
		err_set(err, ERR_SYS, error, "could not connect to %s port %d", host, port);
		fd_close(&fd);
	}
	return fd;
}

void wire_probe(const char *host, const int *ports, unsigned count, int *out_errors)
{
	int fds[WIRE_PORTS_MAX];
	int64_t until_ms = clock_boot_ms() + CONNECT_MS;
	for (unsigned i = 0; i < count; i++) {
		fds[i] = connect_begin(host, ports[i]);
		out_errors[i] = fds[i] < 0 ? errno : 0;
	}
	for (unsigned i = 0; i < count; i++) {
		if (fds[i] >= 0)
			out_errors[i] =
				wait_connected(&(struct wait){ .until_ms = until_ms }, fds[i]);
		fd_close(&fds[i]);
	}
}

unsigned wire_ports(const json_t *node, int out[static WIRE_PORTS_MAX])
{
	struct raft_place at;
	if (!registry_place(node, &at))
		return 0;
	out[0] = at.port;
	out[1] = at.port + RAFT_CLIENT_PORT;
	out[WIRE_JOIN_PORT] = at.port + RAFT_JOIN_PORT;
	out[3] = (int)json_path_int(node, "postgres");
	out[4] = (int)json_path_int(node, "rest");
	return out[3] != 0 ? 5 : 3;
}

/* ---- TLS ---- */

struct tls_link {
	gnutls_session_t session;
	gnutls_certificate_credentials_t credentials, identity;
	const struct wire_server *server; /* NULL on the client */
	bool wants_identity;
	int fd; /* borrowed, and not blocking */
	int64_t until_ms;
};

static void tls_link_done(struct tls_link *l)
{
	if (l->session != NULL)
		gnutls_deinit(l->session);
	if (l->credentials != NULL)
		gnutls_certificate_free_credentials(l->credentials);
	if (l->identity != NULL)
		gnutls_certificate_free_credentials(l->identity);
}

/* Whether the call that returned rc is to be repeated. */
static bool again(const struct tls_link *l, ssize_t rc)
{
	if ((rc != GNUTLS_E_AGAIN && rc != GNUTLS_E_INTERRUPTED) || clock_boot_ms() >= l->until_ms)
		return false;
	(void)!wait_ready(&(struct wait){ .until_ms = l->until_ms }, l->fd,
		gnutls_record_get_direction(l->session) ? POLLOUT : POLLIN);
	return true;
}

static int choose_certificate(gnutls_session_t session)
{
	struct tls_link *l = gnutls_session_get_ptr(session);
	char name[sizeof(IDENTITY_NAME)];
	size_t len = sizeof(name);
	unsigned type = 0;
	if (l->identity != NULL || l->server->identity_crt == NULL ||
		gnutls_server_name_get(session, name, &len, &type, 0) < 0 ||
		strcmp(name, IDENTITY_NAME) != 0)
		return 0;
	gnutls_datum_t crt = pki_datum(l->server->identity_crt);
	gnutls_datum_t key = pki_datum(l->server->identity_key);
	int rc = gnutls_certificate_allocate_credentials(&l->identity);
	if (rc >= 0)
		rc = gnutls_certificate_set_x509_key_mem(
			l->identity, &crt, &key, GNUTLS_X509_FMT_PEM);
	return rc < 0 ? rc : gnutls_credentials_set(session, GNUTLS_CRD_CERTIFICATE, l->identity);
}

static int handshake(struct tls_link *l, unsigned side, const char *crt, const char *key)
{
	gnutls_datum_t crt_pem = pki_datum(crt), key_pem = pki_datum(key);
	int on = 1, rc = gnutls_certificate_allocate_credentials(&l->credentials);
	(void)setsockopt(l->fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
	if (rc >= 0 && crt != NULL)
		rc = gnutls_certificate_set_x509_key_mem(
			l->credentials, &crt_pem, &key_pem, GNUTLS_X509_FMT_PEM);
	if (rc >= 0)
		rc = gnutls_init(&l->session, side | GNUTLS_NONBLOCK | GNUTLS_NO_SIGNAL |
						      GNUTLS_NO_TICKETS | GNUTLS_FORCE_CLIENT_CERT);
	if (rc >= 0)
		rc = gnutls_priority_set_direct(l->session, PRIORITIES, NULL);
	if (rc >= 0)
		rc = gnutls_credentials_set(l->session, GNUTLS_CRD_CERTIFICATE, l->credentials);
	if (rc >= 0 && l->wants_identity)
		rc = gnutls_server_name_set(
			l->session, GNUTLS_NAME_DNS, IDENTITY_NAME, strlen(IDENTITY_NAME));
	if (rc < 0)
		return rc;
	if (side == GNUTLS_SERVER) {
		gnutls_certificate_server_set_request(l->session, GNUTLS_CERT_REQUEST);
		gnutls_session_set_ptr(l->session, l);
		gnutls_handshake_set_post_client_hello_function(l->session, choose_certificate);
	}
	gnutls_transport_set_int(l->session, l->fd);
	do
		rc = gnutls_handshake(l->session);
	while (again(l, rc));
	return rc;
}

static bool send_json(struct tls_link *l, const json_t *doc)
{
	AUTO_FREE char *text = doc != NULL ? json_compact(doc) : NULL;
	size_t len = text != NULL ? strlen(text) + 1 : 0, sent = 0; /* The zero ends it. */
	while (sent < len) {
		ssize_t n = gnutls_record_send(l->session, text + sent, len - sent);
		if (n <= 0 && !again(l, n))
			return false;
		sent += n > 0 ? (size_t)n : 0;
	}
	return len > 0;
}

static json_t *receive_json(struct tls_link *l)
{
	AUTO(buf) text = BUF_INIT(MESSAGE_MAX);
	char chunk[4096];
	while (text.len == 0 || text.data[text.len - 1] != '\0') {
		ssize_t n = gnutls_record_recv(l->session, chunk, sizeof(chunk));
		if (n > 0)
			buf_add(&text, chunk, (size_t)n);
		if (text.failed || (n <= 0 && !again(l, n)))
			return NULL;
	}
	return json_read(text.data, text.len - 1, NULL);
}

/* Times are not checked, so that a node with a wrong clock gets a message about its clock. */
static bool is_pinned(const struct tls_link *l, const char *pins)
{
	unsigned count = 0;
	char fingerprint[PKI_HASH_TEXT];
	const gnutls_datum_t *chain = gnutls_certificate_get_peers(l->session, &count);
	if (chain == NULL || count != 2)
		return false;
	pki_hash(chain[1].data, chain[1].size, fingerprint);
	return fingerprint[0] != '\0' && strstr(pins, fingerprint) != NULL &&
	       pki_signed_by(&chain[0], &chain[1]);
}

/* The handshake has proved that the peer has the private key of its certificate. */
static void peer_key_of(const struct tls_link *l, char out[static PKI_HASH_TEXT])
{
	unsigned count = 0;
	const gnutls_datum_t *peer = gnutls_certificate_get_peers(l->session, &count);
	out[0] = '\0';
	if (peer != NULL && count > 0)
		pki_peer_key_id(&peer[0], out);
}

static bool is_expected(const struct tls_link *l, const struct wire_client *c)
{
	char key[PKI_HASH_TEXT];
	if (c->server_key == NULL)
		return c->any_server || is_pinned(l, c->pins);
	peer_key_of(l, key);
	return key[0] != '\0' && strcmp(key, c->server_key) == 0;
}

static json_t *exchange(
	struct tls_link *l, const struct wire_client *c, const json_t *request, struct err *err)
{
	AUTO(buf) shown = BUF_INIT(4096);
	json_auto_t *response = send_json(l, request) ? receive_json(l) : NULL;
	const char *error = json_path_str(response, "error");
	if (json_is_object(response) && error == NULL)
		return json_incref(response);
	if (error == NULL) {
		err_set(err, ERR_CLOSED, 0, "%s port %d did not respond", c->host, c->port);
		return NULL;
	}
	buf_add_shown(&shown, error);
	err_set(err, ERR_STATE, 0, "%s", buf_str(&shown));
	return NULL;
}

json_t *wire_call(const struct wire_client *c, const json_t *request, struct err *err)
{
	AUTO_FD fd = wire_connect(c->host, c->port, err);
	if (fd < 0)
		return NULL;
	AUTO(tls_link)
	l = { .fd = fd,
		.until_ms = clock_boot_ms() + c->timeout_ms,
		.wants_identity = c->server_key != NULL };
	int rc = handshake(&l, GNUTLS_CLIENT, c->crt, c->key);
	if (rc < 0)
		err_set(err, ERR_PROTO, 0, "could not set up TLS with %s port %d: %s", c->host,
			c->port, rc == GNUTLS_E_AGAIN ? "no response" : gnutls_strerror(rc));
	else if (!is_expected(&l, c))
		err_set(err, ERR_DENIED, 0, "%s port %d has a certificate of another authority",
			c->host, c->port);
	else
		return exchange(&l, c, request, err);
	return NULL;
}

void wire_serve(int fd, const struct wire_server *s, wire_handler handler, void *arg)
{
	AUTO(tls_link) l = { .fd = fd, .until_ms = clock_boot_ms() + REQUEST_MS, .server = s };
	char peer_key[PKI_HASH_TEXT];
	if (handshake(&l, GNUTLS_SERVER, s->chain, s->key) < 0)
		return;
	peer_key_of(&l, peer_key);
	json_auto_t *request = receive_json(&l);
	if (request == NULL)
		return;
	json_auto_t *response = handler(request, peer_key, arg);
	l.until_ms = clock_boot_ms() + REQUEST_MS;
	if (send_json(&l, response))
		(void)gnutls_bye(l.session, GNUTLS_SHUT_WR);
}
