/* The table of settings; schema.h describes its columns. Some checks connect to other machines
 * (validate/checks.h), so pgregent-api must not link it. */
#include "common/config/schema.h"

#include "common/config/sections/backup.h"
#include "common/config/validate/checks.h"
#include "common/config/sections/pooler.h"
#include "common/config/load/setting.h"
#include "common/config/load/setting_hooks.h"
#include "common/core/str.h"
#include "common/model/defaults.h"
#include "common/model/managed.h"
#include "common/model/settings.h"

#define NO_MIN INT64_MIN
#define YEAR_S (366 * 86400)

#define OPT(p, t, ...)                                                                             \
	{                                                                                          \
		.path = (p), .type = SCHEMA_##t, .need = SCHEMA_OPTIONAL, __VA_ARGS__              \
	}
#define REQ(p, t, ...)                                                                             \
	{                                                                                          \
		.path = (p), .type = SCHEMA_##t, .need = SCHEMA_REQUIRED, __VA_ARGS__              \
	}
#define SOME(p, t, ...)                                                                            \
	{                                                                                          \
		.path = (p), .type = SCHEMA_##t, .need = SCHEMA_SOME_OF, __VA_ARGS__               \
	}
#define ONE(p, t, ...)                                                                             \
	{                                                                                          \
		.path = (p), .type = SCHEMA_##t, .need = SCHEMA_AT_MOST_ONE, __VA_ARGS__           \
	}

/* Known, and not looked at by Patroni's --validate-config. */
#define ALSO(p, t, ...)                                                                            \
	{                                                                                          \
		.path = (p), .type = SCHEMA_##t, .extra = true, __VA_ARGS__                        \
	}

/* The last argument of a row describes the setting: when a change takes effect, what it does, and
 * other fields of struct about. */
#define ABOUT(w, text, ...)                                                                        \
	.about = &(const struct about)                                                             \
	{                                                                                          \
		.when = ABOUT_##w, .says = (text), __VA_ARGS__                                     \
	}
/* Groups of rows that occur in several sections are described in one of them: DOC is ABOUT there,
 * and NO_ABOUT in the others. schema_about() leads to the description. */
#define NO_ABOUT(...) .about = NULL

/* clang-format off */
#define DEFAULT(value) .default_value = DEFAULT_AS_TEXT(value)
#define AS_GIVEN       .out_of_range = SCHEMA_USE_AS_GIVEN
#define NEAREST(most)  .out_of_range = SCHEMA_USE_NEAREST, .cap = (most)

/* The field that gets the value: FIELD(SETTINGS, pause). FIELD_MS stores seconds as milliseconds, and FIELD_BYTES megabytes as bytes. */
#define STRUCT_SETTINGS struct settings
#define STRUCT_POOLER   struct pooler_settings
#define STRUCT_BACKUP   struct backup_settings
#define MEMBER(s, name) (((STRUCT_##s *)NULL)->name)
#define C_TYPE(member) _Generic((member), bool: SCHEMA_C_BOOL, int: SCHEMA_C_INT, int64_t: SCHEMA_C_INT64, \
	char *: SCHEMA_C_CHARS, const char *: SCHEMA_C_POINTER, default: SCHEMA_C_OTHER)
#define SCALED(s, name, scale) .field = { SCHEMA_IN_##s, C_TYPE(MEMBER(s, name)), offsetof(STRUCT_##s, name), sizeof(MEMBER(s, name)), (scale) }
#define FIELD(s, name)       SCALED(s, name, 1)
#define FIELD_MS(s, name)    SCALED(s, name, 1000)
#define FIELD_BYTES(s, name) SCALED(s, name, 1024 * 1024)
#define NO_FIELD(s, name)    .field = { SCHEMA_NO_FIELD }

/* A shorter time could not tell a server that is stuck from a slow one. */
#define HANG_RANGE  .unit = "s", .min = LIMIT_HANG_MIN_S, .max = LIMIT_HANG_MAX_S, .zero_is_off = true, .check = check_hang_timeout
#define HANG_VALUES "seconds, " DEFAULT_AS_TEXT(LIMIT_HANG_MIN_S) " to " DEFAULT_AS_TEXT(LIMIT_HANG_MAX_S)

#define ETCD_ROWS(s, DOC) \
	SOME(s, SECTION), \
	SOME(s ".host", CHECK, .check = check_reachable, DOC(AGENT, "one server of etcd", .values = "HOST:PORT")), \
	SOME(s ".hosts", ANY, .check = check_hosts, DOC(AGENT, "several", .values = "list of HOST:PORT, or a text with commas")), \
	SOME(s ".srv", TEXT, DOC(AGENT, "the servers are found by SRV records", .values = "domain")), \
	SOME(s ".srv_suffix", TEXT, DOC(AGENT, "appended to the service name in these records")), \
	SOME(s ".url", TEXT, DOC(AGENT, "one server, with scheme and login", .values = "URL")), \
	SOME(s ".proxy", TEXT, DOC(AGENT, "as `url`, and no other address is used", .values = "URL")), \
	OPT(s ".protocol", TEXT, DOC(AGENT, "for addresses without one", .values = "`http`, `https`", .by_default = DEFAULT_ETCD_PROTOCOL)), \
	OPT(s ".username", TEXT, DOC(RELOAD, "login")), \
	OPT(s ".password", TEXT, DOC(RELOAD, "its password")), \
	OPT(s ".cacert", TEXT, DOC(AGENT, "the only authorities that are trusted", .values = "file", .by_default = "the system's")), \
	OPT(s ".cert", TEXT, DOC(AGENT, "client certificate", .values = "file")), \
	OPT(s ".key", TEXT, DOC(AGENT, "its key", .values = "file")), \
	ALSO(s ".port", INT, .max = 65535, DOC(AGENT, "for addresses without one", .by_default = DEFAULT_AS_TEXT(DEFAULT_ETCD_PORT))), \
	ALSO(s ".use_proxies", BOOL, DOC(AGENT, "only the configured addresses are used, not those that etcd advertises")), \
	ALSO(s ".version_prefix", TEXT, DOC(AGENT, "first part of the gateway's paths", .values = "`/v3`, `/v3beta`", .by_default = "found out")), \
	ALSO(s ".discovery_srv", TEXT, .old = true), \
	ALSO(s ".srv_domain", TEXT, .old = true)

/* What else libpq knows of a connection. */
#define MORE_WORDS(s, DOC) \
	ALSO(s ".service", ANY, DOC(RELOAD, "")), \
	ALSO(s ".connect_timeout", ANY, DOC(RELOAD, "")), \
	ALSO(s ".client_encoding", ANY, DOC(RELOAD, "")), \
	ALSO(s ".options", ANY, DOC(RELOAD, "")), \
	ALSO(s ".keepalives", ANY, DOC(RELOAD, "")), \
	ALSO(s ".keepalives_idle", ANY, DOC(RELOAD, "")), \
	ALSO(s ".keepalives_interval", ANY, DOC(RELOAD, "")), \
	ALSO(s ".keepalives_count", ANY, DOC(RELOAD, "")), \
	ALSO(s ".tcp_user_timeout", ANY, DOC(RELOAD, "")), \
	ALSO(s ".sslcertmode", ANY, DOC(RELOAD, "")), \
	ALSO(s ".sslsni", ANY, DOC(RELOAD, "")), \
	ALSO(s ".sslcompression", ANY, DOC(RELOAD, "")), \
	ALSO(s ".requirepeer", ANY, DOC(RELOAD, "")), \
	ALSO(s ".require_auth", ANY, DOC(RELOAD, "")), \
	ALSO(s ".ssl_min_protocol_version", ANY, DOC(RELOAD, "")), \
	ALSO(s ".ssl_max_protocol_version", ANY, DOC(RELOAD, "")), \
	ALSO(s ".min_protocol_version", ANY, DOC(RELOAD, "")), \
	ALSO(s ".max_protocol_version", ANY, DOC(RELOAD, "")), \
	ALSO(s ".krbsrvname", ANY, DOC(RELOAD, "")), \
	ALSO(s ".gsslib", ANY, DOC(RELOAD, "")), \
	ALSO(s ".gssdelegation", ANY, DOC(RELOAD, "")), \
	ALSO(s ".load_balance_hosts", ANY, DOC(RELOAD, ""))

