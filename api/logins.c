/* See logins.h. */
#include "api/logins.h"

#include <gnutls/crypto.h>
#include <gnutls/gnutls.h>
#include <stdio.h>
#include <string.h>

static bool hash_text(const char *text, uint8_t out[static LOGIN_HASH_BYTES])
{
	return gnutls_hash_fast(GNUTLS_DIG_SHA256, text, strlen(text), out) >= 0;
}

static enum err_code new_secret(
	struct login *row, char out_secret[static LOGIN_SECRET_TEXT], struct err *err)
{
	uint8_t bytes[LOGIN_SECRET_BYTES] = { 0 };
	int rc = gnutls_rnd(GNUTLS_RND_KEY, bytes, sizeof(bytes));
	for (unsigned i = 0; i < sizeof(bytes); i++)
		snprintf(out_secret + 2 * i, 3, "%02x", bytes[i]);
	if (rc < 0 || !hash_text(out_secret, row->hash))
		return err_set(err, ERR_STATE, 0, "could not create a secret: GnuTLS failed");
	return ERR_OK;
}

enum err_code logins_add_link(struct logins *all, int64_t duration_ms, int64_t now_ms,
	char out_secret[static LOGIN_SECRET_TEXT], struct login **out, struct err *err)
{
	for (struct login *row = all->rows; row < all->rows + LOGINS_MAX; row++) {
		if (row->until_ms > now_ms)
			continue;
		*row = (struct login){
			.id = ++all->last_id, .kind = LOGIN_LINK, .duration_ms = duration_ms
		};
		if (new_secret(row, out_secret, err) != ERR_OK)
			return err->code;
		row->until_ms =
			now_ms + (duration_ms < LOGIN_LINK_MS ? duration_ms : LOGIN_LINK_MS);
		*out = row;
		return ERR_OK;
	}
	return err_set(err, ERR_LIMIT, 0,
		"%d login links and sessions are valid, which is the limit; pgregentctl ui --logout ends them",
		LOGINS_MAX);
}

enum err_code login_start_session(struct login *link, int64_t now_ms,
	char out_secret[static LOGIN_SECRET_TEXT], struct err *err)
{
	link->until_ms = 0;
	if (new_secret(link, out_secret, err) != ERR_OK)
		return err->code;
	link->kind = LOGIN_SESSION;
	link->until_ms = now_ms + link->duration_ms;
	return ERR_OK;
}

/* The time that a comparison of hashes takes reveals nothing about a secret. */
struct login *logins_find(
	struct logins *all, enum login_kind kind, const char *secret, int64_t now_ms)
{
	uint8_t hash[LOGIN_HASH_BYTES];
	if (secret == NULL || !hash_text(secret, hash))
		return NULL;
	for (struct login *row = all->rows; row < all->rows + LOGINS_MAX; row++) {
		if (row->until_ms > now_ms && row->kind == kind &&
			memcmp(row->hash, hash, sizeof(hash)) == 0)
			return row;
	}
	return NULL;
}

bool logins_has_session(const struct logins *all, uint64_t id, int64_t now_ms)
{
	for (const struct login *row = all->rows; row < all->rows + LOGINS_MAX; row++) {
		if (row->id == id)
			return row->kind == LOGIN_SESSION && row->until_ms > now_ms;
	}
	return false;
}

unsigned logins_end_all(struct logins *all, int64_t now_ms)
{
	unsigned count = 0;
	for (struct login *row = all->rows; row < all->rows + LOGINS_MAX; row++) {
		count += row->until_ms > now_ms;
		row->until_ms = 0;
	}
	return count;
}

bool logins_password_changed(struct logins *all, const char *password)
{
	uint8_t hash[LOGIN_HASH_BYTES] = { 0 };
	bool same =
		hash_text(password, hash) && memcmp(hash, all->password_hash, sizeof(hash)) == 0;
	memcpy(all->password_hash, hash, sizeof(hash));
	return !same;
}
