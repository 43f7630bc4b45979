/* See tls_pump.h. */
#include "common/ext/tls_pump.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "common/core/root.h"
#include "common/ext/tls_library.h"

struct way {
	char bytes[16384];
	size_t from, to; /* what is not passed on yet */
};

struct tls_pump {
	struct loop *loop;
	int server, inside; /* -1 = closed */
	gnutls_session_t session;
	gnutls_certificate_credentials_t credentials;
	bool shaken;
	struct way out, in; /* to the server, from it */
	struct loop_timer timer;
	char text[160];
};

static void work(struct tls_pump *p);

/* ---- the two ends ---- */

static void end(struct tls_pump *p, const char *text)
{
	if (p->text[0] == '\0')
		(void)snprintf(p->text, sizeof(p->text), "%s", text);
	loop_timer_stop(p->loop, &p->timer);
	if (p->server >= 0) {
		loop_fd_remove(p->loop, p->server);
		(void)close(p->server);
	}
	if (p->inside >= 0) {
		loop_fd_remove(p->loop, p->inside);
		(void)close(p->inside);
	}
	p->server = p->inside = -1;
}

static void on_fd(struct loop *loop, int fd, short revents, void *arg)
{
	struct tls_pump *p = arg;
	(void)loop;
	if (fd == p->inside && (revents & (POLLHUP | POLLERR)) && !(revents & POLLIN))
		end(p, "");
	else
		work(p);
}

static void on_soon(struct loop *loop, void *arg)
{
	(void)loop;
	work(arg);
}

static bool is_empty(const struct way *w)
{
	return w->from == w->to;
}

static void arm(struct tls_pump *p)
{
	struct err err = ERR_INIT;
	short server, inside = 0;
	if (!p->shaken) {
		server = tls.gnutls_record_get_direction(p->session) != 0 ? POLLOUT : POLLIN;
	} else {
		server = (short)((is_empty(&p->in) ? POLLIN : 0) |
				 (is_empty(&p->out) ? 0 : POLLOUT));
		inside = (short)((is_empty(&p->out) ? POLLIN : 0) |
				 (is_empty(&p->in) ? 0 : POLLOUT));
	}
	if (loop_fd_set(p->loop, p->server, server, on_fd, p, &err) != ERR_OK ||
		loop_fd_set(p->loop, p->inside, inside, on_fd, p, &err) != ERR_OK)
		end(p, err.text);
}

/* False: it is over. */
static bool shake(struct tls_pump *p)
{
	int error = 0;
	socklen_t len = sizeof(error);
	if (getsockopt(p->server, SOL_SOCKET, SO_ERROR, &error, &len) == 0 && error != 0) {
		end(p, strerror(error));
		return false;
	}
	int rc = tls.gnutls_handshake(p->session);
	if (rc < 0 && tls.gnutls_error_is_fatal(rc)) {
		end(p, tls.gnutls_strerror(rc));
		return false;
	}
	p->shaken = rc == 0;
	return true;
}

/* One step in this direction; *moved when there may be more. False: it is over. */
static bool send_out(struct tls_pump *p, bool *moved)
{
	struct way *w = &p->out;
	if (is_empty(w)) {
		ssize_t n = recv(p->inside, w->bytes, sizeof(w->bytes), 0);
		if (n == 0 || (n < 0 && errno != EAGAIN && errno != EINTR)) {
			end(p, "");
			return false;
		}
		w->from = 0;
		w->to = n > 0 ? (size_t)n : 0;
	}
	if (is_empty(w))
		return true;
	ssize_t n = tls.gnutls_record_send(p->session, w->bytes + w->from, w->to - w->from);
	if (n < 0 && tls.gnutls_error_is_fatal((int)n)) {
		end(p, tls.gnutls_strerror((int)n));
		return false;
	}
	w->from += n > 0 ? (size_t)n : 0;
	*moved |= n > 0;
	return true;
}

