/* Conditions of the virtual IP. Worker process. */
#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "worker/explain/explain.h"

/* NULL: the server behind the address takes connections to it. */
static const char *narrow_setting(const struct explain *ex)
{
	const struct vip_settings *set = &ex->vip->wanted;
	const char *setting = set->follows_pooler ? "pooler.listen" : "postgresql.listen";
	bool restart_due = !set->follows_pooler && json_object_get(ex->server->pg.pending_restart,
							   "listen_addresses") != NULL;
	return restart_due || !vip_reaches(set, json_path_str(ex->g->tree, setting)) ? setting
										     : NULL;
}

void detect_vip(struct explain *ex)
{
	const struct vip *v = ex->vip;
	const struct cluster *c = ex->store->c;
	struct conditions *cs = &ex->conditions;
	if (v->wanted.address[0] == '\0' || v->shutting_down)
		return;
	const char *setting = narrow_setting(ex);
	bool leads = !cluster_unlocked(c) && str_eq(c->leader, ex->g->welcome.name);
	if (v->link.failure[0] != '\0')
		condition_holds(cs, CONDITION_VIP_FAILS, .setting = v->wanted.address,
			.reason = v->link.failure);
	else if (setting != NULL)
		condition_holds(cs, CONDITION_VIP_NOT_LISTENED_ON, .setting = v->wanted.address,
			.reason = setting);
	if (leads && (!vip_is_served(v, clock_boot_ms()) || (setting != NULL && v->link.present)))
		condition_holds(cs, CONDITION_VIP_NOT_SERVED, .setting = v->wanted.address);
}
