/* pgregent set --memory: sizes this node again, in its own file. It also works while the agent is
 * stopped, because PostgreSQL may not start after the machine has shrunk. pgregent-setup. */
#include <stdio.h>
#include <stdlib.h>

#include "common/config/params.h"
#include "common/config/quantity.h"
#include "common/core/str.h"
#include "common/core/wait.h"
#include "common/ext/json.h"
#include "common/ext/sql.h"
#include "worker/programs/etcd/managed/node_lock.h"
#include "worker/programs/etcd/managed/private_files.h"
#include "worker/programs/setup/setup.h"

#define LOADED_MS 30000 /* a node at rest looks for RELOAD_FILE every 5 s */
#define POLL_MS	  250

/* A setting of the role or the database would hide the server's value from this session. */
static const char setting_sql[] =
	"SELECT pg_size_bytes(current_setting(name)) / 1048576, pending_restart,"
	" EXISTS (SELECT FROM pg_file_settings f WHERE lower(f.name) = s.name"
	" AND f.sourcefile LIKE '%/postgresql.auto.conf'), source LIKE '%user' OR source = "
	"'database'"
	" FROM pg_settings s WHERE name = $1";

struct resize {
	int64_t memory_mb;
	struct sizes wanted;
	json_t *changes; /* {NAME: the new text} */
	struct {
		const json_t *before;	   /* NULL = the file has no such line */
		bool kept;		   /* The file keeps another value than the wanted one. */
		const char *overridden_by; /* NULL = the value of default_parameters applies */
	} rows[SIZE_COUNT];
	bool observed, needs_restart;
};

static void resize_done(struct resize *r)
{
	json_decref(r->changes);
}

static void take_directories(struct setup *s)
{
	const json_t *options = json_path(s->tree, "postgresql.basebackup");
	const char *wal_dir = json_path_str(options, "waldir");
	for (size_t i = 0; wal_dir == NULL && i < json_array_size(options); i++)
		wal_dir = json_path_str(json_array_get(options, i), "waldir");
	snprintf(s->wal_dir, sizeof(s->wal_dir), "%s", wal_dir != NULL ? wal_dir : "");
	snprintf(s->data_dir, sizeof(s->data_dir), "%s",
		json_path_or_empty(s->tree, "postgresql.data_dir"));
}

/* An adopted server has its sizes in its own postgresql.conf, which a new line would override. */
static void plan(const struct setup *s, const json_t *dynamic, struct resize *r)
{
	const json_t *defaults = json_path(s->tree, "postgresql.default_parameters");
	bool is_adopted = json_is_true(json_object_get(s->registry, "adopted"));
	struct sizes found = { { 0 } };
	for (unsigned i = 0; i < SIZE_COUNT; i++) {
		r->rows[i].before = params_get(defaults, size_names[i]);
		const char *text = json_string_value(r->rows[i].before);
		if (text == NULL || !quantity_parse(text, "MB", &found.mb[i]) ||
			found.mb[i] > INT32_MAX)
			found.mb[i] = 0;
	}
	unsigned recognized = sizing_recognize(s, &found);
	for (unsigned i = 0; i < SIZE_COUNT; i++) {
		const char *name = size_names[i];
		bool is_users = r->rows[i].before != NULL ? (recognized >> i & 1) == 0 : is_adopted;
		bool differs = found.mb[i] != r->wanted.mb[i];
		r->rows[i].kept = differs && is_users && !s->o.force;
		if (differs && !r->rows[i].kept)
			json_object_set_new(r->changes, name, sizing_text(r->wanted.mb[i]));
		if (params_get(json_path(s->tree, "postgresql.parameters"), name) != NULL)
			r->rows[i].overridden_by = "postgresql.parameters of this file";
		else if (params_get(json_path(dynamic, "postgresql.parameters"), name) != NULL)
			r->rows[i].overridden_by = "pgregentctl edit-config";
	}
}

static enum err_code store(const struct setup *s, const struct resize *r, struct err *err)
{
	AUTO(buf) text = BUF_INIT(PRIVATE_FILE_MAX);
	if (json_object_size(r->changes) > 0 &&
		(config_sizes_replace(s, r->changes, &text, err) != ERR_OK ||
			config_address_write(s, &text, err) != ERR_OK))
		return err->code;
	/* Also without a change, because an earlier run may have been interrupted here. */
	return private_write(s->state_dir, RELOAD_FILE, "", NULL, err);
}

/* Returns whether the server has read the value, or cannot show it. */
static bool observe_size(PGconn *conn, unsigned i, struct resize *r)
{
	PGresult *row = sql_run_params(conn, setting_sql,
		(struct sql_params){ .values = &size_names[i], .count = 1 }, SQL_SHORT_MS);
	bool is_read = false;
	if (PQresultStatus(row) == PGRES_TUPLES_OK && PQntuples(row) == 1) {
		bool pending = str_eq(PQgetvalue(row, 0, 1), "t");
		if (str_eq(PQgetvalue(row, 0, 2), "t"))
			r->rows[i].overridden_by = "ALTER SYSTEM";
		r->needs_restart |= pending;
		bool is_wanted = strtoll(PQgetvalue(row, 0, 0), NULL, 10) == r->wanted.mb[i];
		is_read = is_wanted != pending || r->rows[i].kept ||
			  r->rows[i].overridden_by != NULL || str_eq(PQgetvalue(row, 0, 3), "t");
	}
	PQclear(row);
	return is_read;
}

