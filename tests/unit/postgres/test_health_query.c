/* The status query of health checks: what its row means, and a statement that a connection does not
 * know is prepared. The server is played by the test, which speaks the protocol as far as needed.
 */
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

#include "common/core/buf.h"
#include "common/core/clock.h"
#include "common/core/str.h"
#include "worker/postgres/client/health_query.h"

#define COLUMNS 12

static void number(struct buf *b, int bytes, uint32_t v)
{
	while (bytes-- > 0) {
		char c = (char)(v >> (8 * bytes));
		buf_add(b, &c, 1);
	}
}

/* A message: its type, its length, its body. */
static void message(struct buf *out, char type, const struct buf *body)
{
	buf_add(out, &type, 1);
	number(out, 4, (uint32_t)body->len + 4);
	buf_add(out, body->data, body->len);
}

static void add_row(struct buf *out, const char *const values[COLUMNS])
{
	AUTO(buf) head = BUF_INIT(4096);
	AUTO(buf) row = BUF_INIT(4096);
	number(&head, 2, COLUMNS);
	number(&row, 2, COLUMNS);
	for (unsigned i = 0; i < COLUMNS; i++) {
		buf_add(&head, "c", 2);
		number(&head, 4, 0); /* no table */
		number(&head, 2, 0);
		number(&head, 4, 25); /* text */
		number(&head, 2, 0xffff);
		number(&head, 4, 0xffffffff);
		number(&head, 2, 0);
		number(&row, 4, values[i] != NULL ? (uint32_t)strlen(values[i]) : 0xffffffff);
		buf_adds(&row, values[i] != NULL ? values[i] : "");
	}
	message(out, 'T', &head);
	message(out, 'D', &row);
}

static void add_end(struct buf *out, const char *tag, size_t len)
{
	AUTO(buf) body = BUF_INIT(64);
	AUTO(buf) idle = BUF_INIT(8);
	if (tag != NULL) {
		buf_add(&body, tag, len);
		message(out, 'C', &body);
	}
	buf_adds(&idle, "I");
	message(out, 'Z', &idle);
}

#define STANDBY(senders)                                                                           \
	{                                                                                          \
		"t", "0/3000060", "0/3000000", "f", "1700000000000000", NULL, "streaming", "3",    \
			"0/3000148", "0/3000148", NULL, senders                                    \
	}
static const char *const standby[COLUMNS] = STANDBY(NULL), *const some[COLUMNS] = STANDBY(""),
			 *const listed[COLUMNS] = STANDBY("[{}]");

/* What each message of the client must hold, and its answer. The second question finds its
 * statement gone, as after a connection that was opened anew behind the caller's back; it must come
 * again with PREPARE. The third learns that there are WAL senders and asks for their list, which
 * the fourth asks for at once. */
static const struct {
	const char *text;
	const char *const *row; /* NULL: the statement is not known */
} talk[] = { { "PREPARE", standby }, { "pgregent_status", NULL }, { "PREPARE", standby },
	{ "pgregent_status", some }, { "pgregent_status_list", listed },
	{ "pgregent_status_list", listed } };

static void serve(int lfd)
{
	static const char hello[] = { 'R', 0, 0, 0, 8, 0, 0, 0, 0, 'Z', 0, 0, 0, 5, 'I' };
	char in[8192];
	int fd = accept(lfd, NULL, NULL);
	if (fd < 0 || read(fd, in, sizeof(in)) <= 0 ||
		write(fd, hello, sizeof(hello)) != (ssize_t)sizeof(hello))
		_exit(1);
	for (unsigned i = 0; i < ARRAY_LEN(talk); i++) {
		AUTO(buf) out = BUF_INIT(8192);
		AUTO(buf) empty = BUF_INIT(8);
		ssize_t n = read(fd, in, sizeof(in));
		/* With its zero: one name is the beginning of the other. */
		bool prepares = strcmp(talk[i].text, "PREPARE") == 0;
		if (n < 6 || memmem(in, (size_t)n, talk[i].text,
				     strlen(talk[i].text) + !prepares) == NULL)
			_exit(3);
		if (talk[i].row != NULL) {
			if (!prepares)
				message(&out, '2', &empty);
			add_row(&out, talk[i].row);
			add_end(&out, "SELECT 1", sizeof("SELECT 1"));
		} else {
			AUTO(buf) body = BUF_INIT(64);
			buf_add(&body, "SERROR\0C26000\0Mgone\0", 21);
			message(&out, 'E', &body);
			add_end(&out, NULL, 0);
		}
		if (write(fd, out.data, out.len) != (ssize_t)out.len)
			_exit(4);
	}
	_exit(0);
}

