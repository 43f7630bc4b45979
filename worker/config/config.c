/* Configuration of the worker: local tree and dynamic document to settings, and what follows from a
 * change. Worker process. */
#include "worker/config/config.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "common/config/access/node_rules.h"
#include "common/config/container/container.h"
#include "common/config/load/dynamic.h"
#include "common/config/load/setting.h"
#include "common/config/sections/chart.h"
#include "common/config/sections/logging.h"
#include "common/config/validate/open_rest.h"
#include "common/core/ipc/bigtail.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/dcs/etcd/embedded/embedded.h"
#include "common/ext/json.h"
#include "common/core/ipc/files_msgs.h"
#include "common/status/advice.h"
#include "worker/config/pg_context.h"
#include "worker/postgres/config/address.h"
#include "worker/postgres/operations/clone/bootstrap.h"
#include "worker/postgres/config/parameters.h"
#include "worker/server/backup/backup.h"
#include "worker/server/observe.h"
#include "worker/server/upkeep.h"
#include "worker/server/watchdog_orders.h"
#include "worker/store/keeper.h"

#define PID_FILE_MAX 8192 /* eight short lines, two of them paths */

static bool all_pgregent(const struct config *cf)
{
	for (unsigned i = 0; cf->store->c != NULL && i < cf->store->c->member_count; i++) {
		if (cf->store->c->members[i].is_patroni &&
			strcmp(cf->store->c->members[i].name, cf->g->welcome.name) != 0)
			return false;
	}
	return true;
}

/* A line of the log for each line of text. */
static void tell(const char *text)
{
	while (*text != '\0') {
		size_t n = strcspn(text, "\n");
		log_warning("%.*s", (int)n, text);
		text += n + (text[n] == '\n');
	}
}

/* The log section; what is wrong with it is told, and the format in force stays. */
static enum err_code apply_log(const struct config *cf, struct err *err)
{
	AUTO(buf) notes = BUF_INIT(16384);
	enum err_code rc = logging_apply(json_object_get(cf->local.tree, "log"), &notes, err);
	tell(buf_str(&notes));
	return rc;
}

/* The document in the store: what in it has no effect. */
static void tell_dynamic(struct config *cf)
{
	static const struct validate_options plain = { 0 };
	AUTO(buf) lines = BUF_INIT(65536);
	validate_keys(cf->dynamic, VALIDATE_DYNAMIC, &plain, &lines);
	findings_tell(&cf->told.keys, &lines, LOG_WARNING, "dynamic configuration: ");
}

static void on_address(struct pgctx *p, void *arg)
{
	struct config *cf = arg;
	(void)p;
	config_set_connections(cf->server);
	stale_member(cf->g);
}

/* parameters: defaults, what is accepted of the dynamic ones, the local ones over them. */
static void merge_parameters(struct config *cf, json_t *pg)
{
	struct err err = ERR_INIT;
	json_t *merged = NULL;
	AUTO(buf) notes = BUF_INIT(16384);
	json_auto_t *shared = params_over_defaults(json_path(cf->dynamic, "postgresql.parameters"),
		json_path(cf->local.tree, "postgresql.default_parameters"));
	if (params_merge(shared, json_path(cf->local.tree, "postgresql.parameters"), &merged,
		    &notes, &err) != ERR_OK) {
		log_error("postgresql.parameters: %s", err.text);
		return;
	}
	findings_tell(&cf->told.parameters, &notes, LOG_WARNING, "");
	json_object_set_new(pg, "parameters", merged);
}

/* What the store says may be of any type; it was told when the document came. Takes pg. */
static json_t *usable_section(json_t *pg)
{
	static const struct validate_options silent = { 0 };
	AUTO(buf) told = BUF_INIT(1024);
	json_auto_t *root = json_object();
	json_object_set_new(root, "postgresql", pg);
	validate_fit(root, &silent, &told);
	json_t *out = json_object_get(root, "postgresql");
	return out != NULL ? json_incref(out) : json_object();
}

static void tell_overridden(struct config *cf)
{
	AUTO(buf) lines = BUF_INIT(16384);
	json_decref(cf->overrides);
	cf->overrides = config_overrides(&cf->local);
	findings_overridden(cf->dynamic, cf->local.tree, &lines);
	findings_tell(&cf->told.overridden, &lines, LOG_INFO, "dynamic configuration: ");
}

static void tell_one_role(struct config *cf, const json_t *pg)
{
	AUTO(buf) lines = BUF_INIT(1024);
	findings_one_role(pg, &lines);
	findings_tell(&cf->told.roles, &lines, LOG_WARNING, "");
}

