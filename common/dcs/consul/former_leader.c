/* See former_leader.h. Worker. */
#include "common/dcs/consul/former_leader.h"

#include <string.h>

#include "common/core/str.h"
#include "common/ext/json.h"

#define LEASE_MAX_MS 86400000 /* no session of Consul lasts longer */

json_t *consul_former_value(const char *name, const char *session, int64_t lease_ms)
{
	return json_pack("{s:s,s:s,s:I}", "leader", name, "session", session, "lease_ms",
		(json_int_t)lease_ms);
}

static void take_text(char *dst, size_t len, const json_t *value, const char *key)
{
	str_copy_or_empty(dst, len, json_path_str(value, key));
}

void consul_former_seen(struct consul_former *f, const struct dcs_kv *kvs, unsigned count,
	int64_t longest_ms, int64_t now_ms)
{
	const struct dcs_kv *node = NULL, *leader = NULL;
	for (unsigned i = 0; i < count; i++) {
		if (strcmp(kvs[i].key, "leader") == 0)
			leader = &kvs[i];
		if (strcmp(kvs[i].key, CONSUL_NODE_KEY) == 0)
			node = &kvs[i];
	}
	if (leader != NULL || node == NULL || node->session[0] != '\0') {
		memset(f, 0, sizeof(*f));
		/* Who leads took its key after that node had left, and said nothing of its own: a
		 * member of Patroni. Whoever comes next has nothing to wait for. */
		if (leader != NULL && node != NULL && node->session[0] == '\0' &&
			leader->version > node->version)
			f->version = node->version;
		return;
	}
	if (f->version == node->version)
		return;
	json_auto_t *value = json_read(node->value, node->value_len, NULL);
	int64_t lease_ms = json_path_int(value, "lease_ms");
	bool said = lease_ms > 0 && lease_ms <= LEASE_MAX_MS;
	f->version = node->version;
	f->until_ms = now_ms + (said ? lease_ms : longest_ms);
	take_text(f->session, sizeof(f->session), value, "session");
	take_text(f->name, sizeof(f->name), value, "leader");
}
