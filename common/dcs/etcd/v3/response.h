/* What an answer of etcd means for the request that it was given to, and what its user can do about
 * it. Pure, so that each version's answers are rows of a test. */
#pragma once
#include <stdbool.h>
#include <jansson.h>

#include "common/ext/http.h"

enum etcd_verdict {
	ETCD_SAYS_OK = 0,
	ETCD_SAYS_ELSEWHERE, /* not this member, or not now: the next one, later this one again */
	ETCD_SAYS_REFUSED,   /* a lasting no, the same from every member */
	ETCD_SAYS_LEASE_GONE,
	ETCD_SAYS_LOGIN,     /* the token is missing, ended, or older than a change of users */
	ETCD_SAYS_FORBIDDEN, /* no right to it; old servers say it of a token that ended, too */
	ETCD_SAYS_LOGIN_OFF, /* the server asks for no login */
};

struct etcd_said {
	enum etcd_verdict verdict;
	bool undone;	  /* the request was certainly not carried out */
	bool wrong_path;  /* there is no such call: another prefix, or no gateway */
	const char *hint; /* what to do, or NULL; lives for ever */
	char text[160];	  /* the server's own words */
};

/* body: the answer as JSON, NULL when it is none or there was no answer. */
void etcd_read_answer(const struct http_reply *r, const json_t *body, struct etcd_said *out);
/* The same for a call of the v3 API, whose success has a header, or a result in a stream. */
void etcd_read_call_answer(const struct http_reply *r, const json_t *body, struct etcd_said *out);
bool etcd_said_doubtful(const struct etcd_said *s); /* the hint holds only if it is so often */
/* The server's words, then what to do. */
void etcd_said_text(const struct etcd_said *s, char *out, size_t len);
