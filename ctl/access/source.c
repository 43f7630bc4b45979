/* Where the facts come from: the store of the configuration, or the agent on this node over its
 * socket. Part of pgregentctl. */
#include <dirent.h>
#include <errno.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/config/agent_user.h"
#include "common/config/sections/chart.h"
#include "common/core/wait.h"
#include "common/model/managed.h"
#include "common/core/duty.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/defaults.h"
#include "common/model/stores.h"
#include "common/status/advice.h"
#include "ctl/access/document.h"
#include "ctl/access/groups.h"
#include "ctl/access/rest.h"
#include "ctl/access/source.h"
#include "ctl/terminal/fail.h"

#define SOCKET_WAIT_MS 15000

static const char *config_path(const struct ctl *c, char *buf, size_t len)
{
	if (c->config_path != NULL) {
		if (!caller_may_read(c->config_path))
			fail("Provided config file %s not existing or no read rights. Check the "
			     "-c/--config-file parameter",
				c->config_path);
		return c->config_path;
	}
	const char *xdg = getenv("XDG_CONFIG_HOME"), *home = getenv("HOME");
	bool ok = xdg != NULL && xdg[0] != '\0'
			  ? str_format(buf, len, "%s/patroni/patronictl.yaml", xdg)
			  : str_format(buf, len, "%s/.config/patroni/patronictl.yaml",
				    home != NULL ? home : "");
	return ok && caller_may_read(buf) ? buf : NULL;
}

/* Sockets <dir>/<scope>.<name>/api.sock. */
struct found {
	unsigned count, ended; /* ended: left by agents that run no more */
	struct buf all;	       /* each with a line end, which no scope or name has */
};

/* Its lock is there, and nobody holds it. One that cannot be read says nothing. */
static bool has_ended(const char *dir, const char *agent)
{
	char lock[LIMIT_PATH];
	return str_format(lock, sizeof(lock), "%s/%s/lock", dir, agent) &&
	       access(lock, R_OK) == 0 && !duty_supervised(lock);
}

/* scope and name: NULL = any. */
static void search_dir(const char *dir, const char *scope, const char *name, struct found *f)
{
	agent_user_follow(dir);
	DIR *d = opendir(dir);
	if (d == NULL)
		return;
	size_t n = scope != NULL ? strlen(scope) : 0;
	for (struct dirent *e = readdir(d); e != NULL; e = readdir(d)) {
		char path[LIMIT_PATH];
		struct stat st;
		if (e->d_name[0] == '.' ||
			(n > 0 && (strncmp(e->d_name, scope, n) != 0 || e->d_name[n] != '.')) ||
			(name != NULL && strcmp(e->d_name + n + 1, name) != 0) ||
			!str_format(path, sizeof(path), "%s/%s/api.sock", dir, e->d_name) ||
			lstat(path, &st) != 0 || !S_ISSOCK(st.st_mode))
			continue;
		/* In a directory that everybody may write, only our own or root's counts. */
		if (st.st_uid != root_caller_uid() && st.st_uid != 0 && str_starts(dir, "/tmp/") &&
			(!root_has_started_us() || str_starts(dir, "/tmp/pgregent-0")))
			continue;
		agent_user_follow(path);
		if (has_ended(dir, e->d_name)) {
			f->ended++;
			continue;
		}
		f->count++;
		buf_addf(&f->all, "%s\n", path);
	}
	closedir(d);
}

/* Those of the first directory that has any. */
static struct found search(const char *scope, const char *name)
{
	struct found f = { .all = BUF_INIT(65536) };
	char first[LIMIT_PATH] = "", xdg[LIMIT_PATH] = "", tmp[64];
	const char *run = getenv("RUNTIME_DIRECTORY"), *base = getenv("XDG_RUNTIME_DIR");
	if (base != NULL && base[0] != '\0')
		put_format(xdg, sizeof(xdg), "%s/pgregent", base);
	put_format(tmp, sizeof(tmp), "/tmp/pgregent-%u", (unsigned)root_caller_uid());
	if (run != NULL) /* systemd: a list with colons; the supervisor takes the first, too */
		put_format(first, sizeof(first), "%.*s", (int)strcspn(run, ":"), run);
	struct agent_user before = *agent_user_peek();
	const char *dirs[] = { first, "/run/pgregent", xdg, tmp };
	for (size_t i = 0; i < ARRAY_LEN(dirs) && f.count == 0; i++)
		if (dirs[i][0] != '\0')
			search_dir(dirs[i], scope, name, &f);
	agent_user_return_to(&before);
	if (f.all.failed)
		fail("Too many agents on this host");
	return f;
}

