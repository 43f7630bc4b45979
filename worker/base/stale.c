/* See stale.h. Worker process. */
#include "worker/base/stale.h"

#include "worker/base/base.h"

void stale_page(struct worker_base *g)
{
	g->stale.page = true;
}

void stale_member(struct worker_base *g)
{
	g->stale.member = true;
}

void stale_publish(struct worker_base *g)
{
	/* A write that fails at once is news for the page; more than that waits for the next turn.
	 */
	for (int i = 0; i < 2 && (g->stale.page || g->stale.member); i++) {
		bool page = g->stale.page, member = g->stale.member;
		g->stale.page = g->stale.member = false;
		if (g->stale.publish != NULL)
			g->stale.publish(page, member, g->stale.arg);
	}
}
