/* The checks of request bodies. See validate_body.h. */
#include "api/validate_body.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "api/snapshot.h"
#include "common/config/value.h"
#include "common/core/str.h"
#include "common/core/text_input.h"
#include "common/ext/json.h"
#include "common/model/timestamp.h"

static void PRINTF(3, 4) say(struct verdict *v, unsigned status, const char *fmt, ...)
{
	va_list ap;
	va_start(ap, fmt);
	v->status = status;
	vsnprintf(v->text, sizeof(v->text), fmt, ap);
	va_end(ap);
}

bool validate_object(const char *body, size_t len, bool has_length, bool optional, json_t **out,
	struct verdict *v)
{
	struct err err = ERR_INIT;
	if (optional && (!has_length || len == 0)) {
		*out = json_object();
		return *out != NULL;
	}
	v->page = true;
	if (!has_length) {
		say(v, 411, "Client must specify Content-Length");
		return false;
	}
	AUTO(buf) text = BUF_INIT(2 * len + 1);
	json_t *parsed = text_input_decode(body, len, &text, &err) == ERR_OK
				 ? json_read(buf_str(&text), text.len, &err)
				 : NULL;
	if (!json_is_object(parsed) || (!optional && json_object_size(parsed) == 0)) {
		say(v, 400, "%s",
			parsed == NULL		  ? err.text
			: !json_is_object(parsed) ? "the body must be a JSON object"
						  : "the body must not be an empty object");
		json_decref(parsed);
		return false;
	}
	v->page = false;
	*out = parsed;
	return true;
}

/* A value of a type that the key does not have: the answer names both and what is allowed. */
static void refuse_type(
	struct verdict *v, const char *allowed, const char *key, const json_t *value)
{
	AUTO_FREE char *shown = json_python(value);
	say(v, 400, "%s, not %s=%.120s", allowed, key, shown != NULL ? shown : "?");
}

/* When it is to happen. True: *iso is the normalised time. */
static bool schedule_ok(const json_t *value, const char *action, const struct validate_env *env,
	char iso[static 40], struct verdict *v)
{
	struct timestamp t;
	const char *text = json_string_value(value);
	if (text == NULL || !timestamp_parse(text, TIMESTAMP_STRICT, &t))
		say(v, 422,
			"Unable to parse scheduled timestamp. It should be in an unambiguous "
			"format, "
			"e.g. ISO 8601");
	else if (!t.has_zone)
		say(v, 400, "Timezone information is mandatory for the scheduled %s", action);
	else if (t.wall_us < env->now_wall_us)
		say(v, 422, "Cannot schedule %s in the past", action);
	else {
		timestamp_iso(&t, iso);
		return true;
	}
	return false;
}

/* ---- switchover, failover ---- */

struct handover {
	char leader[LIMIT_NAME], candidate[LIMIT_NAME];
	const char *action;
	bool scheduled;
	char iso[40];
};

/* Somebody who could take over: line 13 (synchronous ones only) and line 14. */
static bool some_candidate(const json_t *cluster, const char *leader, bool only_sync)
{
	size_t i;
	json_t *m;
	json_array_foreach(json_object_get(cluster, "members"), i, m)
	{
		const char *name = json_string_value(json_object_get(m, "name"));
		if (name == NULL)
			continue;
		if (only_sync && snapshot_is_sync(cluster, name))
			return true;
		const char *url =
			json_string_value(json_object_get(json_object_get(m, "data"), "api_url"));
		if (!only_sync && (leader == NULL || (!str_eq(name, leader) && url != NULL)))
			return true;
	}
	return false;
}

