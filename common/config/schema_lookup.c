/* Finds rows in the table of settings, and answers questions about one. Pure. */
#include <string.h>

#include "common/config/quantity.h"
#include "common/config/schema.h"
#include "common/config/value.h"
#include "common/core/str.h"

bool schema_parse_number(const struct schema_row *row, const char *text, int64_t *out)
{
	return row->patroni_units ? value_parse_int(text, row->unit, out)
				  : quantity_parse(text, row->unit, out);
}

bool schema_in_range(const struct schema_row *row, int64_t n)
{
	return (n == 0 && row->zero_is_off) || (n >= row->min && (row->max == 0 || n <= row->max));
}

const char *schema_default_text(const struct schema_row *row)
{
	const struct about *about = schema_about(row->path);
	return about != NULL && about->by_default != NULL ? about->by_default : row->default_value;
}

const char *schema_last_key(const char *path)
{
	const char *dot = strrchr(path, '.');
	return dot != NULL ? dot + 1 : path;
}

bool schema_matches(const char *row, const char *path)
{
	while (*row != '\0' && *path != '\0') {
		if (row[0] == '*' && path[0] != '*') {
			row++;
			path += strcspn(path, ".");
		} else if (*row++ != *path++) {
			return false;
		}
	}
	return *row == *path;
}

const struct schema_row *schema_find(const char *path)
{
	for (unsigned i = 0; i < schema_row_count; i++) {
		if (schema_matches(schema_rows[i].path, path))
			return &schema_rows[i];
	}
	return NULL;
}

static const struct about *own_about(const char *path)
{
	for (unsigned i = 0; i < schema_row_count; i++) {
		if (strcmp(schema_rows[i].path, path) == 0)
			return schema_rows[i].about;
	}
	return NULL;
}

/* Places where the same setting may stand as well, and where it is described. */
static const struct {
	const char *from, *to;
} same[] = {
	{ "bootstrap.dcs.postgresql.", "postgresql." },
	{ "bootstrap.dcs.permanent_replication_slots.", "bootstrap.dcs.slots." },
	{ "bootstrap.dcs.permanent_slots.", "bootstrap.dcs.slots." },
	{ "bootstrap.post_init", "bootstrap.post_bootstrap" },
	{ "postgresql.authentication.replication.", "postgresql.authentication.superuser." },
	{ "postgresql.authentication.rewind.", "postgresql.authentication.superuser." },
	{ "etcd.", "etcd3." },
	{ "exhibitor.", "zookeeper." },
};

const struct about *schema_about(const char *path)
{
	char at[128];
	const struct about *a = own_about(path);
	for (unsigned i = 0; a == NULL && i < ARRAY_LEN(same); i++) {
		if (str_starts(path, same[i].from) &&
			str_format(at, sizeof(at), "%s%s", same[i].to, path + strlen(same[i].from)))
			return schema_about(at);
	}
	if (a != NULL)
		return a;
	/* Each role has its own: the primary's is described. */
	const char *role = strstr(path, "_replica");
	if (role == NULL || role[strlen("_replica")] != '\0')
		role = strstr(path, "_standby_leader");
	if (role != NULL && str_format(at, sizeof(at), "%.*s_primary", (int)(role - path), path))
		return own_about(at);
	return str_starts(path, "postgresql.bin_name.") ? own_about("postgresql.bin_name.postgres")
							: NULL;
}
