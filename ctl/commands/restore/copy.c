/* restore --copy and --remove-copy: a temporary server with earlier data, beside the running
 * cluster. A member does the work, so the command may be interrupted. Part of pgregentctl. */
#include <stdio.h>
#include <string.h>

#include "common/config/sections/backup.h"
#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/temporary_copy.h"
#include "ctl/commands/restore/restore.h"
#include "ctl/shared/backup.h"
#include "ctl/shared/copy_login.h"
#include "ctl/shared/follow.h"
#include "ctl/shared/operations.h"
#include "ctl/terminal/fail.h"

#define SILENCE_MS 60000
#define LINE_BYTES (8 * LIMIT_PATH)

static const json_t *members(const struct follower *f)
{
	return json_object_get(f->v->doc, "members");
}

static bool is_in_state(const json_t *copy, const char *state)
{
	return str_eq(json_path_str(copy, COPY_STATE), state);
}

static bool exists(const json_t *copy)
{
	return json_is_object(copy) && !is_in_state(copy, COPY_FAILED);
}

/* The member's copy, or JSON's null, as a new reference. It waits for an agent that restarts. */
static json_t *read_copy(struct follower *f, const json_t *member)
{
	for (int64_t began_ms = clock_boot_ms();; backup_poll_sleep(began_ms)) {
		json_auto_t *state = follow_show_on(f, member);
		json_t *copy = json_object_get(state, COPY_DOCUMENT);
		if (state != NULL && copy == NULL)
			fail("%s runs an older pgregent, which makes no temporary copy: choose another member with --member",
				member_str(member, "name"));
		if (state != NULL && json_object_get(state, COPY_UNKNOWN) == NULL)
			return json_incref(copy);
		if (clock_boot_ms() - began_ms >= SILENCE_MS)
			fail("%s does not respond: %s", member_str(member, "name"),
				state != NULL ? "its agent is still starting" : buf_str(&f->why));
	}
}

/* ---- the commands to use it ---- */

static void add_own_command(const struct follower *f, const char *command, struct buf *line)
{
	backup_add_word(line, f->c->prog, false);
	if (f->c->config_path != NULL) {
		backup_add_word(line, "-c", false);
		backup_add_word(line, f->c->config_path, false);
	}
	backup_add_word(line, command, false);
	if (f->a->word_count > 0)
		backup_add_word(line, f->a->words[0], false);
}

/* Returns the database for the examples. */
static const char *print_databases(const json_t *copy)
{
	AUTO(buf) list = BUF_INIT(LINE_BYTES);
	const json_t *names = json_object_get(copy, COPY_DATABASES);
	const char *first = NULL;
	for (size_t i = 0; i < json_array_size(names); i++) {
		const char *name = json_string_value(json_array_get(names, i));
		buf_adds(&list, i > 0 ? ", " : "");
		buf_add_shown(&list, name);
		first = first == NULL && str_is_one_line(name) ? name : first;
	}
	if (json_array_size(names) > 1)
		printf("Its databases: %s%s.\n", buf_str(&list),
			json_array_size(names) == COPY_DATABASES_MAX ? ", ..." : "");
	return first != NULL ? first : "template1";
}

static void add_copy_command(const struct follower *f, const char *command, const char *words,
	const json_t *member, struct buf *line)
{
	add_own_command(f, command, line);
	buf_adds(line, words);
	if (str_eq(member_str(member, "name"), copy_login_own_member(f->c)))
		return;
	backup_add_word(line, "--member", false);
	backup_add_word(line, member_str(member, "name"), false);
}

/* Root will run these commands, so they name no program that the agent's user has chosen. */
static void print_commands(const struct follower *f, const json_t *member, const json_t *copy)
{
	AUTO(buf) psql = BUF_INIT(LINE_BYTES);
	AUTO(buf) load = BUF_INIT(LINE_BYTES);
	AUTO(buf) removal = BUF_INIT(LINE_BYTES);
	const char *database = print_databases(copy);
	add_copy_command(f, "psql", " --copy", member, &psql);
	backup_add_word(&psql, "-d", false);
	backup_add_word(&psql, database, false);
	add_copy_command(f, "restore", " --copy-back TABLE", member, &load);
	backup_add_word(&load, "--database", false);
	backup_add_word(&load, database, false);
	add_own_command(f, "restore", &removal);
	printf("\nConnect to it on %s, as root or as the agent's user:\n  %s\n",
		member_str(member, "name"), buf_str(&psql));
	printf("Copy a dropped table back into the cluster, with its name in place of TABLE:\n"
	       "  %s\n",
		buf_str(&load));
	printf("If the table still exists, run CREATE TABLE old_rows AS TABLE name in the copy, and copy that back.\n");
	printf("Remove the copy when you are done:\n  %s --remove-copy\n", buf_str(&removal));
}

