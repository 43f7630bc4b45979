/* pgregentctl, also under the name patronictl: options, commands, exit codes. Under the name of one
 * of Patroni's companion programs it is that program. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "common/core/log.h"
#include "common/core/str.h"
#include "ctl/companions/companions.h"
#include "ctl/ctl.h"

#define FORMATS "pretty|tsv|json|yaml|yml"
#define ROLES	"leader|primary|standby-leader|replica|standby|any"
#define GROUP                                                                                      \
	{                                                                                          \
		0, "group", NULL, true, NULL, "Citus group"                                        \
	}
#define FORCE                                                                                      \
	{                                                                                          \
		0, "force", NULL, false, NULL, "Do not ask for confirmation at any point"          \
	}
#define FORMAT                                                                                     \
	{                                                                                          \
		'f', "format", NULL, true, FORMATS, "Output format"                                \
	}
#define ROLE                                                                                       \
	{                                                                                          \
		'r', "role", NULL, true, ROLES, "Select the members with this role"                \
	}
#define WAIT                                                                                       \
	{                                                                                          \
		0, "wait", NULL, false, NULL, "Wait until all members have applied the change"     \
	}
#define WATCH2                                                                                     \
	{                                                                                          \
		'W', "W", NULL, false, NULL, "Repeat every 2 seconds"                              \
	}
#define WATCH                                                                                      \
	{                                                                                          \
		'w', "watch", NULL, true, NULL, "Repeat at this interval, such as 5s"              \
	}
#define HELP                                                                                       \
	{                                                                                          \
		0, "help", NULL, false, NULL, "Show this message and exit."                        \
	}
#define TERMINATE                                                                                  \
	{                                                                                          \
		0, "terminate-transactions", NULL, false, NULL,                                    \
			"End long transactions through the poolers instead of refusing"            \
	}
#define SCHED                                                                                      \
	{                                                                                          \
		0, "scheduled", NULL, true, NULL, "When to do it: an ISO 8601 timestamp, or now"   \
	}
#define END                                                                                        \
	{                                                                                          \
		0, NULL, NULL, false, NULL, NULL                                                   \
	}

static const struct opt global_opts[] = { { 'c', "config-file", NULL, true, NULL,
						  "Configuration file" },
	{ 'd', "dcs-url", "dcs", true, NULL, "The DCS connect url" },
	{ 'k', "insecure", NULL, false, NULL, "Do not verify certificates of the REST API" }, HELP,
	END };
static const struct opt list_opts[] = { GROUP,
	{ 'e', "extended", NULL, false, NULL, "Show some extra information" },
	{ 't', "timestamp", NULL, false, NULL, "Print timestamp" }, FORMAT, WATCH2, WATCH, HELP,
	END };
static const struct opt topology_opts[] = { GROUP, WATCH2, WATCH, HELP, END };
static const struct opt format_opts[] = { GROUP, FORMAT, HELP, END };
static const struct opt connect_opts[] = { GROUP,
	{ 0, "driver", NULL, true, "libpq|jdbc|pgx|npgsql|node-postgres",
		"Print only the string of this driver" },
	{ 0, "for", NULL, true, "application|read|direct",
		"Print only the string for this use, default application" },
	{ 0, "timeout", NULL, true, NULL,
		"How long a client waits for a server that does not respond, default 65s" },
	{ 'f', "format", NULL, true, "text|json", "Output format" }, HELP, END };
static const struct opt group_opts[] = { GROUP, HELP, END };
static const struct opt pause_opts[] = { GROUP, WAIT, HELP, END };
static const struct opt stop_opts[] = { FORCE,
	{ 0, "timeout", NULL, true, NULL, "How long to wait for the outcome, default 5min" }, HELP,
	END };
static const struct opt start_opts[] = { { 0, "without-leader", NULL, false, NULL,
						 "Even if the former leader does not respond" },
	{ 0, "timeout", NULL, true, NULL, "How long to wait for the outcome, default 5min" }, HELP,
	END };
static const struct opt edit_opts[] = { GROUP, FORCE,
	{ 'q', "quiet", NULL, false, NULL, "Do not show changes" },
	{ 's', "set", NULL, true, NULL, "Set specific configuration value" },
	{ 'p', "pg", NULL, true, NULL, "Set specific PostgreSQL parameter value" },
	{ 0, "apply", NULL, true, NULL, "Apply configuration from file, - is stdin" },
	{ 0, "replace", NULL, true, NULL, "Replace configuration by file, - is stdin" }, HELP,
	END };
static const struct opt dsn_opts[] = { GROUP, ROLE,
	{ 'm', "member", NULL, true, NULL, "Name of the member" }, HELP, END };
static const struct opt switchover_opts[] = { GROUP, FORCE,
	{ 0, "leader", "primary", true, NULL, "The name of the current leader" },
	{ 0, "candidate", NULL, true, NULL, "The name of the candidate" },
	{ 0, "allow-slot-loss", NULL, false, NULL,
		"Proceed even if the candidate lacks a logical slot" },
	TERMINATE, SCHED, HELP, END };
static const struct opt failover_opts[] = { GROUP, FORCE,
	{ 0, "candidate", NULL, true, NULL, "The name of the candidate" }, HELP, END };
static const struct opt restart_opts[] = { GROUP, FORCE, ROLE,
	{ 0, "any", NULL, false, NULL, "Restart a single member only" },
	{ 0, "pending", NULL, false, NULL, "Restart if pending" },
	{ 0, "pg-version", NULL, true, NULL, "Restart if the PostgreSQL version is less" }, SCHED,
	{ 0, "timeout", NULL, true, NULL, "Fail over if the restart takes longer than this" },
	{ 0, "rolling", NULL, false, NULL, "Restart the replicas one by one, then switch over" },
	{ 0, "all", NULL, false, NULL, "With --rolling: also members that need no restart" },
	{ 0, "allow-fewer-standbys", NULL, false, NULL,
		"With --rolling: even if a synchronous standby has no substitute" },
	{ 0, "step-timeout", NULL, true, NULL,
		"With --rolling: limit for each wait, default 10min" },
	TERMINATE, HELP, END };
static const struct opt member_opts[] = { GROUP, FORCE, ROLE, HELP, END };
static const struct opt reinit_opts[] = { GROUP, FORCE,
	{ 0, "from-leader", NULL, false, NULL, "Take the base backup from the leader" },
	{ 0, "from-remote", NULL, false, NULL,
		"In a standby cluster, copy the remote primary to all members" },
	{ 0, "wait", NULL, false, NULL, "Wait until PostgreSQL runs again" }, HELP, END };
static const struct opt query_opts[] = { GROUP, { 0, "format", NULL, true, NULL, "Output format" },
	{ 'f', "file", NULL, true, NULL, "Execute the SQL commands from this file, - is stdin" },
	{ 0, "password", NULL, false, NULL, "Force password prompt" },
	{ 'U', "username", NULL, true, NULL, "Database user name" }, WATCH2, WATCH, ROLE,
	{ 'm', "member", NULL, true, NULL, "Query this member" },
	{ 0, "delimiter", NULL, true, NULL, "The column delimiter" },
	{ 'c', "command", NULL, true, NULL, "The SQL commands to execute" },
	{ 'd', "dbname", NULL, true, NULL, "Database name to connect to" }, HELP, END };
static const struct opt demote_opts[] = { GROUP, FORCE,
	{ 0, "host", NULL, true, NULL, "Address of the remote node" },
	{ 0, "port", NULL, true, NULL, "Port of the remote node" },
	{ 0, "restore-command", NULL, true, NULL, "Command to restore WAL of the remote primary" },
	{ 0, "primary-slot-name", NULL, true, NULL, "Slot to use on the remote node" },
	{ 0, "discard-commits", NULL, false, NULL, "Give up commits of the site promoted last" },
	HELP, END };
static const struct opt upgrade_opts[] = {
	{ 0, "all", NULL, false, NULL, "Upgrade every agent on this node" }, HELP, END
};
static const struct opt pg_upgrade_opts[] = { FORCE, TERMINATE,
	{ 0, "to", NULL, true, NULL, "The new major version" },
	{ 0, "check", NULL, false, NULL, "Only check, and predict the pause" },
	{ 0, "keep", NULL, true, NULL, "Replica that stays on the old version, or none" },
	{ 0, "bin-dir", NULL, true, NULL, "Directory of the new version's programs" },
	{ 0, "timeout", NULL, true, NULL, "Time limit for pg_upgrade and shutdowns" },
	{ 0, "skip-trial", NULL, false, NULL, "Do not restore the schema on trial" },
	{ 0, "archive-ready", NULL, false, NULL, "The WAL archive keeps the versions apart" },
	{ 0, "keep-extensions", NULL, false, NULL, "Do not update extensions afterwards" },
	{ 0, "back", NULL, false, NULL, "Return to the old version" },
	{ 0, "finish", NULL, false, NULL, "Upgrade the kept replica; remove the old data" }, HELP,
	END };
static const struct opt backup_opts[] = {
	{ 0, "type", NULL, true, "full|diff|incr", "For now: the type, by default as scheduled" },
	{ 'm', "member", NULL, true, NULL, "For list and verify: the member that does it" },
	{ 'f', "format", NULL, true, "pretty|json", "For list: output format" },
	{ 0, "force", NULL, false, NULL, "For new-repository and set-aside: do not ask" }, HELP, END
};
static const struct opt restore_opts[] = { FORCE,
	{ 0, "to", NULL, true, NULL, "The target: a time, an LSN, a backup's label, or latest" },
	{ 0, "timeline", NULL, true, NULL, "The timeline of the target, if not the usual one" },
	{ 0, "check", NULL, false, NULL, "Only prove that the target can be reached" },
	{ 0, "undo", NULL, false, NULL, "Cancel the restore, or go back to the old data" },
	{ 0, "finish", NULL, false, NULL, "Remove the old data" }, HELP, END };
static const struct opt ui_opts[] = {
	{ 0, "duration", NULL, true, NULL, "How long the login lasts: 1h by default, up to 24h" },
	{ 0, "logout", NULL, false, NULL, "End all logins and unused links of this node" }, HELP,
	END
};
static const struct opt generate_opts[] = { GROUP,
	{ 0, "ca-file", NULL, true, NULL,
		"Where that program will find the output of generate ca" },
	HELP, END };
static const struct opt health_opts[] = { HELP, END };
static const struct opt why_opts[] = { GROUP,
	{ 'm', "member", NULL, true, NULL,
		"Explain this member, even if a rule or a condition has its name" },
	{ 0, "cluster", NULL, true, NULL, "Name of the cluster, if several run on this node" },
	HELP, END };
static const struct opt status_opts[] = { GROUP,
	{ 'f', "format", NULL, true, "pretty|json", "Output format" },
	{ 'W', "watch", NULL, false, NULL, "Repeat every 2 seconds" },
	{ 'w', "interval", NULL, true, NULL, "Repeat at this interval, such as 5s" }, HELP, END };
static const struct opt events_opts[] = { GROUP,
	{ 'f', "format", NULL, true, "pretty|json", "Output format" },
	{ 0, "since", NULL, true, NULL, "An age such as 15m, 2h or 3d, or a time" }, HELP, END };
static const struct opt doctor_opts[] = { GROUP,
	{ 'f', "format", NULL, true, "pretty|json", "Output format" }, HELP, END };
static const struct opt report_opts[] = { GROUP,
	{ 'o', "output", NULL, true, NULL, "Name of the archive; it must not exist" }, HELP, END };
static const struct opt promote_opts[] = { GROUP, FORCE, HELP, END };

struct command {
	const char *name, *words, *help;
	const struct opt *opts;
	unsigned min_words, max_words;
	void (*run)(struct ctl *c, const struct args *a);
	enum cluster_command row; /* of operations.def; an option may select another one */
};

