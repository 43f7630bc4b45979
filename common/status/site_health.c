/* See site_health.h. */
#include "common/status/site_health.h"

#include "common/status/assessment.h"

static void add_loss(const json_t *site, struct buf *text)
{
	const json_t *lag = json_object_get(site, "lag_bytes");
	if (json_integer_value(lag) > 0) {
		text_of_bytes(json_integer_value(lag), text);
		buf_adds(text, " of WAL");
	} else if (json_is_integer(lag)) {
		buf_adds(text, "no commit");
	} else if (is_true(site, "follows")) {
		buf_adds(text,
			"the commits that have not arrived; that server could not be asked for its LSN");
	} else {
		buf_adds(text, "every commit since it stopped following");
	}
}

static void describe_remote(const json_t *site, struct buf *text)
{
	const char *name = json_path_str(site, "name"), *why = json_path_str(site, "data_replaced");
	buf_adds(text, is_true(site, "follows") ? "this cluster follows "
						: "this cluster does not stream from ");
	buf_add_shown(text, name != NULL ? name : "the remote primary");
	if (why != NULL) {
		buf_adds(text, ": ");
		buf_add_shown(text, why);
	}
	buf_adds(text, "; a promotion here would lose ");
}

json_t *site_health_assess(const json_t *leader)
{
	AUTO(buf) text = BUF_INIT(ENTRY_TEXT_BYTES);
	const json_t *site = json_object_get(leader, "site_replication");
	if (!json_is_object(site))
		return NULL;
	if (str_eq(json_path_str(site, "role"), "primary")) {
		describe_remote(site, &text);
	} else {
		buf_add_shown(&text, json_path_or_empty(site, "name"));
		buf_adds(&text, is_true(site, "follows") ? " follows" : " does not follow");
		buf_adds(&text, "; a promotion there would lose ");
	}
	add_loss(site, &text);
	json_t *answer = assessment_answer(json_boolean(is_true(site, "follows")), &text);
	json_object_set(answer, "lag_bytes", json_object_get(site, "lag_bytes"));
	json_object_set(answer, "last_received", json_object_get(site, "last_received"));
	return answer;
}
