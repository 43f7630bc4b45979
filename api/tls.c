/* TLS files and ciphers. See tls.h. */
#include "api/tls.h"

#include <errno.h>
#include <fcntl.h>
#include <gnutls/crypto.h>
#include <gnutls/gnutls.h>
#include <gnutls/x509.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/core/hash.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/managed.h"

void tls_files_done(struct tls_files *f)
{
	if (f->key.data != NULL)
		explicit_bzero(f->key.data, f->key.len);
	if (f->monitoring_key.data != NULL)
		explicit_bzero(f->monitoring_key.data, f->monitoring_key.len);
	buf_done(&f->monitoring_cert);
	buf_done(&f->monitoring_key);
	buf_done(&f->cert);
	buf_done(&f->key);
	buf_done(&f->trust);
}

static enum err_code read_file(const char *path, const char *key, struct buf *out, struct err *err)
{
	char chunk[8192];
	AUTO_FD fd = open(path, O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		return err_set(err, ERR_SYS, errno, "restapi.%s \"%s\"", key, path);
	for (;;) {
		ssize_t n = read(fd, chunk, sizeof(chunk));
		if (n < 0 && errno == EINTR)
			continue;
		if (n < 0)
			return err_set(err, ERR_SYS, errno, "restapi.%s \"%s\"", key, path);
		if (n == 0)
			break;
		buf_add(out, chunk, (size_t)n);
		if (out->failed)
			return err_set(err, ERR_LIMIT, 0, "restapi.%s \"%s\": over %zu bytes", key,
				path, out->max);
	}
	return ERR_OK;
}

static uint64_t mix(uint64_t hash, const struct buf *b)
{
	return hash_add(hash_add_bytes(hash, b->data, b->len), 0xff);
}

/* The REST API also serves without these files. After an upgrade from a release that lacks them,
 * pgregent-store writes them and then reloads the agent. */
static void read_monitoring(const struct api_settings *s, const char *suffix, struct buf *out)
{
	struct err err = ERR_INIT;
	char path[LIMIT_PATH];
	const char *dir = json_path_text(s->raw, "managed_dir");
	if (json_is_true(json_object_get(s->raw, "managed")) && dir != NULL &&
		str_format(path, sizeof(path), "%s/" MONITORING_FILE ".%s", dir, suffix) &&
		read_file(path, "certfile", out, &err) != ERR_OK && err.sys_errno != ENOENT)
		log_error("could not read the certificate for monitoring: %s: %s", path,
			err.sys_errno != 0 ? strerror(err.sys_errno) : "it is too large");
}

enum err_code tls_files_read(struct tls_files *out, const struct api_settings *s, struct err *err)
{
	enum err_code rc = read_file(s->certfile, "certfile", &out->cert, err);
	if (rc == ERR_OK)
		rc = s->keyfile != NULL ? read_file(s->keyfile, "keyfile", &out->key, err)
					: read_file(s->certfile, "certfile", &out->key, err);
	if (rc == ERR_OK && s->cafile != NULL)
		rc = read_file(s->cafile, "cafile", &out->trust, err);
	read_monitoring(s, "crt", &out->monitoring_cert);
	read_monitoring(s, "key", &out->monitoring_key);
	out->hash = mix(mix(mix(HASH_START, &out->cert), &out->key), &out->trust);
	out->hash = mix(mix(out->hash, &out->monitoring_cert), &out->monitoring_key);
	return rc;
}

static gnutls_datum_t datum(const struct buf *b)
{
	return (gnutls_datum_t){ (unsigned char *)buf_str(b), (unsigned)b->len };
}

enum err_code tls_check(const struct tls_files *f, const struct api_settings *s,
	const char *priorities, struct err *err)
{
	gnutls_certificate_credentials_t cred;
	gnutls_priority_t cache;
	const char *where;
	gnutls_datum_t cert = datum(&f->cert), key = datum(&f->key), trust = datum(&f->trust);
	int rc = gnutls_priority_init(&cache, priorities, &where);
	if (rc < 0)
		return err_set(err, ERR_INVAL, 0, "restapi.ciphers: %s", gnutls_strerror(rc));
	gnutls_priority_deinit(cache);
	rc = gnutls_certificate_allocate_credentials(&cred);
	if (rc < 0)
		return err_set(err, ERR_NOMEM, 0, "TLS: %s", gnutls_strerror(rc));
	const char *what = "certfile";
	rc = gnutls_certificate_set_x509_key_mem2(
		cred, &cert, &key, GNUTLS_X509_FMT_PEM, s->keyfile_password, 0);
	if (rc >= 0 && f->trust.len > 0) {
		what = "cafile";
		rc = gnutls_certificate_set_x509_trust_mem(cred, &trust, GNUTLS_X509_FMT_PEM);
		rc = rc == 0 ? GNUTLS_E_NO_CERTIFICATE_FOUND : rc;
	}
	gnutls_certificate_free_credentials(cred);
	if (rc < 0)
		return err_set(err, ERR_INVAL, 0, "restapi.%s: %s", what, gnutls_strerror(rc));
	return ERR_OK;
}

void tls_fingerprint(const struct tls_files *f, char out[static TLS_FINGERPRINT_TEXT])
{
	gnutls_datum_t pem = datum(&f->cert), der = { NULL, 0 };
	unsigned char hash[TLS_FINGERPRINT_TEXT / 2];
	bool ok = gnutls_pem_base64_decode2("CERTIFICATE", &pem, &der) >= 0 &&
		  gnutls_hash_fast(GNUTLS_DIG_SHA256, der.data, der.size, hash) >= 0;
	gnutls_free(der.data);
	out[0] = '\0';
	for (unsigned i = 0; ok && i < sizeof(hash); i++)
		snprintf(out + 2 * i, 3, "%02x", hash[i]);
}

/* ---- ciphers ---- */

enum kx { KX_ECDHE_ECDSA, KX_ECDHE_RSA, KX_DHE_RSA, KX_RSA, KX_COUNT };
enum bulk { AES256_GCM, CHACHA20, AES128_GCM, AES256_CBC, AES128_CBC, BULK_COUNT };

/* A set of suites: bit kx * BULK_COUNT + bulk. The MAC follows from the cipher. */
#define SUITE(k, b) (1u << ((k)*BULK_COUNT + (b)))
#define ALL_SUITES  ((1u << (KX_COUNT * BULK_COUNT)) - 1)

static const char *const kx_names[] = { "ECDHE-ECDSA", "ECDHE-RSA", "DHE-RSA", "RSA" };
static const char *const bulk_names[] = { "AES-256-GCM", "CHACHA20-POLY1305", "AES-128-GCM",
	"AES-256-CBC", "AES-128-CBC" };

static uint32_t by_kx(unsigned kxs)
{
	uint32_t set = 0;
	for (unsigned k = 0; k < KX_COUNT; k++) {
		for (unsigned b = 0; b < BULK_COUNT; b++)
			set |= (kxs >> k & 1) != 0 ? SUITE(k, b) : 0;
	}
	return set;
}

static uint32_t by_bulk(unsigned bulks)
{
	uint32_t set = 0;
	for (unsigned k = 0; k < KX_COUNT; k++) {
		for (unsigned b = 0; b < BULK_COUNT; b++)
			set |= (bulks >> b & 1) != 0 ? SUITE(k, b) : 0;
	}
	return set;
}

#define K(x) (1u << KX_##x)
#define B(x) (1u << (x))

/* What one word means. False: not known. */
static bool word_set(const char *word, bool in_suite_name, uint32_t *out)
{
	static const struct {
		const char *word;
		unsigned kx, bulk; /* 0 = any */
	} known[] = {
		{ "ECDHE", K(ECDHE_ECDSA) | K(ECDHE_RSA), 0 },
		{ "EECDH", K(ECDHE_ECDSA) | K(ECDHE_RSA), 0 },
		{ "kECDHE", K(ECDHE_ECDSA) | K(ECDHE_RSA), 0 },
		{ "kEECDH", K(ECDHE_ECDSA) | K(ECDHE_RSA), 0 },
		{ "DHE", K(DHE_RSA), 0 },
		{ "EDH", K(DHE_RSA), 0 },
		{ "kDHE", K(DHE_RSA), 0 },
		{ "kEDH", K(DHE_RSA), 0 },
		{ "kRSA", K(RSA), 0 },
		{ "aRSA", K(ECDHE_RSA) | K(DHE_RSA) | K(RSA), 0 },
		{ "ECDSA", K(ECDHE_ECDSA), 0 },
		{ "aECDSA", K(ECDHE_ECDSA), 0 },
		{ "AESGCM", 0, B(AES256_GCM) | B(AES128_GCM) },
		{ "AES", 0, B(AES256_GCM) | B(AES128_GCM) | B(AES256_CBC) | B(AES128_CBC) },
		{ "AES256", 0, B(AES256_GCM) | B(AES256_CBC) },
		{ "AES128", 0, B(AES128_GCM) | B(AES128_CBC) },
		{ "CHACHA20", 0, B(CHACHA20) },
		{ "GCM", 0, B(AES256_GCM) | B(AES128_GCM) },
		{ "POLY1305", 0, B(CHACHA20) },
		{ "ECDH", K(ECDHE_ECDSA) | K(ECDHE_RSA), 0 },
		{ "DH", K(DHE_RSA), 0 },
		/* The MACs and the oldest protocols that a suite is for tell the same apart. */
		{ "CBC", 0, B(AES256_CBC) | B(AES128_CBC) },
		{ "SHA1", 0, B(AES256_CBC) | B(AES128_CBC) },
		{ "SHA", 0, B(AES256_CBC) | B(AES128_CBC) },
		{ "SHA256", 0, B(AES256_CBC) | B(AES128_CBC) },
		{ "SHA384", 0, B(AES256_CBC) | B(AES128_CBC) },
		{ "SSLv3", 0, B(AES256_CBC) | B(AES128_CBC) },
		{ "TLSv1", 0, B(AES256_CBC) | B(AES128_CBC) },
		{ "TLSv1.0", 0, B(AES256_CBC) | B(AES128_CBC) },
		{ "ALL", 0, 0 },
		{ "DEFAULT", 0, 0 },
		{ "HIGH", 0, 0 },
		{ "TLSv1.2", 0, 0 },
		{ "FIPS", 0, B(AES256_GCM) | B(AES128_GCM) | B(AES256_CBC) | B(AES128_CBC) },
	};
	/* Groups of which we offer nothing anyway: excluding them, or asking for them, changes
	 * nothing. */
	static const char *const nothing[] = { "aNULL", "eNULL", "NULL", "COMPLEMENTOFALL",
		"COMPLEMENTOFDEFAULT", "EXP", "EXPORT", "LOW", "MEDIUM", "MD5", "RC4", "RC2", "DES",
		"3DES", "IDEA", "SEED", "CAMELLIA", "CAMELLIA128", "CAMELLIA256", "ARIA", "ARIA128",
		"ARIA256", "ARIAGCM", "PSK", "kPSK", "aPSK", "SRP", "kSRP", "DSS", "aDSS", "ADH",
		"AECDH", "KRB5", "AESCCM", "AESCCM8", "CBC3", "SSLv1", "SSLv2", "TLSv1.1",
		"TLSv1.3", "kDH", "kECDH", "aDH", "aECDH", "GOST", "kGOST", "aGOST" };
	if (strcmp(word, "RSA") == 0) {
		*out = by_kx(in_suite_name ? K(ECDHE_RSA) | K(DHE_RSA) | K(RSA) : K(RSA));
		return true;
	}
	/* Suites of a fixed key, which nobody has any more. */
	if (in_suite_name && (strcmp(word, "ECDH") == 0 || strcmp(word, "DH") == 0)) {
		*out = 0;
		return true;
	}
	/* In the name of a suite they name the MAC or hash, which follows from the cipher. */
	if (in_suite_name && (strcmp(word, "SHA256") == 0 || strcmp(word, "SHA384") == 0)) {
		*out = ALL_SUITES;
		return true;
	}
	for (unsigned i = 0; i < ARRAY_LEN(known); i++) {
		if (strcmp(word, known[i].word) == 0) {
			*out = (known[i].kx != 0 ? by_kx(known[i].kx) : ALL_SUITES) &
			       (known[i].bulk != 0 ? by_bulk(known[i].bulk) : ALL_SUITES);
			return true;
		}
	}
	for (unsigned i = 0; i < ARRAY_LEN(nothing); i++) {
		if (strcmp(word, nothing[i]) == 0) {
			*out = 0;
			return true;
		}
	}
	return false;
}

/* "A+B", or the name of a suite with '-'. */
static bool item_set(const char *item, uint32_t *out)
{
	uint32_t set = ALL_SUITES;
	bool suite = strchr(item, '-') != NULL;
	bool has_kx = str_starts(item, "ECDHE-") || str_starts(item, "DHE-");
	bool gcm = strstr(item, "GCM") != NULL;
	const char *p = item;
	while (*p != '\0') {
		char word[32];
		uint32_t one;
		size_t n = strcspn(p, suite ? "-" : "+");
		if (!str_copy_n(word, sizeof(word), p, n) || !word_set(word, suite, &one))
			return false;
		set &= one;
		p += n + (p[n] != '\0');
	}
	if (suite && !has_kx)
		set &= by_kx(K(RSA));
	if (suite && !gcm)
		set &= by_bulk(B(CHACHA20) | B(AES256_CBC) | B(AES128_CBC));
	*out = set;
	return true;
}

/* As OpenSSL reads it: what it does not know changes nothing. */
static uint32_t apply(const char *list, struct buf *unknown)
{
	uint32_t set = 0, killed = 0;
	const char *p = list;
	while (*p != '\0') {
		char item[80];
		uint32_t one;
		size_t all = strcspn(p, ":;, "), n = strcspn(p, ":;, @");
		bool fits = str_copy_n(item, sizeof(item), p, n);
		const char *word = p;
		p += all + (p[all] != '\0');
		/* Order and security level, behind an @, are GnuTLS's own; suites of TLS 1.3 are
		 * offered anyway. */
		if (n == 0 || (fits && str_starts(item, "TLS_")))
			continue;
		char sign = item[0];
		const char *name = sign == '!' || sign == '-' || sign == '+' ? item + 1 : item;
		if (!fits || !item_set(name, &one)) {
			buf_addf(unknown, "%s%.*s", unknown->len > 0 ? ", " : "", (int)n, word);
			continue;
		}
		if (sign == '!') {
			killed |= one;
			set &= ~one;
		} else if (sign == '-') {
			set &= ~one;
		} else if (sign != '+') { /* + only moves to the end */
			set |= one & ~killed;
		}
	}
	return set;
}

enum err_code tls_priorities(const char *ciphers, char out[static TLS_PRIORITIES_MAX],
	struct buf *unknown, struct err *err)
{
	AUTO(buf) b = BUF_INIT(TLS_PRIORITIES_MAX - 1);
	if (ciphers == NULL || ciphers[0] == '\0') {
		snprintf(out, TLS_PRIORITIES_MAX, "NORMAL:-VERS-ALL:+VERS-TLS1.3:+VERS-TLS1.2");
		return ERR_OK;
	}
	uint32_t set = apply(ciphers, unknown);
	if (set == 0)
		return err_set(err, ERR_INVAL, 0,
			"restapi.ciphers \"%s\": no cipher is left; expected OpenSSL's suite names "
			"and words such as HIGH, ECDHE+AESGCM, !SHA1",
			ciphers);
	buf_adds(&b, "NONE:+VERS-TLS1.3:+VERS-TLS1.2:+COMP-NULL:+SIGN-ALL:+GROUP-ALL:+CTYPE-X509"
		     ":+AEAD");
	for (unsigned k = 0; k < KX_COUNT; k++) {
		if ((set & by_kx(1u << k)) != 0)
			buf_addf(&b, ":+%s", kx_names[k]);
	}
	for (unsigned c = 0; c < BULK_COUNT; c++) {
		if ((set & by_bulk(1u << c)) != 0)
			buf_addf(&b, ":+%s", bulk_names[c]);
	}
	if ((set & by_bulk(B(AES256_CBC) | B(AES128_CBC))) != 0)
		buf_adds(&b, ":+SHA384:+SHA256:+SHA1");
	/* TLS 1.3 needs one of its own ciphers. */
	if ((set & by_bulk(B(AES256_GCM) | B(AES128_GCM) | B(CHACHA20))) == 0)
		buf_adds(&b, ":+AES-256-GCM:+AES-128-GCM");
	if (b.failed || !str_copy(out, TLS_PRIORITIES_MAX, buf_str(&b)))
		return err_set(err, ERR_LIMIT, 0, "restapi.ciphers: too long");
	return ERR_OK;
}

/* A certificate that was sent must verify, in both modes that ask for one. */
int tls_verify_peer(gnutls_session_t session)
{
	gnutls_typed_vdata_st purpose = { .type = GNUTLS_DT_KEY_PURPOSE_OID,
		.data = (unsigned char *)GNUTLS_KP_TLS_WWW_CLIENT };
	unsigned status = 0, n = 0;
	if (gnutls_certificate_get_peers(session, &n) == NULL || n == 0)
		return 0; /* REQUIRE refuses that itself */
	int rc = gnutls_certificate_verify_peers(session, &purpose, 1, &status);
	return rc == 0 && status == 0 ? 0 : -1;
}