/* A command without its row does not compile. */
#pragma GCC diagnostic push
#pragma GCC diagnostic error "-Wmissing-field-initializers"
static const struct command commands[] = {
	{ "backup", "{now|list|verify|new-repository|set-aside} [CLUSTER_NAME]",
		"Take, list or verify backups, or repair the repository", backup_opts, 0, 2,
		cmd_backup, CMD_BACKUP },
	{ "connect", "[CLUSTER_NAME]", "Print connection strings that survive a failover",
		connect_opts, 0, 1, cmd_connect, CMD_NONE },
	{ "demote-cluster", "[CLUSTER_NAME]", "Demote cluster to a standby cluster", demote_opts, 0,
		1, cmd_demote_cluster, CMD_DEMOTE_CLUSTER },
	{ "doctor", "[CLUSTER_NAME]", "Find mistakes in the setup before they cause an outage",
		doctor_opts, 0, 1, cmd_doctor, CMD_NONE },
	{ "dsn", "[CLUSTER_NAME]", "Generate a dsn for the provided member", dsn_opts, 0, 1,
		cmd_dsn, CMD_NONE },
	{ "edit-config", "[CLUSTER_NAME]", "Edit cluster configuration", edit_opts, 0, 1,
		cmd_edit_config, CMD_EDIT_CONFIG },
	{ "events", "[CLUSTER_NAME]", "Show the events of all members in one timeline", events_opts,
		0, 1, cmd_events, CMD_NONE },
	{ "failover", "[CLUSTER_NAME]", "Failover to a replica", failover_opts, 0, 1, cmd_failover,
		CMD_FAILOVER },
	{ "flush", "CLUSTER_NAME [MEMBER_NAMES]... {restart|switchover}",
		"Discard scheduled events", member_opts, 2, ARGS_WORDS_MAX, cmd_flush, CMD_FLUSH },
	{ "generate", "{prometheus|alerts|haproxy|ca} [CLUSTER_NAME]",
		"Print a configuration for Prometheus or HAProxy", generate_opts, 0, 2,
		cmd_generate, CMD_NONE },
	{ "health", "[CHECK]", "Run a health check against the agent on this node", health_opts, 0,
		1, cmd_health, CMD_NONE },
	{ "history", "[CLUSTER_NAME]", "Show the history of failovers/switchovers", format_opts, 0,
		1, cmd_history, CMD_NONE },
	{ "list", "[CLUSTER_NAMES]...", "List the members of a cluster", list_opts, 0,
		ARGS_WORDS_MAX, cmd_list, CMD_NONE },
	{ "pause", "[CLUSTER_NAME]", "Disable auto failover", pause_opts, 0, 1, cmd_pause,
		CMD_PAUSE },
	{ "pg-upgrade", "[CLUSTER_NAME]", "Upgrade PostgreSQL to a new major version",
		pg_upgrade_opts, 0, 1, cmd_pg_upgrade, CMD_PG_UPGRADE },
	{ "promote-cluster", "[CLUSTER_NAME]", "Promote a standby cluster", promote_opts, 0, 1,
		cmd_promote_cluster, CMD_PROMOTE_CLUSTER },
	{ "query", "[CLUSTER_NAME]", "Query a PostgreSQL member", query_opts, 0, 1, cmd_query,
		CMD_NONE },
	{ "reinit", "CLUSTER_NAME [MEMBER_NAMES]...", "Reinitialize cluster member", reinit_opts, 1,
		ARGS_WORDS_MAX, cmd_reinit, CMD_REINIT },
	{ "reload", "CLUSTER_NAME [MEMBER_NAMES]...", "Reload cluster member configuration",
		member_opts, 1, ARGS_WORDS_MAX, cmd_reload, CMD_RELOAD },
	{ "remove", "CLUSTER_NAME", "Remove cluster from DCS", format_opts, 1, 1, cmd_remove,
		CMD_REMOVE },
	{ "report", "[CLUSTER_NAME]", "Pack status, configuration and logs for a bug report",
		report_opts, 0, 1, cmd_report, CMD_NONE },
	{ "restart", "CLUSTER_NAME [MEMBER_NAMES]...", "Restart cluster member", restart_opts, 1,
		ARGS_WORDS_MAX, cmd_restart, CMD_RESTART },
	{ "restore", "[CLUSTER_NAME]", "Restore the whole cluster to a point in time", restore_opts,
		0, 1, cmd_restore, CMD_RESTORE },
	{ "resume", "[CLUSTER_NAME]", "Resume auto failover", pause_opts, 0, 1, cmd_resume,
		CMD_RESUME },
	{ "show-config", "[CLUSTER_NAME]", "Show cluster configuration", group_opts, 0, 1,
		cmd_show_config, CMD_NONE },
	{ "start", "[CLUSTER_NAME] [MEMBER_NAMES]...", "Start what the command stop has stopped",
		start_opts, 0, ARGS_WORDS_MAX, cmd_start, CMD_START_CLUSTER },
	{ "status", "[CLUSTER_NAME]", "Show the health of the cluster, and what is wrong",
		status_opts, 0, 1, cmd_status, CMD_NONE },
	{ "stop", "[CLUSTER_NAME] [MEMBER_NAMES]...",
		"Stop PostgreSQL on members, or on the whole cluster", stop_opts, 0, ARGS_WORDS_MAX,
		cmd_stop, CMD_STOP_CLUSTER },
	{ "switchover", "[CLUSTER_NAME]", "Switchover to a replica", switchover_opts, 0, 1,
		cmd_switchover, CMD_SWITCHOVER },
	{ "topology", "[CLUSTER_NAMES]...", "Prints ASCII topology for given cluster",
		topology_opts, 0, ARGS_WORDS_MAX, cmd_topology, CMD_NONE },
	{ "ui", "[CLUSTER_NAME]", "Print a link that logs a browser in to the web page", ui_opts, 0,
		1, cmd_ui, CMD_NONE },
	{ "upgrade", "[CLUSTER_NAME]",
		"Switch this node's agent to the installed version; PostgreSQL keeps running",
		upgrade_opts, 0, 1, cmd_upgrade, CMD_AGENT_UPGRADE },
	{ "version", "[CLUSTER_NAME] [MEMBER_NAMES]...", "Output version of the tool or a cluster",
		group_opts, 0, ARGS_WORDS_MAX, cmd_version, CMD_NONE },
	{ "why", "[MEMBER|RULE|CONDITION]...",
		"Explain the state of the cluster or a member, or a rule", why_opts, 0,
		ARGS_WORDS_MAX, cmd_why, CMD_NONE },
};
#pragma GCC diagnostic pop

