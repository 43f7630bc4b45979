/* See first_hold.h. */
#include "worker/config/first_hold.h"

#include "common/core/log.h"
#include "common/model/held_work.h"

static json_t *with_hold(const json_t *dynamic)
{
	json_t *doc = json_is_object(dynamic) ? json_deep_copy(dynamic) : json_object();
	json_object_set_new(json_map_at(doc, "postgresql"), HOLD_WORKERS_KEY, json_true());
	return doc;
}

json_t *first_hold_begin(struct first_hold *h, const json_t *dynamic)
{
	h->due = true;
	return with_hold(dynamic);
}

static void on_written(const struct dcs_event *e, void *arg)
{
	struct first_hold *h = arg;
	h->writing = false;
	if (e->outcome != DCS_OK && e->outcome != DCS_CONFLICT)
		log_warning("could not set postgresql." HOLD_WORKERS_KEY
			    " in the DCS, trying again: %s",
			e->text);
}

bool first_hold_is_due(struct first_hold *h, struct store *store)
{
	if (!h->due || !store->c->config_valid)
		return false;
	json_auto_t *stored = json_read_str(store->c->config_json);
	h->due = json_path(stored, "postgresql." HOLD_WORKERS_KEY) == NULL;
	if (!h->due || h->writing)
		return h->due;
	json_auto_t *doc = with_hold(stored);
	AUTO_FREE char *text = json_compact(doc);
	struct dcs_op op = { .kind = DCS_SET_CONFIG,
		.value = text,
		.when = dcs_when_read(store->c->config_version) };
	h->writing = text != NULL;
	if (h->writing)
		dcs_submit(store->dcs, &op, on_written, h);
	return true;
}
