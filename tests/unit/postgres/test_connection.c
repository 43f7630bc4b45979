/* The libpq connection: whatever way it ends, the loop must not keep its socket. A server that
 * speaks just enough of the protocol runs in a child. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <arpa/inet.h>
#include <cmocka.h>
#include <signal.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/ext/dns.h"
#include "worker/postgres/client/connection.h"

/* AuthenticationOk, ReadyForQuery; then CommandComplete, ReadyForQuery. */
static const char hello[] = { 'R', 0, 0, 0, 8, 0, 0, 0, 0, 'Z', 0, 0, 0, 5, 'I' };
static const char done[] = { 'C', 0, 0, 0, 9, 'S', 'E', 'T', 'X', 0, 'Z', 0, 0, 0, 5, 'I' };

enum server { ENDS_AT_LOGIN, ENDS_AT_QUERY, ENDS_AFTER_ANSWER };

/* What the server says to the logins that come first; the one after them is let in. */
struct refusal {
	const char *sqlstate, *text;
	bool walsender; /* expected: one that asks for a walsender's place */
};

static void refuse(int fd, const struct refusal *r)
{
	char m[200] = "E";
	int n = snprintf(m + 5, sizeof(m) - 5, "SFATAL%cVFATAL%cC%s%cM%s%c", 0, 0, r->sqlstate, 0,
		r->text, 0);
	uint32_t len = htonl((uint32_t)n + 5);
	memcpy(m + 1, &len, sizeof(len));
	if (write(fd, m, (size_t)n + 6) != n + 6)
		_exit(5);
	close(fd);
}

static bool wants_walsender(const char *packet, ssize_t len)
{
	static const char words[] = "replication\0database";
	return memmem(packet, (size_t)len, words, sizeof(words)) != NULL;
}

static void serve(int lfd, enum server how, const struct refusal *r, unsigned count)
{
	char buf[4096];
	for (unsigned i = 0; i < count; i++) {
		int refused = accept(lfd, NULL, NULL);
		ssize_t n = refused >= 0 ? read(refused, buf, sizeof(buf)) : 0;
		if (n <= 0 || wants_walsender(buf, n) != r[i].walsender)
			_exit(4);
		refuse(refused, &r[i]);
	}
	if (how == ENDS_AT_LOGIN)
		_exit(0);
	int fd = accept(lfd, NULL, NULL);
	if (fd < 0 || read(fd, buf, sizeof(buf)) <= 0)
		_exit(1);
	if (write(fd, hello, sizeof(hello)) != (ssize_t)sizeof(hello) ||
		read(fd, buf, sizeof(buf)) <= 0)
		_exit(2);
	if (how == ENDS_AFTER_ANSWER && write(fd, done, sizeof(done)) != (ssize_t)sizeof(done))
		_exit(3);
	_exit(0);
}

static struct {
	const char *host; /* instead of hostaddr */
	struct loop loop;
	struct pgc conn;
	enum pgc_failure got;
	char text[300], sqlstate[6];
	bool answered;
} t;

static unsigned watched(void)
{
	unsigned n = 0;
	for (unsigned i = 0; i < t.loop.fd_count; i++)
		n += t.loop.fds[i].fd >= 0;
	return n;
}

static void on_answer(struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	(void)res;
	(void)arg;
	t.got = f;
	snprintf(t.text, sizeof(t.text), "%s", text);
	memcpy(t.sqlstate, c->sqlstate, sizeof(t.sqlstate));
	t.answered = true;
}

static void after_turn(struct loop *l, void *arg)
{
	(void)arg;
	if (t.answered && t.conn.state == PGC_CLOSED)
		l->stop = true;
}

static void too_late(struct loop *l, void *arg)
{
	(void)arg;
	l->stop = true;
}

static void run(
	enum server how, const struct refusal *refusals, unsigned count, enum pgc_failure expected)
{
	struct sockaddr_in a = { .sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
	socklen_t len = sizeof(a);
	int lfd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
	assert_true(lfd >= 0);
	assert_int_equal(bind(lfd, (struct sockaddr *)&a, sizeof(a)), 0);
	assert_int_equal(listen(lfd, 1), 0);
	assert_int_equal(getsockname(lfd, (struct sockaddr *)&a, &len), 0);
	pid_t pid = fork();
	if (pid == 0)
		serve(lfd, how, refusals, count);
	assert_true(pid > 0);
	close(lfd);

