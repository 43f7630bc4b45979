/* What a TLS listener needs: files read and proven usable. Api process. */
#pragma once
#include <stdbool.h>
#include <stdint.h>
#include <gnutls/gnutls.h>

#include "api/settings_rest.h"
#include "common/config/sections/ciphers.h"
#include "common/core/buf.h"

#define TLS_FINGERPRINT_TEXT 65

struct tls_files {
	struct buf cert, key, trust;		    /* PEM; trust empty = none */
	struct buf monitoring_cert, monitoring_key; /* see MONITORING_NAME; empty = none */
	uint64_t hash; /* of all of them: tells a changed certificate */
};

#define TLS_FILES_INIT                                                                             \
	{                                                                                          \
		.cert = BUF_INIT(1024 * 1024), .key = BUF_INIT(1024 * 1024),                       \
		.monitoring_cert = BUF_INIT(1024 * 1024), .monitoring_key = BUF_INIT(1024 * 1024), \
		.trust = BUF_INIT(4 * 1024 * 1024)                                                 \
	}
void tls_files_done(struct tls_files *f);
MUST_USE enum err_code tls_files_read(
	struct tls_files *out, const struct api_settings *s, struct err *err);
/* Certificate and key belong together, the authorities can be read, the priorities are known. */
MUST_USE enum err_code tls_check(const struct tls_files *f, const struct api_settings *s,
	const char *priorities, struct err *err);
/* The SHA-256 of the server's certificate, as a browser shows it; "" = unknown. */
void tls_fingerprint(const struct tls_files *f, char out[static TLS_FINGERPRINT_TEXT]);
/* For gnutls_session_set_verify_function. */
int tls_verify_peer(gnutls_session_t session);
