/* Settings that need another setting, such as a user name and its password. Pure; the worker and
 * pgregentctl use it. */
#pragma once
#include "common/config/validate/validate.h"

/* Warns of each setting in a member's configuration whose counterpart is missing. */
void pairs_check(struct validate *v, const json_t *root);
