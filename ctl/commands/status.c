/* pgregentctl status: the cluster on one screen, health first. The exit status is that of a Nagios
 * plugin. Part of pgregentctl. */
#include <errno.h>
#include <signal.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/status/server_version.h"
#include "common/status/status.h"
#include "ctl/access/gather.h"
#include "ctl/access/groups.h"
#include "ctl/access/source.h"
#include "ctl/commands/commands.h"
#include "ctl/shared/status_text.h"
#include "ctl/terminal/fail.h"
#include "ctl/terminal/table.h"
#include "ctl/terminal/text.h"
#include "ctl/terminal/watch.h"

enum { EXIT_OK, EXIT_WARNING, EXIT_CRITICAL, EXIT_NO_READER = 128 + SIGPIPE };

#define SCREEN_BYTES	    (4 * 1024 * 1024)
#define CELL_BYTES	    1024
#define INDENT		    12
#define SLOTS_SHOWN	    10
#define SUBSCRIPTIONS_SHOWN 10
#define LAG_FRESH_MS	    5000
#define WATCH_DEFAULT_S	    2
#define WATCH_MAX_S	    86400

static json_t *cell(const struct buf *text)
{
	return json_string(buf_str(text));
}

static json_t *measure_cell(const json_t *value, void (*format)(int64_t, struct buf *))
{
	AUTO(buf) text = BUF_INIT(CELL_BYTES);
	if (json_is_integer(value) && json_integer_value(value) == 0 && format == text_of_bytes)
		buf_adds(&text, "0");
	else if (json_is_integer(value))
		format(json_integer_value(value), &text);
	return cell(&text);
}

static json_t *disk_cell(const json_t *member)
{
	AUTO(buf) text = BUF_INIT(CELL_BYTES);
	int64_t total = json_path_int(member, "disk.wal_total_bytes");
	int64_t free_bytes = json_path_int(member, "disk.wal_free_bytes");
	if (total > 0) {
		text_of_bytes(free_bytes, &text);
		buf_addf(&text, " (%d%%)", (int)(100.0 * (double)free_bytes / (double)total));
	}
	return cell(&text);
}

static json_t *failover_cell(const json_t *status, const json_t *member)
{
	const char *obstacle = json_path_str(member, "failover_obstacle.name");
	if (str_eq(member_str(member, "name"), json_path_str(status, "leader")))
		return json_string("");
	if (json_is_true(json_object_get(member, "unreachable")))
		return json_string("unreachable");
	if (obstacle == NULL)
		return json_string("eligible");
	if (json_is_null(json_path(member, "forecast.ok")) && str_eq(obstacle, "ineligible"))
		return json_string("unknown");
	return json_sprintf("no: %s", obstacle + (str_starts(obstacle, "ineligible_") ? 11 : 0));
}

static json_t *version_cell(const json_t *member)
{
	char running[SERVER_VERSION_BYTES], installed[SERVER_VERSION_BYTES];
	server_version_text(json_path_int(member, "server_version"), running);
	server_version_text(json_path_int(member, "installed_server_version"), installed);
	if (installed[0] == '\0' || str_eq(installed, running))
		return json_string(running);
	return json_sprintf(
		"%s%s(%s installed)", running, running[0] != '\0' ? " " : "", installed);
}

static json_t *progress_cell(const json_t *member)
{
	const char *text = json_path_str(member, "progress.text");
	return json_string(text != NULL ? text : member_str(member, "operation"));
}

/* A witness has no member key, and that of a node that is down has expired. */
static void add_other_nodes(const json_t *status, json_t *rows)
{
	size_t index;
	json_t *n;
	json_array_foreach(json_path(status, "dcs.nodes"), index, n)
	{
		const char *name = json_path_str(n, "name");
		const json_t *responds = json_object_get(n, "responds");
		bool witness = json_is_true(json_object_get(n, "witness"));
		if (name != NULL ? status_member(status, name) != NULL : !json_is_false(responds))
			continue;
		json_array_append_new(rows, json_pack("[O*,s,s,s,s,s,s,s,s,s,s]",
						    json_object_get(status, "citus_group"),
						    name != NULL ? name : member_str(n, "address"),
						    witness ? "witness" : "",
						    json_is_false(responds)   ? "down"
						    : !json_is_true(responds) ? "unknown"
						    : witness		      ? "running"
									      : "no member key",
						    "", "", "", "", "", "", ""));
	}
}