static void print_start_command(const struct follower *f, const json_t *member, const json_t *copy)
{
	AUTO(buf) line = BUF_INIT(LINE_BYTES);
	const char *const words[] = { "--to", member_str(copy, COPY_TARGET), "--copy", "--member",
		member_str(member, "name") };
	add_own_command(f, "restore", &line);
	for (unsigned i = 0; i < ARRAY_LEN(words); i++)
		backup_add_word(&line, words[i], false);
	if (json_path_int(copy, COPY_TIMELINE) != 0)
		buf_addf(&line, " --timeline %lld", (long long)json_path_int(copy, COPY_TIMELINE));
	if (json_path_text(copy, COPY_DATABASE) != NULL) {
		backup_add_word(&line, "--database", false);
		backup_add_word(&line, member_str(copy, COPY_DATABASE), false);
	}
	printf("Start it again:\n  %s\n", buf_str(&line));
}

static void print_copy(const struct follower *f, const json_t *member, const json_t *copy)
{
	const char *error = json_path_text(copy, COPY_ERROR);
	if (!exists(copy)) {
		printf("The last temporary copy on %s is gone: %s\n", member_str(member, "name"),
			member_str(copy, COPY_ERROR));
		return;
	}
	printf("The temporary copy on %s is %s%s%s.\n", member_str(member, "name"),
		is_in_state(copy, COPY_RESTORING)  ? "being restored"
		: is_in_state(copy, COPY_REMOVING) ? "being removed"
						   : member_str(copy, COPY_STATE),
		error != NULL ? ": " : "", error != NULL ? error : "");
	if (json_path_text(copy, COPY_TARGET) != NULL)
		printf("It has the data as of %s.\n",
			restore_target_text(member_str(copy, COPY_TARGET)).s);
	if (json_path_text(copy, COPY_WARNING) != NULL)
		printf("Warning: %s\n", member_str(copy, COPY_WARNING));
	if (is_in_state(copy, COPY_RUNNING))
		print_commands(f, member, copy);
	else if (is_in_state(copy, COPY_STOPPED) && json_path_text(copy, COPY_TARGET) != NULL)
		print_start_command(f, member, copy);
}

json_t *restore_copy_gather(struct follower *f)
{
	json_t *copies = json_object(), *member;
	size_t i;
	json_array_foreach(members(f), i, member)
	{
		json_auto_t *state = follow_show_on(f, member);
		json_t *copy = json_object_get(state, COPY_DOCUMENT);
		if (json_is_object(copy))
			json_object_set(copies, member_str(member, "name"), copy);
	}
	return copies;
}

void restore_copy_print(const struct follower *f, json_t *copies)
{
	const char *name;
	json_t *copy;
	json_object_foreach(copies, name, copy)
	{
		print_copy(f, member_find(f->v, name), copy);
	}
}

/* ---- --copy ---- */

static const json_t *named_member(const struct follower *f)
{
	const char *name = args_value(f->a, "member");
	const json_t *member = name != NULL ? member_find(f->v, name) : NULL;
	if (name != NULL && member == NULL)
		fail("Cluster %s has no member %s", f->v->scope, name);
	return member;
}

/* The copy has only a Unix socket, so it is of most use on the node on which the user works. */
static const json_t *choose_member(const struct follower *f)
{
	const char *here = copy_login_own_member(f->c);
	const json_t *member = named_member(f);
	member = member != NULL ? member : member_find(f->v, here);
	for (size_t i = 0; member == NULL && i < json_array_size(members(f)); i++) {
		if (str_eq(member_str(json_array_get(members(f), i), "state"), "streaming"))
			member = json_array_get(members(f), i);
	}
	return member != NULL ? member : json_array_get(members(f), f->asked);
}

/* A running copy of the target latest lacks what was committed since. */
static bool is_same(const json_t *copy, const json_t *body)
{
	static const char *const keys[] = { COPY_TARGET, COPY_TIMELINE, COPY_DATABASE };
	for (unsigned i = 0; i < ARRAY_LEN(keys); i++) {
		if (!json_equal(json_object_get(copy, keys[i]), json_object_get(body, keys[i])))
			return false;
	}
	return !is_in_state(copy, COPY_REMOVING) &&
	       !(is_in_state(copy, COPY_RUNNING) &&
		       str_eq(member_str(copy, COPY_TARGET), "latest"));
}

static void agree_to_replace(struct follower *f, const json_t *member, const json_t *copy)
{
	const char *database = json_path_text(copy, COPY_DATABASE);
	if (is_in_state(copy, COPY_REMOVING) || json_path_text(copy, COPY_TARGET) == NULL)
		return;
	printf("%s already has a temporary copy%s%s as of %s.\n", member_str(member, "name"),
		database != NULL ? " of database " : "", database != NULL ? database : "",
		restore_target_text(member_str(copy, COPY_TARGET)).s);
	if (!follow_agrees(f, "Replace it?"))
		fail("Nothing was changed");
}

