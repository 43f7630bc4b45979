/* The refusal of a command that would lose logical replication slots. Part of pgregentctl. */
#pragma once
#include "ctl/ctl.h"

#define SLOT_LOSS_OPTION "allow-slot-loss"

/* Sets of slots are objects with the names as keys. This one has those that the setting `slots`
 * declares. */
json_t *slot_loss_declared(const struct view *v);
/* Adds the logical slots that have their consumer on this member of the status document. */
void slot_loss_add_member(json_t *names, const json_t *member);
/* Appends the first names, and the number of the others. */
void slot_loss_list(const json_t *names, struct buf *out);
/* Ends the program if there is a slot in `names`, unless the user has allowed the loss. */
void slot_loss_refuse(const struct args *a, const json_t *names, const char *operation);
/* Adds the user's consent, if given, to the body of a request. */
void slot_loss_pass_on(const struct args *a, json_t *body);
/* Like slot_loss_refuse(), for an operation that replaces the data directories. With primary_keeps,
 * only the slots of consumers that read from a standby are lost. */
void slot_loss_refuse_new_data(struct ctl *c, const struct args *a, const struct view *v,
	const char *operation, bool primary_keeps);
