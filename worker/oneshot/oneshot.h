/* The modes of the worker program that end at once: no loop, no supervisor. They may
 * block. */
#pragma once
#include <jansson.h>

#include "common/config/load/local.h"
#include "common/core/err.h"
#include "common/core/limits.h"
#include "worker/oneshot/options.h"

/* Root becomes the agent's user for good, because the checks run and open what the configuration
 * names. out_user: that user's name, or "" if the caller is not root. */
MUST_USE enum err_code oneshot_leave_root(const struct options *o, const json_t *tree,
	char out_user[static LIMIT_NAME], struct err *err);
int oneshot_launch(const char *path);
int oneshot_validate(const struct options *o);
int oneshot_explain(const struct options *o);  /* explain_config.c */
int oneshot_generate(const struct options *o); /* --generate-config and its sample */

/* generate_pg.c: what a running server says, into the tree. */
MUST_USE enum err_code generate_from_server(json_t *config, const char *dsn, struct err *err);