static const char *prog_name = "pgregentctl";
static const struct command *current;

static void print_options(const struct opt *opts)
{
	printf("\nOptions:\n");
	for (const struct opt *o = opts; o->name != NULL; o++) {
		char left[64];
		if (o->letter != '\0' && o->name[1] == '\0')
			(void)snprintf(left, sizeof(left), "-%c", o->letter);
		else if (o->letter != '\0')
			(void)snprintf(left, sizeof(left), "-%c, --%s%s", o->letter, o->name,
				o->takes_value ? " TEXT" : "");
		else
			(void)snprintf(left, sizeof(left), "--%s%s", o->name,
				o->takes_value ? " TEXT" : "");
		printf("  %-26s %s", left, o->help);
		if (o->choices != NULL) /* completions read them here */
			printf(" (%s)", o->choices);
		printf("\n");
	}
}

static void print_notes(const char *command)
{
	const char *text = command_notes(command);
	for (const char *p = text != NULL ? text : ""; *p != '\0';) {
		size_t n = strcspn(p, "\n");
		printf("%s%s%.*s\n", p == text ? "\n" : "", n > 0 ? "  " : "", (int)n, p);
		p += n + (p[n] == '\n');
	}
}

static void print_help(void)
{
	usage_print(stdout);
	if (current != NULL) {
		printf("\n  %s\n", current->help);
		print_notes(current->name);
		print_options(current->opts);
		return;
	}
	print_options(global_opts);
	printf("\nCommands:\n");
	for (size_t i = 0; i < ARRAY_LEN(commands); i++)
		printf("  %-18s %s\n", commands[i].name, commands[i].help);
	print_notes("");
}

