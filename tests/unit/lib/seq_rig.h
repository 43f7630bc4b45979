/* A scripted supervisor and a scripted pgregent-files for sequences of worker/postgres: which jobs
 * run, in which order, with which words, and what their answers lead to. No process is started. */
#pragma once
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <unistd.h>
#include <cmocka.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/core/ipc/files_msgs.h"
#include "common/core/ipc/supervisor_contract.h"
#include "worker/postgres/operations/clone/bootstrap.h"
#include "worker/postgres/operations/wal/controldata_job.h"
#include "worker/postgres/operations/lifecycle/socket_locks.h"

/* One expected request and its answer. */
struct step {
	const char *job;   /* name; NULL: a request to files */
	const char *words; /* of its argv, joined with |; a part is enough */
	int status;
	const char *out, *errors;
	uint32_t op;		   /* of files */
	const char *holds, *lacks; /* what is in the bytes to be written, and what is not */
	const char *tail;
	size_t tail_len;
	int64_t value;
	int sys_errno;
};

static struct rig {
	struct loop loop;
	struct host host;
	struct pgctx pg;
	int sup, files;
	const struct step *steps;
	size_t count, at;
	uint64_t job; /* whose output is asked for */
	bool ended;
	bool may_promote; /* The supervisor then also accepts signals and stops. */
	unsigned promote_signals, stops;
} r;

static struct ipc_rx rx;

static inline void joined(const char *tail, size_t len, char *out, size_t max)
{
	out[0] = '\0';
	for (const char *s = ipc_tail_next(tail, len, NULL); s != NULL;
		s = ipc_tail_next(tail, len, s)) {
		size_t n = strlen(out);
		assert_true(str_format(out + n, max - n, "%s%s", n > 0 ? "|" : "", s));
	}
}

static inline const struct step *next_step(void)
{
	assert_true(r.at < r.count);
	return &r.steps[r.at++];
}

static inline void send_sup(enum msg_type type, uint64_t id, const void *payload, const char *tail)
{
	struct err err = ERR_INIT;
	assert_int_equal(ipc_send(r.sup, type, id, payload, tail, tail != NULL ? strlen(tail) : 0,
				 NULL, 0, &err),
		ERR_OK);
}

static inline void on_job_start(const struct ipc_msg *m)
{
	static char words[65536];
	const struct msg_job_start *q = m->payload;
	const struct step *s = next_step();
	assert_non_null(s->job);
	assert_string_equal(q->name, s->job);
	joined(m->tail, m->tail_len, words, sizeof(words));
	if (s->words != NULL && strstr(words, s->words) == NULL)
		fail_msg("%s: \"%s\" not in \"%s\"", s->job, s->words, words);
	assert_string_equal(q->cwd, strcmp(s->job, "archive_command") == 0 ||
						    strcmp(s->job, "restore_command") == 0 ||
						    strcmp(s->job, "pg_rewind") == 0
					    ? "/data"
					    : "");
	struct msg_job_event e = { .job = m->id,
		.pid = 1,
		.exit_class = EXIT_CLASS_CODE,
		.exit_code = s->status,
		.flags = q->flags };
	assert_true(str_copy(e.name, sizeof(e.name), q->name));
	send_sup(MSG_JOB_EVENT, 0, &e, NULL);
	r.job = m->id;
}

static inline void on_sup(struct loop *l, int fd, short revents, void *arg)
{
	(void)l, (void)fd, (void)revents, (void)arg;
	struct ipc_msg m;
	struct err err = ERR_INIT;
	while (ipc_recv(r.sup, ROLE_WORKER, ROLE_SUPERVISOR, &rx, &m, &err) == ERR_OK) {
		if (m.type == MSG_JOB_START) {
			on_job_start(&m);
		} else if (m.type == MSG_JOB_OUTPUT_GET) {
			const struct step *s = &r.steps[r.at - 1];
			struct msg_job_output o = { .job = r.job, .stream = 1 };
			send_sup(MSG_JOB_OUTPUT, 0, &o, s->out != NULL ? s->out : "");
			o.stream = 2;
			send_sup(MSG_JOB_OUTPUT, 0, &o, s->errors != NULL ? s->errors : "");
		} else if (r.may_promote) {
			const struct msg_pg_signal *q = m.payload;
			r.promote_signals += m.type == MSG_PG_SIGNAL && q->signo == SIGUSR1;
			r.stops += m.type == MSG_PG_STOP;
			send_sup(MSG_ANSWER, m.id, &(struct msg_answer){ .code = ANSWER_OK }, NULL);
		} else if (m.type == MSG_PG_PROMOTE) {
			struct msg_answer no = { .code = ANSWER_REFUSED, .text = "no lease" };
			send_sup(MSG_ANSWER, m.id, &no, NULL);
		}
	}
}

