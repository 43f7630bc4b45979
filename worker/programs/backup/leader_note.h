/* The leader's note is a small JSON file beside the WAL of its database system. It tells a reader
 * that has no DCS which timeline the holder of the leader key wrote last, and why the stanza ends.
 * Part of pgregent-backup.
 *
 * The file is stored, so its keys must keep their meaning:
 *   timeline, member  the last leader that has read the archive, and its timeline
 *   seen              the highest timeline ID that the archive had then
 *   false_segment     the first false segment that it has found there
 *   false_files       has the file name of each false segment as a key
 *   ended             "by": "demotion", "move" or "removal"; "at": seconds since 1970; and "to":
 *                     where the history goes on. The next leader that archives here drops it. */
#pragma once
#include "worker/programs/backup/backup.h"

#define LEADER_NOTE_FILE "pgregent-leader.json"

json_t *leader_note_read(const struct repo *r); /* NULL: there is none, or it is damaged */
/* On the primary. A failure is only reported, in "note_error". */
void leader_note_save(const struct repo *r, const struct foreign *found);
bool leader_note_is_own_stanza(const struct job *j); /* this cluster has archived into it */
void leader_note_demotion(const struct repo *r);     /* on a standby leader */
void step_note_move(struct job *j);		     /* in the repository "options.former" */
