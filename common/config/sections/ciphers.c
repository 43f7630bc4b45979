/* See ciphers.h. Pure. */
#include "common/config/sections/ciphers.h"

#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include "common/core/str.h"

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
			"restapi.ciphers \"%s\": no cipher is left; expected OpenSSL's suite names and words such as HIGH, ECDHE+AESGCM, !SHA1",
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
