/* The login links of the web page, and the sessions that they start. They exist only in this
 * process's memory, and only as hashes. No I/O. Api process. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#include "common/core/err.h"

#define LOGINS_MAX	   64 /* unused links and sessions together */
#define LOGIN_LINK_MS	   300000
#define LOGIN_SECRET_BYTES 16
#define LOGIN_SECRET_TEXT  (2 * LOGIN_SECRET_BYTES + 1)
#define LOGIN_HASH_BYTES   32

enum login_kind { LOGIN_LINK, LOGIN_SESSION };

struct login {
	uint64_t id; /* names it in the log; a session keeps the ID of its link */
	enum login_kind kind;
	uint8_t hash[LOGIN_HASH_BYTES];
	int64_t until_ms;    /* 0 or past: the row is free */
	int64_t duration_ms; /* of the session */
};

struct logins {
	struct login rows[LOGINS_MAX];
	uint64_t last_id;
	uint8_t password_hash[LOGIN_HASH_BYTES];
};

/* Adds a link, which is valid for LOGIN_LINK_MS, but no longer than its session would be. */
MUST_USE enum err_code logins_add_link(struct logins *all, int64_t duration_ms, int64_t now_ms,
	char out_secret[static LOGIN_SECRET_TEXT], struct login **out, struct err *err);
/* Turns a link into a session with a new secret, because a browser's history keeps the link's. */
MUST_USE enum err_code login_start_session(struct login *link, int64_t now_ms,
	char out_secret[static LOGIN_SECRET_TEXT], struct err *err);
/* NULL: secret is NULL, unknown, expired or of the other kind. */
struct login *logins_find(
	struct logins *all, enum login_kind kind, const char *secret, int64_t now_ms);
bool logins_has_session(const struct logins *all, uint64_t id, int64_t now_ms);
/* Ends all links and sessions, and returns their number. */
unsigned logins_end_all(struct logins *all, int64_t now_ms);
/* Whether the REST API's password differs from that of the previous call. */
bool logins_password_changed(struct logins *all, const char *password);
