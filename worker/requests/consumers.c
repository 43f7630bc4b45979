/* Who outside the cluster depends on its WAL, for the question of pgregentctl restore. Worker
 * process. */
#include "common/core/str.h"
#include "worker/ha/base/app_name.h"
#include "worker/ha/slots/slots_plan.h"
#include "worker/requests/parts.h"
#include "worker/server/slots/slot_records.h"

static bool is_member_sender(const struct cluster *c, const struct pg_sql *f, const char *sender)
{
	char name[APP_NAME_MAX];
	for (unsigned i = 0; i < c->member_count; i++) {
		if (app_name(c->members[i].name, f->server_version, name) && str_eq(name, sender))
			return true;
	}
	return false;
}

static void add_slot(json_t *slots, const struct cluster *c, const char *name, bool logical)
{
	if (!slot_is_members(c, name))
		json_object_set_new(slots, name, json_string(logical ? "logical" : "physical"));
}

json_t *requests_consumers(const struct requests *rq)
{
	const struct cluster *c = rq->store->c;
	const struct settings *set = &rq->g->set;
	const struct pg_sql *f = &rq->server->probe.facts;
	json_t *slots = json_object(), *clients = json_array();
	for (unsigned i = 0; i < set->permanent_count; i++)
		add_slot(slots, c, set->permanent[i].name, set->permanent[i].logical);
	for (unsigned i = 0; f->valid && i < f->slot_count; i++) {
		if (!f->slots[i].temporary && !slot_is_placeholder(rq->server, &f->slots[i]))
			add_slot(slots, c, f->slots[i].name, f->slots[i].logical);
	}
	for (unsigned i = 0; f->valid && i < f->walsender_count; i++) {
		const struct pg_walsender *w = &f->walsenders[i];
		if (!is_member_sender(c, f, w->application_name))
			json_array_append_new(
				clients, json_pack("{s:s,s:s,s:s}", "name", w->application_name,
						 "address", w->client_addr, "slot", w->slot));
	}
	return json_pack("{s:o,s:o}", "slots", slots, "clients", clients);
}
