/* pgregentctl, also under the name patronictl: options, commands, exit codes. Under the name of one
 * of Patroni's companion programs it is that program. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "common/config/agent_user.h"
#include "common/config/connection.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/core/text_input.h"
#include "ctl/access/source.h"
#include "ctl/cluster_word.h"
#include "ctl/commands/commands.h"
#include "ctl/companions/companions.h"
#include "ctl/help.h"
#include "ctl/terminal/fail.h"

#define CLUSTER_WORD "CLUSTER_NAME"
#define FORMATS	     "pretty|tsv|json|yaml|yml"
#define ROLES	     "leader|primary|standby-leader|replica|standby|any"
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
#define JSON_FORMAT                                                                                \
	{                                                                                          \
		'f', "format", NULL, true, "pretty|json", "Output format"                          \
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
#define SLOT_LOSS                                                                                  \
	{                                                                                          \
		0, "allow-slot-loss", NULL, false, NULL, "Proceed even if a logical slot is lost"  \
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
static const struct opt topology_opts[] = { GROUP, JSON_FORMAT, WATCH2, WATCH, HELP, END };
static const struct opt format_opts[] = { GROUP, FORMAT, HELP, END };
static const struct opt connect_opts[] = { GROUP,
	{ 0, "driver", NULL, true, CONNECTION_DRIVERS, "Print only the string of this driver" },
	{ 0, "for", NULL, true, "application|read|direct",
		"Print only the string for this use, default application" },
	{ 0, "timeout", NULL, true, NULL,
		"How long a client waits for a server that does not respond, default 65s" },
	{ 0, "proxy", NULL, true, NULL,
		"Lead through the HAProxy of generate haproxy at this host" },
	{ 'f', "format", NULL, true, "text|json", "Output format" }, HELP, END };
static const struct opt show_opts[] = { GROUP, JSON_FORMAT, HELP, END };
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
	{ 0, "add-hba", NULL, true, NULL, "Add this rule to pg_hba, before your other rules" },
	{ 0, "remove-hba", NULL, true, NULL, "Remove this rule from pg_hba" },
	{ 0, "apply", NULL, true, NULL, "Apply configuration from file, - is stdin" },
	{ 0, "replace", NULL, true, NULL, "Replace configuration by file, - is stdin" }, HELP,
	END };
static const struct opt dsn_opts[] = { GROUP, ROLE, JSON_FORMAT,
	{ 'm', "member", NULL, true, NULL, "Name of the member" }, HELP, END };
static const struct opt switchover_opts[] = { GROUP, FORCE,
	{ 0, "leader", "primary", true, NULL, "The name of the current leader" },
	{ 0, "candidate", NULL, true, NULL, "The name of the candidate" }, SLOT_LOSS, TERMINATE,
	SCHED, HELP, END };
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
	SLOT_LOSS, TERMINATE, HELP, END };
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
static const struct opt psql_opts[] = { GROUP,
	{ 'd', "dbname", NULL, true, NULL, "Database name to connect to" },
	{ 'c', "command", NULL, true, NULL, "Run this command and exit" },
	{ 'm', "member", NULL, true, NULL, "Connect to this member instead of the leader" },
	{ 0, "copy", NULL, false, NULL, "Connect to the temporary copy, as the database's owner" },
	HELP, END };
static const struct opt create_app_opts[] = { { 'd', "database", NULL, true, NULL,
						      "Name of the database, by default NAME" },
	{ 0, "new-password", NULL, false, NULL, "Replace the password of the existing role" },
	{ 0, "password-file", NULL, true, NULL,
		"Set the password in this file, and do not print it" },
	{ 0, "driver", NULL, true, CONNECTION_DRIVERS, "Print the strings of this driver" },
	{ 0, "proxy", NULL, true, NULL,
		"Lead through the HAProxy of generate haproxy at this host" },
	JSON_FORMAT, HELP, END };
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
static const struct opt pg_upgrade_opts[] = { FORCE, JSON_FORMAT, TERMINATE,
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
static const struct opt restore_opts[] = { FORCE, JSON_FORMAT,
	{ 0, "to", NULL, true, NULL, "The target: a time, an LSN, a backup's label, or latest" },
	{ 0, "timeline", NULL, true, NULL, "The timeline of the target, if not the usual one" },
	{ 0, "copy", NULL, false, NULL, "Leave the cluster as it is, and start a temporary copy" },
	{ 0, "database", NULL, true, NULL, "With --copy or --copy-back: only this database" },
	{ 0, "member", NULL, true, NULL, "The member that has the copy, if not this node" },
	{ 0, "copy-back", NULL, true, NULL,
		"Copy this table from the temporary copy into the cluster" },
	{ 0, "remove-copy", NULL, false, NULL, "Remove the temporary copy" },
	{ 0, "check", NULL, false, NULL, "Only prove that the target can be reached" },
	{ 0, "undo", NULL, false, NULL, "Cancel the restore, or go back to the old data" },
	{ 0, "finish", NULL, false, NULL, "Remove the old data" }, HELP, END };
static const struct opt ui_opts[] = { JSON_FORMAT,
	{ 0, "duration", NULL, true, NULL, "How long the login lasts: 1h by default, up to 24h" },
	{ 0, "logout", NULL, false, NULL, "End all logins and unused links of this node" }, HELP,
	END };
static const struct opt generate_opts[] = { GROUP,
	{ 0, "ca-file", NULL, true, NULL,
		"Where that program will find the output of generate ca" },
	{ 0, "bind", NULL, true, NULL,
		"The IP address at which HAProxy accepts clients, default all of IPv4" },
	HELP, END };
static const struct opt health_opts[] = { JSON_FORMAT, HELP, END };
static const struct opt why_opts[] = { GROUP, JSON_FORMAT,
	{ 'm', "member", NULL, true, NULL,
		"Explain this member, even if a rule or a condition has its name" },
	{ 0, "cluster", NULL, true, NULL, "Name of the cluster, if several run on this node" },
	HELP, END };
static const struct opt status_opts[] = { GROUP, JSON_FORMAT,
	{ 'W', "watch", NULL, false, NULL, "Repeat every 2 seconds" },
	{ 'w', "interval", NULL, true, NULL, "Repeat at this interval, such as 5s" }, HELP, END };
static const struct opt events_opts[] = { GROUP, JSON_FORMAT,
	{ 0, "since", NULL, true, NULL, "An age such as 15m, 2h or 3d, or a time" }, HELP, END };
static const struct opt doctor_opts[] = { GROUP, JSON_FORMAT, HELP, END };
static const struct opt test_notify_opts[] = { JSON_FORMAT, HELP, END };
static const struct opt report_opts[] = { GROUP,
	{ 'o', "output", NULL, true, NULL, "Name of the archive; it must not exist" }, HELP, END };
static const struct opt promote_opts[] = { GROUP, FORCE, HELP, END };

#define HEADING(text)                                                                              \
	{                                                                                          \
		NULL, NULL, text, NULL, 0, 0, NULL, CMD_NONE                                       \
	}

/* In the order of --help, with the common tasks first. A command without its row of operations.def
 * does not compile. */
