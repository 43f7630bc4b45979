/* What a helper owes its supervisor, against the other ends of its sockets: greeting, signs of
 * life, and whether it is the one that has to kill PostgreSQL. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/timerfd.h>
#include <unistd.h>
#include <cmocka.h>

#include "common/core/clock.h"
#include "common/core/ipc/shm_layout.h"
#include "common/core/ipc/supervised.h"
#include "common/core/ipc/supervisor_contract.h"

#define DIR "/nonexistent/test_supervised"

static struct rig {
	struct supervised v;
	struct loop loop;
	struct ipc_rx rx, far_rx;
	struct shm page;
	int sup, deadman; /* the far ends; -1 = closed */
	unsigned messages, losses;
	bool refuse;
} rig;

static bool on_welcome(void *arg, const struct msg_welcome *w)
{
	assert_ptr_equal(arg, &rig);
	assert_string_equal(w->data_dir, DIR);
	if (!rig.refuse)
		supervised_ready(&rig.v);
	return !rig.refuse;
}

static void on_message(void *arg, struct ipc_msg *m)
{
	(void)arg;
	(void)m;
	rig.messages++;
}

static void on_lost(void *arg)
{
	(void)arg;
	rig.losses++;
}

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

static void turns(void)
{
	struct err err = ERR_INIT;
	for (int i = 0; i < 4 && !rig.v.ended; i++)
		assert_int_equal(loop_turn(&rig.loop, 0, &err), ERR_OK);
}

/* The next message of the helper; MSG_NONE: there is none. */
static enum msg_type heard(void)
{
	struct err err = ERR_INIT;
	struct ipc_msg m;
	enum err_code rc = ipc_recv(rig.sup, rig.v.role, ROLE_SUPERVISOR, &rig.far_rx, &m, &err);
	return rc == ERR_OK ? m.type : MSG_NONE;
}

static int set_up(void **state)
{
	static const struct supervised_ops ops = {
		.welcome = on_welcome, .message = on_message, .lost = on_lost
	};
	struct err err = ERR_INIT;
	int pair[2];
	(void)state;
	rig = (struct rig){ .page = SHM_INIT, .deadman = -1 };
	loop_init(&rig.loop);
	if (ipc_pair(pair, &err) != ERR_OK ||
		shm_create(&rig.page, "test_supervised", 0, 0, &err) != ERR_OK)
		return -1;
	rig.sup = pair[0];
	rig.v = (struct supervised){ .ops = &ops,
		.arg = &rig,
		.loop = &rig.loop,
		.rx = &rig.rx,
		.page = &rig.page,
		.role = ROLE_FILES,
		.fd = pair[1] };
	return supervised_open(&rig.v, &err) == ERR_OK && heard() == MSG_HELLO ? 0 : -1;
}

static int tear_down(void **state)
{
	(void)state;
	hang_up(&rig.sup);
	hang_up(&rig.deadman);
	hang_up(&rig.v.deadman_fd);
	hang_up(&rig.v.timer_fd);
	hang_up(&rig.v.fd);
	loop_done(&rig.loop);
	shm_done(&rig.page);
	return 0;
}

static void welcome(void)
{
	struct msg_welcome w = { .data_dir = DIR, .runtime_dir = DIR };
	say(rig.sup, MSG_WELCOME, &w, -1);
	turns();
}

static void give_deadman(void)
{
	struct err err = ERR_INIT;
	struct msg_peer peer = { .role = ROLE_DEADMAN };
	int pair[2];
	assert_int_equal(ipc_pair(pair, &err), ERR_OK);
	say(rig.sup, MSG_PEER, &peer, pair[1]);
	close(pair[1]);
	hang_up(&rig.deadman);
	rig.deadman = pair[0];
	turns();
}

static void test_greeting(void **state)
{
	struct msg_ping ping = { .sent_at_ms = 1 };
	(void)state;
	say(rig.sup, MSG_PING, &ping, -1);
	turns();
	assert_int_equal(heard(), MSG_NONE); /* nobody to answer for yet */
	welcome();
	assert_int_equal(heard(), MSG_READY);
	assert_int_equal(heard(), MSG_PING);
	assert_int_equal(heard(), MSG_NONE);
	/* Asked, and when the ttl is known: at once, and then as often as that ttl wants it. */
	say(rig.sup, MSG_PING, &ping, -1);
	turns();
	assert_int_equal(heard(), MSG_PING);
	shm_scalar_set(&rig.page, SUP_LEASE_TTL_MS, 3000);
	supervised_ping(&rig.v);
	assert_int_equal(heard(), MSG_PING);
	assert_in_range(rig.v.beat.at_ms, clock_boot_ms() - 300, clock_boot_ms() + 310);
	say(rig.sup, MSG_PAGE, &(struct msg_page){ .role = ROLE_WORKER }, -1);
	turns();
	assert_int_equal(rig.messages, 1);
	assert_false(rig.v.ended);
}

static int64_t seconds_left(int timer_fd)
{
	struct itimerspec left;
	assert_int_equal(timerfd_gettime(timer_fd, &left), 0);
	return left.it_value.tv_sec;
}

