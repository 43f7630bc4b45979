/* Join tokens. A token has the address of a node's join port, the fingerprint of the cluster's DCS
 * authority, a secret and a checksum. The registry has only the secret's hash. No I/O.
 * pgregent-store and pgregent-setup. */
#pragma once
#include "common/core/buf.h"
#include "worker/programs/etcd/managed/pki.h"

#define TOKEN_SECRET_TEXT 33
#define TOKEN_ID_TEXT	  9
#define TOKEN_TEXT_MAX	  256
#define TOKENS_MAX	  64

struct token {
	char host[46];
	int port;
	char pin[PKI_HASH_TEXT], secret[TOKEN_SECRET_TEXT];
};

MUST_USE enum err_code token_draw_secret(struct token *t, struct err *err);
void token_format(const struct token *t, struct buf *out);
/* The message never quotes the text. */
MUST_USE enum err_code token_parse(const char *text, struct token *out, struct err *err);
void token_id(const char *secret, char out[static TOKEN_ID_TEXT]);
/* Also forgets the tokens that expired long ago. */
MUST_USE enum err_code token_register(
	json_t *registry, const char *secret, int64_t now_s, int64_t lifetime_s, struct err *err);
MUST_USE enum err_code token_check(
	const json_t *registry, const char *secret, int64_t now_s, struct err *err);
