/* common/dcs/etcd3_watch: up to which revision the view is whole while a stream catches up. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "common/dcs/etcd/v3/etcd3.h"

#define LEADER_KEY "L3MvYy9sZWFkZXI=" /* /s/c/leader */
#define SYNC_KEY   "L3MvYy9zeW5j"     /* /s/c/sync */
#define AT_900	   "{\"result\":{\"header\":{\"revision\":\"900\"},"

static struct etcd3 *e;
static int64_t whole_to;

static void on_view(const struct dcs_watch_event *ev, void *arg)
{
	(void)arg;
	whole_to = ev->cluster->whole_to;
	cluster_free(ev->cluster);
}

/* All keys were read as of revision 100; the store is at 900 by now. */
static int set_up(void **state)
{
	(void)state;
	e = calloc(1, sizeof(*e));
	assert_non_null(e);
	memcpy(e->l.prefix, "/s/c/", sizeof("/s/c/"));
	e->l.view.fn = on_view;
	view_replace(&e->l.view, NULL, 0, 100);
	whole_to = 0;
	return 0;
}

static int tear_down(void **state)
{
	(void)state;
	view_done(&e->l.view);
	free(e);
	return 0;
}

static void comes(const char *line)
{
	(void)etcd_watch_take(&e->l, line, strlen(line));
}

/* The first message of a stream tells where the store is, and brings nothing of it. */
static void test_a_stream_that_begins(void **state)
{
	(void)state;
	comes(AT_900 "\"created\":true}}");
	view_publish(&e->l.view);
	assert_int_equal(whole_to, 100);
}

static void test_a_stream_that_catches_up(void **state)
{
	(void)state;
	comes(AT_900 "\"events\":[{\"kv\":{\"key\":\"" SYNC_KEY "\",\"mod_revision\":\"110\"}},"
		     "{\"kv\":{\"key\":\"" LEADER_KEY "\",\"mod_revision\":\"120\"}}]}}");
	assert_int_equal(whole_to, 120);
	comes(AT_900 "\"events\":[{\"type\":\"DELETE\",\"kv\":{\"key\":\"" LEADER_KEY
		     "\",\"mod_revision\":\"130\"}}]}}");
	assert_int_equal(whole_to, 130);
	assert_null(view_peek(&e->l.view, "leader"));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_a_stream_that_begins, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_a_stream_that_catches_up, set_up, tear_down),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
