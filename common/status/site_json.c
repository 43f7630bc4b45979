/* See site_json.h. Pure. */
#include "common/status/site_json.h"

#include "common/core/str.h"
#include "common/ext/json.h"

static const char *const role_words[] = { [SITE_ROLE_NO_LEADER] = "no_leader",
	[SITE_ROLE_PRIMARY] = "primary",
	[SITE_ROLE_STANDBY_LEADER] = "standby_leader" };

json_t *site_order_encode(struct site_order order)
{
	return !order.known ? NULL
			    : json_pack("{s:b,s:I,s:I}", "primary", order.primary, "promotion",
				      (json_int_t)order.promotion, "minimum_timeline",
				      (json_int_t)order.minimum_timeline);
}

static int64_t number_in(const json_t *doc, const char *key)
{
	int64_t n = json_integer_value(json_object_get(doc, key));
	return n > 0 && n <= SITE_PROMOTION_MAX ? n : 0;
}

struct site_order site_order_decode(const json_t *doc)
{
	return (struct site_order){ .known = json_is_boolean(json_object_get(doc, "primary")),
		.primary = json_is_true(json_object_get(doc, "primary")),
		.promotion = number_in(doc, "promotion"),
		.minimum_timeline = number_in(doc, "minimum_timeline") };
}

const char *site_role_word(enum site_role role)
{
	return role_words[role];
}

enum site_role site_role_of(const char *word)
{
	for (unsigned i = SITE_ROLE_NO_LEADER; i < ARRAY_LEN(role_words); i++) {
		if (str_eq(word, role_words[i]))
			return (enum site_role)i;
	}
	return SITE_ROLE_UNKNOWN;
}

static json_t *number_or_null(int64_t n)
{
	return n != 0 ? json_integer(n) : json_null();
}

json_t *other_site_describe(const struct settings *set, const struct other_site *o)
{
	static const char *const promoted[] = {
		[SITE_LATER] = "earlier", [SITE_EARLIER] = "later", [SITE_TIED] = "concurrently"
	};
	char lsn[20];
	if (!o->linked)
		return json_null();
	str_from_lsn(o->lsn, lsn);
	int64_t next = site_next_promotion(
		site_order_higher(site_order_of(set), o->own_highest), o->order);
	return json_pack("{s:s,s:b,s:b,s:o,s:o,s:s?,s:o,s:s?,s:b,s:b,s:b,s:o,s:o,s:o,s:s?}", "name",
		o->name, "responds", o->responds, "old_release", o->old_release, "contact",
		number_or_null(o->contact_s), "primary_cluster",
		o->order.known ? json_boolean(o->order.primary) : json_null(), "promoted",
		promoted[site_standing(set, o)], "next_promotion",
		o->order.known ? json_integer(next) : json_null(), "role", site_role_word(o->role),
		"streaming", o->streaming, "stopped", o->stopped, "paused", o->paused, "system_id",
		json_string_or_null(o->system_id), "major", number_or_null(o->major), "timeline",
		number_or_null(o->timeline), "lsn", o->lsn != 0 ? lsn : NULL);
}
