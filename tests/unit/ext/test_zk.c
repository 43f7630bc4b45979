/* common/ext/zk over a library that says what the test wants: when a connection is really gone. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>
#include <cmocka.h>

#include "common/core/clock.h"
#include "common/ext/zk.h"

/* ---- the library ---- */

struct zk_library zk;

enum { CONNECTING = 1, CONNECTED = 3 };

static struct {
	int state, fds[2];
	unsigned closed;
	stat_completion_t asked; /* NULL: nothing is open */
	const void *arg;
} lib;

static zhandle_t *init2(const char *host, watcher_fn fn, int recv_timeout, const clientid_t *id,
	void *context, int flags, log_callback_fn log)
{
	(void)host, (void)fn, (void)recv_timeout, (void)id, (void)context, (void)flags, (void)log;
	lib.state = CONNECTING;
	return (zhandle_t *)&lib;
}

static int interest(zhandle_t *zh, int *fd, int *what, struct timeval *tv)
{
	(void)zh;
	*fd = lib.fds[0];
	*what = 2;
	*tv = (struct timeval){ .tv_sec = 3600 };
	return ZOK;
}

/* The first word of the server opens the session; the end of the connection ends all. */
static int process(zhandle_t *zh, int events)
{
	char word;
	(void)zh;
	(void)events;
	if (recv(lib.fds[0], &word, 1, MSG_DONTWAIT) == 1) {
		lib.state = CONNECTED;
		return ZOK;
	}
	lib.state = 0;
	return ZCONNECTIONLOSS;
}

static int close_handle(zhandle_t *zh)
{
	stat_completion_t fn = lib.asked;
	(void)zh;
	lib.asked = NULL;
	lib.closed++;
	if (fn != NULL)
		fn(ZCLOSING, NULL, lib.arg);
	return ZOK;
}

static int state_of(zhandle_t *zh)
{
	(void)zh;
	return lib.state;
}

static int exists(zhandle_t *zh, const char *path, watcher_fn watcher, void *ctx,
	stat_completion_t fn, const void *arg)
{
	(void)zh, (void)path, (void)watcher, (void)ctx;
	lib.asked = fn;
	lib.arg = arg;
	return ZOK;
}

static int set_delay(zhandle_t *zh, int ms)
{
	(void)zh;
	(void)ms;
	return ZOK;
}

static const char *error_text(int rc)
{
	(void)rc;
	return "error";
}

static void open_library(void)
{
	static const int connecting = CONNECTING, connected = CONNECTED, expired = -112,
			 refused = -113, writes = 1, reads = 2;
	zk.zookeeper_init2 = init2;
	zk.zookeeper_interest = interest;
	zk.zookeeper_process = process;
	zk.zookeeper_close = close_handle;
	zk.zoo_state = state_of;
	zk.zoo_set_servers_resolution_delay = set_delay;
	zk.zoo_awexists = exists;
	zk.zerror = error_text;
	zk.ZOO_CONNECTING_STATE = &connecting;
	zk.ZOO_CONNECTED_STATE = &connected;
	zk.ZOO_EXPIRED_SESSION_STATE = &expired;
	zk.ZOO_AUTH_FAILED_STATE = &refused;
	zk.ZOOKEEPER_WRITE = &writes;
	zk.ZOOKEEPER_READ = &reads;
	lib.closed = 0;
	assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, lib.fds), 0);
}

/* ---- the owner of a connection ---- */

static struct owner {
	struct zk_line *line;
	bool up, ended;
	int answer; /* 1: none yet */
} o;

static void on_up(void *arg)
{
	(void)arg;
	o.up = true;
}

static void on_ended(enum zk_end why, const char *text, void *arg)
{
	(void)arg;
	(void)text;
	assert_int_equal(why, ZK_END_LOST);
	o.ended = true;
	zk_line_close(o.line);
	assert_int_equal(lib.closed, 0); /* it still runs */
}

static void on_answer(const struct zk_reply *r, void *arg)
{
	(void)arg;
	o.answer = r->rc;
}

/* Whoever is told of the end closes the connection, and may be gone before the next turn: a tool
 * that ends, or turns to another cluster. By then every question has its answer. */
static void a_closed_one_is_gone_at_once(void **state)
{
	struct loop loop;
	struct err err = ERR_INIT;
	const struct zk_line_config cfg = { .address = "127.0.0.1",
		.port = 1,
		.connect_ms = 60000,
		.silent_ms = 5,
		.up = on_up,
		.ended = on_ended };
	for (int by_silence = 0; by_silence <= 1; by_silence++) {
		(void)state;
		open_library();
		o = (struct owner){ .answer = 1 };
		loop_init(&loop);
		assert_int_equal(zk_line_open(&o.line, &cfg, &loop, &err), ERR_OK);
		assert_int_equal(write(lib.fds[1], "x", 1), 1);
		while (!o.up)
			assert_int_equal(loop_turn(&loop, -1, &err), ERR_OK);
		zk_exists(o.line, "/", false, on_answer, NULL);
		if (!by_silence)
			assert_int_equal(shutdown(lib.fds[1], SHUT_RDWR), 0);
		while (!o.ended)
			assert_int_equal(loop_turn(&loop, -1, &err), ERR_OK);
		assert_int_equal(lib.closed, 1);
		assert_int_equal(o.answer, ZCLOSING);
		loop_done(&loop);
		close(lib.fds[0]);
		close(lib.fds[1]);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(a_closed_one_is_gone_at_once) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
