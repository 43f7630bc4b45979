/* What the agent knows of the server module in worker/programs/module. */
#pragma once

#define COMMIT_MODULE		"pgregent_commits"
#define COMMIT_MODULE_MAJOR_MIN 14
#define COMMIT_MODULE_SETTING	"protect_commits" /* in the dynamic configuration */
/* True also on a server without the module. */
#define ADMITS_CLIENTS_SQL                                                                         \
	"pg_catalog.current_setting('" COMMIT_MODULE ".admits_clients', true)"                     \
	" IS DISTINCT FROM 'off'"