static _Noreturn void fail_without_agent(const char *scope)
{
	struct local_config config;
	struct err err = ERR_INIT;
	if (access(AGENT_CONFIG, R_OK) == 0 && local_load(&config, AGENT_CONFIG, &err) != ERR_OK)
		fail("The agent does not run on this host, and cannot start: %s. Correct that, and "
		     "start its service",
			err.text);
	fail("The agent%s%s does not run on this host: start its service, or give its "
	     "configuration with -c to read the DCS",
		scope != NULL ? " of cluster " : "", scope != NULL ? scope : "");
}

static bool find_socket(struct ctl *c, const char *scope, const char *name)
{
	struct found f = search(scope, name);
	if (f.count > 1) {
		AUTO(buf) list = BUF_INIT(2 * f.all.len);
		for (const char *p = f.all.data; *p != '\0'; p += strcspn(p, "\n") + 1)
			buf_addf(&list, "%s%.*s", list.len > 0 ? ", " : "", (int)strcspn(p, "\n"),
				p);
		fail("Several agents run on this host, name the cluster or use -c: %s",
			buf_str(&list));
	}
	if (f.count == 1)
		put_format(c->socket, sizeof(c->socket), "%.*s", (int)f.all.len - 1, f.all.data);
	buf_done(&f.all);
	if (f.count == 0 && f.ended > 0)
		fail_without_agent(scope);
	if (f.count == 0)
		return false;
	agent_user_follow(c->socket);
	struct stat st;
	if (euidaccess(c->socket, W_OK) < 0 && errno == EACCES && stat(c->socket, &st) == 0) {
		const struct passwd *p = getpwuid(st.st_uid);
		fail("%s is accessible only to root and its owner%s%s: use sudo, or give a "
		     "configuration with -c",
			c->socket, p != NULL ? " " : "", p != NULL ? p->pw_name : "");
	}
	return true;
}

bool source_is_available(const struct ctl *c)
{
	if (c->config_path != NULL || c->dcs_url != NULL)
		return true;
	struct found f = search(NULL, NULL);
	buf_done(&f.all);
	return f.count > 0;
}

void source_each_agent(struct ctl *c, void (*fn)(struct ctl *c))
{
	struct found f = search(NULL, NULL);
	for (char *p = f.all.data, *next; p != NULL && *p != '\0'; p = next) {
		next = p + strcspn(p, "\n");
		*next++ = '\0';
		put_copy(c->socket, sizeof(c->socket), p);
		agent_user_follow(p);
		fn(c);
	}
	buf_done(&f.all);
}

/* Also by a section that is empty, as one with lost indentation: only its line is left of it. */
static bool names_store(const struct local_config *l)
{
	for (unsigned i = 0; i < store_name_count; i++)
		if (json_object_get(l->tree, store_names[i].name) != NULL ||
			json_object_get(l->lines, store_names[i].name) != NULL)
			return true;
	return false;
}

void source_open(struct ctl *c)
{
	struct err err = ERR_INIT;
	char buf[LIMIT_PATH], others[256];
	if (local_load_for_caller(&c->local, config_path(c, buf, sizeof(buf)), &err) != ERR_OK)
		fail("%s", err.text);
	c->store_named = names_store(&c->local);
	local_fit(&c->local, NULL);
	c->tree = json_is_object(c->local.tree) ? json_deep_copy(c->local.tree) : json_object();
	advice_set_for_chart(chart_is_used(c->tree));
	if (c->dcs_url != NULL)
		dcs_url_apply(c);
	c->store = dcs_choose(c->tree, c->backend, others, sizeof(others), &err) == ERR_OK;
	if (c->told[0] == '\0')
		put_copy(c->told, sizeof(c->told), c->backend);
	loop_init(&c->loop);
	if (http_new_plain(&c->http, &c->loop, &err) != ERR_OK)
		fail("%s", err.text);
}

void source_close(struct ctl *c)
{
	if (c->dcs != NULL)
		dcs_close(c->dcs);
	if (c->http != NULL)
		http_free(c->http);
	loop_done(&c->loop);
	local_done(&c->local);
	json_decref(c->tree);
}

int64_t source_timing_ms(const struct ctl *c, const char *key, int64_t def_ms)
{
	const json_t *v = json_object_get(c->tree, key);
	double s = json_number_value(v);
	return s > 0 && s < 86400 ? (int64_t)(s * 1000) : def_ms;
}

