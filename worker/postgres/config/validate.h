/* What --validate-config says of PostgreSQL's own settings: the same that a start would. Run by a
 * process of its own: the server's program is asked, as by settings_check.h, and waited for. */
#pragma once
#include "common/config/validate.h"

extern const struct validate_pg pg_validate;