#pragma GCC diagnostic push
#pragma GCC diagnostic error "-Wmissing-field-initializers"
static const struct command commands[] = {
	HEADING("See the state, and what is wrong"),
	{ "status", "[CLUSTER_NAME]", "Show the health of the cluster, and what is wrong",
		status_opts, 0, 1, cmd_status, CMD_NONE },
	{ "why", "[MEMBER|RULE|CONDITION]...",
		"Explain the state of the cluster or a member, or a rule", why_opts, 0,
		ARGS_WORDS_MAX, cmd_why, CMD_NONE },
	{ "list", "[CLUSTER_NAMES]...", "List the members of a cluster", list_opts, 0,
		ARGS_WORDS_MAX, cmd_list, CMD_NONE },
	{ "events", "[CLUSTER_NAME]", "Show the events of all members in one timeline", events_opts,
		0, 1, cmd_events, CMD_NONE },
	{ "doctor", "[CLUSTER_NAME]", "Find mistakes in the setup before they cause an outage",
		doctor_opts, 0, 1, cmd_doctor, CMD_NONE },
	{ "ui", "[CLUSTER_NAME]", "Print a link that logs a browser in to the web page", ui_opts, 0,
		1, cmd_ui, CMD_NONE },
	{ "test-notify", "[CLUSTER_NAME]", "Send a test notification from this node",
		test_notify_opts, 0, 1, cmd_test_notify, CMD_NONE },
	HEADING("Use the database"),
	{ "psql", "[CLUSTER_NAME] [-- PSQL_ARGUMENTS]", "Open psql on the leader, as the superuser",
		psql_opts, 0, ARGS_WORDS_MAX, cmd_psql, CMD_NONE },
	{ "create-app", "NAME [CLUSTER_NAME]", "Create a role and a database for an application",
		create_app_opts, 0, 2, cmd_create_app, CMD_CREATE_APP },
	{ "connect", "[CLUSTER_NAME]", "Print connection strings that survive a failover",
		connect_opts, 0, 1, cmd_connect, CMD_NONE },
	{ "query", "[CLUSTER_NAME]", "Query a PostgreSQL member", query_opts, 0, 1, cmd_query,
		CMD_NONE },
	HEADING("Change settings"),
	{ "show-config", "[CLUSTER_NAME]", "Show cluster configuration", show_opts, 0, 1,
		cmd_show_config, CMD_NONE },
	{ "edit-config", "[CLUSTER_NAME]", "Edit cluster configuration", edit_opts, 0, 1,
		cmd_edit_config, CMD_EDIT_CONFIG },
	{ "restart", "CLUSTER_NAME [MEMBER_NAMES]...",
		"Restart PostgreSQL; with --rolling, without an outage", restart_opts, 1,
		ARGS_WORDS_MAX, cmd_restart, CMD_RESTART },
	{ "reload", "CLUSTER_NAME [MEMBER_NAMES]...",
		"Make agents read their configuration files again", member_opts, 1, ARGS_WORDS_MAX,
		cmd_reload, CMD_RELOAD },
	HEADING("Maintain the nodes"),
	{ "switchover", "[CLUSTER_NAME]", "Make a replica the leader, without losing a commit",
		switchover_opts, 0, 1, cmd_switchover, CMD_SWITCHOVER },
	{ "failover", "[CLUSTER_NAME]", "Promote a replica, even if commits are lost",
		failover_opts, 0, 1, cmd_failover, CMD_FAILOVER },
	{ "reinit", "CLUSTER_NAME [MEMBER_NAMES]...", "Delete a replica's data, and clone it again",
		reinit_opts, 1, ARGS_WORDS_MAX, cmd_reinit, CMD_REINIT },
	{ "stop", "[CLUSTER_NAME] [MEMBER_NAMES]...",
		"Stop PostgreSQL on members, or on the whole cluster", stop_opts, 0, ARGS_WORDS_MAX,
		cmd_stop, CMD_STOP_CLUSTER },
	{ "start", "[CLUSTER_NAME] [MEMBER_NAMES]...", "Start what the command stop has stopped",
		start_opts, 0, ARGS_WORDS_MAX, cmd_start, CMD_START_CLUSTER },
	{ "pause", "[CLUSTER_NAME]", "Disable auto failover", pause_opts, 0, 1, cmd_pause,
		CMD_PAUSE },
	{ "resume", "[CLUSTER_NAME]", "Resume auto failover", pause_opts, 0, 1, cmd_resume,
		CMD_RESUME },
	{ "flush", "CLUSTER_NAME [MEMBER_NAMES]... {restart|switchover}",
		"Cancel a scheduled restart or switchover", member_opts, 2, ARGS_WORDS_MAX,
		cmd_flush, CMD_FLUSH },
	HEADING("Back up and restore"),
	{ "backup", "{now|list|verify|new-repository|set-aside} [CLUSTER_NAME]",
		"Take, list or verify backups, or repair the repository", backup_opts, 0, 2,
		cmd_backup, CMD_BACKUP },
	{ "restore", "[CLUSTER_NAME]", "Restore the cluster, or a copy, to a point in time",
		restore_opts, 0, 1, cmd_restore, CMD_RESTORE },
	HEADING("Upgrade"),
	{ "pg-upgrade", "[CLUSTER_NAME]", "Upgrade PostgreSQL to a new major version",
		pg_upgrade_opts, 0, 1, cmd_pg_upgrade, CMD_PG_UPGRADE },
	{ "upgrade", "[CLUSTER_NAME]",
		"Run the newly installed pgregent, without a restart of PostgreSQL", upgrade_opts,
		0, 1, cmd_upgrade, CMD_AGENT_UPGRADE },
	HEADING("Monitor"),
	{ "generate", "{prometheus|alerts|haproxy|ca} [CLUSTER_NAME]",
		"Print a configuration for Prometheus or HAProxy", generate_opts, 0, 2,
		cmd_generate, CMD_NONE },
	{ "health", "[CHECK]", "Run a health check against the agent on this node", health_opts, 0,
		1, cmd_health, CMD_NONE },
	{ "report", "[CLUSTER_NAME]", "Pack status, configuration and logs for a bug report",
		report_opts, 0, 1, cmd_report, CMD_NONE },
	HEADING("Manage a second site or a standby cluster"),
	{ "promote-cluster", "[CLUSTER_NAME]", "Promote a standby cluster", promote_opts, 0, 1,
		cmd_promote_cluster, CMD_PROMOTE_CLUSTER },
	{ "demote-cluster", "[CLUSTER_NAME]", "Demote cluster to a standby cluster", demote_opts, 0,
		1, cmd_demote_cluster, CMD_DEMOTE_CLUSTER },
	HEADING("Other commands"),
	{ "topology", "[CLUSTER_NAMES]...",
		"Show the members as a tree of who replicates from whom", topology_opts, 0,
		ARGS_WORDS_MAX, cmd_topology, CMD_NONE },
	{ "history", "[CLUSTER_NAME]", "Show the history of failovers/switchovers", format_opts, 0,
		1, cmd_history, CMD_NONE },
	{ "dsn", "[CLUSTER_NAME]", "Print the host and port of one member", dsn_opts, 0, 1, cmd_dsn,
		CMD_NONE },
	{ "version", "[CLUSTER_NAME] [MEMBER_NAMES]...", "Output version of the tool or a cluster",
		show_opts, 0, ARGS_WORDS_MAX, cmd_version, CMD_NONE },
	{ "remove", "CLUSTER_NAME", "Remove cluster from DCS", format_opts, 1, 1, cmd_remove,
		CMD_REMOVE },
	{ NULL, NULL, NULL, NULL, 0, 0, NULL, CMD_NONE },
};
#pragma GCC diagnostic pop

