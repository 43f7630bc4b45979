/* See restore.h. Pure. */
#include "common/model/restore.h"

#include <string.h>

#include "common/core/str.h"
#include "common/model/cluster.h"
#include "common/model/timestamp.h"

const char *restore_phase_word(enum restore_phase phase)
{
	static const char *const words[RESTORE_PHASE_COUNT] = { "none", "preparing", "switching",
		"restored", "aborted" };
	return words[phase];
}

const char *restore_part_word(enum restore_part part)
{
	static const char *const words[RESTORE_PART_COUNT] = { "none", "restoring", "ready",
		"failed", "old", "cloning", "new" };
	return words[part];
}

const struct restore *restore_peek(const struct cluster *c)
{
	const struct restore *r = &c->restore;
	if (r->phase == RESTORE_NONE)
		return NULL;
	return !cluster_init_valid(c) || str_eq(c->init, r->system_id) ? r : NULL;
}

bool restore_runs(const struct restore *r)
{
	return r != NULL && (r->phase == RESTORE_PREPARING || r->phase == RESTORE_SWITCHING);
}

/* 20310101-000003F, or 20310101-000003F_20310102-000003D with D or I. */
static bool is_backup_label(const char *text)
{
	static const char form[] = "00000000-000000F_00000000-000000D";
	size_t len = strlen(text);
	if (len != strcspn(form, "_") && len != strlen(form))
		return false;
	for (size_t i = 0; i < len; i++) {
		bool fits = form[i] == '0' ? text[i] >= '0' && text[i] <= '9' : text[i] == form[i];
		if (!fits && !(form[i] == 'D' && text[i] == 'I'))
			return false;
	}
	return true;
}

bool restore_target_parse(const char *text, struct restore_target *out)
{
	struct timestamp t;
	*out = (struct restore_target){ .kind = TARGET_IS_LATEST };
	if (text == NULL || strlen(text) >= RESTORE_TARGET_BYTES)
		return false;
	if (str_eq(text, "latest"))
		return true;
	if (is_backup_label(text)) {
		out->kind = TARGET_IS_BACKUP;
		return true;
	}
	if (str_to_lsn(text, &out->lsn)) {
		out->kind = TARGET_IS_LSN;
		return out->lsn != 0;
	}
	if (!timestamp_parse(text, TIMESTAMP_STRICT, &t) || !t.has_zone)
		return false;
	out->kind = TARGET_IS_TIME;
	out->wall_us = t.wall_us;
	return true;
}
