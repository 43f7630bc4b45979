/* Reads all groups of a Citus cluster from the two lists of its objects and pods, in which the
 * label citus-group tells them apart. Nothing of it is kept. Worker and ctl. */
#include <stdlib.h>
#include <string.h>

#include "common/core/str.h"
#include "common/dcs/groups.h"
#include "common/dcs/kubernetes/kubernetes.h"
#include "common/ext/json.h"

static const char *const keys[] = { "leader", "status", "failsafe", "config", "initialize",
	"history", "failover", "sync" };

struct rows {
	struct dcs_kv *kvs;
	unsigned count;
};

static int group_of(const json_t *item)
{
	const char *label = json_path_str(item, "metadata.labels.citus-group");
	return label != NULL ? group_of_name(label, strlen(label)) : -1;
}

static void add(struct rows *r, const json_t *item, const char *key)
{
	char path[KUBE_NAME + 32];
	char *value = kube_value(item, key);
	char *copy = value != NULL && str_format(path, sizeof(path), "%d/%s", group_of(item), key)
			     ? strdup(path)
			     : NULL;
	if (copy == NULL)
		free(value);
	else
		r->kvs[r->count++] = (struct dcs_kv){
			.key = copy, .value = value, .value_len = strlen(value), .version = 1
		};
}

/* The names of the objects of k are the scope with an ending; a group's number goes between. */
static void add_object(const struct kube *k, struct rows *r, const json_t *item)
{
	for (unsigned i = 0; i < ARRAY_LEN(keys); i++) {
		char name[KUBE_NAME + 16];
		const char *ending = k->kinds[kube_slot_of(keys[i])].name + strlen(k->set.base);
		if (str_format(
			    name, sizeof(name), "%s-%d%s", k->set.base, group_of(item), ending) &&
			str_eq(name, json_path_str(item, "metadata.name")))
			add(r, item, keys[i]);
	}
}

struct cluster *kube_groups(
	const struct kube *k, const json_t *object_list, const json_t *pod_list, int64_t sent_at_ms)
{
	const json_t *objects = json_object_get(object_list, "items");
	const json_t *pods = json_object_get(pod_list, "items");
	size_t max = json_array_size(objects) * ARRAY_LEN(keys) + json_array_size(pods);
	struct rows r = { .kvs = calloc(max + 1, sizeof(*r.kvs)) };
	if (r.kvs == NULL)
		return NULL;
	for (size_t i = 0; i < json_array_size(objects); i++) {
		if (group_of(json_array_get(objects, i)) >= 0)
			add_object(k, &r, json_array_get(objects, i));
	}
	for (size_t i = 0; i < json_array_size(pods); i++) {
		const json_t *pod = json_array_get(pods, i);
		const char *name = json_path_str(pod, "metadata.name");
		char key[LIMIT_NAME + 16];
		if (group_of(pod) >= 0 && name != NULL &&
			str_format(key, sizeof(key), "members/%s", name))
			add(&r, pod, key);
	}
	struct cluster *c = decode_cluster(r.kvs, r.count, 1, sent_at_ms);
	dcs_kvs_free(r.kvs, r.count);
	return c;
}