/* A file that was named says which cluster is meant. Without a store it is one thing only: the file
 * of an agent that has its store from its environment. That agent is asked, and never another one
 * that happens to run here. */
static const char *only_agent(struct ctl *c, const char *scope)
{
	const char *own = json_path_str(c->tree, "scope"), *name = json_path_str(c->tree, "name");
	if (c->config_path == NULL)
		return NULL;
	if (!c->store_named && own != NULL && name != NULL && str_eq(scope, own))
		return name;
	char list[160];
	const char *notes = buf_str(&c->local.notes);
	size_t len = strlen(notes);
	dcs_list(list, sizeof(list));
	fail("Can not find suitable configuration of distributed configuration store\n"
	     "Available implementations: %s\n%s has none that can be used%s%.*s",
		list, c->config_path, len > 0 ? "\n" : "", len > 0 ? (int)len - 1 : 0, notes);
}

static void open_socket(struct ctl *c, const char *scope)
{
	char list[160];
	const char *name = only_agent(c, scope);
	if (c->socket[0] != '\0' && scope == NULL)
		return;
	if (!find_socket(c, scope, name)) {
		bool witness = access(WITNESS_CONFIG, F_OK) == 0;
		dcs_list(list, sizeof(list));
		fail("Can not find suitable configuration of distributed configuration "
		     "store\nAvailable implementations: %s\nNo agent%s%s was found on "
		     "this host either%s",
			list, scope != NULL ? " of a cluster " : "", scope != NULL ? scope : "",
			witness ? "\nThis host is a witness: run pgregentctl on a data node, or "
				  "pgregent nodes here"
				: "");
	}
}

void source_connect(struct ctl *c, const char *scope)
{
	struct err err = ERR_INIT;
	if (!c->store) {
		open_socket(c, scope);
		return;
	}
	if (c->dcs != NULL && strcmp(c->dcs_scope, scope) == 0 && c->dcs_group == groups_chosen(c))
		return;
	if (c->dcs != NULL)
		dcs_close(c->dcs);
	c->dcs = NULL;
	const char *ns = json_string_value(json_object_get(c->tree, "namespace"));
	struct dcs_config cfg = { .section = json_object_get(c->tree, c->backend),
		.ttl_ms = source_timing_ms(c, "ttl", DEFAULT_TTL_S * 1000),
		.loop_wait_ms = source_timing_ms(c, "loop_wait", DEFAULT_LOOP_WAIT_S * 1000),
		.retry_timeout_ms =
			source_timing_ms(c, "retry_timeout", DEFAULT_RETRY_TIMEOUT_S * 1000),
		.is_ctl = true,
		.namespace_given = ns != NULL,
		.citus_group = groups_chosen(c) };
	c->dcs_group = cfg.citus_group;
	if (!str_copy(cfg.backend, sizeof(cfg.backend), c->backend) ||
		!str_copy(cfg.name, sizeof(cfg.name), "pgregentctl") ||
		!str_copy(cfg.scope, sizeof(cfg.scope), scope) ||
		!str_copy(cfg.namespace_, sizeof(cfg.namespace_),
			ns != NULL ? ns : DEFAULT_NAMESPACE) ||
		!str_copy(c->dcs_scope, sizeof(c->dcs_scope), scope))
		fail("Cluster name %s is longer than %d bytes", scope, LIMIT_NAME - 1);
	if (dcs_open(&c->dcs, &cfg, &c->loop, c->http, &err) != ERR_OK)
		fail("%s", err.text);
}

/* On a node whose agent is down, the agent's file leads to the DCS and to the other members. */
static void fall_back_to_agents_file(struct ctl *c, const char *scope)
{
	if (c->store || c->config_path != NULL || !caller_may_read(AGENT_CONFIG) ||
		c->socket[0] != '\0' || find_socket(c, scope, NULL))
		return;
	source_close(c);
	c->local = (struct local_config){ .tree = NULL };
	c->config_path = AGENT_CONFIG;
	source_open(c);
}

const char *source_scope(struct ctl *c, const char *word)
{
	fall_back_to_agents_file(c, word);
	if (word != NULL)
		return word;
	const char *scope = json_string_value(json_object_get(c->tree, "scope"));
	if (scope != NULL)
		return scope;
	if (c->store)
		fail("The cluster name is missing: give it as an argument, or set scope in the "
		     "configuration");
	return NULL; /* the socket's own */
}

const char *source_scope_of(struct ctl *c, const struct args *a)
{
	return source_scope(c, a->word_count > 0 ? a->words[0] : NULL);
}