static enum err_code observe(const struct setup *s, struct resize *r, struct err *err)
{
	char port[16];
	snprintf(port, sizeof(port), "%lld",
		(long long)json_path_int(registry_node(s->registry, s->name), "postgres"));
	const char *role = json_is_true(json_object_get(s->registry, "adopted"))
				   ? ADMIN_ROLE
				   : json_path_str(s->registry, "superuser");
	PGconn *conn = node_login(s, s->host, port, role, NULL);
	enum err_code rc = ERR_OK;
	for (struct wait w = wait_begin(LOADED_MS, POLL_MS);
		rc == ERR_OK && !r->observed && PQstatus(conn) == CONNECTION_OK;) {
		alive_say(ALIVE_S);
		r->needs_restart = false;
		r->observed = true;
		for (unsigned i = 0; i < SIZE_COUNT; i++)
			r->observed &= observe_size(conn, i, r);
		if (!r->observed && !wait_more(&w))
			rc = err_set(err, ERR_TIMEOUT, 0,
				"%s has the sizes, but PostgreSQL has not read them after %d s: run pgregentctl reload, and repeat this command",
				s->config, LOADED_MS / 1000);
	}
	PQfinish(conn);
	return rc;
}

static void print_row(const struct resize *r, unsigned i)
{
	json_auto_t *text = sizing_text(r->wanted.mb[i]);
	const char *name = size_names[i], *wanted = json_string_value(text);
	const json_t *before = r->rows[i].before;
	AUTO_FREE char *number = json_dumps(before, JSON_ENCODE_ANY);
	const char *was = json_is_string(before) ? json_string_value(before) : number;
	if (r->rows[i].kept && before == NULL)
		printf("  %s stays as the adopted server has it; --force sets %s", name, wanted);
	else if (r->rows[i].kept)
		printf("  %s stays %s, which looks edited; --force sets %s", name, was, wanted);
	else if (json_object_get(r->changes, name) != NULL)
		printf("  %s %s, was %s", name, wanted, before != NULL ? was : "not set");
	else
		printf("  %s %s, as before", name, wanted);
	if (r->rows[i].overridden_by != NULL)
		printf("; the value of %s takes precedence", r->rows[i].overridden_by);
	printf("\n");
}

static void print_text(const struct setup *s, const struct resize *r)
{
	json_auto_t *memory = sizing_text(r->memory_mb);
	printf("Sized %s for %s of memory, in %s:\n", s->name, json_string_value(memory),
		s->config);
	for (unsigned i = 0; i < SIZE_COUNT; i++)
		print_row(r, i);
	if (!r->observed)
		printf("PostgreSQL has not confirmed these sizes. They apply from its next start.\n");
	else if (r->needs_restart)
		printf("PostgreSQL must be restarted for shared_buffers: pgregentctl restart --rolling\n");
	else
		printf("PostgreSQL needs no restart for these sizes.\n");
}

static void print_result_json(const struct resize *r)
{
	json_t *sizes = json_object();
	for (unsigned i = 0; i < SIZE_COUNT; i++)
		json_object_set_new(sizes, size_names[i],
			json_pack("{s:O?,s:o,s:b,s:s?}", "before", r->rows[i].before, "sized",
				sizing_text(r->wanted.mb[i]), "kept", r->rows[i].kept,
				"overridden_by", r->rows[i].overridden_by));
	print_json(json_pack("{s:b,s:o,s:o}", "changed", json_object_size(r->changes) > 0, "sizes",
		sizes, "needs_restart",
		r->observed ? json_boolean(r->needs_restart) : json_null()));
}

static enum err_code ask_operations(struct setup *s, json_t *warnings, struct err *err)
{
	AUTO(entry) e = { .doc = NULL };
	if (registry_change(&s->node, s->registry, DCS_PATIENCE_MS, NULL, NULL, &e, err) != ERR_OK)
		return err_wrap(
			err, "nothing was changed; with the agent stopped, --memory needs no DCS");
	return node_lock_ask(&s->node, &e, CMD_SET, s->name, false, warnings, err);
}

enum err_code command_set_memory(struct setup *s, struct err *err)
{
	AUTO(resize) r = { .changes = json_object() };
	json_auto_t *warnings = json_array();
	if (node_files_open(s, err) != ERR_OK)
		return err->code;
	if (s->o.witness)
		return err_set(err, ERR_INVAL, 0, "--memory: a witness runs no PostgreSQL");
	bool agent_runs = node_store_pid(s) != 0;
	if (agent_runs && ask_operations(s, warnings, err) != ERR_OK)
		return err->code;
	int64_t machine_mb = sizing_machine_mb(s);
	r.memory_mb = s->o.memory_mb > 0 ? s->o.memory_mb : machine_mb;
	if (r.memory_mb > machine_mb)
		json_array_append_new(warnings,
			json_sprintf(
				"this node has only %lldMB of memory, so PostgreSQL may not start with these sizes.",
				(long long)machine_mb));
	take_directories(s);
	r.wanted = sizing_for(s, r.memory_mb);
	json_auto_t *dynamic = dynamic_configuration(s);
	plan(s, dynamic, &r);
	if (store(s, &r, err) != ERR_OK)
		return err->code;
	print_warnings(warnings);
	enum err_code rc = agent_runs ? observe(s, &r, err) : ERR_OK;
	if (s->o.json)
		print_result_json(&r);
	else
		print_text(s, &r);
	return rc;
}
