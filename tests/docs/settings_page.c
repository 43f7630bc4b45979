/* Prints docs/reference/settings.md from the table of settings. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/config/schema.h"
#include "common/core/buf.h"
#include "common/core/str.h"

#define SHARED "bootstrap.dcs."

/* The first section whose prefix fits has the setting. */
struct section {
	const char *prefix, *title, *says;
	bool shared; /* only what may stand in the dynamic configuration as well */
};
#define SECTION(p, t, ...)                                                                         \
	{                                                                                          \
		.prefix = (p), .title = (t), __VA_ARGS__                                           \
	}
#define STORE(name) "See [the page of this DCS](" name ".md)."
static const struct section sections[] = {
	SECTION("log.", "log"),
	SECTION("restapi.", "restapi"),
	SECTION("ctl.", "ctl",
		.says = "Of `pgregentctl`, and of the agents when they ask each other."),
	SECTION("consul.", "consul", .says = STORE("../by-hand/consul")),
	SECTION("etcd3.", "etcd, etcd3",
		.says = "One of `host`, `hosts`, `url`, `proxy` and `srv` is needed. More on "
			"these stores: [etcd (sections `etcd3` and `etcd`)](../by-hand/etcd.md)."),
	SECTION("exhibitor.", "exhibitor", .says = STORE("../by-hand/zookeeper")),
	SECTION("kubernetes.", "kubernetes", .says = STORE("../by-hand/kubernetes")),
	SECTION("raft.", "raft", .says = STORE("embedded-etcd")),
	SECTION("zookeeper.", "zookeeper", .says = STORE("../by-hand/zookeeper")),
	SECTION(SHARED, "Dynamic configuration",
		.says = "Below `bootstrap.dcs` for a new cluster; afterwards `pgregentctl "
			"edit-config` changes it for all members."),
	SECTION("bootstrap.", "bootstrap",
		.says = "Counts while a new cluster is made, and never again."),
	SECTION("postgresql.authentication.superuser.", "postgresql.authentication",
		.says = "Below `superuser`, `replication` and `rewind`, each of which is a role of "
			"PostgreSQL."),
	SECTION("postgresql.", "postgresql, also in the dynamic configuration", .shared = true,
		.says = "In the file for one member, below `postgresql` of the dynamic "
			"configuration for all. The file wins; "
			"`parameters` are merged\nby name. What is said of `_primary` holds for "
			"`_replica` and `_standby_leader`, too."),
	SECTION("postgresql.", "postgresql, in the file alone"),
	SECTION("vip.", "vip", .says = "See [The virtual IP](virtual-ip.md)."),
	SECTION("notify.", "notify", .says = "See [Notifications](notifications.md)."),
	SECTION("pooler.", "pooler", .says = "See [The pooler](pooler.md)."),
	SECTION("backup.", "backup", .says = "See [Backups](backup.md)."),
	SECTION("watchdog.", "watchdog"),
	SECTION("tags.", "tags", .says = "Other keys are yours; all are published in the DCS."),
	SECTION("", "The member"),
};

static const char *const when[] = { [ABOUT_RELOAD] = "reload",
	[ABOUT_NEXT] = "next use",
	[ABOUT_RESTART] = "PostgreSQL restart",
	[ABOUT_AGENT] = "agent restart",
	[ABOUT_CLUSTER] = "new cluster",
	[ABOUT_NEVER] = "no effect" };

static bool is_shared(const char *path)
{
	char at[256];
	return str_format(at, sizeof(at), SHARED "%s", path) && schema_find(at) != NULL;
}

static const struct section *section_of(const char *path)
{
	for (unsigned i = 0; i < ARRAY_LEN(sections); i++) {
		if (str_starts(path, sections[i].prefix) &&
			(!sections[i].shared || is_shared(path)))
			return &sections[i];
	}
	return NULL;
}

