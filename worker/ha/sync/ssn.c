/* Parses synchronous_standby_names as PostgreSQL does. */
#include "worker/ha/sync/ssn.h"

#include <string.h>

#include "common/core/invariant.h"
#include "common/core/str.h"

enum token_kind {
	TOKEN_END = 0,
	TOKEN_NAME,
	TOKEN_NUMBER,
	TOKEN_STAR,
	TOKEN_COMMA,
	TOKEN_OPEN,
	TOKEN_CLOSE,
	TOKEN_BAD
};

struct token {
	enum token_kind kind;
	bool quoted, too_long;
	char text[LIMIT_NAME];
	int number;
};

static bool is_name_char(char c, bool first)
{
	unsigned char u = (unsigned char)c;
	if ((u | 32) >= 'a' && (u | 32) <= 'z')
		return true;
	return c == '_' || u >= 0x80 || (!first && ((c >= '0' && c <= '9') || c == '$'));
}

static const char *token_quoted(const char *p, struct token *t)
{
	size_t used = 0;
	t->quoted = true;
	t->kind = TOKEN_NAME;
	while (*p != '\0') {
		if (*p == '"' && p[1] != '"') {
			/* PostgreSQL takes the star as a wildcard even in quotes. */
			if (str_eq(t->text, "*"))
				t->kind = TOKEN_STAR;
			return p + 1;
		}
		if (*p == '"')
			p++;
		t->too_long |= used + 1 >= sizeof(t->text);
		if (!t->too_long)
			t->text[used++] = *p;
		p++;
	}
	t->kind = TOKEN_BAD;
	return p;
}

static const char *token_next(const char *p, struct token *t)
{
	memset(t, 0, sizeof(*t));
	while (*p == ' ' || *p == '\t' || *p == '\n' || *p == '\r' || *p == '\f' || *p == '\v')
		p++;
	size_t used = 0;
	switch (*p) {
	case '\0': return p;
	case ',': t->kind = TOKEN_COMMA; return p + 1;
	case '(': t->kind = TOKEN_OPEN; return p + 1;
	case ')': t->kind = TOKEN_CLOSE; return p + 1;
	case '*': t->kind = TOKEN_STAR; return p + 1;
	case '"': return token_quoted(p + 1, t);
	default: break;
	}
	bool number = *p >= '0' && *p <= '9';
	t->kind = number ? TOKEN_NUMBER : is_name_char(*p, true) ? TOKEN_NAME : TOKEN_BAD;
	if (t->kind == TOKEN_BAD)
		return p + 1;
	while (number ? *p >= '0' && *p <= '9' : is_name_char(*p, false)) {
		t->too_long |= used + 1 >= sizeof(t->text);
		if (!t->too_long)
			t->text[used++] = *p;
		p++;
	}
	int64_t value;
	/* Do not reject a huge number, because the digits may be a standby's name. */
	if (number)
		t->number = str_to_i64(t->text, &value) && value < SSN_COUNT_MAX ? (int)value
										 : SSN_COUNT_MAX;
	return p;
}

static bool ssn_add(struct ssn *out, const struct token *t, bool *star)
{
	const char *name = t->kind == TOKEN_STAR ? SSN_PLACEHOLDER : t->text;
	if (t->kind != TOKEN_NAME && t->kind != TOKEN_STAR && t->kind != TOKEN_NUMBER)
		return false;
	*star |= t->kind == TOKEN_STAR || t->too_long;
	for (unsigned i = 0; !*star && i < out->count; i++) {
		if (str_eq_nocase(out->names[i], name))
			return true;
	}
	*star |= out->count == LIMIT_SYNC_NAMES;
	return *star || str_copy(out->names[out->count++], LIMIT_NAME, name);
}

static bool ssn_list(const char *p, bool in_list, struct ssn *out, bool *star)
{
	struct token t;
	for (unsigned i = 0; i < LIMIT_SYNC_TEXT; i++) {
		p = token_next(p, &t);
		if (!ssn_add(out, &t, star))
			return false;
		p = token_next(p, &t);
		if (t.kind == TOKEN_COMMA)
			continue;
		if (!in_list)
			return t.kind == TOKEN_END;
		if (t.kind != TOKEN_CLOSE)
			return false;
		token_next(p, &t);
		return t.kind == TOKEN_END;
	}
	return false;
}

/* Parses the optional prefix "ANY n (", "FIRST n (" or "n (". Returns where the names begin. */
static const char *ssn_head(const char *text, struct ssn *out, bool *in_list)
{
	struct token a, b, c;
	const char *p = token_next(text, &a), *q = token_next(p, &b), *r = token_next(q, &c);
	bool word = a.kind == TOKEN_NAME && !a.quoted;
	bool any = word && str_eq_nocase(a.text, "any"),
	     first = word && str_eq_nocase(a.text, "first");
	out->n = 1;
	*in_list = true;
	if ((any || first) && b.kind == TOKEN_NUMBER && c.kind == TOKEN_OPEN) {
		out->quorum = any;
		out->n = b.number;
		return r;
	}
	if (a.kind == TOKEN_NUMBER && b.kind == TOKEN_OPEN) {
		out->n = a.number;
		return q;
	}
	*in_list = false;
	return text;
}

void ssn_to_wildcard(struct ssn *ssn)
{
	bool fits = str_copy(ssn->names[0], LIMIT_NAME, SSN_PLACEHOLDER);
	INVARIANT(fits);
	ssn->count = 1;
}

bool ssn_parse(const char *text, struct ssn *out)
{
	memset(out, 0, sizeof(*out));
	struct token t;
	token_next(text, &t);
	if (t.kind == TOKEN_END)
		return true;
	bool in_list, star = false;
	const char *p = ssn_head(text, out, &in_list);
	if (!ssn_list(p, in_list, out, &star)) {
		memset(out, 0, sizeof(*out));
		return false;
	}
	if (star)
		ssn_to_wildcard(out);
	else if (out->count == 1 && str_eq(out->names[0], SSN_PLACEHOLDER))
		out->count = 0;
	return true;
}
