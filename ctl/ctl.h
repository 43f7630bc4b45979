/* The state of one run of pgregentctl, which every layer may read. It declares no function, so that
 * the includes of a file show which layers it calls. */
#pragma once
#include <stdbool.h>
#include <stdio.h>
#include <jansson.h>

#include "common/config/load/local.h"
#include "common/core/err.h"
#include "common/core/limits.h"
#include "common/core/loop.h"
#include "common/dcs/dcs.h"
#include "common/ext/http.h"
#include "common/model/operations.h"

struct ctl {
	const char *prog;
	const char *config_path, *dcs_url; /* as they were given; NULL = not */
	bool insecure;
	bool as_patronictl; /* called by that name: Patroni's exit statuses and arguments apply */
	struct local_config local;
	json_t *tree;	  /* of local, with --dcs-url over it */
	bool store;	  /* straight from the store; else over the local socket */
	bool store_named; /* the configuration has a section for one, whatever it says */
	char backend[16];
	char told[16]; /* the store's name in messages: as the configuration has it */
	char socket[LIMIT_PATH], socket_member[LIMIT_NAME];
	bool access_taken; /* from the agent of that socket: access/rest.c */
	struct loop loop;
	struct http *http;
	struct dcs *dcs;
	char dcs_scope[LIMIT_NAME];
	int dcs_group;
	enum cluster_command command; /* its row in the table of operations */
	int group;		      /* --group, -1 = none */
	int status;		      /* exit code of a run that went to its end */
};