static bool take_in(struct tls_pump *p, bool *moved)
{
	struct way *w = &p->in;
	if (is_empty(w)) {
		ssize_t n = tls.gnutls_record_recv(p->session, w->bytes, sizeof(w->bytes));
		if (n == 0 || (n < 0 && tls.gnutls_error_is_fatal((int)n))) {
			end(p, n == 0 ? "" : tls.gnutls_strerror((int)n));
			return false;
		}
		w->from = 0;
		w->to = n > 0 ? (size_t)n : 0;
	}
	if (is_empty(w))
		return true;
	ssize_t n = send(p->inside, w->bytes + w->from, w->to - w->from, MSG_NOSIGNAL);
	if (n < 0 && errno != EAGAIN && errno != EINTR) {
		end(p, "");
		return false;
	}
	w->from += n > 0 ? (size_t)n : 0;
	*moved |= n > 0;
	return true;
}

static void work(struct tls_pump *p)
{
	bool moved = true;
	if (!p->shaken && !shake(p))
		return;
	/* GnuTLS may hold what the socket does not show any more: until nothing moves. */
	while (p->shaken && moved) {
		moved = false;
		if (!send_out(p, &moved) || !take_in(p, &moved))
			return;
	}
	arm(p);
}

/* ---- life ---- */

static enum err_code refuse(struct err *err, const char *what, const char *file, int rc)
{
	return err_set(err, ERR_INVAL, 0, "%s %s: %s", what, file, tls.gnutls_strerror(rc));
}

static enum err_code read_files(
	gnutls_certificate_credentials_t c, const struct tls_files *f, struct err *err)
{
	int rc = f->cacert[0] != '\0' ? tls.gnutls_certificate_set_x509_trust_file(
						c, root_readable(f->cacert), GNUTLS_X509_FMT_PEM)
				      : tls.gnutls_certificate_set_x509_system_trust(c);
	if (rc < 0)
		return refuse(err, "cacert", f->cacert, rc);
	if (f->cert[0] == '\0')
		return ERR_OK;
	const char *key = f->key[0] != '\0' ? f->key : f->cert;
	rc = tls.gnutls_certificate_set_x509_key_file2(c, root_readable(f->cert),
		root_readable(key), GNUTLS_X509_FMT_PEM,
		f->key_password[0] != '\0' ? f->key_password : NULL, 0);
	return rc < 0 ? refuse(err, "cert, key", f->cert, rc) : ERR_OK;
}

enum err_code tls_pump_open(struct tls_pump **out, struct loop *loop, int server, int inside,
	const struct tls_files *files, struct err *err)
{
	struct tls_pump *p = calloc(1, sizeof(*p));
	if (p == NULL) {
		(void)close(server);
		(void)close(inside);
		return err_set(err, ERR_NOMEM, 0, "TLS");
	}
	p->loop = loop;
	p->server = server;
	p->inside = inside;
	enum err_code rc = tls_library_open(err);
	if (rc == ERR_OK && tls.gnutls_certificate_allocate_credentials(&p->credentials) < 0)
		rc = err_set(err, ERR_NOMEM, 0, "TLS");
	if (rc == ERR_OK)
		rc = read_files(p->credentials, files, err);
	if (rc == ERR_OK && (tls.gnutls_init(&p->session,
				     GNUTLS_CLIENT | GNUTLS_NONBLOCK | GNUTLS_NO_SIGNAL) < 0 ||
				    tls.gnutls_set_default_priority(p->session) < 0 ||
				    tls.gnutls_credentials_set(p->session, GNUTLS_CRD_CERTIFICATE,
					    p->credentials) < 0))
		rc = err_set(err, ERR_NOMEM, 0, "TLS");
	if (rc != ERR_OK) {
		tls_pump_close(p);
		return rc;
	}
	if (!files->unverified)
		tls.gnutls_session_set_verify_cert(p->session, NULL, 0);
	tls.gnutls_transport_set_int2(p->session, server, server);
	loop_timer_set(loop, &p->timer, clock_boot_ms(), on_soon, p);
	*out = p;
	return ERR_OK;
}

void tls_pump_close(struct tls_pump *p)
{
	if (p == NULL)
		return;
	end(p, "closed");
	if (p->session != NULL)
		tls.gnutls_deinit(p->session);
	if (p->credentials != NULL)
		tls.gnutls_certificate_free_credentials(p->credentials);
	free(p);
}

const char *tls_pump_text(const struct tls_pump *p)
{
	return p != NULL ? p->text : "";
}