/* Lines 10 to 14: only immediate requests. */
static void possible(const struct handover *h, const struct validate_env *env, struct verdict *v)
{
	const char *holder = snapshot_leader(env->cluster);
	bool sync = env->sync == SYNC_PRIORITY;
	if (h->leader[0] != '\0' && !str_eq(h->leader, holder))
		say(v, 412, "leader name does not match");
	else if (h->candidate[0] != '\0' && strcmp(h->action, "switchover") == 0 && sync &&
		 !snapshot_is_sync(env->cluster, h->candidate))
		say(v, 412, "candidate name does not match with sync_standby");
	else if (h->candidate[0] != '\0' && snapshot_member(env->cluster, h->candidate) == NULL)
		say(v, 412, "candidate does not exists");
	else if (h->candidate[0] == '\0' && sync && !some_candidate(env->cluster, holder, true))
		say(v, 412, "%s is not possible: can not find sync_standby", h->action);
	else if (h->candidate[0] == '\0' && !sync && !some_candidate(env->cluster, holder, false))
		say(v, 412, "%s is not possible: cluster does not have members except leader",
			h->action);
}

/* A name in the body: absent, null and "" are the same. A whole number is its text, as members may
 * be called so; what else is no text is refused, as 1.10 would have become "1.1" on its way. */
static bool name_of(
	const json_t *body, const char *key, char out[static LIMIT_NAME], struct verdict *v)
{
	const json_t *value = json_object_get(body, key);
	char allowed[80];
	out[0] = '\0';
	if (value == NULL || json_is_null(value))
		return true;
	if (!json_is_string(value) && !json_is_integer(value)) {
		snprintf(
			allowed, sizeof(allowed), "%s must be the name of a member, a string", key);
		refuse_type(v, allowed, key, value);
	} else if (!json_text(value, out, LIMIT_NAME)) {
		say(v, 400, "%s: a name has at most %d bytes", key, LIMIT_NAME - 1);
	}
	return v->status == 0;
}

/* Not given: null and "" too. Any other value is a condition, which must not get lost: false or 0
 * is a time that cannot be read. */
static bool time_given(const json_t *value)
{
	const char *text = json_string_value(value);
	return value != NULL && !json_is_null(value) && (text == NULL || text[0] != '\0');
}

/* Lines 1 to 9. */
static void handover_checks(struct handover *h, bool failover, const json_t *scheduled_at,
	const struct validate_env *env, struct verdict *v)
{
	h->scheduled = time_given(scheduled_at);
	if (failover && h->candidate[0] == '\0')
		say(v, 400, "Failover could be performed only to a specific candidate");
	else if (!failover && h->leader[0] == '\0')
		say(v, 400, "Switchover could be performed only from a specific leader");
	else if (h->scheduled && failover)
		say(v, 400, "Failover can't be scheduled");
	else if (h->scheduled && env->paused)
		say(v, 400, "Can't schedule switchover in the paused state");
	else if (h->scheduled && !schedule_ok(scheduled_at, "switchover", env, h->iso, v))
		return;
	else if (env->paused && h->candidate[0] == '\0')
		say(v, 400,
			"Switchover is possible only to a specific candidate in a paused state");
	else if (strcmp(h->leader, h->candidate) == 0)
		say(v, 400, "Switchover target and source are the same");
}

/* A truth word, as text or as the value that reads so; null and "" are no. */
static bool word_of(const json_t *body, const char *key, bool *out, struct verdict *v)
{
	const json_t *value = json_object_get(body, key);
	char text[16];
	if (value == NULL || json_is_null(value) || str_eq(json_string_value(value), ""))
		return true;
	bool yes = false;
	if (!json_text(value, text, sizeof(text)) || !value_parse_bool(text, &yes)) {
		char allowed[80];
		snprintf(allowed, sizeof(allowed), "%s must be true or false", key);
		refuse_type(v, allowed, key, value);
		return false;
	}
	*out = *out || yes;
	return true;
}