static inline void on_files(struct loop *l, int fd, short revents, void *arg)
{
	(void)l, (void)fd, (void)revents, (void)arg;
	struct ipc_msg m;
	struct err err = ERR_INIT;
	while (ipc_recv(r.files, ROLE_WORKER, ROLE_FILES, &rx, &m, &err) == ERR_OK) {
		const struct msg_files_req *q = m.payload;
		const struct step *s = next_step();
		if (s->job != NULL)
			fail_msg("files op %u instead of job %s", q->op, s->job);
		assert_int_equal(q->op, s->op);
		if (s->words != NULL)
			assert_string_equal(m.tail, s->words);
		const char *bytes = m.tail != NULL ? m.tail + strlen(m.tail) + 1 : "";
		if (s->holds != NULL &&
			memmem(bytes, m.tail_len, s->holds, strlen(s->holds)) == NULL)
			fail_msg("no \"%s\" in \"%s\"", s->holds, bytes);
		if (s->lacks != NULL &&
			memmem(bytes, m.tail_len, s->lacks, strlen(s->lacks)) != NULL)
			fail_msg("\"%s\" in \"%s\"", s->lacks, bytes);
		struct msg_files_answer a = { .op = q->op,
			.code = s->sys_errno != 0 ? ANSWER_FAILED : ANSWER_OK,
			.sys_errno = s->sys_errno,
			.value = s->value };
		assert_int_equal(ipc_send(r.files, MSG_FILES_ANSWER, m.id, &a, s->tail, s->tail_len,
					 NULL, 0, &err),
			ERR_OK);
	}
}

/* The worker's end, as link.c has it. */
static inline void on_worker(struct loop *l, int fd, short revents, void *arg)
{
	(void)l, (void)revents, (void)arg;
	static struct ipc_rx own;
	struct ipc_msg m;
	struct err err = ERR_INIT;
	while (ipc_recv(fd, ROLE_SUPERVISOR, ROLE_WORKER, &own, &m, &err) == ERR_OK)
		assert_true(host_message(&r.host, &m));
}

static inline void on_end(struct co *co, void *arg)
{
	(void)co, (void)arg;
	r.ended = true;
}

static inline int set_up(void **state)
{
	(void)state;
	int sup[2], files[2];
	struct err err = ERR_INIT;
	memset(&r, 0, sizeof(r));
	loop_init(&r.loop);
	host_init(&r.host, &r.loop);
	assert_int_equal(ipc_pair(sup, &err), ERR_OK);
	assert_int_equal(ipc_pair(files, &err), ERR_OK);
	r.sup = sup[0];
	r.files = files[0];
	assert_int_equal(loop_fd_set(&r.loop, sup[0], POLLIN, on_sup, NULL, &err), ERR_OK);
	assert_int_equal(loop_fd_set(&r.loop, sup[1], POLLIN, on_worker, NULL, &err), ERR_OK);
	assert_int_equal(loop_fd_set(&r.loop, files[0], POLLIN, on_files, NULL, &err), ERR_OK);
	host_set_supervisor(&r.host, sup[1]);
	host_set_files(&r.host, files[1]);
	pgctx_init(&r.pg, &r.host, &r.loop);
	assert_true(str_copy(r.pg.data_dir, sizeof(r.pg.data_dir), "/data"));
	assert_true(str_copy(r.pg.config_dir, sizeof(r.pg.config_dir), "/data"));
	assert_true(str_copy(r.pg.conf_name, sizeof(r.pg.conf_name), "postgresql"));
	assert_true(str_copy(r.pg.bin_dir, sizeof(r.pg.bin_dir), "/bin"));
	assert_true(str_copy(r.pg.database, sizeof(r.pg.database), "postgres"));
	assert_true(str_copy(r.pg.pgpass, sizeof(r.pg.pgpass), "/pgpass"));
	r.pg.major = 15;
	return 0;
}

/* The worker keeps its pgctx and host until it exits, so only tests free them. */
static inline void rig_free_pgctx(struct pgctx *p)
{
	pgc_done(&p->sql);
	pgc_done(&p->remote);
	json_decref(p->pending_restart);
	json_decref(p->recovery);
	json_decref(p->custom_recovery);
	json_decref(p->refused);
	free(p->pass);
}

static inline void rig_free_host(struct host *h)
{
	for (unsigned i = 0; i < HOST_REQUESTS_MAX; i++) {
		struct host_request *request = &h->requests[i];
		if (request->id == 0)
			continue;
		loop_timer_stop(h->loop, &request->timer);
		buf_done(&request->data);
		buf_done(&request->out2);
	}
	if (h->files_fd >= 0) {
		loop_fd_remove(h->loop, h->files_fd);
		close(h->files_fd);
	}
}

static inline int tear_down(void **state)
{
	(void)state;
	loop_fd_remove(&r.loop, r.host.sup_fd);
	close(r.host.sup_fd);
	rig_free_pgctx(&r.pg);
	rig_free_host(&r.host);
	loop_fd_remove(&r.loop, r.sup);
	loop_fd_remove(&r.loop, r.files);
	close(r.sup);
	close(r.files);
	loop_done(&r.loop);
	return 0;
}

/* All steps are used, and the result is this. */
static inline void play(struct co *co, co_fn step, const struct step *steps, size_t count, bool ok,
	const char *text)
{
	struct err err = ERR_INIT;
	r.steps = steps;
	r.count = count;
	co_start(co, &r.host, step, on_end, NULL);
	int64_t until_ms = clock_boot_ms() + 5000;
	while (!r.ended && clock_boot_ms() < until_ms)
		assert_int_equal(loop_turn(&r.loop, 100, &err), ERR_OK);
	assert_true(r.ended);
	if (co->result_ok != ok || strstr(co->result_text, text) == NULL)
		fail_msg("result %d \"%s\"", co->result_ok, co->result_text);
	assert_int_equal(r.at, r.count);
}
#define PLAY(co, step, steps, ok, text) play(co, step, steps, ARRAY_LEN(steps), ok, text)

#define T(fn) cmocka_unit_test_setup_teardown(fn, set_up, tear_down)
