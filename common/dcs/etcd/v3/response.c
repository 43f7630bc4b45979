/* The answers of etcd 3.0 to 3.6, by their words first, then by gRPC code, then by HTTP status:
 * several codes changed between versions, and several errors carry a wrong one. Worker
 * and ctl. */
#include "common/dcs/etcd/v3/response.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "common/core/str.h"
#include "common/dcs/etcd/v3/etcd3.h"

struct meaning {
	enum etcd_verdict verdict;
	bool undone;
	const char *hint;
};

#define GATEWAY                                                                                    \
	"no JSON gateway responds there: it is disabled (enable-grpc-gateway, which is off by default in a configuration file of etcd 3.4), or this is not a client port of etcd"

/* What the server writes in "message" or "error". */
static const struct {
	const char *words;
	struct meaning m;
} by_words[] = {
	{ "authentication is not enabled", { ETCD_SAYS_LOGIN_OFF, true, NULL } },
	{ "authentication failed", { ETCD_SAYS_REFUSED, true, "check username and password" } },
	{ "user name is empty",
		{ ETCD_SAYS_LOGIN, true, "etcd requires a username and a password" } },
	{ "invalid auth token", { ETCD_SAYS_LOGIN, true, NULL } },
	{ "revision of auth store is old", { ETCD_SAYS_LOGIN, true, NULL } },
	{ "permission denied",
		{ ETCD_SAYS_FORBIDDEN, true,
			"the user needs a role with readwrite on the keys of this cluster" } },
	{ "requested lease not found", { ETCD_SAYS_LEASE_GONE, true, NULL } },
	{ "database space exceeded",
		{ ETCD_SAYS_REFUSED, true,
			"etcd's disk quota is exceeded: compact and defragment etcd, then run etcdctl alarm disarm" } },
	{ "request is too large",
		{ ETCD_SAYS_REFUSED, true, "etcd accepts at most max-request-bytes" } },
	{ "message larger than max",
		{ ETCD_SAYS_REFUSED, true, "etcd accepts at most max-request-bytes" } },
	{ "too many requests", { ETCD_SAYS_ELSEWHERE, true,
				       "etcd is overloaded, usually because of a slow disk" } },
	{ "not supported for learner",
		{ ETCD_SAYS_ELSEWHERE, true,
			"this etcd member is a learner and serves requests only after etcdctl member promote" } },
	{ "corrupt cluster",
		{ ETCD_SAYS_ELSEWHERE, false,
			"the data of etcd's members differ (alarm CORRUPT): the wrong member must be replaced" } },
	{ "no leader", { ETCD_SAYS_ELSEWHERE, true, "this etcd member has no quorum" } },
	{ "not a primary lessor", { ETCD_SAYS_ELSEWHERE, true, NULL } },
	{ "raft proposal dropped", { ETCD_SAYS_ELSEWHERE, true, NULL } },
	{ "not capable", { ETCD_SAYS_ELSEWHERE, true, NULL } },
	{ "context deadline exceeded", { ETCD_SAYS_ELSEWHERE, false, NULL } },
	{ "request timed out", { ETCD_SAYS_ELSEWHERE, false, NULL } },
};