	struct err err = ERR_INIT;
	char port[16];
	snprintf(port, sizeof(port), "%d", ntohs(a.sin_port));
	const char *host = t.host;
	memset(&t, 0, sizeof(t));
	loop_init(&t.loop);
	struct dns *names;
	assert_int_equal(dns_new(&names, &t.loop, &err), ERR_OK);
	/* Not the machine's: a question under way is a watched socket, too. */
	assert_int_equal(dns_set_servers(names, "127.0.0.1:1", &err), ERR_OK);
	/* Nobody listens at the first address. */
	dns_known_read(names, "db.example 127.0.0.9 127.0.0.1\n");
	t.loop.after_turn = after_turn;
	pgc_init(&t.conn, &t.loop, "test");
	t.conn.names = names;
	struct pgc_params p = { .count = 0 };
	assert_true(pgc_params_set(
		&p, host != NULL ? "host" : "hostaddr", host != NULL ? host : "127.0.0.1"));
	assert_true(pgc_params_set(&p, "port", port));
	assert_true(pgc_params_set(&p, "user", "u"));
	assert_true(pgc_params_set(&p, "sslmode", "disable"));
	assert_true(pgc_params_set(&p, "gssencmode", "disable"));
	assert_true(pgc_configure(&t.conn, &p));
	int64_t now_ms = clock_boot_ms();
	struct loop_timer late = { 0 };
	loop_timer_set(&t.loop, &late, now_ms + 10000, too_late, NULL);
	assert_int_equal(
		pgc_exec(&t.conn, "SET x TO y", NULL, 0, now_ms + 8000, on_answer, NULL, &err),
		ERR_OK);
	assert_int_equal(loop_run(&t.loop, &err), ERR_OK);
	assert_true(t.answered);
	assert_int_equal(t.got, expected);
	assert_int_equal(t.conn.state, PGC_CLOSED);
	assert_int_equal(watched(), 0);
	loop_timer_stop(&t.loop, &late);
	pgc_params_done(&p);
	pgc_done(&t.conn);
	dns_free(names);
	loop_done(&t.loop);
	int status;
	assert_int_equal(waitpid(pid, &status, 0), pid);
	assert_int_equal(status, 0);
}

static void test_broken_by_query(void **state)
{
	(void)state;
	run(ENDS_AT_QUERY, NULL, 0, PGC_CONNECT);
}

static void test_broken_while_idle(void **state)
{
	(void)state;
	run(ENDS_AFTER_ANSWER, NULL, 0, PGC_OK);
}

/* Only 57P03 says that a server does not take connections yet. */
static void test_refused(void **state)
{
	(void)state;
	static const struct {
		struct refusal r;
		enum pgc_failure expected;
	} rows[] = {
		{ { "57P03", "the database system is starting up", false }, PGC_REJECTING },
		{ { "28P01", "password authentication failed for user \"u\"", false },
			PGC_REFUSED },
		{ { "28000", "no pg_hba.conf entry for host", false }, PGC_REFUSED },
		{ { "3D000", "database \"x\" does not exist", false }, PGC_REFUSED },
	};
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		run(ENDS_AT_LOGIN, &rows[i].r, 1, rows[i].expected);
		assert_string_equal(t.sqlstate, rows[i].r.sqlstate);
		/* As libpq has it, but without the number. */
		assert_non_null(strstr(t.text, ": FATAL:  "));
		assert_string_equal(strstr(t.text, ": FATAL:  ") + 10, rows[i].r.text);
	}
}

/* Clients have used up all connections: those of walsenders are others. */
static void test_no_free_connection(void **state)
{
	(void)state;
	static const struct refusal both[] = { { "53300", "too many clients", false },
		{ "53300", "exceeds max_wal_senders", true } };
	run(ENDS_AFTER_ANSWER, both, 1, PGC_OK);
	run(ENDS_AT_LOGIN, both, 2, PGC_REFUSED);
	assert_string_equal(t.sqlstate, "53300");
	assert_non_null(strstr(t.text, "too many clients"));
}

/* libpq must not resolve names, and each address of one is tried. */
static void test_host_name(void **state)
{
	(void)state;
	static const char *const hosts[] = { "db.example", "localhost" };
	for (unsigned i = 0; i < ARRAY_LEN(hosts); i++) {
		t.host = hosts[i];
		run(ENDS_AFTER_ANSWER, NULL, 0, PGC_OK);
	}
	t.host = NULL;
}

int main(void)
{
	signal(SIGPIPE, SIG_IGN);
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_broken_by_query),
		cmocka_unit_test(test_broken_while_idle),
		cmocka_unit_test(test_host_name),
		cmocka_unit_test(test_refused),
		cmocka_unit_test(test_no_free_connection),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