static void test_timer_instead_of_pings(void **state)
{
	(void)state;
	int timer_fd = clock_timerfd_new();
	shm_scalar_set(&rig.page, SUP_LEASE_TTL_MS, 1000000);
	welcome();
	say(rig.sup, MSG_PING, &(struct msg_ping){ .sent_at_ms = 1 }, timer_fd);
	turns();
	assert_in_range(seconds_left(timer_fd), 50, 100); /* at work: one beat */
	while (heard() != MSG_NONE)
		;
	rig.v.beat.fn(&rig.loop, rig.v.beat.arg);
	assert_int_equal(heard(), MSG_NONE);
	rig.loop.works_at(rig.v.beat.at_ms, rig.loop.works_arg);
	assert_in_range(seconds_left(timer_fd), 1050, 1100); /* asleep: a ttl more */
	int64_t now_ms = clock_boot_ms();
	rig.loop.works_at(now_ms, rig.loop.works_arg);
	assert_int_equal(rig.v.timer_at_ms, now_ms + 100000); /* awake: at once */
	rig.loop.works_at(now_ms + 19000, rig.loop.works_arg);
	assert_int_equal(rig.v.timer_at_ms, now_ms + 100000); /* it waits for an answer */
	rig.loop.works_at(now_ms + 21000, rig.loop.works_arg);
	assert_int_equal(rig.v.timer_at_ms, now_ms + 121000);
	/* One that does not listen to its supervisor any more is to be missed. */
	give_deadman();
	hang_up(&rig.sup);
	turns();
	assert_int_equal(clock_timerfd_arm(timer_fd, 0), 0);
	turns();
	assert_false(rig.v.ended);
	assert_int_equal(seconds_left(timer_fd), 0);
	close(timer_fd);
}

static void test_broken_greetings(void **state)
{
	static const struct msg_welcome bad[] = {
		{ .data_dir = "relative", .runtime_dir = DIR }, { .data_dir = DIR },
		{ .data_dir = DIR, .runtime_dir = DIR }, /* refused by the helper */
	};
	for (unsigned i = 0; i < ARRAY_LEN(bad); i++) {
		rig.refuse = i == 2;
		say(rig.sup, MSG_WELCOME, &bad[i], -1);
		turns();
		assert_true(rig.v.ended && !rig.v.welcomed && !rig.v.fence);
		assert_int_equal(heard(), MSG_NONE);
		tear_down(state);
		assert_int_equal(set_up(state), 0);
	}
	say(rig.sup, MSG_PAGE, &(struct msg_page){ .role = ROLE_WORKER }, -1);
	turns();
	assert_true(rig.v.ended);
	assert_int_equal(rig.messages, 0);
}

static void test_order_to_end(void **state)
{
	(void)state;
	welcome();
	/* Both are gone, with the order still to be read, and what we said unread. */
	say(rig.sup, MSG_ORDER, &(struct msg_order){ .kind = ORDER_SHUTDOWN }, -1);
	hang_up(&rig.sup);
	turns();
	assert_true(rig.v.ended);
	assert_false(rig.v.fence);
}

enum step {
	SUP_DIES = 's',
	DEADMAN_DIES = 'd',
	FAREWELL = 'f',
	NEW_DEADMAN = 'n',
	PAUSE = 'p',
	KEPT = 'k'
};

static void test_who_has_to_fence(void **state)
{
	static const struct {
		const char *steps;
		bool ended, fence;
	} rows[] = {
		{ "s", true, true },	/* there never was a dead-man */
		{ "ns", false, false }, /* it enforces, and is watched */
		{ "nsd", true, true }, { "nds", true, true }, { "nd", false, false },
		{ "nfds", true, false }, { "nsfd", true, false }, { "nfns", false, false },
		{ "nfnsd", true, true }, /* the farewell was another one's */
		{ "pnsd", true, false },
		{ "pknsd", true, true }, /* the lease is kept up in pause */
	};
	struct msg_ping ping = { .sent_at_ms = 1 };
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		welcome();
		for (const char *c = rows[i].steps; *c != '\0'; c++) {
			switch ((enum step) * c) {
			case SUP_DIES: hang_up(&rig.sup); break;
			case DEADMAN_DIES: hang_up(&rig.deadman); break;
			case FAREWELL: say(rig.deadman, MSG_PING, &ping, -1); break;
			case NEW_DEADMAN: give_deadman(); break;
			case PAUSE: shm_scalar_set(&rig.page, SUP_POLICY, POLICY_PAUSED); break;
			case KEPT: shm_scalar_set(&rig.page, SUP_PAUSE_ENFORCE, 1); break;
			}
			turns();
		}
		if (rig.v.ended != rows[i].ended || rig.v.fence != rows[i].fence)
			fail_msg("%s: ended=%d fence=%d", rows[i].steps, rig.v.ended, rig.v.fence);
		assert_int_equal(rig.losses, strchr(rows[i].steps, SUP_DIES) != NULL);
		tear_down(state);
		assert_int_equal(set_up(state), 0);
	}
}

/* The parent-death signal looks like an order; it is one only while the supervisor lives. */
static void test_signal(void **state)
{
	(void)state;
	welcome();
	give_deadman();
	hang_up(&rig.sup);
	supervised_signal(&rig.v);
	assert_false(rig.v.ended);
	tear_down(state);
	assert_int_equal(set_up(state), 0);
	supervised_signal(&rig.v);
	assert_true(rig.v.ended && !rig.v.fence);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_greeting, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_timer_instead_of_pings, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_broken_greetings, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_order_to_end, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_who_has_to_fence, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_signal, set_up, tear_down),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