static const char *prog_name = "pgregentctl";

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
	for (const struct command *cmd = commands; cmd->help != NULL; cmd++)
		if (str_eq(cmd->name, name))
			return cmd;
	help_fail_unknown(commands, name);
}

static void take_group(struct ctl *c, const struct args *a)
{
	const char *text = args_value(a, "group");
	int64_t n = -1;
	if (text != NULL && (!str_to_i64(text, &n) || n < 0 || n > 2147483647))
		fail_usage("Invalid value for '--group': '%s' is not a valid integer.", text);
	c->group = (int)n;
}

/* These commands take the cluster's name as their first word, and members after it. */
static bool needs_cluster_word(const struct command *cmd)
{
	return str_starts(cmd->words, CLUSTER_WORD) || strstr(cmd->words, "MEMBER_NAMES") != NULL;
}

/* patronictl requires the cluster's name for some commands, and pgregentctl for none. Returns how
 * many words must be given. */
static unsigned set_usage(const struct ctl *c, const struct command *cmd)
{
	static char words[128];
	bool relaxed = !c->as_patronictl && str_starts(cmd->words, CLUSTER_WORD);
	if (relaxed)
		put_format(words, sizeof(words), "[" CLUSTER_WORD "]%s",
			cmd->words + strlen(CLUSTER_WORD));
	usage_set(prog_name, cmd->name, relaxed ? words : cmd->words);
	return cmd->min_words - relaxed;
}

