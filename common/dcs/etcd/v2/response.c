/* The answers of etcd's API v2 by their errorCode. What has none comes from elsewhere: a network, a
 * proxy, an etcd without that API. Worker and ctl. */
#include "common/dcs/etcd/v2/response.h"

#include <stdio.h>
#include <string.h>

#include "common/dcs/etcd/v3/response.h"
#include "common/dcs/etcd/endpoints.h"
#include "common/ext/json.h"

#define NO_API                                                                                     \
	"API v2 is not available (off by default since etcd 3.4, removed in 3.6): rename the section to etcd3; a running cluster's keys are not migrated: docs/by-hand/migrate.md"
#define LOGIN "etcd requires a username and a password with access to this cluster's keys"

static const struct {
	int code;
	enum etcd2_verdict verdict;
	bool undone;
	const char *hint;
} by_code[] = {
	{ 100, ETCD2_ABSENT, true, NULL },
	{ 101, ETCD2_COMPARE, true, NULL },
	{ 105, ETCD2_COMPARE, true, NULL },
	{ 110, ETCD2_DENIED, true, LOGIN },
	/* Without a quorum it says so after some seconds, and may still find one. */
	{ 300, ETCD2_ELSEWHERE, false, NULL },
	{ 301, ETCD2_ELSEWHERE, false, "this etcd member has no quorum" },
	{ 400, ETCD2_CLEARED, true, NULL },
	{ 401, ETCD2_CLEARED, true, NULL },
};

static void read_foreign(const struct http_reply *r, const json_t *body, struct etcd2_said *out)
{
	struct etcd_said s;
	etcd_read_answer(r, r->status >= 400 ? body : NULL, &s);
	memcpy(out->text, s.text, sizeof(out->text));
	out->verdict = ETCD2_ELSEWHERE;
	out->undone = s.undone;
	out->hint = s.hint;
	if (r->status == 404) {
		out->verdict = ETCD2_NO_API;
		out->undone = true;
		out->hint = NO_API;
	} else if (r->status == 401 || r->status == 403) {
		out->verdict = ETCD2_DENIED;
		out->undone = true;
		out->hint = LOGIN;
	}
}

void etcd2_read_answer(const struct http_reply *r, const json_t *body, struct etcd2_said *out)
{
	int64_t code = etcd_int(json_object_get(body, "errorCode"));
	*out = (struct etcd2_said){ .verdict = ETCD2_OK };
	if (json_path_str(body, "action") != NULL && code == 0 &&
		(r->status == 200 || r->status == 201))
		return;
	if (code == 0) {
		read_foreign(r, body, out);
		return;
	}
	const char *message = json_path_str(body, "message"), *cause = json_path_str(body, "cause");
	(void)snprintf(out->text, sizeof(out->text), "%.70s: %.80s",
		message != NULL ? message : "error without a message", cause != NULL ? cause : "");
	for (char *p = out->text; *p != '\0'; p++)
		*p = (unsigned char)*p < ' ' || *p == 0x7f ? ' ' : *p;
	for (size_t i = 0; i < ARRAY_LEN(by_code); i++) {
		if (by_code[i].code == code) {
			out->verdict = by_code[i].verdict;
			out->undone = by_code[i].undone;
			out->hint = by_code[i].hint;
			return;
		}
	}
	/* A fault in the server tells nothing; all others are of the request. */
	out->undone = r->status >= 400 && r->status < 500;
	out->verdict = out->undone ? ETCD2_DENIED : ETCD2_ELSEWHERE;
}

bool etcd2_read_node(const json_t *node, struct etcd2_node *out)
{
	const json_t *value = json_object_get(node, "value");
	*out = (struct etcd2_node){ .key = json_string_value(json_object_get(node, "key")),
		.value = json_is_string(value) ? json_string_value(value) : "",
		.value_len = json_string_length(value),
		.created = etcd_int(json_object_get(node, "createdIndex")),
		.modified = etcd_int(json_object_get(node, "modifiedIndex")),
		.is_dir = json_is_true(json_object_get(node, "dir")) };
	return out->key != NULL && out->modified > 0;
}
