/* The value of a member key as a service of Consul. Pure. */
#pragma once
#include <jansson.h>
#include <stdbool.h>

#include "common/core/err.h"
#include "common/core/limits.h"

#define CONSUL_SERVICE_NAME 231

struct consul_service_words {
	char name[CONSUL_SERVICE_NAME]; /* of the service, which all members share */
	char id[2 * LIMIT_NAME + 1];	/* of this member's */
	json_t *tags;			/* sorted; owned */
	char interval[32], tls_name[256];
	int64_t forget_ms; /* a service that fails for so long is removed */
};

enum consul_member_state {
	CONSUL_MEMBER_RUNNING,
	CONSUL_MEMBER_STOPPED,
	CONSUL_MEMBER_ELSE, /* starting, copying, ... */
};

struct consul_member {
	enum consul_member_state state;
	char role[24], host[256]; /* host: of PostgreSQL */
	int port;
	char api[LIMIT_URL]; /* "http://10.0.0.1:8008" */
};

/* Of the configuration; out's former tags are freed. */
MUST_USE enum err_code consul_service_words(struct consul_service_words *out, const json_t *section,
	const char *scope, const char *member, int64_t forget_ms, struct err *err);
void consul_service_words_done(struct consul_service_words *w);
/* False: something that a service needs is not there. */
MUST_USE bool consul_member_read(const json_t *value, struct consul_member *out);
/* What the agent is told. */
json_t *consul_member_service(const struct consul_member *m, const struct consul_service_words *w);
