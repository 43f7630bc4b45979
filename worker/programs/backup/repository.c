/* Calls of pgBackRest, and what they report of the repository. Part of pgregent-backup. */
#include <inttypes.h>
#include <libgen.h>
#include <stdlib.h>
#include <string.h>

#include "common/config/sections/backup.h"
#include "common/core/clock.h"
#include "common/ext/json.h"
#include "worker/programs/backup/dates.h"
#include "worker/programs/backup/gate.h"

#define HEX		  "0123456789ABCDEF"
#define FILES_SHOWN_BYTES 160

struct path repo_program(const struct job *j)
{
	struct path program = { "" };
	struct err err = ERR_INIT;
	if (backup_find_program(
		    json_path_text(j->request, BACKUP_REQUEST_PROGRAM), program.s, &err) != ERR_OK)
		fail("%s", err.text);
	return program;
}

static bool run(const struct repo *r, int64_t seconds, bool warned, const char *const *args,
	struct buf *output)
{
	struct path program = repo_program(r->j), dir = program;
	const char *const common[] = { basename(program.s), "--config", r->config, "--stanza",
		r->stanza, warned ? "--log-level-stderr=warn" : "--log-level-stderr=error" };
	AUTO_FREE const char **argv = process_arguments(common, ARRAY_LEN(common), args);
	time_limit(seconds, path_of("pgbackrest %s", args[0]).s);
	bool ok = (warned ? process_run : process_query)(r->j, dirname(dir.s), argv, output);
	time_limit(0, "");
	return ok;
}

bool repo_try(const struct repo *r, int64_t seconds, const char *const *args, struct buf *output)
{
	return run(r, seconds, false, args, output);
}

bool repo_try_warned(
	const struct repo *r, int64_t seconds, const char *const *args, struct buf *output)
{
	return run(r, seconds, true, args, output);
}

/* Some errors only say that nothing usable was found, and the warning before them has the cause.
 * It goes before the hints, because a long text is cut at its end. */
void repo_failed(const char *command, const struct buf *output)
{
	const char *text = buf_str(output), *error = strstr(text, "ERROR: "), *warning = NULL;
	if (error == NULL)
		fail("pgbackrest %s failed: %.700s", command, output_end(output));
	for (const char *at = text; (at = strstr(at, "WARN: ")) != NULL && at < error; at++)
		warning = at + strlen("WARN: ");
	error += strlen("ERROR: ");
	if (warning == NULL)
		fail("pgbackrest %s failed: %.700s", command, error);
	int first = (int)strcspn(error, "\n");
	fail("pgbackrest %s failed: %.*s (after the warning: %.*s) %.400s", command, first, error,
		(int)strcspn(warning, "\n"), warning, error + first);
}

void repo_run(const struct repo *r, int64_t seconds, const char *const *args)
{
	AUTO(buf) output = BUF_INIT(OUTPUT_MAX);
	if (!repo_try_warned(r, seconds, args, &output))
		repo_failed(args[0], &output);
}

/* pgBackRest takes the rest from libpq's variables. */
void repo_run_online(
	const struct repo *r, int64_t seconds, const char *command, const char *const *more)
{
	const struct job *j = r->j;
	sql_export(request_value(j, STEP_REQUEST_LOCAL));
	/* pgBackRest's session is idle for as long as it copies files. */
	sql_export_options(data_major(j->data.s), "");
	const char *const first[] = { command, "--pg1-port",
		request_text(j, FIELD_IN(STEP_REQUEST_LOCAL, "port")), "--pg1-database",
		request_text(j, FIELD_IN(STEP_REQUEST_LOCAL, "dbname")) };
	AUTO_FREE const char **args = process_arguments(
		first, ARRAY_LEN(first), more != NULL ? more : (const char *[]){ NULL });
	repo_run(r, seconds, args);
}

/* Two things in the output of pgbackrest info do not suit the parser. Each incremental backup lists
 * all earlier ones of its set, which is most of a long list and is not needed. And from 2038 on a
 * system identifier exceeds a signed 64-bit integer, so it becomes a string. */
static void trim_info(const char *text, struct buf *out)
{
	static const char references[] = "\"reference\":[", id[] = "\"system-id\":";
	while (*text != '\0') {
		size_t len = 1 + strcspn(text + 1, "\"");
		if (str_starts(text, references)) {
			buf_adds(out, references);
			len = strcspn(text, "]");
		} else if (str_starts(text, id)) {
			int digits = (int)strspn(text + strlen(id), "0123456789");
			buf_addf(out, "%s\"%.*s\"", id, digits, text + strlen(id));
			len = strlen(id) + (size_t)digits;
		} else {
			buf_add(out, text, len);
		}
		text += len;
	}
}

/* With a wrong passphrase pgBackRest quotes the bytes that it has decrypted, which need not even be
 * valid in its JSON. */
