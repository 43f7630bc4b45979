/* Builds the document of GET /cluster from a snapshot of the DCS. Part of pgregentctl. */
#pragma once
#include "ctl/ctl.h"

json_t *document_make(const struct cluster *c, const char *scope, const json_t *config);
bool document_paused(const json_t *config);
/* A setting or a tag as a boolean; "off" and the like are false. */
bool document_is_on(const json_t *map, const char *key);
