/* Which settings wait for a restart of PostgreSQL. See render.h. Worker process. */
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "worker/postgres/config/libraries.h"
#include "worker/postgres/config/parameters.h"
#include "worker/postgres/config/render.h"

/* The server marks a setting that its files changed; those on the command line we compare
 * ourselves, too. What comes after a restart stands in the files, or is the default. */
void render_pending_sql(struct buf *out)
{
	buf_adds(out, "SELECT s.name, s.setting, s.unit, s.vartype, s.pending_restart, "
		      "coalesce(f.setting, s.boot_val), (extract(epoch FROM clock_timestamp() - "
		      "pg_conf_load_time()) * 1000)::bigint FROM pg_settings s LEFT JOIN (SELECT "
		      "DISTINCT ON (lower(name)) lower(name) AS name, setting FROM "
		      "pg_file_settings ORDER BY lower(name), seqno DESC) f ON f.name = "
		      "lower(s.name) WHERE s.name <> 'hot_standby' AND (s.pending_restart OR "
		      "s.name IN ('" LIBRARIES_SETTING "'");
	for (unsigned i = 0; i < params_ours_count; i++) {
		if (params_ours[i].cmdline)
			buf_addf(out, ", '%s'", params_ours[i].name);
	}
	buf_adds(out, "))");
}

/* The command line takes precedence over any file, also over ALTER SYSTEM. */
static bool on_command_line(const char *name)
{
	for (unsigned i = 0; i < params_ours_count; i++) {
		if (params_ours[i].cmdline && str_eq(params_ours[i].name, name))
			return true;
	}
	return false;
}

/* A value in another encoding, such as a path, must not hide that a restart is pending. */
static json_t *shown(struct buf *value)
{
	if (value->len > 0)
		utf8_repair(value->data, '?');
	return json_string(buf_str(value));
}

static void add_pending(json_t *map, const json_t *params, const PGresult *res, int row)
{
	const char *name = PQgetvalue(res, row, 0), *vartype = PQgetvalue(res, row, 3);
	const char *unit = PQgetisnull(res, row, 2) ? NULL : PQgetvalue(res, row, 2);
	const char *setting = PQgetvalue(res, row, 1);
	const json_t *v = params_get(params, name);
	AUTO(buf) old = BUF_INIT(4096);
	AUTO(buf) text = BUF_INIT(4096);
	AUTO(buf) new_ = BUF_INIT(4096);
	if (v != NULL)
		params_text(v, &text);
	bool marked = PQgetvalue(res, row, 4)[0] == 't' && !(v != NULL && on_command_line(name));
	bool differs = v != NULL && !params_equal(vartype, unit, setting, buf_str(&text));
	if (params_is_recovery(name) || (!marked && !differs))
		return;
	params_pretty(setting, vartype, unit, &old);
	params_pretty(marked ? PQgetvalue(res, row, 5) : buf_str(&text), vartype, unit, &new_);
	/* A change that was taken back: the server keeps its mark until it restarts. */
	if (str_eq(buf_str(&old), buf_str(&new_)))
		return;
	json_object_set_new(map, name,
		json_pack("{s:o,s:o}", "old_value", shown(&old), "new_value", shown(&new_)));
}

/* The next start adds the module to what the files say. PostgreSQL's mark does not know that. */
static void add_pending_libraries(json_t *map, const struct pgctx *p, const PGresult *res, int row)
{
	AUTO(buf) old = BUF_INIT(LIMIT_CONNINFO * 2);
	AUTO(buf) new_ = BUF_INIT(LIMIT_CONNINFO * 2);
	buf_adds(&old, PQgetvalue(res, row, 1));
	if (render_loads_commit_module(p))
		libraries_add_commit_module(PQgetvalue(res, row, 5), &new_);
	else if (PQgetvalue(res, row, 4)[0] == 't')
		buf_adds(&new_, PQgetvalue(res, row, 5));
	else
		return;
	if (!str_eq(buf_str(&old), buf_str(&new_)))
		json_object_set_new(map, LIBRARIES_SETTING,
			json_pack(
				"{s:o,s:o}", "old_value", shown(&old), "new_value", shown(&new_)));
}

bool render_loaded(const PGresult *res, int64_t since_ms)
{
	int64_t age_ms;
	return res != NULL && PQntuples(res) > 0 && str_to_i64(PQgetvalue(res, 0, 6), &age_ms) &&
	       age_ms <= since_ms;
}

void render_take_pending(struct pgctx *p, const PGresult *res)
{
	struct err err = ERR_INIT;
	json_t *params = NULL, *map = json_object();
	if (render_parameters(p, &params, &err) != ERR_OK)
		log_error("could not determine which settings need a restart: %s", err.text);
	for (int i = 0; params != NULL && res != NULL && i < PQntuples(res); i++) {
		if (str_eq(PQgetvalue(res, i, 0), LIBRARIES_SETTING))
			add_pending_libraries(map, p, res, i);
		else
			add_pending(map, params, res, i);
	}
	json_decref(params);
	if (json_object_size(map) == 0) {
		json_decref(map);
		map = NULL;
	}
	pgctx_set_pending(p, map);
}
