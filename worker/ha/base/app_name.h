/* What PostgreSQL makes of a member name that it gets as application_name. Pure. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#define APP_NAME_MAX	   128
#define APP_NAME_SHOWN_MAX 63 /* pg_stat_activity cuts it once more */

/* 63 bytes at most, and what is not printable ASCII replaced, by version (150020). False: the
 * result does not fit. */
bool app_name(const char *member, int32_t server_version, char out[static APP_NAME_MAX]);
