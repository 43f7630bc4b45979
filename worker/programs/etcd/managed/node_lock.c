/* Reads the cluster's keys in one request, and changes /operation by compare-and-swap. */
#include "worker/programs/etcd/managed/node_lock.h"

#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/core/wait.h"
#include "common/dcs/decode.h"
#include "common/dcs/operation_key.h"
#include "common/ext/b64.h"
#include "common/ext/json.h"
#include "common/model/cluster.h"

#define KEY_MAX	    (4 * LIMIT_NAME)
#define PATIENCE_MS 12000 /* the request of a join may take 45 s in all */
#define RETRY_MS    100

enum err_code registry_allows(const json_t *registry, enum cluster_command command, struct err *err)
{
	struct operations ops = { .count = 0 };
	struct ruling ruling;
	if (registry_rotating(registry))
		operations_add(&ops, PHASE_ROTATING, "", NULL);
	return operations_allow(&ops, (struct intent){ .command = command }, &ruling)
		       ? ERR_OK
		       : err_set(err, ERR_STATE, 0, "%s", ruling.text);
}

static char *decoded(const json_t *kv, const char *field, size_t *out_len)
{
	return b64_decode(json_path_or_empty(kv, field), out_len);
}

struct cluster *node_read_cluster(struct node *n, const char *base)
{
	char end[KEY_MAX];
	snprintf(end, sizeof(end), "%s\x7f", n->prefix);
	json_auto_t *r = ask_etcd(n, base, "/kv/range",
		json_pack("{s:o,s:o}", "key", b64_json(n->prefix), "range_end", b64_json(end)),
		REGISTRY_CALL_MS, NULL, 0);
	const json_t *list = json_object_get(r, "kvs");
	size_t skip = strlen(n->prefix), key_len = 0;
	AUTO_FREE struct dcs_kv *kvs = calloc(json_array_size(list) + 1, sizeof(*kvs));
	bool whole = r != NULL && kvs != NULL;
	unsigned count = 0;
	for (; whole && count < json_array_size(list); count++) {
		const json_t *entry = json_array_get(list, count);
		const char *revision = json_path_str(entry, "mod_revision");
		AUTO_FREE char *key = decoded(entry, "key", &key_len);
		struct dcs_kv *kv = &kvs[count];
		kv->key = key != NULL && key_len >= skip ? strdup(key + skip) : NULL;
		kv->value = decoded(entry, "value", &kv->value_len);
		whole = kv->key != NULL && kv->value != NULL && revision != NULL &&
			str_to_i64(revision, &kv->version);
	}
	struct cluster *c = whole ? decode_keys(kvs, count, 0, clock_boot_ms()) : NULL;
	while (count-- > 0) {
		free(kvs[count].key);
		free(kvs[count].value);
	}
	return c;
}

static enum err_code write_lock(
	struct node *n, const char *base, const struct operation_lock *l, struct err *err)
{
	char key[KEY_MAX];
	AUTO(entry) e = { .doc = operation_lock_encode(l) };
	snprintf(key, sizeof(key), "%soperation", n->prefix);
	snprintf(e.revision, sizeof(e.revision), "%lld", (long long)l->version);
	snprintf(e.base, sizeof(e.base), "%s", base);
	return entry_put(n, key, &e, err);
}

static struct lock_holder holder_of(enum cluster_command command, const char *name)
{
	struct lock_holder h = { .kind = command == CMD_JOIN ? HOLDER_JOIN : HOLDER_LEAVE };
	utf8_copy(h.name, sizeof(h.name), name);
	return h;
}

static enum err_code judge(
	const struct cluster *c, struct intent intent, json_t *out_warnings, struct err *err)
{
	struct operations ops;
	struct ruling ruling;
	json_auto_t *config = c->config_valid ? json_read_str(c->config_json) : NULL;
	operations_of(
		c, json_truthy(json_object_get(config, "pause")), clock_wall_us() / 1000, &ops);
	if (!operations_allow(&ops, intent, &ruling))
		return err_set(err, ERR_STATE, 0, "%s", ruling.text);
	json_array_clear(out_warnings);
	for (unsigned i = 0; i < ops.count; i++) {
		if (operation_judge(&ops.list[i], intent, &ruling) == RULING_WARNED)
			json_array_append_new(out_warnings, json_string(ruling.text));
	}
	return ERR_OK;
}

enum err_code node_lock_ask(struct node *n, const struct entry *registry,
	enum cluster_command command, const char *name, bool takes, json_t *out_warnings,
	struct err *err)
{
	struct lock_holder h = holder_of(command, name);
	for (struct wait w = wait_begin(PATIENCE_MS, RETRY_MS);;) {
		struct cluster *c = node_read_cluster(n, registry->base);
		enum err_code rc =
			c != NULL
				? judge(c, (struct intent){ command, name, NULL }, out_warnings,
					  err)
				: err_set(err, ERR_TIMEOUT, 0,
					  "the DCS does not say which operations are running, and nothing was changed: repeat this command");
		if (rc == ERR_OK && takes)
			rc = operation_lock_put(&c->operation, &h, clock_wall_us() / 1000)
				     ? write_lock(n, registry->base, &c->operation, err)
				     : err_set(err, ERR_STATE, 0,
					       "too many operations have started at once: try again in 30 s");
		cluster_free(c);
		if (rc == ERR_OK || rc == ERR_STATE || !wait_more(&w))
			return rc;
	}
}

void node_lock_release(struct node *n, const struct entry *registry, enum cluster_command command,
	const char *name)
{
	struct lock_holder h = holder_of(command, name);
	struct err err = ERR_INIT;
	bool again = true;
	for (unsigned tries = 0; again && tries < OPERATION_HOLDERS_MAX; tries++) {
		struct cluster *c = node_read_cluster(n, registry->base);
		again = c != NULL && operation_lock_drop(&c->operation, &h) &&
			write_lock(n, registry->base, &c->operation, &err) == ERR_CONFLICT;
		cluster_free(c);
	}
}

void node_lock_keep_leave(struct node *n, const char *base, struct cluster *c, const char *name)
{
	struct lock_holder h = holder_of(CMD_LEAVE, name);
	struct err err = ERR_INIT;
	const struct lock_holder *held = operation_lock_find(&c->operation, &h);
	int64_t now_ms = clock_wall_us() / 1000;
	if (held != NULL && llabs(now_ms - held->renewed_wall_ms) < OPERATION_LEASE_MS / 3)
		return;
	if (operation_lock_put(&c->operation, &h, now_ms) &&
		write_lock(n, base, &c->operation, &err) != ERR_OK)
		log_debug("could not renew the lock for the leave of %s: %s", name, err.text);
}