static void warn_of_open_rest(struct config *cf)
{
	AUTO(buf) line = BUF_INIT(1024);
	if (rest_is_open(cf->local.tree))
		buf_adds(&line, "restapi.listen " OPEN_REST_WARNING "\n");
	findings_tell(&cf->told.open_rest, &line, LOG_WARNING, "");
}

static void amend_in_container(struct config *cf, json_t *pg)
{
	if (cf->local.base == NULL)
		return;
	AUTO(buf) lines = BUF_INIT(4096);
	container_amend(environ, cf->dynamic, pg, &lines);
	findings_tell(&cf->told.container, &lines, LOG_WARNING, "");
	json_decref(cf->container_standby);
	cf->container_standby =
		container_amend_standby(json_object_get(cf->dynamic, "standby_cluster"));
}

/* A file that is refused may have been edited to keep more backups than the settings in effect. */
static void suspend_deletions(struct config *cf)
{
	struct settings *set = &cf->g->set;
	for (unsigned i = 0; i < DELETION_COUNT; i++) {
		AUTO(buf) why = BUF_INIT(LIMIT_CONFIG_FILE);
		if (!deletion_in_doubt(i, cf->local.written, cf->dynamic, &why) &&
			i == DELETION_BACKUPS && cf->file_error[0] != '\0')
			buf_adds(&why, "the agent's configuration file is invalid");
		utf8_copy(cf->doubts[i], sizeof(cf->doubts[i]), buf_str(&why));
	}
	set->keep_slots = cf->doubts[DELETION_SLOTS][0] != '\0';
	if (cf->doubts[DELETION_DATA_DIR][0] != '\0')
		set->remove_on_diverged = set->remove_on_rewind_failure = set->reinit_broken =
			false;
	backup_suspend_expiry(cf->server, cf->doubts[DELETION_BACKUPS]);
}

static void apply(struct config *cf)
{
	struct err err = ERR_INIT;
	cf->loud |= findings_settings_changed(&cf->told, cf->dynamic);
	cf->all_pgregent = all_pgregent(cf);
	if (dynamic_settings(cf->dynamic, cf->local.tree, cf->all_pgregent, cf->loud, &cf->g->set,
		    &err) != ERR_OK &&
		cf->loud)
		log_error("%s: keeping the current timing settings", err.text);
	cf->g->set.from_dcs = cf->dynamic_from_store;
	cf->g->set.pause |= cf->adoption.pending;
	unsigned voters = raft_node_count(cf->local.tree);
	cf->g->set.dcs_needs_each_voter = voters > 0 && voters < 3;
	cf->g->set.in_kubernetes = json_object_get(cf->local.tree, "kubernetes") != NULL;
	if (cf->store->c != NULL)
		(void)settings_take_tuning(&cf->g->set, &cf->store->c->tuning);
	suspend_deletions(cf);
	json_t *pg = dynamic_postgresql(cf->dynamic, cf->local.tree);
	if (pg == NULL) {
		log_error("could not load the configuration: out of memory");
		return;
	}
	pg = usable_section(pg);
	merge_parameters(cf, pg);
	tell_overridden(cf);
	tell_one_role(cf, pg);
	findings_fallback(cf->local.written, cf->dynamic, pg, cf->fallback, sizeof(cf->fallback));
	warn_of_open_rest(cf);
	backup_configure(cf->server, pg);
	node_rules_add(cf->local.tree, pg);
	pooler_amend_pg_hba(cf->local.tree, pg);
	amend_in_container(cf, pg);
	json_decref(cf->pg_section);
	cf->pg_section = pg;
	config_fill_pgctx(cf);
	backup_write_files(cf->server);
	cf->up->applied(cf->arg);
	cf->loud = false;
	if (cf->store->dcs != NULL) {
		store_reconfigure(cf->store);
		keeper_config(cf->store, observe_unproven(cf->server));
	}
	watchdog_settings(cf->server);
}

/* ---- dynamic document ---- */

static void on_pid_file(struct host *h, const struct host_reply *r, void *arg)
{
	struct config *cf = arg;
	AUTO(buf) text = BUF_INIT(PID_FILE_MAX);
	(void)h;
	buf_add(&text, r->data, r->data_len);
	if (r->code != ANSWER_OK)
		cf->found_generation = 0;
	else if (cf->found_generation == cf->server->host.pg.generation)
		address_found(&cf->server->pg, buf_str(&text));
}

