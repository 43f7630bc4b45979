/* Conditions of the virtual IP. Worker process. */
#include "common/core/clock.h"
#include "common/core/str.h"
#include "worker/explain/explain.h"

void detect_vip(struct explain *ex)
{
	const struct vip *v = ex->vip;
	const struct cluster *c = ex->store->c;
	struct conditions *cs = &ex->conditions;
	if (v->wanted.address[0] == '\0' || v->shutting_down)
		return;
	const char *setting = vip_narrow_setting(v);
	bool leads = !cluster_unlocked(c) && str_eq(c->leader, ex->g->welcome.name);
	if (v->link.failure[0] != '\0')
		condition_holds(cs, CONDITION_VIP_FAILS, .setting = v->wanted.address,
			.reason = v->link.failure);
	else if (setting != NULL)
		condition_holds(cs, CONDITION_VIP_NOT_LISTENED_ON, .setting = v->wanted.address,
			.reason = setting);
	if (v->link.rival[0] != '\0' && vip_has_address(&v->lease, clock_boot_ms()))
		condition_holds(cs, CONDITION_VIP_CONFLICT, .setting = v->wanted.address,
			.reason = v->link.rival);
	if (vip_check_fails(ex->vip_check))
		condition_holds(cs, CONDITION_CANNOT_REACH_VIP, .setting = v->wanted.address,
			.member = c->vip.member, .reason = ex->vip_check->reason);
	if (leads && (!vip_is_served(v, clock_boot_ms()) || (setting != NULL && v->lease.present)))
		condition_holds(cs, CONDITION_VIP_NOT_SERVED, .setting = v->wanted.address);
}
