/* See role_change_loss.h. */
#include "ctl/commands/promote_cluster/role_change_loss.h"

#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/status/status.h"
#include "ctl/access/gather.h"
#include "ctl/terminal/text.h"

#define TEXT_BYTES  8192
#define SLOTS_SHOWN 20

static void add_logical(json_t *names, const char *name, const json_t *slot)
{
	if (str_eq(json_path_str(slot, "type"), "logical") ||
		json_object_get(slot, "plugin") != NULL)
		json_object_set_new(names, name, json_true());
}

/* Returns an object with the names as keys. The members of an earlier release report none of the
 * remote primary's, and status may be NULL. */
static json_t *logical_slots(const struct view *v, const json_t *status, bool demote)
{
	const json_t *leader = status_member(status, v->leader);
	json_t *names = json_object(), *value, *member;
	const char *name;
	size_t i, k;
	json_object_foreach(json_object_get(v->config, "slots"), name, value)
	{
		add_logical(names, name, value);
	}
	json_array_foreach(demote ? json_object_get(leader, "slots") : NULL, i, value)
	{
		add_logical(names, member_str(value, "name"), value);
	}
	json_array_foreach(json_object_get(status, "members"), i, member)
	{
		json_array_foreach(json_path(member, "site_replication.logical_slots"), k, value)
		{
			json_object_set_new(names, json_string_value(value), json_true());
		}
	}
	return names;
}

static void print_slots(json_t *names, bool demote)
{
	AUTO(buf) list = BUF_INIT(TEXT_BYTES);
	const char *name;
	json_t *value;
	size_t shown = 0;
	json_object_foreach(names, name, value)
	{
		if (shown == SLOTS_SHOWN)
			break;
		buf_adds(&list, shown++ > 0 ? ", " : "");
		buf_add_shown(&list, name);
	}
	if (shown < json_object_size(names))
		buf_addf(&list, " and %zu more", json_object_size(names) - shown);
	if (shown > 0)
		printf("Warning: these logical replication slots are lost%s: %s. Each consumer gets an error, and needs a new slot and snapshot.\n",
			demote ? ", whichever cluster is promoted afterwards" : " in the promotion",
			buf_str(&list));
}

/* Without a leader, any member knows from /status when WAL last arrived. */
static void print_last_received(const json_t *status, const char *leader, bool has_all_wal)
{
	AUTO(buf) text = BUF_INIT(TEXT_BYTES);
	const json_t *members = json_object_get(status, "members");
	const json_t *site = json_path(status_member(status, leader), "site_replication");
	for (size_t i = 0; !json_is_object(site) && i < json_array_size(members); i++)
		site = json_object_get(json_array_get(members, i), "site_replication");
	int64_t received_us = status_time_us(json_object_get(site, "last_received"));
	if (json_path_str(site, "data_replaced") != NULL) {
		buf_adds(&text,
			"Warning: this cluster has not followed the remote primary since its data was replaced: ");
		buf_add_shown(&text, json_path_str(site, "data_replaced"));
		buf_adds(&text, ".\n");
	}
	if (received_us != 0 && !has_all_wal) {
		buf_adds(&text, "This cluster has received no WAL since ");
		text_add_time(&text, received_us, false);
		buf_adds(&text, ". It lacks any later commit of the remote primary.\n");
	}
	printf("%s", buf_str(&text));
}

void role_change_print_loss(struct ctl *c, const struct view *v, bool demote, bool has_all_wal)
{
	AUTO(buf) error = BUF_INIT(GATHER_ERROR_BYTES);
	json_auto_t *status = gather_try_status(c, v->scope, &error);
	json_auto_t *names = logical_slots(v, status, demote);
	if (!demote)
		print_last_received(status, v->leader, has_all_wal);
	print_slots(names, demote);
}
