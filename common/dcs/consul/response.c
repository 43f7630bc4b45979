/* The answers of Consul, by their words. See response.h. Worker and ctl. */
#include "common/dcs/consul/response.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/limits.h"
#include "common/core/str.h"
#include "common/dcs/view.h"
#include "common/ext/b64.h"
#include "common/ext/json.h"

#define FOREIGN "the response is not from Consul: another service listens on that port"
#define RIGHTS                                                                                     \
	"the token needs key_prefix and service_prefix of this cluster with write, and session_prefix \"\" with write"

static const struct {
	const char *words;
	enum consul_verdict verdict;
	bool undone;
	const char *hint;
} by_words[] = {
	{ "invalid session", CONSUL_SAYS_GONE, true, NULL },
	{ "due to lock delay", CONSUL_SAYS_DELAY, true, NULL },
	{ "Invalid Session TTL", CONSUL_SAYS_SHORT, true, NULL },
	{ "Permission denied", CONSUL_SAYS_REFUSED, true, RIGHTS },
	{ "ACL not found", CONSUL_SAYS_REFUSED, true,
		"Consul does not know the token: it was deleted, or has expired" },
	{ "ACL support disabled", CONSUL_SAYS_REFUSED, true, NULL },
	{ "Unknown service", CONSUL_SAYS_NONE, true, NULL },
	{ "too large", CONSUL_SAYS_REFUSED, true, "txn_max_req_len of Consul is the limit" },
	{ "byte limit", CONSUL_SAYS_REFUSED, true, "kv_max_value_size of Consul is the limit" },
	{ "No path to datacenter", CONSUL_SAYS_AGAIN, true,
		"consul.dc must name a datacenter that this agent can reach" },
	{ "No cluster leader", CONSUL_SAYS_AGAIN, true, "Consul's servers have lost their quorum" },
	{ "No known Consul servers", CONSUL_SAYS_AGAIN, true,
		"the local agent has not found a server" },
	{ "Missing node registration", CONSUL_SAYS_AGAIN, true,
		"the servers do not know the node of this agent: it has just started, or consul.dc names another datacenter" },
	{ "Missing check", CONSUL_SAYS_AGAIN, true,
		"consul.checks names a health check that this node does not have" },
	{ "is in critical state", CONSUL_SAYS_AGAIN, true,
		"a health check in consul.checks fails on this node" },
};

/* Of a transaction: each says that a condition did not hold. */
static const char *const conflicts[] = { "failed session check", "failed index check",
	"failed to check session", "failed to check index", "lock is already held", "\" exists",
	"doesn't exist" };

static const struct {
	const char *words, *hint;
} by_foreign_words[] = {
	{ "to an HTTPS server", "the port uses TLS: scheme: https is needed" },
	{ "wrong version number", "the port does not use TLS: scheme: http is needed" },
	{ "packet length too long", "the port does not use TLS: scheme: http is needed" },
	{ "self-signed certificate", "cacert must name the authority that signed it" },
	{ "self signed certificate", "cacert must name the authority that signed it" },
	{ "unable to get local issuer", "cacert must name the authority that signed it" },
	{ "no alternative certificate subject name",
		"the Consul agent's certificate does not match the configured host name" },
	{ "certificate has expired",
		"the certificate of the agent must be renewed, or the clock of this node is wrong" },
	{ "certificate required",
		"the Consul agent requires a client certificate: set cert and key" },
	{ "bad certificate",
		"the Consul agent requires a client certificate that it trusts: check cert and key" },
};

int64_t consul_duration_ms(const char *text)
{
	static const struct {
		const char *unit;
		double ms;
	} units[] = { { "ms", 1 }, { "s", 1000 }, { "m", 60000 }, { "h", 3600000 } };
	double sum = 0;
	while (isdigit((unsigned char)*text)) {
		char *end;
		double n = strtod(text, &end);
		size_t i = 0;
		while (i < ARRAY_LEN(units) && !str_starts(end, units[i].unit))
			i++;
		if (i == ARRAY_LEN(units))
			return 0;
		sum += n * units[i].ms;
		text = end + strlen(units[i].unit);
	}
	return sum < (double)LIMIT_WORD_MS * 24 ? (int64_t)sum : LIMIT_WORD_MS * 24LL;
}

/* "... must be between [10s=24h0m0s]" */
static int64_t min_ttl_ms(const char *text)
{
	const char *from = strchr(text, '[');
	int64_t ms = from != NULL ? consul_duration_ms(from + 1) : 0;
	return ms > 0 ? ms : CONSUL_TTL_MIN_MS;
}

static bool take_meaning(struct consul_said *out)
{
	for (size_t i = 0; i < ARRAY_LEN(by_words); i++) {
		if (strstr(out->text, by_words[i].words) == NULL)
			continue;
		out->verdict = by_words[i].verdict;
		out->undone = by_words[i].undone;
		out->hint = by_words[i].hint;
		if (out->verdict == CONSUL_SAYS_SHORT)
			out->min_ttl_ms = min_ttl_ms(out->text);
		return true;
	}
	return false;
}

/* One line for each step that failed. A condition comes before the write that it guards; a right
 * that is missing is said of every step, and is no conflict. */
