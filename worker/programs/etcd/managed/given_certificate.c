/* See given_certificate.h. */
#include "worker/programs/etcd/managed/given_certificate.h"

#include <gnutls/x509.h>
#include <string.h>

#include "common/core/buf.h"
#include "common/core/str.h"
#include "common/ext/json.h"

#define CHAIN_MAX    8
#define CHAIN_BYTES  32768
#define RSA_BITS_MIN 2048 /* OpenSSL refuses less, and PostgreSQL would not start */
#define SKEW_S	     60

struct bundle {
	gnutls_x509_crt_t crts[CHAIN_MAX]; /* the server's first, the root last */
	unsigned count;
	gnutls_x509_privkey_t key;
};

static void bundle_done(struct bundle *b)
{
	for (unsigned i = 0; i < b->count; i++)
		gnutls_x509_crt_deinit(b->crts[i]);
	gnutls_x509_privkey_deinit(b->key);
}

static bool import_certificates(struct bundle *b, const char *pem)
{
	gnutls_datum_t data = pki_datum(pem);
	unsigned room = CHAIN_MAX;
	int count = gnutls_x509_crt_list_import(b->crts, &room, &data, GNUTLS_X509_FMT_PEM,
		GNUTLS_X509_CRT_LIST_IMPORT_FAIL_IF_EXCEED);
	b->count = count > 0 ? (unsigned)count : 0;
	return count > 0;
}

static bool has_key(gnutls_x509_crt_t crt, gnutls_x509_privkey_t key)
{
	unsigned char ids[2][64] = { { 0 } };
	size_t lens[2] = { sizeof(ids[0]), sizeof(ids[1]) };
	return gnutls_x509_crt_get_key_id(crt, 0, ids[0], &lens[0]) >= 0 &&
	       gnutls_x509_privkey_get_key_id(key, 0, ids[1], &lens[1]) >= 0 &&
	       memcmp(ids[0], ids[1], sizeof(ids[0])) == 0;
}

/* Sorts the certificates. *out_length: how many of them belong to the chain. */
static enum err_code order_chain(struct bundle *b, unsigned *out_length, struct err *err)
{
	for (unsigned at = 0;; at++) {
		unsigned next = at;
		while (next < b->count && !(at == 0 ? has_key(b->crts[next], b->key)
						    : gnutls_x509_crt_check_issuer(
							      b->crts[at - 1], b->crts[next]) != 0))
			next++;
		if (next == b->count)
			return err_set(err, ERR_INVAL, 0,
				at == 0 ? "no certificate belongs to the private key"
					: "the chain is incomplete: append each authority up to the root");
		gnutls_x509_crt_t found = b->crts[next];
		b->crts[next] = b->crts[at];
		b->crts[at] = found;
		*out_length = at + 1;
		if (gnutls_x509_crt_check_issuer(found, found) != 0)
			return ERR_OK;
	}
}

static bool is_for_servers(gnutls_x509_crt_t crt)
{
	for (unsigned i = 0;; i++) {
		char oid[128];
		size_t len = sizeof(oid);
		if (gnutls_x509_crt_get_key_purpose_oid(crt, i, oid, &len, NULL) < 0)
			return i == 0;
		if (str_eq(oid, GNUTLS_KP_TLS_WWW_SERVER))
			return true;
	}
}

static enum err_code check_chain(const struct bundle *b, unsigned length, struct err *err)
{
	unsigned status = 0, bits = 0;
	for (unsigned i = 0; i < length; i++) {
		int kind = gnutls_x509_crt_get_pk_algorithm(b->crts[i], &bits);
		if (kind != GNUTLS_PK_ECDSA && (kind != GNUTLS_PK_RSA || bits < RSA_BITS_MIN))
			return err_set(err, ERR_INVAL, 0,
				"each certificate needs an ECDSA key, or an RSA key of %d bits or more",
				RSA_BITS_MIN);
	}
	if (!is_for_servers(b->crts[0]))
		return err_set(err, ERR_INVAL, 0, "its extended key usage lacks serverAuth");
	int rc = gnutls_x509_crt_list_verify(
		b->crts, length, &b->crts[length - 1], 1, NULL, 0, 0, &status);
	if (rc >= 0 && status == 0)
		return ERR_OK;
	gnutls_datum_t text = { NULL, 0 };
	if (rc >= 0)
		rc = gnutls_certificate_verification_status_print(
			status, GNUTLS_CRT_X509, &text, 0);
	err_set(err, ERR_INVAL, 0, "%s", rc >= 0 ? (const char *)text.data : gnutls_strerror(rc));
	gnutls_free(text.data);
	return ERR_INVAL;
}

