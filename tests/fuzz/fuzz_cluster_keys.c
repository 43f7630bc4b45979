/* The values of a cluster's keys in the DCS (common/dcs/decode.c). Each line of an input is a key,
 * a blank and the value. */
#include <stdlib.h>

#include "common/config/secrets.h"
#include "common/core/buf.h"
#include "common/core/str.h"
#include "common/dcs/decode.h"
#include "common/dcs/view.h"
#include "common/status/status.h"
#include "tests/fuzz/lib/cluster_check.h"

#define KEYS_MAX (LIMIT_MEMBERS + 16)

static struct cluster *decode_key(const char *key, char *value)
{
	struct dcs_kv kv = { .key = (char *)key, .value = value, .value_len = strlen(value) };
	struct cluster *c = decode_cluster(&kv, 1, 1, 1);
	INVARIANT(c != NULL);
	return c;
}

static void check_sync_round_trip(const struct cluster *c)
{
	AUTO_FREE char *value = encode_sync(c->sync_leader, c->sync_quorum,
		(const char(*)[LIMIT_NAME])c->sync_voters, c->sync_voter_count);
	INVARIANT(value != NULL);
	struct cluster *again = decode_key("sync", value);
	INVARIANT(str_eq(again->sync_leader, c->sync_leader));
	INVARIANT(again->sync_quorum == c->sync_quorum);
	INVARIANT(again->sync_voter_count == c->sync_voter_count);
	for (unsigned i = 0; i < c->sync_voter_count; i++)
		INVARIANT(str_eq(again->sync_voters[i], c->sync_voters[i]));
	cluster_free(again);
}

static void check_failover_round_trip(const struct cluster *c)
{
	/* The legacy form may have names that are not UTF-8, which JSON cannot hold. The target
	 * "timestamp" checks the time. */
	AUTO_FREE char *value = encode_failover(c->failover_leader, c->failover_candidate, 0,
		c->failover_allow_slot_loss, c->failover_cause);
	if (value == NULL)
		return;
	struct cluster *again = decode_key("failover", value);
	INVARIANT(str_eq(again->failover_leader, c->failover_leader));
	INVARIANT(str_eq(again->failover_candidate, c->failover_candidate));
	cluster_free(again);
}

/* The conditions and the progress in a member key are read only for the status document. */
static void check_status(const struct cluster *c, const char *text)
{
	const struct settings set = { .sync_mode = SYNC_QUORUM, .check_timeline = true };
	AUTO(buf) masked = BUF_INIT(4096);
	json_auto_t *status = status_build(&(struct status_source){
		.scope = "s", .cluster = c, .set = &set, .dcs_reachable = c->init_present });
	INVARIANT(status != NULL);
	status_assess(status);
	INVARIANT(json_is_string(json_object_get(json_object_get(status, "health"), "level")));
	secrets_mask(status, text, &masked);
}

static bool has_key(const struct dcs_kv *kvs, unsigned count, const char *key)
{
	for (unsigned i = 0; i < count; i++)
		if (str_eq(kvs[i].key, key))
			return true;
	return false;
}

/* A DCS has each key once. */
static unsigned read_keys(const char *text, struct dcs_kv *out)
{
	unsigned count = 0;
	while (*text != '\0' && count < KEYS_MAX) {
		size_t line = strcspn(text, "\n"), key = strcspn(text, " \n");
		size_t value_at = key + (key < line);
		struct dcs_kv kv = { .key = strndup(text, key),
			.value = strndup(text + value_at, line - value_at),
			.value_len = line - value_at,
			.version = count + 1 };
		INVARIANT(kv.key != NULL && kv.value != NULL);
		if (has_key(out, count, kv.key)) {
			free(kv.key);
			free(kv.value);
		} else {
			out[count++] = kv;
		}
		text += line + (text[line] != '\0');
	}
	return count;
}

void fuzz_one(const char *bytes, size_t size, const char *text)
{
	struct dcs_kv *kvs = calloc(KEYS_MAX, sizeof(*kvs));
	(void)bytes, (void)size;
	INVARIANT(kvs != NULL);
	unsigned count = read_keys(text, kvs);
	struct cluster *c = decode_cluster(kvs, count, count, sandbox_now_ms);
	INVARIANT(c != NULL);
	cluster_check(c);
	/* No value may make a key that exists look free. */
	INVARIANT(c->leader_present == has_key(kvs, count, "leader"));
	INVARIANT(c->init_present == has_key(kvs, count, "initialize"));
	check_sync_round_trip(c);
	check_failover_round_trip(c);
	check_status(c, text);
	cluster_free(c);
	dcs_kvs_free(kvs, count);
}
