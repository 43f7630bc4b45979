/* The watched view of ZooKeeper. Each key and each list is read with a watch, and read again when
 * that says something. A server tells of a change before it answers anything that comes after it:
 * so when nothing is being read any more, the view is what the ensemble had at one moment. Worker
 * and ctl. */
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/invariant.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/dcs/groups.h"
#include "common/dcs/zookeeper/zookeeper.h"

/* What a scope has; directories end in a slash and come last. */
static const char *const keys[ZK_KEYS + 2] = { "leader", "initialize", "config", "status",
	"failover", "sync", "history", "failsafe", "pg_upgrade", "restore", "operation",
	"repository", "vip", "members/", "optime/" };

struct fetch {
	struct zookeeper *z;
	char key[LIMIT_NAME + 16]; /* "" = the scope itself */
};

static void list(struct zookeeper *z, const char *dir);

/* ---- changes of the view ---- */

static void seen(struct zookeeper *z, const struct Stat *s)
{
	int64_t newest = s->mzxid > s->pzxid ? s->mzxid : s->pzxid;
	if (newest > z->zxid)
		z->zxid = newest;
	if (newest > z->pass_zxid)
		z->pass_zxid = newest;
}

static void drop(struct zookeeper *z, const char *key)
{
	view_delete(&z->l.view, key, z->zxid);
}

static bool has(const struct String_vector *names, const char *name, size_t len)
{
	for (int i = 0; names != NULL && i < names->count; i++) {
		if (strlen(names->data[i]) == len && strncmp(names->data[i], name, len) == 0)
			return true;
	}
	return false;
}

/* Of a directory, all but those that are still there. */
static void drop_others(struct zookeeper *z, const char *dir, const struct String_vector *names)
{
	const struct dcs_view *v = &z->l.view;
	size_t n = strlen(dir);
	for (unsigned i = v->count; i > 0; i--) {
		const char *key = v->kvs[i - 1].key;
		if (str_starts(key, dir) && !has(names, key + n, strlen(key + n))) {
			char gone[LIMIT_NAME + 16];
			if (str_copy(gone, sizeof(gone), key))
				drop(z, gone);
		}
	}
}

static void take(struct zookeeper *z, const char *key, const struct zk_reply *r)
{
	for (unsigned i = 0; z->first_pass && i < ZK_KEYS; i++) {
		if (strcmp(keys[i], key) == 0)
			z->went_back |= r->stat->mzxid < z->known_versions[i];
	}
	/* What nobody will read is not kept; its size says so (decode). */
	size_t len = r->len <= LIMIT_DCS_VALUE ? (size_t)r->len : 0;
	struct dcs_kv kv = { .key = strdup(key),
		.value = malloc(len + 1),
		.value_len = r->len <= LIMIT_DCS_VALUE ? len : LIMIT_DCS_VALUE + 1,
		.version = r->stat->mzxid };
	INVARIANT(kv.key != NULL && kv.value != NULL);
	memcpy(kv.value, r->value, len);
	kv.value[len] = '\0';
	if (r->stat->ephemeralOwner != 0)
		zk_lease_text(r->stat->ephemeralOwner, kv.session);
	view_take(&z->l.view, &kv);
}

/* ---- reading ---- */

static struct fetch *begin(struct zookeeper *z, const char *key, char path[static ZK_PATH])
{
	struct fetch *f = malloc(sizeof(*f));
	INVARIANT(f != NULL);
	f->z = z;
	bool fits = str_copy(f->key, sizeof(f->key), key) &&
		    str_format(path, ZK_PATH, "%s%s%s", z->scope, key[0] != '\0' ? "/" : "", key);
	INVARIANT(fits);
	size_t n = strlen(path);
	if (path[n - 1] == '/')
		path[n - 1] = '\0';
	z->reading++;
	return f;
}

/* False: the connection is gone, and with it the view. Its last answers may come after its end. */
static bool end(struct fetch *f, const struct zk_reply *r)
{
	struct zookeeper *z = f->z;
	z->reading--;
	if (z->l.closing || !z->main.up)
		return false;
	if (r->stat != NULL)
		seen(z, r->stat);
	if (r->rc == ZOK || r->rc == ZNONODE)
		return true;
	/* What cannot be read must not look as if it were not there. */
	z->unread = r->rc;
	if (zk_is_lost(r->rc))
		return false;
	trouble_begins(&z->troubles, f->key[0] != '\0' ? f->key : z->scope, zk.zerror(r->rc),
		r->rc == ZNOAUTH ? "the ACL of this znode does not allow reading it" : NULL,
		clock_boot_ms());
	return true;
}

static void on_value(const struct zk_reply *r, void *arg)
{
	struct fetch *f = arg;
	struct zookeeper *z = f->z;
	bool lives = end(f, r);
	if (lives && r->rc == ZOK)
		take(z, f->key, r);
	free(f);
	if (lives)
		zk_view_check(z);
}

static void fetch(struct zookeeper *z, const char *key)
{
	char path[ZK_PATH];
	struct fetch *f = begin(z, key, path);
	zk_get(z->main.line, path, true, on_value, f);
}

