/* What a cluster must not simply go on with after its data has gone back in time, or as a copy
 * beside its original: subscriptions, and the background workers of extensions. See
 * docs/reference/held-work.md. */
#pragma once

/* In the section postgresql of the dynamic configuration. */
#define HOLD_WORKERS_KEY "hold_workers"

/* The publisher's slot may be past this data's position. It would then skip the changes between
 * them without an error. Without a slot, a subscription cannot be enabled by mistake, and DROP
 * SUBSCRIPTION leaves the slot to the original. ALTER SUBSCRIPTION would need a session in each
 * database. It returns each name with its former slot. */
#define DETACH_SUBSCRIPTIONS_SQL(when)                                                             \
	"SET TRANSACTION READ WRITE; SET LOCAL synchronous_commit = local;"                        \
	" UPDATE pg_catalog.pg_subscription s SET subenabled = false, subslotname = NULL"          \
	" FROM pg_catalog.pg_subscription former WHERE former.oid = s.oid"                         \
	" AND s.subslotname IS NOT NULL AND " when " RETURNING s.subname, former.subslotname"

/* Whether this server was started with its workers held. */
#define WORKERS_HELD_SQL                                                                           \
	"CASE WHEN pg_catalog.current_setting('max_logical_replication_workers') = '0' THEN"       \
	" (SELECT source = 'command line' FROM pg_catalog.pg_settings"                             \
	" WHERE name = 'max_logical_replication_workers') ELSE false END"

/* The preloaded libraries that may start background workers, or NULL. No catalog shows whether a
 * library has any, so all count but those that are known to act on nothing outside. */
#define WORKER_LIBRARIES_SQL                                                                       \
	"(SELECT pg_catalog.string_agg(l, ', ') FROM (SELECT pg_catalog.regexp_replace("           \
	"pg_catalog.btrim(w, ' \"'), '^.*/|[.]so$', '', 'g') AS l FROM pg_catalog.unnest("         \
	"pg_catalog.string_to_array(pg_catalog.current_setting('shared_preload_libraries'), ','))" \
	" w) n WHERE l <> ALL ('{\"\",pgregent_commits,pg_stat_statements,auto_explain,"           \
	"auth_delay,passwordcheck,pg_prewarm,pgaudit,pg_hint_plan,plpgsql,wal2json,decoderbufs,"   \
	"pg_stat_kcache,pg_stat_monitor,pg_qualstats,pg_wait_sampling,pg_auth_mon,bg_mon,"         \
	"pgextwlist,set_user,pgnodemx}'))"

/* Whether anyone has created something here. A custom bootstrap may only have run initdb. */
#define DATA_WAS_USED_SQL                                                                          \
	"(EXISTS (SELECT FROM pg_catalog.pg_database WHERE oid >= 16384)"                          \
	" OR EXISTS (SELECT FROM pg_catalog.pg_class WHERE oid >= 16384)"                          \
	" OR EXISTS (SELECT FROM pg_catalog.pg_extension WHERE oid >= 16384))"
