/* See pg_upgrade.h. Pure. */
#include "common/model/pg_upgrade.h"

#include "common/core/str.h"
#include "common/model/cluster.h"

const char *pgu_phase_word(enum pgu_phase phase)
{
	static const char *const words[PGU_PHASE_COUNT] = { "none", "preparing", "upgrading",
		"upgraded", "finishing", "finished", "aborted", "reverting", "reverted" };
	return words[phase];
}

const char *pgu_part_word(enum pgu_part part)
{
	static const char *const words[PGU_PART_COUNT] = { "none", "no_programs", "ready",
		"replayed", "old", "kept", "cloning", "new" };
	return words[part];
}

bool pgu_ended(const struct pg_upgrade *u)
{
	return u->phase == PGU_FINISHED || u->phase == PGU_ABORTED || u->phase == PGU_REVERTED;
}

bool pgu_is_new(const struct pg_upgrade *u)
{
	return u->phase == PGU_UPGRADED || u->phase == PGU_FINISHING || u->phase == PGU_FINISHED ||
	       u->phase == PGU_REVERTING;
}

/* The key outlasts the upgrade. It must not judge the data directories of a cluster that was
 * restored, bootstrapped again or upgraded by hand since. */
const struct pg_upgrade *pgu_peek(const struct cluster *c)
{
	const struct pg_upgrade *u = &c->pg_upgrade;
	if (u->phase == PGU_NONE)
		return NULL;
	if (!cluster_init_valid(c))
		return pgu_ended(u) ? NULL : u;
	if (str_eq(c->init, u->new_system_id))
		return u;
	return str_eq(c->init, u->old_system_id) && u->phase != PGU_FINISHED ? u : NULL;
}

void pgu_inherit(struct pg_upgrade *u, const struct cluster *c)
{
	const struct pg_upgrade *last = pgu_peek(c);
	unsigned count = 0;
	for (unsigned i = 0; last != NULL && i < 2 + PGU_EARLIER_MAX; i++) {
		const char *id = i == 0	  ? last->new_system_id
				 : i == 1 ? last->old_system_id
					  : last->earlier_ids[i - 2];
		if (id[0] != '\0' && !str_eq(id, u->old_system_id) && count < PGU_EARLIER_MAX)
			count += str_copy(u->earlier_ids[count], sizeof(u->earlier_ids[0]), id);
	}
}

bool pgu_is_earlier(const struct pg_upgrade *u, const char *system_id)
{
	for (unsigned i = 0; i < PGU_EARLIER_MAX && u->earlier_ids[i][0] != '\0'; i++) {
		if (str_eq(u->earlier_ids[i], system_id))
			return true;
	}
	return false;
}

bool pgu_keeps(const struct cluster *c, const char *member)
{
	const struct pg_upgrade *u = pgu_peek(c);
	return u != NULL && (u->phase == PGU_UPGRADED || u->phase == PGU_REVERTING) &&
	       str_eq(u->keep, member);
}

const char *pgu_way_back_lost(const struct cluster *c)
{
	const struct pg_upgrade *u = &c->pg_upgrade;
	const struct member *kept = cluster_member_peek(c, u->keep);
	if (u->keep[0] == '\0')
		return "no replica was kept on the old version: restore a backup of that version";
	if (kept == NULL || kept->pg_upgrade_id != u->id || kept->pg_upgrade_part != PGU_PART_KEPT)
		return "the kept replica is not there with its old data: start its agent";
	return NULL;
}
