#include "worker/programs/etcd/x509.h"

#include <arpa/inet.h>
#include <gnutls/crypto.h>
#include <string.h>

#define KEY_ID_BYTES_MAX 64

static int add_subject(gnutls_x509_crt_t crt, const struct x509_request *r)
{
	unsigned char serial[X509_SERIAL_BYTES] = { 0 }, id[32];
	size_t id_len = sizeof(id);
	int rc = gnutls_rnd(GNUTLS_RND_NONCE, serial, sizeof(serial));
	if (r->serial != NULL)
		memcpy(serial, r->serial, sizeof(serial));
	serial[0] = (serial[0] & 0x3f) | 0x40; /* positive, and without a leading zero */
	if (rc >= 0)
		rc = gnutls_x509_crt_set_version(crt, 3);
	if (rc >= 0)
		rc = gnutls_x509_crt_set_serial(crt, serial, sizeof(serial));
	if (rc >= 0)
		rc = gnutls_x509_crt_set_activation_time(crt, r->from);
	if (rc >= 0)
		rc = gnutls_x509_crt_set_expiration_time(crt, r->until);
	if (rc >= 0)
		rc = gnutls_x509_crt_set_dn_by_oid(
			crt, GNUTLS_OID_X520_COMMON_NAME, 0, r->name, (unsigned)strlen(r->name));
	if (rc >= 0)
		rc = gnutls_x509_crt_set_key(crt, r->key);
	if (rc < 0 || r->serial != NULL)
		return rc;
	rc = gnutls_x509_privkey_get_key_id(r->key, 0, id, &id_len);
	return rc < 0 ? rc : gnutls_x509_crt_set_subject_key_id(crt, id, id_len);
}

static int add_host(gnutls_x509_crt_t crt, const char *host, bool ipv4_as_name)
{
	unsigned char ip[16];
	int rc = 0;
	unsigned len = inet_pton(AF_INET, host, ip) == 1    ? 4
		       : inet_pton(AF_INET6, host, ip) == 1 ? 16
							    : 0;
	if (len > 0)
		rc = gnutls_x509_crt_set_subject_alt_name(
			crt, GNUTLS_SAN_IPADDRESS, ip, len, GNUTLS_FSAN_APPEND);
	if (rc >= 0 && host[0] != '\0' && (len == 0 || (len == 4 && ipv4_as_name)))
		rc = gnutls_x509_crt_set_subject_alt_name(
			crt, GNUTLS_SAN_DNSNAME, host, (unsigned)strlen(host), GNUTLS_FSAN_APPEND);
	return rc;
}

bool x509_has_hosts(gnutls_x509_crt_t crt, const char *const *hosts, bool ipv4_as_name)
{
	gnutls_x509_crt_t model = NULL;
	gnutls_datum_t has = { NULL, 0 }, wanted = { NULL, 0 };
	int rc = gnutls_x509_crt_init(&model);
	for (unsigned i = 0; rc >= 0 && hosts[i] != NULL; i++)
		rc = add_host(model, hosts[i], ipv4_as_name);
	if (rc >= 0)
		rc = gnutls_x509_crt_get_extension_by_oid2(
			model, GNUTLS_X509EXT_OID_SAN, 0, &wanted, NULL);
	if (rc >= 0)
		rc = gnutls_x509_crt_get_extension_by_oid2(
			crt, GNUTLS_X509EXT_OID_SAN, 0, &has, NULL);
	bool same =
		rc >= 0 && has.size == wanted.size && memcmp(has.data, wanted.data, has.size) == 0;
	gnutls_free(has.data);
	gnutls_free(wanted.data);
	gnutls_x509_crt_deinit(model);
	return same;
}

static int add_uses(gnutls_x509_crt_t crt, const struct x509_request *r)
{
	bool authority = r->issuer == NULL;
	int rc = 0;
	if (authority || r->serial == NULL)
		rc = gnutls_x509_crt_set_basic_constraints(crt, authority, authority ? 0 : -1);
	if (rc >= 0)
		rc = gnutls_x509_crt_set_key_usage(
			crt, authority ? GNUTLS_KEY_KEY_CERT_SIGN : GNUTLS_KEY_DIGITAL_SIGNATURE);
	if (rc >= 0 && r->client)
		rc = gnutls_x509_crt_set_key_purpose_oid(crt, GNUTLS_KP_TLS_WWW_CLIENT, 0);
	if (rc >= 0 && r->hosts != NULL)
		rc = gnutls_x509_crt_set_key_purpose_oid(crt, GNUTLS_KP_TLS_WWW_SERVER, 0);
	for (unsigned i = 0; rc >= 0 && r->hosts != NULL && r->hosts[i] != NULL; i++)
		rc = add_host(crt, r->hosts[i], r->ipv4_as_name);
	return rc;
}

/* OpenSSL's strict verification, which Python 3.13 turns on, requires this extension. */
static int add_authority_key_id(gnutls_x509_crt_t crt, gnutls_x509_crt_t issuer)
{
	unsigned char id[KEY_ID_BYTES_MAX];
	size_t len = sizeof(id);
	int rc = gnutls_x509_crt_get_subject_key_id(issuer, id, &len, NULL);
	if (rc == GNUTLS_E_REQUESTED_DATA_NOT_AVAILABLE)
		return 0;
	return rc < 0 ? rc : gnutls_x509_crt_set_authority_key_id(crt, id, len);
}

bool x509_lacks_authority_key_id(gnutls_x509_crt_t crt, gnutls_x509_crt_t issuer)
{
	unsigned char id[KEY_ID_BYTES_MAX];
	size_t issuer_len = sizeof(id), len = sizeof(id);
	return gnutls_x509_crt_get_subject_key_id(issuer, id, &issuer_len, NULL) >= 0 &&
	       gnutls_x509_crt_get_authority_key_id(crt, id, &len, NULL) < 0;
}

int x509_make(const struct x509_request *r, gnutls_x509_crt_t *out)
{
	int rc = gnutls_x509_crt_init(out);
	if (rc >= 0)
		rc = add_subject(*out, r);
	if (rc >= 0)
		rc = add_uses(*out, r);
	if (rc >= 0 && r->issuer != NULL && r->serial == NULL)
		rc = add_authority_key_id(*out, r->issuer);
	return rc < 0 ? rc
		      : gnutls_x509_crt_sign2(*out, r->issuer != NULL ? r->issuer : *out,
				r->issuer != NULL ? r->issuer_key : r->key, r->digest, 0);
}