#define USER_ROWS(s, DOC) \
	REQ(s ".username", TEXT, DOC(RELOAD, "name of the role; `replication` and `rewind` have the same keys. The bootstrap creates the roles; later changes also need SQL")), \
	OPT(s ".password", TEXT, DOC(RELOAD, "its password")), \
	ALSO(s ".sslmode", TEXT, DOC(RELOAD, "this and the following keys are connection parameters of libpq")), \
	ALSO(s ".sslcert", TEXT, DOC(RELOAD, "")), \
	ALSO(s ".sslkey", TEXT, DOC(RELOAD, "")), \
	ALSO(s ".sslpassword", TEXT, DOC(RELOAD, "")), \
	ALSO(s ".sslrootcert", TEXT, DOC(RELOAD, "")), \
	ALSO(s ".sslcrl", TEXT, DOC(RELOAD, "")), \
	ALSO(s ".sslcrldir", TEXT, DOC(RELOAD, "")), \
	ALSO(s ".gssencmode", TEXT, DOC(RELOAD, "")), \
	ALSO(s ".channel_binding", TEXT, DOC(RELOAD, "")), \
	ALSO(s ".sslnegotiation", TEXT, DOC(RELOAD, "")), \
	MORE_WORDS(s, DOC)

#define BY_ROLE(p, t, kind, ...) \
	ALSO(p "_primary", t, .pg = SCHEMA_PG_##kind, __VA_ARGS__), \
	ALSO(p "_replica", t, .pg = SCHEMA_PG_##kind), \
	ALSO(p "_standby_leader", t, .pg = SCHEMA_PG_##kind)

/* What the file and the dynamic configuration may both have in their section postgresql. The two
 * are merged before they are read, so INTO is FIELD only for the file. */
#define PG_ROWS(s, DOC, INTO) \
	ALSO(s ".database", TEXT, .default_value = DEFAULT_DATABASE, DOC(AGENT, "database that the agent connects to")), \
	ALSO(s ".config_base_name", TEXT, DEFAULT(postgresql), DOC(AGENT, "`NAME.conf` and `NAME.base.conf`")), \
	ALSO(s ".custom_conf", TEXT, DOC(RELOAD, "included instead of `postgresql.base.conf`", .values = "file")), \
	ALSO(s ".use_unix_socket", BOOL, DOC(RELOAD, "the agent connects by Unix socket")), \
	ALSO(s ".use_unix_socket_repl", BOOL, DOC(RELOAD, "the same for replication connections to its own server")), \
	ALSO(s ".krbsrvname", TEXT, DOC(RELOAD, "Kerberos service name")), \
	BY_ROLE(s ".parameters", MAP, PARAMETERS, DOC(RELOAD, "overrides `parameters` while the member has that role", .values = "map")), \
	BY_ROLE(s ".pg_hba", TEXTS, HBA, DOC(RELOAD, "the whole file while the member has that role", .values = "lines of pg_hba.conf")), \
	BY_ROLE(s ".pg_ident", TEXTS, IDENT, DOC(RELOAD, "the whole file while the member has that role", .values = "lines of pg_ident.conf")), \
	ALSO(s ".remove_data_directory_on_rewind_failure", BOOL, INTO(SETTINGS, remove_on_rewind_failure), .deletes = true, DOC(NEXT, "reinitialize the member when pg_rewind fails")), \
	ALSO(s ".remove_data_directory_on_diverged_timelines", BOOL, INTO(SETTINGS, remove_on_diverged), .deletes = true, DOC(NEXT, "reinitialize a replica that has diverged and cannot be rewound, whose next WAL is removed, or whose data is damaged")), \
	ALSO(s ".reinit_broken_replica", BOOL, INTO(SETTINGS, reinit_broken), .deletes = true, ABOUT(NEXT, "[reinitialize](broken-replica.md#automatic-reinit) a replica whose next WAL is removed, whose data is damaged, or whose pg_rewind cannot be finished", .by_default = "off; on in a new cluster of `init`")), \
	ALSO(s ".create_replica_methods", TEXTS, DOC(NEXT, "how a new replica gets its data; the first method that succeeds. Each but `basebackup` has a section `postgresql.METHOD` with `command`", .by_default = "`[basebackup]`")), \
	ALSO(s ".create_replica_method", TEXTS, .old = true), \
	ALSO(s ".recovery_conf", MAP, .pg = SCHEMA_PG_RECOVERY, DOC(RELOAD, "recovery settings of replicas, `restore_command` for example", .values = "map")), \
	ALSO(s ".callbacks", SECTION), \
	ALSO(s ".callbacks.on_start", TEXT, DOC(NEXT, "runs after PostgreSQL has started, with the action, the role and the scope as arguments; the agent does not wait for it", .values = "command")), \
	ALSO(s ".callbacks.on_stop", TEXT, DOC(NEXT, "after a stop, also by fencing or for a lost data directory; not for a crash or a stop by hand in maintenance mode", .values = "command")), \
	ALSO(s ".callbacks.on_restart", TEXT, DOC(NEXT, "after a restart", .values = "command")), \
	ALSO(s ".callbacks.on_reload", TEXT, DOC(NEXT, "after a reload", .values = "command")), \
	ALSO(s ".callbacks.on_role_change", TEXT, DOC(NEXT, "after a promotion or demotion", .values = "command")), \
	ALSO(s ".pre_promote", TEXT, DOC(NEXT, "runs before a promotion; if it fails, the member releases the leader key", .values = "command")), \
	ALSO(s ".before_stop", TEXT, DOC(NEXT, "runs before a stop, which waits for it", .values = "command"))

#define SLOT_ROWS(s, DOC) \
	ALSO(s, SECTION), \
	ALSO(s ".*", SECTION), \
	ALSO(s ".*.type", TEXT, DOC(RELOAD, "a permanent replication slot; logical when `database` and `plugin` are set", .values = "`physical`, `logical`")), \
	ALSO(s ".*.database", TEXT, DOC(RELOAD, "database of a logical slot")), \
	ALSO(s ".*.plugin", TEXT, DOC(RELOAD, "its output plugin")), \
	ALSO(s ".*.cluster_type", TEXT, DOC(RELOAD, "only in that kind of cluster", .values = "`primary`, `standby`"))

#define DCS    "bootstrap.dcs"
#define PARAM  DCS ".postgresql.parameters."
#define BINARY "postgresql.bin_name."

const struct schema_row schema_rows[] = {
	REQ("name", CHECK, .check = check_name, ABOUT(AGENT, "name of this member, different on each; also its `application_name` and, converted, the name of its replication slot")),
	REQ("scope", TEXT, ABOUT(AGENT, "name of the cluster, the same in the files of all members; also `cluster_name` of PostgreSQL")),
	ALSO("namespace", TEXT, ABOUT(AGENT, "first part of all keys in the DCS: `/service/SCOPE/`", .by_default = DEFAULT_NAMESPACE)),
	OPT("thread_pool_size", INT, .min = 5, ABOUT(NEVER, "threads of Patroni")),
	OPT("thread_stack_size", INT, .min = 65536, .multiple = 65536, ABOUT(NEVER, "threads of Patroni")),

	OPT("log", SECTION),
	OPT("log.type", ENUM, .words = "plain|json", ABOUT(RELOAD, "lines for people, or a JSON object in each line", .by_default = DEFAULT_LOG_TYPE)),
	OPT("log.level", ENUM, .words = "DEBUG|INFO|WARN|WARNING|ERROR|FATAL|CRITICAL", .fold = true, ABOUT(RELOAD, "the least important lines that are written", .by_default = DEFAULT_LOG_LEVEL)),
	OPT("log.traceback_level", ENUM, .words = "DEBUG|ERROR", .fold = true, ABOUT(RELOAD, "`DEBUG` leaves the details of errors out while `log.level` is higher", .by_default = DEFAULT_LOG_TRACEBACK_LEVEL)),
	OPT("log.format", ANY, .check = check_log_format, ABOUT(RELOAD, "form of a line", .values = "text with `%(asctime)s` and the like; with `json` a list of fields", .by_default = DEFAULT_LOG_FORMAT)),
	OPT("log.dateformat", TEXT, ABOUT(RELOAD, "form of the time in it", .values = "as for strftime", .by_default = "YYYY-MM-DD HH:MM:SS,mmm")),
	OPT("log.static_fields", MAP, ABOUT(RELOAD, "added to each JSON object")),
	OPT("log.max_queue_size", INT, DEFAULT(1000), .min = NO_MIN, ABOUT(RELOAD, "lines that may wait for a slow reader; dropped lines are counted and reported")),
	OPT("log.dir", CHECK, .check = check_log_dir, ABOUT(RELOAD, "lines go to `patroni.log` there instead of standard error", .values = "directory")),
	OPT("log.file_num", INT, DEFAULT(4), .min = NO_MIN, ABOUT(RELOAD, "older files that are kept")),
	OPT("log.file_size", INT, DEFAULT(25000000), .min = NO_MIN, ABOUT(RELOAD, "bytes after which a new file begins")),
	OPT("log.mode", INT, .min = 0, .max = 511, ABOUT(RELOAD, "permissions of the file", .values = "octal, like 0644")),
	OPT("log.loggers", MAP, ABOUT(RELOAD, "a level for each part: `patroni.dcs: DEBUG`")),
	OPT("log.deduplicate_heartbeat_logs", BOOL, ABOUT(RELOAD, "leave out a `no action` line that repeats the one before")),

	OPT("ctl", SECTION),
	OPT("ctl.insecure", BOOL, ABOUT(RELOAD, "`pgregentctl` does not check certificates")),
	OPT("ctl.cacert", TEXT, ABOUT(RELOAD, "authorities for the members' certificates", .values = "file", .by_default = "`restapi.cafile`")),
	OPT("ctl.certfile", TEXT, ABOUT(RELOAD, "client certificate", .values = "file")),
	OPT("ctl.keyfile", TEXT, ABOUT(RELOAD, "its key", .values = "file")),
	OPT("ctl.keyfile_password", TEXT, ABOUT(RELOAD, "password of the key")),
	ALSO("ctl.authentication", SECTION),
	ALSO("ctl.authentication.username", TEXT, ABOUT(RELOAD, "login that `pgregentctl` and the agents use at the members' REST API", .by_default = "as `restapi`")),
	ALSO("ctl.authentication.password", TEXT, ABOUT(RELOAD, "its password", .by_default = "as `restapi`")),
	ALSO("ctl.auth", TEXT, .old = true),

	REQ("restapi", SECTION),
	OPT("restapi.thread_pool_size", INT, .min = 5, ABOUT(NEVER, "threads of Patroni")),
	REQ("restapi.listen", CHECK, .check = check_listen, ABOUT(RELOAD, "where the REST API listens", .values = "HOST:PORT; no host or `*` for all addresses")),
	REQ("restapi.connect_address", CHECK, .check = check_connect_address, ABOUT(RELOAD, "where the other members and `pgregentctl` reach it", .values = "HOST:PORT", .by_default = "as `listen`")),
	OPT("restapi.authentication", SECTION, .guards = true),
	REQ("restapi.authentication.username", TEXT, ABOUT(RELOAD, "login for requests that change something; only together with the password")),
	REQ("restapi.authentication.password", TEXT, ABOUT(RELOAD, "its password")),
	ALSO("restapi.auth", TEXT, .old = true),
	OPT("restapi.certfile", TEXT, ABOUT(RELOAD, "certificate; with it the API speaks TLS. A renewed file is noticed at a reload", .values = "file")),
	OPT("restapi.keyfile", TEXT, ABOUT(RELOAD, "its key, where `certfile` does not have it", .values = "file")),
	OPT("restapi.keyfile_password", TEXT, ABOUT(RELOAD, "password of the key")),
	OPT("restapi.cafile", TEXT, ABOUT(RELOAD, "authorities whose client certificates are accepted", .values = "file")),
	OPT("restapi.ciphers", TEXT, ABOUT(RELOAD, "allowed ciphers", .values = "list as OpenSSL writes it")),
	OPT("restapi.verify_client", ENUM, .words = "none|optional|required", ABOUT(RELOAD, "which requests need a client certificate: none, those that change something (`optional`), or all", .by_default = "none")),
	OPT("restapi.allowlist", TEXTS, .guards = true, ABOUT(RELOAD, "the addresses that may send changing requests; without it, any client that can log in", .values = "list of hosts, addresses and networks")),
	OPT("restapi.allowlist_include_members", BOOL, ABOUT(RELOAD, "the addresses of the members are allowed too")),
	OPT("restapi.http_extra_headers", MAP, ABOUT(RELOAD, "added to each response")),
	OPT("restapi.https_extra_headers", MAP, ABOUT(RELOAD, "added to each response over TLS")),
	ALSO("restapi.ui", BOOL, ABOUT(RELOAD, "serve the web page at `/ui`", .by_default = "on")),
	OPT("restapi.request_queue_size", INT, .min = 0, .max = 4096, ABOUT(AGENT, "connections that may wait to be accepted; fewer than 128 count as 128", .by_default = DEFAULT_AS_TEXT(DEFAULT_REQUEST_QUEUE_SIZE))),
	OPT("restapi.server_tokens", ENUM, .words = "minimal|productonly|original", .fold = true, ABOUT(RELOAD, "how much the header `Server` reveals", .by_default = "original")),

	OPT("bootstrap", SECTION),
	REQ(DCS, SECTION),
	OPT(DCS ".ttl", NUMBER, FIELD_MS(SETTINGS, ttl_ms), DEFAULT(DEFAULT_TTL_S), .read_first = true, NEAREST(LIMIT_LEASE_MS / 1000), .min = 3, .patroni_min = 20, ABOUT(RELOAD, "seconds that the leader key lives without being renewed. 300 at most, and 20 at least while a member runs Patroni")),
	OPT(DCS ".loop_wait", NUMBER, FIELD_MS(SETTINGS, loop_wait_ms), DEFAULT(DEFAULT_LOOP_WAIT_S), .read_first = true, NEAREST(0), .min = 1, ABOUT(RELOAD, "seconds between two decisions when nothing happens")),
	OPT(DCS ".retry_timeout", NUMBER, FIELD_MS(SETTINGS, retry_timeout_ms), DEFAULT(DEFAULT_RETRY_TIMEOUT_S), .read_first = true, NEAREST(0), .min = 1, .patroni_min = 3, ABOUT(RELOAD, "seconds for which a request to the DCS is retried. 3 at least while a member runs Patroni")),
	OPT(DCS ".maximum_lag_on_failover", NUMBER, FIELD(SETTINGS, maximum_lag_on_failover), DEFAULT(1048576), AS_GIVEN, ABOUT(RELOAD, "bytes that a member may be behind and still become leader")),
	OPT(DCS ".maximum_lag_on_syncnode", NUMBER, FIELD(SETTINGS, maximum_lag_on_syncnode), DEFAULT(-1), AS_GIVEN, .min = -1, ABOUT(RELOAD, "a synchronous standby that is further behind is replaced", .values = "bytes; -1: off")),
	OPT(DCS ".member_slots_ttl", NUMBER, FIELD_MS(SETTINGS, member_slots_ttl_ms), DEFAULT(1800), AS_GIVEN, .unit = "s", .patroni_units = true, ABOUT(RELOAD, "seconds for which the replication slot of an absent member is kept")),
	OPT(DCS ".slot_wal_budget", NUMBER, FIELD_BYTES(SETTINGS, slot_wal_budget_bytes), .hooks = { .read = read_slot_wal_budget, .show = show_slot_wal_budget }, .unit = "MB", .min = SLOT_WAL_BUDGET_MIN_MB, .max = 2147483647, ABOUT(RELOAD, "a replication slot that retains more WAL is given up", .by_default = "no limit")),
	OPT(DCS ".switchover_on_low_wal_space", BOOL, FIELD(SETTINGS, switchover_on_low_wal_space), DEFAULT(on), ABOUT(RELOAD, "a primary whose WAL volume is about to fill switches over to a replica with more space")),
	OPT(DCS ".last_leader_timeout", NUMBER, FIELD_MS(SETTINGS, last_leader_timeout_ms), .hooks.derive_default = default_last_leader_timeout, .hooks.read = read_last_leader_timeout, .unit = "s", .max = 31536000, ABOUT(RELOAD, "seconds that a member which may lack WAL of the last leader waits for that leader before it takes over; 0: no wait", .by_default = "`ttl`; 600 after a planned stop")),
	OPT(DCS ".postgresql", SECTION),
	OPT(DCS ".postgresql.parameters", SECTION, .open = true, .pg = SCHEMA_PG_PARAMETERS),
	OPT(PARAM "max_connections", NUMBER, .min = 1, .max = 262143, ABOUT(RESTART, "must be the same on all members, so only the dynamic configuration can set it; 25 at least", .by_default = DEFAULT_AS_TEXT(DEFAULT_MAX_CONNECTIONS))),
	OPT(PARAM "max_locks_per_transaction", NUMBER, .min = 10, .max = 2147483647, ABOUT(RESTART, "the same; 32 at least", .by_default = DEFAULT_AS_TEXT(DEFAULT_MAX_LOCKS_PER_TRANSACTION) "; twice that from PostgreSQL 19 on")),
	OPT(PARAM "max_prepared_transactions", NUMBER, .max = 262143, ABOUT(RESTART, "the same", .by_default = DEFAULT_AS_TEXT(DEFAULT_MAX_PREPARED_TRANSACTIONS))),
	OPT(PARAM "max_replication_slots", NUMBER, .max = 262143, ABOUT(RESTART, "the same; 4 at least", .by_default = DEFAULT_AS_TEXT(DEFAULT_MAX_REPLICATION_SLOTS))),
	OPT(PARAM "max_wal_senders", NUMBER, .max = 262143, ABOUT(RESTART, "the same; 3 at least", .by_default = DEFAULT_AS_TEXT(DEFAULT_MAX_WAL_SENDERS))),
	OPT(PARAM "max_worker_processes", NUMBER, .max = 262143, ABOUT(RESTART, "the same; 2 at least", .by_default = DEFAULT_AS_TEXT(DEFAULT_MAX_WORKER_PROCESSES))),
	OPT(DCS ".postgresql.use_pg_rewind", BOOL),
	OPT(DCS ".postgresql.rewind", OPTIONS),
	OPT(DCS ".postgresql.basebackup", OPTIONS),
	OPT(DCS ".postgresql.pg_hba", TEXTS, .pg = SCHEMA_PG_HBA),
	OPT(DCS ".postgresql.pg_ident", TEXTS, .pg = SCHEMA_PG_IDENT),
	OPT(DCS ".postgresql.pg_ctl_timeout", NUMBER),
	OPT(DCS ".postgresql.use_slots", BOOL, FIELD(SETTINGS, use_slots), DEFAULT(on), ABOUT(RELOAD, "members stream with replication slots")),
	ALSO(DCS ".postgresql.keep_logical_slots", BOOL, FIELD(SETTINGS, keep_logical_slots), .hooks.read = read_keep_logical_slots, ABOUT(RELOAD, "the leader keeps a [logical slot](logical-slots.md) that the configuration does not name; `pgregent init` turns it on")),
	ALSO(DCS ".postgresql.hold_workers", BOOL, ABOUT(RELOAD, "from its next start on, PostgreSQL [runs no background workers](held-work.md), and the primary **detaches all subscriptions**", .by_default = "off; on during a custom bootstrap")),
	ALSO(DCS ".postgresql.bin_dir", TEXT),
	ALSO(DCS ".postgresql.bin_name", SECTION),
	ALSO(DCS ".postgresql.bin_name.*", TEXT),
	PG_ROWS(DCS ".postgresql", NO_ABOUT, NO_FIELD),
	OPT(DCS ".primary_start_timeout", NUMBER, FIELD_MS(SETTINGS, primary_start_timeout_ms), DEFAULT(300), AS_GIVEN, .old_name = "master_start_timeout", ABOUT(RELOAD, "seconds that a crashed primary may take to start before another member takes over; 0: at once")),
	OPT(DCS ".primary_stop_timeout", NUMBER, FIELD_MS(SETTINGS, primary_stop_timeout_ms), DEFAULT(0), AS_GIVEN, .old_name = "master_stop_timeout", ABOUT(RELOAD, "seconds that a stop of the primary may take in synchronous mode before it is killed; 0: no limit")),
	OPT(DCS ".primary_hang_timeout", ANY, FIELD_MS(SETTINGS, primary_hang_timeout_ms), .hooks.derive_default = default_hang_timeout, HANG_RANGE, ABOUT(RELOAD, "how long PostgreSQL of the leader may fail to respond before another member takes over", .values = HANG_VALUES "; 0: never", .by_default = "half of `ttl`, 5 at least")),
	OPT(DCS ".primary_outage_timeout", ANY, FIELD_MS(SETTINGS, primary_outage_timeout_ms), .hooks.derive_default = default_outage_timeout, HANG_RANGE, ABOUT(RELOAD, "how long the leader may accept no commits before another member takes over; WAL recovery does not count", .values = HANG_VALUES "; 0: never", .by_default = "`ttl`, " DEFAULT_AS_TEXT(DEFAULT_OUTAGE_TIMEOUT_MIN_S) " at least")),
	OPT(DCS ".service_check_interval", ANY, FIELD_MS(SETTINGS, service_check_interval_ms), .hooks.derive_default = default_service_check_interval, HANG_RANGE, ABOUT(RELOAD, "the time between two [service checks](service-checks.md)", .values = HANG_VALUES "; 0: none", .by_default = "a third of `ttl`, 5 to " DEFAULT_AS_TEXT(DEFAULT_SERVICE_CHECK_MAX_S))),
	OPT(DCS ".ignore_conditions", TEXTS, ABOUT(RELOAD, "[conditions of the application](service-checks.md#what-the-application-sees) that are intended in this cluster", .values = "names of conditions")),
	OPT(DCS ".standby_cluster", SECTION),
	SOME(DCS ".standby_cluster.host", TEXT, FIELD(SETTINGS, standby_host), ABOUT(RELOAD, "this cluster follows the primary there", .values = "host, or several with commas")),
	SOME(DCS ".standby_cluster.port", ANY, FIELD(SETTINGS, standby_port), .check = check_port_list, ABOUT(RELOAD, "its port", .values = "port, or one for each host with commas: `5432,5433`", .by_default = DEFAULT_AS_TEXT(DEFAULT_STANDBY_CLUSTER_PORT))),
	SOME(DCS ".standby_cluster.restore_command", TEXT, ABOUT(RELOAD, "fetches WAL from an archive")),
	OPT(DCS ".standby_cluster.primary_slot_name", TEXT, FIELD(SETTINGS, standby_slot), ABOUT(RELOAD, "replication slot there; it has to exist")),
	ALSO(DCS ".standby_cluster.rebuild", MAP, ABOUT(RELOAD, "the order of [`pgregentctl reinit --from-remote`](../by-hand/standby-clusters.md#build-it-again)", .values = "set by that command")),
	OPT(DCS ".standby_cluster.create_replica_methods", TEXTS, ABOUT(NEXT, "how the first member of this cluster gets its base backup", .by_default = "`[basebackup]`")),
	OPT(DCS ".standby_cluster.archive_cleanup_command", TEXT, ABOUT(RELOAD, "removes what is no longer needed there")),
	OPT(DCS ".standby_cluster.recovery_min_apply_delay", TEXT, ABOUT(RELOAD, "the standby leader stays that far behind")),
	OPT(DCS ".synchronous_mode", ANY, FIELD(SETTINGS, sync_mode), DEFAULT(off), .hooks = { .read = read_sync_mode, .show = show_sync_mode }, .check = check_synchronous_mode, ABOUT(RELOAD, "a commit is acknowledged when a standby has it, and only such a standby becomes leader", .values = "on, off, `quorum`")),
	OPT(DCS ".synchronous_mode_strict", BOOL, FIELD(SETTINGS, sync_strict), ABOUT(RELOAD, "commits wait if there is no synchronous standby")),
	OPT(DCS ".synchronous_node_count", NUMBER, FIELD(SETTINGS, sync_node_count), DEFAULT(1), NEAREST(LIMIT_MEMBERS), .hooks.derive_default = default_sync_node_count, .min = 1, ABOUT(RELOAD, "how many synchronous standbys. In quorum mode, the default of a cluster of `pgregent init` [follows its nodes](nodes.md#how-many-nodes-may-be-lost)")),
	OPT(DCS ".protect_commits", BOOL, FIELD(SETTINGS, protect_commits), ABOUT(RESTART, "clients see [no commit that the synchronous standbys lack](protect-commits.md)")),
	OPT(DCS ".fast_failover", ANY, FIELD(SETTINGS, fast_failover_ms), DEFAULT(off), .hooks = { .read = read_fast_failover, .show = show_fast_failover }, .check = check_fast_failover, ABOUT(RELOAD, "a lost leader is [replaced after this time](fast-failover.md), before its key expires; `init` sets `auto`", .values = "off, `auto`, `observe`, or 1s to 10s, such as `1500ms`")),
	OPT(DCS ".minimum_timeline", NUMBER, FIELD(SETTINGS, minimum_timeline), DEFAULT(0), AS_GIVEN, ABOUT(RELOAD, "the lowest ID that a promotion gives its timeline; one promotion skips at most 64 IDs for it. `promote-cluster` sets it when [a site is lost](second-site.md#when-a-site-is-lost)")),
	OPT(DCS ".site_promotion", NUMBER, FIELD(SETTINGS, site_promotion), DEFAULT(0), .hooks.read = read_site_promotion, ABOUT(RELOAD, "shows which of [two sites](second-site.md#when-a-site-is-lost) was promoted last. The agents maintain it; do not change it, or copy it to the other site")),
	ALSO(DCS ".max_timelines_history", NUMBER, FIELD(SETTINGS, max_timelines_history), DEFAULT(0), AS_GIVEN, ABOUT(RELOAD, "promotions that `pgregentctl history` keeps; 0: all")),
	ALSO(DCS ".check_timeline", BOOL, FIELD(SETTINGS, check_timeline), ABOUT(RELOAD, "only members on the newest timeline may become leader")),
	ALSO(DCS ".master_start_timeout", NUMBER, .old = true),
	ALSO(DCS ".master_stop_timeout", NUMBER, .old = true),
	ALSO(DCS ".primary_race_backoff", NUMBER, FIELD_MS(SETTINGS, primary_race_backoff_ms), DEFAULT(0), AS_GIVEN, ABOUT(RELOAD, "seconds that replicas which still receive WAL wait before they compete for the leader key")),
	ALSO(DCS ".failsafe_mode", BOOL, FIELD(SETTINGS, failsafe_mode), ABOUT(RELOAD, "the primary keeps running without the DCS as long as it reaches all members")),
	ALSO(DCS ".pause", BOOL, FIELD(SETTINGS, pause), ABOUT(RELOAD, "maintenance mode: `pgregentctl pause` and `resume` set it")),
	ALSO(DCS ".pause_enforce", BOOL, FIELD(SETTINGS, pause_enforce), ABOUT(RELOAD, "the lease is enforced in maintenance mode, too")),
	ALSO(DCS ".major_versions", MAP, ABOUT(RELOAD, "PostgreSQL's major version for each system identifier, so that a new replica gets the right programs after `pgregentctl reinit --from-remote`", .values = "set by that command")),
	ALSO(DCS ".stopped_cluster", SECTION),
	ALSO(DCS ".stopped_cluster.since", TEXT, ABOUT(RELOAD, "the cluster [is stopped](routine-tasks.md#stopping-postgresql): `pgregentctl stop` and `start` set the section", .values = "the time of the stop")),
	ALSO(DCS ".stopped_cluster.leader", TEXT, ABOUT(RELOAD, "the member that led then, and leads again after the start")),
	ALSO(DCS ".stopped_members", SECTION),
	ALSO(DCS ".stopped_members.*", TEXT, ABOUT(RELOAD, "PostgreSQL of the member with this name is stopped by `pgregentctl stop`", .values = "the time of the stop")),
	ALSO(DCS ".manage_synchronized_standby_slots", BOOL, FIELD(SETTINGS, manage_standby_slots), ABOUT(RELOAD, "`synchronized_standby_slots` names the members that could be promoted; PostgreSQL 17 and later")),
	SLOT_ROWS(DCS ".slots", ABOUT),
	SLOT_ROWS(DCS ".permanent_replication_slots", NO_ABOUT),
	SLOT_ROWS(DCS ".permanent_slots", NO_ABOUT),
	ALSO(DCS ".ignore_slots", ANY),
	ALSO(DCS ".ignore_slots.*", SECTION),
	ALSO(DCS ".ignore_slots.*.name", TEXT, ABOUT(RELOAD, "slots that others manage; all given fields must match")),
	ALSO(DCS ".ignore_slots.*.type", TEXT, ABOUT(RELOAD, "the same by type")),
	ALSO(DCS ".ignore_slots.*.database", TEXT, ABOUT(RELOAD, "the same by database")),
	ALSO(DCS ".ignore_slots.*.plugin", TEXT, ABOUT(RELOAD, "the same by plugin")),
	ALSO("bootstrap.admin", SECTION),
	ALSO("bootstrap.admin.username", TEXT, ABOUT(CLUSTER, "a role with CREATEROLE and CREATEDB that the bootstrap creates")),
	ALSO("bootstrap.admin.password", TEXT, ABOUT(CLUSTER, "its password")),
	OPT("bootstrap.initdb", OPTIONS, .pg = SCHEMA_PG_INITDB, ABOUT(CLUSTER, "options of initdb", .values = "list like `- encoding: UTF8`, `- data-checksums`")),
	OPT("bootstrap.method", TEXT, ABOUT(CLUSTER, "how the first member gets its data; the section has `command`", .values = "name of a section below `bootstrap`", .by_default = "initdb")),
	ALSO("bootstrap.pg_hba", TEXTS, .pg = SCHEMA_PG_HBA, ABOUT(CLUSTER, "appended to the new file when `postgresql.pg_hba` is not set", .values = "lines of pg_hba.conf")),
	ALSO("bootstrap.post_bootstrap", TEXT, ABOUT(CLUSTER, "runs once in the new cluster, with a connection string as last argument; if it fails, the bootstrap fails", .values = "command")),
	ALSO("bootstrap.post_init", TEXT),
	ALSO("bootstrap.users", ANY, .old = true, .check = check_users),

	SOME("consul", SECTION),
	SOME("consul.host", CHECK, .check = check_reachable, ABOUT(AGENT, "the agent of Consul on this node", .values = "HOST:PORT", .by_default = DEFAULT_CONSUL_HOST ":" DEFAULT_AS_TEXT(DEFAULT_CONSUL_PORT))),
	SOME("consul.url", TEXT, ABOUT(AGENT, "the same with its scheme", .values = "URL")),
	OPT("consul.port", INT, .min = NO_MIN, .max = 65535, ABOUT(AGENT, "for a `host` without one", .by_default = DEFAULT_AS_TEXT(DEFAULT_CONSUL_PORT))),
	OPT("consul.scheme", TEXT, ABOUT(AGENT, "for a `host`", .values = "`http`, `https`", .by_default = DEFAULT_CONSUL_SCHEME)),
	OPT("consul.token", TEXT, ABOUT(RELOAD, "ACL token")),
	OPT("consul.verify", BOOL, ABOUT(AGENT, "`off`: the Consul agent's certificate is not verified, unless `cacert` is given", .by_default = "on")),
	OPT("consul.cacert", TEXT, ABOUT(AGENT, "the only authorities that are trusted", .values = "file", .by_default = "the system's")),
	OPT("consul.cert", TEXT, ABOUT(AGENT, "client certificate", .values = "file")),
	OPT("consul.key", TEXT, ABOUT(AGENT, "its key, where `cert` does not have it", .values = "file")),
	OPT("consul.dc", TEXT, ABOUT(RELOAD, "datacenter", .by_default = "the agent's")),
	OPT("consul.checks", TEXTS, ABOUT(AGENT, "health checks of the node whose failure ends the session, and so the leadership", .values = "list", .by_default = "none")),
	OPT("consul.register_service", BOOL, ABOUT(RELOAD, "members are services of Consul, with their role as a tag")),
	OPT("consul.service_tags", TEXTS, ABOUT(RELOAD, "more tags", .values = "list")),
	OPT("consul.service_check_interval", TEXT, ABOUT(RELOAD, "how often the Consul agent checks the member's role", .values = "like 5s", .by_default = DEFAULT_CONSUL_CHECK_INTERVAL)),
	OPT("consul.service_check_tls_server_name", TEXT, ABOUT(RELOAD, "name in the certificate of the REST API, for that check")),
	OPT("consul.consistency", ENUM, .words = "default|consistent|stale", ABOUT(NEVER, "every read is consistent", .by_default = "consistent")),

	ETCD_ROWS("etcd", NO_ABOUT),

	ETCD_ROWS("etcd3", ABOUT),

	SOME("exhibitor", SECTION),
	REQ("exhibitor.hosts", TEXTS, ABOUT(AGENT, "servers of Exhibitor, which knows those of ZooKeeper. All other keys of `zookeeper` apply here too", .values = "list of names")),
	REQ("exhibitor.port", INT, .min = NO_MIN, .max = 65535, ABOUT(AGENT, "of Exhibitor", .values = "1 to 65535")),
	OPT("exhibitor.poll_interval", INT, .min = 1, ABOUT(AGENT, "how often Exhibitor is polled", .values = "seconds", .by_default = DEFAULT_AS_TEXT(DEFAULT_EXHIBITOR_POLL_INTERVAL_S))),
	ALSO("exhibitor.use_ssl", BOOL),
	ALSO("exhibitor.cacert", TEXT),
	ALSO("exhibitor.cert", TEXT),
	ALSO("exhibitor.key", TEXT),
	ALSO("exhibitor.key_password", TEXT),
	ALSO("exhibitor.verify", BOOL),
	ALSO("exhibitor.set_acls", MAP),
	ALSO("exhibitor.auth_data", MAP),

	SOME("kubernetes", SECTION),
	REQ("kubernetes.labels", MAP, ABOUT(AGENT, "labels of the cluster's pods; every object gets them, and is found by them", .values = "map")),
	OPT("kubernetes.bypass_api_service", BOOL, ABOUT(RELOAD, "connect to the API servers directly, not through their Service")),
	OPT("kubernetes.namespace", TEXT, .check = check_pod_namespace, ABOUT(AGENT, "where the pods are; a `namespace` at the top of the file takes precedence", .by_default = DEFAULT_KUBE_NAMESPACE)),
	OPT("kubernetes.scope_label", TEXT, ABOUT(AGENT, "label with the name of the cluster", .by_default = DEFAULT_KUBE_SCOPE_LABEL)),
	OPT("kubernetes.role_label", TEXT, ABOUT(RELOAD, "label that shows a pod's role", .by_default = DEFAULT_KUBE_ROLE_LABEL)),
	OPT("kubernetes.leader_label_value", TEXT, ABOUT(RELOAD, "its value on the leader", .by_default = DEFAULT_KUBE_LEADER_LABEL_VALUE)),
	OPT("kubernetes.follower_label_value", TEXT, ABOUT(RELOAD, "its value on a replica", .by_default = DEFAULT_KUBE_FOLLOWER_LABEL_VALUE)),
	OPT("kubernetes.standby_leader_label_value", TEXT, ABOUT(RELOAD, "its value on the leader of a standby cluster", .by_default = DEFAULT_KUBE_STANDBY_LEADER_LABEL_VALUE)),
	OPT("kubernetes.tmp_role_label", TEXT, ABOUT(RELOAD, "a second label with `primary` or `replica`, for Services while the values above are changed")),
	OPT("kubernetes.use_endpoints", BOOL, ABOUT(AGENT, "state is stored in Endpoints instead of ConfigMaps, and the Service `SCOPE` points to the leader")),
	OPT("kubernetes.pod_ip", ANY, .check = check_pod_ip, ABOUT(RELOAD, "where the Service finds this member when it leads", .values = "address", .by_default = "the pod's own")),
	OPT("kubernetes.ports", ANY, .check = check_ports, ABOUT(RELOAD, "`port`, `name` and `protocol` as in the Service", .values = "list of maps", .by_default = "port 5432")),
	OPT("kubernetes.cacert", TEXT, ABOUT(AGENT, "the only authorities that are trusted", .values = "file", .by_default = "that of the service account")),
	ALSO("kubernetes.context", TEXT, ABOUT(AGENT, "context of the kubeconfig, outside of a pod", .by_default = DEFAULT_KUBE_CONTEXT)),
	OPT("kubernetes.retriable_http_codes", ANY, .check = check_http_codes, ABOUT(RELOAD, "status codes after which a request is repeated, besides 429, 500, 503 and 504", .values = "list of numbers")),
	OPT("kubernetes.bootstrap_labels", MAP, ABOUT(RELOAD, "labels of a pod while its data directory is being created", .values = "map")),
	ALSO("kubernetes.chart", SECTION),
	ALSO("kubernetes.chart.replicas", INT, ABOUT(RELOAD, "the Helm chart's pods")),
	ALSO("kubernetes.chart.pod_settings", TEXT, ABOUT(AGENT, "another value prevents a reload")),
	ALSO("kubernetes.chart.tls_secret", TEXT, ABOUT(RELOAD, "the Secret with `ca.crt`")),

	SOME("raft", SECTION),
	REQ("raft.self_addr", CHECK, .check = check_connect_address, ABOUT(AGENT, "where the other nodes reach this one; its etcd has this port, and PORT + 100 for clients", .values = "HOST:PORT", .by_default = "no vote")),
	OPT("raft.bind_addr", CHECK, .check = check_listen, ABOUT(AGENT, "where it listens", .values = "HOST:PORT", .by_default = "`self_addr`; all addresses when that is a name")),
	REQ("raft.partner_addrs", ANY, .check = check_partners, ABOUT(RELOAD, "`self_addr` of all other nodes, the witness as well", .values = "list of HOST:PORT, or a text with commas")),
	OPT("raft.data_dir", TEXT, ABOUT(AGENT, "the data and the certificates of the embedded etcd", .values = "directory", .by_default = "the working directory")),
	OPT("raft.password", TEXT, ABOUT(RELOAD, "the same on all nodes: any node that has it can join, read and write. Needed unless all addresses are loopback", .values = "12 characters or more")),
	OPT("raft.managed", BOOL, ABOUT(AGENT, "written by `pgregent init` and `join`: the partners are read from the DCS, and the node issues its own certificates ([Adding and removing nodes](nodes.md)). It replaces `partner_addrs` and `password`")),
	OPT("raft.certificate_lifetime", NUMBER, .unit = "s", .min = CERTIFICATE_MIN_S, .max = CERTIFICATE_MAX_S, ABOUT(RELOAD, "with `managed`: how long this node's certificates are valid. They are renewed after half of that time", .by_default = DEFAULT_AS_TEXT(CERTIFICATE_DEFAULT_DAYS) "d")),
	OPT("raft.names", ANY, .check = check_host_names, ABOUT(RELOAD, "with `managed`: further host names and addresses in this node's certificates for PostgreSQL, the pooler and the REST API", .values = "list, or a text with commas")),
	ALSO("raft.overridden", TEXT, .old = true), /* set by shared_apply() */
	ALSO("raft.host_name", TEXT, .old = true),  /* the same */
	ALSO("raft.voters", INT, .old = true), /* set by managed_fill_raft() */
	ALSO("raft.learner", BOOL, .old = true), /* the same */
	ALSO("raft.nodes", MAP, .old = true), /* the same */
	ALSO("raft.adopted", BOOL, .old = true), /* the same */
	ALSO("raft.quorum", INT, .old = true), /* the same */
	ALSO("raft.site", MAP, .old = true), /* the same */
	ALSO("raft.certificate_unused", TEXT, .old = true), /* the same */
	OPT("raft.min_timeout", REAL, .above = true, ABOUT(NEVER, "the same")),
	OPT("raft.max_timeout", REAL, .above = true, ABOUT(NEVER, "the same")),
	OPT("raft.connection_timeout", REAL, .above = true, ABOUT(NEVER, "the same")),
	OPT("raft.append_entries_period", REAL, .above = true, ABOUT(NEVER, "a timing of Patroni's raft")),
	OPT("raft.connection_retry_time", REAL, ABOUT(NEVER, "the same")),
	OPT("raft.leader_fallback_timeout", REAL, .above = true, ABOUT(NEVER, "the same")),

	SOME("zookeeper", SECTION),
	REQ("zookeeper.hosts", ANY, .check = check_hosts, ABOUT(AGENT, "the servers of ZooKeeper; with `/path` at the end all keys are stored below that path", .values = "list of HOST:PORT, or a text with commas")),
	OPT("zookeeper.use_ssl", BOOL, ABOUT(AGENT, "TLS, for all servers")),
	OPT("zookeeper.cacert", TEXT, ABOUT(AGENT, "the only authorities that are trusted", .values = "file", .by_default = "the system's")),
	OPT("zookeeper.cert", TEXT, ABOUT(AGENT, "client certificate", .values = "file")),
	OPT("zookeeper.key", TEXT, ABOUT(AGENT, "its key", .values = "file")),
	OPT("zookeeper.key_password", TEXT, ABOUT(AGENT, "password of that file")),
	OPT("zookeeper.verify", BOOL, ABOUT(AGENT, "the server's certificate must come from those authorities. Its name is not compared, as Patroni does it", .by_default = "on")),
	OPT("zookeeper.set_acls", MAP, ABOUT(AGENT, "ACLs of the znodes that are created. A principal is `SCHEME:ID`, or the subject of a certificate", .values = "map: who to list of `CREATE`, `READ`, `WRITE`, `DELETE`, `ADMIN`, `ALL`", .by_default = "anybody: all")),
	OPT("zookeeper.auth_data", MAP, ABOUT(AGENT, "logins, `digest: USER:PASSWORD` for example", .values = "map: scheme to text")),
	ALSO("zookeeper.exhibitor", MAP, .old = true),

	OPT("citus", SECTION),
	REQ("citus.database", TEXT, ABOUT(AGENT, "the database that has the [Citus](../by-hand/citus.md) extension; the same on all members")),
	REQ("citus.group", INT, ABOUT(AGENT, "the Citus group of this member: 0 for the coordinator, any other number for a worker")),

	REQ("postgresql", SECTION),
	REQ("postgresql.listen", CHECK, .check = check_listen_many, ABOUT(RESTART, "`listen_addresses` and `port` of PostgreSQL", .values = "HOST[,HOST]:PORT")),
	REQ("postgresql.connect_address", CHECK, .check = check_connect_address, ABOUT(RELOAD, "where the other members reach PostgreSQL", .values = "HOST:PORT", .by_default = "from `listen`")),
	OPT("postgresql.default_parameters", MAP, ABOUT(RELOAD, "settings of PostgreSQL for this node that apply unless `parameters` has them, here or in the dynamic configuration", .values = "map")),
	OPT("postgresql.proxy_address", CHECK, .check = check_connect_address, ABOUT(RELOAD, "address of a connection pooler; published in the member key", .values = "HOST:PORT")),
	REQ("postgresql.authentication", SECTION),
	REQ("postgresql.authentication.replication", SECTION),
	USER_ROWS("postgresql.authentication.replication", NO_ABOUT),
	REQ("postgresql.authentication.superuser", SECTION),
	USER_ROWS("postgresql.authentication.superuser", ABOUT),
	OPT("postgresql.authentication.rewind", SECTION),
	USER_ROWS("postgresql.authentication.rewind", NO_ABOUT),
	REQ("postgresql.data_dir", CHECK, .check = check_data_dir, ABOUT(AGENT, "data directory", .values = "directory")),
	OPT("postgresql.bin_name", SECTION),
	OPT(BINARY "pg_ctl", CHECK, .check = check_binary),
	OPT(BINARY "initdb", CHECK, .check = check_binary),
	OPT(BINARY "pg_controldata", CHECK, .check = check_binary),
	OPT(BINARY "pg_basebackup", CHECK, .check = check_binary),
	OPT(BINARY "postgres", CHECK, .check = check_binary, ABOUT(NEXT, "another name for a program in `bin_dir`; the same for `pg_ctl`, `initdb`, `pg_controldata`, `pg_basebackup`, `pg_isready`, `pg_rewind` and `pg_waldump`", .values = "name")),
	OPT(BINARY "pg_isready", CHECK, .check = check_binary),
	OPT(BINARY "pg_rewind", CHECK, .check = check_binary),
	ALSO(BINARY "pg_waldump", TEXT),
	/* Looked at also when it is not there: then the programs are those of PATH. */
	OPT("postgresql.bin_dir", ANY, .check = check_bin_dir, ABOUT(AGENT, "PostgreSQL's programs", .values = "directory", .by_default = "`PATH`")),
	OPT("postgresql.parameters", SECTION, .open = true, .pg = SCHEMA_PG_PARAMETERS, ABOUT(RELOAD, "PostgreSQL's settings, by name. What needs a restart waits for one", .values = "map")),
	OPT("postgresql.parameters.unix_socket_directories", TEXT, .pg = SCHEMA_PG_VALUE, ABOUT(RESTART, "the agent uses the first one, see `use_unix_socket`")),
	OPT("postgresql.pg_hba", TEXTS, .pg = SCHEMA_PG_HBA, ABOUT(RELOAD, "the whole file; in a cluster of `init` the agent adds the rules that the nodes need", .values = "lines of pg_hba.conf")),
	OPT("postgresql.pg_ident", TEXTS, .pg = SCHEMA_PG_IDENT, ABOUT(RELOAD, "the whole file", .values = "lines of pg_ident.conf")),
	OPT("postgresql.pg_ctl_timeout", NUMBER, DEFAULT(60), ABOUT(NEXT, "seconds that a start or a stop may take")),
	OPT("postgresql.use_pg_rewind", BOOL, FIELD(SETTINGS, use_pg_rewind), ABOUT(NEXT, "a member on a diverged timeline is rewound; needs data checksums or `wal_log_hints`")),
	OPT("postgresql.rewind", OPTIONS, ABOUT(NEXT, "more options for pg_rewind", .values = "list like `- progress`")),
	OPT("postgresql.basebackup", OPTIONS, ABOUT(NEXT, "more options for pg_basebackup", .values = "list like `- checkpoint: fast`")),
	ALSO("postgresql.config_dir", TEXT, ABOUT(AGENT, "where postgresql.conf, pg_hba.conf and pg_ident.conf are", .values = "directory", .by_default = "`data_dir`")),
	ALSO("postgresql.pgpass", TEXT, .check = check_pgpass, ABOUT(AGENT, "password file that the agent writes", .values = "file", .by_default = "`~/pgpass`")),
	PG_ROWS("postgresql", ABOUT, FIELD),
	/* Spellings from before 1.0. */
	ALSO("postgresql.name", TEXT, .old = true),
	ALSO("postgresql.superuser", MAP, .old = true),
	ALSO("postgresql.replication", MAP, .old = true),
	ALSO("postgresql.pg_rewind", MAP, .old = true),

	OPT("pooler", SECTION),
	REQ("pooler.listen", CHECK, .check = check_listen_many, ABOUT(RELOAD, "the write port, which leads to the leader. A change restarts that PgBouncer and disconnects its clients", .values = "HOST[,HOST]:PORT")),
	OPT("pooler.read_listen", CHECK, .check = check_listen_many, ABOUT(RELOAD, "the read port, which leads to a streaming replica, or to the leader if there is none", .values = "HOST[,HOST]:PORT", .by_default = "no read port")),
	OPT("pooler.read_max_lag", NUMBER, FIELD_BYTES(POOLER, read_max_lag), DEFAULT(0), .unit = "MB", .max = INT32_MAX, ABOUT(RELOAD, "the read port avoids a replica that has more WAL to replay; 0: no limit")),
	OPT("pooler.drain_timeout", NUMBER, FIELD_MS(POOLER, drain_ms), DEFAULT(2), .unit = "s", .min = 1, .max = 60, ABOUT(RELOAD, "how long a transaction may last without holding back a switchover or a restart of this member")),
	REQ("pooler.authentication", SECTION),
	OPT("pooler.authentication.username", TEXT, FIELD(POOLER, user), .default_value = POOLER_DEFAULT_USER, ABOUT(RELOAD, "the role with which PgBouncer looks up passwords. The primary creates it")),
	REQ("pooler.authentication.password", TEXT, FIELD(POOLER, password), ABOUT(RELOAD, "its password, the same on all members")),
	OPT("pooler.authentication.sslmode", ENUM, FIELD(POOLER, sslmode), .words = "disable|allow|prefer|require|verify-ca|verify-full", ABOUT(RELOAD, "TLS of all connections from PgBouncer to PostgreSQL", .by_default = "prefer")),
	OPT("pooler.authentication.sslrootcert", TEXT, FIELD(POOLER, sslrootcert), ABOUT(RELOAD, "the authorities of PostgreSQL's certificates", .values = "file")),
	OPT("pooler.authentication.sslcert", TEXT, FIELD(POOLER, sslcert), ABOUT(RELOAD, "client certificate of those connections", .values = "file")),
	OPT("pooler.authentication.sslkey", TEXT, FIELD(POOLER, sslkey), ABOUT(RELOAD, "its key", .values = "file")),
	OPT("pooler.authentication.method", ENUM, .words = "password|cert", ABOUT(RELOAD, "with `cert` the role logs in to PostgreSQL with `sslcert`, and the agent adds that rule to `postgresql.pg_hba`", .by_default = "password")),
	OPT("pooler.use_pg_hba", BOOL, FIELD(POOLER, use_pg_hba), ABOUT(RELOAD, "PgBouncer admits only the clients that `postgresql.pg_hba` admits with a password")),
	OPT("pooler.limit_connections", BOOL, FIELD(POOLER, limit_connections), ABOUT(RELOAD, "the poolers share `max_connections` among themselves and the databases")),
	OPT("pooler.list_databases", BOOL, FIELD(POOLER, list_databases), ABOUT(RELOAD, "PgBouncer before 1.22 is given the names of the databases, so that a mistyped one gets an error")),
	OPT("pooler.allow_superusers", BOOL, FIELD(POOLER, allow_superusers), ABOUT(RELOAD, "superusers and replication roles may log in through the poolers. The primary's value counts")),
	OPT("pooler.parameters", MAP, ABOUT(RELOAD, "settings of PgBouncer's section `[pgbouncer]`, for both ports", .values = "map")),
	OPT("pooler.program", TEXT, ABOUT(RELOAD, "PgBouncer 1.18 or later. A change restarts it and disconnects its clients", .values = "file", .by_default = "`pgbouncer` in `PATH` or `/usr/sbin`")),

	OPT("vip", SECTION),
	REQ("vip.address", TEXT, ABOUT(RELOAD, "the virtual IP, the same on all members", .values = "IPv4 or IPv6 address")),
	OPT("vip.interface", TEXT, ABOUT(RELOAD, "the network interface that gets it", .by_default = "the one in whose subnet it is")),
	OPT("vip.follows", ENUM, .words = "leader|pooler", ABOUT(RELOAD, "with `pooler` the address stays at a switchover, and applications use the pooler's port", .by_default = "leader")),

	OPT("notify", SECTION),
	OPT("notify.secret_url", TEXT, ABOUT(RELOAD, "the webhook that gets each notification as JSON", .values = "`https://` or `http://` URL")),
	OPT("notify.command", TEXT, ABOUT(RELOAD, "instead of the URL: a program that gets the JSON on standard input", .values = "absolute path")),

	OPT("backup", SECTION),
	REQ("backup.repository", TEXT, ABOUT(RELOAD, "where pgBackRest stores backups and WAL. All members must share a directory", .values = "absolute path, or `s3://BUCKET/PATH`")),
	OPT("backup.stanza", TEXT, ABOUT(RELOAD, "the name of this cluster in the repository", .by_default = "`scope`")),
	OPT("backup.s3", SECTION),
	OPT("backup.s3.endpoint", TEXT, ABOUT(RELOAD, "the server, with TLS", .values = "HOST[:PORT]")),
	OPT("backup.s3.region", TEXT, .default_value = "us-east-1", ABOUT(RELOAD, "the region of the bucket")),
	OPT("backup.s3.access_key", TEXT, ABOUT(RELOAD, "the ID of the key")),
	OPT("backup.s3.secret_key", TEXT, ABOUT(RELOAD, "its secret")),
	OPT("backup.s3.uri_style", ENUM, .words = "host|path", ABOUT(RELOAD, "`path` for a server without a host name for each bucket", .by_default = "host")),
	OPT("backup.s3.ca_file", TEXT, ABOUT(RELOAD, "the authorities of the server's certificate", .values = "file", .by_default = "the system's")),
	OPT("backup.cipher_pass", TEXT, ABOUT(RELOAD, "encrypts the repository. It cannot be added, changed or recovered later", .by_default = "no encryption")),
	OPT("backup.options", MAP, ABOUT(RELOAD, "further options of pgBackRest, such as `process-max`", .values = "map")),
	OPT("backup.interval", NUMBER, FIELD(BACKUP, interval_s), DEFAULT(1d), .unit = "s", .max = YEAR_S, ABOUT(RELOAD, "time between backups, in seconds if it has no unit; 0: only `pgregentctl backup now`")),
	OPT("backup.full_interval", NUMBER, FIELD(BACKUP, full_interval_s), DEFAULT(7d), .unit = "s", .max = YEAR_S, ABOUT(RELOAD, "time between full backups, in seconds if it has no unit. The others are differential")),
	OPT("backup.start_time", TEXT, ABOUT(RELOAD, "the time of day from which the intervals count", .values = "HH:MM in UTC", .by_default = "00:00")),
	OPT("backup.retention", ANY, .check = check_retention, ABOUT(RELOAD, "the time that stays recoverable, or the number of sound full backups to keep", .values = "time in `h`, `d` or `w`; or 1 to 9999", .by_default = DEFAULT_AS_TEXT(RETENTION_DEFAULT_DAYS) "d, and 2 full backups at least")),
	OPT("backup.max_age", NUMBER, FIELD(BACKUP, max_age_s), .hooks.derive_default = default_backup_max_age, .unit = "s", .max = YEAR_S, ABOUT(RELOAD, "an older last backup is the condition `backup_too_old`; 0: no limit", .by_default = "twice `interval`")),
	OPT("backup.verify_interval", NUMBER, FIELD(BACKUP, verify_interval_s), DEFAULT(0), .unit = "s", .max = YEAR_S, ABOUT(RELOAD, "time between [verifications](backup.md#verification) by a restore; 0: only `pgregentctl backup verify`", .by_default = "0; `pgregent init` writes 7d")),
	OPT("backup.hold", BOOL, FIELD(BACKUP, hold), DEFAULT(off), ABOUT(RELOAD, "the cluster [writes nothing into the repository](held-work.md#backups), and so has no backups", .by_default = "off; `init --from-backup` without `--backup` turns it on")),
	OPT("backup.timeout", NUMBER, FIELD(BACKUP, timeout_s), DEFAULT(1d), .unit = "s", .min = 1, .max = YEAR_S, ABOUT(RELOAD, "limit for a backup, for the restore of its files, and for WAL replay")),
	OPT("backup.fetch_timeout", NUMBER, FIELD(BACKUP, fetch_timeout_s), DEFAULT(10), .unit = "s", .min = 1, .max = 3600, ABOUT(RELOAD, "a standby that needs longer for one WAL file does without the archive for a minute")),
	OPT("backup.program", TEXT, ABOUT(RELOAD, "pgBackRest 2.45 or later", .values = "file", .by_default = "`pgbackrest` in `PATH`")),
	OPT("backup.bootstrap_from", SECTION),
	OPT("backup.bootstrap_from.to", TEXT, DEFAULT(latest), ABOUT(CLUSTER, "the target of the recovery", .values = "`latest`, an LSN, the label of a backup, or a time with its zone")),
	OPT("backup.bootstrap_from.timeline", NUMBER, FIELD(BACKUP, source_timeline), .min = 1, .max = UINT32_MAX, ABOUT(CLUSTER, "the timeline of the target", .by_default = "the one that was current then")),
	OPT("backup.bootstrap_from.version", NUMBER, FIELD(BACKUP, source_version), .min = 10, .max = 99, ABOUT(CLUSTER, "restores the data of this major version, also if the original ran another one later", .by_default = "the one that the original ran at the target")),
	OPT("backup.bootstrap_from.settings", ENUM, .words = "merge|original|own", ABOUT(CLUSTER, "`merge`: the original's dynamic configuration, with `bootstrap.dcs` taking precedence; `original`: the original's takes precedence; `own`: only `bootstrap.dcs`", .by_default = "merge")),
	OPT("backup.bootstrap_from.repository", TEXT, ABOUT(CLUSTER, "the repository of the original. With it, `s3`, `cipher_pass` and `options` are not taken from the section either", .values = "absolute path, or `s3://BUCKET/PATH`", .by_default = "`backup.repository`")),
	OPT("backup.bootstrap_from.stanza", TEXT, ABOUT(CLUSTER, "the name of the original in its repository", .by_default = "`backup.stanza`")),
	OPT("backup.bootstrap_from.s3", SECTION),
	OPT("backup.bootstrap_from.s3.endpoint", TEXT, ABOUT(CLUSTER, "as above, for the original")),
	OPT("backup.bootstrap_from.s3.region", TEXT, ABOUT(CLUSTER, "as above, for the original")),
	OPT("backup.bootstrap_from.s3.access_key", TEXT, ABOUT(CLUSTER, "as above, for the original")),
	OPT("backup.bootstrap_from.s3.secret_key", TEXT, ABOUT(CLUSTER, "as above, for the original")),
	OPT("backup.bootstrap_from.s3.uri_style", ENUM, .words = "host|path", ABOUT(CLUSTER, "as above, for the original")),
	OPT("backup.bootstrap_from.s3.ca_file", TEXT, ABOUT(CLUSTER, "as above, for the original")),
	OPT("backup.bootstrap_from.cipher_pass", TEXT, ABOUT(CLUSTER, "as above, for the original")),
	OPT("backup.bootstrap_from.options", MAP, ABOUT(CLUSTER, "as above, for the original")),

	OPT("watchdog", SECTION),
	OPT("watchdog.mode", ANY, FIELD(SETTINGS, watchdog_mode), DEFAULT(automatic), .hooks.read = read_watchdog_mode, .check = check_watchdog_mode, ABOUT(RELOAD, "a hardware watchdog resets the machine if nothing else stops a primary in time; `required`: a member without one cannot be the leader", .values = "`automatic`, `required`, `off`")),
	OPT("watchdog.device", TEXT, .default_value = "/dev/watchdog", ABOUT(RELOAD, "the device", .values = "file")),
	ALSO("watchdog.driver", TEXT, ABOUT(RELOAD, "`testing` for an ordinary file or pipe in place of the device")),
	OPT("watchdog.safety_margin", INT, FIELD_MS(SETTINGS, watchdog_margin_ms), DEFAULT(5), NEAREST(SETTING_SECONDS_MAX), .hooks = { .read = read_watchdog_margin, .show = show_watchdog_margin }, .min = -1, ABOUT(RELOAD, "seconds between its reset and the end of the lease, 1 at least; -1: half of the lease")),

	OPT("tags", SECTION, .open = true),
	ONE("tags.nofailover", BOOL, FIELD(SETTINGS, tags.nofailover), .hooks.derive_default = default_nofailover, ABOUT(RELOAD, "never becomes leader")),
	ONE("tags.failover_priority", INT, FIELD(SETTINGS, tags.failover_priority), DEFAULT(DEFAULT_TAG_PRIORITY), NEAREST(1000000), ABOUT(RELOAD, "among members with the same LSN, the one with the higher number is promoted; 0: never")),
	OPT("tags.clonefrom", BOOL, FIELD(SETTINGS, tags.clonefrom), ABOUT(RELOAD, "new replicas take their base backup from this member rather than from the leader")),
	OPT("tags.noloadbalance", BOOL, FIELD(SETTINGS, tags.noloadbalance), ABOUT(RELOAD, "`GET /replica` answers 503")),
	OPT("tags.replicatefrom", TEXT, FIELD(SETTINGS, tags.replicatefrom), ABOUT(RELOAD, "streams from that member instead of the leader", .values = "name of a member")),
	ONE("tags.nosync", BOOL, FIELD(SETTINGS, tags.nosync), .hooks.derive_default = default_nosync, ABOUT(RELOAD, "never a synchronous standby")),
	ONE("tags.sync_priority", INT, FIELD(SETTINGS, tags.sync_priority), DEFAULT(DEFAULT_TAG_PRIORITY), NEAREST(1000000), ABOUT(RELOAD, "the higher number is chosen first as synchronous standby; 0: never")),
	OPT("tags.nostream", BOOL, FIELD(SETTINGS, tags.nostream), ABOUT(RELOAD, "gets WAL only from the archive")),
};
/* clang-format on */
const unsigned schema_row_count = ARRAY_LEN(schema_rows);
