/* The configuration files of a role and an upstream, written through pgregent-files:
 * postgresql.conf and its neighbours, the signal file, recovery.conf, the password file. Worker
 * process. See control.h. */
#include <errno.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include "common/core/invariant.h"
#include "common/core/log.h"
#include "common/core/ipc/files_msgs.h"
#include "worker/postgres/config/file_text.h"
#include "worker/postgres/config/address.h"
#include "worker/postgres/operations/lifecycle/control.h"
#include "worker/postgres/config/passfile.h"
#include "worker/postgres/config/render.h"
#include "worker/postgres/config/sync_names.h"

#define FILES_MS      30000
#define TURN_MS	      10    /* between looks whether another has finished */
#define CONF_READ_MAX 60000 /* one frame; ours is a few KiB */

static void write_path(
	struct seq_render *s, const char *path, const struct buf *text, uint32_t mode)
{
	s->put = (struct seq_put){ .text = text, .mode = mode };
	snprintf(s->put.path, sizeof(s->put.path), "%s", path);
	co_call(&s->writer, &s->put.co, seq_put_step);
}

static void write_file(
	struct seq_render *s, const char *dir, const char *name, const struct buf *text)
{
	char path[sizeof(s->put.path)];
	snprintf(path, sizeof(path), "%s/%s", dir, name);
	write_path(s, path, text, 0);
}

/* A buffer with a cleanup must not live across a CO_WAIT: requests are made in functions of their
 * own. */
static void clean_auto_conf(struct co *co)
{
	AUTO(buf) names = BUF_INIT(4096);
	render_recovery_names(&names);
	co_files(co, FILES_AUTO_CONF_CLEAN, 0, 0, 0, names.data, names.len, FILES_MS);
}

static void clean_auto_conf_ssn(struct co *co)
{
	static const char name[] = "synchronous_standby_names";
	co_files(co, FILES_AUTO_CONF_CLEAN, 0, 0, 0, name, sizeof(name), FILES_MS);
}

static void file_op2(struct co *co, enum files_op op, uint64_t arg, const char *dir, const char *a,
	const char *b)
{
	AUTO(buf) tail = BUF_INIT(LIMIT_IPC_FRAME - 256);
	buf_addf(&tail, "%s/%s", dir, a);
	buf_add(&tail, "", 1);
	if (b != NULL) {
		buf_addf(&tail, "%s/%s", dir, b);
		buf_add(&tail, "", 1);
	}
	co_files(co, op, 0, 0, arg, tail.data, tail.len, FILES_MS);
}

static void read_file(struct co *co, const char *dir, const char *name)
{
	AUTO(buf) tail = BUF_INIT(LIMIT_PATH * 2);
	buf_addf(&tail, "%s/%s", dir, name);
	buf_add(&tail, "", 1);
	co_files(co, FILES_READ, 0, CONF_READ_MAX, FILES_F_PARTIAL, tail.data, tail.len, FILES_MS);
}

/* What an earlier worker had PostgreSQL wait for stays until ha_step decides anew. */
static void take_ssn(struct pgctx *p, const struct co *co)
{
	char ssn[sizeof(p->ssn)];
	pgctx_know_ssn(p);
	if (co->ok && conf_is_ours(buf_str(&co->data), co->data.len) &&
		sync_names_of_conf(buf_str(&co->data), co->data.len, ssn, sizeof(ssn))) {
		bool fits = pgctx_set_ssn(p, true, ssn);
		INVARIANT(fits);
	}
}

#define STANDBY_SLOTS "synchronized_standby_slots"

/* An empty list after a restart of the agent would let logical consumers pass the standbys. */
static void take_standby_slots(struct pgctx *p, const struct co *co)
{
	if (!p->standby_slots_known && co->ok)
		setting_of_conf(STANDBY_SLOTS, buf_str(&co->data), co->data.len, p->standby_slots,
			sizeof(p->standby_slots));
}

/* Called after FILES_READ of postgresql.conf. Until a new worker has chosen the upstream, only that
 * file names it. */
static enum err_code render_files(struct seq_render *s, const struct co *co, struct err *err)
{
	struct pgctx *p = s->p;
	bool from_file =
		s->keeps_upstream && !p->follow_known && p->target.kind == TARGET_NONE && co->ok;
	return render_all(p, s->role, s->keeps_upstream ? &p->target : &s->target,
		from_file ? &co->data : NULL, s->for_start ? s->control : NULL, &s->texts, err);
}

#define RENDER_FAIL(s, co, what)                                                                   \
	do {                                                                                       \
		render_texts_done(&(s)->texts);                                                    \
		CO_RETURN(co, false, "%s: %s", what, (co)->note);                                  \
	} while (0)

