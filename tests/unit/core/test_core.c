/* common/core: strings, buffers, messages, pages, loop. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <cmocka.h>

#include "common/core/buf.h"
#include "common/core/clock.h"
#include "common/core/ipc/ipc.h"
#include "common/core/loop.h"
#include "common/core/realdir.h"
#include "common/core/ipc/shm.h"
#include "common/core/str.h"

static void test_str(void **state)
{
	(void)state;
	char small[4];
	assert_true(str_copy(small, sizeof(small), "abc"));
	assert_false(str_copy(small, sizeof(small), "abcd"));
	assert_string_equal(small, "");
	char end[16];
	str_copy_end(end, sizeof(end), "no space left on it");
	assert_string_equal(end, "... left on it");
	str_copy_end(end, sizeof(end), "short");
	assert_string_equal(end, "short");
	str_copy_end(end, sizeof(end), "01234567890123456789");
	assert_string_equal(end, "... 90123456789");
	uint64_t lsn;
	assert_true(str_to_lsn("16/B374D848", &lsn));
	assert_true(lsn == 0x16b374d848u);
	assert_false(str_to_lsn("16/", &lsn));
	assert_false(str_to_lsn("1", &lsn));
	char lsn_text[20];
	str_from_lsn(0x4000148, lsn_text);
	assert_string_equal(lsn_text, "0/4000148");
}

/* What slot_name_from_member_name of Patroni makes of them. */
static void test_slot_names(void **state)
{
	(void)state;
	static const struct {
		const char *member, *slot;
	} rows[] = {
		{ "Node-1.a b", "node_1_au0032b" },
		{ "\xc3\xa4", "u0228" },
		{ "\xc3\x84PFEL", "u0228pfel" },
		{ "\xd0\x96\xd0\xa3\xd0\x9a-2", "u1078u1091u1082_2" },
		/* The sigma at the end of a word, and one that is not. */
		{ "\xce\x9f\xce\x94\xce\x9f\xce\xa3", "u0959u0948u0959u0962" },
		{ "\xce\x9f\xce\x94\xce\x9f\xce\xa3.1", "u0959u0948u0959u0962_1" },
		{ "\xce\xa3\xce\x91\xce\xa3.\xce\xa3", "u0963u0945u0963_u0962" },
		{ "\xc4\xb0st", "iu0775st" }, /* one letter that becomes two */
		{ "\xe2\x92\xb6", "u9424" },
		{ "\xf0\x90\x90\x80x", "u66600x" },
		{ "\xe1\xba\x9e", "u0223" },
		{ "\xc5\xb8", "u0255" },
		{ "\xe2\x84\xa6", "u0969" },
	};
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		char slot[64];
		str_slot_name(rows[i].member, slot);
		assert_string_equal(slot, rows[i].slot);
	}
}

static void test_realdir(void **state)
{
	(void)state;
	char base[64] = "/tmp/test_core.XXXXXX", path[100], link[80], want[100], got[LIMIT_PATH];
	assert_non_null(mkdtemp(base));
	snprintf(link, sizeof(link), "%s/link", base);
	assert_int_equal(symlink(base, link), 0);
	snprintf(path, sizeof(path), "%s/15/main", link);
	snprintf(want, sizeof(want), "%s/15/main", base);
	assert_true(realdir(path, got, sizeof(got)));
	assert_string_equal(got, want);
	assert_true(realdir(link, got, sizeof(got)));
	assert_string_equal(got, base);
	assert_true(realdir("/nowhere", got, sizeof(got)));
	assert_string_equal(got, "/nowhere");
	assert_false(realdir(path, got, 5));
	assert_int_equal(unlink(link), 0);
	assert_int_equal(rmdir(base), 0);
}

static void test_buf(void **state)
{
	(void)state;
	AUTO(buf) b = BUF_INIT(10);
	buf_adds(&b, "12345");
	buf_addf(&b, "%d", 678);
	assert_string_equal(buf_str(&b), "12345678");
	buf_adds(&b, "abc");
	assert_true(b.failed);
	assert_string_equal(buf_str(&b), "12345678");
	buf_reset(&b);
	buf_adds(&b, "x");
	assert_false(b.failed);
}

