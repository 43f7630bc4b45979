/* Decides whether a verification is due, from the results in the repository, and which member runs
 * it, from the member keys. See verification.h. Worker process. */
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/status/status.h"
#include "worker/server/backup/verification.h"

/* A verification is overdue at most this long after it became due. */
#define GRACE_MAX_MS INT64_C(86400000)

static const char *const offer_words[] = { [OFFER_NONE] = "none",
	[OFFER_AVAILABLE] = "available",
	[OFFER_RUNNING] = "running",
	[OFFER_RETRIES_LATER] = "retries_later" };

int64_t verification_recorded(const struct verification *v, const char *key)
{
	return json_integer_value(json_object_get(v->record.doc, key));
}

static int64_t interval_ms(const struct verification *v)
{
	return v->srv->backup->set.verify_interval_s * 1000;
}

static int64_t age_ms(const struct verification *v, const char *key)
{
	return clock_wall_us() / 1000 - verification_recorded(v, key);
}

/* A verification is also due if a wrong clock has dated the last success far in the future. */
bool verification_is_due(const struct verification *v)
{
	int64_t age = age_ms(v, VERIFIED_FIELD_SUCCEEDED_MS);
	return interval_ms(v) != 0 && v->record.current && v->record.last_backup_s != 0 &&
	       verification_recorded(v, VERIFIED_FIELD_OLDEST_MS) != 0 &&
	       (age >= interval_ms(v) || age < -GRACE_MAX_MS ||
		       verification_recorded(v, VERIFIED_FIELD_FAILED_MS) != 0);
}

int64_t verification_overdue_ms(const struct verification *v)
{
	int64_t grace_ms = interval_ms(v) < GRACE_MAX_MS ? interval_ms(v) : GRACE_MAX_MS;
	bool never = verification_recorded(v, VERIFIED_FIELD_SUCCEEDED_MS) == 0;
	int64_t age = age_ms(v, never ? VERIFIED_FIELD_OLDEST_MS : VERIFIED_FIELD_SUCCEEDED_MS);
	if (interval_ms(v) == 0 || verification_recorded(v, VERIFIED_FIELD_OLDEST_MS) == 0)
		return 0;
	return age > grace_ms + (never ? 0 : interval_ms(v)) ? age : 0;
}

/* ---- which member ---- */

void verification_read_keys(struct verification *v)
{
	const struct cluster *c = v->srv->store->c;
	uint64_t versions = c->member_count, ended = 0;
	for (unsigned i = 0; i < c->member_count; i++)
		versions = versions * 1000003 + (uint64_t)c->members[i].version_no;
	if (versions == v->keys.versions)
		return;
	v->keys.versions = versions;
	for (unsigned i = 0; i < c->member_count; i++) {
		const char *text = c->members[i].json;
		json_auto_t *key = json_read_str(text);
		v->keys.offers[i] = OFFER_NONE;
		for (unsigned offer = 0; offer < ARRAY_LEN(offer_words); offer++) {
			if (str_eq(json_path_str(key, "verification.state"), offer_words[offer]))
				v->keys.offers[i] = offer;
		}
		ended += (uint64_t)json_path_int(key, "verification.ended");
	}
	if (ended != v->keys.ended)
		v->record.next_ms = 0;
	v->keys.ended = ended;
}

static const char *running_on(const struct verification *v)
{
	const struct cluster *c = v->srv->store->c;
	for (unsigned i = 0; i < c->member_count; i++) {
		if (v->keys.offers[i] == OFFER_RUNNING)
			return c->members[i].name;
	}
	return NULL;
}

/* Returns true if this member should run the next verification. Each member publishes in its member
 * key whether it offers to. The first available replica is chosen, preferably one that is not a
 * synchronous standby. The leader is chosen only if no replica offers. */
bool verification_is_my_turn(const struct verification *v)
{
	const struct cluster *c = v->srv->store->c;
	const char *me = v->srv->pg.name, *chosen = NULL;
	bool has_replica = false;
	for (unsigned i = 0; i < c->member_count; i++) {
		const struct member *m = &c->members[i];
		bool runs = str_eq(m->state, "running");
		if (v->keys.offers[i] == OFFER_NONE || str_eq(m->name, c->leader))
			continue;
		/* The leader also waits for a replica that is down or being cloned, but only until
		 * the verification is overdue. */
		has_replica = has_replica || runs || verification_overdue_ms(v) == 0;
		if (runs && v->keys.offers[i] == OFFER_AVAILABLE &&
			(chosen == NULL || (cluster_sync_matches(c, chosen) &&
						   !cluster_sync_matches(c, m->name))))
			chosen = m->name;
	}
	return running_on(v) == NULL && (str_eq(me, c->leader) ? !has_replica : str_eq(me, chosen));
}

/* ---- for others ---- */

void verification_describe_in_key(const struct server *srv, json_t *out)
{
	const struct verification *v = srv->backup->verification;
	if (v->offer != OFFER_NONE || v->last.ended_wall_ms != 0)
		json_object_set_new(out, "verification",
			json_pack("{s:s,s:I}", "state", offer_words[v->offer], "ended",
				(json_int_t)v->last.ended_wall_ms));
}

void verification_describe_metrics(const struct server *srv, json_t *out)
{
	const struct verification *v = srv->backup->verification;
	if (v->record.doc != NULL)
		json_object_update_new(out,
			json_pack("{s:I,s:I}", "verified",
				(json_int_t)verification_recorded(v, VERIFIED_FIELD_SUCCEEDED_MS) /
					1000,
				"verify_interval", (json_int_t)interval_ms(v) / 1000));
}

json_t *verification_report(const struct server *srv)
{
	struct verification *v = srv->backup->verification;
	int64_t succeeded_ms = verification_recorded(v, VERIFIED_FIELD_SUCCEEDED_MS);
	if (!backup_configured(srv) || v->record.doc == NULL)
		return json_null();
	verification_read_keys(v);
	return json_pack("{s:o,s:s?,s:s?,s:s?,s:I}", "last_success",
		succeeded_ms != 0 ? status_time(succeeded_ms * 1000) : json_null(), "backup",
		json_path_str(v->record.doc, VERIFIED_FIELD_BACKUP), "member",
		json_path_str(v->record.doc, VERIFIED_FIELD_MEMBER), "running_on", running_on(v),
		"interval_ms", (json_int_t)interval_ms(v));
}
