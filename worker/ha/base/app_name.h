/* Converts a member name to the application_name that PostgreSQL will show for it. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#define APP_NAME_MAX	   128
#define APP_NAME_SHOWN_MAX 63 /* pg_stat_activity truncates the escaped name to this length. */

/* Copies the first 63 bytes of `member`. A byte that is not printable ASCII becomes \xNN, or '?'
 * before PostgreSQL 16. Returns false if the result does not fit. */
bool app_name(const char *member, int32_t server_version, char out[static APP_NAME_MAX]);
