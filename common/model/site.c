/* See site.h. Pure. */
#include "common/model/site.h"

/* A standby site already has the number of its next promotion, so it ranks below that promotion. */
int64_t site_rank(struct site_order order)
{
	return order.known ? 2 * order.promotion + order.primary : -1;
}

struct site_order site_order_of(const struct settings *set)
{
	return (struct site_order){ .known = true,
		.primary = !set->standby_cluster,
		.promotion = set->site_promotion,
		.minimum_timeline = set->minimum_timeline };
}

struct site_order site_order_higher(struct site_order a, struct site_order b)
{
	return site_rank(a) >= site_rank(b) ? a : b;
}

int64_t site_next_promotion(struct site_order a, struct site_order b)
{
	return (site_rank(site_order_higher(a, b)) + 1) / 2;
}

/* Nothing is counted before the other site has reported. It may run 0.3.0, whose promotions would
 * then seem older than all of this site's. */
int64_t site_promotion_due(
	struct site_order own, struct site_order own_highest, struct site_order other)
{
	if (!other.known)
		return own.promotion;
	if (!own.primary)
		return site_next_promotion(site_order_higher(own, own_highest), other);
	/* The number was removed or lowered, by a user or by the recovery of the DCS. */
	return own_highest.primary ? site_order_higher(own, own_highest).promotion : own.promotion;
}

enum site_standing site_standing(const struct settings *set, const struct other_site *other)
{
	struct site_order own = site_order_higher(site_order_of(set), other->own_highest);
	struct site_order theirs = other->order;
	if (set->standby_cluster || !theirs.known || !theirs.primary)
		return SITE_ALONE;
	/* This site was demoted since its configuration was written, and the other relies on it. */
	if (!own.primary)
		return SITE_EARLIER;
	int64_t lead = own.promotion == 0 && theirs.promotion == 0
			       ? own.minimum_timeline - theirs.minimum_timeline
			       : own.promotion - theirs.promotion;
	return lead > 0 ? SITE_LATER : lead < 0 ? SITE_EARLIER : SITE_TIED;
}

bool site_is_superseded(const struct settings *set, const struct other_site *other)
{
	enum site_standing standing = site_standing(set, other);
	return standing == SITE_EARLIER || standing == SITE_TIED;
}