/* An empty variable in "restart --force $NODE" must not restart the leader and all others. */
static void refuse_restart_without_choice(const struct args *a)
{
	static const char *const choices[] = { "rolling", "pending", "pg-version", "role", "any" };
	for (unsigned i = 0; i < ARRAY_LEN(choices); i++) {
		if (args_has(a, choices[i]))
			return;
	}
	if (a->word_count == 0 && args_has(a, "force"))
		fail_usage("With --force, name the members to restart, or the cluster for all of "
			   "them. --rolling restarts them without an outage.");
}

static void run(struct ctl *c, const struct command *cmd, int argc, char **argv)
{
	static struct args a;
	struct err err = ERR_INIT;
	unsigned min_words = set_usage(c, cmd);
	c->command = cmd->row;
	/* For a monitoring system, 1 and 2 are the verdicts of these two, and 3 is an error. */
	if (cmd->run == cmd_status || cmd->run == cmd_doctor)
		fail_context("", 3);
	enum err_code rc = args_read(&a, cmd->opts, false, argc, argv, &err);
	if (args_has(&a, "help")) {
		help_print_command(cmd);
		return;
	}
	if (rc != ERR_OK && cmd->run == cmd_psql)
		fail_usage("%s\nPut psql's own options after --, and give a file as input: "
			   "%s psql -- -At <FILE",
			err.text, c->prog);
	if (rc != ERR_OK)
		fail_usage("%s", err.text);
	if (a.word_count < min_words)
		fail_usage("Missing argument '%s'.", a.word_count == 0 && c->as_patronictl
							     ? CLUSTER_WORD
							     : "{restart|switchover}");
	if (a.word_count > cmd->max_words)
		fail_usage("Got unexpected extra argument (%s)", a.words[cmd->max_words]);
	if (cmd->run == cmd_restart)
		refuse_restart_without_choice(&a);
	take_group(c, &a);
	if (cmd->run == cmd_why) { /* A rule is explained without a cluster or a configuration. */
		cmd->run(c, &a);
		return;
	}
	source_open(c);
	/* Without any word, version is about this program. */
	if (!c->as_patronictl && needs_cluster_word(cmd) &&
		(a.word_count > 0 || cmd->run != cmd_version))
		cluster_word_complete(c, &a, min_words);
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
	if (companion == NULL)
		log_open("", 2, level_of_environment());
	/* In a container without capabilities root stays root, and the commands that need no
	 * login still work. */
	(void)agent_user_enter();
	if (companion != NULL) {
		AUTO_ROOT root = root_for(ROOT_RUNS_COMPANION);
		return companion(argc, argv);
	}
	log_set_sink(write_log);
	c.as_patronictl = str_starts(prog_name, "patronictl");
	/* Patroni's scripts may have to name a cluster or a member that ends with a blank. */
	if (!c.as_patronictl)
		text_input_trim_arguments(argc, argv, "--delimiter");
	if (args_read(&global, global_opts, true, argc - 1, argv + 1, &err) != ERR_OK)
		fail_usage("%s", err.text);
	argc -= 1 + global.consumed;
	argv += 1 + global.consumed;
	if (args_has(&global, "help") || (argc == 0 && global.consumed == 0)) {
		help_print_all(commands, global_opts);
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
