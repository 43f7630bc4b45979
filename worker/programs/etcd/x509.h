/* Creates and signs a certificate, for pgregent-store and pgregent-setup. */
#pragma once
#include <gnutls/x509.h>
#include <stdbool.h>

#define X509_SERIAL_BYTES 16

struct x509_request {
	const char *name; /* the common name */
	gnutls_x509_privkey_t key;
	time_t from, until;
	/* The serial number; NULL = random. If it is set, optional extensions are omitted. The
	 * embedded etcd derives its certificates from a password, and they must be identical on all
	 * nodes and in all releases. */
	const unsigned char *serial;
	gnutls_digest_algorithm_t digest;
	gnutls_x509_crt_t issuer; /* NULL = create a self-signed CA */
	gnutls_x509_privkey_t issuer_key;
	bool client;
	const char *const *hosts; /* a server's names, NULL-terminated; NULL = not a server */
	bool ipv4_as_name;	  /* also list IPv4 addresses as DNS names, for libpq < 15 */
};

/* Whether the certificate lists exactly the names that x509_make() would write for `hosts`. */
bool x509_has_hosts(gnutls_x509_crt_t crt, const char *const *hosts, bool ipv4_as_name);
/* Whether x509_make() would add that extension. The releases before 0.4.0 did not. */
bool x509_lacks_authority_key_id(gnutls_x509_crt_t crt, gnutls_x509_crt_t issuer);
/* Returns a GnuTLS error code. The caller frees *out, even after a failure. */
int x509_make(const struct x509_request *r, gnutls_x509_crt_t *out);
