/* PostgreSQL's own word on its settings. See settings_check.h. */
#include "worker/postgres/config/settings_check.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "common/config/params.h"
#include "common/core/hash.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/core/ipc/files_msgs.h"
#include "common/core/ipc/supervisor_contract.h"
#include "worker/postgres/config/file_text.h"
#include "worker/postgres/config/render.h"

#define TRIAL_MS   2000 /* of one round; a start may wait for it under its lease */
#define FILES_MS   2000
#define ROUNDS_MAX 4 /* unknown names are told in the first, wrong values in the second */
#define NAMES_MAX  4096
#define VALUE_MAX  65536

/* ---- the file ---- */

/* These change where and how the program speaks: they come last, so that it can be understood until
 * then. */
static bool changes_messages(const char *name)
{
	return strncasecmp(name, "log_", 4) == 0 || strncasecmp(name, "lc_", 3) == 0;
}

static int by_turn(const void *a, const void *b)
{
	const char *x = *(const char *const *)a, *y = *(const char *const *)b;
	int last = changes_messages(x) - changes_messages(y);
	return last != 0 ? last : strcmp(x, y);
}

void trial_text(const json_t *params, const json_t *refused, int32_t version, struct buf *out)
{
	const char *names[NAMES_MAX];
	const char *name;
	json_t *value;
	size_t n = 0;
	json_object_foreach((json_t *)params, name, value)
	{
		/* It would have another directory's postgresql.auto.conf read. */
		if (n < NAMES_MAX && !str_eq_nocase(name, "data_directory") &&
			params_get(refused, name) == NULL)
			names[n++] = name;
	}
	qsort(names, n, sizeof(*names), by_turn);
	for (size_t i = 0; i < n; i++) {
		AUTO(buf) text = BUF_INIT(VALUE_MAX);
		AUTO(buf) note = BUF_INIT(VALUE_MAX);
		value = json_object_get(params, names[i]);
		if (json_is_null(value) || params_is_recovery(names[i]) || !conf_name_ok(names[i]))
			continue;
		(void)params_check(names[i], value, version, false, &text, &note);
		if (!text.failed)
			conf_write_line(out, names[i], buf_str(&text));
	}
}

/* ---- the answer ---- */

static bool take_name(const char *from, size_t n, char *out, size_t len)
{
	return n > 0 && str_copy_n(out, len, from, n);
}

/* The name that stands in this line of the text. */
static bool name_in_line(const char *text, long line, char *out, size_t len)
{
	for (; line > 1 && text != NULL; line--) {
		text = strchr(text, '\n');
		text = text != NULL ? text + 1 : NULL;
	}
	return text != NULL && take_name(text, strcspn(text, " \n"), out, len);
}

static bool word_in(const char *text, const char *word)
{
	size_t n = strlen(word);
	for (const char *p = text; (p = strcasestr(p, word)) != NULL; p++) {
		bool begins = p == text || (!isalnum((unsigned char)p[-1]) && p[-1] != '_');
		if (begins && !isalnum((unsigned char)p[n]) && p[n] != '_')
			return true;
	}
	return false;
}

/* Whom a message is about: by the line of the file, by the words parameter "x", or by a name that
 * stands in it. */
static bool whom(const char *message, const char *text, const json_t *params, char *out, size_t len)
{
	static const char in_line[] = "\" line ", quoted[] = "parameter \"";
	const char *p = strstr(message, in_line), *name;
	json_t *value;
	if (p != NULL)
		return name_in_line(text, strtol(p + sizeof(in_line) - 1, NULL, 10), out, len);
	p = strstr(message, quoted);
	if (p != NULL) {
		p += sizeof(quoted) - 1;
		return take_name(p, strcspn(p, "\""), out, len);
	}
	json_object_foreach((json_t *)params, name, value)
	{
		if (word_in(message, name))
			return str_copy(out, len, name);
	}
	return false;
}