void validate_switchover(
	const json_t *body, bool failover, const struct validate_env *env, struct verdict *out)
{
	struct handover h = { .action = failover ? "failover" : "switchover" };
	bool allow_slot_loss = false, terminates = false;
	if (!name_of(body, "leader", h.leader, out) ||
		!word_of(body, "allow_slot_loss", &allow_slot_loss, out) ||
		!word_of(body, "terminate_transactions", &terminates, out) ||
		!name_of(body, "candidate", h.candidate, out))
		return;
	if (h.candidate[0] == '\0' && !name_of(body, "member", h.candidate, out))
		return;
	handover_checks(&h, failover, json_object_get(body, "scheduled_at"), env, out);
	/* A failover from a named leader is a switchover from here on. */
	if (failover && h.leader[0] != '\0')
		h.action = "switchover";
	if (out->status == 0 && !h.scheduled)
		possible(&h, env, out);
	if (out->status != 0)
		return;
	out->forward = json_object();
	if (h.leader[0] != '\0')
		json_object_set_new(out->forward, "leader", json_string(h.leader));
	if (h.candidate[0] != '\0')
		json_object_set_new(out->forward, "candidate", json_string(h.candidate));
	if (h.scheduled)
		json_object_set_new(out->forward, "scheduled_at", json_string(h.iso));
	if (allow_slot_loss)
		json_object_set_new(out->forward, "allow_slot_loss", json_true());
	if (terminates)
		json_object_set_new(out->forward, "terminate_transactions", json_true());
}

/* ---- restart ---- */

static const char version_rule[] = "Invalid PostgreSQL version format: X.Y or X.Y.Z is accepted";
static const char role_rule[] =
	"PostgreSQL role should be either primary, standby_leader, or replica";
static const char timeout_rule[] = "Timeout should be a positive number of seconds";

/* Two parts from 10 on, three parts before; all numbers. A JSON number is refused: 12.10 arrives as
 * 12.1, which is another version. */
static bool version_ok(const json_t *value, struct verdict *v)
{
	const char *text = json_string_value(value);
	if (text == NULL) {
		refuse_type(v, version_rule, "postgres_version", value);
		return false;
	}
	unsigned part[3] = { 0 }, n = 1;
	bool numeric = text[0] != '\0';
	for (const char *p = text; *p != '\0'; p++) {
		if (*p == '.') {
			n++;
			numeric = numeric && p != text && p[1] != '.' && p[1] != '\0';
		} else if (*p >= '0' && *p <= '9' && (n > 3 || part[n - 1] < 10)) {
			if (n <= 3)
				part[n - 1] = part[n - 1] * 10 + (unsigned)(*p - '0');
		} else {
			numeric = false; /* also a part above 99, which no version has */
		}
	}
	if (!numeric)
		say(v, 400, "Invalid PostgreSQL version: %.100s", text);
	else if (n < 2 || n > 3 || (n == 2 && part[0] < 10))
		say(v, 400, "%s: %.100s", version_rule, text);
	return v->status == 0;
}

static bool role_ok(const json_t *value, struct verdict *v)
{
	const char *word = json_string_value(value);
	if (word == NULL)
		refuse_type(v, role_rule, "role", value);
	else if (!str_eq(word, "primary") && !str_eq(word, "standby_leader") &&
		 !str_eq(word, "replica"))
		say(v, 400, "%s", role_rule);
	return v->status == 0;
}

static bool timeout_ok(const json_t *value, int64_t *seconds, struct verdict *v)
{
	char text[64];
	if (!json_is_string(value) && !json_is_number(value))
		refuse_type(v, timeout_rule, "timeout", value);
	else if (!json_text(value, text, sizeof(text)) || !value_parse_int(text, "s", seconds) ||
		 *seconds <= 0)
		say(v, 400, "%s", timeout_rule);
	return v->status == 0;
}

static bool restart_filter(const json_t *body, const char *key, const json_t *value,
	const struct validate_env *env, struct verdict *v)
{
	char iso[40];
	int64_t seconds = 0;
	json_t *forward = NULL;
	bool ok = true;
	if (strcmp(key, "schedule") == 0) {
		ok = schedule_ok(value, "restart", env, iso, v);
		forward = ok ? json_string(iso) : NULL;
	} else if (strcmp(key, "role") == 0) {
		ok = role_ok(value, v);
	} else if (strcmp(key, "postgres_version") == 0) {
		ok = version_ok(value, v);
	} else if (strcmp(key, "timeout") == 0) {
		ok = timeout_ok(value, &seconds, v);
		forward = ok ? json_integer(seconds) : NULL;
	} else if (strcmp(key, "terminate_transactions") == 0) {
		bool terminates = false;
		ok = word_of(body, key, &terminates, v);
		forward = json_boolean(terminates);
	} else if (strcmp(key, "restart_pending") != 0) {
		say(v, 400, "Unknown filter for the scheduled restart: %.200s", key);
		ok = false;
	}
	if (!ok)
		return false;
	if (forward == NULL)
		forward = json_deep_copy(value);
	/* A condition that is not passed on would be a restart without it. */
	if (json_object_set_new(v->forward, key, forward) < 0)
		say(v, 500, "no memory");
	return v->status == 0;
}

