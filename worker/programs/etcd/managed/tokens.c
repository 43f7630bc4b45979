/* See tokens.h. */
#include "worker/programs/etcd/managed/tokens.h"

#include <arpa/inet.h>
#include <gnutls/crypto.h>
#include <stdio.h>
#include <string.h>

#include "common/core/str.h"
#include "common/ext/json.h"

#define PREFIX	     "pgr1"
#define SECRET_BYTES 16
#define CHECK_BYTES  4
#define HEAD_BYTES   (PKI_HASH_BYTES + SECRET_BYTES + 2) /* pin, secret, port; then the address */
#define BYTES_MAX    (HEAD_BYTES + 16 + CHECK_BYTES)
#define REMEMBER_S   86400 /* an expired token is reported as such for this long */

/* Base 32 makes one word, which a double click selects and no shell interprets. */
static const char alphabet[] = "abcdefghijklmnopqrstuvwxyz234567";

static void to_hex(const unsigned char *bytes, size_t len, char *out)
{
	for (size_t i = 0; i < len; i++)
		snprintf(out + 2 * i, 3, "%02x", bytes[i]);
}

static void from_hex(const char *text, unsigned char *out, size_t len)
{
	gnutls_datum_t hex = pki_datum(text);
	(void)gnutls_hex_decode(&hex, out, &len);
}

static void checksum(const unsigned char *bytes, size_t len, unsigned char *out)
{
	unsigned char hash[PKI_HASH_BYTES] = { 0 };
	(void)gnutls_hash_fast(GNUTLS_DIG_SHA256, bytes, len, hash);
	memcpy(out, hash, CHECK_BYTES);
}

enum err_code token_draw_secret(struct token *t, struct err *err)
{
	unsigned char bytes[SECRET_BYTES];
	int rc = gnutls_rnd(GNUTLS_RND_KEY, bytes, sizeof(bytes));
	if (rc < 0)
		return err_set(
			err, ERR_SYS, 0, "could not create a token: %s", gnutls_strerror(rc));
	to_hex(bytes, sizeof(bytes), t->secret);
	return ERR_OK;
}

void token_format(const struct token *t, struct buf *out)
{
	unsigned char bytes[BYTES_MAX] = { 0 };
	bool v6 = strchr(t->host, ':') != NULL;
	size_t len = HEAD_BYTES + (v6 ? 16 : 4);
	from_hex(t->pin, bytes, PKI_HASH_BYTES);
	from_hex(t->secret, bytes + PKI_HASH_BYTES, SECRET_BYTES);
	bytes[HEAD_BYTES - 2] = (unsigned char)(t->port >> 8);
	bytes[HEAD_BYTES - 1] = (unsigned char)t->port;
	(void)inet_pton(v6 ? AF_INET6 : AF_INET, t->host, bytes + HEAD_BYTES);
	checksum(bytes, len, bytes + len);
	len += CHECK_BYTES;
	buf_adds(out, PREFIX);
	for (size_t bit = 0; bit < 8 * len; bit += 5) {
		unsigned pair = (unsigned)bytes[bit / 8] << 8 |
				(bit / 8 + 1 < len ? bytes[bit / 8 + 1] : 0);
		buf_add(out, &alphabet[pair >> (11 - bit % 8) & 31], 1);
	}
}

static size_t decode(const char *text, unsigned char out[static BYTES_MAX])
{
	unsigned bits = 0, held = 0;
	size_t len = 0;
	for (; *text != '\0'; text++) {
		const char *at = strchr(alphabet, *text);
		if (at == NULL || (held >= 3 && len == BYTES_MAX))
			return 0;
		bits = (bits << 5 | (unsigned)(at - alphabet)) & 0xfff;
		if ((held += 5) >= 8)
			out[len++] = (unsigned char)(bits >> (held -= 8));
	}
	return held < 5 && (bits & ((1u << held) - 1)) == 0 ? len : 0;
}

enum err_code token_parse(const char *text, struct token *out, struct err *err)
{
	unsigned char bytes[BYTES_MAX] = { 0 }, check[CHECK_BYTES] = { 0 };
	size_t len = str_starts(text, PREFIX) ? decode(text + strlen(PREFIX), bytes) : 0;
	bool fits = len == BYTES_MAX || len == HEAD_BYTES + 4 + CHECK_BYTES;
	if (fits)
		checksum(bytes, len - CHECK_BYTES, check);
	if (!fits || memcmp(check, bytes + len - CHECK_BYTES, CHECK_BYTES) != 0)
		return err_set(err, ERR_INVAL, 0,
			"the token is mistyped or incomplete: copy the whole word that begins with " PREFIX
			" from the output of pgregent init or pgregent token");
	to_hex(bytes, PKI_HASH_BYTES, out->pin);
	to_hex(bytes + PKI_HASH_BYTES, SECRET_BYTES, out->secret);
	out->port = bytes[HEAD_BYTES - 2] << 8 | bytes[HEAD_BYTES - 1];
	inet_ntop(len == BYTES_MAX ? AF_INET6 : AF_INET, bytes + HEAD_BYTES, out->host,
		sizeof(out->host));
	return ERR_OK;
}

void token_id(const char *secret, char out[static TOKEN_ID_TEXT])
{
	char hash[PKI_HASH_TEXT];
	pki_hash(secret, strlen(secret), hash);
	snprintf(out, TOKEN_ID_TEXT, "%.8s", hash);
}

static int64_t expiry_s(const json_t *entry)
{
	return json_path_int(entry, "expires");
}

enum err_code token_register(
	json_t *registry, const char *secret, int64_t now_s, int64_t lifetime_s, struct err *err)
{
	char hash[PKI_HASH_TEXT], id[TOKEN_ID_TEXT];
	json_t *tokens = json_object_get(registry, "tokens"), *entry;
	const char *key;
	void *next;
	json_object_foreach_safe(tokens, next, key, entry)
	{
		if (expiry_s(entry) + (json_object_size(tokens) < TOKENS_MAX ? REMEMBER_S : 0) <
			now_s)
			json_object_del(tokens, key);
	}
	if (json_object_size(tokens) >= TOKENS_MAX)
		return err_set(err, ERR_LIMIT, 0,
			"%d tokens are valid already: revoke one with pgregent token revoke ID",
			TOKENS_MAX);
	pki_hash(secret, strlen(secret), hash);
	token_id(secret, id);
	if (json_object_set_new(tokens, id,
		    json_pack("{s:s,s:I}", "hash", hash, "expires",
			    (json_int_t)(now_s + lifetime_s))) < 0)
		return err_set(err, ERR_NOMEM, 0, "could not store the token");
	return ERR_OK;
}

enum err_code token_check(
	const json_t *registry, const char *secret, int64_t now_s, struct err *err)
{
	char hash[PKI_HASH_TEXT], id[TOKEN_ID_TEXT];
	pki_hash(secret, strlen(secret), hash);
	token_id(secret, id);
	const json_t *entry = json_object_get(json_object_get(registry, "tokens"), id);
	if (hash[0] == '\0' || !str_eq(json_path_str(entry, "hash"), hash))
		return err_set(err, ERR_DENIED, 0,
			"the token was revoked, or expired long ago: run pgregent token on a node of the cluster for a new one");
	if (now_s >= expiry_s(entry))
		return err_set(err, ERR_DENIED, 0,
			"the token expired %lld s ago: run pgregent token on a node of the cluster for a new one",
			(long long)(now_s - expiry_s(entry)));
	return ERR_OK;
}