bool source_may_be_cluster(struct ctl *c, const char *word)
{
	const char *own = json_path_str(c->tree, "scope");
	if (str_eq(own, word) || (c->store && own == NULL))
		return true;
	if (c->store)
		return false;
	struct found named = search(word, NULL), all = search(NULL, NULL);
	buf_done(&named.all);
	buf_done(&all.all);
	return named.count + named.ended > 0 ||
	       (own == NULL && all.count != 1 && (all.count > 1 || !caller_may_read(AGENT_CONFIG)));
}

void source_socket(struct ctl *c, const char *word)
{
	const char *scope =
		word != NULL ? word : json_string_value(json_object_get(c->tree, "scope"));
	if (c->socket[0] == '\0' && !find_socket(c, scope, NULL))
		fail("No agent%s%s was found on this host: this command needs its local socket, "
		     "below $RUNTIME_DIRECTORY, /run/pgregent, $XDG_RUNTIME_DIR/pgregent or "
		     "/tmp/pgregent-<uid>",
			scope != NULL ? " of cluster " : "", scope != NULL ? scope : "");
}

struct pending {
	struct dcs_event ev;
	bool done;
};

static void on_done(const struct dcs_event *ev, void *arg)
{
	struct pending *w = arg;
	w->ev = *ev;
	w->done = true;
}

static void submit(struct ctl *c, const struct dcs_op *op, struct pending *w)
{
	struct err err = ERR_INIT;
	/* The store ends every operation by its budget; this bound is for a fault in it. */
	int64_t timeout_ms =
		3 * source_timing_ms(c, "retry_timeout", DEFAULT_RETRY_TIMEOUT_S * 1000) + 5000;
	(void)dcs_submit(c->dcs, op, on_done, w);
	enum err_code rc = wait_in_loop(&c->loop, &w->done, timeout_ms, &err);
	if (rc == ERR_TIMEOUT)
		fail("%s does not answer", c->told);
	if (rc != ERR_OK)
		fail("%s", err.text);
}

enum dcs_outcome source_write(
	struct ctl *c, enum dcs_op_kind kind, const char *value, struct dcs_when when)
{
	struct pending w = { .done = false };
	if (c->dcs == NULL)
		fail("This command needs access to the DCS: give a configuration file with -c");
	submit(c, &(struct dcs_op){ .kind = kind, .value = value, .when = when }, &w);
	if (w.ev.outcome == DCS_DENIED)
		fail("%s refused the write: %s", c->told, w.ev.text);
	if (w.ev.outcome == DCS_UNKNOWN)
		fail("%s did not confirm the write, it may have happened: %s", c->told, w.ev.text);
	return w.ev.outcome;
}

struct cluster *source_try_read(struct ctl *c, const char *scope, struct err *err)
{
	struct pending w = { .done = false };
	source_connect(c, scope);
	submit(c, &(struct dcs_op){ .kind = DCS_READ }, &w);
	if (w.ev.outcome == DCS_OK && w.ev.cluster != NULL)
		return w.ev.cluster;
	err_set(err, ERR_CLOSED, 0, "%s", w.ev.text);
	return NULL;
}

/* init: the value of the key /initialize; NULL: there is none. */
static void set_system_id(struct view *v, const char *init)
{
	put_copy(v->system_id, sizeof(v->system_id),
		init == NULL	  ? "uninitialized"
		: init[0] == '\0' ? "initializing"
				  : init);
}

void source_describe(const struct cluster *cluster, struct view *v)
{
	v->members_omitted = cluster->members_omitted;
	v->config_unreadable = cluster->config_unreadable;
	v->config = cluster->config_valid ? json_read_str(cluster->config_json) : NULL;
	v->config_version = cluster->config_version;
	v->history = cluster->history_valid ? json_read_str(cluster->history_json) : NULL;
	v->doc = document_make(cluster, v->scope, v->config);
	set_system_id(v, cluster->init_present ? cluster->init : NULL);
	if (!cluster_unlocked(cluster))
		put_copy(v->leader, sizeof(v->leader), cluster->leader);
}

static void read_store(struct ctl *c, const char *scope, struct view *v)
{
	struct pending w = { .done = false };
	submit(c, &(struct dcs_op){ .kind = DCS_READ }, &w);
	if (w.ev.outcome != DCS_OK || w.ev.cluster == NULL)
		fail("Can not read cluster %s from %s: %s", scope, c->told, w.ev.text);
	v->c = w.ev.cluster;
	v->group = c->dcs_group;
	source_describe(v->c, v);
}

