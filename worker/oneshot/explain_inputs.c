/* What --explain-config reads besides the local configuration: the DCS and the data directory. See
 * explain_config.h. */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "common/config/validate/change.h"
#include "common/config/sections/citus.h"
#include "common/config/validate/program.h"
#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/core/wait.h"
#include "common/dcs/dcs.h"
#include "common/ext/http.h"
#include "common/ext/json.h"
#include "common/model/defaults.h"
#include "worker/oneshot/explain_config.h"

#define DCS_WAIT_MS 3000

/* ---- DCS ---- */

struct reading {
	bool done;
	struct cluster *cluster;
	struct err *err;
};

static void on_read(const struct dcs_event *e, void *arg)
{
	struct reading *r = arg;
	if (e->outcome == DCS_OK)
		r->cluster = e->cluster;
	else if (!r->done)
		err_set(r->err, ERR_STATE, 0, "%s", e->text);
	r->done = true;
}

static void wait_for_read(struct dcs *dcs, struct loop *loop, struct reading *r)
{
	struct dcs_op op = { .kind = DCS_READ, .deadline_ms = clock_boot_ms() + DCS_WAIT_MS };
	dcs_submit(dcs, &op, on_read, r);
	/* The backend gives up at the deadline with a better message, so it gets more time. */
	(void)!wait_in_loop(loop, &r->done, 2 * DCS_WAIT_MS, r->err);
	r->done = true;
}

/* Reads as pgregentctl does: without a lease or a watch. NULL with err; the caller frees. */
static struct cluster *read_cluster(const json_t *tree, char backend[static 16], struct err *err)
{
	const char *ns = json_path_str(tree, "namespace"), *scope = json_path_text(tree, "scope");
	struct dcs_config cfg = { .name = "pgregentctl",
		.ttl_ms = DEFAULT_TTL_S * 1000,
		.loop_wait_ms = DEFAULT_LOOP_WAIT_S * 1000,
		.retry_timeout_ms = DCS_WAIT_MS,
		.namespace_given = ns != NULL,
		.is_ctl = true,
		.citus_group = citus_group_of(tree) };
	struct reading r = { .err = err };
	struct loop loop;
	struct http *http;
	struct dcs *dcs;
	char others[200];
	if (dcs_choose(tree, backend, others, sizeof(others), err) != ERR_OK)
		return NULL;
	if (scope == NULL || !str_copy(cfg.scope, sizeof(cfg.scope), scope) ||
		!str_copy(cfg.namespace_, sizeof(cfg.namespace_),
			ns != NULL ? ns : DEFAULT_NAMESPACE)) {
		err_set(err, ERR_INVAL, 0, "scope or namespace is missing or invalid");
		return NULL;
	}
	memcpy(cfg.backend, backend, sizeof(cfg.backend));
	cfg.section = json_object_get(tree, backend);
	loop_init(&loop);
	if (http_new(&http, &loop, err) == ERR_OK) {
		if (dcs_open(&dcs, &cfg, &loop, http, err) == ERR_OK) {
			wait_for_read(dcs, &loop, &r);
			dcs_close(dcs);
		}
		http_free(http);
	}
	loop_done(&loop);
	return r.cluster;
}

/* ---- data directory ---- */

/* False if the file is missing or unreadable; the latter is remarked. */
static bool read_data_file(struct explanation *x, const char *name, struct buf *out)
{
	const char *dir = json_path_text(x->local.tree, "postgresql.data_dir");
	char path[LIMIT_PATH], piece[8192];
	if (dir == NULL || !str_format(path, sizeof(path), "%s/%s", dir, name))
		return false;
	AUTO_FD fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
	ssize_t n = -1;
	while (fd >= 0 && !out->failed && (n = read(fd, piece, sizeof(piece))) > 0)
		buf_add(out, piece, (size_t)n);
	if (out->failed)
		buf_addf(&x->remarks, "could not read %s: larger than %zu bytes\n", path, out->max);
	else if (n < 0 && errno != ENOENT)
		buf_addf(&x->remarks, "could not read %s: %m\n", path);
	return n == 0;
}

/* The value of "name = 'value'" or "name value", with PostgreSQL's quoting undone. */
static void read_conf_value(const char *p, struct buf *out)
{
	p += strspn(p, " \t");
	p += *p == '=';
	p += strspn(p, " \t");
	if (*p != '\'') {
		buf_add(out, p, strcspn(p, " \t\r\n#"));
		return;
	}
	for (p++; *p != '\0' && *p != '\n' && (*p != '\'' || p[1] == '\''); p++) {
		if ((*p == '\'' || *p == '\\') && p[1] != '\0')
			p++;
		buf_add(out, p, 1);
	}
}

