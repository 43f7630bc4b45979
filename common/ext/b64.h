/* Base64 for the DCS and for HTTP basic authentication: standard alphabet, padded. Pure. */
#pragma once
#include <jansson.h>
#include <stddef.h>

char *b64_encode(const void *bytes, size_t len); /* freed by the caller */
/* Ends at the first character that is none of the alphabet; a zero follows the bytes. */
char *b64_decode(const char *text, size_t *out_len);
json_t *b64_json(const char *text);
