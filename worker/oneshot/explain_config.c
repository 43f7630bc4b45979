/* --explain-config: prints each value in effect with its source. See explain_config.h. */
#include "worker/oneshot/explain_config.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/config/load/setting.h"
#include "common/config/show.h"
#include "common/config/value.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "worker/config/config.h"
#include "worker/oneshot/oneshot.h"

/* A longer key or value moves the rest of its own line, not that of all lines. */
#define KEY_COLUMNS   56
#define VALUE_COLUMNS 24
#define LINE_BYTES    (1024 * 1024)

/* ---- one key ---- */

static void add_value(const char *key, const json_t *value, struct buf *out)
{
	if (value == NULL || json_is_null(value))
		buf_adds(out, value == NULL ? "(not set)" : "null");
	else if (json_is_boolean(value))
		buf_adds(out, json_is_true(value) ? "true" : "false");
	else if (str_eq(json_string_value(value), ""))
		buf_adds(out, "''");
	else
		show_value(key, value, out);
}

/* Rules get a line each, so elsewhere their number is enough. */
static bool is_rule_list(const char *key, const json_t *value)
{
	const char *last = schema_last_key(key);
	return json_array_size(value) > 0 &&
	       (str_starts(last, "pg_hba") || str_starts(last, "pg_ident"));
}

static void add_offer(const char *key, const char *verb, const json_t *offer, struct buf *out)
{
	const json_t *value = json_object_get(offer, "value");
	buf_addf(out, "%s%s ", out->len > 0 ? "; " : "", verb);
	if (is_rule_list(key, value))
		buf_addf(out, "%zu rule%s", json_array_size(value),
			json_array_size(value) == 1 ? "" : "s");
	else
		add_value(key, value, out);
	buf_addf(out, " (%s)", json_path_str(offer, "source"));
}

static const struct schema_row *dynamic_row(const char *key)
{
	char path[256];
	return str_format(path, sizeof(path), VALIDATE_DYNAMIC ".%s", key) ? schema_find(path)
									   : NULL;
}

/* "30min" and 1800, or "on" and true, are not different values. */
static bool same_meaning(const char *key, const json_t *a, const json_t *b)
{
	char x[64], y[64];
	int64_t m, n;
	bool p, q;
	if (json_same(a, b))
		return true;
	if (!json_text(a, x, sizeof(x)) || !json_text(b, y, sizeof(y)))
		return false;
	const struct schema_row *row = dynamic_row(key);
	const char *unit = row != NULL ? row->unit : NULL;
	return str_eq_nocase(x, y) ||
	       (value_parse_bool(x, &p) && value_parse_bool(y, &q) && p == q) ||
	       (value_parse_int(x, unit, &m) && value_parse_int(y, unit, &n) && m == n);
}

/* The row of ttl, loop_wait or retry_timeout. NULL for any other key. */
static const struct schema_row *timing_row(const char *key)
{
	const struct schema_row *row = dynamic_row(key);
	return row != NULL && row->read_first ? row : NULL;
}

static bool is_timing(const char *key)
{
	return timing_row(key) != NULL;
}

static int64_t default_timing(const char *key)
{
	return setting_default(timing_row(key)->path);
}

static void add_adjustment(
	const struct explanation *x, const char *key, const json_t *from, struct buf *out)
{
	buf_adds(out, "; adjusted");
	if (from != NULL) {
		buf_adds(out, " from ");
		add_value(key, from, out);
	}
	if (!is_timing(key))
		return;
	char text[64];
	double given = 0;
	if (from == NULL || !json_text(from, text, sizeof(text)) ||
		!value_parse_real(text, NULL, &given))
		given = (double)default_timing(key);
	long long used = json_integer_value(json_object_get(x->effective, key));
	if (given < (double)used)
		buf_addf(out, ": the minimum is %lld%s", used,
			x->all_pgregent || str_eq(key, "loop_wait")
				? ""
				: " while a member runs Patroni");
	else if (given < (double)used + 1)
		buf_adds(out, ": only whole seconds count");
	else if (str_eq(key, "ttl"))
		buf_addf(out, ": the maximum is %lld", used);
	else
		buf_adds(out, ": loop_wait + 2 * retry_timeout must not exceed ttl");
}

/* Returns the value to print, and writes where it comes from and what it overrides. */
static const json_t *explain_key(const struct explanation *x, const char *key, struct buf *out)
{
	const json_t *value = json_object_get(x->effective, key),
		     *list = json_object_get(x->offers, key);
	json_t *winner = offers_winner(x, key);
	const json_t *given = json_object_get(winner, "value");
	if (json_is_null(value))
		value = NULL;
	if (winner != NULL && value == NULL && !json_is_null(given)) {
		offers_reject(x, key,
			str_starts(key, OFFERS_PARAMETERS)
				? "this version of PostgreSQL has no such parameter"
				: OFFERS_UNUSABLE);
		winner = NULL;
	}
	if (winner != NULL && !json_is_null(given) && value != NULL) {
		buf_adds(out, json_path_str(winner, "source"));
		if (same_meaning(key, given, value))
			value = given;
		else
			add_adjustment(x, key, given, out);
	} else {
		winner = NULL;
		buf_adds(out, value != NULL ? "default" : "");
		if (is_timing(key) && json_integer_value(value) != default_timing(key))
			add_adjustment(x, key, NULL, out);
	}
	for (size_t i = json_array_size(list); i-- > 0;) {
		const json_t *offer = json_array_get(list, i);
		const char *ignored = json_path_str(offer, "ignored");
		if (offer == winner)
			continue;
		add_offer(key,
			ignored != NULL					? "ignores"
			: json_is_null(json_object_get(offer, "value")) ? "unset by"
									: "overrides",
			offer, out);
		if (ignored != NULL)
			buf_addf(out, ": %s", ignored);
	}
	return value;
}

