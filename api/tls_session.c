/* See tls_session.h. */
#include "api/tls_session.h"

#include <errno.h>
#include <stdint.h>
#include <string.h>
#include <sys/socket.h>

#include "api/http_server.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/model/managed.h"

#define RECORD_HEADER_BYTES 5
#define REQUEST_BYTES	    8192

static gnutls_datum_t datum(const char *text)
{
	return (gnutls_datum_t){ (unsigned char *)text, (unsigned)strlen(text) };
}

gnutls_certificate_credentials_t tls_session_monitoring_new(const struct http_tls *tls)
{
	gnutls_certificate_credentials_t cred = NULL;
	if (tls->monitoring_cert == NULL)
		return NULL;
	gnutls_datum_t cert = datum(tls->monitoring_cert), key = datum(tls->monitoring_key);
	int rc = gnutls_certificate_allocate_credentials(&cred);
	if (rc >= 0)
		rc = gnutls_certificate_set_x509_key_mem(cred, &cert, &key, GNUTLS_X509_FMT_PEM);
	/* Clients are verified against restapi.cafile, whichever certificate they get. */
	if (rc >= 0 && tls->trust != NULL) {
		gnutls_datum_t trust = datum(tls->trust);
		rc = gnutls_certificate_set_x509_trust_mem(cred, &trust, GNUTLS_X509_FMT_PEM);
	}
	if (rc >= 0)
		return cred;
	log_error(
		"could not load " MONITORING_FILE
		".crt and its key from raft.data_dir, so monitoring cannot verify this member: %s",
		gnutls_strerror(rc));
	if (cred != NULL)
		gnutls_certificate_free_credentials(cred);
	return NULL;
}

static int choose_certificate(gnutls_session_t session)
{
	char name[sizeof(MONITORING_NAME)];
	size_t len = sizeof(name);
	unsigned type = 0;
	if (gnutls_server_name_get(session, name, &len, &type, 0) < 0 || type != GNUTLS_NAME_DNS ||
		!str_eq_nocase(name, MONITORING_NAME))
		return 0;
	return gnutls_credentials_set(session, GNUTLS_CRD_CERTIFICATE, gnutls_db_get_ptr(session));
}

/* Only a request for the page gets this response. Health checks and other members see a failed
 * connection, as with Patroni. */
static bool explain_https(int fd)
{
	static const char response[] =
		"HTTP/1.0 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\n"
		"This port uses TLS. Open the same address with https:// instead of http://.\n";
	char rest[REQUEST_BYTES];
	if (recv(fd, rest, 2, MSG_PEEK | MSG_DONTWAIT) != 2 || memcmp(rest, "ui", 2) != 0)
		return false;
	/* Closing a socket with unread bytes resets the connection, and the response may be lost.
	 */
	(void)recv(fd, rest, sizeof(rest), MSG_DONTWAIT);
	(void)send(fd, response, sizeof(response) - 1, MSG_DONTWAIT | MSG_NOSIGNAL);
	return true;
}

static unsigned empty_reads;

unsigned tls_session_empty_reads(void)
{
	return empty_reads;
}

/* GnuTLS reads the header of each record by itself, and no header begins with a letter. */
static ssize_t receive(gnutls_transport_ptr_t transport, void *out, size_t max)
{
	int fd = (int)(intptr_t)transport;
	ssize_t n = recv(fd, out, max, 0);
	empty_reads += n < 0 && errno == EAGAIN;
	bool is_http = max == RECORD_HEADER_BYTES && n == RECORD_HEADER_BYTES &&
		       memcmp(out, "GET /", RECORD_HEADER_BYTES) == 0;
	return is_http && explain_https(fd) ? 0 : n;
}

void tls_session_prepare(gnutls_session_t session, gnutls_certificate_credentials_t monitoring)
{
	gnutls_transport_set_pull_function(session, receive);
	/* Setting the first function turns off GnuTLS's default for this one. */
	gnutls_transport_set_pull_timeout_function(session, gnutls_system_recv_timeout);
	if (monitoring == NULL)
		return;
	/* libmicrohttpd uses the session's own pointer, but has no session cache. */
	gnutls_db_set_ptr(session, monitoring);
	gnutls_handshake_set_post_client_hello_function(session, choose_certificate);
}
