/* Look-ups in a cluster snapshot. See cluster.h. */
#include "common/model/cluster.h"

#include <stdlib.h>
#include <string.h>

#include "common/core/str.h"
#include "common/model/history.h"

const char *cluster_held_by_other(const struct cluster *c, const char *me)
{
	for (unsigned i = 0; i < c->member_count && c->leader_session[0] != '\0'; i++) {
		const struct member *m = &c->members[i];
		if (str_eq(m->session, c->leader_session) && !str_eq(m->name, me))
			return m->name;
	}
	return NULL;
}

const struct member *cluster_member_peek(const struct cluster *c, const char *name)
{
	for (unsigned i = 0; i < c->member_count; i++) {
		if (strcmp(c->members[i].name, name) == 0)
			return &c->members[i];
	}
	return NULL;
}

const struct member *cluster_leader_peek(const struct cluster *c)
{
	return cluster_unlocked(c) ? NULL : cluster_member_peek(c, c->leader);
}

bool cluster_members_differ(const struct cluster *a, const struct cluster *b)
{
	if (a->member_count != b->member_count)
		return true;
	for (unsigned i = 0; i < a->member_count; i++) {
		const struct member *x = &a->members[i], *y = &b->members[i];
		if (!str_eq(x->name, y->name) || x->tags.nostream != y->tags.nostream ||
			!str_eq(x->tags.replicatefrom, y->tags.replicatefrom))
			return true;
	}
	return false;
}

int64_t cluster_timeline(const struct cluster *c)
{
	if (!c->history_present || !c->history_valid)
		return 0;
	return c->history_count == 0 ? 1 : c->history[c->history_count - 1].timeline + 1;
}

uint64_t cluster_last_position(const struct cluster *c)
{
	int64_t tli = c->last_lsn_timeline;
	uint64_t end = tli > 0 && tli < cluster_timeline(c)
			       ? history_left_at(c->history, c->history_count, tli)
			       : 0;
	return end != 0 && end < c->last_lsn ? end : c->last_lsn;
}

bool cluster_position_superseded(const struct cluster *c, const char *name, int64_t timeline)
{
	return c->last_lsn_standby[0] != '\0' && str_eq(c->last_lsn_standby, name) &&
	       timeline > c->last_lsn_timeline;
}

/* A member key may hold anything: a number far beyond the others is none. */
#define TIMELINE_JUMP_MAX 64
/* Each number that is passed over costs a file, and a promotion can make so many (TIMELINES_MAX).
 * Only promotions that never came lead from what is shown to what /status says. */
#define STATUS_JUMP_MAX 1000

int64_t cluster_status_timeline(const struct cluster *c)
{
	int64_t told = c->status_timeline, shown = cluster_timeline(c);
	for (unsigned i = 0; i < c->member_count; i++) {
		int64_t tli = c->members[i].timeline;
		if (tli > shown && tli <= told)
			shown = tli;
	}
	return told <= shown + STATUS_JUMP_MAX ? told : 0;
}

int64_t cluster_taken_by_others(const struct cluster *c, int64_t claim)
{
	struct cluster others = *c;
	if (claim > 0 && others.status_timeline == claim)
		others.status_timeline = claim - 1;
	return cluster_known_timeline(&others);
}

int64_t cluster_known_timeline(const struct cluster *c)
{
	int64_t known = cluster_timeline(c), told = cluster_status_timeline(c);
	if (told > known)
		known = told;
	int64_t most = known + TIMELINE_JUMP_MAX;
	for (unsigned i = 0; i < c->member_count; i++) {
		int64_t tli = c->members[i].timeline;
		if (tli > known && tli <= most)
			known = tli;
	}
	return known;
}

bool cluster_init_valid(const struct cluster *c)
{
	return c->init_present && strlen(c->init) >= 10 &&
	       strspn(c->init, "0123456789") == strlen(c->init);
}

bool cluster_sync_is_voter(const struct cluster *c, const char *name)
{
	for (unsigned i = 0; i < c->sync_voter_count; i++) {
		if (str_eq_nocase(c->sync_voters[i], name))
			return true;
	}
	return false;
}

bool cluster_sync_matches(const struct cluster *c, const char *name)
{
	return c->sync_leader[0] != '\0' &&
	       (str_eq_nocase(c->sync_leader, name) || cluster_sync_is_voter(c, name));
}

struct cluster *cluster_new(void)
{
	return calloc(1, sizeof(struct cluster));
}

static void free_keys(struct cluster *c)
{
	for (unsigned i = 0; i < c->member_count; i++) {
		free(c->members[i].json);
		free(c->members[i].slots);
	}
	free(c->members);
	free(c->config_json);
	free(c->stopped_members);
	free(c->slots);
	free(c->retain_slots);
	free(c->status_json);
	free(c->sync_voters);
	free(c->history);
	free(c->history_json);
	free(c->failsafe);
	free(c->failsafe_json);
	free(c);
}

void cluster_free(struct cluster *c)
{
	if (c == NULL)
		return;
	for (unsigned i = 0; i < c->group_count; i++)
		free_keys(c->groups[i].cluster);
	free(c->groups);
	free_keys(c);
}

static const char *last_part(const char *scope, size_t *out_len)
{
	size_t end = strlen(scope);
	while (end > 0 && scope[end - 1] == '/')
		end--;
	const char *slash = memrchr(scope, '/', end), *begin = slash != NULL ? slash + 1 : scope;
	*out_len = (size_t)(scope + end - begin);
	return begin;
}

bool cluster_scope_same(const char *a, const char *b)
{
	size_t a_len, b_len;
	a = last_part(a, &a_len);
	b = last_part(b, &b_len);
	return a_len == b_len && memcmp(a, b, a_len) == 0;
}

bool member_reports_leading(const struct member *m)
{
	return m != NULL && (str_eq(m->role, "primary") || str_eq(m->role, "master") ||
				    str_eq(m->role, "standby_leader"));
}
