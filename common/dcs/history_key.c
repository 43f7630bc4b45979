/* See history_key.h. */
#include "common/dcs/history_key.h"

#include <stdlib.h>
#include <string.h>

#include "common/core/str.h"
#include "common/dcs/decode_parts.h"
#include "common/ext/json.h"

static bool decode_history_row(const json_t *row, struct history_row *out)
{
	const json_t *tli = json_array_get(row, 0), *lsn = json_array_get(row, 1);
	if (!json_is_integer(tli) || !json_is_integer(lsn))
		return false;
	/* A timeline ID has 32 bits, and the readers of a row add to it. */
	if (json_integer_value(tli) < 0 || json_integer_value(tli) > UINT32_MAX)
		return false;
	memset(out, 0, sizeof(*out));
	out->timeline = json_integer_value(tli);
	out->lsn = decode_lsn(lsn);
	str_copy_or_empty(
		out->reason, sizeof(out->reason), json_string_value(json_array_get(row, 2)));
	str_copy_or_empty(out->time, sizeof(out->time), json_string_value(json_array_get(row, 3)));
	str_copy_or_empty(out->new_leader, sizeof(out->new_leader),
		json_string_value(json_array_get(row, 4)));
	return true;
}

static void parse(struct cluster *c, const struct dcs_kv *kv)
{
	struct err err;
	json_auto_t *v = json_read(kv->value, kv->value_len, &err);
	if (!json_is_array(v))
		return;
	size_t n = json_array_size(v);
	size_t first = n > LIMIT_HISTORY ? n - LIMIT_HISTORY : 0;
	c->history = calloc(n - first + 1, sizeof(*c->history));
	if (c->history == NULL)
		return;
	for (size_t i = first; i < n; i++) {
		if (!decode_history_row(json_array_get(v, i), &c->history[c->history_count++])) {
			c->history_count = 0;
			return;
		}
	}
	c->history_valid = true;
	c->history_json = strdup(kv->value);
}

static struct history_row *copy_rows(const struct history_row *rows, unsigned count)
{
	struct history_row *copy = calloc(count + 1, sizeof(*copy));
	return copy != NULL ? memcpy(copy, rows, count * sizeof(*copy)) : NULL;
}

void history_cache_done(struct history_cache *cache)
{
	free(cache->json);
	free(cache->rows);
	*cache = (struct history_cache){ .json = NULL };
}

/* The text is compared, because a restored DCS can give another value the same version. */
static bool is_cached(const struct history_cache *cache, const struct dcs_kv *kv)
{
	return cache != NULL && cache->json != NULL && cache->rows != NULL &&
	       strlen(cache->json) == kv->value_len && str_eq(cache->json, kv->value);
}

void decode_history(struct cluster *c, const struct dcs_kv *kv, struct history_cache *cache)
{
	c->history_present = true;
	if (is_cached(cache, kv) && (c->history = copy_rows(cache->rows, cache->count)) != NULL) {
		c->history_count = cache->count;
		c->history_valid = true;
		c->history_json = strdup(kv->value);
		return;
	}
	parse(c, kv);
	if (cache == NULL || !c->history_valid)
		return;
	history_cache_done(cache);
	*cache = (struct history_cache){ .json = strdup(kv->value),
		.rows = copy_rows(c->history, c->history_count),
		.count = c->history_count };
}