static void print_members(const json_t *status)
{
	static const struct table_column columns[] = { { "", "Group", true },
		{ "", "Member", false }, { "", "Role", false }, { "", "State", false },
		{ "", "TL", true }, { "", "Lag", true }, { "", "Failover", false },
		{ "", "Free for WAL", true }, { "", "DCS", true }, { "", "PostgreSQL", false },
		{ "", "In progress", false } };
	json_auto_t *rows = json_array();
	AUTO(buf) out = BUF_INIT(SCREEN_BYTES);
	json_t *group = json_object_get(status, "citus_group");
	bool busy = false, plain = group == NULL;
	size_t index;
	json_t *m;
	json_array_foreach(json_object_get(status, "members"), index, m)
	{
		json_t *progress = progress_cell(m), *timeline = json_object_get(m, "timeline");
		busy |= json_string_length(progress) > 0;
		json_array_append_new(rows,
			json_pack("[O*,s,s,s,o,o,o,o,o,o,o]", group, member_str(m, "name"),
				member_str(m, "role"), member_str(m, "state"),
				json_is_integer(timeline) ? json_incref(timeline) : json_string(""),
				measure_cell(json_object_get(m, "lag_bytes"), text_of_bytes),
				failover_cell(status, m), disk_cell(m),
				json_is_false(json_path(m, "dcs.reachable"))
					? json_string("down")
					: measure_cell(
						  json_path(m, "dcs.latency_ms"), text_of_duration),
				version_cell(m), progress));
	}
	add_other_nodes(status, rows);
	struct table table = { .columns = columns + plain,
		.column_count = ARRAY_LEN(columns) - !busy - plain,
		.rows = rows };
	if (!table_write(&table, TABLE_PRETTY, &out))
		fail("The table is too large");
	printf("\n%s", buf_str(&out));
}

/* If it is not in effect, a condition says why. */
static void add_short_lease(const json_t *leader, struct buf *text)
{
	const json_t *voters = json_path(leader, "fast_failover.voters");
	if (!json_is_true(json_path(leader, "fast_failover.active")))
		return;
	buf_addf(text, "; fast_failover after %lld ms%s, voted by",
		(long long)json_path_int(leader, "fast_failover.lease_ms"),
		json_is_true(json_path(leader, "fast_failover.auto")) ? " (auto)" : "");
	for (size_t i = 0; i < json_array_size(voters); i++)
		buf_addf(text, "%s %s", i > 0 ? " and" : "",
			json_string_value(json_array_get(voters, i)));
}

static void print_lease(const json_t *status, const json_t *leader)
{
	AUTO(buf) text = BUF_INIT(SCREEN_BYTES);
	if (!json_is_integer(json_object_get(leader, "lease_left_ms")))
		return;
	text_of_duration(json_path_int(leader, "lease_left_ms"), &text);
	buf_adds(&text, " left of ");
	text_of_duration(status_dcs_lease_ms(status), &text);
	add_short_lease(leader, &text);
	text_paragraph(COLOUR_NONE, "Lease:", INDENT, buf_str(&text));
}

static void print_archive(const json_t *leader)
{
	AUTO(buf) text = BUF_INIT(CELL_BYTES);
	const json_t *archive = json_object_get(leader, "archive");
	int64_t last_us = status_time_us(json_object_get(archive, "last_time"));
	if (!json_is_object(archive))
		return;
	if (str_eq(member_str(archive, "mode"), "off")) {
		text_paragraph(COLOUR_NONE, "Archive:", INDENT, "off");
		return;
	}
	if (last_us != 0) {
		buf_addf(&text, "last file %s at ", member_str(archive, "last_wal"));
		text_add_time(&text, last_us, false);
	} else {
		buf_adds(&text, "no file archived yet");
	}
	buf_addf(&text, ", %lld waiting", (long long)json_path_int(archive, "waiting"));
	text_paragraph(COLOUR_NONE, "Archive:", INDENT, buf_str(&text));
}

/* Each member reads the same record from the repository, so any may stand in for the leader. */
static void print_verification(const json_t *status, const json_t *leader)
{
	AUTO(buf) text = BUF_INIT(CELL_BYTES);
	const json_t *members = json_object_get(status, "members");
	const json_t *v = json_object_get(leader, "verification");
	for (size_t i = 0; !json_is_object(v) && i < json_array_size(members); i++)
		v = json_object_get(json_array_get(members, i), "verification");
	if (!json_is_object(v))
		return;
	int64_t last_us = status_time_us(json_object_get(v, "last_success"));
	if (last_us != 0) {
		buf_adds(&text, "a restore last succeeded at ");
		text_add_time(&text, last_us, false);
		buf_addf(&text, " (backup %s on %s)", member_str(v, "backup"),
			member_str(v, "member"));
	} else {
		buf_adds(&text, "no backup has been verified by a restore yet");
	}
	if (json_path_str(v, "running_on") != NULL)
		buf_addf(&text, "; a verification runs on %s", member_str(v, "running_on"));
	text_paragraph(COLOUR_NONE, "Verified:", INDENT, buf_str(&text));
}

