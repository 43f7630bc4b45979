/* See slot_loss.h. */
#include "ctl/slot_loss.h"

#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/status/status.h"
#include "ctl/explain/gather.h"

#define SLOTS_SHOWN 20

json_t *slot_loss_declared(const struct view *v)
{
	json_t *names = json_object(), *slot;
	const char *name;
	json_object_foreach(json_object_get(v->config, "slots"), name, slot)
	{
		if (str_eq(json_path_str(slot, "type"), "logical") ||
			json_object_get(slot, "plugin") != NULL)
			json_object_set_new(names, name, json_true());
	}
	return names;
}

void slot_loss_add_member(json_t *names, const json_t *member)
{
	const json_t *slots = json_object_get(member, "slots");
	for (size_t i = 0; i < json_array_size(slots); i++) {
		const json_t *slot = json_array_get(slots, i);
		if (str_eq(json_path_str(slot, "type"), "logical") &&
			json_object_get(slot, "kind") != NULL)
			json_object_set_new(names, member_str(slot, "name"), json_true());
	}
}

void slot_loss_list(const json_t *names, struct buf *out)
{
	const char *name;
	json_t *value;
	size_t shown = 0;
	json_object_foreach((json_t *)names, name, value)
	{
		if (shown == SLOTS_SHOWN)
			break;
		buf_adds(out, shown++ > 0 ? ", " : "");
		buf_add_shown(out, name);
	}
	if (shown < json_object_size(names))
		buf_addf(out, " and %zu more", json_object_size(names) - shown);
}

void slot_loss_refuse(const struct args *a, const json_t *names, const char *operation)
{
	AUTO(buf) list = BUF_INIT(4 * SLOTS_SHOWN * LIMIT_SLOT_NAME);
	if (json_object_size(names) == 0 || args_has(a, SLOT_LOSS_OPTION))
		return;
	slot_loss_list(names, &list);
	fail("%s would lose these logical replication slots: %s. It cannot keep them: each "
	     "consumer "
	     "gets an error, and needs a new slot and snapshot. To go on, use --" SLOT_LOSS_OPTION
	     ". Nothing was changed",
		operation, buf_str(&list));
}

void slot_loss_pass_on(const struct args *a, json_t *body)
{
	if (args_has(a, SLOT_LOSS_OPTION))
		json_object_set_new(body, "allow_slot_loss", json_true());
}

void slot_loss_refuse_new_data(struct ctl *c, const struct args *a, const struct view *v,
	const char *operation, bool primary_keeps)
{
	AUTO(buf) error = BUF_INIT(GATHER_ERROR_BYTES);
	if (args_has(a, SLOT_LOSS_OPTION))
		return;
	json_auto_t *status = gather_try_status(c, v->scope, &error);
	const json_t *members = json_object_get(status, "members");
	const json_t *leader = status_member(status, v->leader);
	/* Without a running primary, the configuration is all that is known. */
	bool listed = str_eq(json_path_str(leader, "state"), "running") &&
		      json_is_array(json_object_get(leader, "slots"));
	json_auto_t *names = listed || primary_keeps ? json_object() : slot_loss_declared(v);
	for (size_t i = 0; i < json_array_size(members); i++) {
		if (!primary_keeps || json_array_get(members, i) != leader)
			slot_loss_add_member(names, json_array_get(members, i));
	}
	slot_loss_refuse(a, names, operation);
}
