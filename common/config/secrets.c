/* See secrets.h. */
#include "common/config/secrets.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

#include "common/config/show.h"
#include "common/core/limits.h"
#include "common/core/str.h"
#include "common/ext/json.h"

#define SECRETS_MAX 32
/* A shorter password is also a part of ordinary words, and masking those would reveal it. */
#define SECRET_MIN_BYTES 6

struct known {
	const char *values[SECRETS_MAX];
	unsigned count;
};

/* A password that equals its user name is not masked, for the same reason. */
static void remember(struct known *known, const json_t *section, const char *value)
{
	if (value != NULL && strlen(value) >= SECRET_MIN_BYTES && known->count < SECRETS_MAX &&
		!str_eq(value, json_path_str(section, "username")))
		known->values[known->count++] = value;
}

/* Finds the secrets that occur in the text. That test is much cheaper than the one of the key. */
static void collect(const json_t *config, const char *text, struct known *known)
{
	struct {
		json_t *object;
		void *iter;
	} stack[LIMIT_JSON_DEPTH] = { { (json_t *)config, json_object_iter((json_t *)config) } };
	for (int depth = 0; depth >= 0;) {
		json_t *object = stack[depth].object;
		void *iter = stack[depth].iter;
		if (iter == NULL) {
			depth--;
			continue;
		}
		json_t *value = json_object_iter_value(iter);
		const char *key = json_object_iter_key(iter);
		stack[depth].iter = json_object_iter_next(object, iter);
		if (json_is_object(value) && depth + 1 < LIMIT_JSON_DEPTH) {
			stack[++depth].object = value;
			stack[depth].iter = json_object_iter(value);
		} else if (json_is_string(value) &&
			   strstr(text, json_string_value(value)) != NULL && show_is_secret(key) &&
			   !str_eq(key, "password_encryption")) {
			remember(known, object, json_string_value(value));
		}
	}
}

static size_t known_length(const struct known *known, const char *at)
{
	size_t longest = 0;
	for (unsigned i = 0; i < known->count; i++) {
		if (str_starts(at, known->values[i]) && strlen(known->values[i]) > longest)
			longest = strlen(known->values[i]);
	}
	return longest;
}

/* PGPASSWORD, --repo1-cipher-pass, AWS_SECRET_ACCESS_KEY, sig and the like. */
static bool name_is_secret(const char *text, const char *end)
{
	static const char *const endings[] = { "password", "passwd", "pass", "passphrase", "secret",
		"secrets", "accountkey", "token", "_key", "-key", "apikey", "sig", "signature",
		"credential", "credentials" };
	for (unsigned i = 0; i < ARRAY_LEN(endings); i++) {
		size_t len = strlen(endings[i]);
		if ((size_t)(end - text) >= len && strncasecmp(end - len, endings[i], len) == 0)
			return true;
	}
	return false;
}

static bool follows_option(const char *text, const char *blank)
{
	const char *word = blank;
	while (word > text && !isspace((unsigned char)word[-1]))
		word--;
	return str_starts(word, "--") && name_is_secret(word, blank) && blank[1] != '-';
}

static size_t value_length(const char *at)
{
	if (*at != '\'' && *at != '"')
		return strcspn(at, " \t\r\n&");
	size_t len = 1;
	while (at[len] != '\0' && at[len] != '\n' && at[len] != *at)
		len += at[len] == '\\' && at[len + 1] != '\0' ? 2 : 1;
	return len + (at[len] == *at);
}

/* The length of the password in "scheme://user:password@host", if it begins here. */
static size_t url_password_length(const char *text, const char *at)
{
	const char *user = at - 1;
	while (user > text && strchr("/:@ \n", user[-1]) == NULL)
		user--;
	if (user - text < 3 || strncmp(user - 3, "://", 3) != 0)
		return 0;
	const char *end = memrchr(at, '@', strcspn(at, "/ \t\r\n"));
	return end != NULL ? (size_t)(end - at) : 0;
}

static size_t secret_length(const struct known *known, const char *text, const char *at)
{
	size_t len = 0, literal = known_length(known, at);
	if (at > text && at[-1] == ':')
		len = url_password_length(text, at);
	else if (at > text && ((at[-1] == '=' && name_is_secret(text, at - 1)) ||
				      (at[-1] == ' ' && follows_option(text, at - 1))))
		len = value_length(at);
	return len > literal ? len : literal;
}

void secrets_mask(const json_t *config, const char *text, struct buf *out)
{
	struct known known = { .count = 0 };
	const char *copied = text, *at = text;
	collect(config, text, &known);
	while (*at != '\0') {
		size_t len = secret_length(&known, text, at);
		if (len == 0) {
			at++;
			continue;
		}
		buf_add(out, copied, (size_t)(at - copied));
		buf_adds(out, SECRET_MASK);
		copied = at += len;
	}
	buf_adds(out, copied);
}
