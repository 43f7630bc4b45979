/* Values in messages. See show.h. */
#include "common/config/show.h"

#include <ctype.h>
#include <stddef.h>
#include <string.h>
#include <strings.h>

#include "common/config/schema.h"
#include "common/core/limits.h"
#include "common/core/str.h"
#include "common/ext/json.h"

#define SHOWN_MAX 1000 /* bytes of one value: a message stays one line of the log */
#define HIDDEN	  "***"

/* Does a name such as "ldapbindpasswd" or "AWS_SECRET_ACCESS_KEY" stand for a secret? */
static bool names_secret(const char *name)
{
	static const char *const parts[] = { "password", "passwd", "passphrase", "secret",
		"accountkey" };
	size_t len = strlen(name);
	if (strcasecmp(name, "password_encryption") == 0)
		return false;
	for (unsigned i = 0; i < ARRAY_LEN(parts); i++) {
		if (strcasestr(name, parts[i]) != NULL)
			return true;
	}
	return (len >= 5 && strcasecmp(name + len - 5, "token") == 0) ||
	       (len >= 4 &&
		       (strcasecmp(name + len - 4, "_key") == 0 ||
			       strcasecmp(name + len - 4, "-key") == 0 ||
			       strcasecmp(name + len - 4, "pass") == 0) &&
		       strcasecmp(name, "pgpass") != 0);
}

bool show_is_secret(const char *key)
{
	static const char *const keys[] = { "auth", "auth_data", "set_acls", "authorization",
		NULL };
	return str_among_nocase(key, keys) || names_secret(key);
}

/* Is s preceded by "NAME=", "NAME:" or "--NAME ", with the name of a secret? */
static bool follows_secret_name(const char *text, const char *s)
{
	char name[64];
	if (s == text || strchr("=: ", s[-1]) == NULL)
		return false;
	const char *begin = s - 1;
	while (begin > text && s - begin < (ptrdiff_t)sizeof(name) &&
		(isalnum((unsigned char)begin[-1]) || begin[-1] == '_' || begin[-1] == '-'))
		begin--;
	return (s[-1] != ' ' || str_starts(begin, "--")) &&
	       str_copy_n(name, sizeof(name), begin, (size_t)(s - 1 - begin)) && names_secret(name);
}

/* The end of a password that stands inside of a text: "scheme://user:SECRET@host",
 * "password=SECRET host=...", "password:SECRET" without its blank. NULL: none begins at s. */
static const char *secret_end(const char *text, const char *s)
{
	if (follows_secret_name(text, s)) {
		char quote = *s == '\'' || *s == '"' ? *s : ' ';
		const char *word = s;
		while (word > text && strchr(" \"", word[-1]) == NULL)
			word--;
		/* In pg_hba the quotes may enclose the whole option. */
		if (quote == ' ' && word > text && word[-1] == '"')
			quote = '"';
		const char *end = strchr(s + (*s == quote && quote != ' '), quote);
		return end != NULL ? end : s + strlen(s);
	}
	if (s > text && s[-1] == ':') {
		const char *scheme = strstr(text, "://");
		size_t n = strcspn(s, "@/ ");
		if (scheme != NULL && scheme + 3 < s && s[n] == '@' &&
			memchr(scheme + 3, '/', (size_t)(s - scheme - 3)) == NULL)
			return s + n;
	}
	return NULL;
}

static json_t *hide_text(const char *text)
{
	AUTO(buf) out = BUF_INIT(LIMIT_CONFIG_FILE);
	for (const char *s = text; *s != '\0';) {
		const char *end = secret_end(text, s);
		if (end != NULL && end > s) {
			buf_adds(&out, HIDDEN);
			s = end;
		} else {
			buf_add(&out, s++, 1);
		}
	}
	return json_string(buf_str(&out));
}

/* A copy without secrets. Depth is that of the reader: LIMIT_JSON_DEPTH. */
static json_t *hide(const char *key, const json_t *v)
{
	const char *name;
	json_t *item;
	size_t i;
	bool login = json_is_string(v) && strcasecmp(key, "authentication") == 0;
	/* A URL in place of the section, or below a mistyped key, is as secret as secret_url. */
	bool receiver = strcasecmp(key, "notify") == 0 &&
			json_object_get(v, "secret_url") == NULL &&
			json_object_get(v, "command") == NULL;
	if ((show_is_secret(key) || login || receiver) && json_truthy(v))
		return json_string(HIDDEN);
	if (json_is_string(v))
		return hide_text(json_string_value(v));
	if (json_is_array(v)) {
		json_t *list = json_array();
		json_array_foreach((json_t *)v, i, item)
			json_array_append_new(list, hide("", item));
		return list;
	}
	if (!json_is_object(v))
		return json_deep_copy(v);
	json_t *map = json_object();
	json_object_foreach((json_t *)v, name, item)
		json_object_set_new(map, name, hide(name, item));
	return map;
}

json_t *show_without_secrets(const json_t *tree)
{
	return hide("", tree);
}

void show_value(const char *path, const json_t *value, struct buf *out)
{
	AUTO(buf) text = BUF_INIT(LIMIT_CONFIG_FILE);
	char cut[SHOWN_MAX + 1];
	json_auto_t *shown = hide(schema_last_key(path), value);
	json_repr(shown, &text);
	if (text.failed || !str_copy(cut, sizeof(cut), buf_str(&text))) {
		/* Not in the middle of a character. */
		size_t n = text.failed ? 0 : SHOWN_MAX - 3;
		while (n > 0 && ((unsigned char)text.data[n] & 0xc0) == 0x80)
			n--;
		if (n > 0)
			memcpy(cut, text.data, n);
		memcpy(cut + n, "...", 4);
	}
	buf_add_shown(out, cut);
}
