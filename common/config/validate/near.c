/* The nearest key of the table. See near.h. */
#include "common/config/validate/near.h"

#include <ctype.h>
#include <stdint.h>
#include <string.h>
#include <strings.h>

#include "common/config/schema.h"
#include "common/core/str.h"
#include "common/model/stores.h"

#define KEY_BYTES 64
#define NONE	  1000

static char fold(char c)
{
	return c == '-' ? '_' : (char)tolower((unsigned char)c);
}

static unsigned least(unsigned a, unsigned b)
{
	return a < b ? a : b;
}

unsigned near_distance(const char *a, const char *b, unsigned most)
{
	unsigned rows[3][KEY_BYTES + 1];
	size_t n = strlen(a), m = strlen(b);
	if (n > KEY_BYTES || m > KEY_BYTES || (n > m ? n - m : m - n) > most)
		return most + 1;
	for (unsigned j = 0; j <= m; j++)
		rows[0][j] = j;
	for (unsigned i = 1; i <= n; i++) {
		unsigned *now = rows[i % 3], *last = rows[(i + 2) % 3], *before = rows[(i + 1) % 3];
		now[0] = i;
		for (unsigned j = 1; j <= m; j++) {
			char x = fold(a[i - 1]), y = fold(b[j - 1]);
			now[j] = least(least(last[j], now[j - 1]) + 1, last[j - 1] + (x != y));
			if (i > 1 && j > 1 && x == fold(b[j - 2]) && fold(a[i - 2]) == y)
				now[j] = least(now[j], before[j - 2] + 1);
		}
	}
	return least(rows[n % 3][m], most + 1);
}

/* "trace_level" for "traceback_level", "user" for "username": each word of the one begins the word
 * of the other. */
static bool is_short_for(const char *a, const char *b)
{
	size_t words = 0;
	while (*a != '\0' && *b != '\0') {
		size_t n = strcspn(a, "_-"), m = strcspn(b, "_-"), k = n < m ? n : m;
		if (k < 3 || strncasecmp(a, b, k) != 0)
			return false;
		a += n + (a[n] != '\0');
		b += m + (b[m] != '\0');
		words++;
	}
	return words > 0 && *a == *b;
}

/* How unlike two keys are; NONE: unlike. */
static unsigned unlike(const char *key, const char *other)
{
	size_t n = strlen(key);
	unsigned most = n < 4 ? 0 : n < 8 ? 1 : n < 12 ? 2 : 3;
	unsigned d = near_distance(key, other, most);
	if (d <= most)
		return d;
	return is_short_for(key, other) ? 2 : NONE;
}

/* Names that say too little to guess a section from them. */
static bool is_common(const char *key)
{
	static const char *const words[] = { "host", "hosts", "port", "name", "type", "url", "key",
		"cert", "mode", "user", "username", "password", "database", "group", "device",
		"format", "level", "method", "token", "scheme", "verify", "checks", "labels",
		"ports", "dir", "plugin", "driver", "context", "proxy", "protocol", NULL };
	return str_among(key, words);
}

static bool is_below(const char *path, const char *section)
{
	size_t n = strlen(section);
	return strncmp(path, section, n) == 0 && (path[n] == '.' || path[n] == '\0');
}

/* Sections whose keys mean nothing elsewhere. */
static bool is_store(const char *path)
{
	bool found = is_below(path, "citus");
	for (unsigned i = 0; i < store_name_count; i++)
		found |= is_below(path, store_names[i].name);
	return found;
}

