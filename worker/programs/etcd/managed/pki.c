/* See pki.h. */
#include "worker/programs/etcd/managed/pki.h"

#include <gnutls/abstract.h>
#include <gnutls/crypto.h>
#include <gnutls/x509.h>
#include <stdio.h>
#include <string.h>

#include "common/core/str.h"
#include "common/ext/b64.h"
#include "common/ext/json.h"
#include "worker/programs/etcd/x509.h"

/* A certificate is valid from this long before it was issued, for nodes whose clocks differ. */
#define BACKDATE_S 3600

static void crt_done(gnutls_x509_crt_t *crt)
{
	gnutls_x509_crt_deinit(*crt);
}

static void key_done(gnutls_x509_privkey_t *key)
{
	gnutls_x509_privkey_deinit(*key);
}

#define AUTO_CRT __attribute__((cleanup(crt_done))) gnutls_x509_crt_t
#define AUTO_KEY __attribute__((cleanup(key_done))) gnutls_x509_privkey_t

gnutls_datum_t pki_datum(const char *text)
{
	text = text != NULL ? text : "";
	return (gnutls_datum_t){ (unsigned char *)text, (unsigned)strlen(text) };
}

static int import_crt(gnutls_x509_crt_t *out, gnutls_datum_t data, gnutls_x509_crt_fmt_t format)
{
	int rc = gnutls_x509_crt_init(out);
	return rc < 0 ? rc : gnutls_x509_crt_import(*out, &data, format);
}

static int import_key(gnutls_x509_privkey_t *out, const char *pem)
{
	gnutls_datum_t data = pki_datum(pem);
	int rc = gnutls_x509_privkey_init(out);
	return rc < 0 ? rc
		      : gnutls_x509_privkey_import_pkcs8(
				*out, &data, GNUTLS_X509_FMT_PEM, NULL, GNUTLS_PKCS_PLAIN);
}

/* Frees the PEM text. */
static json_t *result(int rc, gnutls_datum_t *pem, const char *what, struct err *err)
{
	json_t *text = rc >= 0 ? json_stringn((const char *)pem->data, pem->size) : NULL;
	gnutls_free(pem->data);
	if (text == NULL)
		err_set(err, ERR_STATE, 0, "could not create %s: %s", what,
			gnutls_strerror(rc < 0 ? rc : GNUTLS_E_MEMORY_ERROR));
	return text;
}

json_t *pki_key_new(struct err *err)
{
	AUTO_KEY key = NULL;
	gnutls_datum_t pem = { NULL, 0 };
	int rc = gnutls_x509_privkey_init(&key);
	if (rc >= 0)
		rc = gnutls_x509_privkey_generate(
			key, GNUTLS_PK_ECDSA, GNUTLS_CURVE_TO_BITS(GNUTLS_ECC_CURVE_SECP256R1), 0);
	if (rc >= 0)
		rc = gnutls_x509_privkey_export2_pkcs8(
			key, GNUTLS_X509_FMT_PEM, NULL, GNUTLS_PKCS_PLAIN, &pem);
	return result(rc, &pem, "a private key", err);
}

json_t *pki_authority_new(const char *purpose, struct err *err)
{
	AUTO_KEY key = NULL;
	AUTO_CRT crt = NULL;
	gnutls_datum_t pem = { NULL, 0 };
	char id[PKI_HASH_TEXT], name[64];
	json_auto_t *key_text = pki_key_new(err);
	if (key_text == NULL)
		return NULL;
	/* Two authorities of one purpose are trusted at times, and need different names. */
	pki_key_id(json_string_value(key_text), id);
	snprintf(name, sizeof(name), "pgregent %.30s %.12s", purpose, id);
	int rc = import_key(&key, json_string_value(key_text));
	struct x509_request r = { .name = name,
		.key = key,
		.until = GNUTLS_X509_NO_WELL_DEFINED_EXPIRATION,
		.digest = GNUTLS_DIG_SHA256 };
	if (rc >= 0)
		rc = x509_make(&r, &crt);
	if (rc >= 0)
		rc = gnutls_x509_crt_export2(crt, GNUTLS_X509_FMT_PEM, &pem);
	json_auto_t *crt_text = result(rc, &pem, "a certificate authority", err);
	return crt_text != NULL ? json_pack("{s:O,s:O}", "crt", crt_text, "key", key_text) : NULL;
}

#define HOSTS_MAX (PKI_NAMES_MAX + 5)

