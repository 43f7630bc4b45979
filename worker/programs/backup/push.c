/* archive_command of a member: pgbackrest archive-push, whose error is kept for the condition
 * archiving_fails. Part of pgregent-backup. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/config/backup.h"
#include "common/core/runfile.h"
#include "worker/programs/backup/backup.h"

#define DIFFERENT_FILE "ERROR: [045]" /* the archive has this name with other content */

/* A mount point can hide an older copy of the repository, which pgBackRest would accept when the
 * share is gone. That is checked for each file, because the worker reads the repository rarely. */
static void check_directory(const struct job *j)
{
	const char *top = request_text(j, "directory"),
		   *label = request_text(j, "remembered.backup");
	struct path dir = path_of("%s/backup/%s", top, request_text(j, "own.stanza"));
	if (top[0] == '\0' || label[0] == '\0' || files_exist(path_of("%s/%s", dir.s, label).s))
		return;
	json_auto_t *names = files_list(dir.s);
	for (size_t i = 0; i < json_array_size(names); i++) {
		const char *name = json_string_value(json_array_get(names, i));
		if (strspn(name, "0123456789") == 8 && strcmp(name, label) > 0)
			return;
	}
	fail("%s lacks the last backup, %s", request_text(j, "place"), label);
}

/* A former primary archives its version of a timeline's last segments, and a standby keeps another.
 * Neither is needed: the next timeline begins with a copy of the part that counts. If the two
 * differ before that point, the archive has another history, which no retry can change either. */
static bool give_up(const struct job *j, const char *name)
{
	struct pg_control control = data_control(j->data.s);
	int64_t timeline = strtoll(path_of("%.8s", name).s, NULL, 16);
	if (!control.valid || timeline == 0 || timeline >= pg_control_timeline(&control))
		return false;
	fprintf(stderr,
		"pgregent-backup: not archiving %s: its timeline has ended, and the archive has "
		"another version of the file\n",
		name);
	return true;
}

void push_note_error(const struct job *j, const char *error)
{
	struct err err = ERR_INIT;
	const char *dir = request_text(j, "runtime_dir");
	json_auto_t *line = text_json(error);
	if (error[0] == '\0')
		unlink(path_of("%s/" BACKUP_PUSH_ERROR_FILE, dir).s);
	else if (runfile_write(dir, BACKUP_PUSH_ERROR_FILE, json_string_value(line),
			 json_string_length(line), &err) != ERR_OK)
		fprintf(stderr, "pgregent-backup: could not save the error: %s\n", err.text);
}

void step_push(struct job *j, const char *file)
{
	AUTO(buf) output = BUF_INIT(OUTPUT_MAX);
	struct repo r = { .j = j,
		.config = request_text(j, "own.config"),
		.stanza = request_text(j, "own.stanza") };
	const char *slash = strrchr(file, '/');
	/* pgBackRest takes a relative path only in the data directory. */
	if (getcwd(j->cwd.s, sizeof(j->cwd.s)) == NULL)
		fail("could not read the current directory: %m");
	check_directory(j);
	if (repo_try_warned(&r, 0, (const char *[]){ "archive-push", file, NULL }, &output))
		fputs(buf_str(&output), stderr);
	else if (strstr(buf_str(&output), DIFFERENT_FILE) == NULL ||
		 !give_up(j, slash != NULL ? slash + 1 : file))
		repo_failed("archive-push", &output);
}
