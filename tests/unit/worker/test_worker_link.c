/* The worker between its supervisor and its dead-man: what it says and does when they end, to the
 * word and in this order, in a process of its own. */
#include <fcntl.h>
#include <poll.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>
#include <cmocka.h>

#include "common/core/last_fence.h"
#include "common/core/log.h"
#include "worker/base/base.h"

#define DIR	"/nonexistent/test_worker_link"
#define WAIT_MS 10000

/* ---- the worker ---- */

static struct worker_base worker;
static int told_fd;
static bool lost;

static void tell(const char *text)
{
	char line[200];
	int n = snprintf(line, sizeof(line), "%s\n", text);
	if (write(told_fd, line, (size_t)n) != n)
		_exit(125);
}

static void on_log(const struct log_record *r)
{
	tell(r->text);
}

void last_fence_prepare(
	const char *data_dir, const char *runtime_dir, int sup_fd, int64_t started_ms)
{
	(void)started_ms;
	bool good = strcmp(data_dir, DIR) == 0 && strcmp(runtime_dir, DIR) == 0 && sup_fd == 3;
	tell(good ? "prepared" : "prepared for something else");
}

void last_fence_on_duty(void)
{
	tell("on duty");
}

bool last_fence_due(void)
{
	tell("due");
	return true;
}

void last_fence_run(last_fence_root_fn root)
{
	tell(root == NULL ? "fence" : "fence by a root");
}

static void on_message(struct ipc_msg *m, void *arg)
{
	enum ipc_role role = (enum ipc_role)((const struct msg_peer *)m->payload)->role;
	if (m->type != MSG_PEER || role != ROLE_API || m->fd_count != 1)
		_exit(124);
	link_take_api(arg, m->fds[0]);
	m->fd_count = 0;
}

static void on_lost(void *arg)
{
	(void)arg;
	lost = true;
	tell("lost");
}

/* No turn of the loop may come to its end without a supervisor. */
static void after_turn(struct loop *l, void *arg)
{
	(void)l;
	(void)arg;
	if (lost)
		tell("the turn went on");
}

static _Noreturn void work(bool paused, bool leaving)
{
	static const struct link_events up = { .message = on_message, .lost = on_lost };
	struct err err = ERR_INIT;
	log_set_sink(on_log);
	loop_init(&worker.loop);
	worker.loop.after_turn = after_turn;
	worker.set.ttl_ms = INT64_C(1) << 40; /* one PING, and none that nobody reads */
	if (link_hello(&worker, &up, &worker, &err) != ERR_OK) {
		tell(err.text);
		_exit(2);
	}
	link_set_paused(&worker, paused);
	if (leaving)
		link_leaving(&worker);
	if (link_start(&worker, &err) != ERR_OK || loop_run(&worker.loop, &err) != ERR_OK)
		tell(err.text);
	_exit(3);
}

/* ---- the others ---- */

static struct rig {
	pid_t pid;
	int sup, deadman, api, told; /* -1 = closed */
	char text[1000];	     /* all that was told */
	size_t len;
} rig;

static void hang_up(int *fd)
{
	if (*fd >= 0)
		close(*fd);
	*fd = -1;
}

static void say(int fd, enum msg_type type, const void *payload, int give)
{
	struct err err = ERR_INIT;
	assert_int_equal(ipc_send(fd, type, 0, payload, NULL, 0, &give, give >= 0, &err), ERR_OK);
}

/* Until this line has come once more; NULL: to the end. */
static void hear(const char *line)
{
	size_t from = rig.len;
	while (line == NULL || strstr(rig.text + from, line) == NULL) {
		struct pollfd p = { .fd = rig.told, .events = POLLIN };
		if (poll(&p, 1, WAIT_MS) <= 0)
			fail_msg("waits for %s after: %s", line != NULL ? line : "its end",
				rig.text);
		ssize_t n = read(rig.told, rig.text + rig.len, sizeof(rig.text) - 1 - rig.len);
		if (n <= 0 && line == NULL)
			return;
		if (n <= 0)
			fail_msg("ended before %s: %s", line, rig.text);
		rig.len += (size_t)n;
	}
}

enum step {
	SUP_ENDS = 's',
	DEADMAN_ENDS = 'd',
	FAREWELL = 'f',
	NEW_DEADMAN = 'n',
	JUNK = 'j',   /* of the dead-man */
	PAUSED = 'p', /* from the beginning, as the next */
	LEAVING = 'l',
};

static void start(const struct msg_welcome *w, const char *steps)
{
	struct err err = ERR_INIT;
	int sup[2], told[2];
	rig = (struct rig){ .deadman = -1, .api = -1 };
	assert_int_equal(ipc_pair(sup, &err), ERR_OK);
	assert_int_equal(pipe2(told, O_CLOEXEC), 0);
	say(sup[0], MSG_WELCOME, w, -1);
	rig.pid = fork();
	assert_true(rig.pid >= 0);
	if (rig.pid == 0) {
		told_fd = fcntl(told[1], F_DUPFD, 20);
		int fd = fcntl(sup[1], F_DUPFD, 20);
		if (told_fd < 0 || fd < 0 || close_range(3, 19, 0) < 0 || dup2(fd, 3) < 0)
			_exit(126);
		close(fd);
		if (fcntl(3, F_SETFL, O_NONBLOCK) < 0)
			_exit(126);
		work(strchr(steps, PAUSED) != NULL, strchr(steps, LEAVING) != NULL);
	}
	close(sup[1]);
	close(told[1]);
	rig.sup = sup[0];
	rig.told = told[0];
}