static void read_auto_conf(struct explanation *x)
{
	AUTO(buf) text = BUF_INIT(LIMIT_CONFIG_FILE);
	x->altered = json_array();
	if (!read_data_file(x, "postgresql.auto.conf", &text))
		return;
	int line = 1;
	for (const char *p = buf_str(&text); *p != '\0'; line++) {
		AUTO(buf) value = BUF_INIT(LIMIT_CONFIG_FILE);
		p += strspn(p, " \t");
		size_t n = strcspn(p, " \t\r\n=#");
		read_conf_value(p + n, &value);
		json_t *v = json_string(buf_str(&value));
		if (v == NULL)
			v = json_string("(not UTF-8)");
		if (n > 0)
			json_array_append_new(x->altered, json_pack("{s:s%,s:O,s:i}", "name", p, n,
								  "value", v, "line", line));
		json_decref(v);
		p += strcspn(p, "\n");
		p += *p == '\n';
	}
}

static void read_version(struct explanation *x)
{
	AUTO(buf) text = BUF_INIT(64);
	struct err err = ERR_INIT;
	char major[16] = "";
	const char *name = json_path_text(x->local.tree, "postgresql.bin_name.postgres");
	bool known =
		read_data_file(x, "PG_VERSION", &text) &&
		str_copy_n(major, sizeof(major), buf_str(&text), strcspn(buf_str(&text), "\n"));
	if (known || program_version(json_path_text(x->local.tree, "postgresql.bin_dir"),
			     name != NULL ? name : "postgres", PROGRAM_OPTIONAL_MS, major,
			     sizeof(major), &err) == ERR_OK)
		x->major = program_version_number(major) / 10000;
	if (x->major != 0)
		buf_addf(&x->remarks, "PostgreSQL version: %d\n", x->major);
	else
		buf_adds(&x->remarks, "PostgreSQL version: unknown\n");
}

/* ---- dynamic configuration and role ---- */

/* The agent, too, uses an empty document only if it has no other. */
static json_t *read_document(const char *text)
{
	json_t *doc = json_read_str(text);
	if (json_object_size(doc) > 0)
		return doc;
	json_decref(doc);
	return NULL;
}

static void choose_dynamic(struct explanation *x, const struct cluster *c, const char *backend)
{
	AUTO(buf) text = BUF_INIT(LIMIT_CONFIG_FILE);
	if (c != NULL && c->config_valid && (x->dynamic = read_document(c->config_json)) != NULL) {
		x->dynamic_source = "dynamic configuration";
		buf_addf(&x->remarks,
			"dynamic configuration: from the DCS (%s); bootstrap.dcs is not used\n",
			backend);
		return;
	}
	if (c != NULL && c->config_unreadable)
		buf_addf(&x->remarks, CHANGE_UNREADABLE "\n", LIMIT_DCS_VALUE);
	else if (c != NULL)
		buf_addf(&x->remarks, "the DCS (%s) has no dynamic configuration\n", backend);
	if (read_data_file(x, "patroni.dynamic.json", &text) &&
		(x->dynamic = read_document(buf_str(&text))) != NULL) {
		x->dynamic_source = "patroni.dynamic.json";
		buf_adds(&x->remarks,
			"dynamic configuration: from patroni.dynamic.json in the data directory, which may be outdated; bootstrap.dcs is not used\n");
		return;
	}
	const json_t *first = json_path(x->local.tree, VALIDATE_DYNAMIC);
	x->dynamic = json_is_object(first) ? json_deep_copy(first) : json_object();
	buf_adds(&x->remarks,
		json_is_object(first)
			? "dynamic configuration: from bootstrap.dcs, which applies only to a new cluster\n"
			: "dynamic configuration: none was found, so the defaults are shown\n");
}

static void choose_role(struct explanation *x, const struct cluster *c)
{
	AUTO(buf) unused = BUF_INIT(LIMIT_CONFIG_FILE);
	const json_t *remote = json_object_get(x->dynamic, "standby_cluster");
	const char *name = json_path_str(x->local.tree, "name");
	bool by_key = c != NULL && !cluster_unlocked(c);
	bool leads = by_key ? str_eq(c->leader, name)
			    : !read_data_file(x, "standby.signal", &unused) &&
				      !read_data_file(x, "recovery.conf", &unused);
	bool standby = json_truthy(json_object_get(remote, "host")) ||
		       json_truthy(json_object_get(remote, "port")) ||
		       json_truthy(json_object_get(remote, "restore_command"));
	x->role = !leads ? "replica" : standby ? "standby_leader" : "primary";
	buf_addf(&x->remarks, "role: %s, %s\n", x->role,
		by_key ? "by the leader key" : "assumed from the data directory");
	x->all_pgregent = true;
	for (unsigned i = 0; c != NULL && i < c->member_count; i++)
		x->all_pgregent &= !c->members[i].is_patroni || str_eq(c->members[i].name, name);
}

void inputs_read(struct explanation *x)
{
	struct err err = ERR_INIT;
	char backend[16] = "";
	struct cluster *c = read_cluster(x->local.tree, backend, &err);
	if (c == NULL) {
		buf_addf(&x->remarks,
			"could not read the DCS (%s): ", backend[0] != '\0' ? backend : "none");
		buf_add_shown(&x->remarks, err.text);
		buf_adds(&x->remarks, "\n");
	}
	choose_dynamic(x, c, backend);
	choose_role(x, c);
	cluster_free(c);
	read_version(x);
	read_auto_conf(x);
}
