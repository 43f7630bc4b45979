/* PostgreSQL's own word on its settings, before they are written: its program reads them from a
 * file of their own (postgres -C) and names what it would refuse to start with. No table can know
 * the settings of every minor release, vendor and build. Worker process. */
#pragma once
#include "worker/postgres/pgctx.h"

/* Afterwards p->refused holds what was refused, for render.h. An answer counts until the settings
 * are others. No answer, which the log says: nothing is known to be refused. Always ends well. */
struct seq_trial {
	struct co co;
	struct pgctx *p;
	enum pg_role role;
	bool anew; /* the program may be another one than last time */
	/* private */
	unsigned round, number;
	uint64_t sign;
	json_t *params, *refused;
};
void seq_trial_step(struct co *co);

/* The lines of the file that is tried. refused: what is left out already. */
void trial_text(const json_t *params, const json_t *refused, int32_t version, struct buf *out);
/* What the program said of such a file: each setting that it refuses is added to `refused`, name ->
 * {value as text, note}; note: a line for the log. Their number. */
unsigned trial_read(const char *messages, const char *text, const json_t *params, int32_t version,
	json_t *refused);
