/* PATCH and PUT /config: the new document is made from the newest view, written by
 * compare-and-swap, and answered as it was written. A view that turns out to be too old is read
 * anew once. Worker process. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/config/access/hba_change.h"
#include "common/config/validate/change.h"
#include "common/config/validate/validate.h"
#include "common/core/ipc/api_contract.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/ext/stop_keys.h"
#include "worker/postgres/config/parameters.h"
#include "worker/postgres/config/render.h"
#include "worker/postgres/config/rules_files.h"
#include "worker/requests/parts.h"

struct config_write {
	struct co co; /* tries the changed lists of rules */
	struct requests *rq;
	uint64_t id;
	bool put, reread;
	bool warnings; /* the API process can take them with the answer */
	json_t *body;
	char *text; /* as it is written */
	bool tried;
	json_t *stored, *next; /* during the trial */
	unsigned list;
	const char *key;
	struct buf rules;
	struct seq_rules_trial trial;
};

static void change(struct config_write *c, const struct cluster *now);

static void done(struct config_write *c, int status, enum api_content content, const char *text)
{
	requests_answer(c->rq, c->id, status, content, text);
	json_decref(c->body);
	free(c->text);
	free(c);
}

/* The values of the request that have no effect, a line each. */
static void add_warnings(const json_t *body, struct buf *out)
{
	static const struct validate_pg names = { .is_setting = params_is_setting };
	static const struct validate_options options = { .pg = &names, .partial = true };
	struct err err = ERR_INIT;
	AUTO(buf) lines = BUF_INIT(16384);
	const char *name;
	json_t *value;
	json_auto_t *given = json_object(), *merged = NULL;
	validate_keys(body, VALIDATE_DYNAMIC, &options, &lines);
	change_check_parameters(NULL, body, &lines);
	/* The parameters that all members share have higher minimums than in PostgreSQL. */
	json_object_foreach(json_path(body, "postgresql.parameters"), name, value)
	{
		if (params_ours_find(name) != NULL && !json_is_null(value))
			json_object_set(given, name, value);
	}
	if (params_merge(given, NULL, &merged, &lines, &err) != ERR_OK)
		return;
	const char *end = lines.len > 0 ? memrchr(lines.data, '\n', lines.len) : NULL;
	if (end != NULL)
		buf_add(out, lines.data, (size_t)(end - lines.data) + 1);
}

static void succeed(struct config_write *c, const char *document)
{
	AUTO(buf) text = BUF_INIT(LIMIT_API_ANSWER);
	if (c->warnings)
		add_warnings(c->body, &text);
	buf_adds(&text, document);
	done(c, 200, API_JSON, text.failed ? document : buf_str(&text));
}

static void on_fresh(const struct dcs_event *e, void *arg)
{
	struct config_write *c = arg;
	/* A write of this member can make the snapshot newer than the read, although the watch has
	 * not yet brought the configuration that the read has. */
	if (e->outcome == DCS_OK && e->cluster != NULL &&
		store_is_newer(c->rq->store, e->cluster) &&
		e->cluster->config_version > c->rq->store->c->config_version) {
		change(c, e->cluster);
		cluster_free(e->cluster);
	} else if (requests_take_read(c->rq, e)) {
		change(c, c->rq->store->c);
	} else {
		done(c, 502, API_PAGE, e->text);
	}
}

/* The watch may be behind what somebody wrote a moment ago; false: that is not it. */
static bool ask_store(struct config_write *c)
{
	if (c->reread)
		return false;
	c->reread = true;
	struct dcs_op op = { .kind = DCS_READ };
	dcs_submit(c->rq->store->dcs, &op, on_fresh, c);
	return true;
}

/* Compact text in the form of the REST interface; freed by the caller. */
static char *python_of(const char *text)
{
	json_auto_t *v = json_read_str(text);
	return v != NULL ? json_python(v) : NULL;
}

static void on_config(const struct dcs_event *e, void *arg)
{
	struct config_write *c = arg;
	store_answered(c->rq->store, e->outcome);
	if (e->outcome == DCS_OK) {
		AUTO_FREE char *text = python_of(c->text);
		turn_want(c->rq->g, "configuration changed");
		succeed(c, text != NULL ? text : c->text);
	} else if (e->outcome != DCS_CONFLICT) {
		done(c, 502, API_PAGE, e->text);
	} else if (!ask_store(c)) {
		done(c, 409, API_PAGE, "the configuration was changed concurrently");
	}
}

/* Only a leader writes a lost /config again, and neither maintenance mode nor a stopped cluster
 * elects one. The request to resume or to start therefore begins with this member's copy. */
static bool ends_state_without_leader(const struct config_write *c)
{
	const struct settings *set = &c->rq->g->set;
	return (set->pause && json_object_get(c->body, "pause") != NULL) ||
	       (set->stopped_cluster && json_object_get(c->body, STOP_CLUSTER_KEY) != NULL);
}

static enum err_code check_values(
	const struct config_write *c, const json_t *stored, const json_t *next, struct err *err)
{
	const struct cluster *now = c->rq->store->c;
	AUTO(buf) old = BUF_INIT(LIMIT_MEMBERS * (LIMIT_NAME + 2));
	for (unsigned i = 0; i < now->member_count; i++) {
		json_auto_t *key = json_read_str(now->members[i].json);
		if (strverscmp(json_path_or_empty(key, "pgregent"), HBA_COMPLETED_SINCE) < 0)
			buf_addf(&old, "%s%s", old.len > 0 ? ", " : "", now->members[i].name);
	}
	return change_check_values(stored, next, err) != ERR_OK
		       ? err->code
		       : hba_change_check(c->rq->g->tree, stored, next, buf_str(&old), err);
}