/* Frees the text. */
static json_t *exported(int rc, gnutls_datum_t *text)
{
	json_t *string = rc >= 0 ? json_stringn((const char *)text->data, text->size) : NULL;
	gnutls_free(text->data);
	*text = (gnutls_datum_t){ NULL, 0 };
	return string;
}

static json_t *describe(const struct bundle *b, unsigned length)
{
	AUTO(buf) chain = BUF_INIT(CHAIN_BYTES);
	gnutls_datum_t text = { NULL, 0 };
	json_auto_t *pem = NULL;
	int64_t expires_s = INT64_MAX;
	for (unsigned i = 0; i < length; i++) {
		int64_t at_s = gnutls_x509_crt_get_expiration_time(b->crts[i]);
		expires_s = at_s >= 0 && at_s < expires_s ? at_s : expires_s;
		json_decref(pem);
		pem = exported(
			gnutls_x509_crt_export2(b->crts[i], GNUTLS_X509_FMT_PEM, &text), &text);
		chain.failed |= pem == NULL;
		if (pem != NULL && (i == 0 || i + 1 < length))
			buf_adds(&chain, json_string_value(pem));
	}
	json_auto_t *key = exported(gnutls_x509_privkey_export2_pkcs8(b->key, GNUTLS_X509_FMT_PEM,
					    NULL, GNUTLS_PKCS_PLAIN, &text),
		&text);
	json_auto_t *subject = exported(gnutls_x509_crt_get_dn3(b->crts[0], &text, 0), &text);
	return chain.failed
		       ? NULL
		       : json_pack("{s:s,s:O,s:O,s:O*,s:I}", "crt", buf_str(&chain), "key", key,
				 "root", pem, "subject", subject, "expires", (json_int_t)expires_s);
}

json_t *given_certificate_read(const char *pem, struct err *err)
{
	AUTO(bundle) b = { .count = 0 };
	gnutls_datum_t data = pki_datum(pem);
	unsigned length = 0;
	json_t *certificate = NULL;
	if (!import_certificates(&b, pem))
		err_set(err, ERR_INVAL, 0, "1 to %d certificates in PEM format are needed",
			CHAIN_MAX);
	else if (gnutls_x509_privkey_init(&b.key) < 0 ||
		 gnutls_x509_privkey_import2(b.key, &data, GNUTLS_X509_FMT_PEM, NULL, 0) < 0)
		err_set(err, ERR_INVAL, 0,
			"the file also needs the private key, in PEM format and without a passphrase");
	else if (order_chain(&b, &length, err) == ERR_OK &&
		 check_chain(&b, length, err) == ERR_OK &&
		 (certificate = describe(&b, length)) == NULL)
		err_set(err, ERR_LIMIT, 0, "the chain is longer than %d bytes", CHAIN_BYTES);
	return certificate;
}

bool given_certificate_names(const json_t *certificate, const char *host, bool as_text)
{
	AUTO(bundle) b = { .count = 0 };
	return import_certificates(&b, json_path_str(certificate, "crt")) &&
	       gnutls_x509_crt_check_hostname2(
		       b.crts[0], host, as_text ? GNUTLS_VERIFY_DO_NOT_ALLOW_IP_MATCHES : 0) != 0;
}

int64_t given_certificate_end_s(const json_t *certificate)
{
	return json_path_int(certificate, "expires") - SKEW_S;
}

const char *given_certificate_obstacle(const json_t *certificate, const char *host, int64_t now_s)
{
	return certificate == NULL				    ? NULL
	       : now_s >= given_certificate_end_s(certificate)	    ? "it has expired"
	       : !given_certificate_names(certificate, host, false) ? "it lacks this node's address"
								    : NULL;
}
