/* See rules_files.h. */
#include "worker/postgres/config/rules_files.h"

#include <stdio.h>
#include <string.h>

#include "common/config/access/rules_trial.h"
#include "common/core/hash.h"
#include "common/core/ipc/files_msgs.h"
#include "common/core/ipc/supervisor_contract.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "worker/postgres/config/file_text.h"
#include "worker/postgres/config/syncfs.h"

#define FILES_MS      30000
#define TRIAL_MS      7000
#define GRACE_MS      200
#define CONF_READ_MAX 60000 /* one frame */

static const char *const keys[RULES_FILES] = { "pg_hba", "pg_ident" };

/* ---- the trial ---- */

static void run_trial(struct seq_rules_trial *s)
{
	AUTO(host_cmd) cmd = HOST_CMD_INIT;
	char libexec[LIMIT_PATH], program[LIMIT_PATH];
	if (!syncfs_program(libexec, sizeof(libexec)) ||
		!pgctx_program(s->p, "postgres", program, sizeof(program))) {
		co_wake(&s->co, co_ticket(&s->co), false, "a program was not found");
		return;
	}
	*strrchr(libexec, '/') = '\0';
	const char *args[RULES_TRIAL_ARGS] = { keys[s->file], program, s->p->data_dir,
		s->p->config_dir, s->p->h->welcome.runtime_dir, s->put.path };
	host_cmd_argf(&cmd, "%s/pgregent-worker", libexec);
	host_cmd_arg(&cmd, RULES_TRIAL_OPTION);
	for (unsigned i = 0; i < RULES_TRIAL_ARGS; i++)
		host_cmd_arg(&cmd, args[i]);
	co_job(&s->co, "rules", &cmd, JOB_KEEP_STDOUT | JOB_DIES_WITH_US, TRIAL_MS, GRACE_MS);
}

void seq_rules_trial_step(struct co *co)
{
	struct seq_rules_trial *s = (struct seq_rules_trial *)co;
	CO_BEGIN(co);
	s->accepted = false;
	s->put = (struct seq_put){ .text = s->text, .mode = 0600 };
	/* Requests and a reload may try their texts at the same time. */
	snprintf(s->put.path, sizeof(s->put.path), "%s/rules-%u", s->p->h->welcome.runtime_dir,
		s->p->rules_trial_count++);
	co_call(co, &s->put.co, seq_put_step);
	CO_WAIT(co);
	if (co->ok) {
		run_trial(s);
		CO_WAIT(co);
		if (!co->ok && !co->timed_out && co->exit_code == RULES_REFUSED && co->data.len > 0)
			CO_RETURN(co, false, "%s", buf_str(&co->data));
	}
	s->accepted = co->ok;
	if (!co->ok && !co->cancelled)
		log_warning("could not ask PostgreSQL about postgresql.%s: %s", keys[s->file],
			co->data.len > 0 ? buf_str(&co->data) : co->note);
	CO_END(co);
}

/* ---- the file ---- */

static uint64_t hash_of(const struct buf *text)
{
	return hash_add_bytes(1, text->data, text->len);
}

/* The operations on the saved copies take the directory and the name apart. */
static void ask_files(struct seq_rules_write *s, enum files_op op)
{
	AUTO(buf) tail = BUF_INIT(LIMIT_PATH * 2);
	bool copies = op == FILES_BACKUP_CONFIGS || op == FILES_RESTORE_CONFIGS;
	buf_adds(&tail, s->p->config_dir);
	buf_add(&tail, copies ? "" : "/", 1);
	buf_addf(&tail, "%s.conf", keys[s->file]);
	buf_add(&tail, "", 1);
	co_files(&s->co, op, 0, op == FILES_READ ? CONF_READ_MAX : 0,
		op == FILES_READ ? FILES_F_PARTIAL : 0, tail.data, tail.len, FILES_MS);
}

static void put(struct seq_rules_write *s, const char *suffix, const struct buf *text)
{
	s->put = (struct seq_put){ .text = text };
	snprintf(s->put.path, sizeof(s->put.path), "%s/%s.conf%s", s->p->config_dir, keys[s->file],
		suffix);
	co_call(&s->co, &s->put.co, seq_put_step);
}