/* gRPC codes. Where nothing is certain, a write may have been carried out. */
static const struct meaning by_code[] = {
	[1] = { ETCD_SAYS_ELSEWHERE, false, NULL },  /* cancelled: the server stops */
	[2] = { ETCD_SAYS_ELSEWHERE, false, NULL },  /* unknown */
	[3] = { ETCD_SAYS_REFUSED, true, NULL },     /* bad request */
	[4] = { ETCD_SAYS_ELSEWHERE, false, NULL },  /* too late */
	[5] = { ETCD_SAYS_REFUSED, true, NULL },     /* not found */
	[6] = { ETCD_SAYS_REFUSED, true, NULL },     /* exists */
	[7] = { ETCD_SAYS_FORBIDDEN, true, NULL },   /* no right to it */
	[8] = { ETCD_SAYS_ELSEWHERE, true, NULL },   /* a limit is reached */
	[9] = { ETCD_SAYS_ELSEWHERE, true, NULL },   /* not in this state of the member */
	[10] = { ETCD_SAYS_ELSEWHERE, false, NULL }, /* aborted */
	[11] = { ETCD_SAYS_REFUSED, true, NULL },    /* out of range */
	[12] = { ETCD_SAYS_ELSEWHERE, true, NULL },  /* this version cannot do it */
	[13] = { ETCD_SAYS_ELSEWHERE, false, NULL }, /* fault in the server */
	[14] = { ETCD_SAYS_ELSEWHERE, false, NULL }, /* not available */
	[15] = { ETCD_SAYS_ELSEWHERE, false, NULL }, /* data lost */
	[16] = { ETCD_SAYS_LOGIN, true, NULL },
};

#define EVERY_TIME "if this happens every time, "
#define NO_TLS	   EVERY_TIME "the port does not use TLS: protocol: http is needed"

/* Answers that are no JSON, and failures below HTTP: other programs speak here. */
static const struct {
	const char *words, *hint;
} by_foreign_words[] = {
	{ "CommonName of client",
		"while etcd has authentication on, its gateway refuses client certificates with a common name (CN): one without is needed" },
	{ "Host header was unrecognized",
		"etcd serves only the names in its host-whitelist: add the one that is used here" },
	{ "to an HTTPS server", "the port uses TLS: protocol: https is needed" },
	{ "HTTP/0.9",
		"the port does not serve HTTP: it is etcd's gRPC-only client port (use the one of listen-client-http-urls), or another service" },
	{ "wrong version number", "the port does not use TLS: protocol: http is needed" },
	{ "SSL_ERROR_SYSCALL", NO_TLS },
	{ "packet length too long", "the port does not use TLS: protocol: http is needed" },
	{ "self-signed certificate", "cacert must name the authority that signed it" },
	{ "self signed certificate", "cacert must name the authority that signed it" },
	{ "unable to get local issuer", "cacert must name the authority that signed it" },
	{ "no alternative certificate subject name",
		"the server's certificate does not match the configured host name" },
	{ "certificate has expired",
		"the certificate of the server must be renewed, or the clock of this node is wrong" },
	{ "certificate required", "etcd requires a client certificate: set cert and key" },
	{ "bad certificate",
		"etcd requires a client certificate that it trusts: check cert and key" },
	{ "unknown ca", "etcd does not trust the client certificate: cert and key" },
	{ "Empty reply from server", EVERY_TIME
		"the port may use TLS (protocol: https is needed), or belong to another service" },
};

static const char *foreign_hint(const char *text)
{
	for (size_t i = 0; i < ARRAY_LEN(by_foreign_words); i++) {
		if (strstr(text, by_foreign_words[i].words) != NULL)
			return by_foreign_words[i].hint;
	}
	return NULL;
}

static void read_foreign(const struct http_reply *r, struct etcd_said *out)
{
	char words[sizeof(out->text)];
	str_copy_first_line(out->text, sizeof(out->text), r->body, r->len);
	memcpy(words, out->text, sizeof(words));
	(void)snprintf(out->text, sizeof(out->text), "HTTP %ld%s%s", r->status,
		words[0] != '\0' ? ": " : "", words);
	out->verdict = ETCD_SAYS_ELSEWHERE;
	/* A proxy that lost its server does not know what became of the request. */
	out->undone = r->status >= 400 && r->status < 500 && r->status != 408 && r->status != 499;
	out->wrong_path = r->status == 404;
	out->hint = foreign_hint(words);
	if (out->hint == NULL && r->status == 404)
		out->hint = GATEWAY;
	else if (out->hint == NULL && r->status < 400)
		out->hint = "the response is not from etcd: another service listens on that port";
}