/* What is written elsewhere under another name. */
static const char *other_name(const char *section, const char *key)
{
	static const char *const rows[][3] = {
		{ "watchdog", "enabled", "watchdog.mode" },
		{ "watchdog", "enable", "watchdog.mode" },
		{ "watchdog", "timeout", "watchdog.safety_margin" },
		{ "postgresql", "port", "postgresql.listen" },
		{ "postgresql", "host", "postgresql.listen" },
		{ "postgresql", "username", "postgresql.authentication.superuser.username" },
		{ "postgresql", "password", "postgresql.authentication.superuser.password" },
		{ "restapi", "port", "restapi.listen" },
		{ "restapi", "host", "restapi.listen" },
		{ "restapi", "cacert", "restapi.cafile" },
		{ "ctl", "cafile", "ctl.cacert" },
		{ "etcd3", "endpoints", "etcd3.hosts" },
		{ "etcd3", "endpoint", "etcd3.host" },
		{ "etcd3", "cafile", "etcd3.cacert" },
		{ "etcd3", "scheme", "etcd3.protocol" },
		{ "etcd3", "ca", "etcd3.cacert" },
		{ "etcd3", "ssl", "etcd3.cacert" },
		{ "etcd3", "tls", "etcd3.protocol" },
		{ "etcd", "endpoints", "etcd.hosts" },
		{ "etcd", "endpoint", "etcd.host" },
		{ "etcd", "cafile", "etcd.cacert" },
		{ "etcd", "scheme", "etcd.protocol" },
		{ "etcd", "ca", "etcd.cacert" },
		{ "etcd", "ssl", "etcd.cacert" },
		{ "etcd", "tls", "etcd.protocol" },
		{ "", "cluster_name", "scope" },
		{ "", "logging", "log" },
		{ "", "etcd2", "etcd" },
		{ "", "etcdv3", "etcd3" },
		{ "", "postgres", "postgresql" },
		{ "", "rest_api", "restapi" },
	};
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		if (strcmp(section, rows[i][0]) == 0 && str_eq_nocase(key, rows[i][1]))
			return rows[i][2];
	}
	return NULL;
}

/* Do both stand in a section of one name ("bootstrap.dcs.postgresql", "postgresql")? */
static bool same_kind(const char *section, const char *path)
{
	char parent[NEAR_PATH];
	const char *name = schema_last_key(path);
	return name > path && str_copy_n(parent, sizeof(parent), path, (size_t)(name - path) - 1) &&
	       str_eq(schema_last_key(parent), schema_last_key(section));
}

/* What the proposal costs: unlike letters, then how far away it stands. path gets it. */
static unsigned cost(const struct schema_row *row, const char *section, const char *key,
	char path[static NEAR_PATH], bool *out_sure)
{
	const char *name = schema_last_key(row->path);
	size_t own = strlen(section);
	unsigned d = unlike(key, name), steps = 0;
	if (d == NONE || row->old || name[0] == '*')
		return NONE;
	*out_sure = true;
	/* A neighbour of the same section, "slots.*.type" too. */
	if (str_format(path, NEAR_PATH, "%s%s%s", section, own > 0 ? "." : "", name) &&
		schema_matches(row->path, path))
		return d * 4;
	if (strchr(row->path, '*') != NULL || !str_copy(path, NEAR_PATH, row->path))
		return NONE;
	for (const char *p = row->path; *p != '\0'; p++)
		steps += *p == '.';
	bool inside = own > 0 && strncmp(row->path, section, own) == 0 && row->path[own] == '.';
	if (!inside && (d > 0 || is_common(key) || is_store(row->path) || is_store(section)))
		return NONE;
	/* One word may be anything that a user calls so. */
	*out_sure = d == 0 && (strchr(name, '_') != NULL || row->type == SCHEMA_SECTION);
	bool later = !str_starts(section, "bootstrap") && str_starts(row->path, "bootstrap.");
	return d * 4 + (inside || same_kind(section, path) ? 3 : 6) + steps + later;
}

bool near_find(const char *section, const char *key, char out[static NEAR_PATH], bool *out_sure)
{
	const char *known = other_name(section, key);
	unsigned best = NONE;
	*out_sure = known != NULL;
	for (unsigned i = 0; known == NULL && i < schema_row_count; i++) {
		bool sure = false;
		char path[NEAR_PATH];
		unsigned c = cost(&schema_rows[i], section, key, path, &sure);
		if (c >= best)
			continue;
		best = c;
		*out_sure = sure;
		memcpy(out, path, NEAR_PATH);
	}
	return known != NULL ? str_copy(out, NEAR_PATH, known) : best < NONE;
}
