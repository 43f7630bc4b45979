/* pg_hba.conf and pg_ident.conf get a new text only if PostgreSQL accepts it, so that a member can
 * always start with the last rules that worked. Worker process. */
#pragma once
#include "worker/postgres/operations/write_file.h"
#include "worker/postgres/pgctx.h"

/* Fails only if PostgreSQL refuses the text; the note has the rule and the reason. */
struct seq_rules_trial {
	struct co co;
	struct pgctx *p;
	enum rules_file file;
	const struct buf *text;
	bool accepted; /* result; false also if PostgreSQL could not be asked */
	/* private */
	struct seq_put put;
};
void seq_rules_trial_step(struct co *co);

/* Writes one of the files. A refused text is no failure; it is noted in p->rules. */
struct seq_rules_write {
	struct co co;
	struct pgctx *p;
	enum rules_file file;
	const struct buf *text; /* empty: the file is the user's */
	bool for_start;
	bool changed; /* result */
	/* private */
	bool in_place; /* the file has this text already */
	bool is_ours;  /* the file exists, and an agent wrote it */
	struct buf edited;
	struct seq_put put;
	struct seq_rules_trial trial;
};
void seq_rules_write_step(struct co *co);