/* The copy is made from the archive alone. It may reach the target although archiving fails. */
static void flush_archive(struct follower *f)
{
	const json_t *leader = member_find(f->v, f->v->leader);
	if (leader == NULL || !str_eq(member_str(leader, "role"), "leader") ||
		!str_eq(member_str(leader, "state"), "running"))
		return;
	json_auto_t *body = json_pack("{s:s}", "action", "flush");
	printf("Archiving the newest WAL of %s.\n", member_str(leader, "name"));
	(void)fflush(stdout);
	json_auto_t *response = follow_post(f, leader, body, 0);
	if (response == NULL)
		printf("  %s: warning: could not archive the newest WAL: %s\n",
			member_str(leader, "name"), buf_str(&f->why));
}

/* The member bounds the restore by backup.timeout. */
static json_t *wait_until_running(struct follower *f, const json_t *member, const json_t *body)
{
	const char *name = member_str(member, "name");
	bool announced = false;
	for (int64_t began_ms = clock_boot_ms();; backup_poll_sleep(began_ms)) {
		(void)fflush(stdout);
		json_auto_t *copy = read_copy(f, member);
		if (json_path_text(copy, COPY_ERROR) != NULL)
			fail("No temporary copy runs on %s: %s", name,
				member_str(copy, COPY_ERROR));
		if (is_in_state(copy, COPY_REMOVING) ||
			!str_eq(member_str(copy, COPY_TARGET), member_str(body, COPY_TARGET)))
			fail("The temporary copy on %s was removed or replaced meanwhile", name);
		if (is_in_state(copy, COPY_RUNNING))
			return json_incref(copy);
		if (announced || json_path_int(copy, COPY_BYTES) == 0 ||
			!is_in_state(copy, COPY_RESTORING))
			continue;
		announced = true;
		printf("%s restores %s of backup %s into %s. It goes on if you interrupt this command.\n",
			name, backup_bytes(json_path_int(copy, COPY_BYTES)).s,
			member_str(copy, COPY_BACKUP), member_str(copy, COPY_DIRECTORY));
	}
}

void restore_copy_make(struct follower *f, const char *target, int64_t timeline)
{
	const char *database = args_value(f->a, "database");
	const json_t *member = choose_member(f);
	json_auto_t *body =
		json_pack("{s:s,s:s,s:I,s:s}", "action", "copy", COPY_TARGET, target, COPY_TIMELINE,
			(json_int_t)timeline, COPY_DATABASE, database != NULL ? database : "");
	if (body == NULL || (database != NULL && (database[0] == '\0' ||
							 strlen(database) >= COPY_DATABASE_BYTES)))
		fail_usage(
			"Invalid value for '--database': '%s' is not a name of 1 to 63 bytes in UTF-8.",
			database);
	operations_ask(f->v, CMD_COPY, member_str(member, "name"));
	json_auto_t *before = read_copy(f, member);
	bool repeats = exists(before) && is_same(before, body);
	if (exists(before) && !repeats) {
		agree_to_replace(f, member, before);
		json_object_set_new(body, COPY_REPLACE, json_true());
	}
	if (!repeats)
		flush_archive(f);
	json_decref(follow_request(f, member, body));
	json_auto_t *copy = wait_until_running(f, member, body);
	print_copy(f, member, copy);
}

/* ---- --remove-copy ---- */

/* Returns whether the member had a copy, or may have one. */
static bool remove_on(struct follower *f, const json_t *member)
{
	const char *name = member_str(member, "name");
	json_auto_t *body = json_pack("{s:s}", "action", "remove-copy");
	json_auto_t *before = follow_show_on(f, member);
	const json_t *old = json_object_get(before, COPY_DOCUMENT);
	if (before != NULL ? old == NULL : str_eq(buf_str(&f->why), BACKUP_UNSUPPORTED))
		return false;
	json_auto_t *response =
		before != NULL ? follow_post(f, member, body, FOLLOW_REQUEST_MS) : NULL;
	if (response == NULL) {
		printf("  %s: error: %s\n", name, buf_str(&f->why));
		f->c->status = 1;
		return true;
	}
	for (int64_t began_ms = clock_boot_ms();; backup_poll_sleep(began_ms)) {
		json_auto_t *copy = read_copy(f, member);
		if (is_in_state(copy, COPY_REMOVING))
			continue;
		if (exists(copy))
			printf("  %s: error: the temporary copy is still there: %s\n", name,
				json_path_text(copy, COPY_ERROR) != NULL
					? member_str(copy, COPY_ERROR)
					: "try again");
		else if (exists(old))
			printf("Removed the temporary copy on %s.\n", name);
		f->c->status |= exists(copy);
		return exists(old) || exists(copy);
	}
}

void restore_copy_remove(struct follower *f)
{
	const json_t *only = named_member(f);
	bool found = false;
	json_t *member;
	size_t i;
	json_array_foreach(members(f), i, member)
	{
		if (only == NULL || member == only)
			found |= remove_on(f, member);
	}
	if (!found && only != NULL)
		printf("%s has no temporary copy.\n", member_str(only, "name"));
	else if (!found)
		printf("No running member of cluster %s has a temporary copy.\n", f->v->scope);
}
