/* The slots, subscribers and standby clusters that a restore cuts off. Part of pgregentctl. */
#include <stdio.h>

#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/managed.h"
#include "common/model/restore_steps.h"
#include "common/status/catalogue.h"
#include "ctl/commands/restore/restore.h"
#include "ctl/shared/backup.h"

/* A standby cluster may stream from a replica, so every member is asked. */
static void gather(struct ctl *c, const json_t *members, json_t *slots, json_t *clients)
{
	AUTO(buf) why = BUF_INIT(ENTRY_TEXT_BYTES);
	json_auto_t *body = json_pack("{s:s}", "action", "show");
	json_t *m;
	size_t i;
	json_array_foreach(members, i, m)
	{
		json_auto_t *doc =
			backup_post(c, m, "/pgregent/restore", body, BACKUP_SHOW_MS, &why);
		if (doc == NULL)
			printf("  %s: warning: its replication slots and their consumers are not known: %s\n",
				member_str(m, "name"), buf_str(&why));
		json_object_update(slots, json_path(doc, RESTORE_FIELD_CONSUMERS ".slots"));
		json_array_extend(clients, json_path(doc, RESTORE_FIELD_CONSUMERS ".clients"));
	}
}

static void add_client(const json_t *client, struct buf *out)
{
	const char *address = json_path_text(client, "address");
	buf_adds(out, "\"");
	buf_add_shown(out, member_str(client, "name"));
	buf_adds(out, "\" at ");
	buf_add_shown(out, address != NULL ? address : "the local socket");
}

static void add_slot(const char *name, const char *type, const json_t *clients, struct buf *out)
{
	json_t *client;
	size_t i;
	buf_addf(out, "  %s slot ", str_eq(type, "logical") ? "logical" : "physical");
	buf_add_shown(out, name);
	json_array_foreach(clients, i, client)
	{
		if (!str_eq(member_str(client, "slot"), name))
			continue;
		buf_adds(out, ", used by ");
		add_client(client, out);
	}
	buf_adds(out,
		str_eq(type, "logical") ? ": its subscriber needs a new slot and snapshot\n"
		: str_starts(name, SITE_SLOT_PREFIX)
			? ": that site keeps its data, and needs a new base backup: run pgregentctl reinit CLUSTER --from-remote there\n"
			: ": its standby needs a new base backup\n");
}

void backup_print_consumers(struct ctl *c, const json_t *members, bool undo)
{
	AUTO(buf) text = BUF_INIT(LIMIT_API_ANSWER);
	json_auto_t *slots = json_object(), *clients = json_array();
	const char *name;
	json_t *value;
	size_t i;
	gather(c, members, slots, clients);
	json_object_foreach(slots, name, value)
	{
		add_slot(name, json_string_value(value), clients, &text);
	}
	json_array_foreach(clients, i, value)
	{
		if (json_object_get(slots, member_str(value, "slot")) != NULL)
			continue;
		buf_adds(&text, "  ");
		add_client(value, &text);
		buf_adds(&text,
			" streams WAL and is not a member: a standby needs a new base backup\n");
	}
	if (text.len > 0)
		printf("These consumers of the cluster's WAL CANNOT CONTINUE%s:\n%s",
			undo ? " if they have followed the restored data" : "", buf_str(&text));
}
