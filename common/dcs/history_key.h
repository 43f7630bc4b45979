/* The key /history as rows of struct cluster. Worker and pgregentctl. */
#pragma once
#include "common/dcs/decode.h"

/* The cache may be NULL. */
void decode_history(struct cluster *c, const struct dcs_kv *kv, struct history_cache *cache);
void history_cache_done(struct history_cache *cache);