/* Three shapes of the same thing: of 3.2, of 3.3 to 3.5, of 3.6. */
static const char *words_of(const json_t *body, int64_t *code)
{
	const json_t *eo = json_object_get(body, "error");
	const char *places[] = { json_string_value(json_object_get(body, "message")),
		json_string_value(eo), json_string_value(json_object_get(eo, "message")),
		json_string_value(json_object_get(body, "Error")) };
	const json_t *codes[] = { json_object_get(body, "code"), json_object_get(eo, "grpc_code"),
		json_object_get(eo, "code"), json_object_get(body, "Code") };
	const char *text = NULL;
	*code = 0;
	for (size_t i = 0; i < ARRAY_LEN(places) && text == NULL; i++)
		text = places[i];
	for (size_t i = 0; i < ARRAY_LEN(codes) && *code == 0; i++)
		*code = etcd_int(codes[i]);
	return text != NULL ? text : "error without a message";
}

/* A status without a code that we know, as etcd's gateway would have made it of one. */
static int64_t code_of_status(long status)
{
	switch (status) {
	case 401: return 16;
	case 403: return 7;
	case 404: return 12;
	case 408:
	case 499: return 1;
	case 412: return 9;
	case 429: return 8;
	default: return status >= 400 && status < 500 ? 3 : 2;
	}
}

static void read_error(const struct http_reply *r, const json_t *body, struct etcd_said *out)
{
	int64_t code;
	const char *text = words_of(body, &code);
	str_copy_first_line(out->text, sizeof(out->text), text, strlen(text));
	bool foreign = code <= 0 || code >= (int64_t)ARRAY_LEN(by_code);
	if (foreign)
		code = code_of_status(r->status);
	struct meaning m = by_code[code];
	for (size_t i = 0; i < ARRAY_LEN(by_words); i++) {
		if (strstr(text, by_words[i].words) != NULL) {
			m = by_words[i].m;
			break;
		}
	}
	/* The gateway of 3.6 says so of a path that it does not know. */
	if (strcasecmp(text, "Not Found") == 0 || (foreign && r->status == 404)) {
		m = (struct meaning){ ETCD_SAYS_ELSEWHERE, true, GATEWAY };
		out->wrong_path = true;
	}
	out->verdict = m.verdict;
	out->undone = m.undone;
	out->hint = m.hint;
}

/* A server that just stops may look the same. */
bool etcd_said_doubtful(const struct etcd_said *s)
{
	return s->hint != NULL && str_starts(s->hint, EVERY_TIME);
}

void etcd_read_answer(const struct http_reply *r, const json_t *body, struct etcd_said *out)
{
	*out = (struct etcd_said){ .verdict = ETCD_SAYS_OK };
	if (r->status == 0) {
		str_copy_first_line(out->text, sizeof(out->text), r->text, strlen(r->text));
		out->verdict = ETCD_SAYS_ELSEWHERE;
		out->undone = r->unsent;
		out->hint = foreign_hint(r->text);
	} else if (!json_is_object(body) || (r->status != 200 && r->status < 400)) {
		read_foreign(r, out);
	} else if (r->status >= 400 || json_object_get(body, "error") != NULL) {
		read_error(r, body, out);
	}
}

void etcd_read_call_answer(const struct http_reply *r, const json_t *body, struct etcd_said *out)
{
	etcd_read_answer(r, body, out);
	/* etcd omits false and 0, so a proxy's {} would be a failed compare or an expired lease. */
	if (out->verdict == ETCD_SAYS_OK && !json_is_object(json_object_get(body, "header")) &&
		!json_is_object(json_object_get(body, "result")))
		read_foreign(r, out);
}

void etcd_said_text(const struct etcd_said *s, char *out, size_t len)
{
	(void)snprintf(out, len, "%s%s%s", s->text, s->hint != NULL ? ": " : "",
		s->hint != NULL ? s->hint : "");
}
