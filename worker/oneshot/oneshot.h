/* The modes of the worker program that end at once: no loop, no supervisor. They may
 * block. */
#pragma once
#include <jansson.h>

#include "common/config/load/local.h"
#include "common/core/err.h"
#include "common/core/limits.h"
#include "worker/oneshot/options.h"

/* Reads the configuration. Root then becomes the agent's user for good, because the checks run and
 * open what it names. out_files: NULL, or the result of local_files. */
struct local_config;
MUST_USE enum err_code oneshot_load(
	const struct options *o, struct local_config *c, json_t **out_files, struct err *err);
int oneshot_launch(const char *path);
int oneshot_validate(const struct options *o);
int oneshot_explain(const struct options *o);  /* explain_config.c */
int oneshot_generate(const struct options *o); /* --generate-config and its sample */

/* generate_pg.c: what a running server says, into the tree. */
MUST_USE enum err_code generate_from_server(json_t *config, const char *dsn, struct err *err);