/* The slots that retain the most WAL come first. */
static void print_slots(const json_t *leader)
{
	json_auto_t *slots = json_copy(json_object_get(leader, "slots"));
	AUTO(buf) text = BUF_INIT(CELL_BYTES);
	for (unsigned shown = 0; shown < SLOTS_SHOWN && json_array_size(slots) > 0; shown++) {
		size_t largest = 0;
		for (size_t i = 1; i < json_array_size(slots); i++) {
			if (json_path_int(json_array_get(slots, i), "retained_bytes") >
				json_path_int(json_array_get(slots, largest), "retained_bytes"))
				largest = i;
		}
		const json_t *slot = json_array_get(slots, largest);
		buf_reset(&text);
		buf_addf(&text, "%s (%s, %s) retains ", member_str(slot, "name"),
			str_eq(member_str(slot, "kind"), "placeholder") ? "placeholder"
									: member_str(slot, "type"),
			json_is_true(json_object_get(slot, "invalid"))	? "invalid"
			: json_is_true(json_object_get(slot, "active")) ? "active"
									: "inactive");
		text_of_bytes(json_path_int(slot, "retained_bytes"), &text);
		text_paragraph(COLOUR_NONE, shown == 0 ? "Slots:" : "", INDENT, buf_str(&text));
		json_array_remove(slots, largest);
	}
	if (json_array_size(slots) > 0)
		printf("%*sand %zu more; --format json lists all\n", INDENT, "",
			json_array_size(slots));
}

static void add_subscription(const json_t *s, struct buf *text)
{
	buf_addf(text, "%s in database %s: %s", member_str(s, "name"), member_str(s, "database"),
		member_str(s, "state"));
	if (json_path_int(s, "tables_ready") < json_path_int(s, "tables"))
		buf_addf(text, ", %lld of %lld tables done",
			(long long)json_path_int(s, "tables_ready"),
			(long long)json_path_int(s, "tables"));
	if (json_is_integer(json_object_get(s, "lag_bytes"))) {
		buf_adds(text, ", lag ");
		text_of_bytes(json_path_int(s, "lag_bytes"), text);
	} else if (json_is_true(json_object_get(s, "enabled"))) {
		buf_adds(text, ", lag unknown");
	}
	if (json_path_int(s, "lag_age_ms") > LAG_FRESH_MS) {
		buf_adds(text, " ");
		text_of_duration(json_path_int(s, "lag_age_ms"), text);
		buf_adds(text, " ago");
	}
	if (json_path_str(s, "reason") != NULL)
		buf_addf(text, ": %s", member_str(s, "reason"));
}

/* Those that are stuck come first. */
static void print_subscriptions(const json_t *leader)
{
	const json_t *all = json_object_get(leader, "subscriptions");
	size_t shown = 0, count = json_array_size(all);
	for (size_t i = 0; i < 2 * count && shown < SUBSCRIPTIONS_SHOWN; i++) {
		const json_t *s = json_array_get(all, i % count);
		AUTO(buf) text = BUF_INIT(SCREEN_BYTES);
		if (str_eq(member_str(s, "state"), "stuck") != (i < count))
			continue;
		add_subscription(s, &text);
		text_paragraph(
			COLOUR_NONE, shown++ == 0 ? "Subscribes:" : "", INDENT, buf_str(&text));
	}
	if (shown < count)
		printf("%*sand %zu more; --format json lists them\n", INDENT, "", count - shown);
}

static void add_pool(const json_t *member, const char *kind, struct buf *text)
{
	const json_t *pool = json_object_get(json_object_get(member, "pooler"), kind);
	const char *server = json_path_str(pool, "leads_to");
	if (pool == NULL)
		return;
	buf_addf(text, "%s %s port %lld", str_eq(kind, "write") ? ":" : ";", kind,
		(long long)json_path_int(pool, "port"));
	if (str_eq(member_str(pool, "state"), "running") && server != NULL)
		buf_addf(text, " to %s", server);
	else
		buf_addf(text, " %s", member_str(pool, "state"));
	if (json_path_int(pool, "clients") > 0)
		buf_addf(text, " (clients: %lld, waiting: %lld)",
			(long long)json_path_int(pool, "clients"),
			(long long)json_path_int(pool, "waiting"));
}

static void print_poolers(const json_t *status)
{
	const char *label = "Poolers:";
	size_t index;
	json_t *m;
	json_array_foreach(json_object_get(status, "members"), index, m)
	{
		AUTO(buf) text = BUF_INIT(SCREEN_BYTES);
		if (!json_is_object(json_object_get(m, "pooler")))
			continue;
		buf_adds(&text, member_str(m, "name"));
		add_pool(m, "write", &text);
		add_pool(m, "read", &text);
		text_paragraph(COLOUR_NONE, label, INDENT, buf_str(&text));
		label = "";
	}
}

