/* While a node waits for the first start of all, it answers at the port where its etcd will: "I
 * have no data, these are the nodes that I name, and this is who I am". Each answer is given by a
 * process of its own, so that nobody who is slow holds the others up. pgregent-store process. */
#include <arpa/inet.h>
#include <errno.h>
#include <gnutls/gnutls.h>
#include <gnutls/x509.h>
#include <poll.h>
#include <signal.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include "common/core/str.h"
#include "worker/programs/etcd/node.h"

#define ANSWER_S 10 /* one that takes longer is ended */

static int verify(gnutls_session_t session)
{
	unsigned status = 0;
	int rc = gnutls_certificate_verify_peers2(session, &status);
	return rc == 0 && status == 0 ? 0 : -1;
}

static void answer(const struct node *n, int fd)
{
	gnutls_session_t t;
	char names[NAMES_MAX], request[2048], body[sizeof(names) + 64], text[sizeof(body) + 128];
	size_t got = 0;
	node_names(&n->set, names, sizeof(names));
	if (gnutls_init(&t, GNUTLS_SERVER) != 0 || gnutls_set_default_priority(t) != 0 ||
		gnutls_credentials_set(t, GNUTLS_CRD_CERTIFICATE, n->greeter.tls) != 0)
		return;
	gnutls_certificate_server_set_request(t, GNUTLS_CERT_REQUIRE);
	gnutls_session_set_verify_function(t, verify);
	gnutls_transport_set_int(t, fd);
	int rc;
	do
		rc = gnutls_handshake(t);
	while (rc < 0 && gnutls_error_is_fatal(rc) == 0);
	if (rc < 0)
		return;
	for (ssize_t k = 1; k > 0 && got < sizeof(request) - 1;) {
		k = gnutls_record_recv(t, request + got, sizeof(request) - 1 - got);
		got += k > 0 ? (size_t)k : 0;
		request[got] = '\0';
		if (strstr(request, "\r\n\r\n") != NULL)
			break;
	}
	if (!str_format(body, sizeof(body), "{\"waits\":\"%s\",\"id\":\"%s\"}", names, n->id) ||
		!str_format(text, sizeof(text),
			"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: "
			"%zu\r\n"
			"Connection: close\r\n\r\n%s",
			strlen(body), body))
		return;
	if (gnutls_record_send(t, text, strlen(text)) > 0)
		gnutls_bye(t, GNUTLS_SHUT_WR);
}

static void on_client(struct loop *l, int fd, short revents, void *arg)
{
	struct node *n = arg;
	struct greeter *g = &n->greeter;
	unsigned slot = 0;
	(void)l;
	(void)revents;
	while (slot < ARRAY_LEN(g->pids) && g->pids[slot] != 0)
		slot++;
	AUTO_FD client = accept4(fd, NULL, NULL, SOCK_CLOEXEC);
	if (client < 0 || slot == ARRAY_LEN(g->pids))
		return;
	pid_t pid = fork();
	if (pid == 0) {
		sigset_t none;
		sigemptyset(&none);
		sigprocmask(SIG_SETMASK, &none, NULL);
		signal(SIGALRM, SIG_DFL);
		prctl(PR_SET_PDEATHSIG, SIGKILL, 0, 0, 0);
		alarm(ANSWER_S);
		close(fd); /* etcd may want the port soon */
		answer(n, client);
		_exit(0);
	}
	if (pid > 0)
		g->pids[slot] = pid;
}

bool greeter_reaped(struct node *n, pid_t pid)
{
	for (unsigned i = 0; i < ARRAY_LEN(n->greeter.pids); i++) {
		if (n->greeter.pids[i] == pid) {
			n->greeter.pids[i] = 0;
			return true;
		}
	}
	return false;
}

static enum err_code load(struct node *n, struct err *err)
{
	char ca[LIMIT_PATH], crt[LIMIT_PATH], key[LIMIT_PATH];
	gnutls_certificate_credentials_t c;
	if (!raft_file(&n->set, "ca.crt", ca, sizeof(ca)) ||
		!raft_file(&n->set, "node.crt", crt, sizeof(crt)) ||
		!raft_file(&n->set, "node.key", key, sizeof(key)))
		return err_set(err, ERR_LIMIT, 0, "raft.data_dir is too long");
	if (gnutls_certificate_allocate_credentials(&c) != 0)
		return err_set(err, ERR_NOMEM, 0, "TLS");
	int rc = gnutls_certificate_set_x509_trust_file(c, ca, GNUTLS_X509_FMT_PEM);
	if (rc >= 0)
		rc = gnutls_certificate_set_x509_key_file(c, crt, key, GNUTLS_X509_FMT_PEM);
	if (rc < 0) {
		gnutls_certificate_free_credentials(c);
		return err_set(err, ERR_STATE, 0, "%s: %s", crt, gnutls_strerror(rc));
	}
	n->greeter.tls = c;
	return ERR_OK;
}

static enum err_code listen_at(struct node *n, struct err *err)
{
	int port, on = 1;
	const char *host = etcd_listen_host(&n->set, &port);
	struct sockaddr_in v4 = { .sin_family = AF_INET, .sin_port = htons((uint16_t)port) };
	struct sockaddr_in6 v6 = { .sin6_family = AF_INET6, .sin6_port = htons((uint16_t)port) };
	bool is_v6 = strchr(host, ':') != NULL;
	if (inet_pton(is_v6 ? AF_INET6 : AF_INET, host,
		    is_v6 ? (void *)&v6.sin6_addr : (void *)&v4.sin_addr) != 1)
		return err_set(err, ERR_INVAL, 0, "raft.bind_addr %s", host);
	AUTO_FD fd =
		socket(is_v6 ? AF_INET6 : AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	if (fd < 0 || setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)) < 0 ||
		bind(fd, is_v6 ? (struct sockaddr *)&v6 : (struct sockaddr *)&v4,
			is_v6 ? sizeof(v6) : sizeof(v4)) < 0 ||
		listen(fd, 16) < 0)
		return err_set(err, ERR_SYS, errno, "listening at %s:%d", host, port);
	enum err_code rc = loop_fd_set(&n->loop, fd, POLLIN, on_client, n, err);
	if (rc == ERR_OK) {
		n->greeter.fd = fd;
		fd = -1;
	}
	return rc;
}

enum err_code greeter_open(struct node *n, struct err *err)
{
	if (n->greeter.fd >= 0)
		return ERR_OK;
	enum err_code rc = load(n, err);
	if (rc == ERR_OK)
		rc = listen_at(n, err);
	if (rc != ERR_OK)
		greeter_close(n);
	return rc;
}

void greeter_close(struct node *n)
{
	if (n->greeter.fd >= 0)
		loop_fd_remove(&n->loop, n->greeter.fd);
	fd_close(&n->greeter.fd);
	if (n->greeter.tls != NULL)
		gnutls_certificate_free_credentials(n->greeter.tls);
	n->greeter.tls = NULL;
}