/* A task may be replacing the data directory. Each member tries the rules again before it uses
 * them. */
static bool can_try_rules(const struct config_write *c)
{
	const struct server *srv = c->rq->server;
	return srv->task == TASK_NONE && srv->pg.major != 0;
}

static void try_rules_step(struct co *co)
{
	struct config_write *c = (struct config_write *)co;
	CO_BEGIN(co);
	for (c->list = 0; c->list < HBA_CHANGE_LISTS && can_try_rules(c); c->list++) {
		c->key = hba_change_text(c->stored, c->next, c->list, &c->rules);
		if (c->key == NULL)
			continue;
		c->trial = (struct seq_rules_trial){ .p = &c->rq->server->pg,
			.file = str_starts(c->key, "pg_hba") ? RULES_HBA : RULES_IDENT,
			.text = &c->rules };
		co_call(co, &c->trial.co, seq_rules_trial_step);
		CO_WAIT(co);
		if (!co->ok)
			CO_RETURN(co, false, HBA_CHANGE_REFUSED, c->key, co->note);
	}
	CO_END(co);
}

static void on_rules_tried(struct co *co, void *arg)
{
	struct config_write *c = arg;
	json_decref(c->stored);
	json_decref(c->next);
	buf_done(&c->rules);
	if (co->result_ok)
		change(c, c->rq->store->c);
	else
		done(c, 400, API_PAGE, co->result_text);
}

/* Returns whether the change has to wait. A list is replaced whole, so one trial is enough, also if
 * the change is made again from a newer view. */
static bool try_rules(struct config_write *c, json_t *stored, json_t *next)
{
	if (c->tried || !hba_change_touches(stored, next))
		return false;
	c->tried = true;
	c->stored = json_incref(stored);
	c->next = json_incref(next);
	c->rules = (struct buf)BUF_INIT(RENDER_TEXT_MAX);
	co_start(&c->co, &c->rq->server->host, try_rules_step, on_rules_tried, c);
	return true;
}

static void change(struct config_write *c, const struct cluster *now)
{
	struct err err;
	json_auto_t *stored = now->config_valid
				      ? json_read(now->config_json, strlen(now->config_json), &err)
				      : NULL;
	bool restores =
		!c->put && !now->config_present && c->reread && ends_state_without_leader(c);
	if (restores)
		stored = json_deep_copy(c->rq->g->dynamic);
	if (!c->put && !json_is_object(stored)) {
		err_set(&err, ERR_LIMIT, 0, CHANGE_UNREADABLE, LIMIT_DCS_VALUE);
		if (!ask_store(c))
			done(c, 503, API_PAGE,
				now->config_unreadable ? err.text
						       : "there is no configuration in the DCS");
		return;
	}
	json_auto_t *next = json_deep_copy(c->put ? c->body : stored);
	bool changed =
		c->put ? stored == NULL || !json_same(stored, next) : json_patch(next, c->body);
	if (!changed && ask_store(c))
		return;
	if (!changed) {
		AUTO_FREE char *same = json_python(c->put ? c->body : stored);
		turn_want(c->rq->g, "configuration");
		succeed(c, same != NULL ? same : "{}");
		return;
	}
	if (!c->put && json_object_size(json_object_get(next, STOP_MEMBERS_KEY)) == 0)
		json_object_del(next, STOP_MEMBERS_KEY); /* The last stopped member was started. */
	free(c->text);
	c->text = json_compact(next);
	if (c->text == NULL) {
		done(c, 502, API_PAGE, "no memory");
		return;
	}
	if (change_check_size(stored, next, &err) != ERR_OK) {
		done(c, err.code == ERR_LIMIT ? 413 : 502, API_PAGE, err.text);
		return;
	}
	if (check_values(c, stored, next, &err) != ERR_OK) {
		done(c, 400, API_PAGE, err.text);
		return;
	}
	if (try_rules(c, stored, next))
		return;
	if (change_check_members(stored, next, now, &err) != ERR_OK) {
		if (!ask_store(c))
			done(c, 412, API_PAGE, err.text);
		return;
	}
	struct dcs_op op = { .kind = DCS_SET_CONFIG,
		.value = c->text,
		.when = c->put	   ? DCS_ANY
			: restores ? DCS_ABSENT
				   : dcs_when_read(now->config_version) };
	dcs_submit(c->rq->store->dcs, &op, on_config, c);
}

void requests_change_config(
	struct requests *rq, uint64_t id, const struct msg_api_req *q, const json_t *body)
{
	struct config_write *c = calloc(1, sizeof(*c));
	json_t *own = json_deep_copy(body);
	if (c == NULL || own == NULL) {
		free(c);
		json_decref(own);
		requests_answer(rq, id, 502, API_PAGE, "no memory");
		return;
	}
	*c = (struct config_write){ .rq = rq,
		.id = id,
		.put = q->kind == API_CONFIG_PUT,
		.warnings = (q->flags & API_REQ_WARNINGS) != 0,
		.body = own };
	change(c, rq->store->c);
}
