/* The parts of create-app. Part of pgregentctl. */
#pragma once
#include "ctl/sql/login.h"

struct app {
	const char *role, *database;
	const char *password; /* NULL = it is not known, because an earlier run has set it */
};

/* app_probe.c. Waits until the replicas and the poolers know the application, or warns. */
void app_probe_await(const struct view *v, const struct login *l, const struct app *app);
