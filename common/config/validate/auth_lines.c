/* The syntax of pg_hba.conf and pg_ident.conf. See auth_lines.h. */
#include "common/config/validate/auth_lines.h"

#include <arpa/inet.h>
#include <stdlib.h>
#include <string.h>

#include "common/config/validate/near.h"
#include "common/core/limits.h"
#include "common/core/str.h"

#define FINDINGS_MAX 20 /* of one list: a wrong template would otherwise fill the log */
#define BLANKS	     " \t\r"

static const char *const types[] = { "local", "host", "hostssl", "hostnossl", "hostgssenc",
	"hostnogssenc", NULL };
static const char *const methods[] = { "trust", "reject", "scram-sha-256", "md5", "password", "gss",
	"ident", "peer", "ldap", "radius", "cert", "pam", "oauth", NULL };
static const char *const includes[] = { "include", "include_if_exists", "include_dir", NULL };

/* ---- fields ---- */

/* Values with commas between them. */
struct field {
	char text[256];	  /* the first value without its quotes; a longer one is cut */
	unsigned count;	  /* 0: the line has ended */
	bool all_options; /* each value has the form name=value */
};

struct rule {
	const char *at;
	bool uses_file; /* "@file" stands for values that only PostgreSQL can read */
	struct buf *why;
};

/* Reads one value. True: a comma follows it, so the field goes on. */
static bool read_value(struct rule *r, struct field *f)
{
	bool quoted = false, option = false;
	size_t n = 0;
	r->at += strspn(r->at, BLANKS ",");
	if (*r->at == '\0' || *r->at == '#')
		return false;
	r->uses_file |= *r->at == '@';
	for (; *r->at != '\0' && (quoted || strchr(BLANKS ",#", *r->at) == NULL); r->at++) {
		option |= *r->at == '=';
		if (*r->at == '"')
			quoted = !quoted;
		else if (f->count == 0 && n + 1 < sizeof(f->text))
			f->text[n++] = *r->at;
	}
	f->count++;
	f->all_options &= option;
	return *r->at == ',';
}

static struct field read_field(struct rule *r)
{
	struct field f = { .all_options = true };
	while (read_value(r, &f))
		continue;
	return f;
}

static bool wrong(struct rule *r, const char *fmt, ...) PRINTF(2, 3);
static bool wrong(struct rule *r, const char *fmt, ...)
{
	va_list ap;
	va_start(ap, fmt);
	buf_addv(r->why, fmt, ap);
	va_end(ap);
	return false;
}

static bool check_word(
	struct rule *r, const struct field *f, const char *what, const char *const *words)
{
	if (f->count > 1)
		return wrong(r, "only one %s is allowed", what);
	if (str_among(f->text, words))
		return true;
	wrong(r, "invalid %s \"%.*s\"; ", what, (int)strcspn(f->text, "="), f->text);
	for (unsigned i = 0; words[i] != NULL; i++) {
		if (near_distance(f->text, words[i], 1) <= 1)
			return wrong(r, "did you mean %s?", words[i]);
	}
	for (unsigned i = 0; words[i] != NULL; i++)
		wrong(r, "%s%s", i == 0 ? "allowed: " : ", ", words[i]);
	return false;
}

/* ---- pg_hba ---- */

/* 32 or 128 for a numeric address; 0 for a host name or a keyword. */
static int address_bits(const char *text, size_t len)
{
	char host[sizeof(((struct field *)NULL)->text)];
	struct in_addr four;
	struct in6_addr six;
	if (!str_copy_n(host, sizeof(host), text, len))
		return 0;
	if (inet_aton(host, &four) != 0)
		return 32;
	host[strcspn(host, "%")] = '\0';
	return inet_pton(AF_INET6, host, &six) == 1 ? 128 : 0;
}

static bool check_address(struct rule *r)
{
	struct field f = read_field(r);
	if (f.count != 1)
		return wrong(r, f.count == 0
					? "the address and the authentication method are missing"
					: "only one address is allowed in a rule");
	size_t len = strcspn(f.text, "/");
	int bits = address_bits(f.text, len);
	if (f.text[len] == '/') {
		char *end;
		const char *mask = f.text + len + 1;
		long n = strtol(mask, &end, 10);
		if (bits == 0)
			return wrong(r, "\"%.*s\" is no IP address, so it cannot have a CIDR mask",
				(int)len, f.text);
		if (*mask == '\0' || *end != '\0' || n < 0 || n > bits)
			return wrong(
				r, "invalid CIDR mask in \"%s\"; allowed: 0 to %d", f.text, bits);
		return true;
	}
	if (bits == 0)
		return true;
	struct field mask = read_field(r);
	if (mask.count != 1 || address_bits(mask.text, strlen(mask.text)) != bits)
		return wrong(r, "the address %s needs a mask, such as %s/%d for this host alone",
			f.text, f.text, bits);
	return true;
}

