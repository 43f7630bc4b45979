/* See notify.h. */
#include "common/config/sections/notify.h"

#include <string.h>

#include "common/core/limits.h"
#include "common/core/str.h"
#include "common/ext/json.h"

static bool is_url(const char *text)
{
	if (text == NULL || !(str_starts(text, "https://") || str_starts(text, "http://")) ||
		strlen(text) >= NOTIFY_URL_BYTES)
		return false;
	for (const char *p = text; *p != '\0'; p++) {
		if (*p <= ' ' || *p > '~')
			return false;
	}
	return strchr("/?#:", strstr(text, "://")[3]) == NULL;
}

static bool is_program(const char *text)
{
	return text != NULL && text[0] == '/' && strlen(text) < LIMIT_PATH && str_is_one_line(text);
}

enum err_code notify_settings_read(const json_t *tree, struct notify_settings *out, struct err *err)
{
	const json_t *section = json_object_get(tree, "notify");
	const json_t *url = json_object_get(section, "secret_url");
	const json_t *command = json_object_get(section, "command");
	*out = (struct notify_settings){ .url = NULL };
	if (!json_truthy(section))
		return ERR_OK;
	if ((url == NULL) == (command == NULL))
		return err_set(
			err, ERR_INVAL, 0, "notify needs exactly one of secret_url and command");
	if (url != NULL && !is_url(json_string_value(url)))
		return err_set(err, ERR_INVAL, 0,
			"notify.secret_url: an http:// or https:// URL is allowed, in ASCII, without blanks, and of less than %d bytes",
			NOTIFY_URL_BYTES);
	if (command != NULL && !is_program(json_string_value(command)))
		return err_set(err, ERR_INVAL, 0,
			"notify.command: the absolute path of a program is allowed, without arguments");
	*out = (struct notify_settings){ json_string_value(url), json_string_value(command) };
	return ERR_OK;
}
