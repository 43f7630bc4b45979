/* The time limits after which a leader that cannot serve steps down. */
#include "worker/ha/base/base.h"

#define DOUBLINGS_MAX 10

/* Returns limit_ms, doubled for each time this member has stepped down since replication last
 * worked. With a fixed limit, members with the same fault would keep failing over to each other. */
int64_t outage_doubled_ms(const struct step *s, int64_t limit_ms)
{
	return limit_ms << s->m->leader.gave_way_count;
}

void outage_count_attempt(struct step *s, int64_t timeline)
{
	struct ha_leader_memory *l = &s->m->leader;
	l->gave_way_tli = timeline > l->gave_way_tli ? timeline : l->gave_way_tli;
	l->gave_way_count += l->gave_way_count < DOUBLINGS_MAX;
}

int64_t unfit_step_down_ms(const struct step *s)
{
	return s->m->unfit.since_ms + outage_doubled_ms(s, s->set->primary_outage_timeout_ms / 2);
}

bool unfit_may_step_down(const struct step *s)
{
	return !s->paused && s->set->primary_outage_timeout_ms != 0;
}

/* Keeps this member out of the leader race for one ttl (D1). `unable` is the reason to log: true =
 * it could not serve, false = its pre_promote script failed. */
void race_stay_out(struct step *s, bool unable)
{
	s->m->leader.released_ms = s->v->now_ms;
	s->m->leader.released_unable = unable;
}