static void take_members(struct zookeeper *z, const char *dir, const struct String_vector *names)
{
	drop_others(z, dir, names);
	for (int i = 0; names != NULL && i < names->count; i++) {
		char key[LIMIT_NAME + 16];
		if (str_format(key, sizeof(key), "%s%s", dir, names->data[i]))
			fetch(z, key);
	}
}

/* dir: "" for the scope itself, or the directory of a Citus group in it. */
static void take_scope(struct zookeeper *z, const char *dir, const struct String_vector *names)
{
	for (unsigned i = 0; i < ARRAY_LEN(keys); i++) {
		char key[LIMIT_NAME + 16];
		size_t n = strlen(keys[i]);
		bool is_dir = keys[i][n - 1] == '/';
		if (!str_format(key, sizeof(key), "%s%s", dir, keys[i]))
			continue;
		if (!has(names, keys[i], is_dir ? n - 1 : n)) {
			if (is_dir)
				drop_others(z, key, NULL);
			else
				drop(z, key);
		} else if (is_dir) {
			list(z, key);
		} else {
			fetch(z, key);
		}
	}
}

static bool is_group(const struct zookeeper *z, const char *dir)
{
	return z->l.all_groups && dir[0] != '\0' && group_of_name(dir, strlen(dir) - 1) >= 0;
}

static void take_groups(struct zookeeper *z, const struct String_vector *names)
{
	const struct dcs_view *v = &z->l.view;
	char key[LIMIT_NAME + 16];
	for (unsigned i = v->count; i > 0; i--) {
		if (str_copy(key, sizeof(key), v->kvs[i - 1].key) &&
			!has(names, key, strcspn(key, "/")))
			drop(z, key);
	}
	for (int i = 0; names != NULL && i < names->count; i++) {
		if (str_format(key, sizeof(key), "%s/", names->data[i]) && is_group(z, key))
			list(z, key);
	}
}

/* Nothing is there yet: the watch tells when it is. */
static void on_exists(const struct zk_reply *r, void *arg)
{
	struct fetch *f = arg;
	struct zookeeper *z = f->z;
	bool lives = end(f, r);
	free(f);
	if (lives && r->rc == ZOK)
		list(z, "");
	if (lives)
		zk_view_check(z);
}

static void on_list(const struct zk_reply *r, void *arg)
{
	struct fetch *f = arg;
	struct zookeeper *z = f->z;
	char path[ZK_PATH];
	bool lives = end(f, r);
	if (lives && r->rc != ZOK && r->rc != ZNONODE) {
		; /* told */
	} else if (lives && is_group(z, f->key)) {
		take_scope(z, f->key, r->names);
	} else if (lives && f->key[0] != '\0') {
		take_members(z, f->key, r->names);
	} else if (lives) {
		if (z->l.all_groups)
			take_groups(z, r->names);
		else
			take_scope(z, "", r->names);
		if (r->rc == ZNONODE)
			zk_exists(z->main.line, path, true, on_exists, begin(z, "", path));
	}
	free(f);
	if (lives)
		zk_view_check(z);
}

static void list(struct zookeeper *z, const char *dir)
{
	char path[ZK_PATH];
	struct fetch *f = begin(z, dir, path);
	zk_list(z->main.line, path, true, on_list, f);
}

/* ---- the whole ---- */

/* The nodes above tell when one below them went: without them an empty scope would have no age.
 * From ZooKeeper 3.8.4 and 3.9.2 on that needs the right to read them, which a member may lack. */
static void on_above(const struct zk_reply *r, void *arg)
{
	struct fetch *f = arg;
	struct zookeeper *z = f->z;
	static const struct zk_reply no_node = { .rc = ZNONODE };
	bool lives = end(f, r->rc == ZNOAUTH ? &no_node : r);
	free(f);
	if (lives)
		zk_view_check(z);
}

static void on_fresh(const struct zk_reply *r, void *arg)
{
	struct fetch *f = arg;
	struct zookeeper *z = f->z;
	bool lives = end(f, r);
	free(f);
	if (lives && z->main.line != NULL)
		list(z, "");
}

void zk_view_begin(struct zookeeper *z)
{
	char path[ZK_PATH];
	z->unread = 0;
	z->first_pass = true;
	z->went_back = false;
	z->pass_zxid = 0;
	z->known_zxid = z->zxid;
	for (unsigned i = 0; i < ZK_KEYS; i++) {
		const struct dcs_kv *kv = view_peek(&z->l.view, keys[i]);
		z->known_versions[i] = kv != NULL ? kv->version : 0;
	}
	/* A server that is behind the others must not show what was before. */
	zk_barrier(&z->main, on_fresh, begin(z, "", path));
	size_t root_len = strlen(z->root); /* nothing above a chroot is read */
	for (char *p = strrchr(path, '/'); p != NULL && p >= path + root_len;
		p = strrchr(path, '/')) {
		char unused[ZK_PATH];
		p[p == path] = '\0';
		zk_exists(z->main.line, path, false, on_above, begin(z, "", unused));
		if (p == path)
			break;
	}
}

