/* The list of connections to the virtual IP: its bound, its updates, and how long it is kept. */
#include <arpa/inet.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "common/core/ipc/api_contract.h"
#include "common/ext/json.h"
#include "worker/vip/client_lists.h"

static const struct vip_ip vip4 = { AF_INET, { 192, 0, 2, 10 } };
static const struct vip_ip vip6 = { AF_INET6, { 0x20, 0x01, 0x0d, 0xb8, [15] = 0x10 } };
static const struct client_set none;

/* Its address and its ports have the longest text that is possible. */
static struct vip_client client(unsigned n)
{
	struct vip_client c = { .port = (uint16_t)(10000 + n % 50000), .server_port = 65535 };
	memset(c.ip, 0xfd, sizeof(c.ip));
	c.ip[15] = (uint8_t)(n / 50000);
	return c;
}

static struct client_set range(unsigned first, unsigned count)
{
	struct client_set s = { 0 };
	for (unsigned n = first; n < first + count; n++) {
		struct vip_client c = client(n);
		assert_true(client_set_add(&s, &c));
	}
	client_set_sort(&s);
	return s;
}

static void assert_range(const struct client_set *s, unsigned first, unsigned count)
{
	AUTO(client_set) expected = range(first, count);
	assert_int_equal(s->count, count);
	assert_true(client_set_equals(s, &expected));
}

static void assert_woken(const struct client_lists *all, unsigned first, unsigned count)
{
	AUTO(client_set) woken = { 0 };
	client_lists_collect(all, &none, &woken);
	assert_range(&woken, first, count);
	assert_int_equal(client_lists_are_empty(all), count == 0);
}

static enum err_code send_range(struct client_lists *all, int64_t holder_id, int64_t base,
	int64_t version, unsigned first, unsigned count)
{
	AUTO(client_update) u = { holder_id, base, version, .opened = range(first, count) };
	return client_lists_update(all, &u, &(struct vip_key){ .holder_id = holder_id }, NULL);
}

static void test_a_set_is_bounded_and_has_no_duplicates(void **state)
{
	AUTO(client_set) full = range(0, LIMIT_VIP_CLIENTS);
	AUTO(client_set) some = range(0, 10);
	AUTO(client_set) more = range(5, 10);
	struct vip_client c = client(LIMIT_VIP_CLIENTS);
	(void)state;
	assert_false(client_set_add(&full, &c));
	assert_range(&full, 0, LIMIT_VIP_CLIENTS);
	assert_true(client_set_add_all(&some, &more, &none, LIMIT_VIP_CLIENTS));
	assert_range(&some, 0, 15);
}

/* Returns the number of requests. Each goes through its text, as between two members. */
static unsigned transfer(
	struct client_lists *all, struct client_set *confirmed, const struct client_set *now)
{
	for (unsigned requests = 1;; requests++) {
		int64_t base = all->rows[0].version;
		AUTO(client_update) sent = { .holder_id = 1LL << 52, base, base + 1 };
		AUTO(client_update) got = { 0 };
		bool is_last = client_update_compare(&sent, confirmed, now);
		AUTO_FREE char *text = client_update_encode(&sent, &vip6);
		assert_true(strlen(text) + 64 < API_BODY_MAX);
		json_auto_t *body = json_read_str(text);
		assert_int_equal(client_update_decode(body, &vip6, &got, NULL), ERR_OK);
		assert_int_equal(client_lists_update(all, &got,
					 &(struct vip_key){ .holder_id = 1LL << 52 }, NULL),
			ERR_OK);
		assert_true(client_update_apply(&sent, confirmed));
		if (is_last)
			return requests;
	}
}

static void test_only_changes_are_sent(void **state)
{
	static const struct {
		unsigned first, count, requests;
	} steps[] = { { 0, 3, 1 }, { 0, 10003, 10 }, { 500, 10003, 1 }, { 1001, 10003, 2 },
		{ 1001, LIMIT_VIP_CLIENTS, 23 }, { 2501, LIMIT_VIP_CLIENTS, 3 } };
	AUTO(client_lists) all = { 0 };
	AUTO(client_set) confirmed = { 0 };
	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(steps); i++) {
		AUTO(client_set) now = range(steps[i].first, steps[i].count);
		assert_int_equal(transfer(&all, &confirmed, &now), steps[i].requests);
		assert_true(client_set_equals(&confirmed, &now));
		assert_woken(&all, steps[i].first, steps[i].count);
	}
}

#define HEAD	     "{\"holder\":7,\"base\":0,\"version\":1,"
#define OPENED(list) HEAD "\"closed\":[],\"opened\":[" list "]}"