static void list_hosts(const struct pki_subject *subject, const char *out[static HOSTS_MAX])
{
	const char *usual[] = { subject->host, "127.0.0.1", "::1", "localhost", NULL };
	unsigned count = ARRAY_LEN(usual) - 1;
	memset(out, 0, HOSTS_MAX * sizeof(*out));
	memcpy(out, usual, sizeof(usual));
	for (unsigned i = 0; subject->names != NULL && subject->names[i] != NULL; i++) {
		if (count < HOSTS_MAX - 1 && !str_among_nocase(subject->names[i], out))
			out[count++] = subject->names[i];
	}
}

bool pki_has_names(const char *crt, const struct pki_subject *subject)
{
	AUTO_CRT own = NULL;
	const char *hosts[HOSTS_MAX];
	list_hosts(subject, hosts);
	return subject->host == NULL ||
	       (import_crt(&own, pki_datum(crt), GNUTLS_X509_FMT_PEM) >= 0 &&
		       x509_has_hosts(own, hosts, subject->host_as_name));
}

json_t *pki_issue(const json_t *authority, const char *key, const struct pki_subject *subject,
	int64_t now_s, struct err *err)
{
	AUTO_KEY own = NULL;
	AUTO_KEY signer = NULL;
	AUTO_CRT crt = NULL;
	AUTO_CRT issuer = NULL;
	gnutls_datum_t pem = { NULL, 0 };
	int rc = import_key(&own, key);
	if (rc >= 0)
		rc = import_key(&signer, json_path_str(authority, "key"));
	if (rc >= 0)
		rc = import_crt(
			&issuer, pki_datum(json_path_str(authority, "crt")), GNUTLS_X509_FMT_PEM);
	const char *hosts[HOSTS_MAX];
	list_hosts(subject, hosts);
	struct x509_request r = { .name = subject->name,
		.key = own,
		.from = now_s - BACKDATE_S,
		.until = now_s + subject->lifetime_s,
		.digest = GNUTLS_DIG_SHA256,
		.issuer = issuer,
		.issuer_key = signer,
		.client = subject->client,
		.hosts = subject->host != NULL ? hosts : NULL,
		.ipv4_as_name = subject->host_as_name };
	if (rc >= 0)
		rc = x509_make(&r, &crt);
	if (rc >= 0)
		rc = gnutls_x509_crt_export2(crt, GNUTLS_X509_FMT_PEM, &pem);
	return result(rc, &pem, "a certificate", err);
}

static bool is_signed(gnutls_x509_crt_t crt, gnutls_x509_crt_t issuer)
{
	unsigned status = 1;
	return gnutls_x509_crt_verify(crt, &issuer, 1,
		       GNUTLS_VERIFY_DISABLE_TIME_CHECKS | GNUTLS_VERIFY_DO_NOT_ALLOW_SAME,
		       &status) >= 0 &&
	       status == 0;
}

bool pki_signed_by(const gnutls_datum_t *crt_der, const gnutls_datum_t *authority_der)
{
	AUTO_CRT crt = NULL;
	AUTO_CRT issuer = NULL;
	return import_crt(&crt, *crt_der, GNUTLS_X509_FMT_DER) >= 0 &&
	       import_crt(&issuer, *authority_der, GNUTLS_X509_FMT_DER) >= 0 &&
	       is_signed(crt, issuer);
}

json_t *pki_sign(const json_t *authority, const char *text)
{
	AUTO_KEY key = NULL;
	gnutls_privkey_t signer = NULL;
	gnutls_datum_t data = pki_datum(text), signature = { NULL, 0 };
	bool ok = import_key(&key, json_path_str(authority, "key")) >= 0 &&
		  gnutls_privkey_init(&signer) >= 0 &&
		  gnutls_privkey_import_x509(signer, key, 0) >= 0 &&
		  gnutls_privkey_sign_data(signer, GNUTLS_DIG_SHA256, 0, &data, &signature) >= 0;
	AUTO_FREE char *coded = ok ? b64_encode(signature.data, signature.size) : NULL;
	gnutls_free(signature.data);
	gnutls_privkey_deinit(signer);
	return coded != NULL ? json_string(coded) : NULL;
}

