/* Does a pg_hba file let somebody in at all? Pure; run by the worker. */
#pragma once
#include <stdbool.h>

/* Is there a rule for this user and database ("replication": physical replication) that does not
 * reject? Addresses are not looked at. Whatever only PostgreSQL can tell (groups, patterns,
 * included files) counts as one: a warning must be right. */
bool hba_lets_in(const char *text, const char *user, const char *database);
