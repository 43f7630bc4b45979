/* What --validate-config says of PostgreSQL's own settings: the same that a start would. Run by a
 * process of its own: the server's program is asked, as by settings_check.h, and waited for. */
#pragma once
#include "common/config/validate/validate.h"

extern const struct validate_pg pg_validate;
/* Asks the server program that a member's configuration, tree, names. It adds the parameters that
 * it rejects to refused, as trial_read does. False: the program could not be asked. */
bool pg_validate_ask(const json_t *tree, const json_t *params, int32_t version, json_t *refused);