static void print_range(const struct schema_row *row)
{
	bool low = row->min != INT64_MIN, high = row->max != 0;
	fputs(row->unit != NULL ? "number, also with a unit" : "number", stdout);
	if (low && high)
		printf(", %lld to %lld", (long long)row->min, (long long)row->max);
	else if (low && row->min != 0)
		printf(", at least %lld", (long long)row->min);
	else if (high)
		printf(", at most %lld", (long long)row->max);
}

static void print_values(const struct schema_row *row)
{
	if (row->about->values != NULL) {
		fputs(row->about->values, stdout);
		return;
	}
	switch (row->type) {
	case SCHEMA_BOOL: fputs("on, off", stdout); return;
	case SCHEMA_INT:
	case SCHEMA_NUMBER:
	case SCHEMA_REAL: print_range(row); return;
	case SCHEMA_SECTION:
	case SCHEMA_MAP: fputs("map", stdout); return;
	case SCHEMA_TEXTS: fputs("list of texts", stdout); return;
	case SCHEMA_OPTIONS: fputs("list of options", stdout); return;
	case SCHEMA_ENUM:
		putchar('`');
		for (const char *p = row->words; *p != '\0'; p++)
			fputs(*p == '|' ? "`, `" : (char[]){ *p, '\0' }, stdout);
		putchar('`');
		return;
	default: fputs("text", stdout); return;
	}
}

/* Also without its section there would be no agent. */
static bool is_needed(const struct schema_row *row)
{
	char above[128];
	const char *dot = strrchr(row->path, '.');
	if (row->need != SCHEMA_REQUIRED || schema_default_text(row) != NULL)
		return false;
	const struct schema_row *section =
		dot != NULL && str_copy_n(
				       above, sizeof(above), row->path, (size_t)(dot - row->path))
			? schema_find(above)
			: NULL;
	return dot == NULL || (section != NULL && section->need == SCHEMA_REQUIRED);
}

/* The described rows of a section. Returns their number. */
static unsigned rows_of(const struct section *s, const struct schema_row **out)
{
	unsigned count = 0;
	for (unsigned i = 0; i < schema_row_count; i++) {
		if (schema_rows[i].about != NULL && section_of(schema_rows[i].path) == s)
			out[count++] = &schema_rows[i];
	}
	return count;
}

static void print_row(const struct section *s, const struct schema_row *row)
{
	const struct about *a = row->about;
	const char *by_default = schema_default_text(row);
	const char *implied = row->type == SCHEMA_BOOL ? "off" : "";
	printf("| `%s`%s | ", row->path + strlen(s->prefix), is_needed(row) ? " (needed)" : "");
	print_values(row);
	printf(" | %s | %s | %s |\n", by_default != NULL ? by_default : implied, when[a->when],
		a->says);
}

static void print_section(const struct section *s)
{
	AUTO_FREE const struct schema_row **rows = calloc(schema_row_count, sizeof(*rows));
	if (rows == NULL)
		abort();
	unsigned count = rows_of(s, rows);
	bool further = false;
	if (count == 0)
		return;
	printf("\n## %s\n\n", s->title);
	if (s->says != NULL)
		printf("%s\n\n", s->says);
	puts("| key | value | default | takes effect | meaning |\n| --- | --- | --- | --- | --- |");
	for (unsigned i = 0; i < count; i++) {
		if (rows[i]->about->says[0] != '\0')
			print_row(s, rows[i]);
		else
			further = true;
	}
	if (!further)
		return;
	fputs("\nFurther words:", stdout);
	for (unsigned i = 0; i < count; i++) {
		if (rows[i]->about->says[0] == '\0')
			printf(" `%s`", schema_last_key(rows[i]->path));
	}
	puts(".");
}

int main(void)
{
	puts("# Settings\n\nEvery key of the configuration file, and when a change of it takes "
	     "effect. Printed from the code by "
	     "`make docs`. How files are\nread and checked: [Configuration](configuration.md).");
	print_section(&sections[ARRAY_LEN(sections) - 1]);
	for (unsigned i = 0; i + 1 < ARRAY_LEN(sections); i++)
		print_section(&sections[i]);
	return 0;
}