static enum log_level level_of_environment(void)
{
	static const char *const names[] = { "LOGLEVEL", "PATRONI_LOGLEVEL", "PATRONI_LOG_LEVEL" };
	enum log_level level = LOG_WARNING;
	for (size_t i = 0; i < ARRAY_LEN(names); i++) {
		const char *v = getenv(names[i]);
		if (v == NULL)
			continue;
		level = str_eq_nocase(v, "DEBUG")      ? LOG_DEBUG
			: str_eq_nocase(v, "INFO")     ? LOG_INFO
			: str_eq_nocase(v, "ERROR")    ? LOG_ERROR
			: str_eq_nocase(v, "CRITICAL") ? LOG_CRITICAL
						       : LOG_WARNING;
	}
	return level;
}

/* "<time> - <LEVEL> - <text>", as scripts know it. */
static void write_log(const struct log_record *r)
{
	static const char *const names[] = { [LOG_DEBUG] = "DEBUG",
		[LOG_INFO] = "INFO",
		[LOG_WARNING] = "WARNING",
		[LOG_ERROR] = "ERROR",
		[LOG_CRITICAL] = "CRITICAL" };
	time_t at = (time_t)(r->wall_us / 1000000);
	struct tm tm;
	char day[40];
	(void)localtime_r(&at, &tm);
	(void)strftime(day, sizeof(day), "%Y-%m-%d %H:%M:%S", &tm);
	(void)fprintf(stderr, "%s,%03d - %s - %s\n", day, (int)(r->wall_us / 1000 % 1000),
		names[r->level], r->text);
}

