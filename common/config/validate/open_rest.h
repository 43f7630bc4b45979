/* The warning about a REST API that lets anybody on the network change the cluster. Pure. */
#pragma once
#include <jansson.h>
#include <stdbool.h>

#define OPEN_REST_WARNING                                                                          \
	"accepts changes from other hosts without authentication: anybody who reaches the port can run commands as the PostgreSQL user; set restapi.authentication, restapi.allowlist or restapi.verify_client"

bool rest_is_open(const json_t *tree);