static void write_step(struct co *co)
{
	struct seq_render *s =
		(struct seq_render *)((char *)co - offsetof(struct seq_render, writer));
	struct pgctx *p = s->p;
	struct err err = ERR_INIT;
	char conf[LIMIT_NAME + 8], base[LIMIT_NAME + 16];
	snprintf(conf, sizeof(conf), "%s.conf", p->conf_name);
	snprintf(base, sizeof(base), "%s.base.conf", p->conf_name);
	CO_BEGIN(co);
	s->changed = s->is_users = false;
	if (!p->found) {
		s->found = (struct seq_found){ .p = p };
		co_call(co, &s->found.co, seq_found_step);
		CO_WAIT(co);
		if (!co->ok)
			CO_RETURN(co, false, "%s", co->note);
	}
	if (s->for_start)
		address_start(p);
	/* What a command makes is a primary, also while it recovers. */
	if (p->bootstrapping && p->custom_bootstrap)
		s->role = PG_ROLE_PRIMARY;
	s->trial = (struct seq_trial){ .p = p, .role = s->role, .anew = s->new_program };
	co_call(co, &s->trial.co, seq_trial_step);
	CO_WAIT(co);
	if (co->cancelled)
		CO_RETURN(co, false, "cancelled");
	read_file(co, p->config_dir, conf);
	CO_WAIT(co);
	if (!co->ok && co->sys_errno != ENOENT)
		RENDER_FAIL(s, co, conf);
	if (!p->ssn_known)
		take_ssn(p, co);
	take_standby_slots(p, co);
	s->is_users = co->ok && !conf_is_ours(buf_str(&co->data), co->data.len);
	s->texts = (struct render_texts)RENDER_TEXTS_INIT;
	if (render_files(s, co, &err) != ERR_OK) {
		render_texts_done(&(s)->texts);
		CO_RETURN(co, false, "configuration: %s", err.text);
	}
	/* The user's own file becomes the base file once; one with our header never does. */
	if (render_uses_base(p) && s->is_users) {
		file_op2(co, FILES_RENAME, FILES_F_IF_ABSENT, p->config_dir, conf, base);
		CO_WAIT(co);
		/* Not there any more: another sequence has just done the same. */
		if (!co->ok && co->sys_errno != ENOENT)
			RENDER_FAIL(s, co, "base configuration");
	} else if (render_uses_base(p) && s->for_start) {
		read_file(co, p->config_dir, base);
		CO_WAIT(co);
		if (!co->ok && co->sys_errno == ENOENT) {
			/* Somebody removed it; without it PostgreSQL would not start. */
			log_warning(
				"%s/%s is missing: creating an empty file", p->config_dir, base);
			file_op2(co, FILES_CREATE_EMPTY, 0, p->config_dir, base, NULL);
			CO_WAIT(co);
		}
		if (!co->ok)
			RENDER_FAIL(s, co, "base configuration");
	}
	write_file(s, p->config_dir, conf, &s->texts.conf);
	CO_WAIT(co);
	if (!co->ok)
		RENDER_FAIL(s, co, "postgresql.conf");
	s->changed |= s->put.changed;
	for (s->file = RULES_HBA; s->file < RULES_FILES; s->file++) {
		s->rules = (struct seq_rules_write){ .p = p,
			.file = s->file,
			.text = s->file == RULES_HBA ? &s->texts.hba : &s->texts.ident,
			.for_start = s->for_start };
		co_call(co, &s->rules.co, seq_rules_write_step);
		CO_WAIT(co);
		if (!co->ok) {
			render_texts_done(&s->texts);
			CO_RETURN(co, false, "%s", co->note);
		}
		s->changed |= s->rules.changed;
	}
	if (s->texts.pass.len > 0) {
		write_path(s, p->pgpass, &s->texts.pass, 0600);
		CO_WAIT(co);
		if (!co->ok)
			RENDER_FAIL(s, co, "passfile");
		passfile_written(p, &s->texts.pass);
	}
	if (s->signal_file != NULL) {
		co_files(co, FILES_CREATE_EMPTY, 0, 0, 0, s->signal_file,
			strlen(s->signal_file) + 1, FILES_MS);
		CO_WAIT(co);
		if (!co->ok)
			RENDER_FAIL(s, co, s->signal_file);
	}
	if (s->texts.recovery.len > 0) {
		write_file(s, p->data_dir, "recovery.conf", &s->texts.recovery);
		CO_WAIT(co);
		if (!co->ok)
			RENDER_FAIL(s, co, "recovery.conf");
		s->changed |= s->put.changed;
	}
	if (p->major >= 12 && !render_keeps_recovery(p)) {
		clean_auto_conf(co);
		CO_WAIT(co);
		if (!co->ok)
			RENDER_FAIL(s, co, "postgresql.auto.conf");
	}
	/* ALTER SYSTEM overrides our file, and commits would not wait for the standbys that /sync
	 * names (S7). */
	if (p->ssn_managed) {
		clean_auto_conf_ssn(co);
		CO_WAIT(co);
		if (!co->ok)
			RENDER_FAIL(s, co, "postgresql.auto.conf");
		if (co->value > 0)
			log_warning("removed synchronous_standby_names from postgresql.auto.conf: "
				    "ALTER "
				    "SYSTEM cannot override synchronous_mode; change that with "
				    "pgregentctl edit-config");
		s->changed |= co->value > 0;
	}
	if (settings_manage_standby_slots(p->set, p->major)) {
		co_files(co, FILES_AUTO_CONF_CLEAN, 0, 0, 0, STANDBY_SLOTS, sizeof(STANDBY_SLOTS),
			FILES_MS);
		CO_WAIT(co);
		if (!co->ok)
			RENDER_FAIL(s, co, "postgresql.auto.conf");
		if (co->value > 0)
			log_warning(
				"removed " STANDBY_SLOTS " from postgresql.auto.conf: the agent "
				"manages it");
		s->changed |= co->value > 0;
	}
	render_texts_done(&(s)->texts);
	CO_END(co);
}

void seq_render_step(struct co *co)
{
	struct seq_render *s = (struct seq_render *)co;
	CO_BEGIN(co);
	/* A reload and a new upstream may come together, as when a running server is taken over:
	 * the second would look for a file that the first has just renamed. */
	while (s->p->rendering) {
		co_sleep(co, TURN_MS);
		CO_WAIT(co);
	}
	s->p->rendering = true;
	co_call(co, &s->writer, write_step);
	CO_WAIT(co);
	s->p->rendering = false;
	CO_RETURN(co, co->ok, "%s", co->note);
	CO_END(co);
}
