/* What one worker leaves on its page for the next one (X74), from page to page. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "common/core/clock.h"
#include "common/core/ipc/shm_layout.h"
#include "common/core/str.h"
#include "worker/store/store.h"

/* What of a worker is concerned. */
struct life {
	struct worker_base g;
	struct store store;
	struct ha_memory mem;
	struct ha_view view;
};

static struct life *life_new(void)
{
	struct life *w = calloc(1, sizeof(*w));
	struct err err = ERR_INIT;
	assert_non_null(w);
	w->g.mem = &w->mem;
	w->store.g = &w->g;
	w->store.c = calloc(1, sizeof(*w->store.c));
	assert_non_null(w->store.c);
	w->view.c = w->store.c;
	w->view.set = &w->g.set;
	w->g.set.failsafe_mode = true;
	assert_int_equal(
		shm_create(&w->g.page, "test", DOC_WORKER_COUNT, LIMIT_PAGE_DOC, &err), ERR_OK);
	return w;
}

static void life_end(struct life *w)
{
	shm_done(&w->g.page);
	free(w->store.c->failsafe);
	free(w->store.c);
	free(w->store.heir);
	free(w);
}

/* A primary in failsafe mode with n0 and n1 on the map, and a write on its way that names n2. */
static struct life *primary(void)
{
	struct life *w = life_new();
	w->store.c->failsafe = calloc(2, sizeof(*w->store.c->failsafe));
	assert_non_null(w->store.c->failsafe);
	w->store.c->failsafe_count = 2;
	assert_true(str_copy(w->store.c->failsafe[0].name, LIMIT_NAME, "n0") &&
		    str_copy(w->store.c->failsafe[0].api_url, LIMIT_URL, "http://a/patroni") &&
		    str_copy(w->store.c->failsafe[1].name, LIMIT_NAME, "n1") &&
		    str_copy(w->store.c->failsafe[1].api_url, LIMIT_URL, "http://b/patroni"));
	w->store.c->failsafe_present = w->store.fresh = w->mem.failsafe.lock_was_held = true;
	w->store.c->failsafe_version = 7;
	w->mem.failsafe.emptied_version = 5;
	assert_true(
		failsafe_inherit_sent(&w->mem.failsafe, "n2", "http://c/patroni", clock_boot_ms()));
	w->view.role = PG_ROLE_PRIMARY;
	return w;
}

static size_t page_size(struct life *w)
{
	AUTO(buf) text = BUF_INIT(LIMIT_PAGE_DOC);
	struct err err = ERR_INIT;
	enum err_code rc = shm_doc_read(&w->g.page, DOC_HEIR, &text, NULL, NULL, &err);
	assert_true(rc == ERR_OK || rc == ERR_NOTFOUND);
	return text.len;
}

static void test_round_trip(void **state)
{
	(void)state;
	struct life *a = primary(), *b = life_new(), *c = life_new();
	heir_leave(&a->store, &a->view, &a->mem.failsafe);
	heir_take(&b->store, &b->mem.failsafe, &a->g.page);
	/* The second ends before its first decision, or after one that saw no PostgreSQL yet. */
	b->view.role = PG_ROLE_UNINITIALIZED;
	heir_leave(&b->store, &b->view, &b->mem.failsafe);
	heir_take(&c->store, &c->mem.failsafe, &b->g.page);
	assert_true(heir_stands(&c->store));
	assert_true(c->store.c->failsafe_present);
	assert_int_equal(c->store.c->failsafe_version, 7);
	assert_int_equal(c->mem.failsafe.emptied_version, 5);
	assert_int_equal(c->store.c->failsafe_count, 2);
	for (unsigned i = 0; i < 2; i++) {
		assert_string_equal(c->store.c->failsafe[i].name, a->store.c->failsafe[i].name);
		assert_string_equal(
			c->store.c->failsafe[i].api_url, a->store.c->failsafe[i].api_url);
	}
	assert_int_equal(c->mem.failsafe.sent_count, 1);
	assert_string_equal(c->mem.failsafe.sent[0].name, "n2");
	assert_string_equal(c->mem.failsafe.sent[0].api_url, "http://c/patroni");
	life_end(a);
	life_end(b);
	life_end(c);
}

/* A map of a leadership that is over must not reach the worker of a later one. */
static void test_gone_with_the_leadership(void **state)
{
	(void)state;
	struct life *a = primary(), *b = life_new();
	heir_leave(&a->store, &a->view, &a->mem.failsafe);
	heir_take(&b->store, &b->mem.failsafe, &a->g.page);
	assert_true(page_size(b) > 0);
	b->view.role = PG_ROLE_REPLICA;
	heir_leave(&b->store, &b->view, &b->mem.failsafe);
	assert_int_equal(page_size(b), 0);
	a->view.role = PG_ROLE_DEMOTED;
	heir_leave(&a->store, &a->view, &a->mem.failsafe);
	assert_int_equal(page_size(a), 0);
	life_end(a);
	life_end(b);
}

static void test_bad_pages(void **state)
{
	(void)state;
	static const char *const pages[] = { "", "x", "[]", "{}",
		"{\"version\":1,\"emptied\":0,\"map\":[],\"sent\":{}}",
		"{\"version\":1,\"emptied\":0,\"map\":{\"n0\":1},\"sent\":{}}",
		"{\"version\":1,\"emptied\":0,\"map\":{\"n0\":\"http://a\"},\"sent\":{\"n1\":2}}" };
	for (size_t i = 0; i < ARRAY_LEN(pages); i++) {
		struct life *a = life_new(), *b = life_new();
		struct err err = ERR_INIT;
		assert_int_equal(
			shm_doc_write(&a->g.page, DOC_HEIR, pages[i], strlen(pages[i]), 1, &err),
			ERR_OK);
		heir_take(&b->store, &b->mem.failsafe, &a->g.page);
		assert_false(heir_stands(&b->store));
		assert_false(b->store.c->failsafe_present);
		assert_int_equal(b->store.c->failsafe_count, 0);
		assert_int_equal(b->mem.failsafe.sent_count, 0);
		life_end(a);
		life_end(b);
	}
}

static void test_the_documents_stay_without_failsafe_mode(void **state)
{
	(void)state;
	struct life *a = life_new(), *b = life_new();
	struct err err = ERR_INIT;
	AUTO(buf) text = BUF_INIT(64);
	assert_int_equal(shm_doc_write(&a->g.page, DOC_CONFIG, "{}", 2, 1, &err), ERR_OK);
	heir_take(&b->store, &b->mem.failsafe, &a->g.page);
	assert_int_equal(shm_doc_read(&b->g.page, DOC_CONFIG, &text, NULL, NULL, &err), ERR_OK);
	assert_string_equal(buf_str(&text), "{}");
	life_end(a);
	life_end(b);
}

/* The store was faster: it knows more. */
static void test_late_page(void **state)
{
	(void)state;
	struct life *a = primary(), *b = life_new();
	heir_leave(&a->store, &a->view, &a->mem.failsafe);
	b->store.fresh = true;
	heir_take(&b->store, &b->mem.failsafe, &a->g.page);
	assert_false(b->store.c->failsafe_present);
	assert_false(b->mem.failsafe.lock_was_held);
	life_end(a);
	life_end(b);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_round_trip),
		cmocka_unit_test(test_gone_with_the_leadership),
		cmocka_unit_test(test_bad_pages),
		cmocka_unit_test(test_the_documents_stay_without_failsafe_mode),
		cmocka_unit_test(test_late_page),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
