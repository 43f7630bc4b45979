/* Versions of PostgreSQL 10 and later, between text and the number of server_version_num. No I/O.
 */
#pragma once
#include <stdint.h>

#define SERVER_VERSION_BYTES 24

/* "15.8" is 150008, and "19beta1" 190000. Other text may follow. 0: there is no such version. */
int32_t server_version_of_text(const char *text);
/* The same from the output of postgres --version. */
int32_t server_version_of_output(const char *output);
/* Returns out, which is "" for 0. */
const char *server_version_text(int64_t version, char out[static SERVER_VERSION_BYTES]);
