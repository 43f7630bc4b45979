/* The conditions of two linked sites of which both have or could get a primary. Worker process. */
#include "common/core/clock.h"
#include "worker/explain/explain.h"

static void detect_superseded(struct explain *ex, enum site_standing standing)
{
	const struct other_site *other = &ex->server->site.other;
	const struct member *leader = cluster_leader_peek(ex->store->c);
	const char *how =
		standing == SITE_TIED
			? "was promoted too, and neither promotion is known to be the later one"
			: "was promoted later";
	AUTO(buf) reason = BUF_INIT(FIELD_TEXT_BYTES);
	if (!ex->g->set.pause ||
		(!member_reports_leading(leader) && ex->server->pg.role != PG_ROLE_PRIMARY)) {
		condition_holds(&ex->conditions, CONDITION_SITE_SUPERSEDED, .member = other->name,
			.reason = how);
		return;
	}
	buf_addf(&reason,
		"maintenance mode keeps this site's primary running, although the other site, %s, %s",
		other->name, how);
	condition_holds(&ex->conditions, CONDITION_TWO_PRIMARY_SITES, .member = other->name,
		.previous = ex->g->welcome.scope, .reason = buf_str(&reason));
}

/* edit-config can make a site a standby cluster in maintenance mode, which keeps its primary
 * running. The order of the promotions does not show that. */
static void detect_undemoted(struct explain *ex)
{
	const struct other_site *other = &ex->server->site.other;
	const struct settings *set = &ex->g->set;
	bool here = set->standby_cluster && set->pause && ex->server->pg.role == PG_ROLE_PRIMARY &&
		    other->order.primary;
	bool there = !set->standby_cluster && other->responds && other->paused &&
		     other->role == SITE_ROLE_PRIMARY && other->order.known &&
		     !other->order.primary;
	const char *undemoted = here ? ex->g->welcome.scope : other->name;
	AUTO(buf) reason = BUF_INIT(FIELD_TEXT_BYTES);
	if (!here && !there)
		return;
	buf_addf(&reason,
		"maintenance mode keeps the primary of the standby site %s running, and resuming discards its new commits",
		undemoted);
	condition_holds(&ex->conditions, CONDITION_TWO_PRIMARY_SITES, .member = other->name,
		.previous = undemoted, .reason = buf_str(&reason));
}

static void detect_refusal(struct explain *ex)
{
	const struct other_site *other = &ex->server->site.other;
	if (other->refuses || other->is_refused)
		condition_holds(&ex->conditions, CONDITION_SITE_LINK_BROKEN, .member = other->name,
			.reason =
				other->refuses
					? "that site refuses this one's reports"
					: "none of its known nodes reports, and this site refuses an unknown client that claims to be one");
}

void detect_site_order(struct explain *ex)
{
	const struct other_site *other = &ex->server->site.other;
	enum site_standing standing = site_standing(&ex->g->set, other);
	AUTO(buf) reason = BUF_INIT(FIELD_TEXT_BYTES);
	detect_refusal(ex);
	if (standing != SITE_LATER)
		ex->site_contact_before_s = other->contact_s;
	if (standing == SITE_ALONE)
		detect_undemoted(ex);
	if (standing == SITE_EARLIER || standing == SITE_TIED)
		detect_superseded(ex, standing);
	/* The last report of a lost site, from before this site's promotion, shows a primary too.
	 */
	if (standing != SITE_LATER || !other->responds ||
		other->contact_s == ex->site_contact_before_s)
		return;
	if (other->role == SITE_ROLE_PRIMARY)
		buf_addf(&reason,
			"the other site, %s, also has a primary, although this site was promoted later",
			other->name);
	condition_holds(&ex->conditions, CONDITION_TWO_PRIMARY_SITES, .member = other->name,
		.previous = other->name, .reason = buf_str(&reason));
}
