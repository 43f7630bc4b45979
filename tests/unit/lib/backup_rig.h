/* Stands in for the main.c of pgregent-backup. Why a step has expired nothing goes to `said`. */
#pragma once
#include "tests/unit/lib/step_rig.h"
#include "worker/programs/backup/backup.h"

void respond_with(struct job *j, const char *key, json_t *value)
{
	(void)j;
	if (str_eq(key, "not_expired"))
		SAY("%s", json_string_value(value));
	json_decref(value);
}

int step_lock(const struct job *j, const char *name)
{
	(void)j, (void)name;
	return -1;
}

void time_limit(int64_t seconds, const char *what)
{
	(void)seconds, (void)what;
}
