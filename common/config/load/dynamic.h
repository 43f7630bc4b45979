/* The dynamic document over the defaults, the local tree over both. Worker, api and pgregentctl use
 * it. */
#pragma once
#include <jansson.h>

#include "common/core/err.h"
#include "common/model/settings.h"

/* Settings from the raw dynamic document and the local tree. low_limits: all members are pgregent,
 * so that ttl may go down to 3 s. ttl, loop_wait, retry_timeout that cannot be converted:
 * ERR_INVAL, *out keeps its timings. Warnings are logged once per call when `loud`. Arrays of *out
 * are replaced. */
MUST_USE enum err_code dynamic_settings(const json_t *doc, const json_t *local, bool low_limits,
	bool loud, struct settings *out, struct err *err);
/* Effective postgresql section: dynamic one, the local one over it key by key; parameters merged,
 * the settings that all members share from the dynamic document only. New reference; NULL without
 * memory. */
json_t *dynamic_postgresql(const json_t *doc, const json_t *local);
/* A setting of PostgreSQL that all members share: the dynamic configuration alone has it. */
bool dynamic_is_shared(const char *name);
/* A key below postgresql that only a member's own configuration can set. */
bool dynamic_is_local_only(const char *key);
bool dynamic_is_standby_cluster(const json_t *doc);
int64_t dynamic_site_promotion(const json_t *doc); /* 0 if it is absent or invalid */
/* Warnings about contradicting tags with Patroni's words. */
void dynamic_warn_tags(const json_t *tags);
/* Effective tags as they are published: false built-ins left out. New reference. */
json_t *dynamic_tags(const json_t *tags);
/* Boolean setting: bool(p), then truthiness; def when absent. */
bool dynamic_bool(const json_t *map, const char *key, bool def);
/* True for a Boolean value and for "quorum". */
bool dynamic_sync_mode_valid(const json_t *value);
/* Whether PostgreSQL could have the names in this entry of slots or ignore_slots. */
bool dynamic_slot_names_fit(const json_t *entry);