static void fail_if_undecrypted(const char *message)
{
	if (strstr(message, "[FormatError] unable to load info file") != NULL ||
		strstr(message, "[CryptoError] unable to load info file") != NULL)
		fail("could not read the repository: backup.cipher_pass is wrong, or an info file of the stanza is damaged");
}

json_t *repo_json(const struct repo *r, const char *const *args)
{
	AUTO(buf) output = BUF_INIT(OUTPUT_MAX);
	if (!repo_try(r, ASK_S, args, &output))
		repo_failed(args[0], &output);
	fail_if_undecrypted(buf_str(&output));
	AUTO(buf) text = BUF_INIT(2 * output.len + 1);
	trim_info(buf_str(&output), &text);
	json_t *doc = json_read(buf_str(&text), text.len, NULL);
	if (doc == NULL)
		fail("could not parse the output of pgbackrest %s: %s", args[0],
			output_end(&output));
	return doc;
}

static uint32_t hex_part(const char *name, unsigned part)
{
	if (name == NULL || strspn(name, HEX) < 8 * (part + 1))
		return 0;
	return (uint32_t)strtoul(path_of("%.8s", name + 8 * part).s, NULL, 16);
}

struct path segment_name(const struct repo *r, int64_t timeline, uint64_t lsn)
{
	return path_of("%08X%08X%08X", (uint32_t)timeline, (uint32_t)(lsn >> 32),
		(uint32_t)lsn / r->segment_size);
}

/* Without a data directory it follows from the name of the segment in which a backup began. */
static uint32_t segment_size(const struct repo *r)
{
	struct pg_control control = data_control(r->j->data.s);
	if (control.valid && str_eq(path_of("%" PRIu64, control.system_id).s, r->system_id))
		return control.wal_segment_size;
	for (size_t i = 0; i < repo_backup_count(r); i++) {
		const json_t *b = repo_backup(r, i).json;
		uint32_t number = hex_part(json_path_str(b, "archive.start"), 2);
		uint64_t lsn;
		if (number == 0 || !str_to_lsn(json_path_str(b, "lsn.start"), &lsn))
			continue;
		for (uint32_t size = 1u << 20; size <= 1u << 30; size <<= 1) {
			if ((uint32_t)lsn / size == number)
				return size;
		}
	}
	return 16u << 20;
}

struct path repo_system_id(const json_t *db)
{
	return path_of("%s", json_path_or_empty(db, "system-id"));
}

/* pgbackrest info lists the systems by ascending ID. */
static void find_system(struct repo *r, const char *system_id, int major)
{
	const json_t *list = json_object_get(r->info, "db");
	for (size_t i = json_array_size(list); i-- > 0 && r->db_count < DB_IDS_MAX;) {
		const json_t *db = json_array_get(list, i);
		const char *version = json_path_str(db, "version");
		struct path id = repo_system_id(db);
		if (version == NULL || (system_id[0] != '\0' && !str_eq(id.s, system_id)) ||
			(major != 0 && strtol(version, NULL, 10) != major) ||
			!str_copy(r->system_id, sizeof(r->system_id), id.s))
			continue;
		json_int_t db_id = json_path_int(db, "id");
		system_id = r->system_id;
		major = r->major = (int)strtol(version, NULL, 10);
		r->db_ids[r->db_count] = db_id;
		r->archives[r->db_count++] =
			path_of("archive/%s/%s-%d", r->stanza, version, (int)db_id);
	}
}

bool repo_read(struct repo *r, const char *system_id, int major)
{
	enum { STATUS_OTHER = 99 };
	r->info =
		json_array_get(repo_json(r, (const char *[]){ "info", "--output=json", NULL }), 0);
	const json_t *status =
		json_object_get(json_array_get(json_path(r->info, "repo"), 0), "status");
	if (json_path_int(status, "code") == STATUS_OTHER)
		fail("could not read the repository: %s", json_path_str(status, "message"));
	dates_follow_zone(r);
	find_system(r, system_id, major);
	r->segment_size = segment_size(r);
	return r->db_count > 0;
}

bool repo_select(const struct repo *r, const char *system_id, struct repo *out)
{
	*out = (struct repo){
		.j = r->j, .config = r->config, .stanza = r->stanza, .info = r->info
	};
	find_system(out, system_id, 0);
	out->segment_size = segment_size(out);
	return out->db_count > 0;
}

void repo_name(const struct job *j, const char *which, struct repo *out)
{
	*out = (struct repo){ .j = j,
		.config = request_text(j, path_of(FIELD_IN("%s", REPO_FIELD_CONFIG), which).s),
		.stanza = request_text(j, path_of(FIELD_IN("%s", REPO_FIELD_STANZA), which).s) };
	if (out->config[0] == '\0')
		fail("the configuration of this member has no section backup");
}