/* Follows FILES_READ. A file that is too long to read whole is known only by what was written. */
static void take_present_file(struct seq_rules_write *s)
{
	const struct co *co = &s->co;
	uint64_t written = s->p->rules[s->file].hash;
	uint64_t present = co->data.len < CONF_READ_MAX ? hash_of(&co->data) : written;
	s->in_place = co->ok && present == hash_of(s->text);
	s->is_ours = co->ok && conf_is_ours(buf_str(&co->data), co->data.len);
	s->edited = (struct buf)BUF_INIT(2 * CONF_READ_MAX);
	/* Before a start the file may be that of a base backup or a rewind. */
	if (co->ok && s->file == RULES_HBA && written != 0 && present != written && !s->in_place &&
		!s->for_start && s->p->state == PG_STATE_RUNNING)
		buf_add(&s->edited, co->data.data, co->data.len);
}

/* An earlier release may have written a wrong text, or a file that a rule names may be gone. */
static bool follows_failed_start(const struct seq_rules_write *s)
{
	return s->for_start && s->p->h->pg.exit_class == EXIT_CLASS_CODE &&
	       s->p->h->pg.exit_code != 0;
}

/* A new cluster has no earlier rules, and those of initdb would admit everybody. */
static bool needs_trial(const struct seq_rules_write *s)
{
	return !s->p->bootstrapping && (!s->in_place || follows_failed_start(s));
}

static void note_refusal(struct seq_rules_write *s, const char *why)
{
	struct rules_state *state = &s->p->rules[s->file];
	char text[sizeof(state->refused)];
	utf8_copy(text, sizeof(text), why);
	if (text[0] != '\0' && !str_eq(text, state->refused))
		log_warning(
			"PostgreSQL does not accept postgresql.%s, so the last rules that worked stay: %s",
			keys[s->file], text);
	memcpy(state->refused, text, sizeof(text));
}

/* A running server keeps its rules. A start needs a file that is known to have worked. */
static bool keeps_present_file(const struct seq_rules_write *s)
{
	return !s->for_start || (s->is_ours && !follows_failed_start(s));
}

void seq_rules_write_step(struct co *co)
{
	struct seq_rules_write *s = (struct seq_rules_write *)co;
	struct rules_state *state = &s->p->rules[s->file];
	CO_BEGIN(co);
	if (s->text->len == 0) {
		*state = (struct rules_state){ 0 };
		CO_RETURN(co, true, "not managed");
	}
	ask_files(s, FILES_READ);
	CO_WAIT(co);
	take_present_file(s);
	s->trial = (struct seq_rules_trial){ .p = s->p, .file = s->file, .text = s->text };
	co->ok = true;
	if (needs_trial(s)) {
		co_call(co, &s->trial.co, seq_rules_trial_step);
		CO_WAIT(co);
	}
	if (co->cancelled || (!co->ok && keeps_present_file(s)))
		buf_done(&s->edited);
	if (co->cancelled)
		CO_RETURN(co, false, "cancelled");
	note_refusal(s, co->ok ? "" : co->note);
	if (!co->ok && keeps_present_file(s))
		CO_RETURN(co, true, "refused");
	if (!co->ok) {
		ask_files(s, FILES_REMOVE);
		CO_WAIT(co);
		ask_files(s, FILES_RESTORE_CONFIGS);
		CO_WAIT(co);
		state->hash = 0;
		if (co->ok && co->value > 0)
			CO_RETURN(co, true, "restored");
	}
	if (s->edited.len > 0) {
		put(s, ".edited", &s->edited);
		CO_WAIT(co);
		buf_done(&s->edited);
		log_warning(
			"replacing pg_hba.conf, which was edited by hand%s; put such rules into postgresql.pg_hba",
			co->ok ? " and is kept as pg_hba.conf.edited" : "");
	}
	state->hash = 0;
	put(s, "", s->text);
	CO_WAIT(co);
	if (!co->ok)
		CO_RETURN(co, false, "%s.conf: %s", keys[s->file], co->note);
	state->hash = hash_of(s->text);
	s->changed = s->put.changed;
	if (s->trial.accepted) {
		ask_files(s, FILES_BACKUP_CONFIGS);
		CO_WAIT(co);
	}
	CO_END(co);
}
