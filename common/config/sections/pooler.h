/* The section `pooler` of the local configuration. */
#pragma once
#include <stdbool.h>
#include <stdint.h>
#include <jansson.h>

#include "common/core/buf.h"
#include "common/core/err.h"
#include "common/core/limits.h"
#include "common/core/ipc/pooler_contract.h"

#define POOLER_DEFAULT_USER "pgregent_pooler"
/* Three nodes with one application stay below the default max_connections. */
#define POOLER_DEFAULT_POOL_SIZE 15

/* The texts are borrowed from `section`. */
struct pooler_settings {
	json_t *section; /* owned; NULL = there is none */
	struct {
		char hosts[LIMIT_URL];
		int port; /* 0 = this pool is not wanted */
	} listen[POOL_COUNT];
	const char *user, *password;
	const char *sslmode, *sslrootcert, *sslcert, *sslkey; /* NULL = not set */
	bool by_certificate; /* the password serves only for the agent's own sessions at PgBouncer
			      */
	bool allow_superusers, use_pg_hba, limit_connections, list_databases;
	int64_t drain_ms;
	int64_t read_max_lag; /* bytes; 0 = any */
};

/* Reads no file. On an error *out is empty, and err names the setting. */
MUST_USE enum err_code pooler_settings_read(
	const json_t *tree, struct pooler_settings *out, struct err *err);
void pooler_settings_done(struct pooler_settings *set);
MUST_USE enum err_code pooler_find_program(
	const json_t *tree, char out[static LIMIT_PATH], struct err *err);
void pooler_certificate_rule(const char *role, struct buf *out); /* a line of pg_hba */
/* For a pooler that logs in with a certificate, puts that rule first in each list of the section.
 */
void pooler_amend_pg_hba(const json_t *tree, json_t *postgresql);
/* A value of pooler.parameters as PgBouncer reads it. False: it is no scalar, or too long. */
MUST_USE bool pooler_parameter_text(const json_t *value, char out[static LIMIT_PATH]);