bool repo_open(
	const struct job *j, const char *which, const char *system_id, int major, struct repo *out)
{
	repo_name(j, which, out);
	repo_read(out, system_id, major);
	AUTO(gate) g = gate_read(j, out->system_id);
	if (str_eq(which, BACKUP_REQUEST_OWN))
		snprintf(out->false_from, sizeof(out->false_from), "%s", g.history.false_from);
	return out->db_count > 0;
}

void repo_need(const struct job *j, struct repo *out)
{
	if (request_text(j, BACKUP_REQUEST_SYSTEM_ID)[0] == '\0')
		fail("the cluster is not initialized: for a new cluster from a repository, set backup.bootstrap_from");
	if (repo_open(j, BACKUP_REQUEST_OWN, request_text(j, BACKUP_REQUEST_SYSTEM_ID), 0, out))
		return;
	if (request_flag(j, BACKUP_REQUEST_PRIMARY) &&
		json_array_size(json_object_get(out->info, "db")) == 0 &&
		stanza_loss(out).s[0] != '\0')
		fail(REPOSITORY_LOST, stanza_loss(out).s);
	fail("the repository has nothing of this cluster in stanza \"%s\": see pgregentctl status. If it is a directory, all members must share it",
		out->stanza);
}

size_t repo_backup_count(const struct repo *r)
{
	return json_array_size(json_object_get(r->info, "backup"));
}

struct backup repo_backup(const struct repo *r, size_t index)
{
	const json_t *json = json_array_get(json_object_get(r->info, "backup"), index);
	const char *stop = json_path_str(json, "lsn.stop");
	struct backup b = { .json = json,
		.label = json_path_str(json, "label"),
		.timeline = hex_part(json_path_str(json, "archive.stop"), 0),
		.start_s = json_path_int(json, "timestamp.start"),
		.stop_s = json_path_int(json, "timestamp.stop"),
		.bytes = json_path_int(json, "info.size"),
		.damaged = json_is_true(json_object_get(json, "error")) };
	bool ours = false;
	for (unsigned i = 0; i < r->db_count; i++)
		ours = ours || json_path_int(json, "database.id") == r->db_ids[i];
	ours = ours && b.label != NULL && stop != NULL &&
	       str_to_lsn(json_path_or_empty(json, "lsn.start"), &b.start_lsn) &&
	       str_to_lsn(stop, &b.stop_lsn);
	return ours ? b : (struct backup){ .json = NULL };
}

/* pgBackRest 2.45 has these only in its text: "  name (16384) => /location". */
json_t *repo_tablespaces(const struct repo *r, const char *label)
{
	AUTO(buf) output = BUF_INIT(OUTPUT_MAX);
	json_t *found = json_object();
	if (!repo_try(r, ASK_S, (const char *[]){ "info", "--set", label, NULL }, &output))
		repo_failed("info", &output);
	const char *line = strstr(buf_str(&output), " tablespaces:\n");
	while (line != NULL && (line = strchr(line, '\n')) != NULL) {
		struct path text = path_of("%.*s", (int)strcspn(line + 1, "\n"), line + 1);
		char *arrow = strstr(text.s, ") => /");
		if (arrow == NULL)
			break;
		*arrow = '\0';
		const char *oid = strrchr(text.s, '(');
		if (oid != NULL)
			json_object_set_new(found, oid + 1, json_string(arrow + strlen(") => ")));
		line++;
	}
	return found;
}

json_t *repo_damaged_files(const struct repo *r, const char *label)
{
	static const char mark[] = " error list: ";
	AUTO(buf) output = BUF_INIT(OUTPUT_MAX);
	if (!repo_try(r, ASK_S, (const char *[]){ "info", "--set", label, NULL }, &output))
		repo_failed("info", &output);
	const char *list = strstr(buf_str(&output), mark);
	list = list != NULL ? list + strlen(mark) : "files that pgBackRest does not name";
	size_t len = strcspn(list, "\n");
	if (len <= FILES_SHOWN_BYTES)
		return text_json(path_of("%.*s", (int)len, list).s);
	const char *comma = memrchr(list, ',', FILES_SHOWN_BYTES);
	return text_json(path_of("%.*s and more", comma != NULL ? (int)(comma - list) : 0, list).s);
}

static bool is_false(const struct repo *r, const char *name)
{
	return strncmp(name, r->false_from, 8) == 0 && strspn(name, HEX) == 24 &&
	       strncmp(name, r->false_from, 24) >= 0;
}

bool repo_backup_needs_false_wal(const struct repo *r, const struct backup *b)
{
	return is_false(r, json_path_or_empty(b->json, "archive.stop"));
}

