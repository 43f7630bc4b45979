/* See lineage.h. The proof is a file in the run-time directory, which belongs to one supervisor at
 * a time: so whoever wrote it has ended, unless it was another machine that wrote to the same disk.
 */
#include "worker/store/lineage.h"

#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/runfile.h"
#include "common/core/str.h"

static const char file_name[] = "leader-key";

/* "BOOT STORE HOLDING" */
static bool line_of(const struct store *st, char out[static sizeof(st->lineage)])
{
	char holding[DCS_HOLDING];
	return st->boot_id[0] != '\0' && dcs_holding(st->dcs, st->c, holding) &&
	       holding[0] != '\0' &&
	       str_format(out, sizeof(st->lineage), "%s %s %s", st->boot_id, st->backend, holding);
}

void lineage_start(struct store *st)
{
	struct err err = ERR_INIT;
	AUTO(buf) text = BUF_INIT(sizeof(st->lineage) - 1);
	runfile_boot_id(st->boot_id);
	if (runfile_read(st->g->welcome.runtime_dir, file_name, &text, &err) != ERR_OK ||
		!str_copy(st->lineage, sizeof(st->lineage), buf_str(&text)))
		st->lineage[0] = '\0'; /* nobody of this node has led, as far as is known */
}

/* While a lease is in force that the store gave and the supervisor was told of, nobody else has the
 * key. The word of the members in failsafe mode proves nothing about the key. */
static bool lease_in_force(const struct store *st)
{
	const struct keeper *k = &st->keeper;
	bool inherited = k->lease_sent_ms == 0;
	if (inherited && st->g->welcome.policy == POLICY_FAILSAFE)
		return false;
	return k->lease_until_ms > clock_boot_ms();
}

bool lineage_mine(const struct store *st)
{
	char line[sizeof(st->lineage)], holding[DCS_HOLDING];
	/* A key without a holder was copied, or written by hand: nobody can lead by it, and it
	 * would never end. */
	if (lease_in_force(st) || !dcs_holding(st->dcs, st->c, holding) || holding[0] == '\0')
		return true;
	return line_of(st, line) && str_eq(line, st->lineage);
}

bool lineage_holder_changed(struct store *st)
{
	char holding[DCS_HOLDING];
	if (!dcs_holding(st->dcs, st->c, holding))
		holding[0] = '\0';
	bool changed = !str_eq(holding, st->holder);
	memcpy(st->holder, holding, sizeof(holding));
	return changed;
}

void lineage_keep(struct store *st)
{
	struct err err = ERR_INIT;
	char line[sizeof(st->lineage)];
	if (!line_of(st, line) || str_eq(line, st->lineage))
		return;
	memcpy(st->lineage, line, sizeof(line));
	if (runfile_write(st->g->welcome.runtime_dir, file_name, line, strlen(line), &err) !=
		ERR_OK)
		log_warning(
			"could not record the leader key's ownership, so the next start may have to wait for the key to expire: %s",
			err.text);
}

/* "STORE HOLDING NAME". It has no boot ID, because it is true wherever and whenever it is read. */
static bool portable_line_of(const struct store *st, char out[static LINEAGE_LINE_BYTES])
{
	char holding[DCS_HOLDING];
	return st->c->leader_present && str_eq(st->c->leader, st->g->welcome.name) &&
	       dcs_holding(st->dcs, st->c, holding) && holding[0] != '\0' &&
	       str_format(
		       out, LINEAGE_LINE_BYTES, "%s %s %s\n", st->backend, holding, st->c->leader);
}

bool lineage_describe_own(const struct store *st, char out[static LINEAGE_LINE_BYTES])
{
	char line[sizeof(st->lineage)];
	return st->fresh && line_of(st, line) && str_eq(line, st->lineage) &&
	       portable_line_of(st, out);
}

bool lineage_has_ended(const struct store *st)
{
	char line[LINEAGE_LINE_BYTES];
	return st->ended_holding[0] != '\0' && portable_line_of(st, line) &&
	       str_eq(line, st->ended_holding);
}
