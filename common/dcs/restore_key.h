/* The value of /restore, and the fields "restore" and "backup" of a member key. */
#pragma once
#include <jansson.h>

#include "common/model/cluster.h"

/* A value that is not understood leaves the phase RESTORE_NONE. The version is the caller's. */
void restore_decode(const json_t *value, struct restore *out);
json_t *restore_encode(const struct restore *r); /* a new reference; NULL without memory */
void restore_decode_member(const json_t *value, struct member *out);
json_t *restore_encode_part(int64_t id, enum restore_part part);