json_t *repo_list(const struct repo *r, const char *dir, const char *pattern)
{
	json_t *all = json_object();
	for (unsigned i = 0; i < r->db_count; i++) {
		struct path path = path_of("%s%s", r->archives[i].s, dir);
		json_object_update_new(
			all, repo_json(r, (const char *[]){ "repo-ls", "--output=json", "--filter",
						  pattern, path.s, NULL }));
	}
	const char *name;
	json_t *entry;
	void *next;
	json_object_foreach_safe(all, next, name, entry)
	{
		if (is_false(r, name) ||
			json_object_get(r->unreadable, path_of("%.24s", name).s) != NULL)
			json_object_del(all, name);
	}
	return all;
}

static struct path last_entry(
	const struct repo *r, const char *dir, const char *pattern, int64_t *out_time_s)
{
	json_auto_t *list = repo_list(r, dir, pattern);
	struct path last = { "" };
	const char *name;
	json_t *entry;
	json_object_foreach(list, name, entry)
	{
		if (strspn(name, HEX) < 16 || strcmp(name, last.s) < 0)
			continue;
		last = path_of("%s", name);
		*out_time_s = json_path_int(entry, "time");
	}
	return last;
}

struct segment repo_last_segment(const struct repo *r, int64_t timeline)
{
	struct segment s = { .lsn = 0 };
	struct path dir = last_entry(
		r, "", path_of("^%08X[0-9A-F]{8}$", (uint32_t)timeline).s, &s.archived_s);
	/* The last directory may hold only a partial segment, or one that is being written. */
	for (unsigned back = 0; dir.s[0] != '\0' && back < 2 && back <= hex_part(dir.s, 1);
		back++) {
		uint32_t high = hex_part(dir.s, 1) - back;
		struct path name = last_entry(r, path_of("/%08X%08X", (uint32_t)timeline, high).s,
			WHOLE_SEGMENT, &s.archived_s);
		if (name.s[0] == '\0')
			continue;
		s.lsn = ((uint64_t)high << 32) + (uint64_t)hex_part(name.s, 2) * r->segment_size;
		break;
	}
	return s;
}

/* The files of the first or the last WAL directory that has any; NULL if none has. */
static json_t *files_at_edge(const struct repo *r, bool last)
{
	json_auto_t *dirs = repo_list(r, "", "^[0-9A-F]{16}$");
	for (;;) {
		struct path dir = { "" };
		const char *name;
		json_t *entry;
		json_object_foreach(dirs, name, entry)
		{
			if (strspn(name, HEX) == 16 &&
				(dir.s[0] == '\0' || (strcmp(name, dir.s + 1) > 0) == last))
				dir = path_of("/%s", name);
		}
		if (dir.s[0] == '\0')
			return NULL;
		json_auto_t *files = repo_list(r, dir.s, "^[0-9A-F]{24}");
		if (json_object_size(files) > 0)
			return json_incref(files);
		json_object_del(dirs, dir.s + 1);
	}
}

/* When the first or the last WAL came into one directory of the archive; 0 = it has none. */
static int64_t archived_at_edge(const struct repo *r, unsigned index, bool last)
{
	struct repo one = *r;
	int64_t edge_s = 0;
	const char *name;
	json_t *entry;
	one.archives[0] = r->archives[index];
	one.db_count = 1;
	json_auto_t *files = files_at_edge(&one, last);
	json_object_foreach(files, name, entry)
	{
		int64_t at_s = json_path_int(entry, "time");
		if (at_s != 0 && (edge_s == 0 || (at_s > edge_s) == last))
			edge_s = at_s;
	}
	return edge_s;
}

/* The old version archives its last segment when it stops, and its next one after --back. */
bool repo_given_up(const struct repo *r, unsigned index, int64_t *out_from_s, int64_t *out_to_s)
{
	if (index + 1 >= r->db_count)
		return false;
	*out_from_s = archived_at_edge(r, index + 1, true);
	*out_to_s = *out_from_s != 0 ? archived_at_edge(r, index, false) : 0;
	if (*out_from_s != 0)
		*out_to_s = 1 + (*out_to_s != 0 ? *out_to_s : clock_wall_us() / 1000000);
	return true;
}

/* Each directory of the archive has the segments of 4 GB of WAL. */
uint64_t repo_first_missing(const struct repo *r, int64_t timeline, uint64_t from, uint64_t to)
{
	while (from < to) {
		uint32_t high = (uint32_t)(from >> 32);
		json_auto_t *files = repo_list(
			r, path_of("/%08X%08X", (uint32_t)timeline, high).s, WHOLE_SEGMENT);
		json_auto_t *segments = json_object();
		const char *name;
		json_t *entry;
		json_object_foreach(files, name, entry)
		{
			json_object_set(segments, path_of("%.24s", name).s, entry);
		}
		for (; from < to && from >> 32 == high; from += r->segment_size) {
			if (json_object_get(segments, segment_name(r, timeline, from).s) == NULL)
				return from;
		}
	}
	return to;
}
