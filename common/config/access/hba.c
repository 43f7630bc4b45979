/* See hba.h. */
#include "common/config/access/hba.h"

#include <arpa/inet.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/buf.h"
#include "common/core/limits.h"
#include "common/core/str.h"

#define WORD_BYTES 512 /* Only a pattern or a path can be longer. */

const char *const hba_lists[HBA_LISTS] = { "pg_hba", "pg_hba_primary", "pg_hba_replica",
	"pg_hba_standby_leader" };
const char *const hba_ident_lists[HBA_LISTS] = { "pg_ident", "pg_ident_primary", "pg_ident_replica",
	"pg_ident_standby_leader" };

/* ---- lines and fields ---- */

/* One field: words with commas between them, blanks after a comma included. `text` has room for
 * the rest of the line. */
static const char *next_field(const char *p, struct hba_field *f, char *text)
{
	size_t n = 0;
	bool in_quotes = false;
	p += strspn(p, " \t");
	*f = (struct hba_field){ .text = text, .quoted = *p == '"', .written = p };
	for (; *p != '\0' && *p != '\n' && (in_quotes || *p != '#'); p++) {
		if (p[0] == '\\' && p[1] == '\n') {
			p++;
			continue;
		}
		if (*p == '"') {
			in_quotes = !in_quotes;
			f->has_quotes = true;
			continue;
		}
		if (!in_quotes && (*p == ' ' || *p == '\t' || *p == '\r')) {
			if (n == 0 ? !f->has_quotes : f->text[n - 1] == ',')
				continue;
			break;
		}
		text[n++] = *p;
	}
	text[n] = '\0';
	f->written_len = (int)(p - f->written);
	return p;
}

unsigned hba_split(const char *line, struct hba_field out[static HBA_FIELDS_MAX], char **out_texts)
{
	unsigned count = 0;
	char *text = *out_texts = malloc(strlen(line) + HBA_FIELDS_MAX);
	for (const char *p = line; text != NULL && count < HBA_FIELDS_MAX; count++) {
		p = next_field(p, &out[count], text);
		if (text[0] == '\0')
			break;
		text += strlen(text) + 1;
	}
	return count;
}

static bool add_text(const json_t *item, struct buf *text)
{
	const char *lines = json_string_value(item);
	if (lines != NULL)
		buf_addf(text, "%s%s", lines, str_ends(lines, "\n") ? "" : "\n");
	return json_is_string(item) || json_is_null(item);
}

json_t *hba_lines(const json_t *setting)
{
	AUTO(buf) text = BUF_INIT(LIMIT_CONFIG_FILE);
	bool usable = json_is_array(setting) || add_text(setting, &text);
	for (size_t i = 0; i < json_array_size(setting); i++)
		usable &= add_text(json_array_get(setting, i), &text);
	const char *p = buf_str(&text);
	if (!usable || text.failed || (json_is_string(setting) ? p[strspn(p, " \t\r\n")] : *p) == 0)
		return NULL;
	json_t *lines = json_array();
	while (*p != '\0') {
		size_t n = strcspn(p, "\n");
		while (n > 0 && p[n - 1] == '\\' && p[n + 1] != '\0')
			n += 1 + strcspn(p + n + 1, "\n");
		/* A backslash at the very end would join a line that is added later. */
		json_array_append_new(
			lines, json_stringn_nocheck(p, n - (n > 0 && p[n - 1] == '\\')));
		p += n + 1;
	}
	return lines;
}

bool hba_same_rule(const char *a, const char *b)
{
	AUTO_FREE char *text_a = malloc(strlen(a) + 1);
	AUTO_FREE char *text_b = malloc(strlen(b) + 1);
	if (text_a == NULL || text_b == NULL)
		return str_eq(a, b);
	for (bool first = true;; first = false) {
		struct hba_field x, y;
		a = next_field(a, &x, text_a);
		b = next_field(b, &y, text_b);
		if (!str_eq(x.text, y.text) || x.has_quotes != y.has_quotes)
			return false;
		if (x.text[0] == '\0')
			return !first;
	}
}

/* ---- whom a rule matches ---- */

struct rule {
	struct hba_field f[HBA_FIELDS_MAX];
	const char *address, *mask, *method, *option; /* NULL = none */
	char *texts;
};

static void rule_done(struct rule *r)
{
	free(r->texts);
}

static unsigned ip_bytes(const char *text, size_t len, unsigned char out[static 16])
{
	char host[INET6_ADDRSTRLEN];
	if (!str_copy_n(host, sizeof(host), text, len))
		return 0;
	return inet_pton(AF_INET, host, out) == 1    ? 4
	       : inet_pton(AF_INET6, host, out) == 1 ? 16
						     : 0;
}

/* False: the line has too few fields for a rule. */
static bool read_rule(const char *line, struct rule *r)
{
	unsigned char unused[16];
	unsigned count = hba_split(line, r->f, &r->texts), at = 3;
	r->address = r->mask = NULL;
	if (count > at && !str_eq(r->f[0].text, "local")) {
		r->address = r->f[at++].text;
		if (count > at && ip_bytes(r->address, strlen(r->address), unused) != 0)
			r->mask = r->f[at++].text;
	}
	r->method = count > at ? r->f[at].text : NULL;
	r->option = count > at + 1 ? r->f[at + 1].text : NULL;
	return r->method != NULL;
}