void validate_restart(const json_t *body, const struct validate_env *env, struct verdict *out)
{
	if (env->paused && json_object_get(body, "schedule") != NULL) {
		say(out, 500, "Can't schedule restart in the paused state");
		return;
	}
	out->forward = json_object();
	const char *key;
	json_t *value;
	json_object_foreach((json_t *)body, key, value)
	{
		if (!restart_filter(body, key, value, env, out)) {
			json_decref(out->forward);
			out->forward = NULL;
			return;
		}
	}
}

/* ---- others ---- */

void validate_reinitialize(const json_t *body, struct verdict *out)
{
	bool force = false, from_leader = false;
	if (word_of(body, "force", &force, out) &&
		word_of(body, "from_leader", &from_leader, out) &&
		word_of(body, "from-leader", &from_leader, out))
		out->forward = json_pack("{s:b, s:b}", "force", force, "from_leader", from_leader);
}

/* A whole number, also as text, from 0 on. */
static json_t *whole(const json_t *value)
{
	char text[32];
	int64_t n;
	if ((json_is_integer(value) || json_is_string(value)) &&
		json_text(value, text, sizeof(text)) && str_to_i64(text, &n) && n >= 0)
		return json_integer(n);
	return NULL;
}

static void failsafe_slots(const json_t *slots, struct verdict *out)
{
	static const char rule[] = "slots must be an object of slot names and positions";
	json_t *own = json_object();
	const char *name;
	json_t *position;
	if (!json_is_object(slots))
		refuse_type(out, rule, "slots", slots);
	json_object_foreach((json_t *)slots, name, position)
	{
		json_t *n = json_is_null(position) ? json_integer(0) : whole(position);
		if (n == NULL) {
			refuse_type(out, rule, "slots", slots);
			break;
		}
		json_object_set_new(own, name, n);
	}
	json_object_set_new(out->forward, "slots", own);
}

void validate_failsafe(const json_t *body, struct verdict *out)
{
	static const char *const required[] = { "name", "conn_url", "api_url" };
	const json_t *slots = json_object_get(body, "slots"), *ttl = json_object_get(body, "ttl");
	char rule[80];
	out->forward = json_object();
	for (unsigned i = 0; i < ARRAY_LEN(required) && out->status == 0; i++) {
		json_t *value = json_object_get(body, required[i]);
		snprintf(rule, sizeof(rule), "%s is required and must be a string", required[i]);
		if (value == NULL)
			say(out, 400, "%s", rule);
		else if (!json_is_string(value))
			refuse_type(out, rule, required[i], value);
		else
			json_object_set(out->forward, required[i], value);
	}
	if (out->status == 0 && slots != NULL && !json_is_null(slots))
		failsafe_slots(slots, out);
	/* How long the sender holds our word to be good: a shorter one of ours would be broken. */
	if (out->status == 0 && ttl != NULL) {
		json_t *seconds = whole(ttl);
		if (seconds != NULL)
			json_object_set_new(out->forward, "ttl", seconds);
		else
			refuse_type(out, "ttl must be a whole number of seconds", "ttl", ttl);
	}
	if (json_is_object(json_object_get(body, "to")))
		json_object_set(out->forward, "to", json_object_get(body, "to"));
	/* The request is valid without these two, so a wrong one is only left out. */
	static const char *const position[] = { "lsn", "timeline" };
	for (unsigned i = 0; i < ARRAY_LEN(position); i++) {
		json_t *number = whole(json_object_get(body, position[i]));
		if (number != NULL)
			json_object_set_new(out->forward, position[i], number);
	}
	if (out->status != 0) {
		out->page = true;
		json_decref(out->forward);
		out->forward = NULL;
	}
}
