/* pgregentctl report: what a bug report needs, in one tar archive. What cannot be collected is
 * listed in the archive, and does not end the run. Part of pgregentctl. */
#include <string.h>
#include <sys/stat.h>
#include <sys/utsname.h>
#include <time.h>

#include "common/config/show.h"
#include "common/core/clock.h"
#include "common/core/root.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "ctl/access/file_tail.h"
#include "ctl/access/gather.h"
#include "ctl/access/rest.h"
#include "ctl/access/source.h"
#include "ctl/commands/commands.h"
#include "ctl/commands/doctor/doctor.h"
#include "ctl/commands/report/archive.h"
#include "ctl/terminal/fail.h"

#define CONFIG_MS 3000

/* Without the DCS, the copy in the data directory still tells which secrets to mask in the logs. */
static json_t *dynamic_config(const struct doctor *d, const char **out_source)
{
	const json_t *members = json_object_get(d->status, "members");
	struct err err = ERR_INIT;
	AUTO(buf) text = BUF_INIT(ARCHIVE_TEXT_BYTES);
	char path[LIMIT_PATH + 32];
	json_t *config = NULL;
	*out_source = "the dynamic configuration";
	/* A status without an observer was read from the DCS by this program. */
	if (d->status != NULL && d->c->store && json_path_str(d->status, "observer") == NULL) {
		struct cluster *cluster = source_try_read(d->c, d->scope, &err);
		if (cluster != NULL && cluster->config_valid)
			config = json_read_str(cluster->config_json);
		cluster_free(cluster);
	}
	for (size_t i = 0; config == NULL && i < json_array_size(members); i++) {
		if (str_eq(member_str(json_array_get(members, i), "source"), "agent"))
			config = rest_get_json(
				d->c, json_array_get(members, i), "/config", CONFIG_MS);
	}
	if (config != NULL || d->node == NULL)
		return config;
	*out_source = "the dynamic configuration, as last saved in the data directory";
	put_format(path, sizeof(path), "%s/patroni.dynamic.json", d->data_dir);
	return file_tail_read(path, ARCHIVE_TEXT_BYTES / 2, &text, NULL) == 0
		       ? json_read(buf_str(&text), text.len, NULL)
		       : NULL;
}

static void add_config(struct archive *a, const char *name, const char *what, const json_t *tree)
{
	json_auto_t *shown = show_without_secrets(tree);
	archive_add_json(a, name, what, shown);
}

/* This comes first, because the configurations name the secrets to mask in everything else. */
static void add_configurations(struct archive *a, const struct doctor *d)
{
	const char *source;
	json_auto_t *dynamic = dynamic_config(d, &source);
	if (json_object_update_new(
		    a->secrets, json_pack("{s:O?,s:O?,s:O?}", "node", d->tree, "dynamic", dynamic,
					"ctl", d->tree != d->c->tree ? d->c->tree : NULL)) < 0)
		fail("out of memory");
	if (d->node != NULL)
		add_config(a, "node-config.json",
			"the configuration of this node, with its environment variables applied",
			d->tree);
	else
		archive_omit(a, "node-config.json", "no member was found on this machine");
	if (json_is_object(dynamic))
		add_config(a, "dynamic-config.json", source, dynamic);
	else
		archive_omit(a, "dynamic-config.json", "neither the DCS nor a member supplied it");
}

static void add_cluster(struct archive *a, const struct doctor *d)
{
	if (d->status == NULL) {
		archive_omit(a, "status.json", "neither the DCS nor an agent responds");
		archive_omit(a, "events.json", "neither the DCS nor an agent responds");
		return;
	}
	json_auto_t *missing = json_array();
	json_auto_t *events = gather_events(d->c, d->status, missing);
	archive_add_json(a, "status.json", "pgregentctl status", d->status);
	archive_add_json(a, "events.json", "pgregentctl events", events);
	for (size_t i = 0; i < json_array_size(missing); i++)
		archive_omit(a, "events", "of %s: %s",
			member_str(json_array_get(missing, i), "name"),
			member_str(json_array_get(missing, i), "reason"));
}

static void add_versions(struct archive *a, const struct doctor *d)
{
	const json_t *members = json_object_get(d->status, "members");
	AUTO(buf) text = BUF_INIT(ARCHIVE_TEXT_BYTES);
	struct utsname system;
	buf_adds(&text, "pgregentctl " PGREGENT_VERSION "\n");
	if (uname(&system) == 0)
		buf_addf(&text, "%s %s %s\n", system.sysname, system.release, system.machine);
	for (size_t i = 0; i < json_array_size(members); i++) {
		const json_t *m = json_array_get(members, i);
		long long version = json_path_int(m, "server_version");
		buf_addf(&text, "%s: %s %s", member_str(m, "name"), member_str(m, "agent"),
			member_str(m, "version"));
		if (version != 0)
			buf_addf(&text, ", PostgreSQL server_version_num %lld", version);
		buf_adds(&text, "\n");
	}
	archive_add_text(a, "versions.txt", "the versions of the kernel, the agents and PostgreSQL",
		buf_str(&text));
}

static const char *default_name(char out[static 64])
{
	time_t now = (time_t)(clock_wall_us() / 1000000);
	struct tm tm;
	if (localtime_r(&now, &tm) == NULL ||
		strftime(out, 64, "pgregent-report-%Y%m%d-%H%M%S.tar", &tm) == 0)
		return "pgregent-report.tar";
	return out;
}

static bool exists(const char *path)
{
	struct stat st;
	AUTO_ROOT root = root_for_new_file(ROOT_WRITES_OUTPUT, path);
	return lstat(path, &st) == 0;
}

void cmd_report(struct ctl *c, const struct args *args)
{
	AUTO(doctor) d = { .c = c };
	AUTO(archive) a = { .secrets = NULL };
	char name[64];
	const char *path =
		args_has(args, "output") ? args_value(args, "output") : default_name(name);
	if (path[0] == '\0' || str_eq(path, "-"))
		fail_usage("Invalid value for '--output': '%s' is not the name of a file.", path);
	if (exists(path))
		fail("%s already exists: remove it, or give another name with -o", path);
	doctor_run(&d, c, source_scope_of(c, args));
	archive_init(&a);
	add_configurations(&a, &d);
	add_cluster(&a, &d);
	archive_add_json(&a, "doctor.json", "pgregentctl doctor", d.doc);
	add_versions(&a, &d);
	archive_add_logs(&a, &d);
	archive_write(&a, path);
	printf("Wrote %s; its file MANIFEST lists what it contains and what is missing.\n"
	       "Passwords, query text and the values of rows are masked. Names and the output of your own scripts are not: read it before you send it.\n",
		path);
}
