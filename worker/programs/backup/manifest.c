/* Reads from the manifest of a backup which databases it has, and how large they are. No command of
 * pgBackRest reports those sizes. Part of pgregent-backup. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "worker/programs/backup/temporary_copy.h"

#define OID_KEY	 "={\"db-id\":"
#define SIZE_KEY "\"size\":"

/* A line of the section [db] is NAME={"db-id":OID,...}. */
static void read_database(char *line, const char *wanted, struct other_databases *out)
{
	char *key = strstr(line, OID_KEY);
	if (key == NULL)
		return;
	*key = '\0';
	if (!str_eq(line, wanted) && !str_in_list(line, "postgres,template0,template1", ','))
		json_object_set_new(out->oids,
			path_of("%lu", strtoul(key + strlen(OID_KEY), NULL, 10)).s, json_true());
}

/* A line of the section [target:file] is PATH={...,"size":BYTES,...}. */
static void read_file(const char *line, struct other_databases *out)
{
	const char *size = strstr(line, SIZE_KEY);
	char oid[12];
	if (size != NULL &&
		(sscanf(line, "pg_data/base/%11[0-9]/", oid) == 1 ||
			sscanf(line, "pg_tblspc/%*[0-9]/%*[^/]/%11[0-9]/", oid) == 1) &&
		json_object_get(out->oids, oid) != NULL)
		out->bytes += strtoll(size + strlen(SIZE_KEY), NULL, 10);
}

/* The sections are sorted by name, so the databases come before the files. */
struct other_databases manifest_other_databases(
	const struct repo *r, const char *label, const char *database)
{
	AUTO(buf) text = BUF_INIT(OUTPUT_MAX);
	struct other_databases others = { .oids = json_object() };
	struct path file = path_of("backup/%s/%s/backup.manifest", r->stanza, label);
	const char *section = "";
	if (!repo_try(r, request_number(r->j, BACKUP_REQUEST_TIMEOUT_S),
		    (const char *[]){ "repo-get", file.s, NULL }, &text))
		repo_failed("repo-get", &text);
	for (char *rest = text.data, *line; (line = strsep(&rest, "\n")) != NULL;) {
		if (line[0] == '[' && str_ends(line, "]"))
			section = line;
		else if (str_eq(section, "[db]"))
			read_database(line, database, &others);
		else if (str_eq(section, "[target:file]"))
			read_file(line, &others);
	}
	return others;
}