/* A server that no task of ours has started: an earlier worker's, or made by hand during a pause.
 * It listens where it was told then. */
static void look_where(struct config *cf)
{
	static const char path[] = "postmaster.pid";
	const struct server *srv = cf->server;
	if (srv->host.pg.state != PG_PROC_RUNNING || srv->pg_seen ||
		cf->found_generation == srv->host.pg.generation)
		return;
	cf->found_generation = srv->host.pg.generation;
	host_files(&cf->server->host, FILES_READ, 0, 0, PID_FILE_MAX, FILES_F_PARTIAL, path,
		sizeof(path), 30000, on_pid_file, cf);
}

void config_pg_changed(struct config *cf)
{
	look_where(cf);
	cf->never_managed &= cf->server->pg.state != PG_STATE_RUNNING;
	/* A base backup or a rewind before this start may have replaced the file. A standby cluster
	 * would be promoted with the remote primary's, so it saves its own at once. Others wait for
	 * the next change of state, so that the write does not delay their start. */
	bool starts = cf->dynamic_from_store && cf->server->pg.state == PG_STATE_STARTING;
	cf->cache_dirty |= starts && cf->g->set.standby_cluster;
	dynamic_file_save(cf);
	cf->cache_dirty |= starts;
}

static void adopt_document(struct config *cf, json_t *take)
{
	bool paused = cf->g->set.pause;
	json_decref(cf->dynamic);
	cf->g->dynamic = cf->dynamic = take;
	cf->cache_dirty = true;
	tell_dynamic(cf);
	apply(cf);
	if (paused != cf->g->set.pause)
		log_info("cluster management is %s", cf->g->set.pause ? "paused" : "resumed");
	upkeep_reload(cf->server, false);
	dynamic_file_save(cf);
}

static void take_dynamic(struct config *cf)
{
	const struct cluster *c = cf->store->c;
	bool members_changed = all_pgregent(cf) != cf->all_pgregent;
	bootstrap_published(&cf->server->pg, cluster_init_valid(c));
	if (first_hold_is_due(&cf->first_hold, cf->store))
		return;
	if (c->config_valid && (c->config_version != cf->dynamic_version ||
				       c->epoch != cf->dynamic_epoch || !cf->dynamic_from_store)) {
		json_t *doc = json_read_str(c->config_json);
		cf->dynamic_version = c->config_version;
		cf->dynamic_epoch = c->epoch;
		bool empty = json_object_size(doc) == 0;
		if (doc != NULL && !(empty && !cf->dynamic_from_store) &&
			(!cf->dynamic_from_store || !json_same(doc, cf->dynamic))) {
			cf->dynamic_from_store = true;
			adopt_document(cf, doc);
			return;
		}
		cf->dynamic_from_store |= !empty;
		json_decref(doc);
	}
	if (members_changed) {
		cf->loud = true;
		apply(cf);
	}
}

void config_take_dynamic(struct config *cf)
{
	AUTO(buf) lines = BUF_INIT(1024);
	if (adoption_end(&cf->adoption))
		apply(cf);
	take_dynamic(cf);
	findings_sizes(cf->store->c, cf->dynamic, &lines);
	findings_tell(&cf->told.sizes, &lines, LOG_WARNING, "");
}

void config_take_cached(struct config *cf, const char *text, size_t len)
{
	struct err err = ERR_INIT;
	json_t *doc = json_read(text, len, &err);
	if (!json_is_object(doc)) {
		log_warning("patroni.dynamic.json: %s", doc == NULL ? err.text : "not an object");
		json_decref(doc);
		return;
	}
	log_info("using the dynamic configuration from patroni.dynamic.json until the DCS provides "
		 "one");
	json_decref(cf->dynamic);
	cf->g->dynamic = cf->dynamic = doc;
	apply(cf);
}

void config_take_restored(struct config *cf, const char *text, size_t len)
{
	if (!cf->dynamic_from_store) {
		config_take_cached(cf, text, len);
		return;
	}
	cf->cache_dirty = true;
	log_warning("not restored: the original's dynamic configuration, because the DCS has one "
		    "for this scope already");
}

void config_hold_workers(struct config *cf)
{
	adopt_document(cf, first_hold_begin(&cf->first_hold, cf->dynamic));
	(void)first_hold_is_due(&cf->first_hold, cf->store);
}

void config_load_cache(struct config *cf)
{
	look_where(cf);
	dynamic_file_load(cf);
}