static void read_txn(const json_t *errors, struct consul_said *out)
{
	const char *first = json_path_str(json_array_get(errors, 0), "What");
	str_copy_first_line(out->text, sizeof(out->text), first != NULL ? first : "refused",
		first != NULL ? strlen(first) : 7);
	out->undone = true;
	for (size_t i = 0; i < ARRAY_LEN(conflicts); i++) {
		if (strstr(out->text, conflicts[i]) != NULL) {
			out->verdict = CONSUL_SAYS_NO;
			return;
		}
	}
	if (!take_meaning(out))
		out->verdict = CONSUL_SAYS_REFUSED;
}

static void read_status(const struct http_reply *r, struct consul_said *out)
{
	if (take_meaning(out))
		return;
	if (r->status == 404) {
		out->verdict = CONSUL_SAYS_NONE;
		out->undone = true;
		return;
	}
	bool lasting = r->status >= 400 && r->status < 500 && r->status != 408 && r->status != 429;
	out->verdict = lasting ? CONSUL_SAYS_REFUSED : CONSUL_SAYS_AGAIN;
	out->undone = lasting || r->status == 429;
}

/* A proxy may return 200 by itself, so the body has to be what Consul returns for this path. */
static bool is_expected(const char *path, const struct http_reply *r, const json_t *body)
{
	if (strstr(path, "/v1/kv/") != NULL || strstr(path, "/v1/session/renew/") != NULL)
		return json_is_array(body);
	if (strstr(path, "/v1/txn") != NULL)
		return json_object_get(body, "Results") != NULL;
	return body != NULL || r->len == 0;
}

void consul_read_answer(
	const char *path, const struct http_reply *r, const json_t *body, struct consul_said *out)
{
	*out = (struct consul_said){ .verdict = CONSUL_SAYS_OK };
	const json_t *errors = json_object_get(body, "Errors");
	if (r->status == 0) {
		str_copy_first_line(out->text, sizeof(out->text), r->text, strlen(r->text));
		out->verdict = CONSUL_SAYS_AGAIN;
		out->undone = r->unsent;
	} else if (r->status != 200 && r->status < 400) {
		(void)snprintf(out->text, sizeof(out->text), "HTTP %ld", r->status);
		out->verdict = CONSUL_SAYS_AGAIN;
		out->hint = FOREIGN;
	} else if (json_array_size(errors) > 0) {
		read_txn(errors, out);
		return;
	} else if (r->status >= 400) {
		str_copy_first_line(out->text, sizeof(out->text), r->body, r->len);
		read_status(r, out);
	} else if (!is_expected(path, r, body)) {
		str_copy_first_line(out->text, sizeof(out->text), r->body, r->len);
		if (out->text[0] == '\0')
			(void)snprintf(out->text, sizeof(out->text), "HTTP 200 without a body");
		out->verdict = CONSUL_SAYS_AGAIN;
		out->hint = FOREIGN;
	}
	for (size_t i = 0; i < ARRAY_LEN(by_foreign_words) && out->hint == NULL; i++) {
		if (strstr(out->text, by_foreign_words[i].words) != NULL)
			out->hint = by_foreign_words[i].hint;
	}
}

int64_t consul_index(const struct http_reply *r)
{
	char text[24];
	int64_t n;
	return http_header(r, "X-Consul-Index", text, sizeof(text)) && str_to_i64(text, &n) && n > 0
		       ? n
		       : 0;
}

bool consul_txn_absent(const json_t *body)
{
	const json_t *errors = json_object_get(body, "Errors");
	size_t n = json_array_size(errors);
	for (size_t i = 0; i < n; i++) {
		const char *what = json_path_str(json_array_get(errors, i), "What");
		if (what == NULL || strstr(what, "doesn't exist") == NULL)
			return false;
	}
	return n > 0;
}

int64_t consul_txn_version(const json_t *body)
{
	const json_t *results = json_object_get(body, "Results");
	const json_t *last = json_array_get(results, json_array_size(results) - 1);
	return json_path_int(last, "KV.ModifyIndex");
}

/* False: no memory. */
static bool read_kv(const json_t *j, const char *key, struct dcs_kv *out)
{
	const char *value = json_path_str(j, "Value"), *session = json_path_str(j, "Session");
	*out = (struct dcs_kv){ .key = strdup(key), .version = json_path_int(j, "ModifyIndex") };
	/* What nobody will read is not kept; its size says so (decode). */
	bool huge = value != NULL && strlen(value) / 4 * 3 > LIMIT_DCS_VALUE;
	out->value = b64_decode(value != NULL && !huge ? value : "", &out->value_len);
	if (huge)
		out->value_len = LIMIT_DCS_VALUE + 1;
	if (session != NULL && !str_copy(out->session, sizeof(out->session), session))
		out->session[0] = '\0';
	return out->key != NULL && out->value != NULL;
}

int consul_read_kvs(const json_t *body, const char *prefix, struct dcs_kv **out)
{
	size_t n = json_array_size(body);
	struct dcs_kv *kvs = calloc(n + 1, sizeof(*kvs));
	unsigned count = 0;
	for (size_t i = 0; i < n && kvs != NULL; i++) {
		const json_t *j = json_array_get(body, i);
		const char *key = json_path_str(j, "Key");
		if (key == NULL || !str_starts(key, prefix))
			continue;
		/* A key that is left out would be one that nobody holds. */
		if (!read_kv(j, key + strlen(prefix), &kvs[count++])) {
			dcs_kvs_free(kvs, count);
			return -1;
		}
	}
	*out = kvs;
	return kvs != NULL ? (int)count : -1;
}
