/* Host names that open the REST API to their addresses (api/names). Real look-ups; the test plays
 * the name server, on loopback. */
#include <arpa/inet.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <poll.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "api/names.h"
#include "common/core/clock.h"
#include "common/core/str.h"

#define BOUND_MS 5000

static struct {
	struct loop loop;
	struct names names;
	struct api_settings settings;
	int fd;
	uint8_t last; /* the name's address: 127.0.0.last */
	bool mute;
} t;

/* An address for each name, and no IPv6. */
static void on_question(struct loop *l, int fd, short revents, void *arg)
{
	(void)l, (void)revents, (void)arg;
	uint8_t q[512];
	struct sockaddr_in from;
	socklen_t len = sizeof(from);
	ssize_t got = recvfrom(fd, q, sizeof(q), 0, (struct sockaddr *)&from, &len);
	if (got < 17 || t.mute)
		return;
	size_t at = 12;
	while (q[at] != 0)
		at += q[at] + 1U;
	at += 5;
	assert_true(at <= (size_t)got);
	bool found = q[at - 3] == 1; /* type A */
	const uint8_t answer[] = { 0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 1, 0, 4, 127, 0, 0, t.last };
	q[2] = 0x85;
	q[3] = 0x80;
	memset(q + 6, 0, 6);
	q[7] = found;
	if (found) {
		memcpy(q + at, answer, sizeof(answer));
		at += sizeof(answer);
	}
	assert_int_equal(sendto(fd, q, at, 0, (struct sockaddr *)&from, len), at);
}

static int set_up(void **state)
{
	(void)state;
	struct err err = ERR_INIT;
	struct sockaddr_in a = { .sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
	socklen_t len = sizeof(a);
	char server[64];
	memset(&t, 0, sizeof(t));
	loop_init(&t.loop);
	t.fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	assert_int_equal(bind(t.fd, (struct sockaddr *)&a, len), 0);
	assert_int_equal(getsockname(t.fd, (struct sockaddr *)&a, &len), 0);
	assert_int_equal(loop_fd_set(&t.loop, t.fd, POLLIN, on_question, NULL, &err), ERR_OK);
	names_init(&t.names, &t.loop);
	assert_int_equal(dns_new(&t.names.dns, &t.loop, &err), ERR_OK);
	assert_true(str_format(server, sizeof(server), "127.0.0.1:%d", ntohs(a.sin_port)));
	assert_int_equal(dns_set_servers(t.names.dns, server, &err), ERR_OK);
	t.settings.names[0] = "n9.it.test";
	t.settings.name_count = 1;
	return 0;
}

static int tear_down(void **state)
{
	(void)state;
	names_done(&t.names);
	loop_fd_remove(&t.loop, t.fd);
	close(t.fd);
	loop_done(&t.loop);
	return 0;
}

static void turn(void)
{
	struct err err = ERR_INIT;
	assert_int_equal(loop_turn(&t.loop, 20, &err), ERR_OK);
}

static bool opens_to(uint8_t last)
{
	const uint8_t addr[4] = { 127, 0, 0, last };
	struct auth_nets nets = names_allowlist(&t.names, &t.settings);
	return nets.count == 1 && memcmp(nets.nets[0].addr + 12, addr, sizeof(addr)) == 0;
}

static void wait_until_it_opens_to(uint8_t last)
{
	int64_t until = clock_boot_ms() + BOUND_MS;
	while (!opens_to(last)) {
		assert_true(clock_boot_ms() < until);
		turn();
	}
}

static void a_minute_later(void)
{
	t.names.entries[NAMES_MAX - 1].asked_at_ms -= 60001;
}

/* Its old address is let in no longer than until the next look. */
static void test_a_name_moves(void **state)
{
	(void)state;
	t.last = 9;
	wait_until_it_opens_to(9);
	assert_string_equal(t.names.entries[NAMES_MAX - 1].host, "n9.it.test");
	t.last = 8;
	a_minute_later();
	wait_until_it_opens_to(8);
	t.last = 7;
	names_reload(&t.names, &t.settings);
	wait_until_it_opens_to(7);
}

/* Without a name server what was known goes on. */
static void test_no_name_server(void **state)
{
	(void)state;
	t.last = 9;
	wait_until_it_opens_to(9);
	t.mute = true;
	names_reload(&t.names, &t.settings);
	int64_t until = clock_boot_ms() + 2 * BOUND_MS;
	while (t.names.entries[NAMES_MAX - 1].asking) {
		assert_true(opens_to(9) && clock_boot_ms() < until);
		turn();
	}
	assert_true(opens_to(9));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_a_name_moves, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_no_name_server, set_up, tear_down),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