static void test_bodies(void **state)
{
	static const struct {
		const char *body, *refusal;
	} rows[] = {
		{ OPENED("[\"192.0.2.11\",1,65535]"), NULL },
		{ OPENED(""), NULL },
		{ OPENED("[\"192.0.2.11\",1,2],[\"224.0.0.1\",1,2]"), "opened[1]: the IPv4" },
		{ OPENED("[\"192.0.2.10\",1,2]"), "opened[0]" },
		{ OPENED("[\"2001:db8::11\",1,2]"), "opened[0]" },
		{ OPENED("[\"localhost\",1,2]"), "opened[0]" },
		{ OPENED("[\"192.0.2.11\",65537,2]"), "opened[0]" },
		{ OPENED("[\"192.0.2.11\",1,-1]"), "opened[0]" },
		{ OPENED("[\"192.0.2.11\",\"1\",2]"), "opened[0]" },
		{ OPENED("[\"192.0.2.11\",1]"), "opened[0]" },
		{ OPENED("\"192.0.2.11\""), "opened[0]" },
		{ HEAD "\"opened\":[],\"closed\":[[]]}", "closed[0]" },
		{ HEAD "\"opened\":[]}", "closed: a list" },
		{ "{\"holder\":7,\"version\":1,\"opened\":[],\"closed\":[]}", "base" },
		{ "{\"holder\":0,\"base\":0,\"version\":1,\"opened\":[],\"closed\":[]}", "holder" },
		{ "{\"holder\":7,\"base\":0,\"version\":0,\"opened\":[],\"closed\":[]}",
			"version" },
		{ "[]", "holder" },
		{ "", "holder" },
	};
	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		AUTO(client_update) u = { 0 };
		struct err err = ERR_INIT;
		json_auto_t *body = json_read_str(rows[i].body);
		enum err_code rc = client_update_decode(body, &vip4, &u, &err);
		if (rows[i].refusal == NULL ? rc != ERR_OK
					    : rc != ERR_INVAL || !strstr(err.text, rows[i].refusal))
			fail_msg("%s: %s", rows[i].body, rc == ERR_OK ? "accepted" : err.text);
	}
}

static void test_a_long_update_is_refused(void **state)
{
	AUTO(client_update) sent = { 7, 0, 1, .opened = range(0, CLIENT_UPDATE_MAX + 1) };
	AUTO(client_update) got = { 0 };
	AUTO_FREE char *text = client_update_encode(&sent, &vip6);
	json_auto_t *body = json_read_str(text);
	(void)state;
	assert_int_equal(client_update_decode(body, &vip6, &got, NULL), ERR_INVAL);
}

static void test_a_refused_update_changes_nothing(void **state)
{
	AUTO(client_lists) all = { 0 };
	AUTO(client_update) other = { 8, 0, 1, .opened = range(50, 1) };
	(void)state;
	assert_int_equal(send_range(&all, 7, 1, 2, 0, 5), ERR_CONFLICT);
	assert_int_equal(send_range(&all, 7, 0, 1, 0, 5), ERR_OK);
	assert_int_equal(send_range(&all, 7, 2, 3, 5, 5), ERR_CONFLICT);
	assert_int_equal(send_range(&all, 7, 1, 2, 5, LIMIT_VIP_CLIENTS - 4), ERR_LIMIT);
	assert_int_equal(
		client_lists_update(&all, &other, &(struct vip_key){ .holder_id = 7 }, NULL),
		ERR_DENIED);
	assert_woken(&all, 0, 5);

	/* The holder's new worker begins again. */
	assert_int_equal(send_range(&all, 7, 0, 9, 3, 4), ERR_OK);
	assert_woken(&all, 3, 4);
}

static void test_a_list_outlasts_the_next_move(void **state)
{
	AUTO(client_lists) all = { 0 };
	const int64_t hour_ms = 3600000;
	(void)state;
	assert_int_equal(send_range(&all, 7, 0, 1, 0, 5), ERR_OK);
	for (int64_t now_ms = 1; now_ms <= 4 * hour_ms; now_ms += hour_ms) {
		bool is_first = now_ms < 2 * hour_ms;
		client_lists_expire(&all,
			&(struct vip_key){ .holder_id = is_first ? 7 : 8, .served = is_first },
			now_ms);
	}
	assert_int_equal(send_range(&all, 8, 0, 1, 5, 3), ERR_OK);
	assert_int_equal(client_lists_count(&all, 8), 3);
	struct vip_key key = { .holder_id = 8, .served = true };
	client_lists_expire(&all, &key, 5 * hour_ms);
	client_lists_expire(&all, &key, 5 * hour_ms + CLIENT_LIST_KEPT_MS - 1);
	assert_woken(&all, 0, 8);
	client_lists_expire(&all, &key, 5 * hour_ms + CLIENT_LIST_KEPT_MS);
	assert_woken(&all, 5, 3);
}

static void test_the_oldest_list_gives_way(void **state)
{
	AUTO(client_lists) all = { 0 };
	AUTO(client_set) own = { 0 };
	(void)state;
	for (unsigned n = 1; n <= CLIENT_LISTS + 1; n++)
		assert_int_equal(send_range(&all, n, 0, 1, n, 1), ERR_OK);
	client_lists_take(&all, 99, &own);
	assert_woken(&all, 2, CLIENT_LISTS);
	own = range(100, LIMIT_VIP_CLIENTS);
	client_lists_take(&all, 99, &own);
	assert_woken(&all, 100, LIMIT_VIP_CLIENTS);
}

static void test_a_live_connection_is_left_out(void **state)
{
	AUTO(client_lists) all = { 0 };
	AUTO(client_set) alive = range(6, 20);
	AUTO(client_set) woken = { 0 };
	(void)state;
	assert_int_equal(send_range(&all, 7, 0, 1, 0, 10), ERR_OK);
	client_lists_collect(&all, &alive, &woken);
	assert_range(&woken, 0, 6);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_set_is_bounded_and_has_no_duplicates),
		cmocka_unit_test(test_only_changes_are_sent),
		cmocka_unit_test(test_bodies),
		cmocka_unit_test(test_a_long_update_is_refused),
		cmocka_unit_test(test_a_refused_update_changes_nothing),
		cmocka_unit_test(test_a_list_outlasts_the_next_move),
		cmocka_unit_test(test_the_oldest_list_gives_way),
		cmocka_unit_test(test_a_live_connection_is_left_out),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
