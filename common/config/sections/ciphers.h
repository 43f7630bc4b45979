/* restapi.ciphers: OpenSSL's cipher words as GnuTLS priorities. */
#pragma once
#include "common/core/buf.h"
#include "common/core/err.h"

#define TLS_PRIORITIES_MAX 1024

/* The list governs TLS 1.2; 1.3 is always offered. NULL or "" = the library's choice. GnuTLS
 * chooses key exchange, cipher and MAC on their own, so a list of single suites may allow their
 * other combinations. Words that are not known are passed over and named in *unknown. ERR_INVAL: no
 * cipher is left. */
MUST_USE enum err_code tls_priorities(const char *ciphers, char out[static TLS_PRIORITIES_MAX],
	struct buf *unknown, struct err *err);