void zk_view_changed(struct zookeeper *z, int type, const char *path)
{
	size_t n = strlen(z->scope);
	if (!z->main.up || !str_starts(path, z->scope) || (path[n] != '/' && path[n] != '\0'))
		return;
	const char *key = path[n] == '/' ? path + n + 1 : "";
	char dir[LIMIT_NAME + 16];
	if (type == *zk.ZOO_CHANGED_EVENT && key[0] != '\0')
		fetch(z, key);
	else if (type == *zk.ZOO_CHILD_EVENT && key[0] != '\0' &&
		 str_format(dir, sizeof(dir), "%s/", key))
		list(z, dir);
	else if (key[0] == '\0')
		list(z, "");
	/* The end of any other node is told by the list that it was in. */
}

/* Restored from a backup, or wiped. What is known of it says nothing any more. */
void zk_begun_anew(struct zookeeper *z, const char *why)
{
	if (z->l.short_lived || z->l.closing)
		return;
	log_warning("ZooKeeper was restored from a backup or wiped: %s", why);
	layer_store_anew(&z->l, clock_boot_ms() + z->l.ttl_ms);
	/* Until all is read again there is no view: own writes alone would look like one. */
	if (z->l.view.current)
		view_lost(&z->l.view);
	view_replace(&z->l.view, NULL, 0, 0);
	z->l.view.current = false;
	z->zxid = 0;
	if (z->main.up)
		zk_view_begin(z);
}

/* Each change has a larger number than all before it, and a node that goes leaves one in the node
 * above. True: another history speaks, and all is read again. */
static bool is_other_history(struct zookeeper *z)
{
	if (!z->first_pass)
		return false;
	z->first_pass = false;
	if (!z->went_back && z->pass_zxid >= z->known_zxid)
		return false;
	zk_begun_anew(z, "its latest changes are missing");
	return !z->l.short_lived;
}

static void read_run(struct zk_op *op);

static struct dcs_said read_view(const struct zookeeper *z, const struct zk_op *op)
{
	const struct dcs_view *v = &z->l.view;
	struct dcs_said said = { .reply = DCS_REPLY_OK, .version = z->zxid };
	if (z->unread != 0)
		return (struct dcs_said){ .reply = z->unread == ZNOAUTH ? DCS_REPLY_DENIED
									: DCS_REPLY_UNKNOWN,
			.text = zk.zerror(z->unread) };
	said.cluster = decode_cluster(v->kvs, v->count, z->zxid, op->sent_at_ms);
	if (said.cluster == NULL) {
		said.reply = DCS_REPLY_UNKNOWN;
		said.text = "no memory";
	}
	return said;
}

static void answer_reads(struct zookeeper *z)
{
	struct zk_op *next;
	for (struct zk_op *op = z->ops; op != NULL; op = next) {
		next = op->next;
		if (op->run != read_run || !op->passed)
			continue;
		struct dcs_said said = read_view(z, op);
		zk_op_say(op, &said);
		next = z->ops; /* whoever was answered may have ended others */
	}
}

void zk_view_check(struct zookeeper *z)
{
	struct dcs_view *v = &z->l.view;
	if (z->reading > 0 || !z->main.up || z->l.closing)
		return;
	if (z->unread != 0) {
		if (v->current)
			view_lost(v);
		answer_reads(z);
		return; /* asked again with the next sign of life */
	}
	if (is_other_history(z))
		return;
	v->revision = z->zxid;
	v->current = true;
	answer_reads(z);
	view_publish(v);
}

void zk_view_lost(struct zookeeper *z)
{
	/* A read that relied on this connection begins again with the next one. */
	for (struct zk_op *op = z->ops; op != NULL; op = op->next) {
		if (op->run == read_run && op->passed) {
			op->passed = false;
			op->waits = true;
		}
	}
	if (!z->l.view.current)
		return;
	if (z->l.view.fn != NULL)
		log_info("ZooKeeper: the watch connection was closed");
	view_lost(&z->l.view);
}

/* ---- of the layer ---- */

static void on_passed(const struct zk_reply *r, void *arg)
{
	struct zk_op *op = arg;
	if (!zk_op_took(op, r->rc))
		return;
	op->passed = true;
	zk_view_check(op->z);
}

/* All that was committed before has been told by then; what it changed may still be read. */
static void read_run(struct zk_op *op)
{
	op->open++;
	zk_barrier(op->place, on_passed, op);
}

void zk_read(struct dcs_layer *l, const struct dcs_way *way)
{
	struct zookeeper *z = (struct zookeeper *)l;
	zk_op_begin(zk_op_new(z, &z->main, way, read_run));
}

void zk_watch(struct dcs *d, dcs_watch_fn fn, void *arg)
{
	struct zookeeper *z = (struct zookeeper *)d;
	z->l.view.fn = fn;
	z->l.view.arg = arg;
	if (fn != NULL && z->main.up && z->reading == 0)
		zk_view_begin(z);
}
