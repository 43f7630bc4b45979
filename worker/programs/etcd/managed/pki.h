/* Keys, certificate authorities and certificates, as PEM text. All keys are ECDSA P-256: browsers
 * and the channel binding of SCRAM do not work with Ed25519. No file or network I/O. pgregent-store
 * and pgregent-setup. */
#pragma once
#include <gnutls/gnutls.h>
#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>

#include "common/core/err.h"

#define PKI_NAMES_MAX  24
#define PKI_HASH_BYTES 32
#define PKI_HASH_TEXT  (2 * PKI_HASH_BYTES + 1)

struct pki_subject {
	const char *name; /* the common name */
	const char *host; /* a server's IP address; NULL: the certificate is not for a server */
	const char *const *names; /* a server's further names, NULL-terminated; may be NULL */
	bool client;		  /* it may be used as a client certificate */
	bool host_as_name;	  /* libpq before 15 compares an IP address only with DNS names */
	int64_t lifetime_s;	  /* counted from now_s */
};

/* Each returns a new reference, or NULL with err. An authority is {"crt": PEM, "key": PEM}. */
json_t *pki_key_new(struct err *err);
json_t *pki_authority_new(const char *purpose, struct err *err);
json_t *pki_issue(const json_t *authority, const char *key, const struct pki_subject *subject,
	int64_t now_s, struct err *err);
/* When half of the certificate's lifetime is over. 0: it must be replaced now, because it is not of
 * this authority and key, is not valid yet, has a longer lifetime than is wanted, or lacks an
 * extension. */
int64_t pki_renewal_s(const char *crt, const json_t *authority, const char *key, int64_t lifetime_s,
	int64_t now_s);

/* Whether the certificate has exactly the names that pki_issue would give it. */
bool pki_has_names(const char *crt, const struct pki_subject *subject);

bool pki_are_certificates(const char *pem); /* one or more, and all can be read */

/* The authority's signature of a text, in Base64, as a new reference; or NULL. */
json_t *pki_sign(const json_t *authority, const char *text);
bool pki_verify(const char *authority_crt, const char *text, const char *signature);

/* SHA-256 in hexadecimal digits; "" when the input cannot be read. */
void pki_hash(const void *bytes, size_t len, char out[static PKI_HASH_TEXT]);
void pki_fingerprint(const char *crt, char out[static PKI_HASH_TEXT]);
/* Of the public key, which identifies a node. */
void pki_key_id(const char *key, char out[static PKI_HASH_TEXT]);
void pki_peer_key_id(const gnutls_datum_t *crt_der, char out[static PKI_HASH_TEXT]);
/* Whether the authority has signed the certificate. Times are not checked. Both are DER. */
bool pki_signed_by(const gnutls_datum_t *crt_der, const gnutls_datum_t *authority_der);
gnutls_datum_t pki_datum(const char *text);
