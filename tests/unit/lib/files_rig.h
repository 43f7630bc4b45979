/* The operations of pgregent-files on a real directory, for the tests of worker/programs/files: a
 * request as it comes from the worker, carried out to its end. */
#pragma once
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <cmocka.h>

#include "common/core/str.h"
#include "common/model/cluster.h"
#include "common/model/history.h"
#include "common/model/pgstate.h"
#include "tests/unit/lib/scratch.h"
#include "worker/programs/files/ops.h"
#include "worker/programs/files/pgdir.h"

static struct ops ops;

/* ---- helpers ---- */

static inline void put(const char *name, const char *text)
{
	FILE *f = fopen(at(name), "w");
	if (f == NULL)
		fail_msg("%s: %s", name, strerror(errno));
	fputs(text, f);
	fclose(f);
}

static inline void assert_content(const char *name, const char *expected)
{
	AUTO(buf) b = BUF_INIT(1 << 20);
	struct err err = ERR_INIT;
	if (fs_read(at(name), 0, 1 << 20, &b, NULL, &err) != ERR_OK)
		fail_msg("%s", err.text);
	assert_string_equal(buf_str(&b), expected);
}

static inline bool there(const char *name)
{
	struct stat st;
	return lstat(at(name), &st) == 0;
}

static inline void make(const char *name)
{
	assert_int_equal(mkdir(at(name), 0700), 0);
}

static struct ops_answer out;
static struct err err;

/* Strings of the tail are separated by |, its zero bytes. */
static inline enum err_code request(struct msg_files_req req, const char *tail, const char *bytes)
{
	AUTO(buf) t = BUF_INIT(1 << 20);
	for (const char *p = tail; p != NULL && *p != '\0'; p++)
		buf_add(&t, *p == '|' ? "" : p, 1);
	if (tail != NULL)
		buf_add(&t, "", 1);
	if (bytes != NULL)
		buf_adds(&t, bytes);
	buf_done(&out.data);
	out = (struct ops_answer){ .data = BUF_INIT(4 << 20) };
	err = (struct err)ERR_INIT;
	enum err_code rc = ops_run(&ops, &req, t.data, t.len, &out, &err);
	while (out.later) {
		enum tree_step step = slow_slice(&ops.slow, &err);
		if (step == TREE_MORE)
			continue;
		out.later = ops.slow_unanswered = false;
		out.value = ops.slow.value;
		rc = step == TREE_DONE ? ERR_OK : err.code;
	}
	return rc;
}

#define REQ(...) ((struct msg_files_req){ __VA_ARGS__ })

static inline int setup(void **state)
{
	(void)state;
	assert_true(str_copy(base, sizeof(base), "/tmp/pgregent-test-XXXXXX"));
	assert_non_null(mkdtemp(base));
	make("data");
	ops_init(&ops, at("data"), 0022);
	return 0;
}

static inline int teardown(void **state)
{
	(void)state;
	struct tree t;
	buf_done(&out.data);
	ops_done(&ops);
	assert_int_equal(tree_open(&t, base, TREE_REMOVE, &err), ERR_OK);
	enum tree_step step;
	while ((step = tree_slice(&t, 10, &err)) == TREE_MORE)
		;
	assert_int_equal(step, TREE_DONE);
	return 0;
}

#define CASE(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
