/* The section `notify` of the local configuration. The key of the URL has "secret" in its name, so
 * that every release masks it, also those that do not know the section. */
#pragma once
#include <jansson.h>

#include "common/core/err.h"

#define NOTIFY_URL_BYTES 2048

/* At most one is set. The strings are borrowed from the configuration. */
struct notify_settings {
	const char *url, *command;
};

/* On an error *out is empty, and err names the setting. It never has the URL. */
MUST_USE enum err_code notify_settings_read(
	const json_t *tree, struct notify_settings *out, struct err *err);
