/* The value of /pg_upgrade, and the field "pg_upgrade" of a member key. */
#pragma once
#include <jansson.h>

#include "common/model/cluster.h"

/* A value that is not understood leaves the phase PGU_NONE. The version is the caller's. */
void pgu_decode(const json_t *value, struct pg_upgrade *out);
json_t *pgu_encode(const struct pg_upgrade *u); /* a new reference; NULL without memory */
void pgu_decode_part(const json_t *field, struct member *out);
json_t *pgu_encode_part(int64_t id, enum pgu_part part);

/* Fields of a stored value. A missing text is empty; a number outside of 1 to max is 0. */
bool key_text(const json_t *value, const char *key, char *out, size_t len);
int64_t key_number(const json_t *value, const char *key, int64_t max);