/* ---- output ---- */

/* rows: NULL, or the JSON array that gets the line instead. */
static void print_line(
	json_t *rows, const char *key, const char *index, const json_t *value, const char *source)
{
	AUTO(buf) name = BUF_INIT(LINE_BYTES);
	AUTO(buf) shown = BUF_INIT(LINE_BYTES);
	AUTO(buf) origin = BUF_INIT(LINE_BYTES);
	buf_add_shown(&name, key);
	buf_adds(&name, index);
	add_value(key, value, &shown);
	buf_add_shown(&origin, source);
	if (rows != NULL) {
		json_array_append_new(rows, json_pack("{s:s,s:s?,s:s}", "key", buf_str(&name),
						    "value", value != NULL ? buf_str(&shown) : NULL,
						    "source", buf_str(&origin)));
		return;
	}
	printf("%-*s = %-*s  %s\n", KEY_COLUMNS, buf_str(&name), VALUE_COLUMNS, buf_str(&shown),
		buf_str(&origin));
}

static void print_key(const struct explanation *x, const char *key, json_t *rows)
{
	AUTO(buf) source = BUF_INIT(LINE_BYTES);
	const json_t *value = explain_key(x, key, &source);
	if (!is_rule_list(key, value)) {
		print_line(rows, key, "", value, buf_str(&source));
		return;
	}
	for (size_t i = 0; i < json_array_size(value); i++) {
		char index[24];
		snprintf(index, sizeof(index), ".%zu", i);
		print_line(rows, key, index, json_array_get(value, i), buf_str(&source));
	}
}

static enum err_code print_all(const struct explanation *x, bool json, struct err *err)
{
	json_auto_t *all = json_copy(x->offers);
	json_object_update_missing(all, x->effective);
	AUTO_FREE const char **keys = calloc(json_object_size(all) + 1, sizeof(*keys));
	size_t count = 0;
	const char *key;
	json_t *unused;
	if (keys == NULL)
		return err_set(err, ERR_NOMEM, 0, "out of memory");
	json_object_foreach(all, key, unused) keys[count++] = key;
	qsort(keys, count, sizeof(*keys), str_order);
	json_auto_t *doc = json ? json_pack("{s:[],s:[]}", "remarks", "settings") : NULL;
	for (const char *p = buf_str(&x->remarks); *p != '\0';) {
		size_t n = strcspn(p, "\n");
		if (json)
			json_array_append_new(json_object_get(doc, "remarks"), json_stringn(p, n));
		else
			printf("# %.*s\n", (int)n, p);
		p += n + (p[n] == '\n');
	}
	for (size_t i = 0; i < count; i++)
		print_key(x, keys[i], json_object_get(doc, "settings"));
	if (json && json_dumpf(doc, stdout, JSON_INDENT(2) | JSON_ENSURE_ASCII) == 0)
		printf("\n");
	return fflush(stdout) == 0 ? ERR_OK
				   : err_set(err, ERR_SYS, errno, "could not write the output");
}

static enum err_code explain(struct explanation *x, const struct options *o, struct err *err)
{
	enum err_code rc = oneshot_load(o, &x->local, &x->files, err);
	if (rc != ERR_OK)
		return err->code;
	if (json_object_size(x->local.tree) == 0)
		return config_refused(&x->local, err);
	local_fit(&x->local, NULL);
	fputs(buf_str(&x->local.notes), stderr);
	/* The variables are read again, and a DCS that fails is reported in the output. */
	log_set_level(LOG_CRITICAL);
	inputs_read(x);
	effective_prepare(x);
	rc = offers_collect(x, err);
	if (rc != ERR_OK)
		return rc;
	effective_compute(x);
	rc = print_all(x, o->json, err);
	/* A configuration that the agent refuses is explained too: the source is what one looks
	 * for. */
	if (rc == ERR_OK && config_refused(&x->local, err) != ERR_OK)
		return err_wrap(err, "the agent would not start");
	return rc;
}

int oneshot_explain(const struct options *o)
{
	struct err err = ERR_INIT;
	struct explanation x = {
		.remarks = BUF_INIT(65536), .offers = json_object(), .effective = json_object()
	};
	enum err_code rc = explain(&x, o, &err);
	if (rc != ERR_OK)
		fprintf(stderr, "%s\n", err.text);
	local_done(&x.local);
	settings_done(&x.settings);
	buf_done(&x.remarks);
	json_decref(x.files);
	json_decref(x.dynamic);
	json_decref(x.altered);
	json_decref(x.postgresql);
	json_decref(x.offers);
	json_decref(x.effective);
	return rc != ERR_OK;
}