static const struct command *find_command(const char *name)
{
	for (size_t i = 0; i < ARRAY_LEN(commands); i++)
		if (strcmp(commands[i].name, name) == 0)
			return &commands[i];
	fail_usage("No such command '%s'.", name);
}

static void take_group(struct ctl *c, const struct args *a)
{
	const char *text = args_value(a, "group");
	int64_t n = -1;
	if (text != NULL && (!str_to_i64(text, &n) || n < 0 || n > 2147483647))
		fail_usage("Invalid value for '--group': '%s' is not a valid integer.", text);
	c->group = (int)n;
}

static void run(struct ctl *c, const struct command *cmd, int argc, char **argv)
{
	static struct args a;
	struct err err = ERR_INIT;
	current = cmd;
	c->command = cmd->row;
	usage_set(prog_name, cmd->name, cmd->words);
	if (cmd->run ==
		cmd_status) /* For a monitoring system, 1 and 2 are verdicts and 3 is an error. */
		fail_context("", 3);
	if (cmd->run == cmd_doctor) /* 1 means that there are findings. */
		fail_context("", 3);
	enum err_code rc = args_read(&a, cmd->opts, false, argc, argv, &err);
	if (args_has(&a, "help")) {
		print_help();
		return;
	}
	if (rc != ERR_OK)
		fail_usage("%s", err.text);
	if (a.word_count < cmd->min_words)
		fail_usage("Missing argument '%s'.",
			a.word_count == 0 ? "CLUSTER_NAME" : "{restart|switchover}");
	if (a.word_count > cmd->max_words)
		fail_usage("Got unexpected extra argument (%s)", a.words[cmd->max_words]);
	take_group(c, &a);
	if (cmd->run == cmd_why) { /* A rule is explained without a cluster or a configuration. */
		cmd->run(c, &a);
		return;
	}
	source_open(c);
	cmd->run(c, &a);
	source_close(c);
}