/* The next message: the text behind its level, then hint and detail. *p moves behind it. */
static bool next_message(const char **p, struct buf *out)
{
	static const char *const begins[] = { "LOG:  ", "ERROR:  ", "FATAL:  " };
	static const char *const more[] = { "HINT:  ", "DETAIL:  " };
	buf_reset(out);
	while (**p != '\0') {
		char line[2048];
		size_t n = strcspn(*p, "\n");
		if (!str_copy_n(line, sizeof(line), *p, n < sizeof(line) ? n : sizeof(line) - 1))
			line[0] = '\0';
		const char *at = NULL;
		for (size_t i = 0; at == NULL && i < ARRAY_LEN(begins); i++) {
			at = strstr(line, begins[i]);
			at = at != NULL ? at + strlen(begins[i]) : NULL;
		}
		if (at != NULL && out->len > 0)
			return true;
		for (size_t i = 0; at == NULL && out->len > 0 && i < ARRAY_LEN(more); i++) {
			at = strstr(line, more[i]);
			at = at != NULL ? at + strlen(more[i]) : NULL;
			buf_adds(out, at != NULL ? "; " : "");
		}
		buf_adds(out, at != NULL ? at : "");
		*p += n + ((*p)[n] == '\n');
	}
	return out->len > 0;
}

static void explain(const char *name, const json_t *value, int32_t version, const char *message,
	struct buf *out)
{
	AUTO(buf) text = BUF_INIT(VALUE_MAX);
	enum param_verdict verdict = params_check(name, value, version, false, &text, out);
	buf_reset(&text); /* it may be a limit by now */
	params_text(value, &text);
	if (verdict == PARAM_DROP && out->len > 0)
		return; /* the table knows better what is allowed */
	buf_reset(out);
	if (strstr(message, "unrecognized configuration parameter") != NULL) {
		buf_addf(out,
			"Removing unexpected parameter=%s value=%s from the config: this "
			"PostgreSQL has no such setting",
			name, buf_str(&text));
		params_hint(name, version, out);
		return;
	}
	/* Name and value stand before it already. */
	const char *more = strstr(message, "; ");
	if (strncmp(message, "invalid value for parameter", 27) == 0)
		message = more != NULL ? more + 2 : "PostgreSQL rejects it";
	buf_addf(out, "Removing parameter=%s from the config due to the invalid value=%s: %s", name,
		buf_str(&text), message);
}

unsigned trial_read(const char *messages, const char *text, const json_t *params, int32_t version,
	json_t *refused)
{
	char name[LIMIT_NAME];
	unsigned found = 0;
	AUTO(buf) message = BUF_INIT(8192);
	while (next_message(&messages, &message)) {
		if (strstr(buf_str(&message), "contains errors") != NULL ||
			strstr(buf_str(&message), "skipping missing") != NULL ||
			!whom(buf_str(&message), text, params, name, sizeof(name)))
			continue;
		const json_t *value = params_get(params, name);
		if (value == NULL || params_get(refused, name) != NULL)
			continue;
		AUTO(buf) note = BUF_INIT(VALUE_MAX);
		explain(name, value, version, buf_str(&message), &note);
		AUTO(buf) shown = BUF_INIT(VALUE_MAX);
		params_text(value, &shown);
		json_t *row =
			json_pack("{s:s, s:s}", "value", buf_str(&shown), "note", buf_str(&note));
		found += row != NULL && json_object_set_new(refused, name, row) == 0;
	}
	return found;
}

/* ---- the sequence ---- */

static uint64_t sign_of(const char *program, const char *text)
{
	return hash_add_str(hash_add_str(HASH_START, program), text);
}

/* Two sequences may write the configuration at a time. */
static bool file_name(const struct seq_trial *s, char *out, size_t len)
{
	return str_format(out, len, "%s/settings.%u", s->p->h->welcome.runtime_dir, s->number % 8);
}

/* False: nothing to ask, the answer is known. */
static bool write_trial(struct seq_trial *s)
{
	struct pgctx *p = s->p;
	char path[LIMIT_PATH], program[LIMIT_PATH];
	struct err err = ERR_INIT;
	AUTO(buf) tail = BUF_INIT(LIMIT_IPC_FRAME - 512);
	if (!file_name(s, path, sizeof(path)) ||
		!pgctx_program(p, "postgres", program, sizeof(program))) {
		co_wake(&s->co, co_ticket(&s->co), false, "path is too long");
		return true;
	}
	buf_add(&tail, path, strlen(path) + 1);
	size_t from = tail.len;
	if (s->round == 0 && render_params(p, s->role, &s->params, &err) != ERR_OK) {
		co_wake(&s->co, co_ticket(&s->co), false, err.text);
		return true;
	}
	trial_text(s->params, s->refused, render_version(p), &tail);
	if (tail.failed) {
		co_wake(&s->co, co_ticket(&s->co), false, "they are too long");
		return true;
	}
	if (s->round == 0) {
		s->sign = sign_of(program, buf_str(&tail) + from);
		p->tried = s->sign == p->tried_sign; /* an old answer is better than none */
		if (p->tried && !s->anew)
			return false;
	}
	co_files(&s->co, FILES_WRITE_ATOMIC, 0600, 0, 0, tail.data, tail.len, FILES_MS);
	return true;
}