/* A document over the socket; NULL when it is not there. */
static json_t *socket_get(struct ctl *c, const char *path, bool needed)
{
	struct answer a;
	rest_call(c, NULL, "GET", path, NULL, SOCKET_WAIT_MS, &a);
	json_t *doc = answer_json(&a);
	if (needed && doc == NULL && a.status == 503)
		fail("The agent at %s says: %s. If it has only just started, try again in a few "
		     "seconds. Otherwise %s status shows the cause",
			c->socket, a.body != NULL ? a.body : "503", c->prog);
	if (needed && (doc == NULL || a.status != 200))
		fail("The agent at %s did not respond to GET %s: %ld %s", c->socket, path, a.status,
			a.body != NULL ? a.body : "");
	if (a.status >= 400 && strcmp(path, "/patroni") != 0) {
		json_decref(doc);
		doc = NULL;
	}
	answer_done(&a);
	return doc;
}

static void read_socket(struct ctl *c, const char *scope, struct view *v)
{
	v->doc = socket_get(c, "/cluster", true);
	v->config = socket_get(c, "/config", false);
	v->history = socket_get(c, "/history", false);
	json_t *own = socket_get(c, "/patroni", false);
	const char *real = json_path_str(v->doc, "scope");
	const char *id = json_path_str(own, "database_system_identifier");
	const char *name = json_path_str(own, "patroni.name");
	if (scope != NULL && real != NULL && strcmp(scope, real) != 0)
		fail("The agent at %s serves cluster %s, not %s", c->socket, real, scope);
	put_copy(v->scope, sizeof(v->scope), real != NULL ? real : "");
	const json_t *group = json_object_get(v->doc, "citus_group");
	v->group = group != NULL ? (int)json_integer_value(group) : -1;
	groups_check_agent(c, group);
	/* An agent of an earlier release reports only the identifier of its own data directory. */
	const json_t *init = json_object_get(v->doc, "initialize");
	set_system_id(v, init != NULL ? json_string_value(init) : id != NULL ? id : "unknown");
	v->members_omitted = (unsigned)json_path_int(v->doc, "members_omitted");
	v->config_unreadable = json_is_true(json_object_get(v->doc, "config_unreadable"));
	put_copy(c->socket_member, sizeof(c->socket_member), name != NULL ? name : "");
	json_decref(own);
	size_t index;
	json_t *m;
	json_array_foreach(json_object_get(v->doc, "members"), index, m) if (member_is_leader(m))
		put_copy(v->leader, sizeof(v->leader), member_str(m, "name"));
}

/* Once in a run, because a command that waits reads again and again. */
static void warn_of_old_state(const struct view *v)
{
	static bool warned;
	const char *trouble = json_path_str(v->doc, "store_trouble");
	if (warned || trouble == NULL ||
		reply_code_of(json_path_str(v->doc, "store_trouble_code"), trouble) !=
			REPLY_DCS_SILENT)
		return;
	warned = true;
	(void)fprintf(stderr, "Warning: the DCS does not respond to the agent of this node, so the "
			      "state of the cluster may be outdated\n");
}

void source_read(struct ctl *c, const char *scope, struct view *v)
{
	memset(v, 0, sizeof(*v));
	source_connect(c, scope);
	if (scope != NULL && !str_copy(v->scope, sizeof(v->scope), scope))
		fail("Cluster name %s is longer than %d bytes", scope, LIMIT_NAME - 1);
	if (c->store)
		read_store(c, scope, v);
	else
		read_socket(c, scope, v);
	warn_of_old_state(v);
	if (v->members_omitted > 0)
		(void)fprintf(stderr,
			"Warning: only %zu members of cluster %s were read, and %u more are left "
			"out: the limit is %d members, or %d bytes for their keys\n",
			json_array_size(json_object_get(v->doc, "members")), v->scope,
			v->members_omitted, LIMIT_MEMBERS, LIMIT_PAGE_DOC);
	if (!json_is_array(v->history)) {
		json_decref(v->history);
		v->history = json_array();
	}
	if (v->doc == NULL)
		fail("no memory");
}

void source_done(struct view *v)
{
	for (unsigned i = 0; i < v->group_count; i++)
		source_done(&v->groups[i]);
	free(v->groups);
	json_decref(v->doc);
	json_decref(v->config);
	json_decref(v->history);
	cluster_free(v->c);
	memset(v, 0, sizeof(*v));
}