enum err_code config_store_refused(const json_t *tree, struct err *err)
{
	char backend[16], others[200];
	struct raft_settings raft;
	enum err_code rc = dcs_choose(tree, backend, others, sizeof(others), err);
	if (rc == ERR_OK)
		rc = dcs_known(backend, err);
	return rc == ERR_OK && str_eq(backend, "raft")
		       ? raft_read(&raft, json_object_get(tree, "raft"), err)
		       : rc;
}

enum err_code config_refused(const struct local_config *c, struct err *err)
{
	enum err_code rc = local_check(c, err);
	return rc == ERR_OK ? config_store_refused(c->tree, err) : rc;
}

/* ---- start, reload ---- */

/* What the configuration is when this worker takes over from another one and the file is wrong: a
 * typo that waits there must not end a primary. */
static enum err_code take_over(struct config *cf, enum err_code rc, struct err *err)
{
	struct err why = ERR_INIT;
	const struct msg_welcome *m = &cf->g->welcome;
	if (m->incarnation <= 1 && !m->adopted && !m->in_handover)
		return rc;
	if (local_restore(&cf->local, m->runtime_dir, &why) != ERR_OK) {
		log_error("could not restore the last valid configuration: %s", why.text);
		return rc;
	}
	utf8_copy(cf->file_error, sizeof(cf->file_error), err->text);
	log_error(
		"%s; keeping the current configuration, but the next start of the agent will fail",
		err->text);
	return ERR_OK;
}

static void keep_for_next(struct config *cf)
{
	struct err err = ERR_INIT;
	if (local_save(&cf->local, cf->g->welcome.runtime_dir, &err) != ERR_OK)
		log_warning("could not save the configuration for the next worker: %s", err.text);
}

/* A section that is refused is told and left out: the log goes on in its usual form. */
static enum err_code start_log(struct config *cf, struct err *err)
{
	json_t *section = json_object_get(cf->local.tree, "log");
	if (apply_log(cf, err) == ERR_OK)
		return ERR_OK;
	log_error("%s; the default is used", err->text);
	json_object_del(section, "format");
	return apply_log(cf, err);
}

enum err_code config_start(struct config *cf, const char *path, struct err *err)
{
	const struct msg_welcome *m = &cf->g->welcome;
	logfile_init(cf);
	address_told(&cf->server->pg, on_address, cf);
	volume_watch_begin(cf, path);
	enum err_code rc = local_load(&cf->local, path, err);
	if (rc == ERR_OK) {
		bool takes_over = m->incarnation > 1 || m->in_handover;
		if (takes_over && local_keep_for_pod(&cf->local, m->runtime_dir))
			log_info("keeping the current configuration: " LOCAL_FOR_SUCCESSOR);
		local_fit(&cf->local, NULL);
		if (takes_over)
			local_keep_store(&cf->local, m->runtime_dir);
		tell(buf_str(&cf->local.notes));
		rc = config_refused(&cf->local, err);
	}
	if (rc != ERR_OK)
		rc = take_over(cf, rc, err);
	if (rc == ERR_OK)
		rc = start_log(cf, err);
	if (rc != ERR_OK)
		return rc;
	cf->g->tree = cf->local.tree;
	advice_set_for_chart(chart_is_used(cf->local.tree));
	cf->first_tree = json_deep_copy(cf->local.tree);
	keep_for_next(cf);
	const json_t *initial = json_path(cf->local.tree, "bootstrap.dcs");
	cf->dynamic = json_is_object(initial) ? json_deep_copy(initial) : json_object();
	cf->g->dynamic = cf->dynamic;
	if (cf->dynamic == NULL)
		return err_set(err, ERR_NOMEM, 0, "configuration");
	dynamic_warn_tags(json_object_get(cf->local.tree, "tags"));
	adoption_begin(&cf->adoption, cf->local.tree);
	cf->loud = true;
	apply(cf);
	return ERR_OK;
}

/* The new tree is in force already; it may still be one that the next start refuses. */
static void take_local(struct config *cf)
{
	struct err err = ERR_INIT;
	AUTO(buf) later = BUF_INIT(16384);
	tell(buf_str(&cf->local.notes));
	findings_for_restart(cf->first_tree, cf->local.tree, &later);
	tell(buf_str(&later));
	if (config_refused(&cf->local, &err) != ERR_OK)
		log_error("%s: the next start of the agent will fail", err.text);
	if (apply_log(cf, &err) != ERR_OK)
		log_error("%s: keeping the current log settings", err.text);
	logfile_apply(cf);
	dynamic_warn_tags(json_object_get(cf->local.tree, "tags"));
	cf->loud = true;
	keep_for_next(cf);
}

