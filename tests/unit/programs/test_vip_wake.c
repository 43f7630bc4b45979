/* The segments with which pgregent-vip wakes a client, and to whom it may send them. */
#include <arpa/inet.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "worker/programs/vip/wake.h"

static void parse(
	const char *vip, const char *client, struct address *out_a, struct vip_client *out_c)
{
	bool six = strchr(vip, ':') != NULL;
	*out_a = (struct address){ .family = six ? AF_INET6 : AF_INET, .bytes = six ? 16 : 4 };
	assert_int_equal(inet_pton(out_a->family, vip, out_a->ip), 1);
	assert_int_equal(inet_pton(out_a->family, client, out_c->ip), 1);
}

/* The checksums were computed with another program. */
static void test_segments(void **state)
{
	static const struct {
		const char *vip, *client;
		uint16_t server_port, port;
		uint8_t flags, bytes[WAKE_SEGMENT_BYTES];
	} rows[] = {
		{ "10.78.0.100", "10.78.0.254", 6432, 40000, WAKE_ACK,
			{ 0x19, 0x20, 0x9c, 0x40, [12] = 0x50, 0x10, 4, 0, 0xe0, 0x76 } },
		{ "192.0.2.10", "223.255.255.254", 65535, 65535, WAKE_SYN_ACK,
			{ 0xff, 0xff, 0xff, 0xff, [12] = 0x50, 0x12, 4, 0, 0x09, 0xca } },
		{ "fd00:78::100", "2001:db8:ffff:ffff:ffff:ffff:ffff:fffe", 5432, 51234, WAKE_ACK,
			{ 0x15, 0x38, 0xc8, 0x22, [12] = 0x50, 0x10, 4, 0, 0xa2, 0x49 } },
	};
	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		struct address a;
		struct vip_client c = { .port = rows[i].port, .server_port = rows[i].server_port };
		uint8_t segment[WAKE_SEGMENT_BYTES];
		parse(rows[i].vip, rows[i].client, &a, &c);
		memset(segment, 0xaa, sizeof(segment));
		wake_build_segment(&a, &c, rows[i].flags, segment);
		assert_memory_equal(segment, rows[i].bytes, sizeof(segment));
	}
}

static void test_only_another_machine_is_a_client(void **state)
{
	static const struct {
		const char *client;
		uint16_t port, server_port;
		bool valid;
	} rows[] = {
		{ "192.0.2.11", 1, 5432, true },
		{ "192.0.2.11", 0, 5432, false },
		{ "192.0.2.11", 1, 0, false },
		{ "192.0.2.10", 1, 5432, false },
		{ "0.0.0.0", 1, 5432, false },
		{ "127.0.0.1", 1, 5432, false },
		{ "224.0.0.1", 1, 5432, false },
		{ "255.255.255.255", 1, 5432, false },
		{ "2001:db8::11", 1, 5432, true },
		{ "2001:db8::10", 1, 5432, false },
		{ "::", 1, 5432, false },
		{ "::1", 1, 5432, false },
		{ "ff02::1", 1, 5432, false },
		{ "fe80::1", 1, 5432, false },
		{ "::ffff:192.0.2.11", 1, 5432, false },
	};
	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		struct address a;
		struct vip_client c = { .port = rows[i].port, .server_port = rows[i].server_port };
		parse(strchr(rows[i].client, ':') != NULL ? "2001:db8::10" : "192.0.2.10",
			rows[i].client, &a, &c);
		if (vip_client_is_valid(&c, a.family, a.ip) != rows[i].valid)
			fail_msg("row %zu: %s", i, rows[i].client);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_segments),
		cmocka_unit_test(test_only_another_machine_is_a_client),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
