/* See groups.h. */
#include "common/dcs/groups.h"

#include <stdlib.h>
#include <string.h>

int group_of_name(const char *name, size_t len)
{
	int64_t id = 0;
	if (len == 0 || len > 10 || (len > 1 && name[0] == '0'))
		return -1;
	for (size_t i = 0; i < len; i++) {
		if (name[i] < '0' || name[i] > '9')
			return -1;
		id = id * 10 + (name[i] - '0');
	}
	return id <= INT32_MAX ? (int)id : -1;
}

static int group_of_key(const char *key)
{
	size_t len = strspn(key, "0123456789");
	return key[len] == '/' ? group_of_name(key, len) : -1;
}

static int by_group(const void *a, const void *b)
{
	int x = group_of_key(((const struct dcs_kv *)a)->key);
	int y = group_of_key(((const struct dcs_kv *)b)->key);
	return (x > y) - (x < y);
}

/* The keys are sorted by group, and lose its number here. */
static bool decode_sorted(struct cluster *c, struct dcs_kv *kvs, unsigned count)
{
	for (unsigned first = 0, end; first < count; first = end) {
		int id = group_of_key(kvs[first].key);
		for (end = first; end < count && group_of_key(kvs[end].key) == id; end++)
			kvs[end].key = strchr(kvs[end].key, '/') + 1;
		struct cluster *group =
			decode_keys(kvs + first, end - first, c->revision, c->read_at_ms);
		if (group == NULL)
			return false;
		c->groups[c->group_count++] = (struct cluster_group){ id, group };
	}
	return true;
}

bool decode_groups(struct cluster *c, const struct dcs_kv *kvs, unsigned count)
{
	unsigned found = 0;
	for (unsigned i = 0; i < count; i++)
		found += group_of_key(kvs[i].key) >= 0;
	if (found == 0)
		return true;
	struct dcs_kv *sorted = calloc(found, sizeof(*sorted));
	c->groups = calloc(found, sizeof(*c->groups));
	bool ok = sorted != NULL && c->groups != NULL;
	for (unsigned i = 0, n = 0; ok && i < count; i++) {
		if (group_of_key(kvs[i].key) >= 0)
			sorted[n++] = kvs[i];
	}
	if (ok) {
		qsort(sorted, found, sizeof(*sorted), by_group);
		ok = decode_sorted(c, sorted, found);
	}
	free(sorted);
	return ok;
}