static void test_ipc(void **state)
{
	(void)state;
	struct err err = ERR_INIT;
	int fds[2];
	static struct ipc_rx rx;
	struct ipc_msg m;
	assert_int_equal(ipc_pair(fds, &err), ERR_OK);
	struct msg_lease lease = { .seq = 7, .lease_until_ms = 5 };
	assert_int_equal(ipc_send(fds[0], MSG_LEASE, 0, &lease, NULL, 0, NULL, 0, &err), ERR_OK);
	assert_int_equal(ipc_recv(fds[1], ROLE_WORKER, ROLE_SUPERVISOR, &rx, &m, &err), ERR_OK);
	assert_int_equal(m.type, MSG_LEASE);
	assert_true(((const struct msg_lease *)m.payload)->seq == 7);
	/* The same bytes from a role that may not send them cost the connection. */
	assert_int_equal(ipc_send(fds[0], MSG_LEASE, 0, &lease, NULL, 0, NULL, 0, &err), ERR_OK);
	assert_int_equal(ipc_recv(fds[1], ROLE_API, ROLE_SUPERVISOR, &rx, &m, &err), ERR_PROTO);
	assert_int_equal(ipc_recv(fds[1], ROLE_WORKER, ROLE_SUPERVISOR, &rx, &m, &err), ERR_AGAIN);
	/* A descriptor travels. */
	struct msg_page page = { .role = ROLE_WORKER };
	int pipefd[2];
	assert_int_equal(pipe(pipefd), 0);
	assert_int_equal(
		ipc_send(fds[0], MSG_PAGE, 0, &page, NULL, 0, &pipefd[0], 1, &err), ERR_OK);
	assert_int_equal(ipc_recv(fds[1], ROLE_WORKER, ROLE_SUPERVISOR, &rx, &m, &err), ERR_OK);
	assert_int_equal(m.fd_count, 1);
	close(m.fds[0]);
	close(pipefd[0]);
	close(pipefd[1]);
	close(fds[0]);
	assert_int_equal(ipc_recv(fds[1], ROLE_WORKER, ROLE_SUPERVISOR, &rx, &m, &err), ERR_CLOSED);
	close(fds[1]);
}

static void test_shm(void **state)
{
	(void)state;
	struct err err = ERR_INIT;
	struct shm w = SHM_INIT, r = SHM_INIT;
	assert_int_equal(shm_create(&w, "test", 2, 4096, &err), ERR_OK);
	assert_int_equal(shm_map(&r, w.fd, &err), ERR_OK);
	AUTO(buf) b = BUF_INIT(8192);
	int64_t at;
	uint64_t gen;
	assert_int_equal(shm_doc_read(&r, 0, &b, &at, &gen, &err), ERR_NOTFOUND);
	for (int i = 1; i < 10; i++) {
		char text[20];
		snprintf(text, sizeof(text), "doc %d", i);
		assert_int_equal(shm_doc_write(&w, 1, text, strlen(text), i, &err), ERR_OK);
		assert_int_equal(shm_doc_read(&r, 1, &b, &at, &gen, &err), ERR_OK);
		assert_string_equal(buf_str(&b), text);
		assert_true(at == i && gen == (uint64_t)i);
	}
	char big[5000] = { 0 };
	assert_int_equal(shm_doc_write(&w, 1, big, sizeof(big), 1, &err), ERR_LIMIT);
	shm_scalar_set(&w, 3, -9);
	assert_true(shm_scalar_get(&r, 3) == -9);
	shm_done(&w);
	/* The writer is gone: the reader keeps the last whole copy. */
	assert_int_equal(shm_doc_read(&r, 1, &b, &at, &gen, &err), ERR_OK);
	assert_string_equal(buf_str(&b), "doc 9");
	shm_done(&r);
}

static int fired;
static void on_timer(struct loop *l, void *arg)
{
	(void)arg;
	if (++fired == 2)
		loop_stop(l);
}

static void test_loop(void **state)
{
	(void)state;
	struct err err = ERR_INIT;
	struct loop l;
	struct loop_timer a = { 0 }, b = { 0 }, c = { 0 };
	loop_init(&l);
	loop_timer_set(&l, &a, clock_boot_ms() - 5, on_timer, NULL);
	loop_timer_set(&l, &b, clock_boot_ms() + 20, on_timer, NULL);
	loop_timer_set(&l, &c, clock_boot_ms() + 100000, on_timer, NULL);
	assert_int_equal(loop_run(&l, &err), ERR_OK);
	assert_int_equal(fired, 2);
	loop_done(&l);
	assert_true(c.at_ms == 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_str),
		cmocka_unit_test(test_slot_names),
		cmocka_unit_test(test_realdir),
		cmocka_unit_test(test_buf),
		cmocka_unit_test(test_ipc),
		cmocka_unit_test(test_shm),
		cmocka_unit_test(test_loop),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