/* An option, or the variable that stands for it; an empty variable is none. */
static const char *given(const struct args *a, const char *option, const char *variable)
{
	const char *value = args_value(a, option), *of_env = getenv(variable);
	return value != NULL ? value : of_env != NULL && of_env[0] != '\0' ? of_env : NULL;
}

int main(int argc, char **argv)
{
	static struct args global;
	static struct ctl c;
	struct err err = ERR_INIT;
	const char *slash = argc > 0 ? strrchr(argv[0], '/') : NULL;
	if (argc > 0)
		prog_name = slash != NULL ? slash + 1 : argv[0];
	usage_set(prog_name, NULL, NULL);
	companion_fn companion = companion_find(prog_name);
	if (companion != NULL)
		return companion(argc, argv);
	log_open("", 2, level_of_environment());
	log_set_sink(write_log);
	if (args_read(&global, global_opts, true, argc - 1, argv + 1, &err) != ERR_OK)
		fail_usage("%s", err.text);
	argc -= 1 + global.consumed;
	argv += 1 + global.consumed;
	if (args_has(&global, "help") || (argc == 0 && global.consumed == 0)) {
		print_help();
		return 0;
	}
	if (argc == 0)
		fail_usage("Missing command.");
	c.prog = prog_name;
	c.config_path = given(&global, "config-file", "PATRONICTL_CONFIG_FILE");
	c.dcs_url = given(&global, "dcs-url", "DCS_URL");
	c.insecure = args_has(&global, "insecure");
	run(&c, find_command(argv[0]), argc - 1, argv + 1);
	return fflush(stdout) != 0 || ferror(stdout) ? 1 : c.status;
}
