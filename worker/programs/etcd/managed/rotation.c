/* Replaces the authorities that a removed node knows. It takes three epochs, and each begins when
 * all nodes have applied the one before: all trust the old and the new generation; all use
 * certificates of the new one; all trust only the new one. So the remaining nodes accept each other
 * throughout. pgregent-store process. */
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "worker/programs/etcd/managed/managed.h"
#include "worker/programs/etcd/managed/private_files.h"
#include "worker/programs/etcd/managed/wire.h"

#define FETCH_MS   8000
#define RENEWED_MS 10000 /* between two restarts of the only voting member, for a lease renewal */

static bool save_authorities(struct node *n, json_t *next)
{
	struct err err = ERR_INIT;
	if (private_write_json(n->set.base, AUTHORITIES_FILE, next, NULL, &err) != ERR_OK) {
		managed_warn(n, err.text);
		return false;
	}
	json_decref(n->managed->authorities);
	n->managed->authorities = json_incref(next);
	return true;
}

/* ---- every node ---- */

static json_t *ask_node(struct node *n, const struct raft_place *at)
{
	AUTO(buf) crt = BUF_INIT(PRIVATE_FILE_MAX);
	AUTO(buf) key = BUF_INIT(PRIVATE_FILE_MAX);
	AUTO(buf) pins = BUF_INIT(PRIVATE_FILE_MAX);
	struct err err = ERR_INIT;
	const json_t *trusted = json_object_get(n->managed->registry, "trusted");
	for (size_t i = 0; i < json_array_size(trusted); i++) {
		const json_t *generation = authorities_generation(
			n->managed->authorities, json_string_value(json_array_get(trusted, i)));
		char pin[PKI_HASH_TEXT];
		pki_fingerprint(json_path_str(generation, "dcs.crt"), pin);
		buf_addf(&pins, "%s ", pin);
	}
	if (private_read(n->set.dir, "client.crt", &crt, NULL) != ERR_OK ||
		private_read(n->set.dir, "client.key", &key, NULL) != ERR_OK)
		return NULL;
	struct wire_client client = { .host = at->host,
		.port = at->port + RAFT_JOIN_PORT,
		.pins = buf_str(&pins),
		.crt = buf_str(&crt),
		.key = buf_str(&key),
		.timeout_ms = FETCH_MS };
	json_auto_t *request = json_pack("{s:s}", "op", "authorities");
	alive_say(ALIVE_S);
	json_t *theirs = wire_call(&client, request, &err);
	if (theirs == NULL && err_wrap(&err, "could not fetch the new authorities") != ERR_OK)
		managed_warn(n, err.text);
	return theirs;
}

void rotation_fetch(struct node *n)
{
	struct managed *m = n->managed;
	const json_t *trusted = json_object_get(m->registry, "trusted");
	const char *name;
	json_t *node;
	json_object_foreach(json_object_get(m->registry, "nodes"), name, node)
	{
		struct raft_place at;
		if (authorities_complete(m->authorities, m->registry) || n->stop)
			return;
		if (!registry_place(node, &at) || str_eq(at.text, n->set.self.text))
			continue;
		json_auto_t *theirs = ask_node(n, &at), *next = json_deep_copy(m->authorities);
		for (size_t i = 0; i < json_array_size(trusted); i++) {
			char id[PKI_HASH_TEXT];
			const char *wanted = json_string_value(json_array_get(trusted, i));
			const json_t *generation = authorities_generation(theirs, wanted);
			authorities_generation_id(generation, id);
			if (str_eq(id, wanted) && authorities_generation(next, id) == NULL)
				json_object_set(json_object_get(next, "generations"), id,
					(json_t *)generation);
		}
		(void)save_authorities(n, next);
	}
}

/* On a busy machine etcd needs seconds to start, which the leader cannot use for a renewal. */
static bool renewal_had_time(const struct node *n)
{
	int64_t now_ms = clock_boot_ms();
	return now_ms - n->etcd.started_ms > RENEWED_MS &&
	       now_ms - n->managed->restart_served_ms > RENEWED_MS;
}

/* etcd reads its certificate for each connection, but the authorities only when it starts. The
 * restart also ends the connections of the removed node. The nodes take turns in the order of the
 * registry, and each waits until all others run. */
void rotation_apply(struct node *n, struct entry *registry)
{
	struct managed *m = n->managed;
	char trust[PKI_HASH_TEXT];
	const char *name = registry_find(registry->doc, "nodes", "key", m->key);
	int64_t epoch = json_path_int(registry->doc, "epoch");
	json_t *own = registry_node(registry->doc, name);
	if (own == NULL || json_path_int(own, "epoch") >= epoch || m->files_epoch != epoch ||
		m->reload_due || n->etcd.pid == 0 || n->wanted_end)
		return;
	if (m->restart_served_ms < 0 && registry->own)
		m->restart_served_ms = clock_boot_ms();
	managed_trust(n, trust);
	if (!str_eq(trust, m->etcd_trust)) {
		if (str_eq(registry_behind(registry->doc), name) &&
			(m->voters > 1 || m->learner || renewal_had_time(n)) &&
			coordinator_all_run(n, registry->doc)) {
			log_info("restarting etcd, because the trusted authorities have changed");
			m->restart_served_ms = -1;
			managed_stop_etcd(n);
		}
		return;
	}
	if (!registry->own && !m->learner)
		return; /* The restarted etcd does not serve yet. */
	json_object_set_new(own, "epoch", json_integer(epoch));
	if (registry_put(n, registry, NULL) == ERR_OK)
		managed_hurry(n);
}

/* ---- the etcd leader ---- */

/* After a second leave, a generation that nobody signs with yet is dropped: the node that has left
 * may know it, and may be the only one that does. */
static bool add_generation(struct node *n, json_t *registry)
{
	struct err err = ERR_INIT;
	char id[PKI_HASH_TEXT];
	json_t *trusted = json_object_get(registry, "trusted");
	json_auto_t *next = json_deep_copy(n->managed->authorities);
	if (authorities_add_generation(next, id, &err) != ERR_OK) {
		managed_warn(n, err.text);
		return false;
	}
	for (size_t count = json_array_size(trusted);
		count > 1 && !json_equal(json_array_get(trusted, count - 1),
				     json_object_get(registry, "signing"));)
		json_array_remove(trusted, --count);
	json_object_del(registry, "rotate");
	return json_array_append_new(trusted, json_string(id)) == 0 && save_authorities(n, next);
}

void rotation_advance(struct node *n, struct entry *registry)
{
	json_t *doc = registry->doc, *trusted = json_object_get(doc, "trusted");
	json_t *newest = json_array_get(trusted, json_array_size(trusted) - 1);
	const char *step;
	if (json_is_true(json_object_get(doc, "rotate"))) {
		if (!add_generation(n, doc))
			return;
		step = "all nodes fetch the new ones";
	} else if (registry_behind(doc) != NULL) {
		return;
	} else if (!json_equal(newest, json_object_get(doc, "signing"))) {
		json_object_set(doc, "signing", newest);
		step = "all nodes renew their certificates";
	} else {
		json_object_set_new(doc, "trusted", json_pack("[O]", newest));
		step = "all nodes stop trusting the old ones";
	}
	json_object_set_new(doc, "epoch", json_integer(json_path_int(doc, "epoch") + 1));
	if (registry_put(n, registry, NULL) != ERR_OK)
		return;
	log_info("replacing the certificate authorities: %s", step);
	managed_hurry(n);
}