static void print_vip(const json_t *status)
{
	AUTO(buf) text = BUF_INIT(SCREEN_BYTES);
	const char *address = NULL;
	size_t index;
	json_t *m;
	json_array_foreach(json_object_get(status, "members"), index, m)
	{
		address = address != NULL ? address : json_path_str(m, "vip.address");
		if (json_is_true(json_path(m, "vip.held")))
			buf_addf(&text, "%s%s on %s (%s)", text.len > 0 ? ", " : "",
				json_path_or_empty(m, "vip.address"), member_str(m, "name"),
				json_path_or_empty(m, "vip.interface"));
	}
	if (address != NULL && text.len == 0)
		buf_addf(&text, "%s is on no member that responds", address);
	if (address != NULL)
		text_paragraph(COLOUR_NONE, "Virtual IP:", INDENT, buf_str(&text));
}

static void print_status(const json_t *status)
{
	const json_t *leader = status_member(status, json_path_str(status, "leader"));
	text_print_health(status);
	text_print_causes(status);
	print_members(status);
	if (!json_is_true(json_path(status, "dcs.reachable")))
		printf("The list of members is the last one that was read from the DCS.\n");
	print_lease(status, leader);
	print_archive(leader);
	print_verification(status, leader);
	print_slots(leader);
	print_subscriptions(leader);
	print_poolers(status);
	print_vip(status);
}

static double status_interval(const struct args *a)
{
	int64_t seconds = option_seconds(a, "interval", WATCH_MAX_S);
	return seconds == 0 && args_has(a, "watch") ? WATCH_DEFAULT_S : (double)seconds;
}

static int verdict_of(const json_t *status)
{
	const char *level = json_path_str(status, "health.level");
	return str_eq(level, "ok")	  ? EXIT_OK
	       : str_eq(level, "warning") ? EXIT_WARNING
					  : EXIT_CRITICAL;
}

/* The status of each Citus group, or the only one. Without the DCS the groups are not known, and
 * the member of the configuration is asked about its own. */
static json_t *gather_groups(struct ctl *c, const char *scope)
{
	json_t *all = json_array();
	struct err err = ERR_INIT;
	if (groups_are_open(c)) {
		c->group = DCS_ALL_GROUPS;
		struct cluster *read = source_try_read(c, scope, &err);
		for (unsigned i = 0; read != NULL && i < read->group_count; i++) {
			const struct cluster *group = read->groups[i].cluster;
			c->group = read->groups[i].id;
			if (group->member_count > 0 || group->init_present)
				json_array_append_new(all, gather_status(c, scope));
		}
		cluster_free(read);
		c->group = -1;
	}
	if (json_array_size(all) == 0)
		json_array_append_new(all, gather_status(c, scope));
	return all;
}

static void status_once(struct ctl *c, const char *scope, bool json, bool watched)
{
	json_auto_t *all = gather_groups(c, scope);
	for (size_t i = 0; i < json_array_size(all); i++) {
		int verdict = verdict_of(json_array_get(all, i));
		c->status = verdict > c->status ? verdict : c->status;
	}
	if (watched && !json)
		printf("%s", isatty(STDOUT_FILENO) ? "\033[H\033[2J" : "\n");
	if (json)
		text_print_json(groups_are_open(c) ? all : json_array_get(all, 0), watched);
	for (size_t i = 0; !json && i < json_array_size(all); i++) {
		printf("%s", i > 0 ? "\n" : "");
		print_status(json_array_get(all, i));
	}
}

/* An error ends a run of pgregentctl, and the agent may restart in the very incident that is
 * watched. So each round is a child process, and only an error of the first one ends the command.
 */
static void status_watch(struct ctl *c, const char *scope, bool json, double interval)
{
	int64_t at_us = clock_monotonic_us();
	for (bool first = true;; first = false) {
		int status;
		pid_t pid = fork();
		if (pid == 0) {
			status_once(c, scope, json, true);
			_exit(fflush(stdout) == 0 ? EXIT_OK : EXIT_NO_READER);
		}
		if (pid < 0 || waitpid(pid, &status, 0) < 0)
			fail("could not start a process: %s", strerror(errno));
		c->status = WIFEXITED(status) ? WEXITSTATUS(status) : EXIT_NO_READER;
		if (c->status == EXIT_NO_READER || (first && c->status != EXIT_OK))
			return;
		watch_sleep(interval, &at_us);
	}
}

void cmd_status(struct ctl *c, const struct args *a)
{
	bool json = str_eq(args_value(a, "format"), "json");
	double interval = status_interval(a);
	const char *scope = source_scope_of(c, a);
	if (interval > 0)
		status_watch(c, scope, json, interval);
	else
		status_once(c, scope, json, false);
}
