/* Whose is a leader key that has my name? Two nodes can have one name: by mistake, or because a pod
 * was deleted by force and its successor begins while it still writes. Only a key that a process of
 * this node has taken is taken over. Worker process. */
#pragma once
#include "worker/store/store.h"

void lineage_start(struct store *st); /* what the worker before has left */
/* Of the view st->c, whose leader key has my name and is on no lease of this process. */
bool lineage_mine(const struct store *st);
/* Since the view before this one; to be asked once for each. */
bool lineage_holder_changed(struct store *st);
/* The leader key of st->c is mine: whoever comes after this process will know it. */
void lineage_keep(struct store *st);
/* The line for worker/server/stop_record.h. False: the leader key of st->c is not this node's. */
bool lineage_describe_own(const struct store *st, char out[static LINEAGE_LINE_BYTES]);
/* Whether the leader key of st->c is the one that st->ended_holding names. */
bool lineage_has_ended(const struct store *st);
