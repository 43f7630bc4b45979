/* The actions of POST /pgregent/restore for this member's temporary copy. Each responds at once
 * with the state of the copy, and the client follows it with the action show. Worker process. */
#include <string.h>

#include "common/core/str.h"
#include "common/ext/json.h"
#include "worker/requests/parts.h"
#include "worker/server/backup/temporary_copy.h"
#include "worker/server/backup/verification.h"

void requests_describe_copy(struct requests *rq, json_t *out)
{
	const json_t *document = temporary_copy_peek(rq->server);
	json_object_set_new(
		out, COPY_DOCUMENT, document != NULL ? json_deep_copy(document) : json_null());
	if (!temporary_copy_is_known(rq->server))
		json_object_set_new(out, COPY_UNKNOWN, json_true());
}

static void respond(struct requests *rq, uint64_t id)
{
	json_auto_t *response = json_object();
	requests_describe_copy(rq, response);
	requests_answer_json(rq, id, response);
}

/* NULL: the body is valid. */
static const char *find_mistake(const json_t *body)
{
	const json_t *timeline = json_object_get(body, COPY_TIMELINE);
	const json_t *database = json_object_get(body, COPY_DATABASE);
	const char *text = json_path_or_empty(body, COPY_TARGET);
	struct restore_target target;
	if (strlen(text) >= RESTORE_TARGET_BYTES || !restore_target_parse(text, &target))
		return "target: latest, an LSN, a backup's label, or a time with its zone is allowed";
	if (timeline != NULL && (!json_is_integer(timeline) || json_integer_value(timeline) < 0 ||
					json_integer_value(timeline) > UINT32_MAX))
		return "timeline: a timeline ID is allowed";
	if (database != NULL &&
		(!json_is_string(database) || json_string_length(database) >= COPY_DATABASE_BYTES))
		return "database: a name of up to 63 bytes is allowed";
	return NULL;
}

static bool is_wanted(const json_t *document, json_t *wanted)
{
	const char *key;
	json_t *value;
	json_object_foreach(wanted, key, value)
	{
		if (!json_equal(json_object_get(document, key), value))
			return false;
	}
	return !str_eq(json_path_str(document, COPY_STATE), COPY_REMOVING);
}

void requests_copy(struct requests *rq, uint64_t id, const json_t *body)
{
	struct server *srv = rq->server;
	if (find_mistake(body) != NULL) {
		requests_answer(rq, id, 400, API_TEXT, find_mistake(body));
		return;
	}
	json_auto_t *wanted =
		json_pack("{s:s,s:I,s:s}", COPY_TARGET, json_path_or_empty(body, COPY_TARGET),
			COPY_TIMELINE, (json_int_t)json_path_int(body, COPY_TIMELINE),
			COPY_DATABASE, json_path_or_empty(body, COPY_DATABASE));
	bool exists = temporary_copy_exists(srv);
	if (json_is_true(json_object_get(body, COPY_REPLACE)) ||
		(!exists && temporary_copy_is_known(srv))) {
		temporary_copy_restore(srv, wanted);
		verification_give_way(srv);
	} else if (!exists) {
		requests_answer(rq, id, 503, API_TEXT, "the agent is still starting: try again");
		return;
	} else if (is_wanted(temporary_copy_peek(srv), wanted)) {
		temporary_copy_start(srv);
	} else {
		requests_answer(rq, id, 409, API_TEXT,
			"this member has another temporary copy: pgregentctl restore --remove-copy removes it");
		return;
	}
	respond(rq, id);
}

void requests_remove_copy(struct requests *rq, uint64_t id)
{
	temporary_copy_remove(rq->server);
	respond(rq, id);
}