static bool check_method(struct rule *r, const char *type)
{
	bool local = str_eq(type, "local");
	struct field f = read_field(r);
	if (f.count == 0)
		return wrong(r, "a field is missing; the form is %s DATABASE USER %sMETHOD", type,
			local ? "" : "ADDRESS ");
	if (local && (str_eq(f.text, "all") || address_bits(f.text, strcspn(f.text, "/")) != 0))
		return wrong(r, "a rule of the type local has no address");
	if (!check_word(r, &f, "authentication method", methods))
		return false;
	if (str_eq(f.text, "peer") && !local)
		return wrong(r, "the method peer needs the connection type local");
	if (str_eq(f.text, "gss") && local)
		return wrong(r, "the method gss does not work with the connection type local");
	if (str_eq(f.text, "cert") && !str_eq(type, "hostssl"))
		return wrong(r, "the method cert needs the connection type hostssl");
	while ((f = read_field(r)).count > 0) {
		if (!f.all_options)
			return wrong(r, "an option after the method must have the form name=value");
	}
	return true;
}

static bool check_hba(struct rule *r, const struct field *type)
{
	if (!check_word(r, type, "connection type", types))
		return false;
	if (read_field(r).count == 0)
		return wrong(r, "the database and the following fields are missing");
	if (read_field(r).count == 0)
		return wrong(r, "the user and the following fields are missing");
	return (str_eq(type->text, "local") || check_address(r)) && check_method(r, type->text);
}

/* ---- pg_ident ---- */

static bool check_ident(struct rule *r, const struct field *map)
{
	struct field system = read_field(r), role = read_field(r);
	if (role.count == 0)
		return wrong(r, "a field is missing; the form is MAP SYSTEM_USER DATABASE_USER");
	if (map->count > 1 || system.count > 1 || role.count > 1)
		return wrong(r, "a field has several values; write a line for each");
	return true;
}

bool auth_line_ok(enum schema_pg what, const char *line, struct buf *why)
{
	struct rule r = { .at = line, .why = why };
	struct field first = read_field(&r);
	if (first.count == 0)
		return true;
	if (str_among(first.text, includes)) {
		struct rule rest = r;
		if (read_field(&rest).count > 0 && read_field(&rest).count == 0)
			return true;
	}
	bool ok = what == SCHEMA_PG_HBA ? check_hba(&r, &first) : check_ident(&r, &first);
	/* The names of databases and users are the usual content of such a file. */
	bool unknown = r.uses_file && (what != SCHEMA_PG_HBA || strchr(buf_str(why), '@') != NULL);
	return ok || unknown;
}

/* ---- lists ---- */

struct walk {
	struct validate *v;
	enum schema_pg what;
	struct buf line; /* with the lines before it that ended in a backslash */
	unsigned findings;
};

static void check_line(struct walk *w, const char *path)
{
	AUTO(buf) why = BUF_INIT(1024);
	const char *line = buf_str(&w->line);
	if (w->line.failed || auth_line_ok(w->what, line, &why))
		return;
	w->findings++;
	/* The rule is shown without its options. */
	line += strspn(line, BLANKS);
	json_auto_t *shown = json_stringn(line, strcspn(line, "=#"));
	const char *text = shown != NULL ? json_string_value(shown) : "";
	if (w->what == SCHEMA_PG_IDENT)
		validate_warn(w->v, path, "\"%.200s\" makes PostgreSQL ignore pg_ident.conf: %s",
			text, buf_str(&why));
	else if (w->v->whole)
		validate_fail(w->v, path, shown, "%s", buf_str(&why));
	else
		validate_warn(w->v, path,
			"\"%.200s\" makes PostgreSQL refuse pg_hba.conf, and fail at its next start: %s",
			text, buf_str(&why));
}

static void check_text(struct walk *w, const char *path, const char *text)
{
	do {
		size_t n = strcspn(text, "\n"), len = n;
		while (len > 0 && text[len - 1] == '\r')
			len--;
		bool continued = len > 0 && text[len - 1] == '\\';
		buf_add(&w->line, text, len - continued);
		if (!continued) {
			check_line(w, path);
			buf_reset(&w->line);
		}
		text += n + (text[n] == '\n');
	} while (*text != '\0' && w->findings < FINDINGS_MAX);
}

void auth_lines_check(
	struct validate *v, enum schema_pg what, const char *path, const json_t *value)
{
	struct walk w = { .v = v, .what = what, .line = BUF_INIT(LIMIT_CONFIG_FILE) };
	if (json_is_string(value))
		check_text(&w, path, json_string_value(value));
	for (size_t i = 0; i < json_array_size(value) && w.findings < FINDINGS_MAX; i++) {
		const char *text = json_string_value(json_array_get(value, i));
		char at[300];
		if (text != NULL && str_format(at, sizeof(at), "%s.%zu", path, i))
			check_text(&w, at, text);
	}
	if (w.findings >= FINDINGS_MAX)
		validate_warn(v, path, "is not checked further after %d wrong rules", FINDINGS_MAX);
	else
		check_line(&w, path); /* the last line may end in a backslash */
	buf_done(&w.line);
}
