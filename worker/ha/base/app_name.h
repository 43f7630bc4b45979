/* Converts a member name to the application_name that PostgreSQL will show for it. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#define APP_NAME_MAX	   128
#define APP_NAME_SHOWN_MAX 63 /* pg_stat_activity truncates the escaped name again. */

/* Takes the first 63 bytes, and replaces each that is not printable ASCII: by \xNN since PostgreSQL
 * 16 (server_version 160000), by '?' before. Returns false if the result does not fit. */
bool app_name(const char *member, int32_t server_version, char out[static APP_NAME_MAX]);
