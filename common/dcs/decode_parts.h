/* What decode.c and decode_member.c share. */
#pragma once
#include "common/dcs/decode.h"

/* A number, also one written as a string or with a fraction. Anything else is 0. */
int64_t decode_int(const json_t *v);
uint64_t decode_lsn(const json_t *v); /* a negative one is 0 too */
bool decode_bool(const json_t *v);
/* Returns false if the value, or an address in it, cannot be used. */
bool decode_member(struct member *m, const char *name, const struct dcs_kv *kv);
