/* See private_server.h. Pure. */
#include "common/model/private_server.h"

#include "common/core/invariant.h"

static void add_if(struct private_settings *s, bool applies, const char *setting)
{
	INVARIANT(s->count < PRIVATE_SETTINGS_MAX);
	if (applies)
		s->list[s->count++] = setting;
}

struct private_settings private_server_settings(struct private_server server)
{
	struct private_settings s = { .count = 0 };
	bool needs_command = server.completes_segment && server.major < 15;
	add_if(&s, true, "listen_addresses=");
	add_if(&s, true, "synchronous_standby_names=");
	/* Subscriptions, pg_cron and other extensions all work through background workers. */
	add_if(&s, true, "max_logical_replication_workers=0");
	add_if(&s, !server.repeats_standby && !server.single_user, "max_worker_processes=0");
	/* The expression of an index, and a login trigger, can call another server. */
	add_if(&s, true, "autovacuum=off");
	add_if(&s, server.major >= 17, "event_triggers=off");
	/* Without a command, the WAL that waits for the archive stays. */
	add_if(&s, true, needs_command ? "archive_command=false" : "archive_command=");
	add_if(&s, server.major >= 15, "archive_library=");
	add_if(&s, server.major >= 12, "archive_cleanup_command=");
	add_if(&s, server.major >= 12, "recovery_end_command=");
	add_if(&s, server.major >= 12 && !server.repeats_standby, "primary_conninfo=");
	add_if(&s, server.major >= 17, "sync_replication_slots=off");
	return s;
}