/* Only an edit is told: that file and store differ is usual after the first edit-config. The
 * Helm chart runs edit-config itself. */
static void tell_late_edit(const struct config *cf, const json_t *before)
{
	const json_t *now = json_path(cf->local.tree, VALIDATE_DYNAMIC);
	if (cf->dynamic_from_store && now != NULL && !json_equal(before, now) &&
		!chart_is_used(cf->local.tree))
		log_warning("bootstrap.dcs has changed, which has no effect on a cluster that "
			    "exists: use pgregentctl edit-config");
}

static void notify_reloading(struct config *cf)
{
	char text[128];
	struct timespec ts;
	clock_gettime(CLOCK_MONOTONIC, &ts);
	snprintf(text, sizeof(text), "RELOADING=1\nMONOTONIC_USEC=%lld",
		(long long)ts.tv_sec * 1000000 + ts.tv_nsec / 1000);
	link_notify(cf->g, text);
}

bool config_reload(struct config *cf)
{
	struct err err = ERR_INIT;
	bool changed = false;
	notify_reloading(cf);
	json_auto_t *first = json_incref(json_path(cf->local.tree, VALIDATE_DYNAMIC));
	/* A warning during the reload is masked with g->tree, which must outlive it. */
	json_auto_t *replaced = json_incref(cf->local.tree);
	(void)replaced;
	enum err_code rc = local_reload(&cf->local, &changed, &err);
	if (rc == ERR_STATE) {
		log_info("not reloading: " LOCAL_FOR_SUCCESSOR);
		link_notify(cf->g, "READY=1");
		return false;
	}
	bool loaded = rc == ERR_OK;
	bool valid = loaded && config_refused(&cf->local, &err) == ERR_OK;
	utf8_copy(cf->file_error, sizeof(cf->file_error), valid ? "" : err.text);
	if (!loaded)
		log_error("Failed to reload config_file=%s: %s", cf->local.path, err.text);
	else if (!changed)
		log_info("No local configuration items changed.");
	cf->g->tree = cf->local.tree;
	if (changed)
		take_local(cf);
	tell_late_edit(cf, first);
	apply(cf);
	config_send_api(cf);
	upkeep_reload(cf->server, true);
	stale_member(cf->g);
	link_notify(cf->g, "READY=1");
	turn_want(cf->g, "reload");
	return true;
}

void config_send_api(struct config *cf)
{
	if (cf->g->link.api_fd < 0 || !cf->server->peers->name_checked)
		return;
	const json_t *rest = json_object_get(cf->local.tree, "restapi");
	json_auto_t *o = json_is_object(rest) ? json_deep_copy(rest) : json_object();
	struct err err = ERR_INIT;
	json_object_set_new(o, "scope", json_string(cf->g->welcome.scope));
	json_object_set_new(o, "name", json_string(cf->g->welcome.name));
	json_object_set_new(o, "version", json_string(PGREGENT_VERSION));
	json_object_set_new(o, "patroni_version", json_string("4.1.4"));
	json_object_set_new(o, "ttl", json_integer(cf->g->set.ttl_ms / 1000));
	json_object_set_new(
		o, "loop_wait", json_integer(settings_configured_loop_wait_ms(&cf->g->set) / 1000));
	json_object_set_new(o, "managed",
		json_boolean(json_is_true(json_path(cf->local.tree, "raft.managed"))));
	json_object_set(o, "managed_dir", json_path(cf->local.tree, "raft.data_dir"));
	json_object_set(o, "vip_address", json_path(cf->local.tree, "vip.address"));
	if (json_object_get(cf->local.tree, "log") != NULL)
		json_object_set(o, "log", json_object_get(cf->local.tree, "log"));
	AUTO_FREE char *text = json_compact(o);
	struct msg_api_settings m = { .serial = ++cf->api_serial };
	size_t len = text != NULL ? strlen(text) : 0;
	AUTO_FD fd = -1;
	/* A long allowlist does not fit into a frame. */
	if (text == NULL || (len > BIGTAIL_FROM && bigtail_make(text, len, &fd, &err) != ERR_OK) ||
		ipc_send(cf->g->link.api_fd, MSG_API_SETTINGS, 0, &m, fd >= 0 ? NULL : text,
			fd >= 0 ? 0 : len, &fd, fd >= 0, &err) != ERR_OK)
		log_error("could not send the settings to pgregent-api: %s", err.text);
}