bool pki_verify(const char *authority_crt, const char *text, const char *signature)
{
	AUTO_CRT crt = NULL;
	gnutls_pubkey_t key = NULL;
	size_t len = 0;
	AUTO_FREE char *bytes = b64_decode(signature, &len);
	gnutls_datum_t data = pki_datum(text), given = { (unsigned char *)bytes, (unsigned)len };
	bool ok = bytes != NULL &&
		  import_crt(&crt, pki_datum(authority_crt), GNUTLS_X509_FMT_PEM) >= 0 &&
		  gnutls_pubkey_init(&key) >= 0 && gnutls_pubkey_import_x509(key, crt, 0) >= 0 &&
		  gnutls_pubkey_verify_data2(key, GNUTLS_SIGN_ECDSA_SHA256, 0, &data, &given) >= 0;
	gnutls_pubkey_deinit(key);
	return ok;
}

static void to_hex(bool ok, const unsigned char *hash, char out[static PKI_HASH_TEXT])
{
	out[0] = '\0';
	for (unsigned i = 0; ok && i < PKI_HASH_BYTES; i++)
		snprintf(out + 2 * i, 3, "%02x", hash[i]);
}

static void key_id_of_crt(gnutls_x509_crt_t crt, char out[static PKI_HASH_TEXT])
{
	unsigned char id[PKI_HASH_BYTES] = { 0 };
	size_t len = sizeof(id);
	to_hex(gnutls_x509_crt_get_key_id(crt, GNUTLS_KEYID_USE_SHA256, id, &len) >= 0, id, out);
}

int64_t pki_renewal_s(const char *crt, const json_t *authority, const char *key, int64_t lifetime_s,
	int64_t now_s)
{
	AUTO_CRT own = NULL;
	AUTO_CRT issuer = NULL;
	char has[PKI_HASH_TEXT], wanted[PKI_HASH_TEXT];
	if (import_crt(&own, pki_datum(crt), GNUTLS_X509_FMT_PEM) < 0 ||
		import_crt(&issuer, pki_datum(json_path_str(authority, "crt")),
			GNUTLS_X509_FMT_PEM) < 0 ||
		!is_signed(own, issuer) || x509_lacks_authority_key_id(own, issuer))
		return 0;
	key_id_of_crt(own, has);
	pki_key_id(key, wanted);
	int64_t issued_s = gnutls_x509_crt_get_activation_time(own) + BACKDATE_S;
	int64_t lives_s = gnutls_x509_crt_get_expiration_time(own) - issued_s;
	if (!str_eq(has, wanted) || issued_s > now_s + BACKDATE_S / 2 || lives_s > lifetime_s)
		return 0;
	return issued_s + lives_s / 2;
}

bool pki_are_certificates(const char *pem)
{
	gnutls_datum_t data = pki_datum(pem);
	gnutls_x509_crt_t *list = NULL;
	unsigned count = 0;
	if (gnutls_x509_crt_list_import2(&list, &count, &data, GNUTLS_X509_FMT_PEM, 0) < 0)
		return false;
	for (unsigned i = 0; i < count; i++)
		gnutls_x509_crt_deinit(list[i]);
	gnutls_free(list);
	return count > 0;
}

void pki_hash(const void *bytes, size_t len, char out[static PKI_HASH_TEXT])
{
	unsigned char hash[PKI_HASH_BYTES] = { 0 };
	to_hex(gnutls_hash_fast(GNUTLS_DIG_SHA256, bytes, len, hash) >= 0, hash, out);
}

void pki_fingerprint(const char *crt, char out[static PKI_HASH_TEXT])
{
	gnutls_datum_t pem = pki_datum(crt), der = { NULL, 0 };
	out[0] = '\0';
	if (gnutls_pem_base64_decode2("CERTIFICATE", &pem, &der) >= 0)
		pki_hash(der.data, der.size, out);
	gnutls_free(der.data);
}

void pki_key_id(const char *key, char out[static PKI_HASH_TEXT])
{
	AUTO_KEY own = NULL;
	unsigned char id[PKI_HASH_BYTES] = { 0 };
	size_t len = sizeof(id);
	to_hex(import_key(&own, key) >= 0 &&
			gnutls_x509_privkey_get_key_id(own, GNUTLS_KEYID_USE_SHA256, id, &len) >= 0,
		id, out);
}

void pki_peer_key_id(const gnutls_datum_t *crt_der, char out[static PKI_HASH_TEXT])
{
	AUTO_CRT crt = NULL;
	out[0] = '\0';
	if (import_crt(&crt, *crt_der, GNUTLS_X509_FMT_DER) >= 0)
		key_id_of_crt(crt, out);
}