static struct {
	struct loop loop;
	struct status_query query;
	unsigned answers;
	enum pgc_failure failure;
	struct pg_status got;
	char senders[16];
} t;

static void on_status(
	struct status_query *q, enum pgc_failure f, const struct pg_status *s, void *arg)
{
	(void)q;
	(void)arg;
	t.answers++;
	t.failure = f;
	if (s != NULL)
		t.got = *s;
	snprintf(t.senders, sizeof(t.senders), "%s",
		s != NULL && s->replication_json != NULL ? s->replication_json : "none");
}

static void ask(void)
{
	struct err err = ERR_INIT;
	unsigned had = t.answers;
	int64_t until_ms = clock_boot_ms() + 5000;
	assert_true(status_ask(&t.query, 15, until_ms));
	assert_false(status_ask(&t.query, 15, until_ms)); /* one at a time */
	assert_int_equal(t.answers, had);
	while (t.answers == had && clock_boot_ms() < until_ms)
		assert_int_equal(loop_turn(&t.loop, 100, &err), ERR_OK);
	assert_int_equal(t.answers, had + 1);
	assert_int_equal(t.failure, PGC_OK);
}

static void test_question(void **state)
{
	struct sockaddr_in a = { .sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
	socklen_t len = sizeof(a);
	char port[8];
	struct pgc_params p = { .count = 0 };
	int status = 0, lfd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
	(void)state;
	assert_int_equal(bind(lfd, (struct sockaddr *)&a, sizeof(a)), 0);
	assert_int_equal(listen(lfd, 4), 0);
	assert_int_equal(getsockname(lfd, (struct sockaddr *)&a, &len), 0);
	snprintf(port, sizeof(port), "%d", ntohs(a.sin_port));
	pid_t pid = fork();
	if (pid == 0)
		serve(lfd);
	close(lfd);
	loop_init(&t.loop);
	status_init(&t.query, &t.loop, on_status, NULL);
	assert_true(
		pgc_params_set(&p, "hostaddr", "127.0.0.1") && pgc_params_set(&p, "port", port) &&
		pgc_params_set(&p, "user", "x") && pgc_params_set(&p, "sslmode", "disable") &&
		pgc_params_set(&p, "gssencmode", "disable") && pgc_configure(&t.query.conn, &p));
	pgc_params_done(&p);
	ask();
	assert_true(t.got.in_recovery && t.got.receiver_streaming && !t.got.replay_paused);
	assert_int_equal(t.got.replay_lsn, 0x3000060);
	assert_int_equal(t.got.receive_lsn, 0x3000000);
	assert_int_equal(t.got.written_lsn, 0x3000148);
	assert_int_equal(t.got.latest_end_lsn, 0x3000148);
	assert_int_equal(t.got.timeline, 3);
	assert_int_equal(t.got.start_time_us, 1700000000000000);
	assert_int_equal(t.got.flush_lsn, 0);
	ask();
	assert_string_equal(t.senders, "none");
	for (int i = 0; i < 2; i++) {
		ask();
		assert_string_equal(t.senders, "[{}]");
	}
	pgc_done(&t.query.conn);
	loop_done(&t.loop);
	assert_int_equal(waitpid(pid, &status, 0), pid);
	assert_int_equal(status, 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_question) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
