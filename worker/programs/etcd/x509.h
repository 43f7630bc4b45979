/* Makes and signs a certificate. pgregent-store and pgregent-setup. */
#pragma once
#include <gnutls/x509.h>
#include <stdbool.h>

#define X509_SERIAL_BYTES 16

struct x509_request {
	const char *name; /* the common name */
	gnutls_x509_privkey_t key;
	time_t from, until;
	/* NULL: a random one. Certificates that several nodes derive from a password must be equal,
	 * also between releases. They have their serial number here, and no optional extension. */
	const unsigned char *serial;
	gnutls_digest_algorithm_t digest;
	gnutls_x509_crt_t issuer; /* NULL: this is a self-signed authority */
	gnutls_x509_privkey_t issuer_key;
	bool client;
	const char *const *hosts; /* of a server, up to NULL; NULL: not for a server */
	bool ipv4_as_name;	  /* libpq before 15 compares an IP address only with DNS names */
};

/* Returns a code of GnuTLS. The caller frees *out, also after a failure. */
int x509_make(const struct x509_request *r, gnutls_x509_crt_t *out);