/* The shell joins the two outputs: what is kept of the second alone is short. */
static void run_trial(struct seq_trial *s)
{
	AUTO(host_cmd) cmd = HOST_CMD_INIT;
	char program[LIMIT_PATH], path[LIMIT_PATH];
	bool ok = pgctx_program(s->p, "postgres", program, sizeof(program)) &&
		  file_name(s, path, sizeof(path));
	host_cmd_arg(&cmd, "/bin/sh");
	host_cmd_arg(&cmd, "-c");
	host_cmd_arg(&cmd, "exec \"$0\" \"$@\" 2>&1");
	host_cmd_arg(&cmd, program);
	host_cmd_arg(&cmd, "-C");
	host_cmd_arg(&cmd, "server_version_num");
	host_cmd_arg(&cmd, "-D");
	host_cmd_arg(&cmd, s->p->h->welcome.runtime_dir);
	host_cmd_argf(&cmd, "--config-file=%s", path);
	host_cmd_env(&cmd, "LC_ALL", "C");
	if (ok)
		co_job(&s->co, "settings", &cmd, JOB_KEEP_STDOUT | JOB_DIES_WITH_US, TRIAL_MS, 200);
	else
		co_wake(&s->co, co_ticket(&s->co), false, "path is too long");
}

/* The last line is the version. */
static void take_version(struct pgctx *p, const char *output)
{
	int64_t version;
	char line[16];
	size_t n = strlen(output);
	while (n > 0 && isspace((unsigned char)output[n - 1]))
		n--;
	size_t from = n;
	while (from > 0 && isdigit((unsigned char)output[from - 1]))
		from--;
	if (str_copy_n(line, sizeof(line), output + from, n - from) && str_to_i64(line, &version) &&
		version / 10000 == p->major)
		p->version = (int32_t)version;
}

/* True: the file is tried again without what was refused. */
static bool take_answer(struct seq_trial *s)
{
	struct pgctx *p = s->p;
	struct co *co = &s->co;
	const char *output = buf_str(&co->data);
	if (!co->ok && !co->cancelled && !co->timed_out && ++s->round < ROUNDS_MAX) {
		AUTO(buf) text = BUF_INIT(LIMIT_IPC_FRAME);
		trial_text(s->params, s->refused, render_version(p), &text);
		if (trial_read(output, buf_str(&text), s->params, render_version(p), s->refused) >
			0)
			return true;
	}
	if (co->ok) {
		take_version(p, output);
		json_decref(p->refused);
		p->refused = s->refused;
		p->tried_sign = s->sign;
		p->tried = true;
		s->refused = NULL;
	} else if (!co->cancelled) {
		log_warning("could not check the settings with postgres -C, writing them "
			    "unchecked: %.300s",
			output[0] != '\0' ? output : co->note);
	}
	return false;
}

void seq_trial_step(struct co *co)
{
	struct seq_trial *s = (struct seq_trial *)co;
	char path[LIMIT_PATH];
	CO_BEGIN(co);
	s->round = 0;
	s->number = s->p->trial_count++;
	s->params = NULL;
	s->refused = json_object();
	do {
		if (!write_trial(s))
			goto known;
		CO_WAIT(co);
		if (co->ok) {
			run_trial(s);
			CO_WAIT(co);
		}
	} while (take_answer(s));
	if (file_name(s, path, sizeof(path))) {
		co_files(co, FILES_REMOVE, 0, 0, 0, path, strlen(path) + 1, FILES_MS);
		CO_WAIT(co);
	}
known:
	json_decref(s->params);
	json_decref(s->refused);
	s->params = s->refused = NULL;
	CO_RETURN(co, true, "tried");
	CO_END(co);
}