static int give(enum ipc_role role)
{
	struct err err = ERR_INIT;
	struct msg_peer peer = { .role = role };
	int pair[2];
	assert_int_equal(ipc_pair(pair, &err), ERR_OK);
	say(rig.sup, MSG_PEER, &peer, pair[1]);
	close(pair[1]);
	return pair[0];
}

/* Reads what the worker said: a socket that is closed with something unread is reset. */
static void read_all(void)
{
	static struct ipc_rx rx;
	struct err err = ERR_INIT;
	struct ipc_msg m = { .type = MSG_NONE };
	for (bool ready = false; !ready || m.type != MSG_PING;) {
		struct pollfd p = { .fd = rig.sup, .events = POLLIN };
		assert_int_equal(poll(&p, 1, WAIT_MS), 1);
		assert_int_equal(
			ipc_recv(rig.sup, ROLE_WORKER, ROLE_SUPERVISOR, &rx, &m, &err), ERR_OK);
		ready |= m.type == MSG_READY;
	}
}

static void take_step(enum step s)
{
	struct msg_ping ping = { .sent_at_ms = 1 };
	switch (s) {
	case SUP_ENDS:
		hang_up(&rig.sup);
		hear("lost\n");
		break;
	case DEADMAN_ENDS: hang_up(&rig.deadman); break;
	case PAUSED:
	case LEAVING: break;
	case FAREWELL: say(rig.deadman, MSG_PING, &ping, -1); break;
	case JUNK: assert_int_equal(write(rig.deadman, "x", 1), 1); break;
	case NEW_DEADMAN: {
		int old = rig.deadman;
		rig.deadman = give(ROLE_DEADMAN);
		hear("on duty\n");
		hang_up(&old);
		break;
	}
	}
}

static int end(void)
{
	int status;
	hear(NULL);
	assert_int_equal(waitpid(rig.pid, &status, 0), rig.pid);
	hang_up(&rig.sup);
	hang_up(&rig.deadman);
	hang_up(&rig.api);
	hang_up(&rig.told);
	return WIFEXITED(status) ? WEXITSTATUS(status) : -1;
}

#define GONE "connection to the supervisor was closed: closed by the peer\nlost\n"

static void test_ends(void **state)
{
	static const struct {
		const char *steps, *told;
	} rows[] = {
		{ "s", GONE "due\nfence\n" }, /* there never was a dead-man */
		{ "nsd", "on duty\n" GONE "due\nfence\n" },
		{ "nds", "on duty\n" GONE "due\nfence\n" },
		{ "nfds", "on duty\n" GONE },
		{ "nsfd", "on duty\n" GONE },
		{ "nfnsd", "on duty\non duty\n" GONE "due\nfence\n" },
		{ "njds", "on duty\n" GONE "due\nfence\n" },
		{ "nsjd", "on duty\n" GONE "due\nfence\n" },
		{ "pnsd", "on duty\n" GONE },
		{ "lnsd", "on duty\n" GONE },
	};
	static const struct msg_welcome w = { .data_dir = DIR, .runtime_dir = DIR };
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		start(&w, rows[i].steps);
		read_all();
		for (const char *c = rows[i].steps; *c != '\0'; c++)
			take_step((enum step) * c);
		int code = end();
		if (code != 1 || strncmp(rig.text, "prepared\n", 9) != 0 ||
			strcmp(rig.text + 9, rows[i].told) != 0)
			fail_msg("row %u: exit code %d, told: %s", i, code, rig.text);
	}
}

/* While it watches the dead-man nobody may take it for a worker. */
static void test_lets_go_of_api(void **state)
{
	static const struct msg_welcome w = { .data_dir = DIR, .runtime_dir = DIR };
	(void)state;
	start(&w, "");
	rig.api = give(ROLE_API);
	take_step(NEW_DEADMAN);
	take_step(SUP_ENDS); /* with READY unread */
	assert_non_null(
		strstr(rig.text, "connection to the supervisor was closed: connection reset\n"));
	struct pollfd p = { .fd = rig.api };
	assert_int_equal(poll(&p, 1, WAIT_MS), 1);
	assert_int_equal(waitpid(rig.pid, NULL, WNOHANG), 0);
	take_step(DEADMAN_ENDS);
	assert_int_equal(end(), 1);
	assert_non_null(strstr(rig.text, "due\nfence\n"));
}

static void test_bad_welcome(void **state)
{
	static const struct msg_welcome rows[] = { { .data_dir = "relative", .runtime_dir = DIR },
		{ .data_dir = DIR, .runtime_dir = "relative" }, { .data_dir = DIR } };
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		start(&rows[i], "");
		assert_int_equal(end(), 2);
		assert_string_equal(rig.text, "malformed WELCOME message\n");
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_ends),
		cmocka_unit_test(test_lets_go_of_api), cmocka_unit_test(test_bad_welcome) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