static enum hba_answer least(enum hba_answer a, enum hba_answer b)
{
	return a < b ? a : b;
}

static enum hba_answer match_way(const char *type, enum hba_way way)
{
	if (way == HBA_ANY_WAY)
		return HBA_MAYBE;
	if (way == HBA_SOCKET || str_eq(type, "local"))
		return way == HBA_SOCKET && str_eq(type, "local") ? HBA_YES : HBA_NO;
	if (str_eq(type, "host"))
		return HBA_YES;
	if (way == HBA_TCP)
		return HBA_MAYBE;
	return str_eq(type, "hostssl") || str_eq(type, "hostnogssenc") ? HBA_YES : HBA_NO;
}

/* wildcard: the keyword that matches this name. */
static enum hba_answer match_name(const struct hba_field *f, const char *name, const char *wildcard)
{
	static const char *const relative[] = { "sameuser", "samerole", "samegroup", NULL };
	enum hba_answer best = HBA_NO;
	for (const char *p = f->text; *p != '\0';) {
		size_t n = strcspn(p, ",");
		char word[WORD_BYTES];
		bool is_keyword = !(f->quoted && p == f->text);
		if (!str_copy_n(word, sizeof(word), p, n))
			return HBA_MAYBE;
		if (str_eq(word, name) || (is_keyword && str_eq(word, wildcard)))
			return HBA_YES;
		if (name == NULL || strchr("+@/", word[0]) != NULL ||
			(is_keyword && str_eq(wildcard, "all") && str_among(word, relative)))
			best = HBA_MAYBE;
		p += n + (p[n] == ',');
	}
	return best;
}

static enum hba_answer match_address(const struct rule *r, const char *client)
{
	unsigned char own[16], network[16], mask[16] = { 0 };
	int64_t length = 0;
	if (r->address == NULL || str_eq(r->address, "all"))
		return HBA_YES;
	size_t len = strcspn(r->address, "/");
	unsigned bytes = ip_bytes(r->address, len, network);
	unsigned own_bytes = client != NULL ? ip_bytes(client, strlen(client), own) : 0;
	if (bytes == 0 || own_bytes == 0 ||
		(r->mask != NULL ? ip_bytes(r->mask, strlen(r->mask), mask) != bytes
				 : r->address[len] != '/' ||
					   !str_to_i64(r->address + len + 1, &length)))
		return HBA_MAYBE;
	if (bytes != own_bytes)
		return HBA_NO;
	for (int64_t bit = 0; bit < length && bit < 8 * bytes; bit++)
		mask[bit / 8] |= (unsigned char)(0x80 >> bit % 8);
	for (unsigned i = 0; i < bytes; i++) {
		if (((own[i] ^ network[i]) & mask[i]) != 0)
			return HBA_NO;
	}
	return HBA_YES;
}

static enum hba_answer match(const struct rule *r, const struct hba_login *l)
{
	const char *any_database = str_eq(l->database, "replication") ? "replication" : "all";
	return least(least(match_way(r->f[0].text, l->way), match_address(r, l->address)),
		least(match_name(&r->f[1], l->database, any_database),
			match_name(&r->f[2], l->user, "all")));
}

static bool can_pass(const struct rule *r, const struct hba_login *l)
{
	static const char *const by_password[] = { "scram-sha-256", "md5", "password", "ldap",
		"radius", "pam", NULL };
	if (l->by_node_certificate)
		return str_eq(r->method, "trust") ||
		       (str_eq(r->method, "cert") && str_eq(r->option, "map=" CLIENT_MAP));
	return !str_eq(r->method, "reject") &&
	       !(l->lacks_password && str_among(r->method, by_password));
}

/* The first rule that matches decides, and the end of the file rejects. */
enum hba_answer hba_admits(const json_t *lines, const struct hba_login *login)
{
	bool may_pass = false, may_fail = false, decided = false;
	for (size_t i = 0; i < json_array_size(lines) && !decided; i++) {
		AUTO(rule) r = { 0 };
		bool is_rule = read_rule(json_string_value(json_array_get(lines, i)), &r);
		if (r.texts == NULL || str_starts(r.f[0].text, "include"))
			return HBA_MAYBE;
		enum hba_answer matches = is_rule ? match(&r, login) : HBA_NO;
		if (matches == HBA_NO)
			continue;
		*(can_pass(&r, login) ? &may_pass : &may_fail) = true;
		decided = matches == HBA_YES;
	}
	return !may_pass ? HBA_NO : may_fail || !decided ? HBA_MAYBE : HBA_YES;
}

bool hba_rejects_address(const char *line, const char *address)
{
	AUTO(rule) r = { 0 };
	return read_rule(line, &r) && str_eq(r.method, "reject") &&
	       least(match_way(r.f[0].text, HBA_TLS), match_address(&r, address)) == HBA_YES;
}

bool hba_admits_elsewhere(const char *line, const char *address)
{
	AUTO(rule) r = { 0 };
	return read_rule(line, &r) && !str_eq(r.method, "reject") &&
	       match_address(&r, address) == HBA_NO;
}

bool hba_lets_in(const char *text, const char *user, const char *database)
{
	json_auto_t *setting = json_string_nocheck(text), *lines = hba_lines(setting);
	return hba_admits(lines, &(struct hba_login){ .user = user, .database = database }) !=
	       HBA_NO;
}
